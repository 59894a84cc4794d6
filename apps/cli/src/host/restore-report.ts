import { escapeUnprintable } from '@xylem/base';
import type { RestoreReport } from '@xylem/registry/backup';

/**
 * Formats what a restore did with the audit logs. The list that needs a decision comes last, where it is seen.
 *
 * @param isPreview Whether nothing was restored.
 */
export function formatRestoreReport(report: RestoreReport, isPreview: boolean): readonly string[] {
  const section = (title: string, lines: readonly string[]): string[] =>
    lines.length === 0 ? [] : [`${title}:`, ...lines.map((line) => `  ${escapeUnprintable(line)}`)];
  const withCommands = (items: RestoreReport['lost']): string[] =>
    items.flatMap(({ text, command }) => [text, `  ${command}`]);
  const logs = report.logs.map(({ path, instances, lastAtMs }) =>
    instances.length === 0
      ? `${path}: no events`
      : `${path}: registry ${instances.join(', ')}, until ${new Date(lastAtMs).toISOString()}`,
  );
  return [
    ...section('audit logs', logs),
    ...section(isPreview ? 'a restore would withdraw' : 'withdrawn', report.withdrawn),
    ...section('not restored; to grant it again, run the command', withCommands(report.lost)),
    ...section('the audit log may lack events', report.gaps),
    ...section('UNDECIDED; access may be back until you check these', withCommands(report.undecided)),
  ];
}
