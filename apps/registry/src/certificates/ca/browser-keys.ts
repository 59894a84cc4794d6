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
  readonly #derived = new WeakMap<Buffer, SigningKey>();

  constructor(options: BrowserKeysOptions) {
    this.#options = options;
  }

  /** The key material for root proxies. During a CA rotation, the key set also announces the next signing key. */
  get proxyKeys(): wire.BrowserKeys {
    const keys = this.#options.keyring.secrets.map((secret) => {
      const { publicKey, kid } = this.#signingKey(secret);
      return { ...publicKey.export({ format: 'jwk' }), kid, alg: ALGORITHM, use: 'sig' };
    });
    return { page: this.#options.page, sealingKey: this.#sealingKey(), keySet: JSON.stringify({ keys }) };
  }

  /** The cipher that encrypts values which a registry later reads back, such as passkey challenges. */
  get seal(): CookieCipher {
    return new CookieCipher(this.#sealingKey());
  }

  /** Signs a JWT that identifies the user to the app with the host name `app`. */
  async assertion(user: string, app: string, lifetimeMs: number, claims?: JWTPayload): Promise<string> {
    const { key, kid } = this.#signingKey(this.#options.keyring.secrets[0]);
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

  #signingKey(secret: Buffer): SigningKey {
    const known = this.#derived.get(secret);
    if (known !== undefined) return known;
    const key = deriveP256Key(secret, 'xylem-apps');
    const publicKey = createPublicKey(key);
    const derived = { key, publicKey, kid: keyFingerprint(publicKey) };
    this.#derived.set(secret, derived);
    return derived;
  }
}
