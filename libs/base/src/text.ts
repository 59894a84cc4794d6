/** Longest text that is taken from another process: one line for a person. */
const MAX_TEXT = 256;

/** What another process says, as it may be logged, audited and shown: one line of printable ASCII. */
export function plainText(text: string, limit = MAX_TEXT): string {
  // Cut first: what is thrown away need not be looked at.
  return text.slice(0, limit).replaceAll(/[^\x20-\x7e]/g, '?');
}

/** Text from outside made safe for a terminal and for one line: everything but printable characters is escaped. */
export function printable(text: string): string {
  return text.replace(/[\p{C}\p{Zl}\p{Zp}]/gu, (character) => `\\u{${(character.codePointAt(0) ?? 0).toString(16)}}`);
}

/** The message of anything that was thrown. */
export function messageOf(thrown: unknown): string {
  return thrown instanceof Error ? thrown.message : String(thrown);
}
