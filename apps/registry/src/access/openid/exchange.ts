import { randomUUID } from 'node:crypto';
import type { AuditLog } from '@xylem/audit';
import type { StoredRecord } from '../../store/collection.ts';
import { hashSecret, isSameHash } from '../../store/hashed-secrets.ts';
import { needsNoSecret } from '../../store/records/openid-records.ts';
import type { OpenIdClientRecord } from '../../store/records/openid-records.ts';
import type { OpenIdClients } from './clients.ts';
import { resolveRedirect } from './redirect-uris.ts';
import { judgeSignIn } from './sign-ins.ts';
import type { Login, SignInDeps, SignInVerdict } from './sign-ins.ts';
import type { OpenIdTokens, SignIn, TokenRecord } from './tokens.ts';

export interface ExchangeDeps extends SignInDeps {
  readonly clients: Pick<OpenIdClients, 'find' | 'issuers'>;
  readonly tokens: OpenIdTokens;
  readonly audit: Pick<AuditLog, 'commit'>;
  /** Throws if a user has been issued too many tokens of a kind. */
  readonly limitTokens: (kind: 'access' | 'refresh', user: string, host: string) => void;
}

interface ExchangeRequest {
  readonly login?: Login | undefined;
  /** The browser's IP address. */
  readonly address?: string;
  readonly redirectUri?: string;
  readonly secret?: string;
}

/**
 * The state of one request to the provider. The library reads each record once and then decides, so what it has read is
 * kept here for the steps that follow. Methods reject with a StoreDownError or an AuditError.
 */
export class OpenIdExchange {
  /** The browser's login, in an authorization request. */
  readonly login: Login | undefined;
  client: OpenIdClientRecord | undefined;
  /** The sign-in of the presented token, or the one that an authorization request has been allowed. */
  signIn: SignIn | undefined;
  /** The prompt of the library at which an authorization request has stopped. */
  prompt: string | undefined;
  verdict: SignInVerdict | undefined;
  /** Why the library has refused the request, unless it only needs something of the user. */
  refusal: { readonly code: string; readonly detail: string } | undefined;
  /** An error that the library has turned into status 500. */
  fault: Error | undefined;
  readonly #deps: ExchangeDeps;
  readonly #request: ExchangeRequest;
  #presented: StoredRecord<TokenRecord> | undefined;

  constructor(deps: ExchangeDeps, request: ExchangeRequest = {}) {
    this.#deps = deps;
    this.login = request.login;
    this.#request = request;
  }

  /** The request's secret, if it is the client's. */
  get verifiedSecret(): string | undefined {
    const { secret = '' } = this.#request;
    return isSameHash(hashSecret(secret), this.client?.secretHash ?? '') ? secret : undefined;
  }

  /** The address that an authorization request asks for, and where it leads, if it is registered. */
  get redirect(): { readonly asked: string; readonly target: string } | undefined {
    const { redirectUri: asked } = this.#request;
    if (asked === undefined || this.client === undefined) return undefined;
    const target = resolveRedirect(asked, this.client, this.#deps.clients.issuers);
    return target === undefined ? undefined : { asked, target };
  }

  async findClient(clientId: string): Promise<OpenIdClientRecord | undefined> {
    return (this.client = await this.#deps.clients.find(clientId));
  }

  async findToken(kind: string, token: string): Promise<TokenRecord | undefined> {
    this.#presented = await this.#deps.tokens.find(kind, token);
    this.signIn = this.#presented?.record.signIn;
    return this.#presented?.record;
  }

  /** Decides about the presented token, or else about the browser's login. Resolves with undefined without either. */
  async judge(): Promise<SignInVerdict | undefined> {
    const [{ client, signIn }, login] = [this, this.signIn?.login ?? this.login];
    if (client === undefined || login === undefined) return undefined;
    if (signIn !== undefined && (signIn.host !== client.host || signIn.clientCreatedAtMs !== client.createdAtMs))
      return { kind: 'ended', detail: 'the token belongs to another client' };
    const hasNoSecret = needsNoSecret(client);
    if (hasNoSecret && signIn !== undefined && signIn.hasNoSecret !== true)
      return { kind: 'ended', detail: 'the token was protected by a secret that the client no longer has' };
    this.verdict ??= await judgeSignIn(this.#deps, login, client.host);
    if (this.verdict.kind === 'allowed') {
      const { host, createdAtMs: clientCreatedAtMs } = client;
      const untilMs = Math.min(this.verdict.untilMs, signIn?.untilMs ?? Infinity);
      this.signIn = { id: signIn?.id ?? randomUUID(), login, host, clientCreatedAtMs, hasNoSecret, untilMs };
    }
    return this.verdict;
  }

  async addToken(kind: string, token: string, payload: TokenRecord['payload'], ttlMs: number): Promise<void> {
    const { signIn } = this;
    if (signIn === undefined || this.verdict?.kind !== 'allowed')
      throw new Error('assertion failed: a token was issued without a decision');
    if (kind === 'access') this.#deps.limitTokens(kind, signIn.login.user, signIn.host);
    if (kind === 'code') await this.audit('done');
    await this.#deps.tokens.add(kind, token, { signIn, payload }, ttlMs);
  }

  /** Resolves with whether this request may use the presented token. If another has used the code, the sign-in ends. */
  async redeem(kind: string): Promise<boolean> {
    // The limit comes first, so that a refused app keeps its token.
    if (kind === 'refresh' && this.signIn) this.#deps.limitTokens(kind, this.signIn.login.user, this.signIn.host);
    if (this.#presented !== undefined && (await this.#deps.tokens.redeem(kind, this.#presented))) return true;
    await this.revoke();
    return false;
  }

  async revoke(): Promise<void> {
    if (this.signIn !== undefined) await this.#deps.tokens.revoke(this.signIn);
  }

  async audit(outcome: 'done' | 'denied'): Promise<void> {
    const { login, client, verdict } = this;
    if (login === undefined || client === undefined) return;
    const details = {
      login: login.id,
      address: this.#request.address ?? '',
      ...(verdict?.kind === 'denied' && { detail: verdict.detail }),
    };
    await this.#deps.audit.commit({
      kind: 'openid.authorized',
      actor: `user/${login.user}`,
      subject: client.host,
      outcome,
      details,
    });
  }
}
