import { createHash, randomBytes } from 'node:crypto';
import { Secret } from '../credentials/secret.ts';
import type { EnrolmentAddress } from '../credentials/identity-folder.ts';
import { isDomain } from '../certificates/identity.ts';

/** What a person hands from the registry to a machine that joins; docs/reference/protocol.md, "Enrolment". */
export interface JoinToken {
  /** 32 random bytes in base64url: 43 characters. */
  readonly secret: Secret<string>;
  /** SHA-256 of the DER of each root that was trusted when the token was made, base64url; 1 to 4 of them. */
  readonly pins: readonly string[];
}

const PREFIX = 'xylem-join';
const PART = '[A-Za-z0-9_-]{43}';
const MAX_PINS = 4;
const TOKEN = new RegExp(`^${PREFIX}\\.(${PART})\\.(${PART}(?:,${PART}){0,${MAX_PINS - 1}})$`);
const SECRET_BYTES = 32;

/** A new token for the roots in force. Throws a RangeError unless there are 1 to 4. */
export function makeJoinToken(pins: readonly string[]): JoinToken {
  if (pins.length === 0 || pins.length > MAX_PINS) throw new RangeError(`a token carries 1 to ${MAX_PINS} pins`);
  return { secret: new Secret(randomBytes(SECRET_BYTES).toString('base64url')), pins };
}

/** The token's text, for the one time that it is shown. */
export function joinTokenText({ secret, pins }: JoinToken): Secret<string> {
  return new Secret(`${PREFIX}.${secret.reveal()}.${pins.join(',')}`);
}

/** Reads a token, or that of a join line; white space and quotes around it are ignored. undefined when it is none. */
export function parseJoinToken(text: string): JoinToken | undefined {
  const match = TOKEN.exec(withoutQuotes(text).trim().split('/', 1)[0] ?? '');
  if (match === null) return undefined;
  const [, secret = '', pins = ''] = match;
  return { secret: new Secret(secret), pins: pins.split(',') };
}

/** What is kept of a token: SHA-256 of the secret's characters, lower-case hex. */
export function joinTokenHash(secret: string): string {
  return createHash('sha256').update(secret, 'ascii').digest('hex');
}

/** The pin of a root certificate: SHA-256 of its DER, base64url. */
export function pinOf(der: Uint8Array): string {
  return createHash('sha256').update(der).digest('base64url');
}

/** What a person pastes on a machine that joins: a token, what it is for, and where it can be used. docs/reference/protocol.md, "Enrolment". */
export interface JoinLine {
  readonly token: JoinToken;
  readonly role: 'agent' | 'proxy';
  /** undefined: the registry was not told where agents connect. */
  readonly address: EnrolmentAddress | undefined;
  readonly domain: string;
}

const DEFAULT_DOMAIN = 'xylem.internal';
const LINE = /^([^/]+)\/(agent|proxy)(?:@([A-Za-z0-9._:-]+):(\d{1,5}))?(?:\/([a-z0-9.-]+))?$/;

/** One word that every shell passes on as it is: an IPv6 address stands without brackets. */
export function joinLineText({ token, role, address, domain }: JoinLine): Secret<string> {
  const at = address === undefined ? '' : `@${address.host}:${address.port}`;
  const within = domain === DEFAULT_DOMAIN ? '' : `/${domain}`;
  return new Secret(`${joinTokenText(token).reveal()}/${role}${at}${within}`);
}

/** Reads a line; quotes, and white space from a terminal that wrapped it, are ignored. undefined when it is none, or a part of one. */
export function parseJoinLine(text: string): JoinLine | undefined {
  const [, secret = '', role, host, digits, domain = DEFAULT_DOMAIN] =
    LINE.exec(withoutQuotes(text).replace(/\s+/g, '')) ?? [];
  const token = parseJoinToken(secret);
  if (token === undefined || !isRole(role) || !isDomain(domain)) return undefined;
  if (host === undefined) return { token, role, address: undefined, domain };
  const port = Number(digits);
  return port > 0 && port <= 65_535 ? { token, role, address: { host, port }, domain } : undefined;
}

/** cmd.exe echoes quotes, and chat programs make them typographic. No token contains one. */
function withoutQuotes(text: string): string {
  return text.replace(/["'`‘’‚“”„«»]/g, '');
}

function isRole(text: string | undefined): text is JoinLine['role'] {
  return text === 'agent' || text === 'proxy';
}
