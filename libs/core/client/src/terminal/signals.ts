import { constants, readFileSync } from 'node:fs';
import { basename } from 'node:path';
import { isatty } from 'node:tty';
import { variable } from './config.ts';

let isUnderNohup = false;

export function terminationSignals(): readonly NodeJS.Signals[] {
  return isUnderNohup ? ['SIGINT', 'SIGTERM'] : ['SIGHUP', 'SIGINT', 'SIGTERM'];
}

/**
 * Ignores SIGHUP under `nohup`. Node.js resets ignored signals at startup, so nohup must be detected by its side
 * effects.
 */
export function honourNohup(): void {
  if (process.platform === 'win32' || isatty(1)) return;
  // Most shells set `_` to the program that they start.
  isUnderNohup = basename(variable('_') ?? '') === 'nohup' || hasNohupSideEffects();
  if (isUnderNohup) ignoreHangup();
}

function hasNohupSideEffects(): boolean {
  try {
    // If standard input is a terminal, GNU nohup replaces it with a file that cannot be read.
    const [, flags = ''] = /^flags:\s*(\d+)/m.exec(readFileSync('/proc/self/fdinfo/0', 'utf8')) ?? [];
    if ((Number.parseInt(flags, 8) & constants.O_WRONLY) !== 0) return true;
    // A parent script that runs under nohup ignores SIGHUP, which is the lowest bit of its SigIgn mask.
    return /^SigIgn:.*[13579bdf]$/m.test(readFileSync(`/proc/${process.ppid}/status`, 'utf8'));
  } catch {
    return false;
  }
}

/**
 * Under nohup, wraps a command so that it also ignores SIGHUP, because Node.js resets signal handling in child
 * processes.
 */
export function inheritNohup(command: readonly string[]): readonly string[] {
  return isUnderNohup ? ['/bin/sh', '-c', 'trap "" HUP; exec "$@"', 'xylem', ...command] : command;
}

/**
 * Resolves with the next termination signal. The default signal handling is restored after that signal, or when
 * `cancel` aborts.
 */
export function nextSignal(cancel?: AbortSignal): Promise<NodeJS.Signals> {
  return new Promise((resolve) => {
    const stopListening = (): void => terminationSignals().forEach((each) => process.off(each, onSignal));
    const onSignal = (signal: NodeJS.Signals): void => {
      stopListening();
      resolve(signal);
    };
    for (const each of terminationSignals()) process.on(each, onSignal);
    cancel?.addEventListener('abort', stopListening);
  });
}

/** The shell, sudo and the kernel may each send SIGHUP when a session ends. */
const MAX_HANGUPS = 3;
let hangups = 0;

/** Ignores SIGHUP and errors on standard error, so that a command can finish after its SSH session has ended. */
export function ignoreHangup(): void {
  process.on('SIGHUP', () => (hangups += 1));
  process.stderr.on('error', () => undefined);
}

/**
 * Retries a step that failed during a SIGHUP. This process ignores the signal, but the signal still kills the step's
 * child processes.
 */
export async function repeatAfterHangup<T>(step: () => Promise<T>): Promise<T> {
  for (;;) {
    const before = hangups;
    try {
      return await step();
    } catch (error) {
      if (hangups === before || before >= MAX_HANGUPS) throw error;
    }
  }
}
