import { verify } from 'node:crypto';
import type { KeyObject } from 'node:crypto';
import * as z from 'zod';
import { parseJson } from '@xylem/base';
import { BoundedMap } from '@xylem/base/bounded-map';
import { CLAIM_SCHEMAS } from './claims.ts';
import type { StatementTimes } from './claims.ts';
import { verifyRegistryKey } from './registry-key.ts';
import {
  CLOCK_TOLERANCE_MS,
  MAX_ACCESS_LIFETIME_MS,
  MAX_POLICY_LIFETIME_MS,
  MAX_SESSION_LIFETIME_MS,
  MAX_STATEMENT_CHARACTERS,
  STATEMENT_TYPE,
  UPGRADE_ORDER_LIFETIME_MS,
} from './types.ts';
import type {
  AccessToken,
  AddressStatement,
  LeafPolicy,
  MembershipStatement,
  MfaStatement,
  PlacementStatement,
  RefusedStatement,
  RevocationList,
  SessionStatement,
  SiteProxiesStatement,
  StatementKind,
  UpgradeOrderStatement,
  VerifiedStatement,
} from './types.ts';
import { trustedKeys } from '../certificates/verified-certificate.ts';

export interface VerifierOptions {
  readonly domain: string;
  /** Returns all currently trusted root certificates, as PEM. */
  readonly trust: () => string;
  /** Also accepts statements that a registry signed with its own certificate's key. Default false. */
  readonly hasExternalCa?: boolean;
  /** Returns the current Unix time in milliseconds. Defaults to Date.now. */
  readonly now?: () => number;
}

/** A parsed statement whose validity period has not been checked. */
interface Parsed<Content> {
  readonly frame: StatementTimes;
  readonly content: Content;
}

interface Signed<Content> extends Parsed<Content> {
  readonly root: string | undefined;
}

interface CachedStatement<Content> extends Signed<Content> {
  /** The trust bundle against which the signature was verified. */
  readonly trust: string;
}

interface Kind<Content> {
  readonly name: StatementKind;
  readonly maxLifetimeMs: number;
  readonly parse: (claims: unknown) => Parsed<Content> | undefined;
  /** Cache of verified statements by text. Undefined for kinds that are never presented twice. */
  readonly cache: BoundedMap<string, CachedStatement<Content>> | undefined;
}

function defineKind<Content>(
  name: StatementKind,
  schema: z.ZodType<Parsed<Content>>,
  maxLifetimeMs: number,
  cacheSize?: number,
): Kind<Content> {
  const cache: Kind<Content>['cache'] = cacheSize === undefined ? undefined : new BoundedMap(cacheSize);
  return { name, maxLifetimeMs, parse: (claims) => schema.safeParse(claims).data, cache };
}

/** Cache size for membership statements, of which there is one per registry and revision. */
const MAX_CACHED_MEMBERSHIPS = 128;
/** Cache size for access tokens. An evicted token is verified again on its next use. */
const MAX_TOKENS = 1_024;
const MS_PER_SECOND = 1_000;

/** Header, claims and signature (RFC 7515 7.1). */
const COMPACT_JWS = /^[\w-]+\.[\w-]+\.[\w-]*$/;

const header = z.strictObject({ alg: z.literal('ES256'), typ: z.string(), x5c: z.tuple([z.string()]).optional() });
const BAD_HEADER = 'its header must contain exactly alg (ES256) and typ';

/**
 * Verifies statements that registries sign: type, algorithm, signature by a trusted root, claims and validity period.
 * Failures are returned as results, never thrown.
 */
export class StatementVerifier {
  readonly #options: VerifierOptions;
  readonly #session = defineKind('session', CLAIM_SCHEMAS.session, MAX_SESSION_LIFETIME_MS);
  readonly #membership = defineKind(
    'membership',
    CLAIM_SCHEMAS.membership,
    MAX_ACCESS_LIFETIME_MS,
    MAX_CACHED_MEMBERSHIPS,
  );
  readonly #placement = defineKind(
    'placement',
    CLAIM_SCHEMAS.placement,
    MAX_ACCESS_LIFETIME_MS,
    MAX_CACHED_MEMBERSHIPS,
  );
  readonly #addresses = defineKind(
    'addresses',
    CLAIM_SCHEMAS.addresses,
    MAX_ACCESS_LIFETIME_MS,
    MAX_CACHED_MEMBERSHIPS,
  );
  readonly #siteProxies = defineKind('siteProxies', CLAIM_SCHEMAS.siteProxies, MAX_ACCESS_LIFETIME_MS);
  readonly #policy = defineKind('policy', CLAIM_SCHEMAS.policy, MAX_POLICY_LIFETIME_MS);
  readonly #revocations = defineKind('revocations', CLAIM_SCHEMAS.revocations, MAX_POLICY_LIFETIME_MS);
  readonly #access = defineKind('access', CLAIM_SCHEMAS.access, MAX_ACCESS_LIFETIME_MS, MAX_TOKENS);
  readonly #mfa = defineKind('mfa', CLAIM_SCHEMAS.mfa, MAX_ACCESS_LIFETIME_MS, MAX_TOKENS);
  readonly #upgrade = defineKind('upgrade', CLAIM_SCHEMAS.upgrade, UPGRADE_ORDER_LIFETIME_MS);

  constructor(options: VerifierOptions) {
    this.#options = options;
  }

  session(text: string): Promise<VerifiedStatement<SessionStatement> | RefusedStatement> {
    return this.#verify(this.#session, text);
  }

  mfa(text: string): Promise<VerifiedStatement<MfaStatement> | RefusedStatement> {
    return this.#verify(this.#mfa, text);
  }

  membership(text: string): Promise<VerifiedStatement<MembershipStatement> | RefusedStatement> {
    return this.#verify(this.#membership, text);
  }

  placement(text: string): Promise<VerifiedStatement<PlacementStatement> | RefusedStatement> {
    return this.#verify(this.#placement, text);
  }

  addresses(text: string): Promise<VerifiedStatement<AddressStatement> | RefusedStatement> {
    return this.#verify(this.#addresses, text);
  }

  /** The caller must check that the list is for its own site. */
  siteProxies(text: string): Promise<VerifiedStatement<SiteProxiesStatement> | RefusedStatement> {
    return this.#verify(this.#siteProxies, text);
  }

  /** Verifies an upgrade order. The caller must check that the order names this agent and the agent's current nonce. */
  upgradeOrder(text: string): Promise<VerifiedStatement<UpgradeOrderStatement> | RefusedStatement> {
    return this.#verify(this.#upgrade, text);
  }

  revocationList(text: string): Promise<VerifiedStatement<RevocationList> | RefusedStatement> {
    return this.#verify(this.#revocations, text);
  }

  leafPolicy(text: string): Promise<VerifiedStatement<LeafPolicy> | RefusedStatement> {
    return this.#verify(this.#policy, text);
  }

  /**
   * Verifies an access token. The caller must check that the user is not disabled, and must compare `issuedAtMs` with
   * the revocations.
   *
   * @param minLifetimeMs Accepts the token for this long after its issue, even if it has expired.
   */
  async accessToken(text: string, minLifetimeMs = 0): Promise<VerifiedStatement<AccessToken> | RefusedStatement> {
    const outcome = await this.#verify(this.#access, text, minLifetimeMs);
    if (outcome.kind === 'refused' || outcome.content.domain === this.#options.domain) return outcome;
    return refused('it is for another domain');
  }

  async #verify<Content>(
    kind: Kind<Content>,
    text: string,
    minLifetimeMs = 0,
  ): Promise<VerifiedStatement<Content> | RefusedStatement> {
    if (text === '') return refused('it is missing');
    if (text.length > MAX_STATEMENT_CHARACTERS) {
      return refused(`it is too long (${text.length} characters; the limit is ${MAX_STATEMENT_CHARACTERS})`);
    }
    const trust = this.#options.trust();
    const known = kind.cache?.get(text);
    const keysFor: SigningKeys = (x5c) => this.#keysFor(x5c, trust);
    const parsed = known?.trust === trust ? known : verifyJws(text, STATEMENT_TYPE[kind.name], keysFor, kind.parse);
    if (typeof parsed === 'string') return refused(parsed);
    if (parsed !== known) kind.cache?.set(text, { ...parsed, trust });
    const { iat, exp } = parsed.frame;
    const frame = { iat, exp: Math.max(exp, iat + minLifetimeMs / MS_PER_SECOND) };
    const flaw = checkValidityPeriod(frame, kind.maxLifetimeMs, (this.#options.now ?? Date.now)());
    return flaw === undefined ? verified(parsed) : flaw;
  }

  #keysFor(x5c: string | undefined, trust: string): ReturnType<SigningKeys> {
    const { domain, hasExternalCa = false, now = Date.now } = this.#options;
    if (x5c === undefined) return trustedKeys(trust);
    if (!hasExternalCa) return BAD_HEADER;
    const key = verifyRegistryKey(x5c, trust, domain, now());
    return typeof key === 'string' ? key : [{ key }];
  }
}

/** Returns the keys that may have signed a statement with this `x5c` header, or an error message if there are none. */
type SigningKeys = (x5c: string | undefined) => readonly { readonly key: KeyObject; readonly root?: string }[] | string;

/** Verifies the header and the ES256 signature (RFC 7518, 3.4). Returns the parsed claims or an error message. */
function verifyJws<Content>(
  text: string,
  type: string,
  keysFor: SigningKeys,
  parse: (claims: unknown) => Parsed<Content> | undefined,
): Signed<Content> | string {
  if (!COMPACT_JWS.test(text)) return 'it is not a compact JWS';
  const { data } = header.safeParse(decodeJson(text.slice(0, text.indexOf('.'))));
  if (data === undefined) return BAD_HEADER;
  if (data.typ !== type) return `it is not a ${type}`;
  const keys = keysFor(data.x5c?.[0]);
  if (typeof keys === 'string') return keys;
  const signer = keys.find(({ key }) => isStatementSignedBy(text, key));
  if (signer === undefined) return 'it is not signed by a trusted root CA';
  const parsed = parse(decodeJson(text.slice(text.indexOf('.') + 1, text.lastIndexOf('.'))));
  return parsed === undefined ? 'its JWT claims are invalid' : { ...parsed, root: signer.root };
}

/** Checks only the signature of a statement, and neither its type nor its claims. */
export function isStatementSignedBy(text: string, key: KeyObject): boolean {
  const end = text.lastIndexOf('.');
  const [signingInput, signature] = [Buffer.from(text.slice(0, end)), Buffer.from(text.slice(end + 1), 'base64url')];
  return verify('sha256', signingInput, { key, dsaEncoding: 'ieee-p1363' }, signature);
}

const publicationClaims = z.object({ jti: z.string(), only: z.string().optional() });

/** Returns the login ID in a session statement for a published target, without checking the signature. */
export function readUnverifiedPublicationLogin(text: string): string | undefined {
  const { data } = publicationClaims.safeParse(decodeJson(text.split('.', 2)[1] ?? ''));
  // The sign-in to an app is also restricted to one target once its login has expired.
  return data?.only !== undefined && data.jti.startsWith('published ') ? data.jti : undefined;
}

/** Returns the current and earlier addresses in an address statement, without checking the signature. */
export function readUnverifiedAddresses(text: string): readonly string[] {
  const { data } = CLAIM_SCHEMAS.addresses.safeParse(decodeJson(text.split('.', 2)[1] ?? ''));
  return data === undefined ? [] : [...data.content.current, ...data.content.earlier];
}

/** Decodes base64url JSON. Returns undefined if it is malformed. */
function decodeJson(part: string): unknown {
  return parseJson(Buffer.from(part, 'base64url').toString('utf8'));
}

function checkValidityPeriod(
  { iat, exp }: StatementTimes,
  maxLifetimeMs: number,
  nowMs: number,
): RefusedStatement | undefined {
  const untimely = (detail: string): RefusedStatement => ({ ...refused(detail), isUntimely: true });
  const aheadMs = iat * MS_PER_SECOND - nowMs;
  if (aheadMs > CLOCK_TOLERANCE_MS)
    return untimely(`it was issued ${seconds(aheadMs)} s in the future; check both clocks`);
  if (exp <= iat || (exp - iat) * MS_PER_SECOND > maxLifetimeMs)
    return refused('its lifetime is outside the allowed range');
  const lateMs = nowMs - exp * MS_PER_SECOND;
  return lateMs > CLOCK_TOLERANCE_MS
    ? untimely(`it expired ${seconds(lateMs)} s ago; if it was just issued, check both clocks`)
    : undefined;
}

function verified<Content>({ frame, content, root }: Signed<Content>): VerifiedStatement<Content> {
  return {
    kind: 'verified',
    content,
    root,
    issuedAtMs: frame.iat * MS_PER_SECOND,
    expiresAtMs: frame.exp * MS_PER_SECOND,
  };
}

function seconds(ms: number): number {
  return Math.round(ms / MS_PER_SECOND);
}

function refused(detail: string): RefusedStatement {
  return { kind: 'refused', detail };
}
