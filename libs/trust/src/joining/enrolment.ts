import { formatHostPort } from '@xylem/net';
import type { HttpProxy } from '@xylem/net';
import type * as z from 'zod';
import { beginRenewal, installIdentity, nextKey, prepareIdentityFolder } from '../credentials/identity-folder.ts';
import type { EnrolmentAddress, IdentityFacts, StoredIdentity } from '../credentials/identity-folder.ts';
import { publicKeyOf, requestFor } from '../certificates/keys.ts';
import type { KeyWithRequest } from '../certificates/keys.ts';
import { connectVerified, fetchRoot } from './enrolment-connection.ts';
import { EnrolmentError } from './enrolment-error.ts';
import { ANSWERS, exchange, readAnswer } from './enrolment-exchange.ts';
import type { Granted } from './enrolment-exchange.ts';
import { identityUri } from '../certificates/identity.ts';
import type { Identity } from '../certificates/identity.ts';
import { KeyFileError } from '../credentials/key-file.ts';
import type { Secret } from '../credentials/secret.ts';
import { signRequest } from './signed-request.ts';
import type { JoinToken } from './join-token.ts';
import { derOfPem } from '../certificates/pem.ts';
import { verifyCertificate } from '../certificates/verified-certificate.ts';

/** HTTP path for certificate renewal. */
export const RENEW_PATH = '/v1/renew';

/** The identity requested in a join. An agent's leaf cluster defaults to that of the token. */
export type JoinAs =
  | { readonly role: 'agent'; readonly leaf?: string; readonly name: string }
  | { readonly role: 'proxy'; readonly name: string };

export interface JoinOptions {
  /** The identity directory, created if missing. An existing identity is replaced only if the join succeeds. */
  readonly directory: string;
  /** Enrolment addresses, tried in order. */
  readonly addresses: readonly EnrolmentAddress[];
  readonly domain: string;
  readonly token: JoinToken;
  readonly as: JoinAs;
}

/** The new identity and, for a root proxy, the registry's gRPC port on the enrolment host. */
export interface Joined extends StoredIdentity {
  readonly registryPort: number | undefined;
}

/**
 * Exchanges a join token for an identity and stores it in the directory. Safe to retry: the key is reused, so the
 * registry repeats a lost response. Rejects with an EnrolmentError, or a KeyFileError if the directory is unusable.
 */
export async function joinByToken(options: JoinOptions): Promise<Joined> {
  const { directory, addresses, domain, token, as } = options;
  prepareIdentityFolder(directory);
  const made = requestFor(await nextKey(directory));
  const body = { secret: token.secret.reveal(), ...as, request: made.request };
  const granted = await inTurn(addresses, async (address) => {
    const ca = await fetchRoot(address, domain, { pins: token.pins, by: 'token' });
    return ask(address, domain, ca, '/v1/join', body);
  });
  const identity = checkedGrant(granted, made, domain);
  if (!isWhatWasAsked(identity, as)) throw unusable(`the certificate is for ${granted.identity}`);
  return { ...keepGranted(directory, addresses, granted, made), registryPort: granted.registryPort };
}

/** Sends a renewal request (JSON) to RenewalService over an existing connection. Rejects if there is none. */
export type StandingWay = (
  body: string,
) => Promise<{ readonly status: number; readonly body: string; readonly retryAfterS: number }>;

/**
 * Renews the identity in a directory with a new key. Safe to retry, even from another process, unless the error is
 * final; the identity then expires with its current certificate. Rejects like `joinByToken`.
 *
 * @param expected If set, rejects with a KeyFileError when the directory contains a different identity.
 * @param standing Tried before the addresses, whose listeners unauthenticated clients may overload.
 */
export async function renewIdentity(
  directory: string,
  addresses: readonly EnrolmentAddress[],
  expected?: Pick<IdentityFacts, 'identity' | 'domain'>,
  standing?: StandingWay,
): Promise<StoredIdentity> {
  const { stored, key } = await beginRenewal(directory);
  assertSame(directory, stored.facts, expected ?? stored.facts);
  const renewed = await requestRenewal(stored, key, addresses, standing);
  installIdentity(directory, renewed);
  return renewed;
}

/** Gets a certificate for `key` without touching the disk. Rejects with an EnrolmentError. */
export async function requestRenewal(
  { facts, material }: StoredIdentity,
  key: Secret<string>,
  addresses: readonly EnrolmentAddress[],
  standing?: StandingWay,
): Promise<StoredIdentity> {
  const made = requestFor(key);
  const body = { generation: facts.generation, ...signRequest(RENEW_PATH, material, made.request) };
  const granted =
    (standing === undefined ? undefined : await askStanding(standing, body)) ??
    (await inTurn(addresses, (address) => ask(address, facts.domain, material.ca, RENEW_PATH, body)));
  checkedGrant(granted, made, facts.domain);
  if (granted.identity !== facts.identity) throw unusable(`the certificate is for ${granted.identity}`);
  return identityOf(facts.enrol, granted, made);
}

/** Throws a KeyFileError if the directory now contains another identity. A running process never changes identity. */
export function assertSame(
  directory: string,
  found: Pick<IdentityFacts, 'identity' | 'domain'>,
  expected: Pick<IdentityFacts, 'identity' | 'domain'>,
): void {
  if (found.identity === expected.identity && found.domain === expected.domain) return;
  throw new KeyFileError(
    directory,
    `now holds ${found.identity}, but this process runs as ${expected.identity}; restart it, or restore the previous identity`,
  );
}

/** Returns the HTTP proxy to use for an address (host:port), if any. */
export type ProxyFor = (address: string) => HttpProxy | undefined;

/** Sends `text`, signed by the identity, to the addresses where it enrolled. Rejects with an EnrolmentError. */
export function askAs<Answer>(
  { facts: { domain, enrol }, material }: StoredIdentity,
  path: string,
  text: string,
  answer: z.ZodType<Answer>,
  proxyFor: ProxyFor,
): Promise<Answer> {
  const addresses = enrol.map((address) => ({ ...address, via: proxyFor(formatHostPort(address)) }));
  return inTurn(addresses, async (address) => {
    const socket = await connectVerified(address, domain, material.ca);
    return exchange(socket, path, `enrol.${domain}`, signRequest(path, material, text), answer);
  });
}

/** Tries each address in order until one succeeds or fails permanently. */
export async function inTurn<T>(
  addresses: readonly EnrolmentAddress[],
  attempt: (address: EnrolmentAddress) => Promise<T>,
): Promise<T> {
  let failure: unknown = new EnrolmentError('no enrolment address is configured', { stage: 'resolve' });
  for (const address of addresses) {
    try {
      return await attempt(address);
    } catch (error) {
      if (!(error instanceof EnrolmentError) || error.final) throw error;
      failure = error;
    }
  }
  throw failure;
}

/** Requests a renewal over an existing connection. Returns undefined on a retryable failure. */
async function askStanding(standing: StandingWay, body: object): Promise<Granted | undefined> {
  try {
    const { status, body: text, retryAfterS } = await standing(JSON.stringify(body));
    return readAnswer({ status, text, retryAfterMs: retryAfterS * 1_000 }, ANSWERS.granted);
  } catch (error) {
    if (error instanceof EnrolmentError && error.final) throw error;
    return undefined;
  }
}

async function ask(
  address: EnrolmentAddress,
  domain: string,
  ca: string,
  path: string,
  body: object,
): Promise<Granted> {
  const socket = await connectVerified(address, domain, ca);
  return exchange(socket, path, `enrol.${domain}`, body, ANSWERS.granted);
}

/** Validates an issued certificate before it replaces the stored one, and returns its identity. */
export function checkedGrant(granted: Granted, made: KeyWithRequest, domain: string): Identity {
  if (granted.domain !== domain) throw unusable(`it is for the domain ${JSON.stringify(granted.domain)}`);
  const [der] = derOfPem(granted.certificate);
  const verified = verifyCertificate(der, granted.trust, Date.now(), { domain, eku: 'client' });
  if (verified.kind === 'problem') throw unusable(verified.detail);
  if (!verified.publicKey.equals(publicKeyOf(made.key))) throw unusable('the certificate is for another key');
  if (identityUri(verified.identity, domain) !== `spiffe://${domain}/${granted.identity}`) {
    throw unusable('the certificate and the response name different identities');
  }
  return verified.identity;
}

function isWhatWasAsked(identity: Identity, as: JoinAs): boolean {
  switch (identity.kind) {
    case 'agent':
      return as.role === 'agent' && identity.agent === as.name && identity.leaf === (as.leaf ?? identity.leaf);
    case 'proxy':
      return as.role === 'proxy' && identity.proxy === as.name;
    case 'registry':
    case 'user':
      return false;
  }
}

function unusable(why: string): EnrolmentError {
  return new EnrolmentError(`invalid response from the registry: ${why}`, { stage: 'http' });
}

/** Installs a granted certificate as the directory's active identity. */
export function keepGranted(
  directory: string,
  enrol: readonly EnrolmentAddress[],
  granted: Granted,
  made: KeyWithRequest,
): StoredIdentity {
  const stored = identityOf(enrol, granted, made);
  installIdentity(directory, stored);
  return stored;
}

function identityOf(enrol: readonly EnrolmentAddress[], granted: Granted, made: KeyWithRequest): StoredIdentity {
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
    material: { ca: trust, cert: certificate, key: made.key.reveal() },
  };
}
