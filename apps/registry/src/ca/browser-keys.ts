import { createPublicKey } from 'node:crypto';
import { SignJWT } from 'jose';
import { Seal } from '@xylem/trust/tokens';
import { derivedKey, derivedSecret, keyFingerprint } from '@xylem/trust/pki';
import type { registry as wire } from '@xylem/wire/registry';
import type { Keyring } from './keyring.ts';

export interface BrowserKeysOptions {
  readonly keyring: Pick<Keyring, 'secrets'>;
  /** Names the root cluster to apps. */
  readonly domain: string;
  /** host:port of the page; empty: not known. */
  readonly page: string;
}

const ALGORITHM = 'ES256';
const MS_PER_SECOND = 1_000;

/** Keys for what browsers keep, and for what apps hear of their users. The same for all registries, and only they sign. */
export class BrowserKeys {
  readonly #options: BrowserKeysOptions;

  constructor(options: BrowserKeysOptions) {
    this.#options = options;
  }

  /** For root proxies. */
  get shown(): wire.BrowserKeys {
    const { publicKey, kid } = this.#signing();
    const key = { ...publicKey.export({ format: 'jwk' }), kid, alg: ALGORITHM, use: 'sig' };
    return { page: this.#options.page, sealingKey: this.#sealingKey(), keySet: JSON.stringify({ keys: [key] }) };
  }

  /** For what only registries look at again. */
  get seal(): Seal {
    return new Seal(this.#sealingKey());
  }

  /** Tells one app who the user is. @param app Its host name. */
  async assertion(user: string, app: string, lifetimeMs: number): Promise<string> {
    const { key, kid } = this.#signing();
    const nowS = Math.floor(Date.now() / MS_PER_SECOND);
    return new SignJWT({})
      .setProtectedHeader({ alg: ALGORITHM, typ: 'JWT', kid })
      .setIssuer(this.#options.domain)
      .setAudience(app)
      .setSubject(user)
      .setIssuedAt(nowS)
      .setExpirationTime(nowS + Math.ceil(lifetimeMs / MS_PER_SECOND))
      .sign(key);
  }

  #sealingKey(): Buffer {
    return derivedSecret(this.#options.keyring.secrets[0], 'xylem-browsers');
  }

  #signing() {
    const key = derivedKey(this.#options.keyring.secrets[0], 'xylem-apps');
    const publicKey = createPublicKey(key);
    return { key, publicKey, kid: keyFingerprint(publicKey) };
  }
}
