/** Decides what each kind of audit event means for a restore, and collects the events that were written since a backup. */
import { isDeepStrictEqual } from 'node:util';
import { readAuditLog } from '@xylem/audit';
import type { AuditKind, AuditLogFiles, AuditLogSummary, LocatedAuditLine } from '@xylem/audit';
import { CLOCK_TOLERANCE_MS } from '@xylem/pki/statements';
import * as z from 'zod';
import { findRollback } from '../../store/checkpoints.ts';
import type { RollbackRecord } from '../../store/checkpoints.ts';
import { hasWritesUntil, listUnloggedRegistries } from '../../store/records/unlogged-record.ts';
import type { Backup } from '../archive.ts';
import type { LoggedChange, PlacedLine } from './logged-change.ts';
import { toLoggedChange } from './migration/old-events.ts';
import { EventOrder, isEarlier } from './order.ts';

/**
 * Maps each event kind to the replay topics that handle it. A new kind does not compile until it is listed. An empty
 * list means that losing the event's effect gives nobody access.
 */
const TOPICS = {
  'token.removed': ['fleet'],
  'device.requested': ['fleet'],
  'device.denied': ['fleet', 'returns'],
  // An approval is replayed only to cancel an earlier denial.
  'device.approved': ['returns'],
  'machine.changed': ['returns'],
  'identity.joined': ['machines', 'fleet', 'labels', 'workloads'],
  'identity.renewed': ['machines', 'labels', 'workloads'],
  'identity.revoked': ['machines', 'users', 'labels'],
  'labels.changed': ['labels'],
  'workload-rule.put': ['workloads', 'labels'],
  'workload-rule.removed': ['workloads'],
  'api-key.added': ['workloads'],
  'api-key.revoked': ['workloads', 'users'],
  'user.put': ['users'],
  'user.invited': ['users'],
  'user.reset': ['users'],
  'user.invitation': ['users'],
  'user.credentials': ['users'],
  'user.passkeys': ['users'],
  'user.removed': ['users'],
  'user.signed-on': ['users'],
  'user.mfa-challenged': ['users'],
  'user.login': ['users', 'workloads'],
  'user.logout': ['users'],
  'user.mfa': ['users'],
  'user.mfa-reset': ['users'],
  'user.deactivated': ['users'],
  'user.reactivated': ['users'],
  'user.groups-withdrawn': ['users'],
  'scim.user': ['scim'],
  'scim.group': ['scim'],
  'scim-token.added': ['scim'],
  'scim-token.removed': ['scim'],
  'user.published': ['grants'],
  'access.denied': ['grants'],
  'access.revoked': ['grants'],
  'policy.set': ['policy'],
  'address.added': ['deployment'],
  'address.removed': ['deployment'],
  'receiver.added': ['deployment'],
  'receiver.removed': ['deployment'],
  'app.pinned': ['deployment'],
  'openid-client.put': ['openid'],
  'openid-client.removed': ['openid'],
  'http2.set': ['deployment'],
  'authority.rotated': ['deployment'],
  'authority.distrusted': ['deployment'],

  // These describe the log itself.
  'backup.created': ['log'],
  'log.dropped': ['log'],
  'log.chained': [],
  'log.continued': [],
  'log.recovered': [],
  'log.removed': [],
  'log.summarized': [],

  // These are never replayed. They show what a store that had lost a withdrawal was used for.
  'token.added': ['context'],
  'access.requested': ['context'],
  'access.approved': ['context'],
  'openid.authorized': ['context'],
  'upgrade.signed': ['context'],
  'backup.restored': ['context'],

  // No replay is needed: a request expires by its stored time, and a device login also logs `user.login`.
  'access.expired': [],
  'user.device-login': [],
  // A delegated login is fully described by its certificate, and ends together with its parent login.
  'user.delegated': [],
  'share.started': [],
  'share.ended': [],
  // Each change that `xylem apply` makes is logged as a separate event.
  'resources.applied': [],

  // These change no record that controls access.
  'registry.removed': [],
  'identity.refused': [],
  'identity.rivals': [],
  'identity.locked': [],
  'user.login-refused': [],
  'scim.refused': [],
  'user.ssh': [],
  'user.ssh-refused': [],
  'access.refused': [],
  'request.denied': [],

  // Root proxies and agents write these.
  'identity.cut': [],
  'account.created': [],
  'account.locked': [],
  'account.unlocked': [],
  'account.kept': [],
  'user.ssh-forward': [],
  'claim.granted': [],
  'claim.released': [],
  'recording.opened': [],
  'recording.started': [],
  'agent.events-lost': [],
  'recording.removed': [],
  'file.uploaded': [],
  'file.downloaded': [],
  'file.deleted': [],
  'file.renamed': [],
  'directory.created': [],
  'dial.allowed': [],
  'dial.denied': [],
  'dial.closed': [],
  'dial.unproven': [],
  'kubernetes.request': [],
  'database.login': [],
  'database.session-ended': [],
  'database.account-created': [],
  'database.account-disabled': [],
  'grant.refused': [],
  'gossip.refused': [],
  'published.refused': [],
} as const satisfies Record<AuditKind, readonly Topic[]>;

type Topic =
  | 'users'
  | 'machines'
  | 'fleet'
  | 'returns'
  | 'labels'
  | 'workloads'
  | 'scim'
  | 'grants'
  | 'openid'
  | 'policy'
  | 'deployment'
  | 'context'
  | 'log';

/** An event of one of the kinds that belong to a topic. */
export interface ReplayEvent<Of extends Topic = Topic> extends LoggedChange {
  readonly kind: { [Kind in AuditKind]: Of extends (typeof TOPICS)[Kind][number] ? Kind : never }[AuditKind];
}

/** What the registries' logs say about the time since a backup. */
export interface History {
  readonly logs: readonly AuditLogSummary[];
  /** The paths of the logs that belong to other services. */
  readonly ignoredLogs: readonly string[];
  /** The changes that succeeded, oldest first. Changes logged before the backup's time may already be in the backup. */
  readonly events: readonly LoggedChange[];
  /** The events of the topic `context`, oldest first. */
  readonly context: readonly LoggedChange[];
  /** Changes that were reported as failed and not repeated. The store may have applied them. */
  readonly failed: readonly LoggedChange[];
  /** Every attempt to set the policy that was reported as failed, even if it was repeated. */
  readonly failedPolicies: readonly LoggedChange[];
  /** Events of kinds that this release does not know. */
  readonly unknown: readonly LoggedChange[];
  /** Reasons why events may be missing, one line each. */
  readonly gaps: readonly string[];
  /** The gaps within the logs, as opposed to a log that is missing as a whole. */
  readonly damage: readonly string[];
  /** The registries that shared the store, and whose logs are not among those that were read. */
  readonly missingLogs: readonly string[];
  /** Orders events from different lists. */
  readonly compare: EventOrder['compare'];
}

const labelChange = z.object({ labels: z.array(z.string()) });

const TOPICS_BY_KIND: ReadonlyMap<string, readonly Topic[]> = new Map(Object.entries(TOPICS));

export function selectEvents<Of extends Topic>(
  { events }: Pick<History, 'events'>,
  topic: Of,
): readonly ReplayEvent<Of>[] {
  return events.filter((event): event is ReplayEvent<Of> => TOPICS_BY_KIND.get(event.kind)?.includes(topic) === true);
}

/** Returns the labels that the event's site or node has afterwards, if the event changed them. */
export function readChangedLabels({ change }: Pick<LoggedChange, 'change'>): readonly string[] | undefined {
  return labelChange.safeParse(change).data?.labels;
}

/**
 * Reads the events whose revision is after the backup's, and all others from a minute before the backup, because an
 * event is written before its change is stored, and the clocks of registries differ.
 */
export async function readHistory(files: readonly AuditLogFiles[], backup: Backup): Promise<History> {
  const rollback = findRollback(backup.records);
  // The hash chain does not show a log that was cut short, deleted or rolled back.
  let unseen = (rollback?.logged ?? []).filter(({ at }) => at[1] >= backup.createdAtMs);
  const changes = new ChangeList(rollback !== undefined);
  const context = new ChangeList(false);
  const unknown: LoggedChange[] = [];
  const failedPolicies: LoggedChange[] = [];
  const logs: AuditLogSummary[] = [];
  const ignoredLogs: string[] = [];
  const sinceRevision = rollback === undefined ? Number(backup.revision) : (rollback.sinceRevision ?? Infinity);
  const order = new EventOrder({ atMs: backup.createdAtMs, revision: sinceRevision }, rollback);
  const add = (line: LocatedAuditLine, event: PlacedLine): void => {
    const topics = TOPICS_BY_KIND.get(event.kind);
    if (unseen.length > 0 && !event.kind.startsWith('log.'))
      unseen = unseen.filter(
        ({ registry, at }) => registry !== event.instance || line.atMs < at[0] || line.atMs > at[1],
      );
    if (event.kind === 'policy.set' && event.outcome === 'failed') failedPolicies.push(toLoggedChange(event));
    if (topics === undefined) unknown.push(toLoggedChange(event));
    else if (topics.length > 0) (topics.includes('context') ? context : changes).add(event);
  };
  const sinceMs = backup.createdAtMs - CLOCK_TOLERANCE_MS;
  for (const each of files) {
    const place = order.beginLog();
    const onEvent = (line: LocatedAuditLine): void => add(line, place(line));
    const log = await readAuditLog(each, { service: 'registry', sinceMs, sinceRevision, onEvent });
    if (log === undefined) ignoredLogs.push(each.at(-1)?.path ?? '');
    else logs.push(log);
  }
  const { compare } = order;
  const { events, failed } = changes.finish(compare);
  const dropped = events
    .filter((event) => event.kind === 'log.dropped' && !hasWritesUntil(backup, event.instance, event.values.untilMs))
    .map((event) => `${event.position}: the registry dropped ${event.values.lines ?? 'some'} events`);
  const cut = unseen.map(
    ({ registry, at }) => `the log of registry ${registry} lacks the changes until ${new Date(at[1]).toISOString()}`,
  );
  const damage = [...logs.flatMap((log) => log.gaps), ...dropped];
  const isMissing = (id: string): boolean => logs.length > 0 && !logs.some(({ instances }) => instances.includes(id));
  const missingLogs = (backup.registries ?? []).filter(isMissing);
  const missing = [...findMissingLogs({ events, logs }, backup), ...missingLogs.map(describeMissingLog)];
  const gaps = logs.length === 0 ? [] : [...damage, ...new Set(cut), ...missing];
  const isRecent = ({ atMs }: LoggedChange): boolean => atMs >= backup.createdAtMs;
  const found = { events, context: context.finish(compare).events, failed: failed.filter(isRecent), unknown };
  return { logs, ignoredLogs, ...found, failedPolicies, gaps, damage, missingLogs, compare };
}

export function describeMissingLog(registry: string): string {
  return `the log of registry ${registry} is missing`;
}

function findMissingLogs(
  history: Pick<History, 'events' | 'logs'>,
  { registry, revision, records, createdAtMs }: Backup,
): readonly string[] {
  const unlogged = listUnloggedRegistries(records, createdAtMs);
  if (unlogged.length > 0)
    return unlogged.map((id) => `registry ${id} was running without its log at the time of this state`);
  const rollback = findRollback(records);
  if (rollback !== undefined) return findRollbackGaps(history, rollback);
  if (selectEvents(history, 'log').some((event) => event.values.revision === String(revision))) return [];
  return [`no log records this backup, so the log of registry ${registry} is missing or incomplete`];
}

/**
 * Finds gaps in the logs for a rolled-back store. Such a store has no `backup.created` event, so this checks that the
 * logs cover a write that the store is known to have lost.
 */
function findRollbackGaps(
  { events, logs }: Pick<History, 'events' | 'logs'>,
  { sinceMs, lost, isFromRootProxy }: RollbackRecord,
): readonly string[] {
  if (sinceMs === undefined) return ['the store was rolled back to an unknown time before this backup was taken'];
  if (lost === undefined) return [];
  const isLogged = isFromRootProxy
    ? events.some(({ instance, atMs }) => instance === lost.registry && atMs > sinceMs && atMs <= lost.atMs)
    : logs.some(({ instances }) => instances.includes(lost.registry));
  const change = `the change that registry ${lost.registry} stored at ${new Date(lost.atMs).toISOString()}`;
  return isLogged ? [] : [`no log covers ${change}, so the log of that registry is missing or incomplete`];
}

/** Pairs each failure with the event that announced the change, and drops duplicate events and superseded renewals. */
class ChangeList {
  readonly #done = new Map<string, PlacedLine>();
  readonly #failed = new Map<string, PlacedLine>();
  readonly #keepsRenewals: boolean;

  /** @param keepsRenewals After a rollback, only the whole chain of renewals shows which machine holds a name. */
  constructor(keepsRenewals: boolean) {
    this.#keepsRenewals = keepsRenewals;
  }

  add(event: PlacedLine): void {
    const { kind, outcome, subject, atMs } = event;
    const isRenewal = kind === 'identity.renewed' && outcome === 'done' && readChangedLabels(event) === undefined;
    if (isRenewal && !this.#keepsRenewals) {
      // Keep only each identity's last renewal, plus one per unexpired ID token, because such a token could be reused.
      const { idToken, idTokenUntilMs = 0 } = toLoggedChange(event).values;
      const id = `${subject} ${idTokenUntilMs > Date.now() && idToken}`;
      if (isEarlier(event, this.#done.get(id) ?? event)) return;
      this.#done.delete(id);
      this.#done.set(id, event);
      return;
    }
    // Include the line's hash in the ID. A retry after a write conflict can log an otherwise equal event within the
    // same millisecond.
    const id = `${event.instance} ${atMs} ${event.hash} ${describeChange(event)}`;
    if (outcome === 'done' || kind === 'log.dropped') this.#done.set(id, event);
    else if (outcome === 'failed') this.#failed.set(id, event);
  }

  finish(compare: History['compare']): Pick<History, 'events' | 'failed'> {
    const done = [...this.#done.values()].sort(compare);
    const attempts = Map.groupBy(done, describeChange);
    const cancelled = new Set<PlacedLine>();
    const failures = [...this.#failed.values()].map((failure) => {
      const same = attempts.get(describeChange(failure)) ?? [];
      const attempt = same.findLast(
        (each) =>
          each.instance === failure.instance &&
          precedes(each, failure) &&
          !cancelled.has(each) &&
          isDeepStrictEqual(each.change, failure.change),
      );
      if (attempt !== undefined) cancelled.add(attempt);
      return { failure, same };
    });
    const unrepeated = failures.filter(
      ({ failure, same }) => !same.some((each) => compare(each, failure) > 0 && !cancelled.has(each)),
    );
    return {
      events: done.filter((each) => !cancelled.has(each)).map(toLoggedChange),
      failed: unrepeated.map(({ failure }) => toLoggedChange(failure)),
    };
  }
}

/**
 * Orders two events of one registry. The sequence number breaks ties, because a retry is often logged in the same
 * millisecond as the failure before it.
 */
function precedes(a: PlacedLine, b: PlacedLine): boolean {
  return a.atMs === b.atMs ? (a.sequence ?? 0) <= (b.sequence ?? 0) : a.atMs < b.atMs;
}

function describeChange({ kind, actor, subject, details }: PlacedLine): string {
  return JSON.stringify([kind, actor, subject, details]);
}
