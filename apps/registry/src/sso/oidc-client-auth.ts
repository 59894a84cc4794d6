import { X509Certificate, createHash, createPrivateKey, randomUUID } from 'node:crypto';
import type { KeyObject } from 'node:crypto';
import { errorMessage } from '@xylem/base';
import { Secret, readKeyFile, readSecret } from '@xylem/pki';
import { SignJWT } from 'jose';
import type { JWTHeaderParameters } from 'jose';
import { readEnvironmentSecret } from '../config.ts';
import type { OidcSettings } from '../config/oidc-settings.ts';

/** The credential with which the registry authenticates to the OpenID provider. */
export type ClientCredential =
  | { readonly kind: 'secret'; readonly secret: Secret<string>; readonly method: OidcSettings['clientAuthMethod'] }
  | { readonly kind: 'key'; readonly key: KeyObject; readonly header: JWTHeaderParameters };

/** The headers and form fields that identify the client in a token request. */
interface ClientAuthentication {
  readonly headers: Readonly<Record<string, string>>;
  readonly fields: Readonly<Record<string, string>>;
}

const SECRET_METHODS = ['client_secret_basic', 'client_secret_post', 'client_secret_jwt'] as const;
const ASSERTION_TYPE = 'urn:ietf:params:oauth:client-assertion-type:jwt-bearer';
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
export async function authenticateClient(
  clientId: string,
  credential: ClientCredential | undefined,
  tokenEndpoint: string,
  supported: readonly string[],
): Promise<ClientAuthentication> {
  const inForm = (fields: Readonly<Record<string, string>>): ClientAuthentication => ({
    headers: {},
    fields: { client_id: clientId, ...fields },
  });
  const withAssertion = async (header: JWTHeaderParameters, key: KeyObject | Uint8Array) => {
    const assertion = new SignJWT({ iss: clientId, sub: clientId, aud: tokenEndpoint, jti: randomUUID() });
    const signed = await assertion.setProtectedHeader(header).setIssuedAt().setExpirationTime('5m').sign(key);
    return inForm({ client_assertion_type: ASSERTION_TYPE, client_assertion: signed });
  };
  if (credential === undefined) return inForm({});
  if (credential.kind === 'key') return withAssertion(credential.header, credential.key);
  const secret = credential.secret.reveal();
  const method = credential.method ?? SECRET_METHODS.find((name) => supported.includes(name));
  if (method === 'client_secret_post') return inForm({ client_secret: secret });
  if (method === 'client_secret_jwt') return withAssertion({ alg: 'HS256' }, Buffer.from(secret));
  // Both parts are form-encoded before they are joined (RFC 6749, section 2.3.1).
  const basic = Buffer.from(`${encodeURIComponent(clientId)}:${encodeURIComponent(secret)}`).toString('base64');
  return { headers: { authorization: `Basic ${basic}` }, fields: {} };
}
