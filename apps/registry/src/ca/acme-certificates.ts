import { createSecureContext } from 'node:tls';
import type { SecureContext } from 'node:tls';
import { errorMessage } from '@xylem/base';
import { WEB_CERTIFICATE_PREFIX } from '@xylem/trust/pki';
import * as z from 'zod';
import type { StoreMirror } from '../state/mirror.ts';
import type { RegistryStore } from '../state/registry-store.ts';

export interface AcmeManagerOptions {
  readonly store: RegistryStore;
  /** ACME directory URL. */
  readonly directory: string;
  readonly contact: string;
  /** Host names of the web UI. */
  readonly names: readonly string[];
  /** Returns the host names of the policy's apps, followed by published host names, oldest first. */
  readonly apps: () => Iterable<string>;
  /** Reports whether a root proxy is connected to receive ACME challenges. */
  readonly hasRootProxy: () => boolean;
  readonly onEvent: (event: AcmeEvent) => void;
}

export type AcmeEvent =
  | { readonly kind: 'renewed'; readonly names: string; readonly notAfterMs: number }
  | { readonly kind: 'failed'; readonly names: string; readonly detail: string };

const CERTIFICATE_KEY = `${WEB_CERTIFICATE_PREFIX}current`;
const ACCOUNT_KEY = `${WEB_CERTIFICATE_PREFIX}account`;
const ORDER_KEY = `${WEB_CERTIFICATE_PREFIX}order`;
/** Lifetime of the order lock. ACME CAs limit failures per hour, so a failed order holds the lock until it expires. */
const ORDER_MS = 15 * 60_000;
/** Let's Encrypt's limit on names per certificate. */
const MAX_NAMES = 100;
/** Let's Encrypt issues 50 certificates per domain per week. The remainder is reserved for renewals. */
const MAX_ORDERS_PER_WEEK = 40;
const WEEK_MS = 7 * 24 * 3_600_000;
const CHALLENGE_MS = 10 * 60_000;
const POLL_INTERVAL_MS = 60_000;
const PROXY_POLL_INTERVAL_MS = 1_000;
/** Time for a load balancer to discover a new root proxy. */
const DISCOVERY_DELAY_MS = 5_000;
/** Timeout of each request to the ACME server. */
const RESPONSE_TIMEOUT_MS = 15_000;
/** Fraction of its lifetime after which a certificate is renewed. */
const RENEWAL_FRACTION = 2 / 3;

const pageCertificate = z.object({
  names: z.array(z.string()),
  /** The full certificate chain in PEM format. */
  cert: z.string(),
  key: z.string(),
  notBeforeMs: z.number(),
  notAfterMs: z.number(),
  /** Times of the orders placed in the last week. */
  orderedMs: z.array(z.number()).default([]),
});
const challenge = z.object({ cert: z.string(), key: z.string() });

/** The certificate that every root proxy presents to browsers. */
type AcmeCertificate = z.output<typeof pageCertificate>;

function decodeAcmeCertificate(text: string): AcmeCertificate | undefined {
  return decode(pageCertificate, text);
}

/** Returns the certificate from the store mirror, or undefined if none has been issued. */
export function readAcmeCertificate(mirror: Pick<StoreMirror, 'get'>): AcmeCertificate | undefined {
  const text = mirror.get(CERTIFICATE_KEY);
  return text === undefined ? undefined : decodeAcmeCertificate(text);
}

/**
 * Obtains and renews the browser certificate through ACME (RFC 8555), using TLS-ALPN-01 challenges (RFC 8737) on the
 * public port. Challenge responses are in the store, so a root proxy can forward a challenge to any registry.
 */
export class AcmeManager {
  readonly #options: AcmeManagerOptions;
  #timer: NodeJS.Timeout | undefined;
  #closed = false;

  constructor(options: AcmeManagerOptions) {
    this.#options = options;
  }

  /** Starts managing the certificate once a root proxy has connected. */
  start(): void {
    const hasRootProxy = this.#options.hasRootProxy();
    const next = hasRootProxy ? (): void => void this.#reconcile() : (): void => this.start();
    this.#timer = setTimeout(next, hasRootProxy ? DISCOVERY_DELAY_MS : PROXY_POLL_INTERVAL_MS);
  }

  /** Stops renewing. Safe to call more than once. */
  close(): void {
    this.#closed = true;
    clearTimeout(this.#timer);
  }

  /** Returns the TLS context for a pending challenge for `name`, if any. Rejects with a StoreDownError. */
  async challengeFor(name: string): Promise<SecureContext | undefined> {
    if (!this.#requiredNames().includes(name)) return undefined;
    const { record } = await this.#options.store.read(challengeKey(name), (text) => decode(challenge, text));
    return record && createSecureContext(record);
  }

  /** Returns all the names that the certificate should cover. */
  #requiredNames(): readonly string[] {
    const { names, apps } = this.#options;
    return [...new Set([...names, ...apps()])].slice(0, MAX_NAMES);
  }

  async #reconcile(): Promise<void> {
    const wanted = this.#requiredNames();
    await this.#attempt(wanted, async () => {
      const { record } = await this.#options.store.read(CERTIFICATE_KEY, decodeAcmeCertificate);
      // Obsolete names are dropped only at the next renewal, because ACME CAs rate-limit issuance.
      const isComplete = wanted.every((name) => record?.names.includes(name));
      if ((isComplete && record !== undefined && !isDue(record)) || !(await this.#acquireOrderLock())) return;
      if (await this.#attempt(wanted, () => this.#order(wanted))) {
        await this.#options.store.commit({ compares: [], steps: [{ type: 'delete', key: ORDER_KEY }] });
      } else {
        await this.#orderWithout(wanted, record);
      }
    });
    if (!this.#closed) this.#timer = setTimeout(() => void this.#reconcile(), POLL_INTERVAL_MS);
  }

  /** Retries a failed order so that a name that fails validation does not block the others. */
  async #orderWithout(wanted: readonly string[], known: AcmeCertificate | undefined): Promise<void> {
    const proven = wanted.filter((name) => this.#options.names.includes(name) || known?.names.includes(name));
    const fresh = wanted.filter((name) => !proven.includes(name));
    if (fresh.length > 0 && (known === undefined || isDue(known))) await this.#order(proven);
    await this.#orderHalves(proven, fresh);
  }

  /** Bisects new names that failed together, to keep the number of orders low. Returns the names finally covered. */
  async #orderHalves(proven: readonly string[], fresh: readonly string[]): Promise<readonly string[]> {
    if (fresh.length < 2) return proven;
    const half = fresh.length >> 1;
    let names = proven;
    for (const part of [fresh.slice(0, half), fresh.slice(half)]) {
      const more = [...names, ...part];
      names = (await this.#attempt(part, () => this.#order(more))) ? more : await this.#orderHalves(names, part);
    }
    return names;
  }

  /** Runs an action, reports any error, and resolves with whether it succeeded. */
  async #attempt(names: readonly string[], act: () => Promise<void>): Promise<boolean> {
    try {
      await act();
      return true;
    } catch (error) {
      const detail = errorMessage(error);
      if (!this.#closed) this.#options.onEvent({ kind: 'failed', names: names.join(' '), detail });
      return false;
    }
  }

  async #acquireOrderLock(): Promise<boolean> {
    const lock = { type: 'putFor', key: ORDER_KEY, value: String(Date.now()), ttlMs: ORDER_MS } as const;
    return this.#options.store.commit({ compares: [{ key: ORDER_KEY, modRevision: 0n }], steps: [lock] });
  }

  async #order(names: readonly string[]): Promise<void> {
    const { store, directory, contact, onEvent } = this.#options;
    const { record } = await store.read(CERTIFICATE_KEY, decodeAcmeCertificate);
    const ordered = record?.orderedMs.filter((at) => at > Date.now() - WEEK_MS) ?? [];
    if (record !== undefined && !isDue(record) && ordered.length >= MAX_ORDERS_PER_WEEK)
      throw new Error(
        `${MAX_ORDERS_PER_WEEK} certificates were ordered in the last week; new host names are deferred to stay within the ACME rate limit`,
      );
    // Loaded lazily, because it takes 20 MB of memory and most registries do not use ACME.
    const { axios, Client, crypto } = (await import('acme-client')).default;
    axios.defaults.timeout = RESPONSE_TIMEOUT_MS;
    const client = new Client({ directoryUrl: directory, accountKey: await this.#accountKey() });
    const [key, csr] = await crypto.createCsr({ altNames: [...names] }, await crypto.createPrivateEcdsaKey());
    const cert = await client.auto({
      csr,
      email: contact,
      termsOfServiceAgreed: true,
      challengePriority: ['tls-alpn-01'],
      // This machine may be unable to reach its own public address.
      skipChallengeVerification: true,
      challengeCreateFn: async (authorization, _challenge, keyAuthorization) => {
        const [ownKey, challengeCert] = await crypto.createAlpnCertificate(authorization, keyAuthorization);
        const value = JSON.stringify({ cert: String(challengeCert), key: String(ownKey) });
        const name = challengeKey(authorization.identifier.value);
        await store.commit({ compares: [], steps: [{ type: 'putFor', key: name, value, ttlMs: CHALLENGE_MS }] });
      },
      challengeRemoveFn: async ({ identifier }) => {
        await store.commit({ compares: [], steps: [{ type: 'delete', key: challengeKey(identifier.value) }] });
      },
    });
    const { notBefore, notAfter } = crypto.readCertificateInfo(cert);
    const times = { notBeforeMs: notBefore.getTime(), notAfterMs: notAfter.getTime() };
    const orderedMs = [...ordered, Date.now()];
    const certificate: AcmeCertificate = { names: [...names], cert, key: String(key), ...times, orderedMs };
    const value = JSON.stringify(certificate);
    await store.commit({ compares: [], steps: [{ type: 'put', key: CERTIFICATE_KEY, value, lease: 0n }] });
    onEvent({ kind: 'renewed', names: names.join(' '), notAfterMs: times.notAfterMs });
  }

  /** Returns the account key that all replicas share, because ACME CAs rate-limit new accounts. */
  async #accountKey(): Promise<string> {
    const { store } = this.#options;
    const { record } = await store.read(ACCOUNT_KEY, (text) => text);
    if (record !== undefined) return record;
    const { crypto } = (await import('acme-client')).default;
    const value = String(await crypto.createPrivateEcdsaKey());
    await store.commit({
      compares: [{ key: ACCOUNT_KEY, modRevision: 0n }],
      steps: [{ type: 'put', key: ACCOUNT_KEY, value, lease: 0n }],
    });
    return value;
  }
}

function isDue({ notBeforeMs, notAfterMs }: AcmeCertificate): boolean {
  return Date.now() > notBeforeMs + RENEWAL_FRACTION * (notAfterMs - notBeforeMs);
}

function challengeKey(name: string): string {
  return `${WEB_CERTIFICATE_PREFIX}challenge/${name}`;
}

function decode<Schema extends z.ZodType>(schema: Schema, text: string): z.output<Schema> | undefined {
  try {
    return schema.safeParse(JSON.parse(text)).data;
  } catch {
    return undefined;
  }
}
