/** External account binding (RFC 8555, section 7.3.4). */
import { errorMessage } from '@xylem/base';
import { readSecret } from '@xylem/pki';
import { FlattenedSign } from 'jose';
import { readEnvironmentSecret } from '../../../config.ts';
import type { AcmeSettings } from '../../../config.ts';

export type ExternalAccount = NonNullable<AcmeSettings['externalAccount']>;

/** Signs the public key of an ACME account with the CA's HMAC key. `url` is the CA's newAccount URL. */
export async function signAccountBinding(account: ExternalAccount, jwk: object, url: string): Promise<object> {
  const key = await readHmacKey(account).catch((error: unknown) => {
    const setting = account.keyFile === undefined ? 'keyEnv' : 'keyFile';
    throw new Error(`acme.externalAccount.${setting}: ${errorMessage(error)}`, { cause: error });
  });
  const header = { alg: 'HS256', kid: account.keyId, url };
  return new FlattenedSign(Buffer.from(JSON.stringify(jwk))).setProtectedHeader(header).sign(key);
}

async function readHmacKey({ keyFile, keyEnv = '' }: ExternalAccount): Promise<Buffer> {
  const text =
    keyFile === undefined ? readEnvironmentSecret(keyEnv).trim() : (await readSecret(keyFile, 'key')).reveal();
  if (text === '') throw new Error('the named environment variable is unset or empty');
  if (!/^[\w+/-]{2,}={0,2}$/.test(text))
    throw new Error('the key is not base64url; copy it exactly as the CA shows it');
  return Buffer.from(text, 'base64url');
}
