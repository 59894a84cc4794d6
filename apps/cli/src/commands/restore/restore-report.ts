import { escapeUnprintable } from '@xylem/base';
import { markPartial } from '@xylem/client/terminal/partial';
import type { PreparedBackup, RestoreInput, RestoreReport } from '@xylem/registry/backup';

/** Limits how many ignored logs are listed, because a downloaded bucket contains a log for every agent. */
const MAX_IGNORED_LOGS = 5;

/**
 * Formats the result of replaying the audit logs. Items that need a decision come last, so that they are noticed.
 *
 * @param isPreview True for `--check`, which restores nothing.
 * @param repeat Returns the command that repeats this restore with another input.
 */
export function formatRestoreReport(
  { report, createdAtMs, unprovenPolicy }: Pick<PreparedBackup, 'report' | 'createdAtMs' | 'unprovenPolicy'>,
  isPreview: boolean,
  repeat: (input: RestoreInput) => string,
): readonly string[] {
  const section = (title: string, lines: readonly string[]): string[] =>
    lines.length === 0 ? [] : [`${title}:`, ...lines.map((line) => `  ${escapeUnprintable(line)}`)];
  const withCommands = (items: RestoreReport['undecided']): string[] =>
    items.flatMap(({ text, command, repeatWith }) => {
      const commands = [repeatWith && repeat(repeatWith), command].filter((each) => each !== undefined);
      return [text, ...commands.map((each, index) => `  ${index === 0 ? '' : 'or: '}${each}`)];
    });
  const ends = [...findLogEnds(report, createdAtMs)].map(
    ([registry, atMs]) =>
      `anything that registry ${registry} withdrew after ${new Date(atMs).toISOString()} ${isPreview ? 'would be' : 'is'} back`,
  );
  const newerLogs = withCommands([{ text: 'if newer logs exist, restore again with them', repeatWith: 'audit-log' }]);
  return [
    ...section('audit logs', describeLogs(report)),
    ...section(isPreview ? 'a restore would withdraw' : 'withdrawn', report.withdrawn),
    ...section('not restored; to grant it again, run the command', withCommands(report.lost)),
    ...section('the audit log may lack events', report.gaps),
    ...section(
      'check where each log ends, because a truncated log cannot be detected',
      ends.length === 0 ? [] : [...ends, ...newerLogs],
    ),
    ...section('UNDECIDED; access may be back until you check these', withCommands(report.undecided)),
    ...section('a restore would stop, and save the policy for review', unprovenPolicy ? [unprovenPolicy.cause] : []),
  ];
}

/** Makes the command fail at its end if entries are undecided. Call this once the store has been written. */
export function markUndecided({ undecided: { length } }: Pick<RestoreReport, 'undecided'>): void {
  if (length === 0) return;
  markPartial(
    `the store WAS restored, so do not repeat this command; but access may be back until you resolve the ${length === 1 ? 'entry' : `${length} entries`} under UNDECIDED`,
  );
}

function describeLogs({ logs, ignoredLogs }: RestoreReport): readonly string[] {
  const unlisted = ignoredLogs.length - MAX_IGNORED_LOGS;
  return [
    ...logs.map(({ path, instances, lastAtMs }) =>
      instances.length === 0
        ? `${path}: no events`
        : `${path}: registry ${instances.join(', ')}, until ${new Date(lastAtMs).toISOString()}`,
    ),
    ...ignoredLogs.slice(0, MAX_IGNORED_LOGS).map((path) => `${path}: ignored, because it is not a registry's log`),
    ...(unlisted > 0 ? [`and ${unlisted} more files that are not registry logs`] : []),
  ];
}

/** Maps each registry to the latest time that the backup or any of that registry's audit logs covers. */
function findLogEnds({ logs }: RestoreReport, backupAtMs: number): ReadonlyMap<string, number> {
  const ends = new Map<string, number>();
  for (const { instances, lastAtMs } of logs)
    for (const registry of instances) ends.set(registry, Math.max(ends.get(registry) ?? backupAtMs, lastAtMs));
  return ends;
}
