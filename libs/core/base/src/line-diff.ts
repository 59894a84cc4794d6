import { diffArrays } from 'diff';

/** A longer change is shown as a single replacement, because the time to compare grows with its square. */
const MAX_CHANGED_LINES = 2_000;
const CONTEXT_LINES = 2;

/** Returns a diff of `-removed`, `+added` and ` context` lines, which is empty if the texts are equal. */
export function lineDiff(before: string, after: string): readonly string[] {
  const [old, fresh] = [linesOf(before), linesOf(after)];
  const lines = diffArrays(old, fresh, { maxEditLength: MAX_CHANGED_LINES })?.flatMap(({ added, removed, value }) =>
    value.map((line) => `${added ? '+' : removed ? '-' : ' '}${line}`),
  ) ?? [...old.map((line) => `-${line}`), ...fresh.map((line) => `+${line}`)];
  const changed = lines.flatMap((line, index) => (line.startsWith(' ') ? [] : index));
  const [first, last = 0] = [changed[0], changed.at(-1)];
  return first === undefined ? [] : lines.slice(Math.max(0, first - CONTEXT_LINES), last + 1 + CONTEXT_LINES);
}

function linesOf(text: string): string[] {
  const lines = text.split(/\r?\n/);
  return lines.at(-1) === '' ? lines.slice(0, -1) : lines;
}
