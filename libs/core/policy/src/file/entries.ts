/**
 * Cuts the long sections of a policy's text into entries, which can be parsed one by one and reused by the next version.
 *
 * In block style, a line at a collection's own indentation starts a new entry, unless a quote or bracket is still open.
 * In that case the entry before it is not valid alone. So if all pieces are valid, they mean what the whole text means.
 */

export type SectionName = 'rules' | 'apps' | 'groups';

/** An item of `rules`, or a key of `apps` or `groups`, as whole lines. It includes the comments that follow it. */
export interface TextEntry {
  readonly start: number;
  readonly end: number;
}

export interface TextSection {
  readonly name: SectionName;
  /** What precedes each entry's own text: the indentation, and in a list the dash. */
  readonly prefix: string;
  readonly entries: readonly TextEntry[];
}

/**
 * A section's key, any blank lines and comments, and then the first entry's indentation and dash. The indentation is
 * limited because it becomes part of another regular expression.
 */
const SECTION_START =
  /(?<=^|\n)(rules|apps|groups):(?: +(?:#[^\r\n]*)?)?\r?\n(?: *(?:#[^\r\n]*)?\r?\n)*(?=( {0,64}- | {1,64}(?=[\w"'])))/g;
/** Directives, tabs and unusual line breaks can change how lines belong together. */
const UNUSUAL = /^%|\t|\r(?!\n)/m;

/** Returns the sections that are written in block style, in the order of the text. */
export function findSections(text: string): readonly TextSection[] {
  if (UNUSUAL.test(text)) return [];
  const starts = [...text.matchAll(SECTION_START)];
  if (new Set(starts.map(([, name]) => name)).size < starts.length) return [];
  return starts.map(({ 0: head, 1: name, 2: prefix = '', index }) => {
    const nextEntry = new RegExp(
      `\\n(?:(?=${prefix}${prefix.endsWith('- ') ? '' : `[\\w"']`})()|(?=[^ #\\r\\n]))`,
      'g',
    );
    const entries: TextEntry[] = [];
    let start = (nextEntry.lastIndex = index + head.length);
    for (;;) {
      const found = nextEntry.exec(text);
      const end = found === null ? text.length : nextEntry.lastIndex;
      entries.push({ start, end });
      if (found?.[1] === undefined) return { name: name as SectionName, prefix, entries };
      start = end;
    }
  });
}

/** A text in which runs of entries are replaced by placeholders of the same length, so that all offsets stay valid. */
export interface FoldedText {
  readonly text: string;
  /** Restores the entries in an edited copy of `text`. Throws if the edit has changed a placeholder. */
  readonly unfold: (edited: string) => string;
}

/** Starts each placeholder. It is not valid as a key of a rule, or as the name of an app or a group. */
export const PLACEHOLDER = '(folded)';

/** Returns the line that stands for the entries at an offset. */
export function formatPlaceholder(prefix: string, offset: number): string {
  return `${prefix}${PLACEHOLDER}${offset}: x`;
}

/**
 * Folds the entries for which `isHidden` holds. The last of each section stays, because an edit may append to it. So does
 * the entry before one that is not hidden, because a removal can take its line break or join other lines to it.
 */
export function foldEntries(
  source: string,
  sections: readonly TextSection[],
  isHidden: (section: SectionName, entry: TextEntry) => boolean,
): FoldedText {
  const originals = new Map<string, string>();
  let [text, position] = ['', 0];
  for (const { name, prefix, entries } of sections) {
    let runStart: number | undefined;
    const hidden = entries.map((entry) => isHidden(name, entry));
    for (const [index, entry] of entries.entries()) {
      if (hidden[index] === true && hidden[index + 1] === true) {
        runStart ??= entry.start;
        continue;
      }
      const [start = entry.start, end] = [runStart, entry.start];
      runStart = undefined;
      const lineBreak = source.endsWith('\r\n', end) ? '\r\n' : '\n';
      const line = formatPlaceholder(prefix, start).padEnd(end - start - lineBreak.length, 'x') + lineBreak;
      if (line.length > end - start) continue;
      originals.set(line, source.slice(start, end));
      text += source.slice(position, start) + line;
      position = end;
    }
  }
  const unfold = (edited: string): string => {
    let [restored, from] = ['', 0];
    for (const [line, original] of originals) {
      const at = edited.indexOf(line.slice(0, line.indexOf(':')), from);
      if (at === -1 || !edited.startsWith(line, at)) throw new Error('the edit would also change other entries');
      restored += edited.slice(from, at) + original;
      from = at + line.length;
    }
    return restored + edited.slice(from);
  };
  return { text: text + source.slice(position), unfold };
}
