import type { AuditEntry, AuditLog } from '@xylem/audit';
import { noteChange } from './request-progress.ts';

/**
 * Runs a change that must be audited. The audit entry is written to disk first, and a second entry follows if the
 * change fails. If the first entry cannot be written, this rejects with an AuditError without running the change.
 */
export async function runAudited(
  audit: AuditLog,
  entry: Omit<AuditEntry, 'outcome'>,
  run: () => Promise<boolean>,
): Promise<boolean> {
  await audit.commit({ ...entry, outcome: 'done', isAhead: true });
  let done = false;
  try {
    done = await run();
    if (done) noteChange();
    return done;
  } finally {
    if (!done) audit.record({ ...entry, outcome: 'failed', isAhead: true });
  }
}
