import { randomBytes } from 'node:crypto';
import type { AuditLog } from '@xylem/audit';
import { RegistryRequestError, notFoundError } from '@xylem/operations/errors';
import { Secret } from '@xylem/pki';
import type { TransactionPlan } from '@xylem/pki';
import { API_KEY_FORMAT } from '@xylem/api/workloads';
import type { RegistryStore } from '../../store/registry-store.ts';
import type { UserRecord } from '../../store/records/user-record.ts';
import {
  API_KEYS_PREFIX,
  SERVICE_ACCOUNT_SALT,
  decodeApiKey,
  getServiceAccountId,
} from '../../store/records/workload-records.ts';
import type { ApiKeyRecord } from '../../store/records/workload-records.ts';
import type { PasswordHasher } from '../users/passwords.ts';
import { checkAssignableGroups, checkUserName } from '../users/users.ts';
import type { UserStore } from '../users/users.ts';
import { Collection } from '../../store/collection.ts';
import type { StoredRecord } from '../../store/collection.ts';
import { commitAudited, conflictError, mergeTransactions, planDeletion, planWrite } from '../../store/transaction.ts';
import { hashSecret, isSameHash, issueSecret } from '../../store/hashed-secrets.ts';

export interface ServiceAccountStoreDeps {
  readonly store: RegistryStore;
  readonly users: UserStore;
  readonly passwords: Pick<PasswordHasher, 'unusable'>;
  readonly audit: AuditLog;
}

export interface CreatedApiKey {
  readonly record: ApiKeyRecord;
  readonly text: Secret<string>;
}

type StoredApiKey = StoredRecord<ApiKeyRecord>;

const DAY_S = 86_400;
const DEFAULT_KEY_TTL_S = 90 * DAY_S;
const MAX_KEY_TTL_S = 366 * DAY_S;
/** An expired key stays in the store this long, so that a job that still uses the key is told that it has expired. */
const EXPIRED_RETENTION_MS = 7 * DAY_S * 1_000;
const MAX_KEYS_PER_ACCOUNT = 16;
const LAST_USE_PRECISION_MS = 3_600_000;

/** Manages service accounts and their API keys. Methods reject like those of `UserStore`. */
export class ServiceAccountStore {
  readonly #deps: ServiceAccountStoreDeps;
  readonly #keys: Collection<ApiKeyRecord>;

  constructor(deps: ServiceAccountStoreDeps) {
    this.#deps = deps;
    this.#keys = new Collection(deps.store, API_KEYS_PREFIX, decodeApiKey);
  }

  /** @param inherits See `UserStore.change`. */
  async add(name: string, groups: readonly string[], actor: string, inherits = false): Promise<UserRecord> {
    checkUserName(name);
    checkAssignableGroups(groups);
    return this.#deps.users.change(
      name,
      ({ record }) => {
        if (record !== undefined)
          throw new RegistryRequestError(
            'exists',
            `a user or service account named ${name} already exists`,
            'choose another name',
          );
        const salt = `${SERVICE_ACCOUNT_SALT}${randomBytes(16).toString('base64url')}`;
        const nowMs = Date.now();
        const account: UserRecord = {
          name,
          groups: [...new Set(groups)].sort(),
          password: { ...this.#deps.passwords.unusable(), salt },
          sshKeys: [],
          passkeys: [],
          published: [],
          disabled: false,
          createdAtMs: nowMs,
          changedBy: actor,
          changedAtMs: nowMs,
        };
        const details = { groups: account.groups.join(',').slice(0, 200), serviceAccount: true };
        return { record: account, steps: [], entry: { kind: 'user.put', actor, subject: `user/${name}`, details } };
      },
      inherits,
    );
  }

  async list(): Promise<readonly UserRecord[]> {
    return (await this.#deps.users.list()).filter((record) => getServiceAccountId(record) !== undefined);
  }

  /** Removes a service account, which invalidates its keys and ends its logins. Returns false if there is none. */
  async remove(name: string, actor: string): Promise<boolean> {
    const { users } = this.#deps;
    return getServiceAccountId((await users.find(name)).record) !== undefined && users.remove(name, actor);
  }

  /** Returns the keys of one service account, or of all if `account` is empty, oldest first. */
  async listKeys(account: string): Promise<readonly ApiKeyRecord[]> {
    const { users } = this.#deps;
    const accounts = account === '' ? await users.list() : [await this.#requireAccount(account)];
    const ids = new Set(accounts.map(getServiceAccountId));
    return (await this.#keys.list())
      .filter(({ accountId }) => ids.has(accountId))
      .sort((a, b) => a.createdAtMs - b.createdAtMs);
  }

  /** Creates a key. Only a hash is stored, so the key cannot be retrieved later. */
  async addKey(account: string, ttlSeconds: number, actor: string): Promise<CreatedApiKey> {
    const owner = await this.#requireAccount(account);
    await this.#checkKeyCount(account, MAX_KEYS_PER_ACCOUNT);
    return this.#createKey(owner, ttlSeconds, actor, { compares: [], steps: [] }, {});
  }

  /**
   * Creates a replacement key. The same transaction makes the old key expire no later than the end of the grace period.
   */
  async rotateKey(
    id: string,
    { ttlSeconds, graceSeconds }: { readonly ttlSeconds: number; readonly graceSeconds: number },
    actor: string,
  ): Promise<CreatedApiKey & { readonly previous: ApiKeyRecord }> {
    const read = await this.#keys.find(id);
    const owner = read && (await this.#deps.users.find(read.record.account)).record;
    if (read === undefined || owner === undefined || getServiceAccountId(owner) !== read.record.accountId)
      throw notFoundError('invalid', 'API key not found', 'see: xylem api-keys ls');
    // Allow twice the usual number of keys, so that an account at the limit can still rotate every key once.
    await this.#checkKeyCount(owner.name, 2 * MAX_KEYS_PER_ACCOUNT);
    const previous = {
      ...read.record,
      expiresAtMs: Math.min(read.record.expiresAtMs, Date.now() + graceSeconds * 1_000),
    };
    const plan = planWrite(read, previous, findRetentionEndMs(previous) - Date.now());
    const details = { replaces: id, replacedExpiresAtMs: previous.expiresAtMs };
    return { ...(await this.#createKey(owner, ttlSeconds, actor, plan, details)), previous };
  }

  /**
   * Deletes a key. Also ends the account's logins and publications, because they may have been created with that key.
   * Returns false if there is no such key.
   */
  async revokeKey(id: string, actor: string): Promise<boolean> {
    const { users } = this.#deps;
    const read = await this.#keys.find(id);
    if (read === undefined) return false;
    const { account, accountId } = read.record;
    const plan = planDeletion(read.key);
    const entry = { kind: 'api-key.revoked', actor, subject: `user/${account}`, details: { key: id } } as const;
    if (getServiceAccountId((await users.find(account)).record) !== accountId)
      return commitAudited(this.#deps, plan, entry);
    await users.change(account, ({ record }) => {
      if (record === undefined) throw new RegistryRequestError('conflict', `${account} was just removed`, 'try again');
      return { record, steps: plan.steps, revocation: { reason: 'an API key was revoked' }, entry };
    });
    return true;
  }

  /** Returns the stored record of a key, which may have expired, or undefined if the key is wrong. */
  async findKey(text: string): Promise<StoredApiKey | undefined> {
    const [, id = '', secret = ''] = API_KEY_FORMAT.exec(text) ?? [];
    const read = await this.#keys.find(id);
    return read && isSameHash(read.record.hash, hashSecret(secret)) ? read : undefined;
  }

  /** Returns the writes that record a use of the key. They fail if the key has changed since it was read. */
  planKeyUse(read: StoredApiKey): TransactionPlan {
    const lastUsedAtMs = Date.now();
    const plan = planWrite(read, { ...read.record, lastUsedAtMs });
    return lastUsedAtMs - read.record.lastUsedAtMs < LAST_USE_PRECISION_MS ? { ...plan, steps: [] } : plan;
  }

  async #createKey(
    owner: UserRecord,
    ttlSeconds: number,
    actor: string,
    extraPlan: TransactionPlan,
    extraDetails: Readonly<Record<string, string | number>>,
  ): Promise<CreatedApiKey> {
    if (ttlSeconds > MAX_KEY_TTL_S) {
      const detail = `the lifetime of an API key must be at most ${MAX_KEY_TTL_S / DAY_S} days`;
      throw new RegistryRequestError('invalid', detail, 'choose a shorter lifetime');
    }
    const [id, { secret, hash }] = [randomBytes(6).toString('hex'), issueSecret()];
    const createdAtMs = Date.now();
    const record: ApiKeyRecord = {
      id,
      hash,
      account: owner.name,
      accountId: getServiceAccountId(owner) ?? '',
      createdAtMs,
      createdBy: actor,
      expiresAtMs: createdAtMs + (ttlSeconds || DEFAULT_KEY_TTL_S) * 1_000,
      lastUsedAtMs: 0,
    };
    const plan = mergeTransactions(
      this.#keys.planCreation(id, record, findRetentionEndMs(record) - Date.now()),
      extraPlan,
    );
    const details = { key: id, expiresAtMs: record.expiresAtMs, ...extraDetails };
    const entry = { kind: 'api-key.added', actor, subject: `user/${owner.name}`, details } as const;
    if (await commitAudited(this.#deps, plan, entry)) return { record, text: new Secret(`xylem-key.${id}.${secret}`) };
    throw conflictError();
  }

  async #checkKeyCount(account: string, limit: number): Promise<void> {
    const valid = (await this.listKeys(account)).filter(({ expiresAtMs }) => expiresAtMs > Date.now());
    if (valid.length < limit) return;
    const detail = `${account} already has ${valid.length} API keys, which is the limit`;
    throw new RegistryRequestError('invalid', detail, 'revoke one: xylem api-keys rm');
  }

  async #requireAccount(name: string): Promise<UserRecord> {
    const { record } = await this.#deps.users.find(name);
    if (record !== undefined && getServiceAccountId(record) !== undefined) return record;
    const detail = `${JSON.stringify(name.slice(0, 128))} is not a service account`;
    throw new RegistryRequestError('invalid', detail, 'see: xylem service-accounts ls');
  }
}

/** Returns how long the store keeps a key. */
export function findRetentionEndMs({ expiresAtMs }: ApiKeyRecord): number {
  return expiresAtMs + EXPIRED_RETENTION_MS;
}
