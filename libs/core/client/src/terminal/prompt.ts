import { closeSync, constants, openSync, readFileSync, readSync } from 'node:fs';
import { open } from 'node:fs/promises';
import type { Readable } from 'node:stream';
import { setTimeout as sleep } from 'node:timers/promises';
import { ReadStream } from 'node:tty';
import { terminalDevice } from '@xylem/platform';
import { KeyFileError, Secret, readSecret } from '@xylem/pki';
import { CommandError, STATUS } from './exit.ts';
import type { Note } from './terminal.ts';

/** An unattended script may have a terminal too, as under `ssh -t`. */
export const UNATTENDED_SECONDS = 30;
const MAX_CHARACTERS = 4_096;
const MAX_ATTEMPTS = 3;
const ENTER = new Set(['\r', '\n', '\u0004']);
const BACKSPACE = new Set(['\u007f', '\b']);
const INTERRUPT = '\u0003';
/** The exit status that shells report for a process killed by SIGINT. */
const INTERRUPTED = 130;
/** How long to wait for lines that were pasted together with the command. */
const PASTED_MS = 50;
const TERMINAL = terminalDevice();

/** A source of keystrokes, such as `process.stdin`. */
export interface Keyboard extends AsyncIterable<unknown> {
  setRawMode?(raw: boolean): unknown;
  pause?(): unknown;
}

/**
 * Reports whether the user can be prompted. This also works if standard input is a pipe, as in `echo TOKEN | xylem
 * join`.
 */
export function canPrompt(): boolean {
  if (!process.stderr.isTTY) return false;
  try {
    closeSync(openSync(TERMINAL, 'r'));
    return true;
  } catch {
    return false;
  }
}

/**
 * Reports whether reading from the terminal would suspend this process, as under `timeout` in a script. Only Linux
 * tells. sudo runs a piped command in the background too, but moves it to the foreground when it needs the terminal.
 */
export function isBackgroundJob(): boolean {
  try {
    const [, , group, , , foreground] = readFileSync('/proc/self/stat', 'utf8')
      .replace(/^.*\) /s, '')
      .split(' ');
    return group !== foreground && readFileSync(`/proc/${foreground}/comm`, 'utf8') !== 'sudo\n';
  } catch {
    return false;
  }
}

/** Reports whether a secret can be read without echo, which requires standard input to be a terminal. */
export function canPromptSecret(): boolean {
  return process.stdin.isTTY;
}

/**
 * Prompts for a secret without echoing it. Rejects with a CommandError if the prompt is interrupted or the answer is
 * empty.
 *
 * @param note Writes the prompt to standard error.
 */
export async function promptSecret(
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
    // Reject invalid UTF-8: every invalid byte decodes to U+FFFD, so different passwords would become equal.
    if (typed.includes('\uFFFD'))
      throw new CommandError(STATUS.usage, `${question} is not UTF-8 text; set the terminal's encoding to UTF-8`);
    return new Secret(typed);
  } finally {
    keyboard.setRawMode?.(false);
    keyboard.pause?.();
    note('\n');
  }
}

export async function promptLine(question: string, note: Note): Promise<string> {
  return (await promptTerminal(`${question}: `, note)).trim();
}

/** Like `promptYesNo`, but resolves with undefined if nobody presses a key within `UNATTENDED_SECONDS`. */
export async function promptYesNoIfAttended(question: string, note: Note): Promise<boolean | undefined> {
  const first = await promptIfAttended(`${question} (yes/no) `, note, UNATTENDED_SECONDS * 1_000);
  if (first === undefined) return undefined;
  const answers = [first];
  return promptYesNo(question, note, async (prompt) => answers.pop() ?? promptTerminal(prompt, note));
}

/** Asks a yes/no question, and repeats it if the answer is neither. An empty answer or the end of input means no. */
export async function promptYesNo(question: string, note: Note, ask = promptTerminal): Promise<boolean> {
  for (let attempt = 0; attempt < MAX_ATTEMPTS; attempt += 1) {
    const answer = (await ask(`${question} (yes/no) `, note)).trim();
    if (/^y(?:es)?$/i.test(answer)) return true;
    if (/^(?:no?)?$/i.test(answer)) return false;
    note('please answer yes or no\n');
  }
  throw new CommandError(STATUS.usage, 'expected yes or no; run the command again');
}

/** Reads a secret from a file, or from standard input if `source` is `-`. Rejects with a CommandError on failure. */
export async function readSecretInput(source: string, what = 'password'): Promise<Secret<string>> {
  return readSecret(source, what).catch((error: unknown) => {
    throw error instanceof KeyFileError ? new CommandError(STATUS.usage, error.message, { cause: error }) : error;
  });
}

/**
 * Reads one line from the terminal. The read must be blocking: if standard input is a pipe, sudo gives this process
 * access to the terminal only during a blocking read.
 */
async function promptTerminal(prompt: string, note: Note): Promise<string> {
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

/** Reads one line from the terminal. Resolves with an empty string if none is entered in time. */
export async function promptUntil(prompt: string, note: Note, timeoutMs: number): Promise<string> {
  await dropPasted(note);
  note(prompt);
  const terminal = new ReadStream(openSync(TERMINAL, 'r'));
  const timer = setTimeout(() => terminal.destroy(), timeoutMs);
  const line = await new Promise<string>((resolve) => {
    for (const event of ['end', 'close', 'error']) terminal.on(event, () => resolve(''));
    terminal.setEncoding('utf8').once('data', resolve);
  });
  clearTimeout(timer);
  terminal.destroy();
  if (line === '') note('\n');
  return line;
}

/**
 * Reads one line from the terminal, or resolves with undefined if no key is pressed in time. The terminal is in raw
 * mode, because it would otherwise report nothing before Enter.
 */
async function promptIfAttended(prompt: string, note: Note, timeoutMs: number): Promise<string | undefined> {
  await dropPasted(note);
  const terminal = new ReadStream(openSync(TERMINAL, 'r+')).setRawMode(true);
  note(prompt);
  try {
    return await readIfAttended(terminal, note, timeoutMs);
  } finally {
    if (!terminal.destroyed) terminal.setRawMode(false).destroy();
    note('\n');
  }
}

/** Reads and echoes a line. The timeout applies only to the first key. */
export async function readIfAttended(keyboard: Readable, echo: Note, timeoutMs: number): Promise<string | undefined> {
  const isAttended = Promise.withResolvers<boolean>();
  const timer = setTimeout(() => isAttended.resolve(false), timeoutMs);
  keyboard.once('readable', () => isAttended.resolve(true)).once('error', isAttended.reject);
  return (await isAttended.promise.finally(() => clearTimeout(timer))) ? readKeys(keyboard, echo) : undefined;
}

/**
 * Discards lines pasted after the command and warns about them, so that the next pasted command is not taken as the
 * answer.
 */
async function dropPasted(note: Note): Promise<void> {
  const first = takeWaiting();
  await sleep(PASTED_MS);
  const pasted = `${first}${takeWaiting()}`.trim();
  if (pasted !== '') note('ignored the lines pasted after this command; run them again when it finishes\n');
}

/** Reads and returns any pending terminal input without blocking. */
function takeWaiting(): string {
  // Windows consoles do not support non-blocking reads.
  if (process.platform === 'win32') return '';
  const buffer = Buffer.alloc(MAX_CHARACTERS);
  let [waiting, terminal] = ['', -1];
  try {
    terminal = openSync(TERMINAL, constants.O_RDONLY | constants.O_NONBLOCK);
    for (let length = 1; length > 0; waiting += buffer.toString('utf8', 0, length)) {
      length = readSync(terminal, buffer);
    }
  } catch {
    // EAGAIN means that there is no more input.
  }
  if (terminal !== -1) closeSync(terminal);
  return waiting;
}

async function readKeys(keyboard: Keyboard, echo?: Note): Promise<string> {
  const characters: string[] = [];
  const decoder = new TextDecoder();
  for await (const chunk of chunksOf(keyboard)) {
    const text = typeof chunk === 'string' ? chunk : decoder.decode(asBytes(chunk), { stream: true });
    for (const character of text) {
      if (ENTER.has(character)) return characters.join('');
      if (character === INTERRUPT) throw new CommandError(INTERRUPTED, 'interrupted');
      if (BACKSPACE.has(character)) {
        if (characters.pop() !== undefined) echo?.('\b \b');
      } else if (characters.length < MAX_CHARACTERS) {
        characters.push(character);
        echo?.(character < ' ' ? '?' : character);
      }
    }
  }
  return characters.join('');
}

/** Wraps the keyboard so that leaving a `for await` loop does not destroy it. Another prompt may follow. */
function chunksOf(keyboard: Keyboard): AsyncIterable<unknown> {
  const iterator = keyboard[Symbol.asyncIterator]();
  return { [Symbol.asyncIterator]: () => ({ next: () => iterator.next() }) };
}

function asBytes(chunk: unknown): Uint8Array {
  return chunk instanceof Uint8Array ? chunk : Buffer.from(String(chunk));
}
