/** A summary of who gains and who loses access. Commands share one format for printing it. */
import { formatAccessChange, formatAccessDiffLimits } from '@xylem/base';
import type { resources } from '@xylem/wire/admin';

interface AccessChanges {
  readonly changes: readonly resources.ResourceAccessChange[];
  readonly omitted: number;
  readonly incomplete: boolean;
}

const SIGNS: Readonly<Record<string, string>> = { gains: '+', loses: '-' };
/** Matches one wrapped line: as many whole words as fit into 100 columns after the deepest indentation. */
const LINE = /\S.{0,91}(?= |$)|\S+/gs;

/** Formats the changes as lines. The caller must escape unprintable characters in them. */
export function listAccessChanges(access: AccessChanges): readonly string[] {
  const lines = [
    ...access.changes.flatMap((change) => [
      ...wrap(`  ${SIGNS[change.kind] ?? '~'} `, '    ', formatAccessChange(change)),
      ...change.conditions.split('; ').flatMap((condition) => wrap('      ', '        ', condition)),
    ]),
    ...formatAccessDiffLimits(access).flatMap((limit) => wrap('  ', '  ', limit)),
  ];
  return lines.length === 0 ? ['No access changes.'] : ['Access changes:', ...lines];
}

function wrap(first: string, indent: string, text: string): readonly string[] {
  return (text.match(LINE) ?? []).map((line, index) => (index === 0 ? first : indent) + line);
}
