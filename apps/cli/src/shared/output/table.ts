import { escapeUnprintable } from '@xylem/base';
import { formatColumns } from '@xylem/status';

export function formatTable(rows: readonly (readonly string[])[]): string {
  return `${formatColumns(rows.map((row) => row.map((cell) => escapeUnprintable(cell) || '-'))).join('\n')}\n`;
}
