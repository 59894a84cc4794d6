/**
 * Keeps the RSA keys that sign ID tokens. Each key belongs to one of the CA's lasting secrets, and is stored encrypted
 * with that secret. It therefore survives a routine CA rotation, ends with the distrust of a stolen root, and is
 * unreadable in a drill, which has a CA of its own.
 */
import { createPrivateKey, createPublicKey, generateKeyPair } from 'node:crypto';
import type { KeyObject } from 'node:crypto';
import { promisify } from 'node:util';
import { BoundedMap } from '@xylem/base/bounded-map';
import { CookieCipher, deriveSecret, keyFingerprint } from '@xylem/pki';
import type { JWK } from 'jose';
import type { SshSecrets } from '../../certificates/ca/ssh-secrets.ts';
import { Collection } from '../../store/collection.ts';
import { OPENID_KEYS_PREFIX } from '../../store/records/openid-records.ts';
import { RecordError } from '../../store/registry-store.ts';
import type { RegistryStore } from '../../store/registry-store.ts';
import { retryOnConflict } from '../../store/transaction.ts';

const PURPOSE = 'xylem-openid-key';
const MAX_CACHED_KEYS = 8;

export class OpenIdSigningKeys {
  readonly #secrets: Pick<SshSecrets, 'withSuccessors'>;
  readonly #records: Collection<string>;
  readonly #keys = new BoundedMap<string, Promise<JWK>>(MAX_CACHED_KEYS);

  constructor(store: RegistryStore, secrets: Pick<SshSecrets, 'withSuccessors'>) {
    this.#secrets = secrets;
    this.#records = new Collection(store, OPENID_KEYS_PREFIX, String);
  }

  /**
   * Returns private keys, and creates those that are missing. The first one signs. The others are published, so that
   * apps know them before one takes over. Rejects with a StoreDownError.
   */
  list(): Promise<JWK[]> {
    return Promise.all(
      this.#secrets.withSuccessors.map((secret) => {
        const id = deriveSecret(secret, `${PURPOSE}-id`).toString('hex');
        const key = this.#keys.get(id) ?? this.#open(id, new CookieCipher(deriveSecret(secret, PURPOSE)));
        this.#keys.set(id, key);
        return key.catch((error: unknown) => {
          this.#keys.set(id, undefined);
          throw error;
        });
      }),
    );
  }

  async #open(id: string, cipher: CookieCipher): Promise<JWK> {
    const key = await retryOnConflict(async (): Promise<KeyObject | undefined> => {
      const read = await this.#records.read(id);
      if (read.record !== undefined) {
        const pem = cipher.decrypt(read.record, PURPOSE);
        if (pem === undefined) throw new RecordError(read.key);
        return createPrivateKey(pem);
      }
      const { privateKey } = await promisify(generateKeyPair)('rsa', { modulusLength: 2_048 });
      const sealed = cipher.encrypt(String(privateKey.export({ type: 'pkcs8', format: 'pem' })), PURPOSE);
      return (await this.#records.replace(read, sealed)) ? privateKey : undefined;
    });
    return { ...key.export({ format: 'jwk' }), kid: keyFingerprint(createPublicKey(key)), alg: 'RS256', use: 'sig' };
  }
}
