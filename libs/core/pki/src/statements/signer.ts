import { sign } from 'node:crypto';
import type { KeyObject } from 'node:crypto';
import { CLAIM_ENCODERS } from './claims.ts';
import type { StatementKey } from './registry-key.ts';
import {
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
  LeafPolicyForm,
  MembershipStatement,
  MfaStatement,
  PlacementStatement,
  RevocationList,
  SessionStatement,
  SiteProxiesStatement,
  StatementKind,
  UpgradeOrderStatement,
} from './types.ts';

export interface SignerOptions {
  /** Returns the current signing key, which changes when the root is rotated. */
  readonly issuer: () => StatementKey;
  /** Returns the current Unix time in milliseconds. Defaults to Date.now. */
  readonly now?: () => number;
}

/** A statement could not be signed. The message is one line, suitable for logs. */
export class StatementError extends Error {
  constructor(message: string) {
    super(message);
    this.name = 'StatementError';
  }
}

const MS_PER_SECOND = 1_000;

/**
 * Signs statements (JWTs) with the registry's signing key. Methods throw a StatementError on failure. Signing is
 * synchronous (about 0.1 ms), so that messages that carry statements stay in order.
 */
export class StatementSigner {
  readonly #options: SignerOptions;

  constructor(options: SignerOptions) {
    this.#options = options;
  }

  /** @param lifetimeMs At most 15 minutes. */
  session(session: SessionStatement, lifetimeMs: number): string {
    return this.#sign('session', CLAIM_ENCODERS.session(session), checkLifetime(lifetimeMs, MAX_SESSION_LIFETIME_MS));
  }

  /**
   * @param lifetimeMs At most 30 days.
   * @param issuedAtMs Issue time in Unix milliseconds. Defaults to now.
   */
  accessToken(token: AccessToken, lifetimeMs: number, issuedAtMs?: number): string {
    return this.#sign(
      'access',
      CLAIM_ENCODERS.access(token),
      checkLifetime(lifetimeMs, MAX_ACCESS_LIFETIME_MS),
      issuedAtMs,
    );
  }

  /**
   * Signs a second-factor statement. It needs no short expiry, because each rule limits the age of the verification and
   * the statement is valid only together with its login.
   */
  mfa(statement: MfaStatement): string {
    return this.#sign('mfa', CLAIM_ENCODERS.mfa(statement), MAX_ACCESS_LIFETIME_MS);
  }

  /** @param lifetimeMs At most 30 days. */
  membership(statement: MembershipStatement, lifetimeMs: number): string {
    return this.#sign(
      'membership',
      CLAIM_ENCODERS.membership(statement),
      checkLifetime(lifetimeMs, MAX_ACCESS_LIFETIME_MS),
    );
  }

  placement(statement: PlacementStatement, lifetimeMs: number): string {
    return this.#sign(
      'placement',
      CLAIM_ENCODERS.placement(statement),
      checkLifetime(lifetimeMs, MAX_ACCESS_LIFETIME_MS),
    );
  }

  siteProxies(statement: SiteProxiesStatement, lifetimeMs: number): string {
    return this.#sign(
      'siteProxies',
      CLAIM_ENCODERS.siteProxies(statement),
      checkLifetime(lifetimeMs, MAX_ACCESS_LIFETIME_MS),
    );
  }

  /** @param lifetimeMs At most 15 minutes. */
  leafPolicy(policy: LeafPolicy, lifetimeMs: number, form: LeafPolicyForm = 'current'): string {
    return this.#sign('policy', CLAIM_ENCODERS.policy(policy, form), checkLifetime(lifetimeMs, MAX_POLICY_LIFETIME_MS));
  }

  /** @param lifetimeMs At most 15 minutes. */
  revocationList(list: RevocationList, lifetimeMs: number): string {
    return this.#sign(
      'revocations',
      CLAIM_ENCODERS.revocations(list),
      checkLifetime(lifetimeMs, MAX_POLICY_LIFETIME_MS),
    );
  }

  addresses(statement: AddressStatement): string {
    return this.#sign('addresses', statement, MAX_ACCESS_LIFETIME_MS);
  }

  upgradeOrder(order: UpgradeOrderStatement): string {
    return this.#sign('upgrade', order, UPGRADE_ORDER_LIFETIME_MS);
  }

  #sign(kind: StatementKind, claims: object, lifetimeMs: number, nowMs = (this.#options.now ?? Date.now)()): string {
    const iat = Math.floor(nowMs / MS_PER_SECOND);
    const exp = iat + Math.max(1, Math.floor(lifetimeMs / MS_PER_SECOND));
    const { signingKey, x5c } = this.#options.issuer();
    const header = { alg: 'ES256', typ: STATEMENT_TYPE[kind], ...(x5c && { x5c }) };
    const text = compactJws(header, { iat, exp, ...claims }, signingKey);
    if (text.length <= MAX_STATEMENT_CHARACTERS) return text;
    throw new StatementError(
      `the ${STATEMENT_TYPE[kind]} statement has ${text.length} characters, but the limit is ${MAX_STATEMENT_CHARACTERS}; use groups and patterns to make the policy shorter`,
    );
  }
}

function checkLifetime(lifetimeMs: number, maxMs: number): number {
  if (lifetimeMs > 0 && lifetimeMs <= maxMs) return lifetimeMs;
  throw new StatementError(`the requested token lifetime of ${lifetimeMs} ms is not between 1 and ${maxMs} ms`);
}

/** Signs a compact JWS with ES256 (RFC 7515; RFC 7518, 3.4). The key must be P-256. */
function compactJws(header: object, claims: object, key: KeyObject): string {
  const signed = `${base64url(header)}.${base64url(claims)}`;
  const signature = sign('sha256', Buffer.from(signed), { key, dsaEncoding: 'ieee-p1363' });
  return `${signed}.${signature.toString('base64url')}`;
}

function base64url(part: object): string {
  return Buffer.from(JSON.stringify(part)).toString('base64url');
}
