import { constants } from 'node:os';
import type { Duplex } from 'node:stream';
import type { Target } from '@xylem/base';
import type { Connection } from '@xylem/connection';
import { addressOf, isUdp, parseTarget, printable } from '@xylem/base';
import { Dialler, SIGNALS } from '../dialler.ts';
import type { ClientConfig } from '../config.ts';
import { CommandError, STATUS } from '../exit.ts';

const LAST_WORDS_MS = 1_000;

/** Reads `<node>.<leaf>[:port]`. Throws a CommandError with the remedy. */
export function readTarget(text: string): Target {
  const parsed = parseTarget(text, 'optional');
  if (parsed.ok) return parsed.target;
  throw new CommandError(STATUS.usage, parsed.problem);
}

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
    const connection = dialler.carry(await dialler.dial(target, takeHostKey), socket);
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
