/** Detects the characters that editors and copy-and-paste insert into YAML. */
import { CODE_FENCE, CODE_FENCE_PROBLEM } from './code-fence.ts';

/** Lines and columns start at 1. */
export interface StrayCharacter {
  readonly line: number;
  readonly column: number;
  /** Names the character and the remedy. */
  readonly message: string;
}

/** A comment, the start of a quoted string, or a stray character. */
const MARK = /(?<=^|[ \t])#.*|(?<=^|[ \t[{,])["']|[\u00a0\u2007\u202f\ufeff]/gm;
const END_OF_QUOTES = { '"': /(?<!\\)"|$/gm, "'": /'|$/gm } as const;
const WORD_CHARACTER = /[\p{L}\p{N}]/u;
const INDENTING_TAB = /^[ ?-]*\t(?![ \t]*(?:#|\r?$))/;
/** The parser does not end a line, or a comment, at a carriage return without a line feed. */
const CR_LINE_END = /\r(?=[ \t]*[^\s#])/;

/** Removes the byte order marks that concatenating files leaves at the start of lines. Preserves line numbers. */
export function removeByteOrderMarks(text: string): string {
  return text.includes('\ufeff') ? text.replaceAll(/^\ufeff+/gm, '') : text;
}

/** Whether the parser finds only comments, document markers and nulls, as in the output of a failed pipeline. */
export function isBlankYaml(text: string): boolean {
  for (const [, content] of text.matchAll(/#[^\n]*|(?:---|\.\.\.|~|null)(?!\S)|(\S)/gi))
    if (content !== undefined) return false;
  return true;
}

/**
 * Finds a character that explains why a document is invalid or empty. YAML reads a no-break space as a letter, so the error
 * that it causes is often reported on another line, or only by a schema.
 *
 * @param errorOffset Where the parser reported its first error, if it reported one.
 */
export function findStrayCharacter(text: string, errorOffset?: number): StrayCharacter | undefined {
  const at =
    CR_LINE_END.exec(text)?.index ??
    (errorOffset === undefined ? undefined : (CODE_FENCE.exec(text)?.index ?? findIndentingTab(text, errorOffset))) ??
    findInvisible(text);
  if (at === undefined) return undefined;
  let line = 1;
  for (let end = text.indexOf('\n'); end !== -1 && end < at; end = text.indexOf('\n', end + 1)) line += 1;
  return { line, column: at - text.lastIndexOf('\n', at), message: describe(text.charAt(at)) };
}

function describe(character: string): string {
  if (character === '\r')
    return 'the line ends with a carriage return (CR) alone; save the file with LF or CRLF line endings';
  if (character === '`' || character === '~') return CODE_FENCE_PROBLEM;
  if (character === '\t') return 'the line is indented with a tab; indent it with spaces';
  if (character === '\ufeff') return 'the line contains a byte order mark (U+FEFF); remove it';
  const code = character.charCodeAt(0).toString(16).toUpperCase().padStart(4, '0');
  return `the line contains a no-break space (U+${code}); replace it with an ordinary space`;
}

/**
 * Looks for tab indentation on the line of the error and on the next line. The parser reports the error one line early
 * if it reads both lines as one value.
 */
function findIndentingTab(text: string, errorOffset: number): number | undefined {
  // JSON may be indented with tabs.
  if (/^\s*[[{]/.test(text)) return undefined;
  let start = errorOffset === 0 ? 0 : text.lastIndexOf('\n', errorOffset - 1) + 1;
  for (const line of text.slice(start).split('\n', 2)) {
    const indentation = INDENTING_TAB.exec(line)?.[0];
    if (indentation !== undefined) return start + indentation.length - 1;
    start += line.length + 1;
  }
  return undefined;
}

/**
 * Returns the offset of the first stray no-break space or byte order mark. Comments, quoted strings and no-break spaces
 * between two words are skipped.
 */
function findInvisible(text: string): number | undefined {
  if (!/[\u00a0\u2007\u202f\ufeff]/.test(text)) return undefined;
  MARK.lastIndex = 0;
  for (let match = MARK.exec(text); match !== null; match = MARK.exec(text)) {
    const { 0: mark, index } = match;
    if (mark === '"' || mark === "'") {
      END_OF_QUOTES[mark].lastIndex = index + 1;
      MARK.lastIndex = (END_OF_QUOTES[mark].exec(text)?.index ?? text.length) + 1;
    } else if (!mark.startsWith('#')) {
      const isBetweenWords = [index - 1, index + 1].every((at) => WORD_CHARACTER.test(text.charAt(at)));
      if (mark === '\ufeff' ? index > 0 : !isBetweenWords) return index;
    }
  }
  return undefined;
}
