import { closeSync, constants, openSync, readSync } from 'node:fs';
import { open } from 'node:fs/promises';
import { setTimeout as sleep } from 'node:timers/promises';
import { KeyFileError, Secret, readSecret } from '@xylem/trust/pki';
import { CommandError, STATUS } from './exit.ts';

const MAX_CHARACTERS = 4_096;
const MAX_ATTEMPTS = 3;
const ENTER = new Set(['\r', '\n', '\u0004']);
const BACKSPACE = new Set(['\u007f', '\b']);
const INTERRUPT = '\u0003';
/** Status of a program that SIGINT ended, as shells report it. */
const INTERRUPTED = 130;
/** Lines that were pasted together with the command have arrived after this time. */
const PASTED_MS = 50;
/** The terminal that a process was started from, whatever its standard input is (tty(4)). */
const TERMINAL = '/dev/tty';

type Note = (text: string) => void;

/** A terminal that keys are read from; `process.stdin` is one. */
export interface Keyboard extends AsyncIterable<unknown> {
  setRawMode?(raw: boolean): unknown;
  pause?(): unknown;
}

/** Whether a user sees a question and can answer, also where standard input is a pipe: `echo LINE | xylem join`. */
export function canAsk(): boolean {
  if (!process.stderr.isTTY) return false;
  try {
    closeSync(openSync(TERMINAL, 'r'));
    return true;
  } catch {
    return false;
  }
}

/** Whether a user can answer without showing it: standard input is a terminal. */
export function canAskSecret(): boolean {
  return process.stdin.isTTY;
}

/**
 * Asks for something that must not be seen: nothing that is typed is shown. Rejects with a CommandError when it is interrupted
 * or left empty.
 *
 * @param note Writes to the terminal, past what is piped on.
 */
export async function askSecret(
  question: string,
  note: Note,
  keyboard: Keyboard = process.stdin,
): Promise<Secret<string>> {
  if (keyboard === process.stdin) await dropPasted(note);
  note(`${question}: `);
  keyboard.setRawMode?.(true);
  try {
    const typed = await readKeys(keyboard);
    if (typed === '') throw new CommandError(STATUS.usage, `${question} is empty`);
    // Each byte that is not UTF-8 became U+FFFD, which would make different passwords equal.
    if (typed.includes('\uFFFD'))
      throw new CommandError(STATUS.usage, `${question} is not UTF-8 text; set the terminal's encoding to UTF-8`);
    return new Secret(typed);
  } finally {
    keyboard.setRawMode?.(false);
    keyboard.pause?.();
    note('\n');
  }
}

/** Asks for something that may be seen. */
export async function askLine(question: string, note: Note): Promise<string> {
  return (await askTerminal(`${question}: `, note)).trim();
}

/** Asks a yes/no question, and repeats it if the answer is neither. An empty answer or the end of input means no. */
export async function askYes(question: string, note: Note, ask = askTerminal): Promise<boolean> {
  for (let attempt = 0; attempt < MAX_ATTEMPTS; attempt += 1) {
    const answer = (await ask(`${question} (yes/no) `, note)).trim();
    if (/^y(?:es)?$/i.test(answer)) return true;
    if (/^(?:no?)?$/i.test(answer)) return false;
    note('please answer yes or no\n');
  }
  throw new CommandError(STATUS.usage, 'the answer was neither yes nor no; run the command again');
}

/** A secret in a file, or on standard input (`-`). Rejects with a CommandError that names it. */
export async function secretFrom(source: string, what = 'password'): Promise<Secret<string>> {
  return readSecret(source, what).catch((error: unknown) => {
    throw error instanceof KeyFileError ? new CommandError(STATUS.usage, error.message, { cause: error }) : error;
  });
}

/** Resolves with one line. A read that blocks is what makes sudo hand its terminal on, where standard input is a pipe. */
async function askTerminal(prompt: string, note: Note): Promise<string> {
  await dropPasted(note);
  note(prompt);
  const terminal = await open(TERMINAL);
  try {
    const { buffer, bytesRead } = await terminal.read({ buffer: Buffer.alloc(MAX_CHARACTERS) });
    return buffer.toString('utf8', 0, bytesRead);
  } finally {
    await terminal.close();
  }
}

/** Drops lines that were pasted behind the command, and says so: the next command of a pasted block is no answer. */
async function dropPasted(note: Note): Promise<void> {
  const first = takeWaiting();
  await sleep(PASTED_MS);
  if (`${first}${takeWaiting()}`.trim() === '') return;
  note('lines that were pasted behind this command are left out; type them afterwards\n');
}

/** Typed text that no question has read yet. */
function takeWaiting(): string {
  const buffer = Buffer.alloc(MAX_CHARACTERS);
  let [waiting, terminal] = ['', -1];
  try {
    terminal = openSync(TERMINAL, constants.O_RDONLY | constants.O_NONBLOCK);
    for (let length = 1; length > 0; waiting += buffer.toString('utf8', 0, length)) {
      length = readSync(terminal, buffer);
    }
  } catch {
    // EAGAIN: nothing more is there.
  }
  if (terminal !== -1) closeSync(terminal);
  return waiting;
}

async function readKeys(keyboard: Keyboard): Promise<string> {
  const characters: string[] = [];
  const decoder = new TextDecoder();
  for await (const chunk of chunksOf(keyboard)) {
    const text = typeof chunk === 'string' ? chunk : decoder.decode(asBytes(chunk), { stream: true });
    for (const character of text) {
      if (ENTER.has(character)) return characters.join('');
      if (character === INTERRUPT) throw new CommandError(INTERRUPTED, 'interrupted');
      if (BACKSPACE.has(character)) characters.pop();
      else if (characters.length < MAX_CHARACTERS) characters.push(character);
    }
  }
  return characters.join('');
}

/** Leaving the loop must not destroy the terminal: there may be a second question. */
function chunksOf(keyboard: Keyboard): AsyncIterable<unknown> {
  const iterator = keyboard[Symbol.asyncIterator]();
  return { [Symbol.asyncIterator]: () => ({ next: () => iterator.next() }) };
}

function asBytes(chunk: unknown): Uint8Array {
  return chunk instanceof Uint8Array ? chunk : Buffer.from(String(chunk));
}
