import { X509Certificate, createHash, createPrivateKey } from 'node:crypto';
import type { KeyObject } from 'node:crypto';
import { errorMessage } from '@xylem/base';
import { Secret, readKeyFile, readSecret } from '@xylem/pki';
import type { JWTHeaderParameters } from 'jose';
import * as oidc from 'openid-client';
import { readEnvironmentSecret } from '../../config.ts';
import type { OidcSettings } from '../../config/oidc-settings.ts';

/** The credential with which the registry authenticates to the OpenID provider. */
export type ClientCredential =
  | { readonly kind: 'secret'; readonly secret: Secret<string>; readonly method: OidcSettings['clientAuthMethod'] }
  | { readonly kind: 'key'; readonly key: KeyObject; readonly header: JWTHeaderParameters };

const SECRET_METHODS = ['client_secret_basic', 'client_secret_post', 'client_secret_jwt'] as const;
const ASSERTION_LIFETIME_S = 300;
const MIN_RSA_BITS = 2_048;

/** Reads the configured credential, or returns undefined for a public client. Errors name the configuration key. */
export async function loadClientCredential(settings: OidcSettings): Promise<ClientCredential | undefined> {
  const { clientSecretFile, clientSecretEnv, clientKeyFile, clientKeyId, clientAuthMethod: method } = settings;
  if (clientSecretEnv !== undefined) {
    const secret = readEnvironmentSecret(clientSecretEnv);
    if (secret === '') throw new Error('oidc.clientSecretEnv: the named environment variable is unset or empty');
    return { kind: 'secret', secret: new Secret(secret), method };
  }
  try {
    if (clientSecretFile !== undefined)
      return { kind: 'secret', secret: await readSecret(clientSecretFile, 'client secret'), method };
    return clientKeyFile === undefined ? undefined : parseClientKey(readKeyFile(clientKeyFile), clientKeyId);
  } catch (error) {
    const key = clientSecretFile === undefined ? 'clientKeyFile' : 'clientSecretFile';
    throw new Error(`oidc.${key}: ${errorMessage(error)}`, { cause: error });
  }
}

function parseClientKey(pem: string, kid: string | undefined): ClientCredential {
  if (!/-----BEGIN (?:RSA |EC )?PRIVATE KEY-----/.test(pem))
    throw new Error('the file contains no unencrypted private key in PEM format');
  const key = createPrivateKey(pem);
  const { modulusLength = 0, namedCurve } = key.asymmetricKeyDetails ?? {};
  const isRsa = key.asymmetricKeyType === 'rsa' && modulusLength >= MIN_RSA_BITS;
  if (!isRsa && namedCurve !== 'prime256v1')
    throw new Error(`unsupported key; use RSA with at least ${MIN_RSA_BITS} bits, or P-256`);
  const header: JWTHeaderParameters = { alg: isRsa ? 'RS256' : 'ES256', typ: 'JWT', ...(kid && { kid }) };
  if (!pem.includes('-----BEGIN CERTIFICATE-----')) return { kind: 'key', key, header };
  // Entra ID finds the key by the thumbprint of its certificate.
  const thumbprint = (hash: string): string =>
    createHash(hash).update(new X509Certificate(pem).raw).digest('base64url');
  return { kind: 'key', key, header: { ...header, x5t: thumbprint('sha1'), 'x5t#S256': thumbprint('sha256') } };
}

/**
 * Authenticates a token request (OpenID Connect Core 9).
 *
 * @param supported The methods that the provider's discovery document lists.
 */
export function authenticateClient(
  credential: ClientCredential | undefined,
  tokenEndpoint: string,
  supported: readonly string[],
): oidc.ClientAuth {
  if (credential === undefined) return oidc.None();
  const assertion: oidc.ModifyAssertionOptions = {
    [oidc.modifyAssertion](header, payload) {
      if (credential.kind === 'key') Object.assign(header, credential.header);
      // Entra ID and Okta require the token endpoint as the audience. The long `exp` and omitted `nbf` allow for clock
      // skew.
      Object.assign(payload, {
        aud: tokenEndpoint,
        exp: Number(payload['iat']) + ASSERTION_LIFETIME_S,
        nbf: undefined,
      });
    },
  };
  if (credential.kind === 'key') {
    const isRsa = credential.header.alg === 'RS256';
    const algorithm = isRsa ? { name: 'RSASSA-PKCS1-v1_5', hash: 'SHA-256' } : { name: 'ECDSA', namedCurve: 'P-256' };
    return oidc.PrivateKeyJwt(credential.key.toCryptoKey(algorithm, false, ['sign']), assertion);
  }
  const secret = credential.secret.reveal();
  const method = credential.method ?? SECRET_METHODS.find((name) => supported.includes(name));
  if (method === 'client_secret_post') return oidc.ClientSecretPost(secret);
  if (method === 'client_secret_jwt') return oidc.ClientSecretJwt(secret, assertion);
  // Both parts are form-encoded (RFC 6749, section 2.3.1). The library's ClientSecretBasic also escapes "-", "_" and
  // ".", so most client IDs would fail at a provider that does not decode them.
  return (_server, { client_id: clientId }, _body, headers) =>
    headers.set('authorization', `Basic ${btoa(`${encodeURIComponent(clientId)}:${encodeURIComponent(secret)}`)}`);
}
