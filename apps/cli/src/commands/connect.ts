import { once } from 'node:events';
import { constants } from 'node:os';
import type { Duplex } from 'node:stream';
import { addressOf, isUdp, printable } from '@xylem/base';
import type { Target } from '@xylem/base';
import type { Connection } from '@xylem/connection';
import type { Command } from 'commander';
import { loadClientConfig, sshWrapperPid } from '../client/config.ts';
import type { ClientConfig } from '../client/config.ts';
import { Dialler, SIGNALS } from '../client/dialler.ts';
import { CommandError, STATUS } from '../terminal/exit.ts';
import { addClientCommand, flagsOf } from './options.ts';
import { readTarget } from '../terminal/parse-target.ts';
import { StdioDuplex } from '../terminal/stdio.ts';
import type { Terminal } from '../terminal/terminal.ts';
import { DIAL_FAILED_SIGNAL, keepHostKey } from './ssh.ts';

const LAST_WORDS_MS = 1_000;
const SSH_EXIT_TIMEOUT_MS = 2_000;

/**
 * Carries `socket` to the node and resolves when both directions have ended in order. Rejects with a CommandError when the
 * dial fails (status by outcome) or the connection is reset. Nothing is read before the node accepted.
 *
 * @param takeHostKey Of an SSH server: told before the server says anything.
 */
export async function connectTo(
  config: ClientConfig,
  target: Target,
  socket: Duplex,
  note: (text: string) => void,
  takeHostKey?: (key: Buffer) => void,
): Promise<void> {
  if (isUdp(target.port))
    throw new CommandError(STATUS.usage, `xylem connect carries no datagrams; use xylem forward ${addressOf(target)}`);
  const dialler = new Dialler(config, note);
  try {
    const dialled = await dialler.dial(target, takeHostKey).catch((error: unknown) => {
      const wrapperPid = takeHostKey === undefined ? undefined : sshWrapperPid();
      if (wrapperPid === undefined || !(error instanceof CommandError)) throw error;
      return stopSsh(wrapperPid, error, socket, note);
    });
    const connection = dialler.carry(dialled, socket);
    const release = onSignal(connection);
    const end = await connection.closed;
    release();
    if (end.kind === 'clean' || (end.reason === 'cancelled' && process.exitCode !== undefined)) return;
    // The error ends the process. The reset closes the socket within a second, after the bytes that came before it.
    if (!socket.destroyed) await new Promise((resolve) => socket.once('close', resolve));
    const remedy = end.detail.includes('certificate') ? '; log in again: xylem login' : '';
    throw new CommandError(
      STATUS.failed,
      `connection to ${addressOf(target)} was reset (${end.reason ?? 'unknown reason'}): ${printable(end.detail)}${remedy}`,
    );
  } finally {
    dialler.close();
  }
}

/**
 * ssh ends its ProxyCommand with SIGHUP, right after its last words to the server, which then ends the connection by itself. None of
 * these signals is an error: the far end is told, and nothing is printed.
 */
function onSignal(connection: Connection): () => void {
  const listeners = SIGNALS.map((signal) => {
    const listener = (): void => {
      process.exitCode = 128 + constants.signals[signal];
      const abort = (): void => connection.abort('cancelled', 'the user ended it');
      if (signal === 'SIGHUP') setTimeout(abort, LAST_WORDS_MS).unref();
      else abort();
    };
    process.once(signal, listener);
    return () => process.off(signal, listener);
  });
  return () => listeners.forEach((off) => off());
}

/** Registers `xylem connect`. */
export function addConnectCommand(program: Command, terminal: Terminal): void {
  addClientCommand(
    program,
    'connect <node.site[:port]>',
    'connect standard input and output to a node, for example as an SSH ProxyCommand',
  )
    .option('--ssh', "also save the node's SSH host key for ssh to verify (used by xylem ssh-config)")
    .action(async (address: string, options: { ssh?: boolean }, self: Command) => {
      const [target, config] = [readTarget(address), loadClientConfig(flagsOf(self))];
      const note = (text: string): void => terminal.note(text);
      const onHostKey = options.ssh === true ? (key: Buffer): void => keepHostKey(config, address, key) : undefined;
      await connectTo(config, target, new StdioDuplex(), note, onHostKey);
    });
}

/**
 * Prints a dial failure and has `xylem ssh` stop ssh. Standard output stays open until ssh has exited, because ssh would
 * otherwise follow the message with its own complaints about the closed connection.
 */
async function stopSsh(
  wrapperPid: number,
  error: CommandError,
  socket: Duplex,
  note: (text: string) => void,
): Promise<never> {
  note(`xylem: ${error.message}\n`);
  try {
    process.kill(wrapperPid, DIAL_FAILED_SIGNAL);
    await once(socket.resume(), 'end', { signal: AbortSignal.timeout(SSH_EXIT_TIMEOUT_MS) });
  } catch {
    // The wrapper is gone or did not react. Exiting closes the connection, which also stops ssh.
  }
  throw new CommandError(error.status, '', { cause: error });
}
