/**
 * Edits a backup before it is restored, so that the restore does not reinstate access that was withdrawn since the
 * backup.
 *
 * Apart from a signed policy, the audit log is not a source of grants: a user keeps only the credentials and groups that
 * both the backup and the last logged state have. See docs/internals/decisions/restore.md.
 */
import type { AuditLogFiles, AuditLogSummary } from '@xylem/audit';
import { MAX_CREDENTIAL_LIFETIME_MS, TRUST_KEY, decodeTrust } from '@xylem/pki';
import { RECENT_RESTORE_KEY } from '../../machines/inventory/unknown-agents.ts';
import { APPLY_PROGRESS_KEY } from '../../store/records/apply-records.ts';
import { ROLLBACK_KEY, findRollback } from '../../store/checkpoints.ts';
import type { Checkpoint, RollbackRecord } from '../../store/checkpoints.ts';
import { BackupError } from '../archive.ts';
import type { Backup } from '../archive.ts';
import type { UnprovenPolicy } from '../policy-review.ts';
import { replayDeployment } from './deployment.ts';
import { readChangedLabels, readHistory, selectEvents } from './events.ts';
import type { History } from './events.ts';
import { replayFailedChanges, replayUnprovenReversals } from './failed-changes.ts';
import { invalidateUnverifiedFleetTokens, replayFleet } from './fleet.ts';
import { listUnverifiedGrants, replayGrants } from './publications-and-requests.ts';
import { replayLabels } from './labels.ts';
import { readPolicyHistory } from './latest-policy.ts';
import type { LoggedChange } from './logged-change.ts';
import { markKeysUnverified, replayMachines } from './machines.ts';
import { reverseMisuses } from './misuse-reversal.ts';
import { findMisuses, isAuthentication } from './misuse.ts';
import type { Misuses } from './misuse.ts';
import { replayOpenIdClients } from './openid-clients.ts';
import { nameUsers } from './policy-effect.ts';
import { PolicyReplay } from './policy.ts';
import type { PolicyFile } from './policy.ts';
import { RestoredStore, xylem } from './restored-store.ts';
import type { RestoreItem, UndecidedItem } from './restored-store.ts';
import { replayReturns } from './returns.ts';
import { replayScim } from './scim.ts';
import { distrustRecoveryCodes, invalidateSingleUseSecrets } from './single-use.ts';
import { endAllLogins, endLoginsOfSubject } from './unverified-logins.ts';
import { replaySiteRemovals } from './sites.ts';
import { replayUsers } from './users.ts';
import { replayWorkloads } from './workloads.ts';

/** What a restore changes in a backup, and what it leaves to the operator. Texts may contain any character. */
export interface RestoreReport {
  readonly logs: readonly AuditLogSummary[];
  /** The logs that were not read, because another service wrote them. */
  readonly ignoredLogs: readonly string[];
  /** Reasons why the logs may lack events. */
  readonly gaps: readonly string[];
  readonly withdrawn: readonly string[];
  /** Withdrawn access that the restore may have reinstated. */
  readonly undecided: readonly UndecidedItem[];
  /** Access that an administrator must grant again. */
  readonly lost: readonly RestoreItem[];
}

/** A backup with the records to restore. */
export interface PreparedBackup extends Backup {
  readonly report: RestoreReport;
  /** If this is set, the records have the backup's outdated policy, and must not be served. */
  readonly unprovenPolicy: UnprovenPolicy | undefined;
  /** The registries whose logs were left out. */
  readonly missingLogs: readonly string[];
  /** Revisions that the deployment is known to have reached, with their times. */
  readonly reached: readonly Pick<Checkpoint, 'revision' | 'atMs'>[];
}

/** Returns a copy of the backup with the logged withdrawals applied. Writes nothing. Rejects with a BackupError. */
export async function prepareBackup(
  given: Backup,
  logs: readonly AuditLogFiles[],
  policyFile?: PolicyFile,
): Promise<PreparedBackup> {
  const rollback = findRollback(given.records);
  const { sinceMs, lost: lostWrite } = rollback ?? {};
  // For a rolled-back store, use the time of its last write as the backup time. Add 1 ms, because that write's event
  // can have the same timestamp.
  const backup = sinceMs === undefined ? given : { ...given, createdAtMs: sinceMs + 1 };
  const logged = await readHistory(logs, backup);
  const nowMs = Date.now();
  const restoredAtMs = logged.context.findLast(({ kind }) => kind === 'backup.restored')?.atMs;
  const store = new RestoredStore(backup, nowMs, rollback === undefined ? restoredAtMs : nowMs);
  const { history, misuses } =
    rollback === undefined
      ? { history: logged, misuses: undefined }
      : splitAtRollback(store, logged, rollback, given.createdAtMs);
  const misused = new Set(misuses?.events);
  const trust = store.get(TRUST_KEY, decodeTrust);
  if (trust === undefined) throw new BackupError('the backup contains no valid CA; use another backup');

  replayDeployment(store, selectEvents(history, 'deployment'), trust);
  const policies = new PolicyReplay(store, readPolicyHistory(store, logged, misused), policyFile);
  const { policy } = policies;
  replayGrants(store, selectEvents(history, 'grants'));
  replayWorkloads(store, selectEvents(history, 'workloads'));
  replayUsers(store, selectEvents(history, 'users'), policy);
  replayScim(store, selectEvents(history, 'scim'));
  replayFleet(store, selectEvents(history, 'fleet'));
  replaySiteRemovals(store, selectEvents(logged, 'machines'));
  // These include the certificates issued since a rollback, because the replay needs each machine's latest key.
  replayMachines(store, selectEvents(logged, 'machines'), trust, misused);
  replayOpenIdClients(store, selectEvents(logged, 'openid'), misused);
  replayReturns(store, selectEvents(history, 'returns'));
  replayLabels(store, selectEvents(history, 'labels'), policy);
  const failed = replayFailedChanges(store, history.failed, trust, policy);
  replayUnprovenReversals(store, history.events, trust, policy);
  if (misuses !== undefined) reverseMisuses(store, misuses, policy);
  const unprovenPolicy = policies.finish();
  invalidateSingleUseSecrets(store);
  cancelUnfinishedApply(store);
  reportUncertainty(store, { ...history, failed });
  store.delete(ROLLBACK_KEY);
  store.put(RECENT_RESTORE_KEY, String(nowMs), MAX_CREDENTIAL_LIFETIME_MS);

  const { undecided, lost } = store;
  const { ignoredLogs, gaps, missingLogs } = history;
  const report = { logs: history.logs, ignoredLogs, gaps, withdrawn: [...store.withdrawn].sort(), undecided, lost };
  const reached = [{ revision: String(given.revision), atMs: given.createdAtMs }, ...(lostWrite ? [lostWrite] : [])];
  return { ...backup, records: store.records, report, unprovenPolicy, missingLogs, reached };
}

/**
 * Separates the events that a rolled-back store has lost from the changes that were made on it, and reports those
 * changes. The store already has them, and their events describe the rolled-back state, so a replay of them would mask
 * the lost withdrawals.
 *
 * @param readAtMs When the rolled-back store was read.
 */
function splitAtRollback(
  store: RestoredStore,
  logged: History,
  rollback: RollbackRecord,
  readAtMs: number,
): { readonly history: History; readonly misuses: Misuses } {
  const { detectedAtMs, repeatsRevisions } = rollback;
  // If revisions repeat, the registries stop, so an event with a later time comes from a fast clock.
  const isLost = ({ atMs, revision }: LoggedChange): boolean =>
    atMs <= detectedAtMs || atMs >= readAtMs || (repeatsRevisions && revision !== undefined);
  const all = [...logged.events, ...logged.context].sort(logged.compare);
  const misuses = findMisuses(store, all, rollback, isLost);
  const misused = new Set(misuses.events);
  const kept = all.filter((event) => !isLost(event) && !misused.has(event) && event.kind !== 'backup.created');
  const actors = new Set(kept.filter((event) => !isAuthentication(event)).map(({ actor }) => actor));
  if (actors.size > 0)
    store.undecided.push({
      text: `access that was granted after the rollback is kept; once the registry is running, log in as an administrator and review the changes made by: ${[...actors].join(', ')}`,
      command: xylem('audit', '--since', new Date(detectedAtMs).toISOString()),
    });
  const distrust = all.find(
    (event) => event.kind === 'authority.distrusted' && isLost(event) && !store.includes(event),
  );
  const renewed = new Set(kept.filter(({ kind }) => kind === 'identity.renewed').map(({ subject }) => subject));
  if (distrust !== undefined && renewed.size > 0)
    store.undecided.push({
      text: `${renewed.size} machines renewed while the root CA ${distrust.subject.slice(0, 16)} was trusted again, so someone with its key may hold their names; check the addresses of the renewals`,
      command: xylem('audit', '--since', new Date(detectedAtMs).toISOString(), '--search', 'identity.renewed'),
    });
  // The last rightful use of an ID token decides which key may present the token again.
  const bindsIdToken = (event: LoggedChange): boolean =>
    event.values.idToken !== undefined && !misused.has(event) && readChangedLabels(event) === undefined;
  // After an undetected rollback, every event counts as lost. Former administrators must not restore their own groups.
  const isSelfGrant = (event: LoggedChange): boolean =>
    misused.has(event) && event.kind === 'user.put' && event.actor === event.subject && !event.values.endsLogins;
  const events = logged.events.filter((event) => (isLost(event) && !isSelfGrant(event)) || bindsIdToken(event));
  return { history: { ...logged, events }, misuses };
}

/** Cancels an interrupted `xylem apply`, because resuming it could grant access that has been withdrawn since. */
function cancelUnfinishedApply(store: RestoredStore): void {
  if (!store.delete(APPLY_PROGRESS_KEY)) return;
  const text = 'the backup was taken during a large xylem apply, and holds only a part of its changes';
  store.undecided.push({ text, command: xylem('apply', 'FILES') });
}

function reportUncertainty(store: RestoredStore, { logs, ignoredLogs, gaps, events, failed, unknown }: History): void {
  const cut = events.filter((event) => event.isCut && !store.includes(event));
  const uncertain = [
    ...failed.map((event) => ({ event, cause: 'was reported as failed, but may have been stored' })),
    ...unknown.map((event) => ({ event, cause: 'is unknown to this release' })),
    ...cut.map((event) => ({ event, cause: 'has a value that the log shortened' })),
  ];
  for (const { event, cause } of uncertain.filter((each) => each.event.kind !== 'policy.set')) {
    store.cannotReplay(event, cause, event.kind === 'labels.changed' ? nameUsers(store, () => true) : '');
    endLoginsOfSubject(store, event.subject);
  }
  if (logs.length > 0 && gaps.length === 0) return;
  const absent = ignoredLogs.length === 0 ? 'no audit log was read' : "none of the audit logs is a registry's";
  const cause = logs.length === 0 ? absent : 'the audit log is incomplete';
  store.undecided.push(
    {
      text: `${cause}, so users, credentials, agents, labels and policy rules that were withdrawn since the backup may be back; restore again with the logs of all registries`,
      repeatWith: 'audit-log',
    },
    {
      text: 'users and machines that were added since the backup keep their certificates',
      command: xylem('identities', 'revoke', '--force', 'IDENTITY'),
    },
  );
  endAllLogins(store);
  markKeysUnverified(store);
  distrustRecoveryCodes(store);
  invalidateUnverifiedFleetTokens(store);
  listUnverifiedGrants(store);
}
