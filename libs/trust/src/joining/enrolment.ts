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

/** Where the holder of a certificate asks for the next one. */
export const RENEW_PATH = '/v1/renew';

/** Who somebody wants to be. The leaf cluster of an agent is the token's where it is not given. */
export type JoinAs =
  | { readonly role: 'agent'; readonly leaf?: string; readonly name: string }
  | { readonly role: 'proxy'; readonly name: string };

export interface JoinOptions {
  /** Made when missing. What it holds of an earlier join is replaced when the new one succeeds. */
  readonly directory: string;
  /** Tried in turn. */
  readonly addresses: readonly EnrolmentAddress[];
  readonly domain: string;
  readonly token: JoinToken;
  readonly as: JoinAs;
}

/** An identity, and for a root proxy the port of the registry's service on the host where it joined. */
export interface Joined extends StoredIdentity {
  readonly registryPort: number | undefined;
}

/**
 * Exchanges a join token for an identity and keeps it in the folder. May be repeated after a failure: the key stays the same, so that an
 * answer that was lost is given again. Rejects with an EnrolmentError, or a KeyFileError when the folder cannot be used.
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

/** Hands a renewal (JSON) to a registry over a connection that stands, as RenewalService says. Rejects where there is none. */
export type StandingWay = (
  body: string,
) => Promise<{ readonly status: number; readonly body: string; readonly retryAfterS: number }>;

/**
 * Renews the identity in a folder with a new key. Safe to repeat after any failure that is not final, by another process, too. Rejects
 * as `joinByToken`; a final error means that the identity ends with its present certificate.
 *
 * @param expected Whose it has to be; a KeyFileError otherwise. Default: whoever joined with the folder.
 * @param standing Tried before the addresses, where strangers may be in the way.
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

/** Throws a KeyFileError when the folder holds another identity than before: whoever runs as that one goes on as it. */
export function assertSame(
  directory: string,
  found: Pick<IdentityFacts, 'identity' | 'domain'>,
  expected: Pick<IdentityFacts, 'identity' | 'domain'>,
): void {
  if (found.identity === expected.identity && found.domain === expected.domain) return;
  throw new KeyFileError(
    directory,
    `now holds ${found.identity}, this process is ${expected.identity}; restart it, or put that back`,
  );
}

/** The HTTP proxy on the way to an address (host:port), if there is one. */
export type ProxyFor = (address: string) => HttpProxy | undefined;

/** Asks a registry for something in the name of an identity, where that was given. `text` is signed. Rejects with an EnrolmentError. */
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

/** The first answer counts; where there is none, or one that may be another elsewhere, the next address is tried. */
export async function inTurn<T>(
  addresses: readonly EnrolmentAddress[],
  attempt: (address: EnrolmentAddress) => Promise<T>,
): Promise<T> {
  let failure: unknown = new EnrolmentError('no address to enrol at', { stage: 'resolve' });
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

/** undefined: no answer that counts; another way may bring one. */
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

/** A registry that gives out what cannot work is noticed before anything is replaced by it. */
export function checkedGrant(granted: Granted, made: KeyWithRequest, domain: string): Identity {
  if (granted.domain !== domain) throw unusable(`it is of the domain ${JSON.stringify(granted.domain)}`);
  const [der] = derOfPem(granted.certificate);
  const verified = verifyCertificate(der, granted.trust, Date.now(), { domain, eku: 'client' });
  if (verified.kind === 'problem') throw unusable(verified.detail);
  if (!verified.publicKey.equals(publicKeyOf(made.key))) throw unusable('the certificate is for another key');
  if (identityUri(verified.identity, domain) !== `spiffe://${domain}/${granted.identity}`) {
    throw unusable('certificate and answer name different identities');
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
  return new EnrolmentError(`the registry's answer cannot be used: ${why}`, { stage: 'http' });
}

/** Puts what was granted in force in the folder. */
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
