/** Does the work of `xylem ssh-prepare` and `xylem connect --ssh` in the resident process. */
import { readlinkSync, writeFileSync } from 'node:fs';
import { parseArgs } from 'node:util';
import { LoginRequiredError } from '@xylem/client/cluster/root-proxy-client';
import type { ResidentServiceOptions } from '@xylem/client/feature';
import { loadClientConfig } from '@xylem/client/profiles/config';
import { sshWrapperPid } from '@xylem/client/terminal/config';
import type { ClientConfig } from '@xylem/client/profiles/config';
import { STATUS } from '@xylem/client/terminal/exit';
import { readTarget } from '@xylem/client/terminal/parse-target';
import { StdioDuplex } from '@xylem/client/terminal/stdio';
import type { Note } from '@xylem/client/terminal/terminal';
import { readBuffered } from '@xylem/net';
import { connectForSsh } from '../commands/connect.ts';
import type { ConnectFlags } from '../commands/connect.ts';
import { findJump } from '../openssh/jump.ts';
import { LAUNCHER_STATUS } from '../openssh/launcher.ts';
import { DeclinedError, prepareConnection } from '../openssh/preparation.ts';
import { runAsProxyCommand } from '../openssh/proxy-command.ts';
import type { Caller } from './caller.ts';
import { queryCallerSshSettings } from './user-settings.ts';
import { findCallingSsh } from '../openssh/processes.ts';

/** Time for the server to close the connection after ssh has exited. */
const CLOSE_MS = 5_000;

const FLAGS = {
  profile: { type: 'string' },
  installed: { type: 'boolean' },
  ssh: { type: 'boolean' },
  login: { type: 'string' },
  'check-login': { type: 'boolean' },
  signer: { type: 'string' },
  'own-agent': { type: 'string' },
} as const;

/**
 * Resolves with the command's exit status. To decline a request, rejects before reading any data from ssh. The launcher
 * script then runs the command itself.
 */
export async function serveRequest(caller: Caller, options: ResidentServiceOptions): Promise<number> {
  const { values, positionals } = parseArgs({ args: [...caller.command], options: FLAGS, allowPositionals: true });
  const [name, argument = ''] = positionals.slice(-2);
  if (name === 'ssh-prepare' && values.installed === true) return prepare(caller, argument, options);
  const config = loadClientConfig({ profile: values.profile ?? decline() });
  const flags = { ...values, checkLogin: values['check-login'], ownAgent: values['own-agent'] };
  if (name === 'connect' && values.ssh === true) return connect(caller, config, argument, flags, options);
  if (name !== 'true') decline();
  options.pools.preconnect(config, '');
  if (argument === 'lookup') options.pools.channelOf(config).open();
  return STATUS.ok;
}

function decline(): never {
  throw new DeclinedError();
}

async function prepare(caller: Caller, text: string, { pools }: ResidentServiceOptions): Promise<number> {
  const ssh = findCallingSsh(caller.pid);
  if (findJump(ssh) !== undefined) decline();
  // Buffer the notes, because if the request is declined, the command that runs instead would print them again.
  const notes: string[] = [];
  const isNode = await prepareConnection(text, undefined, {
    ssh,
    note: (note) => notes.push(note),
    readSettings: (host) => queryCallerSshSettings(host, caller),
    requireLogin(config, target) {
      try {
        pools.preconnect(config, readTarget(target).leaf);
      } catch {
        decline();
      }
    },
    saveAccount: decline,
  });
  caller.note(notes.join(''));
  return isNode ? STATUS.ok : STATUS.failed;
}

/** Carries the connection on the pipes between ssh and the script, so that no other process copies its bytes. */
async function connect(
  caller: Caller,
  config: ClientConfig,
  target: string,
  flags: ConnectFlags,
  { pools, hooks }: ResidentServiceOptions,
): Promise<number> {
  const { pid, env } = caller;
  const device = readlinkSync(`/proc/${pid}/fd/2`);
  const stderr = /^\/dev\/(?:pts|tty)/.test(device) ? 'terminal' : device === '/dev/null' ? 'discarded' : 'other';
  const [input, output] = caller.openStdio();
  caller.setStatus(LAUNCHER_STATUS.lost);
  const socket = new StdioDuplex(input, output);
  // The script holds the same pipes and ssh's standard error, so it must exit as soon as either side has closed.
  input.once('end', () => {
    caller.finish(STATUS.ok);
    setTimeout(() => socket.destroy(new Error('ssh has exited')), CLOSE_MS).unref();
  });
  socket.once('finish', () => caller.finish(STATUS.ok)).read(0);
  let status: number = STATUS.ok;
  const carry = (note: Note, alert: Note): Promise<void> =>
    pools
      .use(config, (shared) =>
        connectForSsh(config, target, socket, note, flags, {
          pid,
          hooks,
          alert,
          shared,
          signals: [],
          factorPrompt: { renew: decline },
        }),
      )
      .catch((error: unknown) => {
        if (!(error instanceof DeclinedError || error instanceof LoginRequiredError)) throw error;
        // Decline, because only a process at the user's terminal can prompt. Put ssh's identification string back in
        // the pipe for that process.
        const unread = readBuffered(socket);
        socket.closeStreams();
        if (unread !== undefined) writeFileSync(`/proc/${pid}/fd/0`, unread);
        status = LAUNCHER_STATUS.declined;
      });
  const command = { pid, wrapperPid: sshWrapperPid(env), stderr, socket, note: caller.note.bind(caller) } as const;
  return runAsProxyCommand(command, carry).then(
    () => status,
    () => STATUS.failed,
  );
}
