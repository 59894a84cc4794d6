/** One ACME order, from its creation to the certificate (RFC 8555, section 7.4). */
import { X509Certificate, createPrivateKey } from 'node:crypto';
import { isIP } from 'node:net';
import { setTimeout as sleep } from 'node:timers/promises';
import * as z from 'zod';
import { nextBackoffMs } from '@xylem/base';
import type { AcmeSettings } from '../../../config.ts';
import {
  AcmeClient,
  AcmeError,
  acmeProblemSchema,
  formatAcmeProblem,
  isRateLimitProblem,
  parseAcmeResponse,
} from './client.ts';
import type { AcmeClientOptions } from './client.ts';
import type { AcmeCertificate } from './records.ts';
import { createAcmeCsr, createChallengeCertificate } from './x509.ts';

export interface AcmeIssuerOptions extends AcmeClientOptions {
  readonly challenge: AcmeSettings['challenge'];
  /**
   * Publishes the challenge response for a name: the key authorization (http-01), or a certificate and key as JSON
   * (tls-alpn-01).
   */
  readonly presentChallenge: (name: string, answer: string) => Promise<void>;
  readonly removeChallenge: (name: string) => Promise<void>;
}

export interface RejectedName {
  readonly name: string;
  readonly detail: string;
  readonly isRateLimited: boolean;
  /** The minimum delay before the next attempt, or 0 if the CA requested none. */
  readonly retryAfterMs: number;
}

export type AcmeOrderResult =
  | { readonly kind: 'issued'; readonly certificate: Omit<AcmeCertificate, 'orderedMs'> }
  /** At least one of the ordered names failed. An order without the failed names may succeed. */
  | { readonly kind: 'rejected'; readonly rejected: readonly RejectedName[] };

/** Keeps the request rate well below the 20 per second that Let's Encrypt allows. */
const CONCURRENT_VALIDATIONS = 4;
/** Time for an http-01 answer to pass through the store and the other registries to every root proxy. */
const PROPAGATION_MS = 3_000;
const POLL = { minMs: 250, maxMs: 4_000 };
/** Time that the CA has to validate a name or to issue the certificate. */
const POLL_TIMEOUT_MS = 120_000;

const orderSchema = z.object({
  status: z.string(),
  authorizations: z.array(z.url()),
  finalize: z.url(),
  certificate: z.string().nullish(),
  error: acmeProblemSchema.nullish(),
});
const authorizationSchema = z.object({
  status: z.string(),
  identifier: z.object({ value: z.string() }),
  challenges: z
    .array(
      z.object({
        type: z.string(),
        url: z.url(),
        status: z.string(),
        token: z.string().default(''),
        error: acmeProblemSchema.nullish(),
      }),
    )
    .nullish(),
});
type Authorization = z.output<typeof authorizationSchema>;

/** Orders certificates, and determines which names are at fault when an order fails. */
export class AcmeIssuer {
  readonly #options: AcmeIssuerOptions;
  readonly #client: AcmeClient;

  private constructor(options: AcmeIssuerOptions, client: AcmeClient) {
    this.#options = options;
    this.#client = client;
  }

  static async open(options: AcmeIssuerOptions): Promise<AcmeIssuer> {
    return new AcmeIssuer(options, await AcmeClient.open(options));
  }

  /** Orders a certificate. Rejects if the failure is not caused by particular names. */
  async order(names: readonly string[], replaces?: string): Promise<AcmeOrderResult> {
    try {
      const created = await this.#client.newOrder(names, replaces);
      if (created.location === undefined) throw new Error(`${created.url} returned no order URL`);
      const { authorizations } = parseAcmeResponse(orderSchema, created);
      const rejected = await this.#authorizeAll(authorizations, names);
      return rejected.length > 0 ? { kind: 'rejected', rejected } : await this.#finalize(created.location, names);
    } catch (error) {
      const rejected = await this.#findRejected(error, names);
      if (rejected.length === 0) throw error;
      return { kind: 'rejected', rejected };
    }
  }

  /**
   * Returns the names that caused an error. If the CA does not list them, finds them by bisection, using trial orders
   * that are never finalized.
   */
  async #findRejected(error: unknown, names: readonly string[]): Promise<readonly RejectedName[]> {
    if (!(error instanceof AcmeError)) return [];
    const listed = listRejectedNames(error, names);
    if (listed.length > 0 || error.code !== 'rejectedIdentifier') return listed;
    if (names.length === 1)
      return names.map((name) => ({ name, detail: error.message, isRateLimited: false, retryAfterMs: 0 }));
    const rejected: RejectedName[] = [];
    for (const half of [names.slice(0, names.length >> 1), names.slice(names.length >> 1)]) {
      try {
        await this.#client.newOrder(half);
      } catch (halfError) {
        const found = await this.#findRejected(halfError, half);
        if (found.length === 0) throw halfError;
        rejected.push(...found);
      }
    }
    return rejected;
  }

  /** Validates every name, even after one has failed, so that a single order reveals all failing names. */
  async #authorizeAll(urls: readonly string[], names: readonly string[]): Promise<readonly RejectedName[]> {
    const queue = [...urls];
    const rejected: RejectedName[] = [];
    const work = async (): Promise<void> => {
      for (let url = queue.shift(); url !== undefined; url = queue.shift()) {
        const authorization = await this.#authorize(url, names).catch((error: unknown) => {
          queue.length = 0;
          throw error;
        });
        if (authorization.status === 'valid') continue;
        const detail = describeFailedAuthorization(authorization, this.#options.challenge);
        const isRateLimited =
          authorization.challenges?.some(({ error }) => error && isRateLimitProblem(error)) === true;
        rejected.push({ name: authorization.identifier.value, detail, isRateLimited, retryAfterMs: 0 });
      }
    };
    for (const result of await Promise.allSettled(Array.from({ length: CONCURRENT_VALIDATIONS }, work))) {
      if (result.status === 'rejected') throw result.reason;
    }
    return rejected;
  }

  /** Answers the challenge of a pending authorization, and returns the authorization's final state. */
  async #authorize(url: string, names: readonly string[]): Promise<Authorization> {
    const authorization = parseAcmeResponse(authorizationSchema, await this.#client.post(url));
    const name = authorization.identifier.value;
    if (!names.includes(name)) throw new Error(`${url} is for ${JSON.stringify(name)}, which was not ordered`);
    const challenge = authorization.challenges?.find(({ type }) => type === this.#options.challenge);
    // The CA reuses recent authorizations, which are already valid.
    if (authorization.status !== 'pending' || challenge === undefined) return authorization;
    const { presentChallenge, removeChallenge } = this.#options;
    const keyAuthorization = await this.#client.keyAuthorization(challenge.token);
    const isHttp = challenge.type === 'http-01';
    const answer = isHttp ? keyAuthorization : JSON.stringify(await createChallengeCertificate(name, keyAuthorization));
    await presentChallenge(name, answer);
    try {
      if (isHttp) await sleep(PROPAGATION_MS, undefined, { signal: this.#options.signal });
      // An interrupted order may already have started the validation.
      if (challenge.status === 'pending') await this.#client.post(challenge.url, {});
      return await this.#poll(url, authorizationSchema, ['pending', 'processing']);
    } finally {
      await removeChallenge(name);
    }
  }

  async #finalize(url: string, names: readonly string[]): Promise<AcmeOrderResult> {
    const { key, csr } = await createAcmeCsr(names);
    let order = await this.#poll(url, orderSchema, ['pending']);
    if (order.status === 'ready') {
      await this.#client.post(order.finalize, { csr: csr.toString('base64url') });
      order = await this.#poll(url, orderSchema, ['ready', 'processing']);
    }
    if (order.error) throw new AcmeError(order.error);
    if (!order.certificate) throw new Error(`the CA issued no certificate; the status of ${url} is ${order.status}`);
    const { text: cert } = await this.#client.post(order.certificate);
    const leaf = new X509Certificate(cert);
    const isMissing = (name: string): boolean =>
      (isIP(name) === 0 ? leaf.checkHost(name) : leaf.checkIP(name)) === undefined;
    if (!leaf.checkPrivateKey(createPrivateKey(key)) || names.some(isMissing)) {
      throw new Error(`the certificate at ${order.certificate} does not match the requested key and names`);
    }
    const validity = { notBeforeMs: leaf.validFromDate.getTime(), notAfterMs: leaf.validToDate.getTime() };
    return { kind: 'issued', certificate: { names: [...names], cert, key, ...validity } };
  }

  /** Reads a resource until it leaves the given states or the timeout passes, and returns its last state. */
  async #poll<Resource extends { readonly status: string }>(
    url: string,
    schema: z.ZodType<Resource>,
    states: readonly string[],
  ): Promise<Resource> {
    const deadline = performance.now() + POLL_TIMEOUT_MS;
    for (let intervalMs = POLL.minMs; ; intervalMs = nextBackoffMs(intervalMs, POLL)) {
      const response = await this.#client.post(url);
      const resource = parseAcmeResponse(schema, response);
      const delayMs = Math.max(intervalMs, response.retryAfterMs);
      if (!states.includes(resource.status) || performance.now() + delayMs > deadline) return resource;
      await sleep(delayMs, undefined, { signal: this.#options.signal });
    }
  }
}

function describeFailedAuthorization({ status, challenges }: Authorization, wanted: string): string {
  const problem = challenges?.find(({ error }) => error)?.error;
  if (problem) return formatAcmeProblem(problem);
  if (status !== 'pending') return `the CA reports the authorization as ${status}`;
  return challenges?.some(({ type }) => type === wanted) === true
    ? `the CA did not finish validation within ${POLL_TIMEOUT_MS / 1_000} s`
    : `the CA offers no ${wanted} challenge for this name; change acme.challenge`;
}

/**
 * Returns the names that an error lists as subproblems. When only one name fails, Let's Encrypt quotes it in the error
 * message instead.
 */
function listRejectedNames(error: AcmeError, names: readonly string[]): readonly RejectedName[] {
  const { problem, code, message, retryAfterMs } = error;
  // Only the rate limit on failed authorizations quotes a single name. The others quote the registered domain, and
  // apply to every name under it.
  const quotesName = code === 'rateLimited' ? message.includes('failed authorizations') : code !== 'serverInternal';
  return names.flatMap((name) => {
    const subproblem = problem.subproblems?.find(({ identifier }) => identifier?.value === name);
    if (subproblem === undefined && !(quotesName && message.includes(`"${name}"`))) return [];
    const cause = subproblem ?? problem;
    return [{ name, detail: formatAcmeProblem(cause), isRateLimited: isRateLimitProblem(cause), retryAfterMs }];
  });
}
