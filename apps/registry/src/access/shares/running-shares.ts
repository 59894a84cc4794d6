import type { AuditLog } from '@xylem/audit';
import { withDeadline } from '@xylem/net';
import {
  decodeShares,
  encodeShare,
  findShareDomain,
  listShareWays,
  listSharingDomains,
  toShareKeyLocation,
} from '@xylem/policy';
import type { Share } from '@xylem/policy';
import type { registry as wire } from '@xylem/wire/registry';
import { findLapseMs } from '../../accounts/sso/sign-on-lapse.ts';
import type { CallerChecker } from '../../accounts/users/callers.ts';
import type { RegistryStore } from '../../store/registry-store.ts';
import { planWrite } from '../../store/transaction.ts';
import { LAPSED, SHARES_PREFIX, decodeShareRecord } from '../../store/records/share-record.ts';
import type { ShareRecord } from '../../store/records/share-record.ts';
import type { ActivePolicy } from '../policy/active-policy.ts';

export interface RunningSharesDeps {
  readonly store: RegistryStore;
  readonly audit: Pick<AuditLog, 'record'>;
  readonly registry: string;
  readonly activePolicy: Pick<ActivePolicy, 'rules' | 'isHeld' | 'user' | 'getUserGroups' | 'onChange' | 'flush'>;
  readonly callers: Pick<CallerChecker, 'refusal'>;
}

/** Minimum interval between refreshes, so that a burst of shares causes few messages to root proxies. */
const REFRESH_INTERVAL_MS = 100;
const PROPAGATION_TIMEOUT_MS = 2_000;
/** How long the record of a lapsed share is kept, so that slower registries do not audit the lapse again. */
const LAPSED_MS = 600_000;

/**
 * The shares that root proxies may serve: those that have not ended, whose login is valid, and that the policy still
 * allows. It is separate from `ActivePolicy`, so that a change of shares signs and encodes no policy again.
 */
export class RunningShares {
  records: readonly ShareRecord[] = [];
  /** The shares by site, for `Policy.shares`. */
  bySite: ReadonlyMap<string, Share> = new Map();
  /** The shares as root proxies receive them. It is the same array until they change. */
  encoded: wire.Share[] = [];
  readonly #deps: RunningSharesDeps;
  readonly #listeners = new Set<() => void>();
  readonly #subscriptions: readonly (() => void)[];
  /** The keys of the records that are being marked as ended. */
  readonly #ending = new Set<string>();
  #throttle: NodeJS.Timeout | undefined;
  #isStale = false;

  constructor(deps: RunningSharesDeps) {
    this.#deps = deps;
    const changed = (): void => this.#changed();
    this.#subscriptions = [deps.store.mirror.onChange(changed), deps.activePolicy.onChange(changed)];
    changed();
  }

  findByHost(host: string): Share | undefined {
    return this.bySite.values().find((share) => share.host === host);
  }

  /** Returns the share whose key or public entry is at this location. Root proxies dial it on behalf of its owner. */
  findOpened(at: string): (Share & Pick<ShareRecord, 'loginAtMs'>) | undefined {
    const record = this.records.find((each) => toShareKeyLocation(each) === at);
    const share = record && this.bySite.get(record.target.leaf);
    return share && (share.isPublic || share.keyHash) ? { ...share, loginAtMs: record.loginAtMs } : undefined;
  }

  /** Returns why a share can no longer run, in the form of `ShareRecord.ended`. */
  findEnding(record: ShareRecord): string | undefined {
    const { activePolicy, callers } = this.#deps;
    const [{ user, host }, { policy }] = [record, activePolicy.rules];
    if (callers.refusal(`user/${user}`, record.loginAtMs) !== undefined) return "ended with its owner's login";
    if (this.hasLapsedSignOn(user)) return "ended when its owner's single sign-on lapsed";
    const domains = listSharingDomains(policy, user, activePolicy.getUserGroups(user), listShareWays(record));
    return domains.includes(findShareDomain(policy, host) ?? '') ? undefined : 'is no longer allowed by the policy';
  }

  hasLapsedSignOn(user: string): boolean {
    return Date.now() >= findLapseMs(this.#deps.store.mirror, this.#deps.activePolicy.user(user));
  }

  onChange(listener: () => void): () => void {
    this.#listeners.add(listener);
    return () => void this.#listeners.delete(listener);
  }

  /** Waits up to 2 s for a site's share to start or end here, so that callers can read their own writes. */
  async waitFor(leaf: string, isRunning: boolean): Promise<void> {
    if (this.bySite.has(leaf) === isRunning) return;
    const { promise, resolve } = Promise.withResolvers<void>();
    const stop = this.onChange(() => this.bySite.has(leaf) === isRunning && resolve());
    await withDeadline(promise, PROPAGATION_TIMEOUT_MS);
    stop();
  }

  /** Applies the changes that are waiting for the next refresh, and returns whether the shares have changed. */
  flush(): boolean {
    if (!this.#isStale) return false;
    const { store, activePolicy } = this.#deps;
    const stored = store.mirror.decodeUnder(SHARES_PREFIX, decodeShareRecord);
    // A policy that lags behind the records would end a share that a newer policy allows.
    if (stored.length > 0) activePolicy.flush();
    this.#isStale = false;
    const storedHosts = new Set(stored.map((record) => record?.host));
    for (const record of this.records)
      if (!storedHosts.has(record.host) && !activePolicy.isHeld) void this.#end(record, LAPSED);
    this.records = (activePolicy.isHeld ? [] : stored).flatMap((record) => {
      if (record === undefined || record.ended !== undefined) return [];
      const ending = this.findEnding(record);
      if (ending !== undefined) void this.#end(record, ending);
      return ending === undefined ? record : [];
    });
    if (this.records.length === this.bySite.size && this.records.every(({ target }) => this.bySite.has(target.leaf)))
      return false;
    this.bySite = decodeShares(this.records);
    this.encoded = [...this.bySite.values()].map(encodeShare);
    for (const listener of [...this.#listeners]) listener();
    return true;
  }

  close(): void {
    for (const unsubscribe of this.#subscriptions) unsubscribe();
    clearTimeout(this.#throttle);
  }

  /** Records why a share has ended. Of several registries, only the one whose write succeeds audits it. */
  async #end(record: ShareRecord, cause: string): Promise<void> {
    const { user, host, run } = record;
    const { store, audit, registry } = this.#deps;
    const key = `${SHARES_PREFIX}${user}/${host}`;
    if (this.#ending.has(key)) return;
    this.#ending.add(key);
    try {
      const read = await store.read(key, decodeShareRecord);
      const hasLapsed = cause === LAPSED;
      if (read.record?.run !== (hasLapsed ? undefined : run) || read.record?.ended !== undefined) return;
      const ended = { ...record, ...read.record, ended: cause };
      if (!(await store.commit(planWrite(read, ended, hasLapsed ? LAPSED_MS : undefined)))) return;
      const details = { user, cause };
      audit.record({ kind: 'share.ended', actor: `registry/${registry}`, subject: host, outcome: 'done', details });
    } catch {
      // The share is not served anyway, and its lease removes the record.
    } finally {
      this.#ending.delete(key);
    }
  }

  #changed(): void {
    this.#isStale = true;
    if (this.#throttle !== undefined) return;
    this.#throttle = setTimeout(() => {
      this.#throttle = undefined;
      if (this.#isStale) this.#changed();
    }, REFRESH_INTERVAL_MS);
    this.flush();
  }
}
