import { dirname } from 'node:path';
import { messageOf } from '@xylem/base';
import type { AuditLog } from '@xylem/trust/audit';
import { IDENTITIES_PREFIX, TRUST_KEY, decodeIdentity, decodeTrust, trustPem, unchanged } from '@xylem/trust/pki';
import type { JoinRole, EnrolmentAddress, TlsSource } from '@xylem/trust/pki';
import { awaitTrust } from './bootstrap.ts';
import { Enrolments } from './enrolments.ts';
import type { Rivals } from './enrolments.ts';
import { Keyring } from './keyring.ts';
import { OwnIdentity } from './own-identity.ts';
import { Tokens } from './join-tokens.ts';
import type { AuthorityStore } from '../state/registry-store.ts';

export interface PlaneOptions {
  readonly domain: string;
  readonly registry: string;
  readonly adminDirectory: string;
  /** Certificates come from `tls.*`, so this CA issues none. */
  readonly hasExternalCa?: boolean;
  readonly certificateTtlMs: number;
  readonly userTtlMs: number;
  readonly absenceMs: number;
  readonly store: AuthorityStore;
  readonly audit: AuditLog;
  /** Where join lines lead: agents to the load balancer, root proxies to enrolment, which listens on `enrolPort`. */
  readonly addressFor: (role: JoinRole, enrolPort: number) => EnrolmentAddress | undefined;
  readonly onNews: (news: PlaneNews) => void;
}

/** What is worth a log line; `detail` is one line without secrets. */
export type PlaneNews =
  | { readonly kind: 'store-awaited'; readonly detail: string }
  | { readonly kind: 'renewed'; readonly notAfterMs: number }
  | { readonly kind: 'trust-changed'; readonly phase: string; readonly generation: number }
  | { readonly kind: 'rivals'; readonly rivals: Rivals }
  | { readonly kind: 'tending-failed'; readonly detail: string };

const TEND_MAX_MS = 60_000;
const TEND_RETRY_MS = 5_000;
const SWEEP_INTERVAL_MS = 6 * 60 * 60_000;

/** The certificate authority as one registry replica serves it: own certificates, and what it gives out. */
export class AuthorityPlane {
  readonly store: AuthorityStore;
  readonly keyring: Keyring;
  readonly enrolments: Enrolments;
  readonly tokens: Tokens;
  readonly #options: PlaneOptions;
  readonly #own: OwnIdentity;
  readonly #listeners = new Set<() => void>();
  #enrolPort = 0;
  #timer: NodeJS.Timeout | undefined;
  #tending: Promise<void> = Promise.resolve();
  #sweepAt = 0;
  #closed = false;

  private constructor(options: PlaneOptions, keyring: Keyring, own: OwnIdentity) {
    const { domain, store, audit, certificateTtlMs, userTtlMs, absenceMs } = options;
    this.#options = options;
    this.store = store;
    this.keyring = keyring;
    this.#own = own;
    const now = (): number => Date.now();
    this.enrolments = new Enrolments({
      domain,
      store,
      keyring,
      audit,
      certificateTtlMs,
      userTtlMs,
      absenceMs,
      now,
      onRivals: (rivals) => options.onNews({ kind: 'rivals', rivals }),
    });
    this.tokens = new Tokens({
      domain,
      store,
      keyring,
      audit,
      now,
      addressFor: (role) => options.addressFor(role, this.#enrolPort),
    });
  }

  /** Opens the authority, making it when the store knows none. Rejects with an OperatingError when the store does not answer for a minute. */
  static async open(options: PlaneOptions): Promise<AuthorityPlane> {
    const { store, domain, onNews } = options;
    const dataDir = options.hasExternalCa === true ? undefined : dirname(options.adminDirectory);
    const trust = await awaitTrust(store, domain, dataDir, (detail) => onNews({ kind: 'store-awaited', detail }));
    const keyring = new Keyring(domain, trust);
    return new AuthorityPlane(options, keyring, await OwnIdentity.open({ ...options, keyring, now: () => Date.now() }));
  }

  /** Own certificates, renewed before they end. */
  get tls(): TlsSource {
    return this.#own.tls;
  }

  /** What the enrolment listener shows: the root is in it, so that somebody who knows only its pin can find it there. */
  get enrolTls(): { readonly ca: string; readonly cert: string; readonly key: string } {
    const { ca, cert, key } = this.#own.tls.current();
    return { ca, cert: `${cert}${this.keyring.rootPem}`, key };
  }

  get notAfterMs(): number {
    return this.#own.notAfterMs;
  }

  /** Where enrolment listens; 0 before it does. */
  get enrolPort(): number {
    return this.#enrolPort;
  }

  /** Begins to follow the store's mirror and to renew. Resolves when the administrator's credentials are there. */
  async start(enrolPort: number): Promise<void> {
    this.#enrolPort = enrolPort;
    this.store.mirror.onChange(() => this.#storeChanged());
    this.#storeChanged();
    await this.#own.start(enrolPort);
    this.#tend(false);
  }

  /** Called after the own certificates or what is trusted have changed; returns the way to stop. */
  onChange(listener: () => void): () => void {
    const entry = (): void => listener();
    this.#listeners.add(entry);
    return () => void this.#listeners.delete(entry);
  }

  /** Closes the records with it. Idempotent. */
  async close(): Promise<void> {
    this.#closed = true;
    clearTimeout(this.#timer);
    // What is under way would wait for a store that may be gone, too.
    this.store.close();
    await this.#tending;
  }

  #storeChanged(): void {
    const text = this.store.mirror.get(TRUST_KEY);
    const trust = text === undefined ? undefined : decodeTrust(text);
    // The roots in their order tell the phases apart.
    if (trust === undefined || trustPem(trust) === trustPem(this.keyring.trust)) return;
    this.keyring.follow(trust);
    this.#options.onNews({ kind: 'trust-changed', phase: trust.phase, generation: trust.generation });
    this.#tend(true);
  }

  /** One after the other; `changed`: whatever was issued is issued anew. */
  #tend(changed: boolean): void {
    clearTimeout(this.#timer);
    this.#tending = this.#tending.then(() => this.#tendNow(changed));
  }

  async #tendNow(changed: boolean): Promise<void> {
    if (this.#closed) return;
    let nextMs = Math.min(TEND_MAX_MS, Math.ceil(this.#options.certificateTtlMs / 8));
    try {
      if (await this.#own.tend(changed)) {
        this.#options.onNews({ kind: 'renewed', notAfterMs: this.#own.notAfterMs });
        for (const listener of [...this.#listeners]) listener();
      }
      await this.#sweep();
    } catch (error) {
      nextMs = Math.min(nextMs, TEND_RETRY_MS);
      const detail = messageOf(error);
      if (!this.#closed) this.#options.onNews({ kind: 'tending-failed', detail });
    }
    if (!this.#closed) this.#timer = setTimeout(() => this.#tend(false), nextMs);
  }

  async #sweep(): Promise<void> {
    const now = performance.now();
    if (now < this.#sweepAt) return;
    await forgetLongGone(this.store, Date.now(), this.#options.absenceMs);
    this.#sweepAt = now + SWEEP_INTERVAL_MS;
  }
}

const DAY_MS = 24 * 60 * 60_000;
const BATCH = 64;

/**
 * Deletes identities that are too long absent to renew. Until then a record is what keeps a revoked one out. Returns how many. Rejects
 * with a StoreDownError.
 *
 * @param absenceMs How long after its end a certificate still renews.
 */
export async function forgetLongGone(store: AuthorityStore, nowMs: number, absenceMs: number): Promise<number> {
  const isGone = (notAfterMs: number): boolean => notAfterMs + absenceMs + DAY_MS < nowMs;
  const all = await store.list(IDENTITIES_PREFIX, decodeIdentity);
  const gone = all.filter(({ record }) => record !== undefined && isGone(record.notAfterMs));
  let forgotten = 0;
  for (let at = 0; at < gone.length; at += BATCH) {
    const batch = gone.slice(at, at + BATCH);
    const steps = batch.map(({ key }) => ({ type: 'delete' as const, key }));
    // One that renews at this very moment keeps its whole batch for the next time.
    if (await store.commit({ compares: batch.map(unchanged), steps })) forgotten += batch.length;
  }
  return forgotten;
}
