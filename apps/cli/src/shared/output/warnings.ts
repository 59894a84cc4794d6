import { escapeUnprintable } from '@xylem/base';

export function warningLines(warnings: readonly string[]): string {
  return warnings.map((warning) => `warning: ${escapeUnprintable(warning)}\n`).join('');
}
