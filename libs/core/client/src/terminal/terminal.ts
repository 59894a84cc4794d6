import { isatty } from 'node:tty';
import { isDumbTerminal } from './config.ts';

/** The output streams of a command. Tests supply their own implementation. */
export interface Terminal {
  /** Writes a result to standard output. */
  out(text: string): void;
  /** Writes a diagnostic to standard error, so that piped output stays clean. */
  note(text: string): void;
  readonly color: boolean;
  /** Terminal height in lines, or undefined if standard output is a file or a pipe. */
  readonly rows: number | undefined;
  /** Terminal width, if standard output is a terminal that reports one. */
  readonly columns?: number | undefined;
}

/** Reports whether a file descriptor is a terminal that supports cursor movement. */
export function canRedraw(descriptor: number): boolean {
  return isatty(descriptor) && !isDumbTerminal();
}

/** Writes to standard error. */
export type Note = (text: string) => void;
