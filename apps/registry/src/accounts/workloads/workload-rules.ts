import { X509Certificate, createPublicKey } from 'node:crypto';
import { setTimeout as sleep } from 'node:timers/promises';
import { isName } from '@xylem/base';
import { parseHostPort } from '@xylem/net';
import type { AuditLog } from '@xylem/audit';
import { RegistryRequestError, invalidError } from '@xylem/operations/errors';
import { formatLabels, parseLabels } from '@xylem/policy/labels';
import type { VersionedRecord } from '@xylem/pki';
import * as z from 'zod';
import { checkTokenLabels, rejectInvalidLabels } from '../../machines/joining/token-labels.ts';
import { isSafeUrl } from '../../config/oidc-settings.ts';
import type { RegistryStore } from '../../store/registry-store.ts';
import {
  WORKLOAD_RULES_PREFIX,
  decodeWorkloadRule,
  getServiceAccountId,
} from '../../store/records/workload-records.ts';
import type { WorkloadRuleRecord } from '../../store/records/workload-records.ts';
import type { UserStore } from '../users/users.ts';
import { checkClaimRequirements } from './workload-claims.ts';
import { Collection } from '../../store/collection.ts';
import { commitAudited, conflictError, planDeletion, planWrite } from '../../store/transaction.ts';
import { assertNotShareSite } from '../../certificates/identities/reserved-sites.ts';

export interface WorkloadRuleStoreDeps {
  readonly store: RegistryStore;
  readonly users: Pick<UserStore, 'find' | 'change'>;
  readonly audit: AuditLog;
  /** The public host:port of the root cluster, or an empty string if it is not configured. */
  readonly root: string;
  /** The longest lifetime of a login. */
  readonly userTtlMs: number;
}

type RuleInput = Omit<WorkloadRuleRecord, 'createdAtMs'>;

const MAX_RULES = 250;
const PROPAGATION_TIMEOUT_MS = 2_000;
const MAX_URL = 512;
const MAX_RULE_BYTES = 16_000;
const DEFAULT_LOGIN_TTL_S = 3_600;
const MIN_LOGIN_TTL_S = 60;
const NAME_RULE = 'use 1 to 63 lowercase letters, digits or hyphens, with no hyphen at the start or end';
/** The members of a public key that verification uses. Others, such as the certificates in `x5c`, can be large. */
const KEY_MEMBERS = new Set(['kty', 'kid', 'alg', 'use', 'key_ops', 'ext', 'n', 'e', 'crv', 'x', 'y', 'pub']);
const keySet = z.object({ keys: z.array(z.looseObject({ kty: z.string() })).min(1) });

/** The defaults for fields that a rule omits. `ttlSeconds` applies only to rules for a service account. */
export type RuleDefaults = Pick<RuleInput, 'audience' | 'ttlSeconds'>;

export function getRuleDefaults({ root, userTtlMs }: Pick<WorkloadRuleStoreDeps, 'root' | 'userTtlMs'>): RuleDefaults {
  const ttlSeconds = Math.min(DEFAULT_LOGIN_TTL_S, Math.floor(userTtlMs / 1_000));
  return { audience: parseHostPort(root)?.host ?? '', ttlSeconds };
}

/** Manages workload rules. Methods reject with a RegistryRequestError, a StoreDownError or an AuditError. */
export class WorkloadRuleStore {
  readonly #deps: WorkloadRuleStoreDeps;
  readonly #rules: Collection<WorkloadRuleRecord>;

  constructor(deps: WorkloadRuleStoreDeps) {
    this.#deps = deps;
    this.#rules = new Collection(deps.store, WORKLOAD_RULES_PREFIX, decodeWorkloadRule);
  }

  /** The rules in this replica's mirror, sorted by name. Confirm a rule with `read` before granting anything. */
  get cached(): readonly WorkloadRuleRecord[] {
    return this.#rules.mirrored;
  }

  read(name: string): Promise<VersionedRecord<WorkloadRuleRecord>> {
    return this.#rules.read(name);
  }

  list(): Promise<readonly WorkloadRuleRecord[]> {
    return this.#rules.list();
  }

  /** Stores a rule and returns it with its defaults filled in. */
  async put(input: RuleInput, replace: boolean, actor: string): Promise<WorkloadRuleRecord> {
    const audience = input.audience || getRuleDefaults(this.#deps).audience;
    const rule = { ...input, audience, jwks: readKeySet(input.jwks), ...(await this.#checkGrant(input)) };
    checkRule(rule);
    const read = await this.read(rule.name);
    if (read.record !== undefined && !replace)
      throw new RegistryRequestError('exists', `workload rule ${rule.name} already exists`, 'add --replace');
    if (read.record === undefined && this.cached.length >= MAX_RULES)
      throw invalidError(`the limit of ${MAX_RULES} workload rules has been reached`, 'remove some, or use wildcards');
    const record = { ...rule, createdAtMs: read.record?.createdAtMs ?? Date.now() };
    const { issuer, account, leaf } = rule;
    const claims = rule.claims.map(({ claim, patterns }) => `${claim}=${patterns.join('|')}`).join(' ');
    const keys = rule.jwks === '' ? 'fetched' : 'pasted';
    const details = { issuer, audience, claims, account, leaf, labels: rule.labels.join(','), keys };
    const entry = { kind: 'workload-rule.put', actor, subject: rule.name, details, change: rule } as const;
    if (!(await commitAudited(this.#deps, planWrite(read, record), entry))) throw conflictError();
    await this.#waitForMirror(read.key, JSON.stringify(record));
    return record;
  }

  /** Waits up to 2 s for a write to reach the mirror, so that a script can use a rule as soon as it has added it. */
  async #waitForMirror(key: string, value: string | undefined): Promise<void> {
    const deadline = performance.now() + PROPAGATION_TIMEOUT_MS;
    while (this.#deps.store.mirror.get(key) !== value && performance.now() < deadline) await sleep(10);
  }

  /** Deletes a rule, and ends the logins of its service account. Returns false if the rule does not exist. */
  async remove(name: string, actor: string, keepsPublications = false): Promise<boolean> {
    const { store, users } = this.#deps;
    const { key, record: text } = await store.read(this.#rules.key(name), String);
    if (text === undefined) return false;
    const { account = '' } = decodeWorkloadRule(text) ?? {};
    if (account !== '' && getServiceAccountId((await users.find(account)).record) !== undefined) {
      const revocation = { reason: `workload rule ${name} was removed`, keepsPublications };
      const entry = { kind: 'identity.revoked', actor, subject: `user/${account}`, details: revocation } as const;
      // The rule goes in the same transaction, so that it admits nobody after the revocation.
      await users.change(account, ({ record }) => {
        if (record === undefined) throw conflictError();
        return { record, steps: planDeletion(key).steps, revocation, entry };
      });
    }
    await this.#delete(name, actor);
    return true;
  }

  async #delete(name: string, actor: string): Promise<void> {
    const key = this.#rules.key(name);
    await commitAudited(this.#deps, planDeletion(key), { kind: 'workload-rule.removed', actor, subject: name });
    await this.#waitForMirror(key, undefined);
  }

  /**
   * Deletes the rules that allow logging in as a service account, so that they do not apply to a later account of that
   * name.
   */
  async removeForAccount(account: string, actor: string): Promise<void> {
    for (const rule of await this.list()) if (rule.account === account) await this.#delete(rule.name, actor);
  }

  /** Validates the identity that a rule grants, and returns the canonical lifetime and labels. */
  async #checkGrant({
    account,
    leaf,
    labels,
    ttlSeconds,
  }: RuleInput): Promise<Pick<RuleInput, 'ttlSeconds' | 'labels'>> {
    const { store, users, userTtlMs } = this.#deps;
    if ((account === '') === (leaf === ''))
      throw invalidError(
        'a workload rule grants either a service account or a site',
        'specify --service-account or --site',
      );
    if (leaf !== '') {
      if (!isName(leaf)) throw invalidError('invalid site name', NAME_RULE);
      assertNotShareSite(leaf);
      if (ttlSeconds !== 0) throw invalidError('a lifetime applies only to a service account', 'omit --ttl');
      const parsed = rejectInvalidLabels(() => parseLabels(labels));
      await checkTokenLabels(store, leaf, parsed);
      return { ttlSeconds, labels: [...formatLabels(parsed)] };
    }
    if (labels.length > 0) throw invalidError('labels apply only to a site', 'omit --label');
    if (getServiceAccountId((await users.find(account)).record) === undefined)
      throw invalidError(
        `${JSON.stringify(account.slice(0, 128))} is not a service account`,
        'create it: xylem service-accounts add',
      );
    const maxSeconds = Math.floor(userTtlMs / 1_000);
    if (ttlSeconds === 0) return { ttlSeconds: getRuleDefaults(this.#deps).ttlSeconds, labels };
    if (ttlSeconds >= MIN_LOGIN_TTL_S && ttlSeconds <= maxSeconds) return { ttlSeconds, labels };
    throw invalidError(
      `invalid login lifetime of ${ttlSeconds} s`,
      `use ${MIN_LOGIN_TTL_S} s to ${maxSeconds} s (authority.userTtlMs)`,
    );
  }
}

function checkRule(rule: RuleInput): void {
  const { name, issuer, audience, claims, jwks, ca } = rule;
  if (!isName(name)) throw invalidError('invalid workload rule name', NAME_RULE);
  if (issuer === '' || issuer.length > MAX_URL || (jwks === '' && !isSafeUrl(issuer)))
    throw invalidError(
      `invalid issuer ${JSON.stringify(issuer.slice(0, 100))}`,
      "write the https:// URL in the token's iss claim",
    );
  if (audience === '' || audience.length > MAX_URL)
    throw invalidError('the rule needs an audience', 'add --audience with a name that only this root cluster uses');
  checkClaimRequirements(issuer, claims);
  if (ca !== '' && jwks !== '')
    throw invalidError('a CA applies only to fetched keys', 'omit --ca-file or --jwks-file');
  if (ca !== '' && !isCertificate(ca)) throw invalidError('the CA file contains no certificate', 'use a PEM file');
  if (Buffer.byteLength(JSON.stringify(rule)) > MAX_RULE_BYTES)
    throw invalidError(`the rule is larger than ${MAX_RULE_BYTES} bytes`, 'remove unused keys or certificates');
}

/** Validates a pasted JSON Web Key Set and returns it as `trimKeySet` does. */
export function readKeySet(text: string): string {
  if (text === '') return '';
  const remedy = 'use the public keys at the jwks_uri of the issuer, such as: kubectl get --raw /openid/v1/jwks';
  let keys: z.output<typeof keySet>['keys'];
  try {
    ({ keys } = keySet.parse(JSON.parse(text)));
    for (const key of keys) createPublicKey({ key, format: 'jwk' });
  } catch {
    throw invalidError('the keys are not a valid JSON Web Key Set', remedy);
  }
  if (keys.some((key) => 'd' in key || 'priv' in key)) throw invalidError('the key set contains a private key', remedy);
  return trimKeySet(text);
}

/** Removes whitespace and unused members from a valid key set. */
export function trimKeySet(text: string): string {
  if (text === '') return '';
  const { keys } = keySet.parse(JSON.parse(text));
  const trim = (key: object): object =>
    Object.fromEntries(Object.entries(key).filter(([name]) => KEY_MEMBERS.has(name)));
  return JSON.stringify({ keys: keys.map(trim) });
}

function isCertificate(pem: string): boolean {
  try {
    return !pem.includes('PRIVATE KEY') && new X509Certificate(pem).raw.length > 0;
  } catch {
    return false;
  }
}
