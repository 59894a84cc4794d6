import { randomUUID } from 'node:crypto';
import { createSecureContext } from 'node:tls';
import type { SecureContext } from 'node:tls';
import { errorMessage } from '@xylem/base';
import { onClockJump } from '@xylem/platform';
import { generatePrivateKey } from '@xylem/pki';
import type { TransactionStep } from '@xylem/pki';
import type { AcmeSettings } from '../../../config.ts';
import type { RegistryStore } from '../../../store/registry-store.ts';
import type { SuppliedCertificates } from '../supplied.ts';
import { AcmeError, isRateLimitProblem } from './client.ts';
import type { AcmeIssuer, AcmeOrderResult, RejectedName } from './issuer.ts';
import {
  addCharges,
  findPublisherWait,
  formatWaitEnd,
  listNewPublished,
  withoutWaitingPublishers,
} from './order-quotas.ts';
import type { AcmeQuotaState } from './order-quotas.ts';
import {
  ACME_KEYS,
  decodeAcmeCertificate,
  decodeAcmeChallenge,
  decodeAcmeCharges,
  decodeAcmeFailures,
  readAcmeCertificate,
} from './records.ts';
import type { AcmeCertificate, AcmeFailure } from './records.ts';
import { fetchRenewalInfo } from './renewal-info.ts';
import {
  MAX_ORDERS_PER_WEEK,
  ORDER_FAILURE_NAME,
  activeAcmeFailures,
  nextAcmeFailure,
  planAcmeOrder,
  planEarlyRetry,
  pruneAcmeFailures,
  recentAcmeOrders,
  weeklyLimitDelayMs,
} from './schedule.ts';
import type { AcmeState } from './schedule.ts';
import { toChallengeServerName, toIdentifier } from './identifiers.ts';

export interface AcmeRenewerOptions {
  readonly store: RegistryStore;
  readonly directory: string;
  readonly contact: string;
  /** Defaults to `tls-alpn-01`. */
  readonly challenge?: AcmeSettings['challenge'];
  readonly profile?: AcmeSettings['profile'];
  readonly externalAccount?: AcmeSettings['externalAccount'];
  /** Returns the host names whose TLS terminates at a node. The certificate must not cover them. */
  readonly excludedNames?: () => readonly string[];
  readonly supplied?: Pick<SuppliedCertificates, 'selectCovered'>;
  /** Host names of the web UI, starting with its main name. */
  readonly names: readonly string[];
  /** Returns earlier hosts of the web UI that are still needed. Only those that ACME has been used for are ordered. */
  readonly earlierNames?: () => readonly string[];
  /** Returns the host names of the policy's apps, followed by published host names, the most important first. */
  readonly apps: () => Iterable<string>;
  /** Returns the user who has published each host name. */
  readonly publishers?: () => ReadonlyMap<string, string>;
  /** Reports whether a root proxy is connected to receive ACME challenges. */
  readonly hasRootProxy: () => boolean;
  readonly onEvent: (event: AcmeEvent) => void;
  /** Called if fetching the CA's renewal information (RFC 9773) fails. The certificate is still renewed. */
  readonly onHintProblem?: (detail: string) => void;
}

export type AcmeEvent =
  | { readonly kind: 'renewed'; readonly names: string; readonly notAfterMs: number; readonly explanationUrl?: string }
  | {
      readonly kind: 'failed';
      readonly names: string;
      readonly detail: string;
      readonly remedy: string;
      readonly retryAtMs: number;
    };

/** The order lock expires after this time, in case its holder crashed. */
const LOCK_TTL_MS = 15 * 60_000;
/** Deadline for all orders placed while the order lock is held. It is also the lifetime of a stored challenge. */
const ORDER_TIMEOUT_MS = 10 * 60_000;
/** Let's Encrypt's limit on names per certificate. */
const MAX_NAMES = 100;
/** Let's Encrypt's limit on names per certificate under the profiles `shortlived` and `tlsserver`. */
const MAX_PROFILE_NAMES = 25;
/** Delay before ordering for a new name, so that names that are added together share one order. */
const NEW_NAME_DELAY_MS = 2_000;
const POLL_INTERVAL_MS = 60_000;
const PROXY_POLL_INTERVAL_MS = 1_000;
/** Time for a load balancer to discover a new root proxy. */
const DISCOVERY_DELAY_MS = 5_000;
const WEEKLY_LIMIT = `${MAX_ORDERS_PER_WEEK} certificates were ordered in the last week; new host names are deferred to stay within the ACME rate limit`;

/** Returns the remedy for an ACME failure, which concerns either one host name or the whole certificate order. */
export function acmeRemedy({ name, isRateLimited }: AcmeFailure, challenge?: AcmeSettings['challenge']): string {
  if (isRateLimited === true) return 'wait for the next attempt';
  if (name === ORDER_FAILURE_NAME) return 'check the acme settings and that the registry can reach the CA';
  return challenge === 'http-01'
    ? 'make sure that the name resolves and that its port 80 forwards /.well-known/acme-challenge/ to the root proxies, or stop using the name'
    : 'make sure that the name resolves and that its port 443 reaches the root proxies, or stop using the name; if a CDN or load balancer terminates TLS, set acme.challenge to http-01';
}

/**
 * Obtains and renews the browser certificate through ACME (RFC 8555). Challenge responses are in the store, so a root
 * proxy can forward a tls-alpn-01 challenge (RFC 8737) to any registry, and receives http-01 answers from any registry.
 * A name that fails is left out of the certificate and retried on a schedule that is also in the store.
 */
export class AcmeRenewer {
  readonly #options: AcmeRenewerOptions;
  readonly #closing = new AbortController();
  #timer: NodeJS.Timeout | undefined;
  /** The names at the start of the last scheduled check, or undefined while the next check is due anyway. */
  #checkedNames: string | undefined;
  #running: Promise<void> | undefined;
  readonly #stopWatchingClock: () => void;

  constructor(options: AcmeRenewerOptions) {
    this.#options = options;
    this.#stopWatchingClock = onClockJump(() => {
      // Reschedule only a pending timer. None is set before `start` or during an order.
      if (this.#timer === undefined) return;
      clearTimeout(this.#timer);
      this.start();
    });
  }

  remedyFor(failure: AcmeFailure): string {
    return acmeRemedy(failure, this.#options.challenge);
  }

  /** Starts managing the certificate. Orders wait for a root proxy, because no challenge can succeed without one. */
  start(): void {
    if (this.#options.hasRootProxy()) this.#schedule(DISCOVERY_DELAY_MS);
    else this.#timer = setTimeout(() => this.start(), PROXY_POLL_INTERVAL_MS);
  }

  /** Brings the next check forward if the host names have changed, so that a new app gets its certificate sooner. */
  checkNames(): void {
    if (
      this.#timer === undefined ||
      this.#checkedNames === undefined ||
      this.#checkedNames === this.wantedNames().join()
    )
      return;
    this.#checkedNames = undefined;
    clearTimeout(this.#timer);
    this.#schedule(NEW_NAME_DELAY_MS);
  }

  /** Brings the next attempt for a failed name forward, if the CA's limits allow it. Rejects with a StoreDownError. */
  async retryEarly(host: string): Promise<boolean> {
    const { store } = this.#options;
    const { key, modRevision } = await store.read(ACME_KEYS.backoff, decodeAcmeFailures);
    const failures = planEarlyRetry(await this.#readState(), host, Date.now());
    if (failures === undefined) return false;
    if (!(await store.commit({ compares: [{ key, modRevision }], steps: [put(key, { failures })] }))) return false;
    // This differs from every list of names, so a check follows even if one is running now.
    if (this.#checkedNames !== undefined) this.#checkedNames = '';
    this.checkNames();
    return true;
  }

  /** Aborts an order in progress and releases its lock. Safe to call more than once. */
  async close(): Promise<void> {
    this.#closing.abort();
    this.#stopWatchingClock();
    clearTimeout(this.#timer);
    await this.#running;
  }

  /** Returns the TLS context for a pending challenge with this server name, if any. Rejects with a StoreDownError. */
  async challengeFor(serverName: string): Promise<SecureContext | undefined> {
    const name = this.wantedNames().find((each) => toChallengeServerName(each) === serverName.replace(/\.$/, ''));
    if (name === undefined) return undefined;
    const { record } = await this.#options.store.read(ACME_KEYS.challenge(name), decodeAcmeChallenge);
    return record && createSecureContext(record);
  }

  /** Returns the certificate and the current failures from the store mirror. */
  status(): { readonly certificate: AcmeCertificate | undefined; readonly failures: readonly AcmeFailure[] } {
    const { mirror } = this.#options.store;
    const certificate = readAcmeCertificate(mirror);
    const failures = decodeAcmeFailures(mirror.get(ACME_KEYS.backoff) ?? '') ?? [];
    const state = { wanted: this.wantedNames(), certificate, failures };
    return { certificate, failures: activeAcmeFailures(state, Date.now()) };
  }

  /** Returns why each published host name that is not about to get a certificate waits, and until when. */
  explainWaits(): ReadonlyMap<string, string> {
    const { store, apps, supplied, publishers } = this.#options;
    const [{ certificate, failures }, wanted, now] = [this.status(), this.wantedNames(), Date.now()];
    const charges = decodeAcmeCharges(store.mirror.get(ACME_KEYS.charges) ?? '') ?? [];
    const [users, names] = [publishers?.(), [...apps()]];
    const valid = certificate !== undefined && certificate.notAfterMs > now ? certificate.names : [];
    const covered = new Set([...valid, ...(supplied?.selectCovered(names) ?? [])]);
    const explain = (name: string, user: string): string | undefined => {
      if (!wanted.includes(name))
        return `the certificate has its maximum of ${wanted.length} names; it waits until another host name is removed`;
      const wait = findPublisherWait({ certificate, charges }, user, now);
      const failure = failures.find((each) => [name, ORDER_FAILURE_NAME].includes(each.name));
      const causes = [wait?.cause, failure && `the last attempt failed: ${failure.detail}; ${this.remedyFor(failure)}`];
      const untilMs = Math.max(wait?.untilMs ?? now, failure?.retryAtMs ?? now);
      return (wait ?? failure) && `${causes.filter(Boolean).join('; ')}; it waits until ${formatWaitEnd(untilMs)}`;
    };
    return new Map(
      names.flatMap((name) => {
        const user = covered.has(name) ? undefined : users?.get(name);
        const text = user && explain(name, user);
        return text ? [[name, text] as const] : [];
      }),
    );
  }

  /** Orders a certificate if one is needed and no other registry is doing so. Reports failures as events. */
  async reconcile(): Promise<void> {
    const { store, onEvent } = this.#options;
    try {
      await this.#refreshRenewalInfo();
      if (planOrder(await this.#readState()).length === 0) return;
      const owner = randomUUID();
      const lock = { type: 'putFor', key: ACME_KEYS.orderLock, value: owner, ttlMs: LOCK_TTL_MS } as const;
      if (!(await store.commit({ compares: [{ key: lock.key, modRevision: 0n }], steps: [lock] }))) return;
      // If the store fails here, the lock is not released. The next order then waits for the lock to expire, which acts
      // as a backoff.
      await this.#placeOrders();
      const { key, record, modRevision } = await store.read(lock.key, (text) => text);
      if (record === owner) await store.commit({ compares: [{ key, modRevision }], steps: [{ type: 'delete', key }] });
    } catch (error) {
      if (this.#closing.signal.aborted) return;
      const [names, detail] = [this.wantedNames().join(' '), errorMessage(error)];
      onEvent({ kind: 'failed', names, detail, remedy: 'check the store', retryAtMs: Date.now() + POLL_INTERVAL_MS });
    }
  }

  async #refreshRenewalInfo(): Promise<void> {
    const { store, directory, onHintProblem: onProblem = () => undefined } = this.#options;
    const { key, record, modRevision } = await store.read(ACME_KEYS.certificate, decodeAcmeCertificate);
    const now = Date.now();
    if (record === undefined || now > record.notAfterMs || now < (record.renewalInfo?.checkAtMs ?? 0)) return;
    const renewalInfo = await fetchRenewalInfo(record, { directory, signal: this.#closing.signal, onProblem });
    // The comparison fails if another registry has stored renewal information or a new certificate in the meantime.
    await store.commit({ compares: [{ key, modRevision }], steps: [put(key, { ...record, renewalInfo })] });
  }

  #schedule(delayMs: number): void {
    if (this.#closing.signal.aborted) return;
    this.#timer = setTimeout(() => {
      this.#timer = undefined;
      this.#checkedNames = undefined;
      if (!this.#options.hasRootProxy()) return this.start();
      this.#checkedNames = this.wantedNames().join();
      this.#running = this.reconcile().then(() => {
        this.#schedule(POLL_INTERVAL_MS);
        this.checkNames();
      });
    }, delayMs);
  }

  wantedNames(): readonly string[] {
    const own = [...this.#options.names, ...this.#listKeptNames()];
    const { apps, profile = own.some((name) => toIdentifier(name).type === 'ip') ? 'shortlived' : '' } = this.#options;
    const limit = ['shortlived', 'tlsserver'].includes(profile) ? MAX_PROFILE_NAMES : MAX_NAMES;
    const all = [...new Set([...own, ...apps()])];
    const covered = new Set(this.#options.supplied?.selectCovered(all));
    return all.filter((name) => !covered.has(name)).slice(0, limit);
  }

  /** A name that has failed since it was last covered is kept too, so that it is retried and reported. */
  #listKeptNames(): readonly string[] {
    const { store, earlierNames } = this.#options;
    return (earlierNames?.() ?? []).filter(
      (name) =>
        readAcmeCertificate(store.mirror)?.names.includes(name) === true ||
        decodeAcmeFailures(store.mirror.get(ACME_KEYS.backoff) ?? '')?.some((each) => each.name === name) === true,
    );
  }

  async #readState(wanted = this.wantedNames(), publishers = this.#listPublishers()): Promise<AcmeQuotaState> {
    const { store, names, supplied, excludedNames } = this.#options;
    const excludedHosts = excludedNames?.() ?? [];
    const { record: certificate } = await store.read(ACME_KEYS.certificate, decodeAcmeCertificate);
    const { record: failures = [] } = await store.read(ACME_KEYS.backoff, decodeAcmeFailures);
    const { record: charges = [] } = await store.read(ACME_KEYS.charges, decodeAcmeCharges);
    // Stopped root proxies count too. Otherwise each restart of one that needs a name would cause two orders.
    const covered = supplied?.selectCovered(certificate?.names ?? [], 'joined') ?? [];
    const excluded = [...excludedHosts, ...covered];
    return { wanted, isMainSupplied: wanted[0] !== names[0], certificate, failures, excluded, publishers, charges };
  }

  /** A name of the server is never charged to a user, even if it is published too. */
  #listPublishers(): ReadonlyMap<string, string> {
    const { publishers, names } = this.#options;
    return new Map([...(publishers?.() ?? [])].filter(([name]) => !names.includes(name)));
  }

  /**
   * Places orders until a certificate is issued or none is needed. After a failed order, the next order omits at least
   * one name.
   */
  async #placeOrders(): Promise<void> {
    const signal = AbortSignal.any([this.#closing.signal, AbortSignal.timeout(ORDER_TIMEOUT_MS)]);
    const wanted = this.wantedNames();
    // Keep the publishers of names that are removed meanwhile, so that they are charged too.
    let publishers = this.#listPublishers();
    let issuer: AcmeIssuer | undefined;
    let isOneUserAtATime = false;
    for (;;) {
      publishers = new Map([...this.#listPublishers(), ...publishers]);
      const state = await this.#readState(wanted, publishers);
      const planned = planOrder(state);
      if (planned.length === 0) return;
      const added = listNewPublished(state, planned);
      const [first = [], ...others] = Map.groupBy(added, (name) => state.publishers.get(name)).values();
      const names = isOneUserAtATime ? planned.filter((name) => !others.flat().includes(name)) : planned;
      const replaces = state.certificate?.renewalInfo?.hint?.certificateId;
      let result = deferNewNames(state, names);
      try {
        result ??= await (issuer ??= await this.#openIssuer(signal)).order(names, replaces);
      } catch (error) {
        if (this.#closing.signal.aborted) return;
        const retryAfterMs = error instanceof AcmeError ? error.retryAfterMs : 0;
        const isRateLimited = error instanceof AcmeError && isRateLimitProblem(error.problem);
        const failure = { name: ORDER_FAILURE_NAME, detail: errorMessage(error), isRateLimited, retryAfterMs };
        if (issuer === undefined || added.length === 0) return this.#saveFailures(state, names, [failure]);
        // One user's name can fail the whole order, for example if its domain has reached a rate limit.
        const isAmbiguous: boolean = others.length > 0 && !isOneUserAtATime;
        isOneUserAtATime = true;
        if (isAmbiguous) continue;
        result = { kind: 'rejected', rejected: first.map((name) => ({ ...failure, name })) };
      }
      if (result.kind === 'issued') return this.#saveCertificate(state, result.certificate);
      await this.#saveFailures(state, names, result.rejected);
    }
  }

  async #saveCertificate(state: AcmeQuotaState, issued: Omit<AcmeCertificate, 'orderedMs'>): Promise<void> {
    const now = Date.now();
    const { names, notAfterMs } = issued;
    const certificate: AcmeCertificate = { ...issued, orderedMs: [...recentAcmeOrders(state.certificate, now), now] };
    const failures = pruneAcmeFailures(state, now).filter(
      ({ name }) => name !== ORDER_FAILURE_NAME && !names.includes(name),
    );
    const removed = state.excluded?.filter((name) => state.certificate?.names.includes(name)) ?? [];
    const charges = addCharges(state, [...listNewPublished(state, names), ...removed], { atMs: now, hasFailed: false });
    await this.#write(
      put(ACME_KEYS.certificate, certificate),
      put(ACME_KEYS.backoff, { failures }),
      put(ACME_KEYS.charges, charges),
    );
    const explanationUrl = state.certificate?.renewalInfo?.hint?.explanationUrl;
    this.#options.onEvent({
      kind: 'renewed',
      names: names.join(' '),
      notAfterMs,
      ...(explanationUrl && { explanationUrl }),
    });
  }

  async #saveFailures(
    state: AcmeQuotaState,
    ordered: readonly string[],
    rejected: readonly RejectedName[],
  ): Promise<void> {
    const now = Date.now();
    const added = rejected.map((rejection) => nextAcmeFailure(state, rejection, now));
    const replaced = new Set([ORDER_FAILURE_NAME, ...added.map(({ name }) => name)]);
    const all = [...state.failures.filter(({ name }) => !replaced.has(name)), ...added];
    const failures = pruneAcmeFailures({ ...state, failures: all }, now);
    const charges = addCharges(state, [...replaced], { atMs: now, hasFailed: true });
    await this.#write(put(ACME_KEYS.backoff, { failures }), put(ACME_KEYS.charges, charges));
    for (const failure of added) {
      const { name, detail, retryAtMs } = failure;
      const names = name === ORDER_FAILURE_NAME ? ordered.join(' ') : name;
      this.#options.onEvent({ kind: 'failed', names, detail, remedy: this.remedyFor(failure), retryAtMs });
    }
  }

  async #write(...steps: readonly TransactionStep[]): Promise<void> {
    if (await this.#options.store.commit({ compares: [], steps })) return;
    throw new Error('the store did not confirm a write of the ACME state');
  }

  async #openIssuer(signal: AbortSignal): Promise<AcmeIssuer> {
    const { directory, contact, profile, externalAccount, challenge = 'tls-alpn-01' } = this.#options;
    const keyFor = challenge === 'http-01' ? ACME_KEYS.httpChallenge : ACME_KEYS.challenge;
    // Loaded lazily, because the X.509 library is large and most registries do not use ACME.
    const order = await import('./issuer.ts');
    return order.AcmeIssuer.open({
      directory,
      contact,
      profile,
      externalAccount,
      challenge,
      signal,
      accountKey: await this.#accountKey(),
      presentChallenge: (name, value) =>
        this.#write({ type: 'putFor', key: keyFor(name), value, ttlMs: ORDER_TIMEOUT_MS }),
      removeChallenge: (name) => this.#write({ type: 'delete', key: keyFor(name) }),
    });
  }

  /** Returns the account key that all registries share, because CAs rate-limit new accounts. Requires the order lock. */
  async #accountKey(): Promise<string> {
    const { record } = await this.#options.store.read(ACME_KEYS.account, (text) => text);
    if (record !== undefined) return record;
    const value = generatePrivateKey().reveal();
    await this.#write({ type: 'put', key: ACME_KEYS.account, value, lease: 0n });
    return value;
  }
}

function planOrder(state: AcmeQuotaState): readonly string[] {
  const now = Date.now();
  return planAcmeOrder(withoutWaitingPublishers(state, now), now);
}

/**
 * If the weekly limit is reached, returns a `rejected` result for the names that the certificate does not cover yet.
 * Otherwise returns undefined, as it does for an order that only removes names. `planAcmeOrder` limits those.
 */
function deferNewNames({ certificate }: AcmeState, names: readonly string[]): AcmeOrderResult | undefined {
  const retryAfterMs = weeklyLimitDelayMs(certificate, Date.now());
  const added = names.filter((name) => certificate?.names.includes(name) !== true);
  if (retryAfterMs === 0 || added.length === 0) return undefined;
  return {
    kind: 'rejected',
    rejected: added.map((name) => ({ name, detail: WEEKLY_LIMIT, isRateLimited: true, retryAfterMs })),
  };
}

function put(key: string, record: object): TransactionStep {
  return { type: 'put', key, value: JSON.stringify(record), lease: 0n };
}
