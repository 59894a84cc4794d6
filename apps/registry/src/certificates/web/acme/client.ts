/** The signed requests of ACME (RFC 8555): directory, nonces, account and error documents. */
import { createPrivateKey, createPublicKey } from 'node:crypto';
import type { KeyObject } from 'node:crypto';
import { errorMessage } from '@xylem/base';
import { proxiedFetch, readBody } from '@xylem/net';
import { VERSION } from '@xylem/service/version';
import { FlattenedSign, calculateJwkThumbprint } from 'jose';
import * as z from 'zod';
import { signAccountBinding } from './external-account.ts';
import type { ExternalAccount } from './external-account.ts';
import { parseAcmeJson } from './records.ts';
import { toIdentifier } from './identifiers.ts';

export interface AcmeClientOptions {
  readonly directory: string;
  readonly contact: string;
  /** The account's P-256 private key, in PEM format. */
  readonly accountKey: string;
  readonly profile?: string | undefined;
  readonly externalAccount?: ExternalAccount | undefined;
  readonly signal: AbortSignal;
}

interface AcmeRequest {
  readonly method?: string;
  readonly body?: string | undefined;
  readonly signal: AbortSignal;
  readonly onNonce?: (nonce: string) => void;
}

export interface AcmeResponse {
  readonly url: string;
  readonly text: string;
  readonly location: string | undefined;
  /** The delay that the Retry-After header requests, or 0 if there is none. */
  readonly retryAfterMs: number;
}

const REQUEST_TIMEOUT_MS = 15_000;
const MAX_RESPONSE_BYTES = 1024 * 1024;
/**
 * Limit on attempts after nonce errors. A CA may reject any nonce, for example after a restart, and includes a new
 * nonce in each rejection (RFC 8555, section 6.5).
 */
const MAX_NONCE_ATTEMPTS = 20;
const ERROR_PREFIX = 'urn:ietf:params:acme:error:';

const directorySchema = z.object({
  newNonce: z.url(),
  newAccount: z.url(),
  newOrder: z.url(),
  renewalInfo: z.url().optional().catch(undefined),
  meta: z
    .object({ profiles: z.record(z.string(), z.unknown()) })
    .optional()
    .catch(undefined),
});
const accountSchema = z.object({ contact: z.array(z.string()).nullish() });
const problemFields = { type: z.string().default('about:blank'), detail: z.string().default('') };

/** An error document (RFC 8555, section 6.7). */
export const acmeProblemSchema = z.object({
  ...problemFields,
  subproblems: z.array(z.object({ ...problemFields, identifier: z.object({ value: z.string() }).nullish() })).nullish(),
});
export type AcmeProblem = z.output<typeof acmeProblemSchema>;

export class AcmeError extends Error {
  readonly problem: AcmeProblem;
  /** The error type without its URN prefix, such as `rateLimited`. */
  readonly code: string;
  readonly retryAfterMs: number;
  /** The HTTP status, or 0 for an error inside a successful response. */
  readonly status: number;

  constructor(problem: AcmeProblem, retryAfterMs = 0, status = 0) {
    super(formatAcmeProblem(problem));
    this.name = 'AcmeError';
    this.problem = problem;
    this.code = problem.type.replace(ERROR_PREFIX, '');
    this.retryAfterMs = retryAfterMs;
    this.status = status;
  }
}

export function isRateLimitProblem({ type }: Pick<AcmeProblem, 'type'>): boolean {
  return type === `${ERROR_PREFIX}rateLimited`;
}

export function formatAcmeProblem({ type, detail }: Pick<AcmeProblem, 'type' | 'detail'>): string {
  return type.startsWith(ERROR_PREFIX) ? `${detail} (${type.slice(ERROR_PREFIX.length)})` : detail;
}

/** Parses a JSON response. Throws if it does not match the schema. */
export function parseAcmeResponse<Schema extends z.ZodType>(schema: Schema, response: AcmeResponse): z.output<Schema> {
  const value = parseAcmeJson(schema, response.text);
  if (value === undefined) throw new Error(`${response.url} returned an invalid ACME response; check acme.directory`);
  return value;
}

/** Sends requests on behalf of one ACME account. */
export class AcmeClient {
  readonly #options: AcmeClientOptions;
  readonly #key: KeyObject;
  readonly #nonces: string[] = [];
  #endpoints: z.output<typeof directorySchema> = { newNonce: '', newAccount: '', newOrder: '' };
  #accountUrl: string | undefined;

  private constructor(options: AcmeClientOptions) {
    this.#options = options;
    this.#key = createPrivateKey(options.accountKey);
  }

  /** Registers the account, or looks it up if the CA already knows its key. */
  static async open(options: AcmeClientOptions): Promise<AcmeClient> {
    const client = new AcmeClient(options);
    client.#endpoints = await fetchAcmeDirectory(options.directory, options.signal);
    const contact = `mailto:${options.contact}`;
    const account = await client.#register(contact);
    if (account.location === undefined) throw new Error(`${account.url} returned no account URL`);
    client.#accountUrl = account.location;
    // Update a changed contact explicitly, because looking up an account does not update it. Some CAs store no
    // contacts.
    const stored = parseAcmeResponse(accountSchema, account).contact ?? [];
    if (stored.length > 0 && !stored.includes(contact)) await client.post(account.location, { contact: [contact] });
    return client;
  }

  async #register(contact: string): Promise<AcmeResponse> {
    const { newAccount } = this.#endpoints;
    const { externalAccount } = this.#options;
    const account = { contact: [contact], termsOfServiceAgreed: true };
    if (externalAccount === undefined) {
      return this.post(newAccount, account).catch((error: unknown) => {
        if (!(error instanceof AcmeError) || error.code !== 'externalAccountRequired') throw error;
        throw new Error('the CA requires external account binding; set acme.externalAccount', { cause: error });
      });
    }
    // An HMAC key may be valid for one registration only, so an existing account is looked up without it.
    const existing = await this.post(newAccount, { onlyReturnExisting: true }).catch(ignoreRefusal);
    if (existing !== undefined) return existing;
    const jwk = createPublicKey(this.#key).export({ format: 'jwk' });
    const externalAccountBinding = await signAccountBinding(externalAccount, jwk, newAccount);
    return this.post(newAccount, { ...account, externalAccountBinding });
  }

  /** @param replaces The ID of the certificate that the order replaces (RFC 9773, section 5). */
  async newOrder(names: readonly string[], replaces?: string): Promise<AcmeResponse> {
    const { newOrder, renewalInfo } = this.#endpoints;
    const identifiers = names.map(toIdentifier);
    const profile = this.#selectProfile(identifiers.some(({ type }) => type === 'ip'));
    if (replaces !== undefined && renewalInfo !== undefined) {
      // Fall back to a plain order if the CA refuses `replaces`. It does so if an interrupted order already replaces
      // the certificate, or if another account obtained the certificate.
      const order = await this.post(newOrder, { identifiers, profile, replaces }).catch(ignoreRefusal);
      if (order !== undefined) return order;
    }
    return this.post(newOrder, { identifiers, profile });
  }

  /** A client must not order a profile that the directory does not list (draft-ietf-acme-profiles, section 4). */
  #selectProfile(hasAddress: boolean): string | undefined {
    const { profile } = this.#options;
    const offered = Object.keys(this.#endpoints.meta?.profiles ?? {});
    // Let's Encrypt certifies IP addresses only under the `shortlived` profile.
    if (profile === undefined) return hasAddress && offered.includes('shortlived') ? 'shortlived' : undefined;
    if (offered.includes(profile)) return profile;
    throw new Error(
      `the CA has no profile ${JSON.stringify(profile)}; ${offered.length === 0 ? 'remove acme.profile' : `set acme.profile to one of ${offered.join(', ')}`}`,
    );
  }

  /** Returns the key authorization for a challenge token (RFC 8555, section 8.1). */
  async keyAuthorization(token: string): Promise<string> {
    return `${token}.${await calculateJwkThumbprint(createPublicKey(this.#key))}`;
  }

  /** Sends a signed request. Without a payload, it reads the resource (POST-as-GET). */
  async post(url: string, payload?: object): Promise<AcmeResponse> {
    const content = Buffer.from(payload === undefined ? '' : JSON.stringify(payload));
    const signer =
      this.#accountUrl === undefined
        ? { jwk: createPublicKey(this.#key).export({ format: 'jwk' }) }
        : { kid: this.#accountUrl };
    for (let attempt = 1; ; attempt++) {
      const header = { alg: 'ES256', url, nonce: await this.#takeNonce(), ...signer };
      const signed = await new FlattenedSign(content).setProtectedHeader(header).sign(this.#key);
      try {
        return await this.#send(url, 'POST', JSON.stringify(signed));
      } catch (error) {
        if (!(error instanceof AcmeError) || error.code !== 'badNonce' || attempt === MAX_NONCE_ATTEMPTS) throw error;
      }
    }
  }

  async #takeNonce(): Promise<string> {
    // Retry, because a concurrent request may consume the nonce that was just fetched.
    for (let attempt = 0; attempt < MAX_NONCE_ATTEMPTS; attempt++) {
      const nonce = this.#nonces.pop();
      if (nonce !== undefined) return nonce;
      await this.#send(this.#endpoints.newNonce, 'HEAD');
    }
    throw new Error(`${this.#endpoints.newNonce} returned no Replay-Nonce header`);
  }

  #send(url: string, method: string, body?: string): Promise<AcmeResponse> {
    return sendAcmeRequest(url, {
      method,
      body,
      signal: this.#options.signal,
      onNonce: (nonce) => this.#nonces.push(nonce),
    });
  }
}

export async function fetchAcmeDirectory(url: string, signal: AbortSignal): Promise<z.output<typeof directorySchema>> {
  return parseAcmeResponse(directorySchema, await sendAcmeRequest(url, { signal }));
}

/** Rejects with an AcmeError if the CA responds with an error. */
export async function sendAcmeRequest(
  url: string,
  { method = 'GET', body, signal: closing, onNonce }: AcmeRequest,
): Promise<AcmeResponse> {
  const signal = AbortSignal.any([closing, AbortSignal.timeout(REQUEST_TIMEOUT_MS)]);
  const headers = { 'user-agent': `xylem/${VERSION}`, ...(body && { 'content-type': 'application/jose+json' }) };
  let response: Response;
  let text: string;
  try {
    response = await proxiedFetch(url, { method, headers, signal, body: body ?? null });
    text = String(
      await readBody(response.body, MAX_RESPONSE_BYTES, () => new Error('the response is larger than 1 MiB')),
    );
  } catch (error) {
    const cause = error instanceof Error && error.cause !== undefined ? error.cause : error;
    throw new Error(`request to ${url} failed: ${errorMessage(cause)}`, { cause: error });
  }
  const nonce = response.headers.get('replay-nonce');
  if (nonce !== null) onNonce?.(nonce);
  const retryAfterMs = parseRetryAfter(response.headers.get('retry-after') ?? '');
  if (response.ok) {
    const location = response.headers.get('location');
    return { url, text, retryAfterMs, location: location === null ? undefined : new URL(location, url).href };
  }
  const problem = parseAcmeJson(acmeProblemSchema, text) ?? { type: 'about:blank', detail: '' };
  const detail = problem.detail === '' ? `${url} returned HTTP ${response.status}` : problem.detail;
  throw new AcmeError({ ...problem, detail }, retryAfterMs, response.status);
}

/** Ignores a refusal by the CA. Rethrows all other errors, including rate limits and HTTP 503. */
function ignoreRefusal(error: unknown): undefined {
  if (!(error instanceof AcmeError) || isRateLimitProblem(error.problem) || [429, 503].includes(error.status))
    throw error;
}

/** Retry-After holds either a number of seconds or an HTTP date. */
function parseRetryAfter(value: string): number {
  const ms = /^\d+$/.test(value) ? Number(value) * 1_000 : Date.parse(value) - Date.now();
  return ms > 0 ? ms : 0;
}
