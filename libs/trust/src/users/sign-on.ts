import type { Configuration } from 'openid-client';
import type { WaysIn } from '../joining/enrolment-exchange.ts';
import { Secret } from '../credentials/secret.ts';

export interface SignOnOptions {
  readonly ways: NonNullable<WaysIn['oidc']>;
  /** Binds the ID token to the key of the login. */
  readonly nonce: string;
  /** Where the provider sends the browser back to. */
  readonly redirect: string;
  readonly state: string;
}

/** One single sign-on by the authorization code flow with PKCE, between its two ends in a browser. */
export class SignOn {
  /** Where the user signs in. Holds nothing secret: the code that comes back is worth nothing without the verifier in here. */
  readonly address: string;
  readonly #config: Configuration;
  readonly #checks: {
    readonly pkceCodeVerifier: string;
    readonly expectedNonce: string;
    readonly expectedState: string;
  };

  private constructor(address: string, config: Configuration, verifier: string, { nonce, state }: SignOnOptions) {
    this.address = address;
    this.#config = config;
    this.#checks = { pkceCodeVerifier: verifier, expectedNonce: nonce, expectedState: state };
  }

  /** Rejects when the provider cannot be used. */
  static async start(options: SignOnOptions): Promise<SignOn> {
    const { ways, nonce, redirect, state } = options;
    // Most processes with this library sign nobody on.
    const oidc = await import('openid-client');
    const url = new URL(ways.issuer);
    // A registry takes http issuers on loopback only; somebody else's word for it is not enough.
    const isLocal = url.protocol === 'http:' && ['127.0.0.1', 'localhost', '[::1]'].includes(url.hostname);
    // Deprecated by its authors to make it stand out, for just this use.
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
    return new SignOn(href, config, verifier, options);
  }

  /** The ID token. Rejects when the provider gives none. @param returned The address that the browser came back with. */
  async finish(returned: URL): Promise<Secret<string>> {
    const { authorizationCodeGrant } = await import('openid-client');
    const checks = { ...this.#checks, idTokenExpected: true };
    const { id_token: idToken } = await authorizationCodeGrant(this.#config, returned, checks);
    if (idToken === undefined) throw new Error('no ID token came');
    return new Secret(idToken);
  }
}
