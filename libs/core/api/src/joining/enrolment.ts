import { setTimeout as sleep } from 'node:timers/promises';
import { BUSY_RETRY_MS, busyPauseMs, isBusyResponse } from '@xylem/base';
import { formatHostPort, SilentEndpoints } from '@xylem/net';
import type { HttpProxy } from '@xylem/net';
import type * as z from 'zod';
import {
  beginRenewal,
  installIdentity,
  installRenewal,
  getOrCreateNextKey,
  prepareIdentityDirectory,
  readIdentityDirectory,
  derivePublicKey,
  createCsr,
  identityUri,
  KeyFileError,
  signRequest,
  pemToDer,
  verifyCertificate,
} from '@xylem/pki';
import type {
  EnrolmentAddress,
  IdentityMetadata,
  StoredIdentity,
  KeyWithCsr,
  Identity,
  Secret,
  JoinToken,
} from '@xylem/pki';
import { connectVerified, fetchRoot } from './enrolment-connection.ts';
import { EnrolmentError } from './enrolment-error.ts';
import { ENROLMENT_RESPONSE_SCHEMAS, sendEnrolmentRequest, parseEnrolmentResponse } from './enrolment-exchange.ts';
import type { EnrolmentResponse } from './enrolment-exchange.ts';

export const RENEW_PATH = '/v1/renew';
export const JOIN_PATH = '/v1/join';

/** Timeout for a first connection attempt when there are other addresses to try. */
const SILENT_MS = 1_000;
const silentAddresses = new SilentEndpoints<EnrolmentAddress>(formatHostPort);

/** The identity requested in a join. An agent's leaf cluster defaults to that of the token. */
export type JoinIdentity =
  | { readonly role: 'agent'; readonly leaf?: string; readonly name: string }
  | { readonly role: 'proxy'; readonly name: string };

export interface JoinOptions {
  /** The identity directory, created if missing. An existing identity is replaced only if the join succeeds. */
  readonly directory: string;
  /** Enrolment addresses, tried in order. */
  readonly addresses: readonly EnrolmentAddress[];
  readonly domain: string;
  readonly token: JoinToken;
  readonly as: JoinIdentity;
  /** The key to certify. Defaults to the directory's pending key. */
  readonly key?: Secret<string>;
  /** Called with the new certificate just before it is stored. */
  readonly onIssued?: (certificate: string) => void;
}

/** The new identity and, for a root proxy, the registry's gRPC port on the enrolment host. */
export interface JoinByTokenResult extends StoredIdentity {
  readonly registryPort: number | undefined;
}

/**
 * Exchanges a join token for an identity and stores it in the directory. Safe to retry: the key is reused, so the
 * registry repeats a lost response. Rejects with an EnrolmentError, or a KeyFileError if the directory is unusable.
 */
export async function joinByToken(options: JoinOptions): Promise<JoinByTokenResult> {
  const { directory, addresses, domain, token, as } = options;
  prepareIdentityDirectory(directory);
  const csr = createCsr(options.key ?? (await getOrCreateNextKey(directory)));
  const body = { secret: token.secret.reveal(), ...as, request: csr.request };
  const holder = as.role === 'agent' ? proveHolder(directory, as.name, csr.request) : undefined;
  const granted = await tryEachAddress(addresses, async (address) => {
    const ca = await fetchRoot(address, domain, { pins: token.pins, by: 'token' });
    return requestCertificate(address, domain, ca, JOIN_PATH, { ...body, holder });
  });
  const identity = verifyIssuedCertificate(granted, csr, domain);
  if (!matchesRequest(identity, as)) throw invalidResponse(`the certificate is for ${granted.identity}`);
  options.onIssued?.(granted.certificate);
  return { ...storeIssuedCertificate(directory, addresses, granted, csr), registryPort: granted.registryPort };
}

/**
 * Signs a join request with the agent's current key, so that the registry does not disconnect this machine. Returns
 * undefined if the directory has no usable identity for the agent `name`.
 */
function proveHolder(directory: string, name: string, request: string): object | undefined {
  try {
    const { facts, material } = readIdentityDirectory(directory);
    const { certificate, signature } = signRequest(JOIN_PATH, material, request);
    return facts.identity.endsWith(`/agent/${name}`) ? { certificate, signature } : undefined;
  } catch (error) {
    if (error instanceof KeyFileError) return undefined;
    throw error;
  }
}

/**
 * Formats the `reason` of an `approval-pending` error. It tells a client that renews with the previous key which newer
 * key the registry has on record.
 */
export function formatNewestKeyReason(fingerprint: string): string {
  return `newest-key:${fingerprint}`;
}

/** Sends a renewal request (JSON) to RenewalService over an existing connection. Rejects if there is none. */
export type RenewalTransport = (
  body: string,
) => Promise<{ readonly status: number; readonly body: string; readonly retryAfterS: number }>;

/**
 * Renews the identity in a directory with a new key. Safe to retry, even from another process, unless the error is
 * final; the identity then expires with its current certificate. Rejects like `joinByToken`.
 *
 * @param expected If set, rejects with a KeyFileError when the directory contains a different identity.
 * @param transport An existing connection to try first, because unauthenticated clients may overload the enrolment
 *   listeners at `addresses`.
 */
export async function renewIdentity(
  directory: string,
  addresses: readonly EnrolmentAddress[],
  expected?: Pick<IdentityMetadata, 'identity' | 'domain'>,
  transport?: RenewalTransport,
): Promise<StoredIdentity> {
  const { stored, key } = await beginRenewal(directory);
  assertSameIdentity(directory, stored.facts, expected ?? stored.facts);
  const renewed = await requestRenewal(stored, key, addresses, transport);
  if (installRenewal(directory, stored, renewed)) return renewed;
  const newer = readIdentityDirectory(directory);
  assertSameIdentity(directory, newer.facts, stored.facts);
  return newer;
}

/** Gets a certificate for `key` without touching the disk. Rejects with an EnrolmentError. */
export async function requestRenewal(
  { facts, material }: StoredIdentity,
  key: Secret<string>,
  addresses: readonly EnrolmentAddress[],
  transport?: RenewalTransport,
): Promise<StoredIdentity> {
  const csr = createCsr(key);
  const body = { generation: facts.generation, ...signRequest(RENEW_PATH, material, csr.request) };
  const relayed = transport && (await renewOverTransport(transport, body));
  // Accept a relayed response only if the trusted roots are unchanged. The root proxy that relays an agent's renewal
  // could insert its own CA, so new roots must come directly from a registry.
  const isAuthentic = facts.identity.startsWith('proxy/') || relayed?.trust === material.ca;
  const granted =
    (isAuthentic ? relayed : undefined) ??
    (await tryEachAddress(addresses, (address) =>
      requestCertificate(address, facts.domain, material.ca, RENEW_PATH, body),
    ));
  verifyIssuedCertificate(granted, csr, facts.domain);
  if (granted.identity !== facts.identity) throw invalidResponse(`the certificate is for ${granted.identity}`);
  return toStoredIdentity(facts.enrol, granted, csr);
}

/** Throws a KeyFileError if the directory now contains another identity. A running process never changes identity. */
export function assertSameIdentity(
  directory: string,
  found: Pick<IdentityMetadata, 'identity' | 'domain'>,
  expected: Pick<IdentityMetadata, 'identity' | 'domain'>,
): void {
  if (found.identity === expected.identity && found.domain === expected.domain) return;
  throw new KeyFileError(
    directory,
    `now holds ${found.identity}, but this process runs as ${expected.identity}; ` +
      'restart this process, or restore the previous identity',
  );
}

/** Returns the HTTP proxy to use for an address (host:port), if any. */
export type HttpProxyResolver = (address: string) => HttpProxy | undefined;

/**
 * Signs `text` with the identity's key and sends it to one of the identity's enrolment addresses. Rejects with an
 * EnrolmentError.
 *
 * @param tryAddresses Pass `tryUntilSent` if the request is not safe to repeat.
 */
export function sendSignedRequest<Answer>(
  { facts: { domain, enrol }, material }: StoredIdentity,
  path: string,
  text: string,
  answer: z.ZodType<Answer>,
  proxyFor: HttpProxyResolver,
  tryAddresses = tryEachAddress,
): Promise<Answer> {
  const addresses = enrol.map((address) => ({ ...address, via: proxyFor(formatHostPort(address)) }));
  return tryAddresses(addresses, (address) => sendSignedRequestTo(address, { domain, material }, path, text, answer));
}

/** Like `sendSignedRequest`, for one address. */
export async function sendSignedRequestTo<Answer>(
  address: EnrolmentAddress,
  { domain, material }: { readonly domain: string; readonly material: StoredIdentity['material'] },
  path: string,
  text: string,
  answer: z.ZodType<Answer>,
): Promise<Answer> {
  const socket = await connectVerified(address, domain, material.ca);
  return sendEnrolmentRequest(socket, path, `enrol.${domain}`, signRequest(path, material, text), answer);
}

/**
 * Tries each address in order until one succeeds or fails permanently. An address whose handshake is slow, such as that
 * of a frozen root proxy, gets its full timeout only after the others have failed, and later calls try it last.
 * If a registry is busy and no other succeeds, the addresses are tried again after a pause.
 *
 * @param mayContinue Whether the next address may be tried after an error that is not permanent.
 */
export async function tryEachAddress<T>(
  addresses: readonly EnrolmentAddress[],
  attempt: (address: EnrolmentAddress) => Promise<T>,
  mayContinue: (error: EnrolmentError) => boolean = () => true,
): Promise<T> {
  const deadline = performance.now() + BUSY_RETRY_MS;
  for (;;) {
    try {
      return await tryEachAddressOnce(addresses, attempt, mayContinue);
    } catch (error) {
      if (!(error instanceof EnrolmentError && isBusyResponse(error.body)) || performance.now() > deadline) throw error;
    }
    // Scale the pause by the number of addresses: they may all lead to one registry, which counts every attempt against
    // the user's rate limit.
    await sleep(Math.min(addresses.length * busyPauseMs(Math.random()), BUSY_RETRY_MS / 2));
  }
}

async function tryEachAddressOnce<T>(
  addresses: readonly EnrolmentAddress[],
  attempt: (address: EnrolmentAddress) => Promise<T>,
  mayContinue: (error: EnrolmentError) => boolean,
): Promise<T> {
  let failure = new EnrolmentError('no enrolment address is configured', { stage: 'resolve' });
  const queue = silentAddresses
    .order(addresses)
    .map((address, index) => ({ address, isPatient: index === addresses.length - 1 }));
  for (const { address, isPatient } of queue) {
    try {
      const result = await attempt(isPatient ? address : { ...address, timeoutMs: SILENT_MS });
      silentAddresses.markResponsive(address);
      return result;
    } catch (error) {
      if (!(error instanceof EnrolmentError) || error.final) throw error;
      if (error.stage === 'deadline' || error.reason === 'timeout') silentAddresses.markSilent(address);
      if (!mayContinue(error)) throw error;
      if (!isPatient && error.stage === 'deadline') queue.push({ address, isPatient: true });
      if (!isBusyResponse(failure.body)) failure = error;
    }
  }
  throw failure;
}

/**
 * Like `tryEachAddress`, for a request that is not safe to repeat, such as one with a single-use code. If the request
 * was sent and no response arrived, a registry may have executed it, so no other address is tried.
 */
export function tryUntilSent<T>(
  addresses: readonly EnrolmentAddress[],
  attempt: (address: EnrolmentAddress) => Promise<T>,
): Promise<T> {
  return tryEachAddress(addresses, attempt, ({ isUnanswered }) => !isUnanswered);
}

/** Requests a renewal over an existing connection. Returns undefined on a retryable failure. */
async function renewOverTransport(transport: RenewalTransport, body: object): Promise<EnrolmentResponse | undefined> {
  try {
    const { status, body: text, retryAfterS } = await transport(JSON.stringify(body));
    return parseEnrolmentResponse(
      { status, text, retryAfterMs: retryAfterS * 1_000 },
      ENROLMENT_RESPONSE_SCHEMAS.granted,
    );
  } catch (error) {
    if (error instanceof EnrolmentError && error.final) throw error;
    return undefined;
  }
}

async function requestCertificate(
  address: EnrolmentAddress,
  domain: string,
  ca: string,
  path: string,
  body: object,
): Promise<EnrolmentResponse> {
  const socket = await connectVerified(address, domain, ca);
  return sendEnrolmentRequest(socket, path, `enrol.${domain}`, body, ENROLMENT_RESPONSE_SCHEMAS.granted);
}

/** Validates an issued certificate before it replaces the stored one. Returns the identity in the new certificate. */
export function verifyIssuedCertificate(granted: EnrolmentResponse, csr: KeyWithCsr, domain: string): Identity {
  if (granted.domain !== domain) throw invalidResponse(`it is for the domain ${JSON.stringify(granted.domain)}`);
  const [der] = pemToDer(granted.certificate);
  const verified = verifyCertificate(der, granted.trust, Date.now(), { domain, eku: 'client' });
  if (verified.kind === 'problem') throw invalidResponse(verified.detail);
  if (!verified.publicKey.equals(derivePublicKey(csr.key))) throw invalidResponse('the certificate is for another key');
  if (identityUri(verified.identity, domain) !== `spiffe://${domain}/${granted.identity}`) {
    throw invalidResponse('the certificate and the response name different identities');
  }
  return verified.identity;
}

function matchesRequest(identity: Identity, as: JoinIdentity): boolean {
  switch (identity.kind) {
    case 'agent':
      return as.role === 'agent' && identity.agent === as.name && identity.leaf === (as.leaf ?? identity.leaf);
    case 'proxy':
      return as.role === 'proxy' && identity.proxy === as.name;
    case 'registry':
    case 'user':
    case 'delegate':
    case 'share':
      return false;
  }
}

function invalidResponse(why: string): EnrolmentError {
  return new EnrolmentError(`invalid response from the registry: ${why}`, { stage: 'http' });
}

/** Installs a granted certificate as the directory's active identity. */
export function storeIssuedCertificate(
  directory: string,
  enrol: readonly EnrolmentAddress[],
  granted: EnrolmentResponse,
  csr: KeyWithCsr,
): StoredIdentity {
  const stored = toStoredIdentity(enrol, granted, csr);
  installIdentity(directory, stored);
  return stored;
}

export function toStoredIdentity(
  enrol: readonly EnrolmentAddress[],
  granted: EnrolmentResponse,
  csr: KeyWithCsr,
): StoredIdentity {
  const { identity, domain, generation, issuedAtMs, notAfterMs, trustGeneration, certificate, trust } = granted;
  return {
    facts: {
      identity,
      domain,
      generation,
      issuedAtMs,
      notAfterMs,
      trustGeneration,
      enrol: enrol.map(({ host, port }) => ({ host, port })),
    },
    material: { ca: trust, cert: certificate, key: csr.key.reveal() },
  };
}
