import { tmpdir } from 'node:os';
import { escapeUnprintable, quoteShellWord } from '@xylem/base';
import type { Registry } from '@xylem/client/admin/admin-client';
import { CommandError, STATUS } from '@xylem/client/terminal/exit';
import { savePolicyReview } from '@xylem/registry/backup';
import { AdminService } from '@xylem/wire/admin';
import type { admin } from '@xylem/wire/admin';
import { readPolicyFile } from './restore-command.ts';
import type { RestoreFlags } from './restore-command.ts';
import { formatRestoreReport, markUndecided } from './restore-report.ts';

/** The registry reads its whole store, and its audit log since the snapshot. */
const MIN_DEADLINE_MS = 300_000;

/** Asks a running registry to accept the rollback of its store, and returns the report. */
export async function acceptRollbackOnline({ channel, deadlineMs }: Registry, flags: RestoreFlags): Promise<string> {
  const request = { policy: readPolicyFile(flags.policy)?.yaml, checkOnly: flags.check === true };
  const response = await channel.unary(AdminService.acceptRollback, request, Math.max(deadlineMs, MIN_DEADLINE_MS));
  const { sinceMs, withdrawn, gaps, lost, undecided, unprovenPolicy: unproven } = response;
  const unprovenPolicy = unproven && { ...unproven, logged: unproven.logged };
  if (unprovenPolicy !== undefined && !request.checkOnly) {
    const { file, advice } = savePolicyReview(tmpdir(), unprovenPolicy);
    const problem = `nothing was changed, because the latest policy is not known for certain: ${escapeUnprintable(unprovenPolicy.cause)}`;
    throw new CommandError(STATUS.usage, `${problem}; ${advice}; then add: --policy ${quoteShellWord(file)}`);
  }
  const toItem = ({ text, command }: admin.RollbackItem): { text: string; command?: string } =>
    command === '' ? { text } : { text, command };
  const report = { logs: [], ignoredLogs: [], withdrawn, gaps, lost, undecided: undecided.map(toItem) };
  if (!request.checkOnly) markUndecided(report);
  const [createdAtMs, verb] = [Number(sinceMs), request.checkOnly ? 'would accept' : 'accepted'];
  const lines = formatRestoreReport({ report, createdAtMs, unprovenPolicy }, request.checkOnly, () => '');
  return [
    `${verb} the rollback of the store to its state of ${new Date(createdAtMs).toISOString()}`,
    ...lines,
    '',
  ].join('\n');
}
