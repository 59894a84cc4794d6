import { createHash, randomBytes } from 'node:crypto';
import { Secret } from './secret.ts';
import type { EnrolmentAddress } from './identity-directory.ts';
import { isDomain } from '../certificates/identity.ts';

/** The credential that lets a machine join (docs/reference/protocol.md, "Enrolment"). */
export interface JoinToken {
  /** 32 random bytes in base64url: 43 characters. */
  readonly secret: Secret<string>;
  /**
   * The base64url SHA-256 hashes of the 1 to 4 root certificates (DER) that were trusted when the token was created.
   */
  readonly pins: readonly string[];
}

/**
 * A marker file in the identity directory. It is created when a join starts, and removed once the configuration has
 * been updated for the new identity. The first line is a digest of the token and the requested name and key. The second
 * line is the previous site, and the remaining lines name the previous root CAs.
 */
export const UNFINISHED_JOIN_FILE = 'join-unfinished';

const PREFIX = 'xylem-join';
const PART = '[A-Za-z0-9_-]{43}';
const MAX_PINS = 4;
const TOKEN = new RegExp(`^${PREFIX}\\.(${PART})\\.(${PART}(?:,${PART}){0,${MAX_PINS - 1}})$`);
const SECRET_BYTES = 32;

/** Generates a token with the given root CA pins. Throws a RangeError unless there are 1 to 4. */
export function generateJoinToken(pins: readonly string[]): JoinToken {
  if (pins.length === 0 || pins.length > MAX_PINS)
    throw new RangeError(`a join token must contain 1 to ${MAX_PINS} CA fingerprints (pins)`);
  return { secret: new Secret(randomBytes(SECRET_BYTES).toString('base64url')), pins };
}

/** Serializes a token. The result is displayed once and never stored. */
export function formatJoinToken({ secret, pins }: JoinToken): Secret<string> {
  return new Secret(`${PREFIX}.${secret.reveal()}.${pins.join(',')}`);
}

/** Parses a token, ignoring whitespace, quotes and any role and address suffix. Returns undefined if it is invalid. */
export function parseJoinToken(text: string): JoinToken | undefined {
  const match = TOKEN.exec(withoutQuotes(text).trim().split('/', 1)[0] ?? '');
  if (match === null) return undefined;
  const [, secret = '', pins = ''] = match;
  return { secret: new Secret(secret), pins: pins.split(',') };
}

/** Returns the hash under which a token is stored: SHA-256 of the secret, in lower-case hex. */
export function joinTokenHash(secret: string): string {
  return createHash('sha256').update(secret, 'ascii').digest('hex');
}

/** Returns the pin of a root certificate: SHA-256 of its DER, in base64url. */
export function computeRootPin(der: Uint8Array): string {
  return createHash('sha256').update(der).digest('base64url');
}

/** A join token as users paste it, with its role, enrolment address and domain. */
export interface FullJoinToken {
  readonly token: JoinToken;
  readonly role: 'agent' | 'proxy';
  /** Set if the root proxy will be bound to a site. It then joins at the public address, as an agent does. */
  readonly isSiteProxy?: boolean;
  /** Undefined if the registry has no public address configured. */
  readonly address: EnrolmentAddress | undefined;
  readonly domain: string;
}

const DEFAULT_DOMAIN = 'xylem.internal';
const LINE = /^([^/]+)\/(agent|proxy|site-proxy)(?:@([A-Za-z0-9._:-]+):(\d{1,5}))?(?:\/([a-z0-9.-]+))?$/;

/** Serializes a full join token as one word that needs no shell quoting. IPv6 addresses therefore have no brackets. */
export function formatFullJoinToken({ token, role, isSiteProxy, address, domain }: FullJoinToken): Secret<string> {
  const at = address === undefined ? '' : `@${address.host}:${address.port}`;
  const within = domain === DEFAULT_DOMAIN ? '' : `/${domain}`;
  return new Secret(`${formatJoinToken(token).reveal()}/${isSiteProxy === true ? 'site-proxy' : role}${at}${within}`);
}

/** Parses a full join token, ignoring quotes and line wrapping. Returns undefined if it is invalid or incomplete. */
export function parseFullJoinToken(text: string): FullJoinToken | undefined {
  const [, secret = '', word, host, digits, domain = DEFAULT_DOMAIN] =
    LINE.exec(withoutQuotes(text).replace(/\s+/g, '')) ?? [];
  const token = parseJoinToken(secret);
  if (token === undefined || !isDomain(domain)) return undefined;
  const role = word === 'agent' ? 'agent' : 'proxy';
  const line = { token, role, domain, ...(word === 'site-proxy' && { isSiteProxy: true }) } as const;
  if (host === undefined) return { ...line, address: undefined };
  const port = Number(digits);
  return port > 0 && port <= 65_535 ? { ...line, address: { host, port } } : undefined;
}

/** Removes quotes, which are never part of a token. `echo` in cmd.exe keeps quotes, and chat apps make them curly. */
function withoutQuotes(text: string): string {
  return text.replace(/["'`‘’‚“”„«»]/g, '');
}
