import { dirname } from 'node:path';
import { errorMessage } from '@xylem/base';
import type { AuditLog } from '@xylem/audit';
import { TRUST_KEY, decodeTrust, trustPem } from '@xylem/pki';
import type { TlsSource } from '@xylem/pki';
import { onClockJump } from '@xylem/platform';
import type { CaTraces } from '../../store/ca-marker.ts';
import { awaitTrust } from './bootstrap.ts';
import { EnrolmentService } from '../identities/enrolments.ts';
import type { DuplicateIdentity } from '../identities/enrolments.ts';
import { Keyring } from './keyring.ts';
import { OwnIdentity } from './own-identity.ts';
import { chooseSweepTime, pruneExpiredIdentities } from '../identities/prune-identities.ts';
import { ReturnQueue } from '../identities/returns.ts';
import { RevocationKeeper } from '../identities/revocation-keeper.ts';
import type { RegistryStore } from '../../store/registry-store.ts';

export interface CaServiceOptions {
  readonly domain: string;
  readonly registry: string;
  readonly adminDirectory: string;
  readonly findBackup: CaTraces['findBackup'];
  /** Host at which this machine reaches the enrolment listener. */
  readonly enrolHost?: string;
  /** Whether certificates come from `tls.*`, in which case this CA issues none. */
  readonly hasExternalCa?: boolean;
  readonly certificateTtlMs: number;
  readonly userTtlMs: number;
  readonly absenceMs: number;
  readonly store: RegistryStore;
  readonly audit: AuditLog;
  readonly onEvent: (event: CaEvent) => void;
}

/** An event to log. `detail` is a single line that contains no secrets. */
export type CaEvent =
  | { readonly kind: 'store-awaited'; readonly detail: string }
  | { readonly kind: 'renewed'; readonly notAfterMs: number }
  | { readonly kind: 'trust-changed'; readonly phase: string; readonly generation: number }
  | { readonly kind: 'rivals'; readonly duplicates: DuplicateIdentity }
  | { readonly kind: 'tending-failed'; readonly detail: string };

const MAINTENANCE_INTERVAL_MS = 60_000;
const MAINTENANCE_RETRY_MS = 5_000;
const SWEEP_INTERVAL_MS = 6 * 60 * 60_000;

/** Runs the CA on one replica: issues certificates, and renews the replica's own certificates. */
export class CaService {
  readonly store: RegistryStore;
  readonly keyring: Keyring;
  readonly enrolments: EnrolmentService;
  readonly returns: ReturnQueue;
  readonly #options: CaServiceOptions;
  readonly #own: OwnIdentity;
  readonly #revocations: RevocationKeeper | undefined;
  readonly #listeners = new Set<() => void>();
  #enrolPort = 0;
  #timer: NodeJS.Timeout | undefined;
  #maintenance: Promise<void> = Promise.resolve();
  #sweepAt = 0;
  #stopWatchingClock: (() => void) | undefined;
  #closed = false;

  private constructor(options: CaServiceOptions, keyring: Keyring, own: OwnIdentity) {
    const { domain, store, audit, certificateTtlMs, userTtlMs, absenceMs } = options;
    this.#options = options;
    this.store = store;
    this.keyring = keyring;
    this.#own = own;
    const onError = (error: unknown): void => options.onEvent({ kind: 'tending-failed', detail: errorMessage(error) });
    this.#revocations = options.hasExternalCa === true ? new RevocationKeeper({ store, onError }) : undefined;
    const now = (): number => Date.now();
    this.returns = new ReturnQueue({ store, audit, now, absenceMs });
    this.enrolments = new EnrolmentService({
      returns: this.returns,
      domain,
      store,
      keyring,
      audit,
      certificateTtlMs,
      userTtlMs,
      absenceMs,
      now,
      onDuplicateIdentity: (duplicates) => options.onEvent({ kind: 'rivals', duplicates }),
    });
  }

  /** Loads or creates the CA. Rejects with an OperatingError if the store is unreachable for a minute. */
  static async open(options: CaServiceOptions): Promise<CaService> {
    const { store, domain, onEvent } = options;
    const { hasExternalCa = false, adminDirectory, findBackup } = options;
    const traces = { dataDir: dirname(adminDirectory), hasExternalCa, findBackup };
    const trust = await awaitTrust(store, domain, traces, (detail) => onEvent({ kind: 'store-awaited', detail }));
    const keyring = new Keyring(domain, trust);
    const own = await OwnIdentity.open({ ...options, keyring, now: () => Date.now() });
    return new CaService(options, keyring, own);
  }

  /** The replica's own TLS credentials, which are renewed automatically. */
  get tls(): TlsSource {
    return this.#own.tls;
  }

  /** TLS credentials for the enrolment listener. The chain includes the root, so that clients can check their pin. */
  get enrolTls(): { readonly ca: string; readonly cert: string; readonly key: string } {
    const { ca, cert, key } = this.#own.tls.current();
    return { ca, cert: `${cert}${this.keyring.rootPem}`, key };
  }

  get notAfterMs(): number {
    return this.#own.notAfterMs;
  }

  /** Whether the replica or its local administrator lacks a valid certificate, as when the root has expired. */
  get isExpired(): boolean {
    return this.#own.isExpired;
  }

  /** The enrolment listener's port, or 0 before it is listening. */
  get enrolPort(): number {
    return this.#enrolPort;
  }

  /** Starts watching the store and renewing certificates. Resolves once the administrator credentials are written. */
  async start(enrolPort: number): Promise<void> {
    this.#enrolPort = enrolPort;
    this.store.mirror.onChange(() => this.#storeChanged());
    this.#storeChanged();
    await this.#own.start(enrolPort);
    this.#stopWatchingClock = onClockJump((forwardMs) => {
      this.#sweepAt -= Math.max(0, forwardMs);
      this.#scheduleMaintenance(false);
    });
    this.#scheduleMaintenance(false);
  }

  /** Registers a listener for changes to the certificates or trusted roots. Returns a function that removes it. */
  onChange(listener: () => void): () => void {
    const entry = (): void => listener();
    this.#listeners.add(entry);
    return () => void this.#listeners.delete(entry);
  }

  /** Stops renewals and closes the store client. Safe to call more than once. */
  async close(): Promise<void> {
    this.#closed = true;
    this.#stopWatchingClock?.();
    clearTimeout(this.#timer);
    this.#revocations?.close();
    // Close the store first, so that maintenance in progress does not wait for an unreachable store.
    this.store.close();
    await this.#maintenance;
  }

  #storeChanged(): void {
    const text = this.store.mirror.get(TRUST_KEY);
    const trust = text === undefined ? undefined : decodeTrust(text);
    // Each rotation phase has a different ordered list of roots, so comparing the PEM detects every step.
    if (trust === undefined || trustPem(trust) === trustPem(this.keyring.trust)) return;
    this.keyring.follow(trust);
    this.#options.onEvent({ kind: 'trust-changed', phase: trust.phase, generation: trust.generation });
    this.#scheduleMaintenance(true);
  }

  /** Queues a maintenance run. If `changed` is set, the replica's own certificates are reissued. */
  #scheduleMaintenance(changed: boolean): void {
    clearTimeout(this.#timer);
    this.#maintenance = this.#maintenance.then(() => this.#runMaintenance(changed));
  }

  async #runMaintenance(changed: boolean): Promise<void> {
    if (this.#closed) return;
    let nextMs = Math.min(MAINTENANCE_INTERVAL_MS, Math.ceil(this.#options.certificateTtlMs / 8));
    try {
      if (await this.#own.renewIfDue(changed)) {
        this.#options.onEvent({ kind: 'renewed', notAfterMs: this.#own.notAfterMs });
        for (const listener of [...this.#listeners]) listener();
      }
      if (this.#own.unsaved !== undefined) throw this.#own.unsaved;
      await this.#sweep();
    } catch (error) {
      nextMs = Math.min(nextMs, MAINTENANCE_RETRY_MS);
      const detail = errorMessage(error);
      if (!this.#closed) this.#options.onEvent({ kind: 'tending-failed', detail });
    }
    // Clear any timer that an overlapping run has set, so that only one is pending.
    clearTimeout(this.#timer);
    if (!this.#closed) this.#timer = setTimeout(() => this.#scheduleMaintenance(false), nextMs);
  }

  async #sweep(): Promise<void> {
    const now = performance.now();
    // A sweep reads every identity, which would slow down the first load of a large store.
    if (now < this.#sweepAt || this.store.mirror.revision === 0n) return;
    const { absenceMs } = this.#options;
    await pruneExpiredIdentities(this.store, await chooseSweepTime(this.store, Date.now(), absenceMs), absenceMs);
    this.#sweepAt = now + SWEEP_INTERVAL_MS;
  }
}
