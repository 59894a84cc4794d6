import { isName } from '@xylem/base';
import type { AuditLog } from '@xylem/audit';
import { RegistryRequestError } from '@xylem/operations/errors';
import { Secret } from '@xylem/pki';
import { Collection } from '../../store/collection.ts';
import type { RegistryStore } from '../../store/registry-store.ts';
import { hashSecret, isSameHash, issueSecret } from '../../store/hashed-secrets.ts';
import { SCIM_TOKENS_PREFIX, decodeScimToken } from './records.ts';
import type { ScimTokenRecord } from './records.ts';

const TOKEN = /^xylem-scim\.([a-z0-9-]{1,63})\.([\w-]{43})$/;
const MAX_SCIM_TOKENS = 16;
const LAST_USE_PRECISION_MS = 60_000;

/**
 * Manages the bearer tokens of identity providers. They do not expire, because an expired one would silently stop
 * deactivations. Methods reject with a RegistryRequestError, a StoreDownError or an AuditError.
 */
export class ScimTokenStore {
  readonly #tokens: Collection<ScimTokenRecord>;
  readonly #audit: AuditLog;

  constructor(store: RegistryStore, audit: AuditLog) {
    this.#tokens = new Collection(store, SCIM_TOKENS_PREFIX, decodeScimToken);
    this.#audit = audit;
  }

  /** Creates a token. Only a hash is stored, so the token cannot be retrieved later. */
  async add(name: string, actor: string): Promise<{ readonly record: ScimTokenRecord; readonly text: Secret<string> }> {
    if (!isName(name)) {
      const remedy = 'use 1 to 63 lowercase letters, digits or hyphens, such as okta';
      throw new RegistryRequestError('invalid', `invalid SCIM token name ${JSON.stringify(name.slice(0, 64))}`, remedy);
    }
    if ((await this.list()).length >= MAX_SCIM_TOKENS) {
      const remedy = 'remove one: xylem users scim rm';
      throw new RegistryRequestError(
        'conflict',
        `the limit of ${MAX_SCIM_TOKENS} SCIM tokens has been reached`,
        remedy,
      );
    }
    const { secret, hash } = issueSecret();
    const record = { name, hash, createdAtMs: Date.now(), createdBy: actor, lastUsedAtMs: 0 };
    const result = { record, text: new Secret(`xylem-scim.${name}.${secret}`) };
    return this.#tokens.update(
      name,
      (known) => {
        if (known === undefined) return { result, record, entry: { kind: 'scim-token.added', actor, subject: name } };
        throw new RegistryRequestError('exists', `SCIM token ${name} already exists`, 'choose another name');
      },
      this.#audit,
    );
  }

  list(): Promise<readonly ScimTokenRecord[]> {
    return this.#tokens.list();
  }

  /** Returns false if there is no such token. Users who were disabled with the token stay disabled. */
  async remove(name: string, actor: string): Promise<boolean> {
    if (!isName(name)) return false;
    const entry = { kind: 'scim-token.removed', actor, subject: name } as const;
    return this.#tokens.update(
      name,
      (known) => (known === undefined ? { result: false } : { result: true, record: null, entry }),
      this.#audit,
    );
  }

  /** Returns the name of a valid token. It reads the store, so a removed token fails at every registry at once. */
  async verify(text: string): Promise<string | undefined> {
    const [, name, secret = ''] = TOKEN.exec(text) ?? [];
    const read = name === undefined ? undefined : await this.#tokens.find(name);
    if (read === undefined || !isSameHash(read.record.hash, hashSecret(secret))) return undefined;
    const lastUsedAtMs = Date.now();
    if (lastUsedAtMs - read.record.lastUsedAtMs >= LAST_USE_PRECISION_MS)
      await this.#tokens.replace(read, { ...read.record, lastUsedAtMs }).catch(() => false);
    return name;
  }
}
