/**
 * Tracks which root proxies have confirmed that they enforce the stored changes.
 *
 * A registry requests confirmations directly from the root proxies that are connected to it. To reach the others, it
 * writes `REQUEST_KEY`; every registry then queries its own root proxies and stores their confirmations. These records
 * outlive a root proxy's membership, because a root proxy that is cut off from the registries keeps serving users with
 * its last policy. They last until the root proxy shuts down or is revoked.
 */
import { randomUUID } from 'node:crypto';
import { EventEmitter, once } from 'node:events';
import { parseJson, REMEDY_COMMANDS, explain, formatExplanation, suggest } from '@xylem/base';
import type { Remedy } from '@xylem/base';
import type { RegistryRunner } from '@xylem/discovery';
import { AUTHORITY_PREFIX, decodeIdentity, decodeRevocation, identityKey, revocationKey } from '@xylem/pki';
import { METRIC } from '@xylem/service';
import type { Metrics } from '@xylem/service';
import type { access } from '@xylem/wire/access';
import { SITE_PROXY_CUT_OFF_MS } from '@xylem/wire/registry';
import * as z from 'zod';
import { APPLY_PROGRESS_KEY } from '../../store/records/apply-records.ts';
import type { RegistryStore } from '../../store/registry-store.ts';
import { planDeletion } from '../../store/transaction.ts';

export interface ChangeConfirmationsDeps {
  readonly store: RegistryStore;
  readonly replica: Pick<RegistryRunner, 'listRunning' | 'rollbackError'>;
  readonly metrics: Metrics;
  /** Sends pending updates to root proxies, and returns the revision of the last change that affects them. */
  readonly flush: () => bigint;
}

/** A root proxy's session with this registry. */
export interface ConfirmingSession {
  readonly proxy: string;
  /** The issue time of the session's certificate. */
  readonly issuedAtMs?: number;
  /** Sends a `confirm` message. */
  readonly ask: (revision: bigint) => void;
}

const RECORDS_PREFIX = `${AUTHORITY_PREFIX}confirmations/`;
const REQUEST_KEY = `${AUTHORITY_PREFIX}confirmation-request`;
/** Follows the name in the record of a revoked site proxy that may still run, once another has joined under its name. */
const REPLACED = ' (replaced)';
const CONFIRMATION_DEADLINE_MS = 2_000;
const CHECK_INTERVAL_MS = 10_000;
/**
 * How long to keep warning about a duplicate root proxy after refusing it. A running duplicate keeps retrying, at each
 * registry in turn.
 */
const CLONE_MEMORY_MS = 60_000;
const REFRESH_MS = 600_000;
/** A running root proxy's record is rewritten at every registration, and every `REFRESH_MS`. */
const GONE_AFTER_MS = REFRESH_MS + 300_000;

const CAUSES = {
  silent: 'has not confirmed the latest change',
  unsent: 'will receive the change once the store responds and any large xylem apply has finished',
  lost: 'has no connection to a registry',
  revoked: 'has not learnt that it was revoked, and closes its connections within an hour',
} as const;

type UnconfirmedProxy = { readonly proxy: string; readonly cause: keyof typeof CAUSES };

const record = z.object({ proxy: z.string(), atMs: z.int(), revision: z.string().regex(/^\d+$/).optional() });

export class ChangeConfirmations {
  readonly #deps: ChangeConfirmationsDeps;
  /**
   * `asked` is the last revision requested. If `revisionToSave` is set, the first confirmation of that revision or a
   * later one is stored.
   */
  readonly #sessions = new Map<ConfirmingSession, { asked: bigint; revisionToSave?: bigint | undefined }>();
  /** The highest revision that each root proxy has confirmed to this registry. */
  readonly #confirmed = new Map<string, bigint>();
  readonly #clones = new Map<string, { readonly address: string; readonly atMs: number }>();
  readonly #progress = new EventEmitter().setMaxListeners(0);
  readonly #timer = setInterval(() => void this.#check(), CHECK_INTERVAL_MS).unref();
  #requested = 0n;
  #overdue: { readonly revision: bigint; readonly proxies: readonly string[] } = { revision: 0n, proxies: [] };

  constructor(deps: ChangeConfirmationsDeps) {
    this.#deps = deps;
    deps.store.mirror.onKeysChanged((keys) =>
      // Deferred, so that the mirror's other listeners send the changes to root proxies first.
      queueMicrotask(() => {
        if (keys?.includes(REQUEST_KEY) ?? true) this.#askAndSave([...this.#sessions.keys()]);
        this.#progress.emit('progress');
      }),
    );
    deps.metrics.observe(METRIC.rootProxyMissing, () =>
      this.listLost().map((proxy) => ({ labels: { proxy }, value: 1 })),
    );
    deps.metrics.observe(METRIC.changeUnconfirmed, () =>
      this.#listOverdue().map(({ proxy }) => ({ labels: { proxy }, value: 1 })),
    );
  }

  attach(session: ConfirmingSession): void {
    this.#sessions.set(session, { asked: 0n });
    if (!this.#isSessionRevoked(session)) this.#rewriteIfUnaware(session.proxy, { proxy: session.proxy + REPLACED });
    // Store a record now, so that a root proxy that is lost before its first confirmation is still reported.
    if (!this.#readRecords().has(session.proxy)) this.#save(session.proxy, 0n);
    this.#askAndSave([session]);
  }

  /** @param hasLeft Whether the root proxy has shut down, and so has nothing left to enforce. */
  detach(session: ConfirmingSession, hasLeft: boolean): void {
    if (this.#sessions.delete(session) && hasLeft) this.#forget(session.proxy);
  }

  /** Records that a root proxy is being told of its revocation. A site proxy then closes its connections at once. */
  refusedRevoked(proxy: string): void {
    for (const name of [proxy, proxy + REPLACED]) this.#rewriteIfUnaware(name, { proxy: name, atMs: 0 });
  }

  /** Stores a changed copy of the record of a revoked site proxy that may not have learnt of its revocation. */
  #rewriteIfUnaware(name: string, change: { readonly proxy: string; readonly atMs?: number }): void {
    const stored = this.#readRecords().get(name);
    if (stored !== undefined && this.#isRevoked(stored) && !this.#isRetired(stored))
      this.#put(RECORDS_PREFIX + change.proxy, JSON.stringify({ ...stored, ...change }));
  }

  answered(session: ConfirmingSession, revision: bigint): void {
    const state = this.#sessions.get(session);
    if (state === undefined || revision > state.asked) return;
    this.#confirmed.set(session.proxy, revision);
    this.#progress.emit('progress');
    if (state.revisionToSave === undefined || revision < state.revisionToSave) return;
    state.revisionToSave = undefined;
    // A revoked root proxy may still answer while its connection closes. A newer record would report it as lost.
    if (!this.#isSessionRevoked(session)) this.#save(session.proxy, revision);
  }

  /**
   * Waits until every root proxy enforces what this registry has stored. On a timeout, describes the root proxies that
   * have not confirmed.
   */
  async wait(maxMs = Infinity): Promise<access.UnconfirmedChange | undefined> {
    const unconfirmed = await this.#collect(Math.min(maxMs, CONFIRMATION_DEADLINE_MS));
    if (unconfirmed.length === 0) return undefined;
    const lost = unconfirmed.filter(({ cause }) => cause === 'lost').map(({ proxy }) => `proxy/${proxy}`);
    const gone = `if ${lost.length > 1 ? 'they are' : 'it is'} gone for good, copy the audit files and recordings, and`;
    const commands = lost.map((identity) => `${REMEDY_COMMANDS['revoke-certificate']} ${identity}`).join('; ');
    const remedy =
      lost.length === 0
        ? 'xylem doctor names each one until it enforces the change'
        : suggest('revoke-certificate', lost[0], gone, `${gone} run: ${commands}`);
    const explanation = explain(
      `the change is stored, but these root proxies may not enforce it yet: ${describe(unconfirmed)}`,
      remedy,
    );
    return { rootProxies: unconfirmed.map(({ proxy }) => proxy), warning: formatExplanation(explanation), explanation };
  }

  /** Records that a second process has asked to register under the name of a live root proxy. */
  refusedClone(proxy: string, address: string): void {
    this.#clones.set(proxy, { address, atMs: Date.now() });
  }

  /** Describes the root proxies that did not confirm a change in time, or that are lost or cloned. */
  listWarnings(): access.HealthProblem[] {
    const overdue = this.#listOverdue();
    const remedy = (proxy: string, cause: UnconfirmedProxy['cause']): Remedy | string => {
      if (cause === 'revoked') return 'reconnect it or switch it off';
      // A root proxy that is still a member holds a lease, so it is running.
      if (cause !== 'lost') return 'it is still registered, so check its load and the latency of the store';
      return this.#seemsGone(proxy)
        ? suggest('revoke-certificate', `proxy/${proxy}`, 'restart or reconnect it, or if it is gone for good,')
        : 'check that it is running, and the latency of the store';
    };
    const report = (cause: string, next: Remedy | string): Pick<access.HealthProblem, 'detail' | 'explanation'> => {
      const explanation = explain(cause, next);
      return { detail: formatExplanation(explanation), explanation };
    };
    const lost = this.listLost().filter((name) => !overdue.some(({ proxy }) => proxy === name));
    return [
      ...overdue.map(({ proxy, cause }) => ({
        component: 'confirmation',
        subject: proxy,
        ...report(
          `root proxy ${proxy} ${CAUSES[cause]}, so it may still allow access that was withdrawn`,
          remedy(proxy, cause),
        ),
      })),
      ...lost.map((proxy) => ({
        component: 'membership',
        subject: proxy,
        ...report(`root proxy ${proxy} ${CAUSES.lost}`, remedy(proxy, 'lost')),
      })),
      ...[...this.#clones].map(([proxy, { address }]) => ({
        component: 'membership',
        subject: proxy,
        detail: `a second root proxy named ${proxy} runs at ${address}; stop it, or have it join under a different name`,
      })),
    ];
  }

  /** Returns the root proxies whose membership has ended without a shutdown. */
  listLost(): readonly string[] {
    const members = new Set(this.#deps.replica.listRunning());
    const lost = [...this.#readRecords().values()].filter((each) => !members.has(each.proxy) && !this.#isRevoked(each));
    return lost.map(({ proxy }) => proxy);
  }

  close(): void {
    clearInterval(this.#timer);
    this.#sessions.clear();
  }

  async #collect(waitMs = CONFIRMATION_DEADLINE_MS): Promise<readonly UnconfirmedProxy[]> {
    if (this.#listUnconfirmed(undefined).length === 0) return [];
    const { store, flush } = this.#deps;
    const deadline = AbortSignal.timeout(waitMs);
    const hasOwnWrites = store.mirror.trackOwnWrites();
    // Also wait for a large `xylem apply` to finish, because registries do not send policy changes until then.
    const isCurrent = (): boolean => hasOwnWrites() && store.mirror.get(APPLY_PROGRESS_KEY) === undefined;
    if (!(await this.#until(isCurrent, deadline)))
      return this.#listUnconfirmed(undefined).map(({ proxy }) => ({ proxy, cause: 'unsent' }));
    const revision = flush();
    for (const [session, { asked }] of this.#sessions) if (asked < revision) this.#ask(session);
    const listAwaited = (): readonly UnconfirmedProxy[] =>
      this.#listUnconfirmed(revision).filter(({ cause }) => cause === 'silent');
    if (this.#requested < revision && listAwaited().some(({ proxy }) => this.#findSession(proxy) === undefined)) {
      this.#requested = revision;
      this.#put(REQUEST_KEY, randomUUID());
    }
    await this.#until(() => listAwaited().length === 0, deadline);
    const unconfirmed = this.#listUnconfirmed(revision);
    // Mark root proxies as overdue only if they had the full deadline to confirm.
    if (waitMs === CONFIRMATION_DEADLINE_MS && revision >= this.#overdue.revision)
      this.#overdue = { revision, proxies: unconfirmed.map(({ proxy }) => proxy) };
    return unconfirmed;
  }

  async #until(holds: () => boolean, signal: AbortSignal): Promise<boolean> {
    while (!holds() && !signal.aborted) await once(this.#progress, 'progress', { signal }).catch(() => undefined);
    return holds();
  }

  /** Returns the root proxies that have not confirmed `revision`, or all root proxies if `revision` is undefined. */
  #listUnconfirmed(revision: bigint | undefined): readonly UnconfirmedProxy[] {
    const records = this.#readRecords();
    const members = new Set(this.#deps.replica.listRunning());
    return [...new Set([...members, ...records.keys()])].sort().flatMap((proxy): UnconfirmedProxy | [] => {
      const [stored, session] = [records.get(proxy), this.#findSession(proxy)];
      const confirmed = [this.#confirmed.get(proxy) ?? 0n, BigInt(stored?.revision ?? 0)];
      if (revision !== undefined && confirmed.some((each) => each >= revision)) return [];
      if (session === undefined && stored !== undefined && this.#isRetired(stored)) return [];
      if (!members.has(proxy)) return { proxy, cause: stored && this.#isRevoked(stored) ? 'revoked' : 'lost' };
      return { proxy, cause: 'silent' };
    });
  }

  #listOverdue(): readonly UnconfirmedProxy[] {
    const { revision, proxies } = this.#overdue;
    return this.#listUnconfirmed(revision).filter(({ proxy }) => proxies.includes(proxy));
  }

  /** A slow store also ends the leases of healthy root proxies, which then register again. */
  #seemsGone(proxy: string): boolean {
    const isStale = Date.now() - (this.#readRecords().get(proxy)?.atMs ?? 0) > GONE_AFTER_MS;
    return isStale && this.#deps.store.mirror.behindMs === 0;
  }

  /**
   * Whether a root proxy can no longer carry a connection. Agents close their tunnels to a revoked root proxy, but those
   * of a site proxy may be cut off with it.
   */
  #isRetired(stored: z.output<typeof record>): boolean {
    if (!this.#isRevoked(stored)) return false;
    const site = decodeIdentity(this.#deps.store.mirror.get(identityKey(`proxy/${stored.proxy}`)) ?? '')?.site;
    const isSiteProxy = site !== undefined || stored.proxy.endsWith(REPLACED);
    return !isSiteProxy || Date.now() - stored.atMs > GONE_AFTER_MS + SITE_PROXY_CUT_OFF_MS;
  }

  #isRevoked({ proxy, atMs }: z.output<typeof record>): boolean {
    const text = this.#deps.store.mirror.get(revocationKey(`proxy/${proxy}`));
    return proxy.endsWith(REPLACED) || (decodeRevocation(text ?? '')?.beforeMs ?? 0) >= atMs;
  }

  #isSessionRevoked({ proxy, issuedAtMs = Infinity }: ConfirmingSession): boolean {
    return this.#isRevoked({ proxy, atMs: issuedAtMs + 1 });
  }

  #findSession(name: string): ConfirmingSession | undefined {
    return [...this.#sessions.keys()].findLast(({ proxy }) => proxy === name);
  }

  #readRecords(): ReadonlyMap<string, z.output<typeof record>> {
    const texts = this.#deps.store.mirror.under(RECORDS_PREFIX);
    const records = texts.flatMap((text) => record.safeParse(parseJson(text)).data ?? []);
    return new Map(records.map((each) => [each.proxy, each]));
  }

  /**
   * Periodically collects confirmations for changes that no command waits for, such as SCIM's, and retries failed
   * writes.
   */
  async #check(): Promise<void> {
    const { replica, store } = this.#deps;
    if (replica.rollbackError !== '' || store.mirror.behindMs > 0) return;
    const records = this.#readRecords();
    const ageOf = (proxy: string): number => Date.now() - (records.get(proxy)?.atMs ?? 0);
    for (const [proxy, { atMs }] of this.#clones) if (Date.now() - atMs > CLONE_MEMORY_MS) this.#clones.delete(proxy);
    // Without its record, a revoked root proxy that still holds its lease would seem unable to confirm.
    const members = new Set(this.#deps.replica.listRunning());
    for (const [proxy, stored] of records)
      if (this.#isRetired(stored) && !members.has(proxy) && this.#findSession(proxy) === undefined) this.#forget(proxy);
    this.#askAndSave([...this.#sessions.keys()].filter(({ proxy }) => ageOf(proxy) > REFRESH_MS));
    this.#requested = 0n;
    await this.#collect();
  }

  #askAndSave(sessions: readonly ConfirmingSession[]): void {
    const { store, flush } = this.#deps;
    if (sessions.length === 0 || store.mirror.revision === 0n) return;
    flush();
    for (const session of sessions) {
      this.#sessions.set(session, { asked: 0n, revisionToSave: store.mirror.revision });
      this.#ask(session);
    }
  }

  /**
   * Requests confirmation of the mirror's revision. Call `flush` first, so that the root proxy has that revision's
   * changes.
   */
  #ask(session: ConfirmingSession): void {
    const asked = this.#deps.store.mirror.revision;
    this.#sessions.set(session, { ...this.#sessions.get(session), asked });
    session.ask(asked);
  }

  #save(proxy: string, revision: bigint): void {
    this.#put(RECORDS_PREFIX + proxy, JSON.stringify({ proxy, atMs: Date.now(), revision: revision.toString() }));
  }

  #put(key: string, value: string): void {
    void this.#deps.store
      .commit({ compares: [], steps: [{ type: 'put', key, value, lease: 0n }] })
      .catch(() => undefined);
  }

  #forget(proxy: string): void {
    this.#confirmed.delete(proxy);
    void this.#deps.store.commit(planDeletion(RECORDS_PREFIX + proxy)).catch(() => undefined);
  }
}

function describe(unconfirmed: readonly UnconfirmedProxy[]): string {
  return unconfirmed.map(({ proxy, cause }) => `${proxy} (${CAUSES[cause]})`).join(', ');
}
