import { X509Certificate } from 'node:crypto';
import { once } from 'node:events';
import { errorMessage } from '@xylem/base';
import { OperatingError } from '@xylem/service';
import { CsrError, csrKeyFingerprint } from '@xylem/pki';
import { readTextFile } from '@xylem/platform/read-text';
import { SIGN_ON_CALLBACK_PATH, signOnSecrets } from '@xylem/api';
import type { SignOnFinishRequest, SignOnStartRequest } from '@xylem/api';
import * as z from 'zod';
import { hasClientCredential, isSafeUrl } from '../../config/oidc-settings.ts';
import type { OidcSettings } from '../../config/oidc-settings.ts';
import { claimAt, hasGroupOverage } from './groups-claim.ts';
import type { OidcClaims } from './groups-claim.ts';
import { IdTokenVerifier } from './id-token.ts';
import type { IdTokenClaims } from './id-token.ts';
import { loadClientCredential } from './oidc-client-auth.ts';
import { buildAuthorizationUrl, redeemCode } from './oidc-code-flow.ts';
import { loginRefused, providerUnavailable } from './oidc-error.ts';
import { ProviderHttpClient, describeProviderError } from './oidc-http.ts';
import { lacksClaims, readIdentity } from './oidc-identity.ts';
import type { ExternalIdentity, ProviderAuthentication } from './oidc-identity.ts';
import { OidcProvider } from './oidc-provider.ts';
import type { OidcProviderMetadata } from './oidc-provider.ts';
import { buildMfaParameters, readAuthenticationTime } from './provider-mfa.ts';

interface Registration {
  readonly clientId: string;
  readonly isConfidential: boolean;
  readonly redirect: string;
}

interface Exchange extends Registration {
  readonly metadata: OidcProviderMetadata;
  readonly signal: AbortSignal;
}

/** Total time allowed for the token, userinfo and group requests of one login. */
const EXCHANGE_TIMEOUT_MS = 8_000;
/** Limit on concurrent token requests, because unauthenticated clients can trigger them. */
const MAX_EXCHANGES = 128;
const MAX_CA_BYTES = 1_048_576;

const memberObjects = z.object({ value: z.array(z.string()) });

/**
 * The registry's side of single sign-on: the authorization code flow with PKCE. It stores nothing between `start` and
 * `finish`, which may run on different replicas. Both derive the nonce and the PKCE verifier from the client's key and
 * secret salt, so a code is useless to any other client. Methods reject with an OidcError.
 */
export class OidcRelyingParty {
  readonly settings: OidcSettings;
  readonly #http: ProviderHttpClient;
  readonly #provider: OidcProvider;
  readonly #tokens: IdTokenVerifier;
  readonly #sharedRedirect: string | undefined;
  #exchanges = 0;

  /** @param root The public host:port of the web UI, if it is configured. */
  constructor(settings: OidcSettings, root?: string) {
    this.settings = settings;
    this.#http = new ProviderHttpClient(settings.caFile === undefined ? undefined : readCaFile(settings.caFile));
    this.#provider = new OidcProvider(settings, this.#http);
    this.#tokens = new IdTokenVerifier(settings, this.#provider);
    // Only a confidential client defaults to the web UI's redirect URI. A public client has a loopback URI registered
    // for the CLI.
    const usesRoot = root !== undefined && hasClientCredential(settings);
    this.#sharedRedirect =
      settings.redirectUrl ?? (usesRoot ? new URL(`https://${root}${SIGN_ON_CALLBACK_PATH}`).href : undefined);
  }

  /** Rejects with an OperatingError if the client secret or key cannot be read. */
  async checkCredential(): Promise<void> {
    await loadClientCredential(this.settings).catch((error: unknown) => {
      throw new OperatingError(errorMessage(error), { cause: error });
    });
  }

  /** Returns the provider's authorization URL. `isWeb` is set if a root proxy sent the request for the web UI. */
  async start(login: SignOnStartRequest, isWeb: boolean): Promise<string> {
    const { clientId, redirect } = this.#registration(login.redirect, isWeb);
    const { nonce, verifier } = await deriveSecrets(login.request, login.salt);
    const metadata = await this.#provider.metadata();
    const { scopes, hostedDomains: [domain = '*', otherDomain] = [] } = this.settings;
    const parameters = {
      scope: [...new Set(['openid', ...scopes])].join(' '),
      state: login.state,
      nonce,
      ...buildMfaParameters(this.settings, login.reauthenticate === true),
      // This only preselects the account at Google. The ID token's hd claim is what is enforced.
      ...(domain !== '*' && otherDomain === undefined && { hd: domain }),
    };
    return buildAuthorizationUrl({ metadata, clientId, redirect, verifier }, parameters);
  }

  /** Exchanges the authorization code and returns the user's identity. */
  async finish(login: SignOnFinishRequest, isWeb: boolean): Promise<ExternalIdentity> {
    if (this.#exchanges >= MAX_EXCHANGES) throw providerUnavailable('too many logins are in progress; try again');
    this.#exchanges += 1;
    const signal = AbortSignal.timeout(EXCHANGE_TIMEOUT_MS);
    // Discovery and key requests are shared between logins, so the signal does not abort them. It only ends this
    // login's wait.
    const late = once(signal, 'abort').then(() => Promise.reject(providerUnavailable('it did not respond in time')));
    try {
      return await Promise.race([this.#exchange(login, isWeb, signal), late]);
    } finally {
      this.#exchanges -= 1;
    }
  }

  async #exchange(login: SignOnFinishRequest, isWeb: boolean, signal: AbortSignal): Promise<ExternalIdentity> {
    const registration = this.#registration(login.redirect, isWeb);
    const { nonce, verifier } = await deriveSecrets(login.request, login.salt);
    const exchange = { ...registration, metadata: await this.#provider.metadata(), signal };
    const credential = exchange.isConfidential
      ? await loadClientCredential(this.settings).catch((error: unknown) => {
          throw providerUnavailable(errorMessage(error), error);
        })
      : undefined;
    const tokens = await redeemCode(this.#http, { ...exchange, response: login.response, verifier, credential });
    const expected = { clientIds: [exchange.clientId], nonce, isFromProvider: true };
    const claims = await this.#tokens.verify(tokens.idToken, expected);
    const fetched = {
      ...(await this.#fetchUserinfo(exchange, claims, tokens.accessToken)),
      ...(await this.#fetchEntraGroups(exchange, claims, tokens.accessToken)),
    };
    checkGroupsScope(tokens.scope, [claims, fetched], this.settings);
    return readIdentity(claims, fetched, this.settings);
  }

  /** Verifies an ID token that a client obtained itself. */
  async verifyIdToken(idToken: string, salt: string, request: string): Promise<ExternalIdentity> {
    const { clientId, webClientId = clientId } = this.settings;
    // Accept only tokens for public clients. The registry redeems a confidential client's codes itself, so a token for
    // such a client that arrives here would bypass the userinfo check.
    const clientIds = [clientId, webClientId].filter((id) => id !== webClientId || !hasClientCredential(this.settings));
    if (clientIds.length === 0)
      throw loginRefused('single sign-on on this cluster requires a newer client; upgrade xylem');
    const { nonce } = await deriveSecrets(request, salt);
    const claims = await this.#tokens.verify(idToken, { clientIds, nonce, isFromProvider: false });
    return readIdentity(claims, {}, this.settings);
  }

  /** See `readAuthenticationTime`. */
  async findAuthenticationTime({ authTimeMs }: ProviderAuthentication): Promise<number | undefined> {
    return readAuthenticationTime(authTimeMs, { ...(await this.#provider.metadata()), issuer: this.settings.issuer });
  }

  /** @param callback Where the client receives the authorization response. */
  #registration(callback: string, isWeb: boolean): Registration {
    const { clientId, webClientId = clientId } = this.settings;
    const url = isSafeUrl(callback) ? new URL(callback) : undefined;
    if (url === undefined || (!isWeb && url.hostname !== '127.0.0.1'))
      throw loginRefused('invalid redirect address; use https for the web UI and 127.0.0.1 for the CLI');
    // A separate CLI client redirects straight to the CLI, so that root proxies never see its codes.
    if (!isWeb && webClientId !== clientId) return { clientId, isConfidential: false, redirect: callback };
    const redirect = this.#sharedRedirect ?? callback;
    const { origin } = new URL(redirect);
    if (isWeb && origin !== url.origin) throw loginRefused(`single sign-on works only at ${origin}; sign in there`);
    return { clientId: webClientId, isConfidential: hasClientCredential(this.settings), redirect };
  }

  /**
   * Fetches claims that the ID token lacks. If the request fails, the login fails, because a deny rule may depend on
   * those claims.
   */
  async #fetchUserinfo(exchange: Exchange, claims: IdTokenClaims, accessToken: string): Promise<OidcClaims> {
    const { metadata, clientId, signal } = exchange;
    const url = metadata.userinfo_endpoint;
    // Microsoft's userinfo endpoints return nothing that the ID token does not have.
    const isUseful = !metadata.msgraph_host && !metadata.access_token_issuer && this.settings.userinfo !== false;
    if (!url || !isUseful || !lacksClaims(claims, this.settings)) return {};
    const headers = { authorization: `Bearer ${accessToken}`, accept: 'application/json, application/jwt' };
    const response = await this.#http.send({ purpose: 'userinfo', url, headers, signal });
    if (response.status !== 200)
      throw providerUnavailable(`the userinfo request failed: ${describeProviderError(response)}; see oidc.userinfo`);
    const isSigned = response.headers['content-type']?.toLowerCase().startsWith('application/jwt') === true;
    const fetched = isSigned
      ? await this.#tokens.verifyUserinfo(response.text.trim(), claims.iss, clientId)
      : z.looseObject({}).safeParse(response.json).data;
    if (fetched === undefined) throw providerUnavailable('its userinfo response is not a JSON object');
    // OpenID Connect Core 5.3.2 requires this check against token substitution.
    if (fetched['sub'] !== claims.sub)
      throw loginRefused('the userinfo response is about a different user than the ID token');
    return fetched;
  }

  /** Asks Microsoft Graph for the groups of a user who has too many for an ID token. */
  async #fetchEntraGroups(exchange: Exchange, claims: IdTokenClaims, accessToken: string): Promise<OidcClaims> {
    const { metadata, signal } = exchange;
    const { groupsClaim, scopes } = this.settings;
    const mayAsk = scopes.some((scope) => /(?:^|\/)user\.read$/i.test(scope));
    if (!metadata.msgraph_host || !mayAsk || groupsClaim !== 'groups' || !hasGroupOverage(claims, groupsClaim))
      return {};
    // The URL in the token's _claim_sources may name the retired Azure AD Graph, so it is not used.
    const response = await this.#http.send({
      purpose: 'Microsoft Graph',
      url: `https://${metadata.msgraph_host}/v1.0/me/getMemberObjects`,
      headers: { authorization: `Bearer ${accessToken}`, 'content-type': 'application/json' },
      body: JSON.stringify({ securityEnabledOnly: false }),
      signal,
    });
    const groups = memberObjects.safeParse(response.json).data?.value;
    if (response.status === 200 && groups !== undefined) return { groups };
    throw providerUnavailable(`cannot read your groups from Microsoft Graph: ${describeProviderError(response)}`);
  }
}

async function deriveSecrets(request: string, salt: string): Promise<ReturnType<typeof signOnSecrets>> {
  try {
    return signOnSecrets(await csrKeyFingerprint(request), salt);
  } catch (error) {
    throw error instanceof CsrError ? loginRefused(error.message) : error;
  }
}

/**
 * Checks that the provider granted the groups scope. A user could remove the scope from the authorization URL to appear
 * to have no groups.
 */
function checkGroupsScope(granted: string | undefined, sources: readonly OidcClaims[], settings: OidcSettings): void {
  const { groupsClaim, scopes } = settings;
  if (!granted || groupsClaim === undefined || sources.some((claims) => claimAt(claims, groupsClaim) !== undefined))
    return;
  const missing = scopes.find(
    (scope) => ['groups', groupsClaim].includes(scope) && !granted.split(' ').includes(scope),
  );
  if (missing !== undefined)
    throw loginRefused(
      `your groups are unknown: the provider did not grant the scope "${missing}"; grant it, or remove it from oidc.scopes`,
    );
}

function readCaFile(path: string): string {
  try {
    const pem = readTextFile(path, MAX_CA_BYTES);
    // Node ignores CA text that it cannot parse, so parse it here to report a wrong file.
    new X509Certificate(pem);
    return pem;
  } catch (error) {
    throw new OperatingError(`oidc.caFile: cannot read a PEM certificate from ${path}: ${errorMessage(error)}`, {
      cause: error,
    });
  }
}
