/** Formats a table, sorted by its first column. */
export function table(headings: readonly string[], rows: readonly (readonly string[])[]): string {
  const escape = (cell: string): string =>
    cell.replaceAll('|', '\\|').replaceAll(/`[^`]*`|</g, (text) => (text === '<' ? '&lt;' : text));
  const line = (cells: readonly string[]): string => `| ${cells.map(escape).join(' | ')} |`;
  return [line(headings), `|${'---|'.repeat(headings.length)}`, ...rows.toSorted(byFirstCell).map(line)].join('\n');
}

function byFirstCell([a = '']: readonly string[], [b = '']: readonly string[]): number {
  return a < b ? -1 : Number(a > b);
}

export function code(text: string): string {
  return text === '' ? '' : `\`${text}\``;
}
