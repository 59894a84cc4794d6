/**
 * Supports jumps to a node, as in `ssh -J web.berlin db.berlin`. Xylem dials the destination directly, because the jump
 * host cannot resolve a node's name, and only a dial gives the client the node's host key. ssh_config cannot override
 * `-J`, so with plain ssh the destination's ProxyCommand replaces the `ssh -W` process that would connect to the jump
 * host.
 */
import { spawnSync } from 'node:child_process';
import { splitFullName } from '@xylem/client/profiles/full-names';
import { selfCommand } from '@xylem/client/host/self-command';
import { serviceEnvironment } from '@xylem/client/terminal/config';
import { prepareLauncher } from './launcher.ts';
import { findCallingSsh } from './processes.ts';
import { parseSshSettings, QUERY_TIMEOUT_MS, querySshSettings } from './program.ts';
import type { SshSettings } from './program.ts';
import type { SshProcess } from './processes.ts';

interface Jump {
  /** The process of `ssh -W`. */
  readonly pid: number;
  readonly profile: string;
  readonly target: string;
}

/** Runs a command on the standard input and output of the process `$0`, and then stops that process. */
const REPLACE_PROCESS = `trap '' HUP INT QUIT; exec </proc/$0/fd/0; "$@" >/proc/$0/fd/1; [ /proc/$0/fd/0 -ef /proc/$$/fd/0 ] && kill $0`;

/** Returns the jump if `ssh` is the `ssh -W` process that an outer `ssh -J` started to reach a node. */
export function findJump(ssh: SshProcess | undefined): Jump | undefined {
  const [, host = '', port] = /(?:^| )-W ?\[?([\w.-]+)\]?:(\d+)/.exec(ssh?.args.join(' ') ?? '') ?? [];
  const full = splitFullName(host);
  if (ssh === undefined || full === undefined || findCallingSsh(ssh.pid) === undefined) return undefined;
  return { pid: ssh.pid, profile: full.profile.name, target: `${full.name}:${port}` };
}

/** Replaces this process with the ProxyCommand of the jump's destination. */
export function skipJumpHost({ pid, profile, target }: Jump): void {
  const xylem = [...selfCommand(), `--profile=${profile}`];
  const outer = spawnSync('ssh', ['-G', ...(findCallingSsh(pid)?.args ?? [])], {
    encoding: 'utf8',
    timeout: QUERY_TIMEOUT_MS,
  });
  const account = parseSshSettings(outer.stdout)('user');
  const login = account === undefined ? [] : ['--check-login', '--login', account];
  const command = [...prepareLauncher(xylem), ...xylem, 'connect', '--ssh', ...login, target];
  process.execve?.('/bin/sh', ['sh', '-c', REPLACE_PROCESS, String(pid), ...command], serviceEnvironment());
}

/** Removes `-J` from the arguments of `xylem ssh`, because ssh does not allow both `-J` and a ProxyCommand. */
export function withoutJumpOption(args: readonly string[], settings: SshSettings): readonly string[] {
  const at = args.findIndex((arg) => /^-[46AaCfgKkMNnqsTtvXxYy]*J/.test(arg));
  if (at === -1 || settings('proxyjump') === undefined) return args;
  const [others = '-', host] = args[at]?.split(/J(.*)/) ?? [];
  const rest = args.toSpliced(at, host === '' ? 2 : 1, ...(others === '-' ? [] : [others]));
  // The `-J` could be part of the remote command, with ProxyJump set in the user's configuration. To find out, add a
  // ProxyCommand: ssh rejects the arguments if `-J` is one of its own options.
  const isOption = typeof querySshSettings(['-o', 'ProxyCommand=false', ...args], 'ignore') === 'number';
  return isOption ? rest : args;
}
