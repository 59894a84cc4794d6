import { setTimeout as sleep } from 'node:timers/promises';
import { errorMessage } from '@xylem/base';
import { RegistryRequestError } from '@xylem/operations/errors';
import { POLICY_KEY, REVOCATIONS_PREFIX } from '@xylem/pki';
import { EVENT } from '@xylem/service';
import type { Telemetry } from '@xylem/service';
import { readSnapshot } from '@xylem/store';
import type { RecordStore, SnapshotRecord } from '@xylem/store';
import { markHistoryInterrupted } from '../../access/reports/history-records.ts';
import type { Backup } from '../../backup/archive.ts';
import { saveHeldRevision } from '../../backup/held-revision.ts';
import type { OwnLog } from '../../backup/own-log.ts';
import { readHistory } from '../../backup/replay/events.ts';
import { prepareBackup } from '../../backup/replay/replay.ts';
import type { PolicyFile } from '../../backup/replay/policy.ts';
import type { PreparedBackup } from '../../backup/replay/replay.ts';
import { auditRestore, restoreNotice } from '../../backup/restore-notice.ts';
import { listLastingAdmins, listRevokedUsers, selectUrgent } from '../../backup/rollback-verdict.ts';
import { withRollback } from '../../backup/rollback.ts';
import { buildBackup } from '../../backup/take.ts';
import { getRegistryDataDir } from '../../config.ts';
import type { RegistrySettings } from '../../config.ts';
import { ACCEPTED_STAMP_KEY, ROLLBACK_KEY, describeAcceptance, findRollback } from '../../store/checkpoints.ts';
import type { RollbackRecord } from '../../store/checkpoints.ts';
import type { RegistryStore } from '../../store/registry-store.ts';
import { diffRecords, rewriteRecords } from '../../store/rewrite.ts';
import { VERDICTS_PREFIX } from '../../store/rollback-hold.ts';
import type { Verdict } from '../../store/rollback-hold.ts';
import { retryOnConflict } from '../../store/transaction.ts';
import type { RollbackDetector } from './rollback-detector.ts';

export interface RollbackResolverDeps {
  readonly settings: RegistrySettings;
  readonly telemetry: Telemetry;
  readonly backend: RecordStore;
  readonly store: RegistryStore;
  readonly ownLog: OwnLog;
  readonly detector: RollbackDetector;
}

/** This registry's log, replayed on a snapshot of the running store. */
interface Replay {
  readonly rollback: RollbackRecord;
  readonly before: readonly SnapshotRecord[];
  readonly backup: Backup;
  readonly prepared: PreparedBackup;
  /** Why the log may lack a withdrawal. */
  readonly gap: string | undefined;
}

const RETRY_MS = 10_000;

/**
 * Replays this registry's audit log when the store is held. The only registry of an embedded store accepts the rollback
 * itself if the log settles everything. Otherwise the registry stores its verdict, and the hold continues.
 */
export class RollbackResolver {
  readonly #deps: RollbackResolverDeps;
  readonly #closing = new AbortController();
  #work: Promise<unknown> = Promise.resolve();
  /** The `detectedAtMs` of the rollback whose replay was last started. */
  #started: number | undefined;
  #isAccepting = false;

  constructor(deps: RollbackResolverDeps) {
    this.#deps = deps;
    deps.detector.onChange(() => this.#start());
  }

  get isAccepting(): boolean {
    return this.#isAccepting;
  }

  /** Resolves when the current attempt has ended. Never rejects. */
  async settle(): Promise<void> {
    await this.#work;
  }

  /**
   * Accepts the rollback with this registry's log alone. Writes nothing if the result has an `unprovenPolicy`. Rejects
   * with a BackupError if the policy is invalid.
   */
  accept(actor: string, policyFile: PolicyFile | undefined, isCheck: boolean): Promise<PreparedBackup> {
    const attempt = async (): Promise<PreparedBackup | undefined> => {
      const replay = await this.#replay(policyFile);
      if (replay === undefined) {
        const accepted = describeAcceptance(this.#deps.store.mirror.get(ACCEPTED_STAMP_KEY));
        throw new RegistryRequestError('invalid', 'the store has no rollback to accept', accepted);
      }
      const isDone = isCheck || replay.prepared.unprovenPolicy !== undefined || (await this.#commit(replay, actor));
      return isDone ? replay.prepared : undefined;
    };
    return this.#enqueue(() => retryOnConflict(attempt));
  }

  close(): Promise<void> {
    this.#closing.abort();
    return this.settle();
  }

  #start(): void {
    const detectedAtMs = this.#deps.detector.hold?.rollback.detectedAtMs;
    if (detectedAtMs === this.#started) return;
    this.#started = detectedAtMs;
    this.#enqueue(() => retryOnConflict(() => this.#resolve())).catch((error: unknown) => this.#retry(error));
  }

  async #retry(error: unknown): Promise<void> {
    const { signal } = this.#closing;
    if (!signal.aborted) this.#deps.detector.explain(`the replay of the audit log failed (${errorMessage(error)})`);
    if (!(await sleep(RETRY_MS, true, { signal, ref: false }).catch(() => false))) return;
    this.#started = undefined;
    this.#start();
  }

  #enqueue<Result>(run: () => Promise<Result>): Promise<Result> {
    const result = this.#work.then(run);
    this.#work = result.catch(() => undefined);
    return result;
  }

  /** Resolves with undefined after a write conflict. */
  async #resolve(): Promise<true | undefined> {
    const { settings, detector } = this.#deps;
    const replay = await this.#replay();
    if (replay === undefined) return true;
    if (settings.store.kind === 'etcd') {
      saveHeldRevision(getRegistryDataDir(settings), replay.backup.revision);
      return this.#storeVerdict(replay);
    }
    const { unprovenPolicy, report } = replay.prepared;
    const doubt = unprovenPolicy?.cause ?? report.undecided[0]?.text;
    if (replay.gap === undefined && doubt === undefined) return this.#commit(replay, `registry/${settings.id}`);
    if (replay.gap === undefined) detector.explain(`the replay of the audit log needs a decision (${doubt})`);
    return this.#storeVerdict(replay);
  }

  /** Returns undefined if the store is no longer held. */
  async #replay(policyFile?: PolicyFile): Promise<Replay | undefined> {
    const { settings, backend, ownLog, detector } = this.#deps;
    if (detector.hold === undefined || this.#closing.signal.aborted) return undefined;
    await detector.save();
    const snapshot = await readSnapshot(backend);
    const rollback = findRollback(snapshot.records);
    if (rollback === undefined) return undefined;
    const own = { ...this.#limitToOwnLog(rollback), logged: ownLog.listKnownChanges(snapshot.records) };
    // The other registries check their own logs.
    const backup = withRollback({ ...buildBackup(settings, snapshot, backend.name), registries: undefined }, own);
    const prepared = await prepareBackup(backup, await ownLog.open(), policyFile);
    const cause = prepared.report.logs.length === 0 ? 'it cannot be read, or is turned off' : prepared.report.gaps[0];
    const gap = cause && `the audit log of registry ${settings.id} is incomplete (${cause})`;
    return { rollback, before: snapshot.records, backup, prepared, gap };
  }

  /** A replay expects its logs to cover the lost write, but another registry's write is not in this log. */
  #limitToOwnLog(rollback: RollbackRecord): RollbackRecord {
    const [{ settings, ownLog }, { lost, sinceMs = 0 }] = [this.#deps, rollback];
    if (lost === undefined || lost.registry === settings.id) return rollback;
    const hasLogged = ownLog.lastChange[1] > sinceMs;
    return { ...rollback, isFromRootProxy: false, lost: hasLogged ? { ...lost, registry: settings.id } : undefined };
  }

  async #storeVerdict({ rollback, before, backup, prepared, gap }: Replay): Promise<true | undefined> {
    const { settings, store, ownLog } = this.#deps;
    const { changed } = diffRecords(before, prepared.records);
    const { detectedAtMs } = rollback;
    let verdict: Verdict = { detectedAtMs, admins: [], revoked: [], gap };
    if (gap === undefined) {
      const asOf = { ...backup, createdAtMs: prepared.createdAtMs };
      const { events, failed, compare } = await readHistory(await ownLog.open(), asOf);
      const logged = [...events, ...failed].sort(compare);
      const revoked = listRevokedUsers(changed);
      verdict = {
        detectedAtMs,
        admins: listLastingAdmins(asOf, logged).filter((name) => !revoked.includes(name)),
        revoked,
      };
    }
    const record = { key: VERDICTS_PREFIX + settings.id, value: JSON.stringify(verdict) };
    return (await rewriteRecords(store, before, [...selectUrgent(changed), record])) || undefined;
  }

  /** The store stays held until the last write, and a replay that was interrupted before it is repeated. */
  async #commit({ before, prepared }: Replay, actor: string): Promise<true | undefined> {
    const { settings, telemetry, store, ownLog } = this.#deps;
    const { changed, deleted } = diffRecords(before, prepared.records.map(markHistoryInterrupted));
    // A repeated replay needs the old user records to find their revocations, and the old policy to judge groups.
    const {
      revocations = [],
      edits = [],
      policy = [],
    } = Object.groupBy(changed, ({ key }) =>
      key.startsWith(REVOCATIONS_PREFIX) ? 'revocations' : key === POLICY_KEY ? 'policy' : 'edits',
    );
    const changes = [...revocations, ...edits, ...deleted.filter(({ key }) => key !== ROLLBACK_KEY)];
    const accepted = { key: ACCEPTED_STAMP_KEY, value: JSON.stringify({ registry: settings.id, atMs: Date.now() }) };
    const last = [...policy, accepted, { key: ROLLBACK_KEY }, restoreNotice(prepared, 'the store', actor)];
    this.#isAccepting = true;
    try {
      if (!(await rewriteRecords(store, before, changes))) return undefined;
      if (!(await rewriteRecords(store, before, last))) return undefined;
    } finally {
      this.#isAccepting = false;
    }
    const { withdrawn, lost } = prepared.report;
    const since = new Date(prepared.createdAtMs).toISOString();
    telemetry.log.warn(EVENT.storeReplayed, { since, actor, withdrawn: withdrawn.length });
    for (const { text, command } of lost) telemetry.log.warn(EVENT.storeChangeLost, { detail: text, command });
    // If this fails, the next start records the notice.
    await auditRestore(store, ownLog.audit).catch(() => undefined);
    await store.mirror.reach((await store.read(ACCEPTED_STAMP_KEY, String)).modRevision);
    return true;
  }
}
