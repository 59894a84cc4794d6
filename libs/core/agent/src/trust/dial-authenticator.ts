import { createPublicKey } from 'node:crypto';
import type { KeyObject } from 'node:crypto';
import { publicationLoginId } from '@xylem/api';
import { CountQuota, formatTarget } from '@xylem/base';
import { BoundedMap } from '@xylem/base/bounded-map';
import type { Delegation } from '@xylem/base';
import {
  CLOCK_TOLERANCE_MS,
  verifyDialSignature,
  isUnsigned,
  VerifiedCertificateCache,
  DIAL_SIGNATURE_TTL_MS,
} from '@xylem/pki/statements';
import type { MfaStatement, StatementVerifier, SignedDialFields, VerifiedStatement } from '@xylem/pki/statements';
import {
  REVOCATION_FLOOR,
  describeIdentity,
  keyFingerprint,
  loginId,
  delegationRevocationName,
  isLogin,
} from '@xylem/pki';
import type { SignedLogin } from '@xylem/pki/signers';
import { readEndorsement } from '@xylem/pki/signers';
import type { DenialReason } from '@xylem/policy';
import type { carry } from '@xylem/wire';
import type { LeafPolicyCache } from './leaf-policy.ts';

export interface DialAuthenticatorOptions {
  readonly domain: string;
  readonly leaf: string;
  /** Returns the currently trusted CA certificates as PEM. */
  readonly trust: () => string;
  readonly verifier: Pick<StatementVerifier, 'session' | 'mfa'>;
  readonly policy: LeafPolicyCache;
}

/** The login on whose behalf a dial is made. */
export interface DialRequester {
  readonly kind: 'requester';
  readonly user: string;
  /** How the user authenticated: `certificate`, or `login <ID>` for a session at a root proxy. */
  readonly by: string;
  /** Login ID. */
  readonly login: string;
  /** The user and, for a session, the root proxy that acts for the user. Only the same owner may resume a connection. */
  readonly owner: string;
  /** The root proxy that holds the user's session. Dials on that root proxy's own lanes need no signature. */
  readonly proxy?: string;
  /**
   * The identities that the credential depends on, with their issue times. The credential is rejected if any of them
   * was revoked after its issue time. They include the root CAs that signed it.
   */
  readonly issued: readonly (readonly [identity: string, atMs: number])[];
  /** If set, the credential is restricted to this target: a publication, or an app that outlasts the login. */
  readonly only?: string | undefined;
  readonly delegation?: Delegation | undefined;
  /** When the login last presented a second factor, in Unix milliseconds, or 0. */
  readonly mfaAtMs: number;
  /**
   * The login's SSH signature, for the site's lock. Set only on a sealed lane, because a root proxy could hijack any
   * other stream.
   */
  readonly signed?: (SignedLogin & { readonly presentedAtMs: number }) | undefined;
}

/** Who made a dial, for the site's log. */
export type DialActor = Pick<DialRequester, 'user' | 'login' | 'delegation' | 'signed'>;

export interface DialRefusal {
  readonly kind: 'refused';
  readonly cause: DialDenialCause;
  readonly detail: string;
  /** Undefined if no user was authenticated, in which case the audit log names the root proxy. */
  readonly user: string | undefined;
  readonly requester?: DialActor;
  /** Set if the cause is `policy` or `owner`. */
  readonly reason?: DenialReason;
}

/**
 * Reason for rejecting a dial. The less obvious values are:
 *
 * - `unasked`: the dial has no user credential or no signature.
 * - `invalid`: the credential or signature fails verification, or is for a different dial.
 * - `full`: the replay cache is full.
 * - `no-policy`: the agent has no unexpired policy signed by a registry.
 * - `owner`: the site is closed, or the node is locked.
 * - `stale`: the credential is authentic but too old or too new by the agent's clock. A paused agent or clock skew can
 *   cause this even with an honest root proxy.
 */
export type DialDenialCause = (typeof DIAL_DENIAL_CAUSES)[number] | 'stale';
export const DIAL_DENIAL_CAUSES = [
  'unasked',
  'invalid',
  'revoked',
  'replay',
  'full',
  'no-policy',
  'policy',
  'owner',
] as const;

/** A dial to be authenticated. */
export interface RequestedDial {
  readonly userRequest: carry.UserRequest | undefined;
  /** The root proxy at the other end of the lane. */
  readonly proxy: string;
  readonly node: string;
  /** Resolved target port, never 0. */
  readonly port: number;
  /**
   * Whether the dial is on an open sealed lane. It then needs no signature, because the caller took the user's
   * certificate from the lane's TLS session.
   */
  readonly isOnSealedLane?: boolean | undefined;
  /** Set if the dial resumes an existing connection. */
  readonly resumes?: SignedDialFields['resumes'];
}

/** The credential that was presented with a dial. */
interface AuthenticatedUser extends Omit<DialRequester, 'mfaAtMs'> {
  /** Public key that verifies the user's dial signatures. */
  readonly key: KeyObject;
  /** Undefined for a session. */
  readonly certificate?: Pick<SignedLogin, 'root' | 'notAfterMs'>;
}

interface KnownSession {
  readonly requester: AuthenticatedUser;
  /** Cache expiry on the monotonic clock. */
  readonly until: number;
}

/** Whether the dial is for an anonymous visitor of a publication, and not for the user who published it. */
export function isVisitor({ login }: Partial<Pick<DialRequester, 'login'>>): boolean {
  return login?.startsWith(publicationLoginId('')) === true;
}

export const DELEGATION_EXPIRED = 'the delegated login has expired';
/** Size limit of the certificate cache and of the session cache. Each entry takes milliseconds to verify. */
const MAX_USERS = 1_024;
/**
 * Maximum length of a login's signature, which each connection keeps in memory. An SSH certificate with two 8,192-bit
 * RSA keys fits.
 */
const MAX_SIGNATURE_CHARACTERS = 8_192;
/** Interval at which cached sessions are verified again, to detect an expired registry certificate or a removed CA. */
const RECHECK_MS = 60_000;

/**
 * Verifies that a user requested each dial. The check works without contacting a registry and does not trust root
 * proxies. A root proxy can sign only for users who have a session with it.
 */
export class DialAuthenticator {
  readonly seen: DialReplayCache;
  readonly #options: DialAuthenticatorOptions;
  readonly #certificates: VerifiedCertificateCache;
  readonly #sessions = new BoundedMap<string, KnownSession>(MAX_USERS);

  constructor(options: DialAuthenticatorOptions) {
    this.#options = options;
    this.seen = new DialReplayCache({ now: () => performance.now(), wallNow: () => Date.now() });
    this.#certificates = new VerifiedCertificateCache({ domain: options.domain, eku: 'client' }, MAX_USERS);
  }

  /** Never rejects. */
  async check(dial: RequestedDial): Promise<DialRequester | DialRefusal> {
    const requester = await this.#authenticate(dial.userRequest);
    if (requester.kind === 'refused') return requester;
    const verdict = await this.#checkDial(dial, requester);
    return verdict.kind === 'refused' && verdict.user !== undefined ? { ...verdict, requester } : verdict;
  }

  async #checkDial(
    { userRequest, proxy, node, port, resumes, isOnSealedLane = false }: RequestedDial,
    requester: AuthenticatedUser,
  ): Promise<DialRequester | DialRefusal> {
    const { leaf, policy } = this.#options;
    const { user } = requester;
    const wanted = { user, leaf, node, port, resumes };
    const failure = isOnSealedLane ? undefined : this.#checkSignature(userRequest?.signature, requester, proxy, wanted);
    if (failure !== undefined) return failure;
    // The agent attests a host key for the port in `signature`, so that port must be the dialled port. The signature is
    // not verified on a sealed lane, or on the lane of the root proxy that holds the session.
    const { port: requested = 0 } = userRequest?.signature ?? {};
    if (requested !== 0 && requested !== port)
      return refused('invalid', "the dial's target and its signature name two different ports", user);
    if (requester.only !== undefined && requester.only !== formatTarget(wanted))
      return refused('invalid', `the session is restricted to the published target ${requester.only}`);
    if (policy.currentTimeMs() >= (requester.delegation?.untilMs ?? Infinity))
      return refused('revoked', DELEGATION_EXPIRED, user);
    const proof = await this.#verifyMfaProof(userRequest?.mfaProof, requester);
    const issued = [...requester.issued, ...dependOn(proof?.root)];
    const revoked = policy.findRevocation(issued);
    if (revoked !== undefined) return refused('revoked', revoked, user);
    const signed = isOnSealedLane ? describeSignedLogin(requester, userRequest) : undefined;
    return { ...requester, issued, mfaAtMs: proof?.content.verifiedAtMs ?? 0, ...(signed && { signed }) };
  }

  /** Returns the proof of the login's last second-factor verification, if a registry signed it for this login and key. */
  async #verifyMfaProof(
    text: string | undefined,
    { user, login, key }: AuthenticatedUser,
  ): Promise<VerifiedStatement<MfaStatement> | undefined> {
    if (text === undefined) return undefined;
    const verdict = await this.#options.verifier.mfa(text);
    if (verdict.kind === 'refused') return undefined;
    const proof = verdict.content;
    return proof.user === user && proof.login === login && proof.key === keyFingerprint(key) ? verdict : undefined;
  }

  async #authenticate(request: carry.UserRequest | undefined): Promise<AuthenticatedUser | DialRefusal> {
    switch (request?.who?.$case) {
      case 'certificate':
        return this.#certificate(request.who.value.certificates);
      case 'session':
        return this.#session(request.who.value);
      default:
        return refused('unasked', 'the root proxy sent no user credential with this dial');
    }
  }

  #certificate([der]: readonly Uint8Array[]): AuthenticatedUser | DialRefusal {
    const verified = this.#certificates.verify(der, this.#options.trust(), Date.now());
    if (verified.kind === 'problem')
      return refused(verified.isUntimely ? 'stale' : 'invalid', `invalid user certificate: ${verified.detail}`);
    const { identity, publicKey: key, issuedAtMs, notAfterMs, root = '' } = verified;
    if (!isLogin(identity)) {
      return refused('invalid', `the certificate belongs to ${describeIdentity(identity)}; only users can dial`);
    }
    const { user, delegation } = identity;
    if (this.#options.policy.findRevocation([[REVOCATION_FLOOR, issuedAtMs]]) !== undefined)
      return refused('revoked', 'too many logins were revoked since yours began; run xylem login again');
    const own = `user/${user}`;
    const login = loginId(user, issuedAtMs);
    const delegated = delegation && delegationRevocationName(user, delegation.id);
    const issued = [[own, issuedAtMs] as const, ...dependOn(delegated), ...dependOn(verified.root)];
    return {
      kind: 'requester',
      user,
      login,
      by: 'certificate',
      owner: delegated ?? own,
      ...(delegation && { delegation }),
      key,
      issued,
      certificate: { root, notAfterMs },
    };
  }

  async #session(text: string): Promise<AuthenticatedUser | DialRefusal> {
    const known = this.#sessions.get(text);
    if (known !== undefined && performance.now() < known.until) return known.requester;
    const verdict = await this.#options.verifier.session(text);
    if (verdict.kind === 'refused')
      return refused(verdict.isUntimely ? 'stale' : 'invalid', `invalid user session: ${verdict.detail}`);
    const { user, proxy, login, loginAtMs, key, only } = verdict.content;
    const publicKey = parsePublicKey(key);
    if (publicKey === undefined) return refused('invalid', 'invalid user session: its public key is malformed');
    const requester: AuthenticatedUser = {
      kind: 'requester',
      user,
      login,
      by: `login ${login}`,
      owner: `user/${user} at proxy/${proxy}`,
      key: publicKey,
      proxy,
      only,
      issued: [[`user/${user}`, loginAtMs], [`proxy/${proxy}`, verdict.issuedAtMs], ...dependOn(verdict.root)],
    };
    const leftMs = verdict.expiresAtMs + CLOCK_TOLERANCE_MS - Date.now();
    this.#sessions.set(text, { requester, until: performance.now() + Math.min(RECHECK_MS, leftMs) });
    return requester;
  }

  #checkSignature(
    signature: carry.DialSignature | undefined,
    requester: AuthenticatedUser,
    proxy: string,
    wanted: SignedDialFields,
  ): DialRefusal | undefined {
    if (signature === undefined) return refused('unasked', 'the dial has no user signature');
    if (isUnsigned(signature) && requester.proxy === proxy) return undefined;
    if (!verifyDialSignature(signature, requester.key, wanted))
      return refused('invalid', "the user's signature does not match this dial");
    // Clients of a published port have a separate replay cache quota from the user who published the port.
    const sender = `${requester.user} ${requester.only ?? ''}`;
    switch (this.seen.take(signature.nonce.toString('latin1'), Number(signature.signedAtMs), sender)) {
      case 'new':
        return undefined;
      case 'stale':
        return refused(
          'stale',
          "the dial's signature is too old or too new for the agent's clock: the agent was paused, or clocks differ; run: xylem doctor",
          requester.user,
        );
      case 'replay':
        return refused('replay', 'replayed dial: its nonce was already used');
      case 'full':
        return refused('full', "too many dials: the agent's replay cache is full; try again later");
    }
  }
}

function describeSignedLogin(
  { user, key, certificate, delegation }: AuthenticatedUser,
  request: carry.UserRequest | undefined,
): DialRequester['signed'] {
  const { loginSignature: signature = '', who } = request ?? {};
  const [der] = who?.$case === 'certificate' ? who.value.certificates : [];
  if (!certificate || !der || signature === '' || signature.length > MAX_SIGNATURE_CHARACTERS) return undefined;
  const own = { ...certificate, user, key: keyFingerprint(key), signature, presentedAtMs: Date.now() };
  if (delegation === undefined) return own;
  const parent = readEndorsement(der, signature);
  return parent && delegation.untilMs <= parent.notAfterMs ? { ...own, ...parent } : undefined;
}

function dependOn(revocationName: string | undefined): DialRequester['issued'] {
  return revocationName === undefined ? [] : [[revocationName, 0]];
}

function parsePublicKey(der: Buffer): KeyObject | undefined {
  try {
    const key = createPublicKey({ key: der, format: 'der', type: 'spki' });
    return key.asymmetricKeyDetails?.namedCurve === 'prime256v1' ? key : undefined;
  } catch {
    return undefined;
  }
}

function refused(cause: DialDenialCause, detail: string, user?: string): DialRefusal {
  return { kind: 'refused', cause, detail, user };
}

type Freshness = 'new' | 'replay' | 'stale' | 'full';

interface Clocks {
  /** Returns monotonic time in milliseconds. */
  readonly now: () => number;
  /** Returns Unix time in milliseconds. */
  readonly wallNow: () => number;
}

interface Seen {
  readonly at: number;
  readonly signedAtMs: number;
  readonly sender: string;
}

/** The used nonces, for the agent's next process. */
export interface ReplayCacheSnapshot {
  readonly floorMs: number;
  readonly seen: readonly (readonly [nonce: string, signedAtMs: number, sender: string])[];
}

/** How long a nonce is stored: the signature's lifetime plus the clock tolerance in both directions. */
const KEEP_MS = DIAL_SIGNATURE_TTL_MS + 2 * CLOCK_TOLERANCE_MS;
/** Cache size, enough for the 3,000 dials per second that a root proxy allows a leaf cluster by default. */
const MAX_SEEN = 524_288;
/** Minimum interval between evictions. An eviction is costly because it also scans the slots of deleted entries. */
const EVICTION_INTERVAL_MS = 1_000;

/** Prevents replay by accepting each signed dial only once, and only shortly after it was signed. */
export class DialReplayCache {
  readonly #clocks: Clocks;
  readonly #limit: number;
  /** Accepted dials, keyed by nonce, oldest first. */
  readonly #seen = new Map<string, Seen>();
  /** Latest signing time of any evicted nonce. Older dials are rejected even if the agent's clock is set back. */
  #floorMs = 0;
  /**
   * Number of stored nonces per sender. A sender may fill at most half of the cache, so that it cannot block others.
   */
  readonly #shares: CountQuota;
  #evictedAt = -Infinity;

  /** @param limit Maximum number of nonces to store. */
  constructor(clocks: Clocks, limit = MAX_SEEN) {
    this.#clocks = clocks;
    this.#limit = limit;
    this.#shares = new CountQuota(Math.ceil(limit / 2));
  }

  /** Records the nonce of a verified signature. The dial may proceed only if the result is `new`. */
  take(nonce: string, signedAtMs: number, sender: string): Freshness {
    const at = this.#clocks.now();
    this.#forget(at);
    if (this.#seen.has(nonce)) return 'replay';
    const ageMs = this.#clocks.wallNow() - signedAtMs;
    const isCurrent = ageMs >= -CLOCK_TOLERANCE_MS && ageMs <= DIAL_SIGNATURE_TTL_MS + CLOCK_TOLERANCE_MS;
    if (!isCurrent || signedAtMs <= this.#floorMs) return 'stale';
    if (this.#seen.size >= this.#limit || this.#shares.acquire(sender).kind === 'refused') return 'full';
    this.#seen.set(nonce, { at, signedAtMs, sender });
    return 'new';
  }

  snapshot(): ReplayCacheSnapshot {
    this.#forget(this.#clocks.now());
    const seen = Array.from(this.#seen, ([nonce, { signedAtMs, sender }]) => [nonce, signedAtMs, sender] as const);
    return { floorMs: this.#floorMs, seen };
  }

  /** Adds the nonces of a snapshot, before any dial is checked. */
  restore({ floorMs, seen }: ReplayCacheSnapshot): void {
    const at = this.#clocks.now();
    const oldestMs = this.#clocks.wallNow() - KEEP_MS;
    this.#floorMs = floorMs;
    for (const [nonce, signedAtMs, sender] of seen) {
      // Drop expired nonces here. Restoring restarts a nonce's retention time, so frequent restarts would keep it
      // forever.
      if (signedAtMs < oldestMs || this.#shares.acquire(sender).kind === 'refused')
        this.#floorMs = Math.max(this.#floorMs, signedAtMs);
      else this.#seen.set(nonce, { at, signedAtMs, sender });
    }
  }

  #forget(now: number): void {
    if (now - this.#evictedAt < EVICTION_INTERVAL_MS) return;
    this.#evictedAt = now;
    for (const [nonce, { at, signedAtMs, sender }] of this.#seen) {
      if (now - at <= KEEP_MS) return;
      this.#seen.delete(nonce);
      this.#shares.release(sender);
      this.#floorMs = Math.max(this.#floorMs, signedAtMs);
    }
  }
}
