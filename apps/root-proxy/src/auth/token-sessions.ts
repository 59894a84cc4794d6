import { generateKeyPairSync } from 'node:crypto';
import { status as Status } from '@grpc/grpc-js';
import { StatusError } from '@xylem/grpc';
import { isUnsigned, publishedLogin, signDial, StatementVerifier, unsignedDial } from '@xylem/trust/tokens';
import type { VerifierOptions, WantedDial } from '@xylem/trust/tokens';
import { addressOf } from '@xylem/base';
import type { carry } from '@xylem/wire';
import type { registry as wire } from '@xylem/wire/registry';
import { StatementCache } from './statement-cache.ts';
import type { PublishedDial } from './authorizer.ts';

export interface TokenSessionsDeps extends VerifierOptions {
  /** This root proxy. */
  readonly proxy: string;
  /** Asks the registry of the present session. Rejects with a StatusError. */
  readonly ask: (request: wire.GetSessionRequest, deadlineMs: number) => Promise<wire.GetSessionResponse>;
  /** Why what this identity (`user/alice`) got at that moment counts no longer; undefined when it does. */
  readonly refusal: (identity: string, issuedAtMs: number) => string | undefined;
}

/** A user who showed an access token. */
export interface AuthenticatedUser {
  readonly kind: 'entered';
  readonly user: string;
  /** Names the login that the token came from. */
  readonly login: string;
  /** End of the token, milliseconds since 1970. */
  readonly notAfterMs: number;
  /** Tells the app who the user is; empty where the user is at none. */
  readonly assertion: string;
  /** Asks for one dial of this user, to be made now. */
  readonly ask: (target: Pick<WantedDial, 'port'>) => carry.UserRequest;
  /** The same later, when the session has been renewed. Resolves with why not, instead, when the user may do so no longer. */
  readonly reauthorize: ReauthorizeDial;
}

export type ReauthorizeDial = (target: Omit<WantedDial, 'user'>) => Promise<carry.UserRequest | TokenAuthFailure>;

export interface TokenAuthFailure {
  readonly kind: 'refused';
  /** `token`: it counts for nothing; the user has to log in. `unavailable`: no registry says whether it does. */
  readonly cause: 'token' | 'unavailable';
  readonly detail: string;
}

export interface AuthorizedPublishedDial extends WantedDial {
  readonly login: string;
  readonly userRequest: carry.UserRequest;
  readonly reauthorize: ReauthorizeDial;
}

/** A user who has not dialled for so long has gone, and waits for a registry once when coming back. */
const SESSION_IDLE_MS = 30 * 60_000;

/**
 * Signs for users who cannot: those who show an access token, as a proxy password or in metadata. A registry gives a session for each token once, which
 * is kept and renewed while the user is there; agents believe this root proxy's key for that user, and no other's.
 */
export class TokenSessions {
  readonly #deps: TokenSessionsDeps;
  readonly #verifier: StatementVerifier;
  readonly #keys = generateKeyPairSync('ec', { namedCurve: 'P-256' });
  /** Statement and assertion, by app, access token and what is visited; a space between each two. */
  readonly #statements: StatementCache;

  constructor(deps: TokenSessionsDeps) {
    this.#deps = deps;
    this.#verifier = new StatementVerifier(deps);
    const key = this.#keys.publicKey.export({ type: 'spki', format: 'der' });
    this.#statements = new StatementCache({
      ask: async (what, deadlineMs) => {
        const [app = '', accessToken = '', published = ''] = what.split(' ');
        const { statement, assertion, validMs } = await deps.ask({ accessToken, key, app, published }, deadlineMs);
        return { statement: `${statement} ${assertion}`, validMs };
      },
      renewed: () => undefined,
      // Said to the user who waits for it, if one does.
      onProblem: () => undefined,
    });
  }

  /** Never rejects. @param app Host name of the app that the user is at. */
  async enter(token: string, app = ''): Promise<AuthenticatedUser | TokenAuthFailure> {
    const verdict = await this.#verifier.accessToken(token);
    if (verdict.kind === 'refused') {
      return refused('token', `the access token was refused: ${verdict.detail}; log in: xylem login`);
    }
    const { user, login } = verdict.content;
    const { refusal } = this.#deps;
    const revoked = refusal(`user/${user}`, verdict.issuedAtMs);
    if (revoked !== undefined) return refused('token', revoked);
    try {
      const kept = await this.#statements.obtain(`${app} ${token}`, SESSION_IDLE_MS);
      const [session = '', assertion = ''] = kept.split(' ');
      const ask: AuthenticatedUser['ask'] = (target) => this.#ask(session, target);
      const reauthorize: ReauthorizeDial = async (target) => {
        const entered = await this.enter(token, app);
        return entered.kind === 'entered' ? entered.ask(target) : entered;
      };
      return { kind: 'entered', user, login, notAfterMs: verdict.expiresAtMs, assertion, ask, reauthorize };
    } catch (error) {
      if (error instanceof StatusError && error.code === Status.PERMISSION_DENIED)
        return refused('token', error.detail);
      return refused(
        'unavailable',
        'no registry answers, so nobody new can come in by an access token; try again soon',
      );
    }
  }

  /** A dial for somebody who comes to what a user has published. Rejects when no registry allows it. */
  async visit({ at, user, leaf, node, port }: PublishedDial): Promise<AuthorizedPublishedDial> {
    const dial = { user, leaf, node, port };
    const ask = async (target: Omit<WantedDial, 'user'>): Promise<carry.UserRequest> => {
      // Something else may be published there from one moment to the next.
      const kept = await this.#statements.obtain(`  ${at} ${user} ${addressOf(dial)}`, SESSION_IDLE_MS);
      return this.#ask(kept.trim(), target);
    };
    const reauthorize: ReauthorizeDial = (target) =>
      ask(target).catch((error: unknown) => refused('unavailable', String(error)));
    return { ...dial, login: publishedLogin(at), userRequest: await ask(dial), reauthorize };
  }

  #ask(session: string, { port }: Pick<WantedDial, 'port'>): carry.UserRequest {
    return { who: { $case: 'session', value: session }, signature: unsignedDial(this.#deps.proxy, port) };
  }

  /** What the next on the way is shown: an agent believes this root proxy's own lane, and a signature elsewhere. */
  requestFor(userRequest: carry.UserRequest, dial: WantedDial, nextHop: 'tunnel' | 'peer'): carry.UserRequest {
    const { signature } = userRequest;
    if (signature === undefined || !isUnsigned(signature)) return userRequest;
    if (nextHop === 'tunnel') return userRequest;
    return { ...userRequest, signature: signDial(this.#keys.privateKey, signature, dial) };
  }

  /** A registry answers again. */
  fill(): void {
    this.#statements.fill();
  }

  close(): void {
    this.#statements.close();
  }
}

function refused(cause: TokenAuthFailure['cause'], detail: string): TokenAuthFailure {
  return { kind: 'refused', cause, detail };
}
