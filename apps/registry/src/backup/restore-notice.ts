import type { SnapshotRecord } from '@xylem/store';
import { POLICY_KEY, compareUnchanged } from '@xylem/pki';
import type { AuditLog } from '@xylem/audit';
import * as z from 'zod';
import { readPolicyKeys, signPolicy } from '../access/policy/signed-policy.ts';
import { NO_POLICY_RECORD, decodePolicyRecord } from '../store/records/policy-record.ts';
import type { RegistryStore } from '../store/registry-store.ts';
import type { PreparedBackup } from './replay/replay.ts';

/**
 * Store key that holds the audit entry for a restore. No registry runs during a restore, so the first registry to start
 * afterwards copies the entry to the audit log.
 */
export const RESTORE_NOTICE_KEY = '/xylem/authority/restored';

const notice = z.object({ actor: z.string(), file: z.string(), details: z.record(z.string(), z.string()) });

export function restoreNotice(backup: PreparedBackup, file: string, actor: string): SnapshotRecord {
  const details = {
    revision: String(backup.revision),
    createdAt: new Date(backup.createdAtMs).toISOString(),
    restoredAt: new Date().toISOString(),
    logs: backup.report.logs.flatMap(({ instances }) => instances).join(','),
    withdrawn: String(backup.report.withdrawn.length),
    undecided: String(backup.report.undecided.length),
  };
  return { key: RESTORE_NOTICE_KEY, value: JSON.stringify({ actor, file, details }) };
}

/** Moves a pending notice from the store to the audit log, with the restored policy, which a later restore needs. */
export async function auditRestore(store: RegistryStore, audit: AuditLog): Promise<void> {
  const read = await store.read(RESTORE_NOTICE_KEY, (text) => notice.safeParse(JSON.parse(text)).data);
  if (read.record === undefined) return;
  const { actor, file, details } = read.record;
  const policy = decodePolicyRecord((await store.read(POLICY_KEY, String)).record ?? '') ?? NO_POLICY_RECORD;
  const change = signPolicy(await readPolicyKeys(store), policy, Date.parse(details['restoredAt'] ?? ''));
  await audit.commit({ kind: 'backup.restored', actor, subject: file, outcome: 'done', details, change });
  await store.commit({ compares: [compareUnchanged(read)], steps: [{ type: 'delete', key: RESTORE_NOTICE_KEY }] });
}
