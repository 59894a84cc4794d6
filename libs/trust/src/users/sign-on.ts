import type { Configuration } from 'openid-client';
import type { LoginMethods } from '../joining/enrolment-exchange.ts';
import { Secret } from '../credentials/secret.ts';

export interface SingleSignOnOptions {
  readonly ways: NonNullable<LoginMethods['oidc']>;
  /** Binds the ID token to the key of the login. */
  readonly nonce: string;
  /** The OAuth redirect URI. */
  readonly redirect: string;
  readonly state: string;
}

/** One OIDC single sign-on attempt, using the authorization code flow with PKCE. */
export class SingleSignOnFlow {
  /** The authorization URL. It is not secret, because the returned code is useless without the PKCE verifier. */
  readonly address: string;
  readonly #config: Configuration;
  readonly #checks: {
    readonly pkceCodeVerifier: string;
    readonly expectedNonce: string;
    readonly expectedState: string;
  };

  private constructor(address: string, config: Configuration, verifier: string, { nonce, state }: SingleSignOnOptions) {
    this.address = address;
    this.#config = config;
    this.#checks = { pkceCodeVerifier: verifier, expectedNonce: nonce, expectedState: state };
  }

  /** Discovers the provider and starts the flow. Rejects if discovery fails. */
  static async start(options: SingleSignOnOptions): Promise<SingleSignOnFlow> {
    const { ways, nonce, redirect, state } = options;
    // Load the library lazily, because most processes never use single sign-on.
    const oidc = await import('openid-client');
    const url = new URL(ways.issuer);
    // Registries allow http issuers only on loopback. Check again here instead of trusting the response.
    const isLocal = url.protocol === 'http:' && ['127.0.0.1', 'localhost', '[::1]'].includes(url.hostname);
    // The library marks this option as deprecated only to make its use conspicuous.
    // oxlint-disable-next-line typescript/no-deprecated
    const execute = isLocal ? { execute: [oidc.allowInsecureRequests] } : {};
    const config = await oidc.discovery(url, ways.clientId, undefined, oidc.None(), execute);
    const verifier = oidc.randomPKCECodeVerifier();
    const { href } = oidc.buildAuthorizationUrl(config, {
      redirect_uri: redirect,
      scope: [...new Set(['openid', ...ways.scopes])].join(' '),
      nonce,
      state,
      code_challenge: await oidc.calculatePKCECodeChallenge(verifier),
      code_challenge_method: 'S256',
    });
    return new SingleSignOnFlow(href, config, verifier, options);
  }

  /**
   * Exchanges the authorization code for an ID token. Rejects if the provider returns none.
   *
   * @param returned The URL that the browser was redirected to.
   */
  async finish(returned: URL): Promise<Secret<string>> {
    const { authorizationCodeGrant } = await import('openid-client');
    const checks = { ...this.#checks, idTokenExpected: true };
    const { id_token: idToken } = await authorizationCodeGrant(this.#config, returned, checks);
    if (idToken === undefined) throw new Error('the identity provider returned no ID token');
    return new Secret(idToken);
  }
}
