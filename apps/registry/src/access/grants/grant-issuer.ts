import { status as Status } from '@grpc/grpc-js';
import { errorMessage, isName, formatTarget, RateQuota } from '@xylem/base';
import type { Target } from '@xylem/base';
import { StatusError } from '@xylem/grpc';
import { withDeadline } from '@xylem/net';
import { parsePublicKey } from '@xylem/operations/request-body';
import { MAX_SESSION_LIFETIME_MS } from '@xylem/pki/statements';
import { publicationLoginId } from '@xylem/api';
import type { AccessToken, StatementSigner, StatementVerifier, VerifiedStatement } from '@xylem/pki/statements';
import type { registry as wire } from '@xylem/wire/registry';
import { keyFingerprint } from '@xylem/pki';
import { readsRuleRequirements, findUpstream, findSharedAppHost } from '@xylem/policy';
import type { WebApp } from '@xylem/policy';
import type { LoginStore } from '../../accounts/login/login-records.ts';
import type { MfaSessionStore } from '../../accounts/mfa/mfa-sessions.ts';
import type { UserState } from '../../store/records/user-state-record.ts';
import type { LeafPolicySigner } from './leaf-policies.ts';

export interface GrantIssuerDeps {
  readonly signer: Pick<StatementSigner, 'session' | 'mfa'>;
  readonly mfaSessions: Pick<MfaSessionStore, 'read' | 'peek'>;
  readonly verifier: Pick<StatementVerifier, 'accessToken'>;
  /** Returns why a credential issued to `identity` at that time is revoked, or undefined if it is valid. */
  readonly refusal: (identity: string, issuedAtMs: number) => string | undefined;
  readonly findUserState: (user: string) => UserState | undefined;
  readonly leafPolicies: Pick<LeafPolicySigner, 'get' | 'getRevocationList' | 'findCutoffMs' | 'isEndedShare'>;
  /** Signs the JWT that identifies a user to an app. */
  readonly signAssertion: (user: string, app: string, lifetimeMs: number) => Promise<string>;
  readonly findApp: (host: string) => WebApp | undefined;
  readonly findAppAccessEnd: (user: string, host: string) => number;
  /** Returns how long a login that expires at that time may open the app at most, whatever its `signInTtl` is now. */
  readonly findSignInLimitMs: (host: string, expiresAtMs: number) => number;
  readonly loginStore: Pick<LoginStore, 'extendForApp'>;
  /** Looks up the publication at a public port or host name, or the share that a key or the public may open. */
  readonly published: (at: string) => (Target & { readonly user: string; readonly loginAtMs: number }) | undefined;
  /** Waits up to `waitMs` for the store's records to load. Nothing is signed until they have. */
  readonly ready: (waitMs: number) => Promise<boolean>;
  /** Called when a leaf policy cannot be signed, which blocks all dials to that leaf cluster. */
  readonly onProblem: (detail: string) => void;
  /** Monotonic clock in milliseconds, used for rate limits. Defaults to `performance.now()`. */
  readonly now?: () => number;
}

type ExtensibleLogin = Pick<
  VerifiedStatement<Pick<AccessToken, 'user' | 'by'>>,
  'content' | 'issuedAtMs' | 'expiresAtMs'
>;

/**
 * Rate limit on leaf policy requests per root proxy. After a policy change, a root proxy refetches the policy of every
 * connected leaf cluster.
 */
const POLICY_LIMITS = { perSecond: 200, burst: 10_000 } as const;
/**
 * Rate limit on session requests per root proxy. A root proxy requests a session when a user connects, and refreshes
 * the session every few minutes.
 */
const SESSION_LIMITS = { perSecond: 200, burst: 2_000 } as const;
/** An uncompressed P-256 public key in SPKI format takes 91 bytes. */
const MAX_KEY_BYTES = 128;
/** Bounds on the time and memory that one batch of leaf policies takes. */
const MAX_BATCH = 64;
const MAX_BATCH_CHARACTERS = 128 * 1_024;
const MAX_PROXIES = 4_096;
/** How long a request waits for the initial load from the store, which normally takes milliseconds. */
const READY_WAIT_MS = 1_000;
/** Without an answer from the store by then, the sign-in to an app ends with its login. */
const EXTENSION_WAIT_MS = 1_000;
const MIN_SESSION_MS = 1_000;

/** Signs the statements that leaf agents use to authorize dials. Methods reject with a StatusError. */
export class GrantIssuer {
  readonly #deps: GrantIssuerDeps;
  readonly #policies = new RateQuota(POLICY_LIMITS, MAX_PROXIES);
  readonly #sessions = new RateQuota(SESSION_LIMITS, MAX_PROXIES);

  constructor(deps: GrantIssuerDeps) {
    this.#deps = deps;
  }

  /** Returns a signed leaf policy. `proxy` is the name in the calling root proxy's certificate. */
  async leafPolicy(
    { leaf, capabilities, isFirst }: wire.GetLeafPolicyRequest,
    proxy: string,
  ): Promise<wire.GetLeafPolicyResponse> {
    this.#checkRateLimit(this.#policies, proxy);
    if (!isName(leaf)) throw new StatusError(Status.INVALID_ARGUMENT, 'invalid leaf cluster name');
    await this.#assertReady();
    if (this.#deps.leafPolicies.isEndedShare(leaf))
      throw new StatusError(Status.FAILED_PRECONDITION, 'the share is not running');
    try {
      const signed = this.#deps.leafPolicies.get(
        leaf,
        readsRuleRequirements(capabilities) ? 'current' : 'legacy',
        isFirst,
      );
      if (signed.validMs > 0) return signed;
    } catch (error) {
      const detail = errorMessage(error);
      this.#deps.onProblem(`cannot sign the policy for leaf cluster ${leaf}, so dials to it will fail: ${detail}`);
      throw new StatusError(Status.FAILED_PRECONDITION, detail, { cause: error });
    }
    throw new StatusError(
      Status.FAILED_PRECONDITION,
      'cannot sign the leaf policy: the store has been unreachable for too long',
    );
  }

  /** Answers the requests in order, until one fails or a limit is reached. Never rejects. */
  async leafPolicies({ requests }: wire.GetLeafPoliciesRequest, proxy: string): Promise<wire.GetLeafPoliciesResponse> {
    const responses: wire.GetLeafPolicyResponse[] = [];
    let characters = 0;
    for (const request of requests.slice(0, MAX_BATCH)) {
      const response = await this.leafPolicy(request, proxy).catch(() => undefined);
      if (response === undefined) break;
      responses.push(response);
      characters += response.statement.length;
      if (characters >= MAX_BATCH_CHARACTERS) break;
    }
    return { responses };
  }

  async revocationList(proxy: string): Promise<wire.GetRevocationListResponse> {
    this.#checkRateLimit(this.#policies, proxy);
    await this.#assertReady();
    const signed = this.#deps.leafPolicies.getRevocationList();
    if (signed.validMs > 0) return signed;
    throw new StatusError(
      Status.FAILED_PRECONDITION,
      'cannot sign the revocations: the store has been unreachable for too long',
    );
  }

  /** Returns a signed session. Rejects with PERMISSION_DENIED if the access token is invalid, expired or revoked. */
  async session(request: wire.GetSessionRequest, proxy: string): Promise<wire.GetSessionResponse> {
    const { accessToken, key, app, published } = request;
    this.#checkRateLimit(this.#sessions, proxy);
    if (key.length === 0 || key.length > MAX_KEY_BYTES) {
      throw new StatusError(Status.INVALID_ARGUMENT, 'the root proxy sent a missing or invalid signing key');
    }
    await this.#assertReady();
    if (published !== '') return this.#signPublishedSession(request, proxy);
    const cookieApp = request.isFromCookie === true ? this.#deps.findApp(app) : undefined;
    const token = await this.#verifyAccessToken(accessToken, cookieApp?.signInTtlMs);
    const { content, issuedAtMs: loginAtMs, expiresAtMs } = token;
    const { user, login } = content;
    const { signer, signAssertion } = this.#deps;
    const untilMs = await this.extendLogin(token, app, cookieApp?.signInTtlMs);
    const nowMs = Date.now();
    // Once the login has expired, agents accept the session only for the app's upstream.
    const upstream = findUpstream(cookieApp, request.upstream) ?? cookieApp;
    const only = upstream && expiresAtMs - nowMs < MIN_SESSION_MS ? { only: formatTarget(upstream) } : undefined;
    const accessMs = app === '' ? Infinity : Math.max(MIN_SESSION_MS, this.#deps.findAppAccessEnd(user, app) - nowMs);
    const validMs = Math.floor(Math.min(MAX_SESSION_LIFETIME_MS, accessMs, (only ? untilMs : expiresAtMs) - nowMs));
    if (validMs < MIN_SESSION_MS) throw denied('the access token has expired');
    const assertion = app === '' ? '' : await signAssertion(user, app, validMs);
    const statement = signer.session({ user, proxy, login, loginAtMs, key, ...only }, validMs);
    const state = this.#deps.findUserState(user);
    const account = state && { userId: state.id, userCreatedAtMs: BigInt(state.createdAtMs) };
    const extension = untilMs > 0 && { signedInUntilMs: BigInt(untilMs) };
    return { statement, validMs, assertion, ...account, ...extension, ...(await this.#proveMfa(request, content)) };
  }

  /** Returns when the login's sign-in to the app ends, or 0 if it does not outlast the login. */
  async extendLogin(token: ExtensibleLogin, app: string, signInTtlMs = 0): Promise<number> {
    const { content, issuedAtMs, expiresAtMs } = token;
    const ttlMs = signInTtlMs && Math.min(signInTtlMs, this.#deps.findSignInLimitMs(app, expiresAtMs));
    if (issuedAtMs + ttlMs <= expiresAtMs || content.by !== undefined) return 0;
    const extending = this.#deps.loginStore.extendForApp(content.user, issuedAtMs, app, issuedAtMs + ttlMs);
    return (
      (await withDeadline(
        extending.catch(() => 0),
        EXTENSION_WAIT_MS,
      )) ?? 0
    );
  }

  /** Signs a statement of when the user last verified a second factor. The statement is bound to the session's key. */
  async #proveMfa(
    { accessToken, key, wantsLatestMfa }: wire.GetSessionRequest,
    { user, login }: AccessToken,
  ): Promise<Pick<wire.GetSessionResponse, 'mfaProof'>> {
    const { signer, mfaSessions } = this.#deps;
    const mirrored = mfaSessions.peek(accessToken);
    const verifiedAtMs = wantsLatestMfa === true ? await mfaSessions.read(accessToken).catch(() => mirrored) : mirrored;
    const publicKey = verifiedAtMs > 0 ? parsePublicKey(key) : undefined;
    if (publicKey === undefined) return {};
    return { mfaProof: signer.mfa({ user, login, key: keyFingerprint(publicKey), verifiedAtMs }) };
  }

  /** Returns the name of the user to whom an access token belongs. Rejects with the same errors as `session`. */
  async identifyUser(accessToken: string, proxy: string): Promise<string> {
    this.#checkRateLimit(this.#sessions, proxy);
    await this.#assertReady();
    return (await this.#verifyAccessToken(accessToken)).content.user;
  }

  /** Signs a session for anonymous clients of a published service. */
  #signPublishedSession(
    { published: at, key, upstream }: wire.GetSessionRequest,
    proxy: string,
  ): wire.GetSessionResponse {
    const one = this.#deps.published(at);
    if (one === undefined) throw denied(`nothing is published at ${at}`);
    const { user } = one;
    const loginAtMs = Math.max(one.loginAtMs, this.#deps.leafPolicies.findCutoffMs(user));
    const target = findUpstream(this.#deps.findApp(findSharedAppHost(at) ?? ''), upstream) ?? one;
    const session = { user, proxy, login: publicationLoginId(at), loginAtMs, key, only: formatTarget(target) };
    const validMs = MAX_SESSION_LIFETIME_MS;
    return { statement: this.#deps.signer.session(session, validMs), validMs, assertion: '' };
  }

  async #verifyAccessToken(accessToken: string, minLifetimeMs?: number): Promise<VerifiedStatement<AccessToken>> {
    const { verifier, refusal } = this.#deps;
    const token = await verifier.accessToken(accessToken, minLifetimeMs);
    if (token.kind === 'refused') throw denied(`the access token was refused: ${token.detail}`);
    const revoked = refusal(`user/${token.content.user}`, token.issuedAtMs);
    if (revoked !== undefined) throw denied(revoked);
    return token;
  }

  #checkRateLimit(quota: RateQuota, proxy: string): void {
    const answer = quota.take(proxy, this.#deps.now?.() ?? performance.now());
    if (answer.kind === 'granted') return;
    const detail = `rate limit exceeded for root proxy ${proxy}; try again in ${answer.retryAfterMs} ms`;
    throw new StatusError(Status.RESOURCE_EXHAUSTED, detail);
  }

  async #assertReady(): Promise<void> {
    if (await this.#deps.ready(READY_WAIT_MS)) return;
    throw new StatusError(Status.FAILED_PRECONDITION, 'the registry has not loaded the policy yet; try again');
  }
}

function denied(detail: string): StatusError {
  return new StatusError(Status.PERMISSION_DENIED, detail);
}
