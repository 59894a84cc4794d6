import { generateKeyPairSync, hash } from 'node:crypto';
import { status as Status } from '@grpc/grpc-js';
import { StatusError } from '@xylem/grpc';
import { isUnsigned, signDial, StatementVerifier, unsignedDial } from '@xylem/pki/statements';
import { publicationLoginId } from '@xylem/api';
import type { VerifierOptions, SignedDialFields } from '@xylem/pki/statements';
import { formatTarget } from '@xylem/base';
import { BoundedMap } from '@xylem/base/bounded-map';
import type { carry } from '@xylem/wire';
import type { registry as wire } from '@xylem/wire/registry';
import { StatementCache } from './statement-cache.ts';
import { readClaims } from './statement-claims.ts';
import { WildcardSessionLimit } from './wildcard-sessions.ts';
import type { DialAuthorizer, PublishedDial } from '@xylem/proxy/auth/authorizer';
import type { AuthenticatedUser, ReauthorizeDial, TokenAuthFailure } from '@xylem/proxy/auth/principal';
import { UNCONFIRMED_PREFIX, findSharedAppHost, encodeDialledApp, findUpstream } from '@xylem/policy';
import type { WebApp } from '@xylem/policy';

export interface TokenSessionsDeps extends VerifierOptions {
  readonly proxy: string;
  /** Requests a session from the current registry. Rejects with a StatusError. */
  readonly fetchStatement: (request: wire.GetSessionRequest, deadlineMs: number) => Promise<wire.GetSessionResponse>;
  /**
   * Returns a rejection message if the credentials issued to `identity` (such as `user/alice`) at `issuedAtMs` are
   * revoked.
   */
  readonly refusal: (identity: string, issuedAtMs: number) => string | undefined;
  readonly isDeactivated: (identity: string, issuedAtMs: number) => boolean;
  readonly authorizer: Pick<DialAuthorizer, 'served' | 'groupsOf' | 'findExpiry'>;
}

export interface AuthorizedPublishedDial extends SignedDialFields {
  readonly login: string;
  readonly tokenRoot?: string | undefined;
  readonly userRequest: carry.UserRequest;
  readonly reauthorize: ReauthorizeDial;
}

/** Sessions stop being renewed after this idle time. The next dial then waits for a registry. */
const SESSION_IDLE_MS = 30 * 60_000;
/** Maximum number of cached second-factor proofs. An evicted proof is fetched again when a dial needs it. */
const MAX_MFA_PROOFS = 10_000;
const MFA_TIMEOUT_MS = 2_000;
/** How long an assertion is used that lists other groups than this root proxy knows. */
const MISMATCH_MS = 5_000;
/** An assertion's expiry is rounded to seconds, and the registry has another clock. */
const EXPIRY_SLACK_MS = 5_000;

/**
 * Signs dials for users who present an access token instead of a certificate. For each token, a registry issues a
 * session, which lets agents trust this root proxy's key for that user only. Sessions are cached, and renewed while in
 * use.
 */
export class TokenSessions {
  readonly #deps: TokenSessionsDeps;
  readonly #verifier: StatementVerifier;
  readonly #keys = generateKeyPairSync('ec', { namedCurve: 'P-256' });
  /**
   * Caches one registry response per combination of app, token and published target. Each value holds the response's
   * fields, separated by spaces.
   */
  readonly #statements: StatementCache;
  readonly #wildcardLimit = new WildcardSessionLimit((key) => this.#statements.keep(key, false));
  /** The latest registry-signed proof of second-factor verification, by access token. */
  readonly #mfaProofs = new BoundedMap<string, { readonly text: string; readonly verifiedAtMs: number }>(
    MAX_MFA_PROOFS,
  );

  constructor(deps: TokenSessionsDeps) {
    this.#deps = deps;
    this.#verifier = new StatementVerifier(deps);
    const key = this.#keys.publicKey.export({ type: 'spki', format: 'der' });
    this.#statements = new StatementCache({
      fetchStatement: async (what, deadlineMs) => {
        const [app = '', accessToken = '', published = '', , groups, lasting] = what.split(' ');
        const origin = app !== '' && lasting !== undefined && { isFromCookie: true };
        // The key of a publication has its target in the place of the groups.
        const upstream = published === '' ? lasting : groups;
        const request = { accessToken, key, app, published, ...origin, ...(upstream && { upstream }) };
        const response = await deps.fetchStatement(request, deadlineMs);
        const { statement, assertion, validMs, mfaProof, userId = '', userCreatedAtMs = 0n } = response;
        await this.#keepMfaProof(accessToken, mfaProof);
        const session = published === '' ? undefined : await this.#verifier.session(statement);
        // A session is renewed for a while after its last use, by when the address may be someone else's.
        if (
          session?.kind === 'verified' &&
          what !== formatPublishedKey(published, session.content.user, session.content.only)
        )
          throw new Error(`the publication at ${published} has changed`);
        const loginAtMs = session?.kind === 'verified' ? session.content.loginAtMs : 0;
        const fields = [statement, assertion, loginAtMs, userId, userCreatedAtMs, response.signedInUntilMs ?? 0n];
        // The registry may have signed during a change that was reversed before it was sent to this root proxy.
        const { groups: signed } = readClaims(assertion);
        const hasGroupMismatch = Array.isArray(signed) && hashGroups(signed) !== groups;
        return { statement: fields.join(' '), validMs: hasGroupMismatch ? Math.min(validMs, MISMATCH_MS) : validMs };
      },
      renewed: () => undefined,
      // Errors reach the waiting user through `obtain`.
      onProblem: () => undefined,
    });
  }

  /**
   * Authenticates an access token. Never rejects.
   *
   * @param app Host name of the web app being accessed, if any.
   * @param cookieOf That app, if the token is in its cookie. Only then does the app's `signInTtl` apply.
   * @param appKey The name under which the policy lists that app.
   */
  async enter(token: string, app = '', cookieOf?: WebApp, appKey = app): Promise<AuthenticatedUser | TokenAuthFailure> {
    const verdict = await this.#verifier.accessToken(token, cookieOf?.signInTtlMs);
    if (verdict.kind === 'refused') {
      return refused('token', `the access token was refused: ${verdict.detail}; log in: xylem login`);
    }
    const { user, login } = verdict.content;
    const { refusal, isDeactivated } = this.#deps;
    const { root: tokenRoot } = verdict;
    // Also check the token's root CA: a distrusted CA stays in the trust bundle until this process renews its
    // certificate.
    const revoked = refusal(`user/${user}`, verdict.issuedAtMs) ?? (tokenRoot && refusal(tokenRoot, 0));
    if (revoked !== undefined) {
      const reason = isDeactivated(`user/${user}`, verdict.issuedAtMs) ? 'deactivated' : 'revoked';
      return { ...refused('token', revoked), reason };
    }
    const cacheKey = this.#formatKey(app, token, user, cookieOf);
    const isChosenByUser = app !== '' && !this.#deps.authorizer.served.apps.has(app);
    if (isChosenByUser && !this.#wildcardLimit.admit(user, cacheKey))
      return refused('unavailable', 'you have opened too many new host names in a short time; try again soon');
    try {
      const cached = await this.#statements.obtain(cacheKey, SESSION_IDLE_MS);
      const [session = '', assertion = '', , userId, createdAtMs, untilMs] = cached.split(' ');
      const account = { user, userId: userId || undefined, userCreatedAtMs: Number(createdAtMs) };
      const ask: AuthenticatedUser['ask'] = (target) => ({
        ...this.#signDial(session, target, appKey || undefined),
        mfaProof: this.#mfaProofs.get(token)?.text,
      });
      const lastMfaAt = (maxAgeMs: number): Promise<number> => this.#lastMfaAt(token, maxAgeMs);
      const reauthorize: ReauthorizeDial = async (target, wantsLatestMfa = false) => {
        if (wantsLatestMfa) await lastMfaAt(0);
        const entered = await this.enter(token, app, cookieOf, appKey);
        return entered.kind === 'entered' ? entered.ask(target) : entered;
      };
      return {
        kind: 'entered',
        ...account,
        login,
        tokenRoot,
        issuedAtMs: verdict.issuedAtMs,
        notAfterMs: verdict.expiresAtMs,
        signedInUntilMs: Number(untilMs) || undefined,
        assertion,
        ask,
        reauthorize,
        lastMfaAt,
      };
    } catch (error) {
      if (error instanceof StatusError && error.code === Status.PERMISSION_DENIED)
        return { ...refused('token', error.detail), reason: 'revoked' };
      return refused('unavailable', 'cannot verify the access token because no registry is reachable; try again soon');
    }
  }

  /** Returns a cache key that changes with whatever the registry's response depends on. */
  #formatKey(app: string, token: string, user: string, cookieOf: WebApp | undefined): string {
    // An app's assertion lists the user's groups.
    const groups = app && hashGroups(this.#deps.authorizer.groupsOf(user));
    // A session that outlasts its login is valid for one upstream and one `signInTtl`.
    const lasting = cookieOf?.signInTtlMs === undefined ? '' : ` ${formatTarget(cookieOf)} ${cookieOf.signInTtlMs}`;
    return `${app} ${token}  ${encodeURIComponent(user)} ${groups}${lasting}`;
  }

  /**
   * Drops the app sessions that a change of the policy or of groups has outdated. Otherwise they would go on being
   * renewed, and a return to the earlier state would find them under their old key. An assertion is also outdated if it
   * outlasts the user's access, as one does that was signed before a temporary approval.
   */
  dropOutdated(): void {
    const { authorizer } = this.#deps;
    this.#statements.discardAll((key, cached) => {
      const [app = '', token = '', , name = '', , lasting] = key.split(' ');
      if (app === '') return false;
      const [user, found] = [decodeURIComponent(name), authorizer.served.findApp(app)];
      const served = found?.app;
      if (key !== this.#formatKey(app, token, user, findUpstream(served, lasting))) return true;
      const endMs =
        served &&
        authorizer.findExpiry({ user, leaf: served.leaf, node: served.node, port: served.port, app: found.key });
      return (
        endMs !== undefined && Number(readClaims(cached.split(' ')[1] ?? '').exp) * 1_000 > endMs + EXPIRY_SLACK_MS
      );
    });
  }

  /**
   * Returns the time of the last second-factor verification. A registry is queried if the cached time is too old,
   * because the user may have verified through another root proxy.
   */
  async #lastMfaAt(accessToken: string, maxAgeMs: number): Promise<number> {
    const known = (): number => this.#mfaProofs.get(accessToken)?.verifiedAtMs ?? 0;
    if (maxAgeMs > 0 && Date.now() - known() <= maxAgeMs) return known();
    const key = this.#keys.publicKey.export({ type: 'spki', format: 'der' });
    const request = { accessToken, key, app: '', published: '', wantsLatestMfa: true };
    const response = await this.#deps.fetchStatement(request, MFA_TIMEOUT_MS).catch(() => undefined);
    await this.#keepMfaProof(accessToken, response?.mfaProof);
    return known();
  }

  async #keepMfaProof(token: string, text: string | undefined): Promise<void> {
    if (text === undefined) return;
    const verdict = await this.#verifier.mfa(text);
    if (verdict.kind === 'refused') return;
    const { verifiedAtMs } = verdict.content;
    if (verifiedAtMs >= (this.#mfaProofs.get(token)?.verifiedAtMs ?? 0))
      this.#mfaProofs.set(token, { text, verifiedAtMs });
  }

  /** Authorises a dial to a published target. Rejects if no registry allows it. */
  async visit({ at, user, leaf, node, port }: PublishedDial): Promise<AuthorizedPublishedDial> {
    const dial = { user, leaf, node, port };
    const key = formatPublishedKey(at, user, formatTarget(dial));
    const sign = async (target: Omit<SignedDialFields, 'user'>): Promise<carry.UserRequest> =>
      this.#signDial(await this.#obtainPublished(key, user), target, findSharedAppHost(at));
    const reauthorize: ReauthorizeDial = (target) =>
      sign(target).catch((error: unknown) => refused('unavailable', String(error)));
    return { ...dial, login: publicationLoginId(at), userRequest: await sign(dial), reauthorize };
  }

  /**
   * Returns the session for a publication. If the user was revoked after the cached session began, agents would reject
   * that session, so a new session is requested.
   */
  async #obtainPublished(key: string, user: string): Promise<string> {
    const cached = await this.#statements.obtain(key, SESSION_IDLE_MS);
    const [session = '', , loginAtMs] = cached.split(' ');
    if (this.#deps.refusal(`user/${user}`, Number(loginAtMs)) === undefined) return session;
    this.#statements.discard(key, cached);
    return (await this.#statements.obtain(key, SESSION_IDLE_MS)).split(' ')[0] ?? '';
  }

  #signDial(session: string, target: Omit<SignedDialFields, 'user'>, appKey: string | undefined): carry.UserRequest {
    const { proxy, authorizer } = this.#deps;
    const app = appKey && encodeDialledApp(appKey, authorizer.served.apps.get(appKey), target);
    return { who: { $case: 'session', value: session }, signature: unsignedDial(proxy, target.port), app };
  }

  /**
   * Returns the credentials to send to the next hop. Only dials to a peer are signed, because an agent accepts an
   * unsigned dial directly from the root proxy that holds the user's session.
   */
  requestFor(userRequest: carry.UserRequest, dial: SignedDialFields, nextHop: 'tunnel' | 'peer'): carry.UserRequest {
    const { signature } = userRequest;
    if (signature === undefined || !isUnsigned(signature)) return userRequest;
    if (nextHop === 'tunnel') return userRequest;
    return { ...userRequest, signature: signDial(this.#keys.privateKey, signature, dial) };
  }

  /** Requests missing sessions. Call it when a registry becomes reachable. */
  fill(): void {
    this.#statements.fill();
  }

  /** Requests every session in use again. The old ones stay in use until the new ones arrive. */
  renewAll(): void {
    this.#statements.renewAll();
  }

  close(): void {
    this.#statements.close();
  }
}

/** The cache key includes the user and the target, because what is published at an address can change at any time. */
function formatPublishedKey(at: string, user: string, target = ''): string {
  return `  ${at} ${user} ${target}`;
}

/** Hashes the groups that an app is told. */
function hashGroups(groups: readonly unknown[]): string {
  const told = groups.map(String).filter((group) => !group.startsWith(UNCONFIRMED_PREFIX));
  return hash('sha256', JSON.stringify(told.sort()));
}

function refused(cause: TokenAuthFailure['cause'], detail: string): TokenAuthFailure {
  return { kind: 'refused', cause, detail };
}
