import { createPublicKey } from 'node:crypto';
import type { KeyObject } from 'node:crypto';
import { SignJWT } from 'jose';
import type { JWTPayload } from 'jose';
import { CookieCipher, deriveP256Key, deriveSecret, keyFingerprint } from '@xylem/pki';
import type { registry as wire } from '@xylem/wire/registry';
import type { Keyring } from './keyring.ts';

export interface BrowserKeysOptions {
  readonly keyring: Pick<Keyring, 'secrets'>;
  /** The trust domain, used as the issuer of app assertions. */
  readonly domain: string;
  /** The web UI's host:port, or an empty string if it is not configured. */
  readonly page: string;
}

interface SigningKey {
  readonly secret: Buffer;
  readonly key: KeyObject;
  readonly publicKey: KeyObject;
  readonly kid: string;
}

const ALGORITHM = 'ES256';
const MS_PER_SECOND = 1_000;

/** Derives the keys that seal browser cookies and sign identity assertions for apps. Only registries can sign. */
export class BrowserKeys {
  readonly #options: BrowserKeysOptions;
  /** Cached, because `proxyKeys` is read after every change in the store, including each renewal. */
  #derived: SigningKey | undefined;

  constructor(options: BrowserKeysOptions) {
    this.#options = options;
  }

  /** The key material that is sent to root proxies. */
  get proxyKeys(): wire.BrowserKeys {
    const { publicKey, kid } = this.#signingKey();
    const key = { ...publicKey.export({ format: 'jwk' }), kid, alg: ALGORITHM, use: 'sig' };
    return { page: this.#options.page, sealingKey: this.#sealingKey(), keySet: JSON.stringify({ keys: [key] }) };
  }

  /** The cipher that encrypts values which a registry later reads back, such as passkey challenges. */
  get seal(): CookieCipher {
    return new CookieCipher(this.#sealingKey());
  }

  /** Signs a JWT that identifies the user to the app with the host name `app`. */
  async assertion(user: string, app: string, lifetimeMs: number, claims?: JWTPayload): Promise<string> {
    const { key, kid } = this.#signingKey();
    const nowS = Math.floor(Date.now() / MS_PER_SECOND);
    return new SignJWT(claims)
      .setProtectedHeader({ alg: ALGORITHM, typ: 'JWT', kid })
      .setIssuer(this.#options.domain)
      .setAudience(app)
      .setSubject(user)
      .setIssuedAt(nowS)
      .setExpirationTime(nowS + Math.ceil(lifetimeMs / MS_PER_SECOND))
      .sign(key);
  }

  #sealingKey(): Buffer {
    return deriveSecret(this.#options.keyring.secrets[0], 'xylem-browsers');
  }

  #signingKey(): SigningKey {
    const [secret] = this.#options.keyring.secrets;
    if (this.#derived?.secret === secret) return this.#derived;
    const key = deriveP256Key(secret, 'xylem-apps');
    const publicKey = createPublicKey(key);
    return (this.#derived = { secret, key, publicKey, kid: keyFingerprint(publicKey) });
  }
}
