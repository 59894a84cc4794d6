import { createHmac, timingSafeEqual } from 'node:crypto';
import { isDeepStrictEqual } from 'node:util';
import { ROLLBACK_REMEDY } from '@xylem/discovery';
import type { RegistryRunner } from '@xylem/discovery';
import { TRUST_KEY, deriveSecret } from '@xylem/pki';
import { EVENT, METRIC } from '@xylem/service';
import type { Telemetry } from '@xylem/service';
import type { KeyValue } from '@xylem/store/types';
import type { access } from '@xylem/wire/access';
import type { OwnLog } from '../../backup/own-log.ts';
import type { Keyring } from '../../certificates/ca/keyring.ts';
import { getRegistryDataDir } from '../../config.ts';
import type { RegistrySettings } from '../../config.ts';
import {
  ACCEPTED_STAMP_KEY,
  KEPT_STAMPS,
  ROLLBACK_KEY,
  STAMPS_PREFIX,
  decodeCheckpoint,
  decodeRollback,
  findLastRevision,
  findLastWrite,
  isLost,
  readCheckpointFile,
  toCheckpoint,
} from '../../store/checkpoints.ts';
import type { Checkpoint, RollbackRecord } from '../../store/checkpoints.ts';
import { StoreDownError } from '../../store/registry-store.ts';
import type { RegistryStore } from '../../store/registry-store.ts';
import { VERDICTS_PREFIX, readHold } from '../../store/rollback-hold.ts';
import type { RollbackHold } from '../../store/rollback-hold.ts';
import { planWrite, retryOnConflict } from '../../store/transaction.ts';

export interface RollbackDetectorDeps {
  readonly settings: RegistrySettings;
  readonly telemetry: Telemetry;
  readonly store: RegistryStore;
  readonly keyring: Pick<Keyring, 'secrets'>;
  readonly replica: Pick<RegistryRunner, 'feed' | 'rollbackError'>;
  readonly ownLog: Pick<OwnLog, 'saveCheckpoint'>;
  /** The result of `OwnLog.findRollback`. */
  readonly logged?: RollbackRecord | undefined;
}

/**
 * If etcd's revision exceeds that of a lost write by more than this, etcd is assumed to have been restored with
 * `--bump-revision`.
 */
const MIN_BUMP = 1_000_000n;

/**
 * Detects lost writes by comparing the store with checkpoints: the last one in this registry's data directory, and
 * those that root proxies present. A rollback is recorded in the store, for the other registries and for `xylem
 * restore`.
 *
 * If revisions can repeat, root proxies and agents would ignore new changes, so the registry stops serving. Otherwise,
 * by default, it holds the store until the rollback is accepted. See store/rollback-hold.ts.
 */
export class RollbackDetector {
  readonly #deps: RollbackDetectorDeps;
  #latest: Checkpoint | undefined;
  #rollback: RollbackRecord | undefined;
  /** A detected rollback that has not been stored yet. */
  #unsaved: RollbackRecord | undefined;
  #saving: Promise<void> | undefined;
  #hold: RollbackHold | undefined;
  /** Why this registry did not accept the rollback itself. */
  #explanation: string | undefined;
  /** The last description of the hold that was logged. */
  #logged: string | undefined;
  readonly #listeners = new Set<() => void>();

  constructor(deps: RollbackDetectorDeps) {
    this.#deps = deps;
    this.#latest = readCheckpointFile(getRegistryDataDir(deps.settings));
    this.#unsaved = deps.logged;
    deps.store.mirror.onKeysChanged((keys) => this.#changed(keys));
    deps.telemetry.metrics.observe(METRIC.storeRolledBack, () => this.problems().length);
  }

  /** Why this registry refuses requests, with the remedy, or undefined if it serves them. */
  get refusal(): string | undefined {
    return this.#deps.replica.rollbackError || undefined;
  }

  /** Set from the detection of a rollback until it is accepted, unless the registry has stopped. */
  get hold(): RollbackHold | undefined {
    return this.refusal === undefined ? this.#hold : undefined;
  }

  /** Calls the listener whenever `hold` has changed. */
  onChange(listener: () => void): void {
    this.#listeners.add(listener);
  }

  /** Adds a clause to the problem that is reported. */
  explain(clause: string): void {
    if (this.#rollback === undefined) return;
    this.#explanation = clause;
    this.#logHold();
  }

  problems(): access.HealthProblem[] {
    const detail = this.refusal ?? (this.#rollback && this.#describe(this.#rollback));
    return detail === undefined ? [] : [{ component: 'rollback', detail }];
  }

  /**
   * Returns the latest checkpoint for root proxies, with an HMAC. A forged checkpoint could otherwise stop the
   * registries.
   */
  signCheckpoint(): string | undefined {
    const text = this.#latest && JSON.stringify(this.#latest);
    return text && `${authenticate(this.#deps.keyring.secrets[0], text).toString('base64url')} ${text}`;
  }

  /** Compares a root proxy's checkpoint with the store. Rejects with a StoreDownError. */
  async checkRootProxy(signed: string): Promise<void> {
    const { keyring, store } = this.#deps;
    const [code = '', text = ''] = signed.split(' ', 2);
    const given = Buffer.from(code, 'base64url');
    const isAuthentic = keyring.secrets
      .map((secret) => authenticate(secret, text))
      .some((expected) => expected.length === given.length && timingSafeEqual(expected, given));
    const seen = isAuthentic ? decodeCheckpoint(text) : undefined;
    if (seen === undefined || this.refusal !== undefined) return;
    if (store.mirror.revision === 0n) throw new StoreDownError('its records have not been loaded yet');
    if (!isLost(seen, this.#listStamps([seen.key, ACCEPTED_STAMP_KEY]), this.#epoch)) return;
    // Confirm against the store, because this mirror may lag behind the registry that issued the checkpoint.
    const stamps: KeyValue[] = [];
    for await (const stamp of store.scan(STAMPS_PREFIX, '')) stamps.push(stamp);
    if (isLost(seen, stamps, this.#epoch)) this.#detected(seen, stamps, true);
  }

  /**
   * The revision at which the CA record was created. A restore or migration recreates every record, which starts a new
   * epoch.
   */
  get #epoch(): bigint {
    return this.#deps.store.mirror.entry(TRUST_KEY)?.createRevision ?? 0n;
  }

  /** Returns the mirror's write stamps (the entries under `STAMPS_PREFIX`) for these keys, newest first. */
  #listStamps(keys: Iterable<string>): readonly KeyValue[] {
    return [...keys]
      .flatMap((key) => (key.startsWith(STAMPS_PREFIX) ? (this.#deps.store.mirror.entry(key) ?? []) : []))
      .sort((a, b) => Number(b.modRevision - a.modRevision));
  }

  #changed(keys: readonly string[] | undefined): void {
    const { mirror } = this.#deps.store;
    // Ignore all changes once stopped by a rollback. `xylem restore` may be rewriting the store, and this registry must
    // be restarted afterwards.
    if (this.#rollback !== undefined && this.#mustStop(this.#rollback)) return;
    if (keys?.includes(ROLLBACK_KEY) ?? true)
      this.#adopt(decodeRollback(mirror.get(ROLLBACK_KEY) ?? '') ?? this.#unsaved);
    const stamps = this.#listStamps(keys ?? mirror.keys());
    if (keys === undefined && this.#latest !== undefined && isLost(this.#latest, stamps, this.#epoch))
      this.#detected(this.#latest, stamps, false);
    this.#updateHold();
    // Keep the checkpoint as evidence: it shows the rollback until that is stored, and how far the audit log must reach.
    if (this.#rollback !== undefined || this.refusal !== undefined) return;
    if (keys === undefined) this.#deleteStamps(stamps.slice(KEPT_STAMPS).slice(-KEPT_STAMPS));
    if (stamps[0] !== undefined) this.#remember(toCheckpoint(stamps[0]));
  }

  #remember(latest: Checkpoint | undefined): void {
    if (latest === undefined) return;
    this.#latest = latest;
    this.#deps.ownLog.saveCheckpoint(latest);
  }

  #deleteStamps(stamps: readonly KeyValue[]): void {
    if (stamps.length === 0) return;
    const steps = stamps.map(({ key }) => ({ type: 'delete', key }) as const);
    // If the deletion fails, the next start retries it.
    void this.#deps.store.commit({ compares: stamps, steps }).catch(() => undefined);
  }

  #detected(lost: Checkpoint, stamps: readonly KeyValue[], isFromRootProxy: boolean): void {
    const { settings, store } = this.#deps;
    // The embedded store needs no margin, because at every start it advances its revision based on the clock.
    const margin = settings.store.kind === 'etcd' ? MIN_BUMP : 0n;
    const repeatsRevisions = store.mirror.revision <= BigInt(lost.revision) + margin;
    const sinceMs = findLastWrite(stamps, lost.atMs);
    const sinceRevision = findLastRevision(stamps, Number(lost.revision));
    const detected = { detectedAtMs: Date.now(), detectedRevision: Number(store.mirror.revision) };
    const rollback = { sinceMs, sinceRevision, lost, isFromRootProxy, repeatsRevisions, ...detected };
    this.#unsaved = rollback;
    if (this.#rollback === undefined || this.#mustStop(rollback)) this.#adopt(rollback);
    // If saving fails, the resolver retries it, and the registry detects the rollback again the next time it starts.
    void this.save().catch(() => undefined);
    this.#updateHold();
  }

  /**
   * Stores a detected rollback. If an earlier rollback is stored, keeps the earlier `sinceMs`, because the withdrawals lost in
   * that rollback have not been replayed either.
   */
  save(): Promise<void> {
    return (this.#saving ??= this.#save().finally(() => (this.#saving = undefined)));
  }

  async #save(): Promise<void> {
    const [{ store }, rollback] = [this.#deps, this.#unsaved];
    if (rollback === undefined) return;
    await retryOnConflict(async () => {
      const read = await store.read(ROLLBACK_KEY, decodeRollback);
      const earlier = read.record ?? rollback;
      const isAnother = (rollback.lost?.atMs ?? 0) > earlier.detectedAtMs;
      const record = isAnother
        ? { ...rollback, sinceMs: earlier.sinceMs, sinceRevision: earlier.sinceRevision }
        : earlier;
      return (await store.commit(planWrite(read, record))) || undefined;
    });
    if (this.#unsaved !== rollback) return this.#save();
    this.#unsaved = undefined;
  }

  /** @param rollback Undefined if there is none, or if it has been accepted. */
  #adopt(rollback: RollbackRecord | undefined): void {
    const { replica } = this.#deps;
    this.#rollback = rollback;
    if (rollback === undefined) this.#explanation = undefined;
    else if (this.#mustStop(rollback)) replica.feed({ type: 'storeRolledBack', detail: this.#describe(rollback) });
  }

  #updateHold(): void {
    const { settings, store } = this.#deps;
    const hold = this.#rollback && readHold(store.mirror, this.#rollback, settings.id);
    if (isDeepStrictEqual(hold, this.#hold)) return;
    this.#hold = hold;
    this.#logHold();
    for (const listener of this.#listeners) listener();
  }

  #logHold(): void {
    const rollback = this.#rollback;
    const detail = rollback === undefined || this.#mustStop(rollback) ? undefined : this.#describe(rollback);
    if (detail !== undefined && detail !== this.#logged)
      this.#deps.telemetry.log.error(EVENT.storeWentBack, { detail });
    this.#logged = detail;
  }

  /** Whether a lone registry has yet to find out if it can accept the rollback itself. */
  #isReplaying(): boolean {
    const { settings, store } = this.#deps;
    const outcome = this.#explanation ?? store.mirror.get(VERDICTS_PREFIX + settings.id);
    return settings.store.kind === 'embedded' && outcome === undefined;
  }

  #mustStop({ repeatsRevisions }: RollbackRecord): boolean {
    return repeatsRevisions || this.#deps.settings.stopAfterRollback === true;
  }

  #describe(rollback: RollbackRecord): string {
    const { sinceMs } = rollback;
    const state = sinceMs === undefined ? 'an earlier state' : `its state of ${new Date(sinceMs).toISOString()}`;
    const problem = `the store was rolled back to ${state}, so logins and changes are refused`;
    if (this.#mustStop(rollback)) return `${problem}; ${ROLLBACK_REMEDY}`;
    if (this.#isReplaying())
      return `${problem} while the registry replays its audit log; if ${EVENT.storeReplayed} follows, only repeat the changes that ${EVENT.storeChangeLost} names`;
    const { admins = [], doubts = [], isShared } = this.#hold ?? {};
    const exception = admins.length === 0 ? '' : `, except for the logins of ${admins.join(', ')}`;
    const remedy = isShared === false ? 'run xylem restore --accept-rollback --online' : ROLLBACK_REMEDY;
    return [problem + exception, ...doubts, this.#explanation ?? [], remedy].flat().join('; ');
  }
}

function authenticate(secret: Buffer, text: string): Buffer {
  return createHmac('sha256', deriveSecret(secret, 'xylem-checkpoints')).update(text).digest();
}
