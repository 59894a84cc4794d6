import { createSecureContext } from 'node:tls';
import type { SecureContext } from 'node:tls';
import { messageOf } from '@xylem/base';
import { PAGE_CERTIFICATE_PREFIX } from '@xylem/trust/pki';
import * as z from 'zod';
import type { Mirror } from '../state/mirror.ts';
import type { AuthorityStore } from '../state/registry-store.ts';

export interface PageCertificateOptions {
  readonly store: AuthorityStore;
  /** Of the ACME authority. */
  readonly directory: string;
  readonly contact: string;
  /** Names of the page. */
  readonly names: readonly string[];
  /** Host names of apps, as the policy has them now, then those that users publish, the oldest first. */
  readonly apps: () => Iterable<string>;
  /** Whether a root proxy is there, which an authority could ask. */
  readonly isServed: () => boolean;
  readonly onNews: (news: PageCertificateNews) => void;
}

export type PageCertificateNews =
  | { readonly kind: 'renewed'; readonly names: string; readonly notAfterMs: number }
  | { readonly kind: 'failed'; readonly names: string; readonly detail: string };

const CERTIFICATE_KEY = `${PAGE_CERTIFICATE_PREFIX}current`;
const ACCOUNT_KEY = `${PAGE_CERTIFICATE_PREFIX}account`;
const ORDER_KEY = `${PAGE_CERTIFICATE_PREFIX}order`;
/** Authorities allow a few failures an hour: one replica tries at a time, and not again for this long. */
const ORDER_MS = 15 * 60_000;
/** Of one certificate, at Let's Encrypt. */
const MAX_NAMES = 100;
/** Let's Encrypt gives 50 in a week for one domain. The rest is for renewals: users who publish at new names must not use it up. */
const MOST_OF_WEEK = 40;
const WEEK_MS = 7 * 24 * 3_600_000;
const CHALLENGE_MS = 10 * 60_000;
const LOOK_MS = 60_000;
const UNSERVED_LOOK_MS = 1_000;
/** A load balancer takes some seconds to find a new root proxy. */
const FOUND_MS = 5_000;
/** Of each request to the authority. */
const ANSWER_MS = 15_000;
/** Of a certificate's life. */
const RENEWED_AFTER = 2 / 3;

const pageCertificate = z.object({
  names: z.array(z.string()),
  /** PEM: the whole chain. */
  cert: z.string(),
  key: z.string(),
  notBeforeMs: z.number(),
  notAfterMs: z.number(),
  /** When each of the last week was ordered. */
  orderedMs: z.array(z.number()).default([]),
});
const challenge = z.object({ cert: z.string(), key: z.string() });

/** The certificate that every root proxy shows to browsers. */
type PageCertificate = z.output<typeof pageCertificate>;

function decodePageCertificate(text: string): PageCertificate | undefined {
  return decode(pageCertificate, text);
}

/** What the mirror of the store knows of it; undefined before there is one. */
export function knownPageCertificate(mirror: Pick<Mirror, 'get'>): PageCertificate | undefined {
  const text = mirror.get(CERTIFICATE_KEY);
  return text === undefined ? undefined : decodePageCertificate(text);
}

/**
 * Gets the certificate from an ACME authority (RFC 8555) and renews it. The authority checks the names by a TLS handshake at the public port
 * (RFC 8737). Any root proxy passes that on to any registry: the answer is in the store.
 */
export class PageCertificates {
  readonly #options: PageCertificateOptions;
  #timer: NodeJS.Timeout | undefined;
  #closed = false;

  constructor(options: PageCertificateOptions) {
    this.#options = options;
  }

  /** Looks after the certificate as soon as there is a root proxy. */
  start(): void {
    const isServed = this.#options.isServed();
    const next = isServed ? (): void => void this.#tend() : (): void => this.start();
    this.#timer = setTimeout(next, isServed ? FOUND_MS : UNSERVED_LOOK_MS);
  }

  /** Idempotent. */
  close(): void {
    this.#closed = true;
    clearTimeout(this.#timer);
  }

  /** What to show to an authority that checks the name now; undefined when none does. Rejects with a StoreDownError. */
  async challengeFor(name: string): Promise<SecureContext | undefined> {
    if (!this.#wanted().includes(name)) return undefined;
    const { record } = await this.#options.store.read(challengeKey(name), (text) => decode(challenge, text));
    return record && createSecureContext(record);
  }

  /** One certificate has them all. */
  #wanted(): readonly string[] {
    const { names, apps } = this.#options;
    return [...new Set([...names, ...apps()])].slice(0, MAX_NAMES);
  }

  async #tend(): Promise<void> {
    const wanted = this.#wanted();
    await this.#told(wanted, async () => {
      const { record } = await this.#options.store.read(CERTIFICATE_KEY, decodePageCertificate);
      // A name that is not wanted any more goes with the next renewal: authorities count certificates.
      const isComplete = wanted.every((name) => record?.names.includes(name));
      if ((isComplete && record !== undefined && !isDue(record)) || !(await this.#takeTurn())) return;
      if (await this.#told(wanted, () => this.#order(wanted))) {
        await this.#options.store.commit({ compares: [], steps: [{ type: 'delete', key: ORDER_KEY }] });
      } else {
        await this.#orderWithout(wanted, record);
      }
    });
    if (!this.#closed) this.#timer = setTimeout(() => void this.#tend(), LOOK_MS);
  }

  /** One name that does not lead here takes the certificate from no other. */
  async #orderWithout(wanted: readonly string[], known: PageCertificate | undefined): Promise<void> {
    const proven = wanted.filter((name) => this.#options.names.includes(name) || known?.names.includes(name));
    const fresh = wanted.filter((name) => !proven.includes(name));
    if (fresh.length > 0 && (known === undefined || isDue(known))) await this.#order(proven);
    await this.#orderHalves(proven, fresh);
  }

  /** For fresh names that have failed together: few certificates, however many names there are. Returns the names of the last one. */
  async #orderHalves(proven: readonly string[], fresh: readonly string[]): Promise<readonly string[]> {
    if (fresh.length < 2) return proven;
    const half = fresh.length >> 1;
    let names = proven;
    for (const part of [fresh.slice(0, half), fresh.slice(half)]) {
      const more = [...names, ...part];
      names = (await this.#told(part, () => this.#order(more))) ? more : await this.#orderHalves(names, part);
    }
    return names;
  }

  /** Whether it succeeded. Never rejects. */
  async #told(names: readonly string[], act: () => Promise<void>): Promise<boolean> {
    try {
      await act();
      return true;
    } catch (error) {
      const detail = messageOf(error);
      if (!this.#closed) this.#options.onNews({ kind: 'failed', names: names.join(' '), detail });
      return false;
    }
  }

  async #takeTurn(): Promise<boolean> {
    const turn = { type: 'putFor', key: ORDER_KEY, value: String(Date.now()), ttlMs: ORDER_MS } as const;
    return this.#options.store.commit({ compares: [{ key: ORDER_KEY, modRevision: 0n }], steps: [turn] });
  }

  async #order(names: readonly string[]): Promise<void> {
    const { store, directory, contact, onNews } = this.#options;
    const { record } = await store.read(CERTIFICATE_KEY, decodePageCertificate);
    const ordered = record?.orderedMs.filter((at) => at > Date.now() - WEEK_MS) ?? [];
    if (record !== undefined && !isDue(record) && ordered.length >= MOST_OF_WEEK)
      throw new Error(`${MOST_OF_WEEK} certificates were ordered within a week; new names wait`);
    // Its libraries take 20 MB, which most registries have no use for.
    const { axios, Client, crypto } = (await import('acme-client')).default;
    axios.defaults.timeout = ANSWER_MS;
    const client = new Client({ directoryUrl: directory, accountKey: await this.#accountKey() });
    const [key, csr] = await crypto.createCsr({ altNames: [...names] }, await crypto.createPrivateEcdsaKey());
    const cert = await client.auto({
      csr,
      email: contact,
      termsOfServiceAgreed: true,
      challengePriority: ['tls-alpn-01'],
      // This machine may not reach its own public address.
      skipChallengeVerification: true,
      challengeCreateFn: async (authorization, _challenge, keyAuthorization) => {
        const [ownKey, shown] = await crypto.createAlpnCertificate(authorization, keyAuthorization);
        const value = JSON.stringify({ cert: String(shown), key: String(ownKey) });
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
    const certificate: PageCertificate = { names: [...names], cert, key: String(key), ...times, orderedMs };
    const value = JSON.stringify(certificate);
    await store.commit({ compares: [], steps: [{ type: 'put', key: CERTIFICATE_KEY, value, lease: 0n }] });
    onNews({ kind: 'renewed', names: names.join(' '), notAfterMs: times.notAfterMs });
  }

  /** One account for all replicas and renewals: authorities count new ones. */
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

function isDue({ notBeforeMs, notAfterMs }: PageCertificate): boolean {
  return Date.now() > notBeforeMs + RENEWED_AFTER * (notAfterMs - notBeforeMs);
}

function challengeKey(name: string): string {
  return `${PAGE_CERTIFICATE_PREFIX}challenge/${name}`;
}

function decode<Schema extends z.ZodType>(schema: Schema, text: string): z.output<Schema> | undefined {
  try {
    return schema.safeParse(JSON.parse(text)).data;
  } catch {
    return undefined;
  }
}
