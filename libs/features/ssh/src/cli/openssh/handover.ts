/**
 * Lets `xylem ssh-prepare` carry the connection that it has prepared, so that plain ssh starts `xylem` once. A launcher
 * gives ssh the exit status while the process keeps running, and the ProxyCommand then copies to and from its pipes.
 * Any other ssh that reads the same settings starts `xylem connect`.
 */
import { mkdirSync, readFileSync, rmdirSync, writeSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { variable } from '@xylem/client/terminal/config';
import { sshProxyCommand } from '@xylem/client/terminal/quoting';
import { createPipes } from './pipes.ts';
import type { Pipes } from './pipes.ts';
import type { SshSettings } from './program.ts';
import type { SshOption } from './options.ts';

const SSH_PID = '_XYLEM_SSH_CALLER';
const OFFER_MS = 5_000;
const POLL_MS = 20;
/** The arguments with which ssh may not run its ProxyCommand. A false match only costs a second process. */
const NO_PROXY_COMMAND = /\0-[46AaCfgKkMNnqsTtvXxYy]*[GOS]|ControlPath/;

export const LAUNCHER = `# Runs a command, and exits with the first status that it prints or exits with.
export ${SSH_PID}=$PPID
{ { "$@" & exec 2>/dev/null; wait $!; echo $?; } & } |
  { read -r status; [ "$status" -lt 128 ] || kill $$; exit "$status"; }
`;

/**
 * Arguments: directory, PID of xylem, expected `PID:account` of ssh, actual account, fallback command. Whoever removes
 * `offer` first decides whether the pipes are used. Standard error differs if ssh has detached it, as for ControlPersist.
 */
const TAKE_OVER = [
  '[ "$2" = "$PPID:$3" ] && [ /proc/self/fd/2 -ef "/proc/$1/fd/2" ] && rmdir "$0/offer" 2>/dev/null || { shift 3; exec "$@"; };',
  'exec 2>/dev/null 3<&0 4<"$0/down" 5>"$0/up"; trap : HUP;',
  'cat <&3 >&5 & cat <&4 3<&- 5>&- & exec <&- >&- 3<&- 5>&-;',
  // ssh has sent SIGHUP, or no longer reads.
  'wait $! || kill -HUP "$1"',
].join(' ');

export interface Handover extends Pipes {
  /** Makes the ProxyCommand among `options` try the pipes first. */
  readonly route: (options: readonly SshOption[]) => readonly SshOption[];
}

/** Returns the process ID of the ssh that started this process through the launcher. */
export function callingSshPid(): number | undefined {
  return Number(variable(SSH_PID)) || undefined;
}

/** Returns an empty string if ssh has exited. */
function readSshArguments(): string {
  try {
    return readFileSync(`/proc/${callingSshPid()}/cmdline`, 'utf8');
  } catch {
    return '';
  }
}

/** Returns undefined if ssh is unlikely to use the pipes, or they cannot be created. */
export function offerHandover(account: string, settings: SshSettings): Handover | undefined {
  if (callingSshPid() === undefined || settings('controlpath') !== undefined) return undefined;
  const args = readSshArguments();
  const pipes = args === '' || NO_PROXY_COMMAND.test(args) ? undefined : createPipes();
  if (pipes === undefined) return undefined;
  mkdirSync(join(pipes.directory, 'offer'));
  const words = ['/bin/sh', '-c', TAKE_OVER, pipes.directory, `${process.pid}`, `${callingSshPid()}:${account}`];
  const wrap = ([name, value]: SshOption): SshOption => [
    name,
    name === 'ProxyCommand' ? `${sshProxyCommand(words)} '%r' ${value}` : value,
  ];
  return { ...pipes, route: (options) => options.map(wrap) };
}

/** Lets ssh continue, and reports whether it uses the pipes. */
export async function awaitHandover({ directory, socket, used }: Handover): Promise<boolean> {
  writeSync(1, '0\n');
  // Starts reading into the stream's buffer. ssh sends its identification string at once.
  socket.read(0);
  const isUsedWithin = (ms: number): Promise<boolean> =>
    Promise.race([used.then(() => true), sleep(ms, false, { ref: false })]);
  for (let waited = 0; waited < OFFER_MS && readSshArguments() !== ''; waited += POLL_MS)
    if (await isUsedWithin(POLL_MS)) return true;
  try {
    rmdirSync(join(directory, 'offer'));
    return false;
  } catch {
    return isUsedWithin(OFFER_MS);
  }
}
