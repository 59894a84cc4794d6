import { spawn } from 'node:child_process';
import { constants } from 'node:os';
import { describeSystemError } from '@xylem/net';
import { forwardSignal } from '@xylem/platform';
import { CommandError, STATUS } from './exit.ts';
import { inheritNohup } from './signals.ts';

/** Runs a program on this terminal and resolves with its exit status. */
export async function runInForeground(words: readonly string[], env?: NodeJS.ProcessEnv): Promise<number> {
  const [command = '', ...args] = inheritNohup(words);
  const child = spawn(command, args, { stdio: 'inherit', env });
  const { promise, resolve, reject } = Promise.withResolvers<number>();
  child.once('error', (error: NodeJS.ErrnoException) => {
    const cause =
      error.code === 'ENOENT' ? 'program not found; install it, or give its full path' : describeSystemError(error);
    reject(new CommandError(STATUS.usage, `cannot run ${JSON.stringify(command)}: ${cause}`));
  });
  child.once('exit', (code, signal) => resolve(code ?? 128 + constants.signals[signal ?? 'SIGTERM']));
  // The terminal sends SIGINT to both processes. Leave it to the child: psql, for example, only cancels its query.
  const ignore = (): void => undefined;
  const pass = (signal: NodeJS.Signals): void => forwardSignal(child, signal);
  process.on('SIGINT', ignore).on('SIGTERM', pass).on('SIGHUP', pass);
  try {
    return await promise;
  } finally {
    process.off('SIGINT', ignore).off('SIGTERM', pass).off('SIGHUP', pass);
  }
}
