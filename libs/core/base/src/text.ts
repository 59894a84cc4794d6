import { escapeInvalidBytes } from './lossless-utf8.ts';

/** Default length limit for text received from another process. */
const MAX_TEXT = 256;

/** Truncates untrusted text and replaces everything but printable ASCII, so that it is safe to log and display. */
export function toPrintableAscii(text: string, limit = MAX_TEXT): string {
  // Truncate first, so that discarded text is not scanned.
  return text.slice(0, limit).replaceAll(/[^\x20-\x7e]/g, '?');
}

/** Escapes unprintable characters, so that untrusted text is safe to print on one terminal line. */
export function escapeUnprintable(text: string): string {
  return escapeInvalidBytes(text).replace(
    /[\p{C}\p{Zl}\p{Zp}]/gu,
    (character) => `\\u{${(character.codePointAt(0) ?? 0).toString(16)}}`,
  );
}

/** Returns the message of an Error, or any other thrown value as a string. */
export function errorMessage(thrown: unknown): string {
  return thrown instanceof Error ? thrown.message : String(thrown);
}

/** Quotes a word for a POSIX shell, if it needs quotes. */
export function quoteShellWord(word: string): string {
  return /^[\w%+,./:=@-]+$/.test(word) ? word : `'${word.replaceAll("'", "'\\''")}'`;
}

/** Orders DNS names so that `web2` precedes `web10`. A collator would take 8 ms to load. */
export function compareNames(a: string, b: string): number {
  const pad = (name: string): string => name.replaceAll(/\d+/g, (digits) => digits.padStart(20, '0'));
  const [left, right] = [pad(a), pad(b)];
  return Number(left > right) - Number(left < right);
}
