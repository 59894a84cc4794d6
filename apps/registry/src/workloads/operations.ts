import { normalizeGroupName, normalizeUserName } from '@xylem/base';
import type { MethodBinding } from '@xylem/grpc';
import { formatCaPin } from '@xylem/api';
import { WorkloadService } from '@xylem/wire/admin';
import type { workload } from '@xylem/wire/admin';
import { creationWarnings, removalWarnings } from '../policy/name-reuse.ts';
import type { AccessServices } from '../access/open-access.ts';
import type { CreatedApiKey } from './service-accounts.ts';
import { findUserWarnings } from '../users/user-warnings.ts';
import type { CaService } from '../ca/ca-service.ts';
import { RegistryRequestError } from '../errors.ts';
import type { UserRecord } from '../users/user-record.ts';
import type { ApiKeyRecord } from './workload-records.ts';
import type { RegistryAuthorizer } from '../api/authorizer.ts';
import { adminMethod } from '../api/method.ts';

export interface WorkloadMethodDeps {
  readonly authorizer: RegistryAuthorizer;
  readonly access: AccessServices;
  readonly caService: Pick<CaService, 'keyring'>;
  /** The public host:port of the root cluster, or an empty string if it is not configured. */
  readonly root: string;
}

/** Returns the handlers of WorkloadService. */
export function workloadMethods(deps: WorkloadMethodDeps): readonly MethodBinding[] {
  return [...serviceAccountMethods(deps), ...apiKeyMethods(deps), ...ruleMethods(deps)];
}

function serviceAccountMethods({ authorizer, access }: WorkloadMethodDeps): readonly MethodBinding[] {
  const { serviceAccounts, activePolicy, hasSingleSignOn } = access;
  return [
    adminMethod(authorizer, WorkloadService.addServiceAccount, async ({ name, groups }, actor) => {
      const normalized = groups.map((group) => normalizeGroupName(group) ?? group);
      const record = await serviceAccounts.add(normalizeAccount(name), normalized, actor);
      const context = { policy: activePolicy.rules.policy, hasSingleSignOn, nowMs: Date.now() };
      const warnings = [...creationWarnings(context.policy, record.name), ...findUserWarnings(record, context)];
      return { account: accountToWire(record), warnings };
    }),
    adminMethod(authorizer, WorkloadService.listServiceAccounts, async () => ({
      accounts: (await serviceAccounts.list()).map(accountToWire),
    })),
    adminMethod(authorizer, WorkloadService.removeServiceAccount, async (request, actor) => {
      const name = normalizeAccount(request.name);
      const removed = await serviceAccounts.remove(name, actor);
      const ruleWarnings = access.workloadRules.cached
        .filter(({ account }) => account === name)
        .map((rule) => `a workload rule still names ${name}; remove it: xylem workload-rules rm ${rule.name}`);
      return {
        removed,
        warnings: removed ? [...removalWarnings(activePolicy.rules.policy, name), ...ruleWarnings] : [],
      };
    }),
  ];
}

function apiKeyMethods(deps: WorkloadMethodDeps): readonly MethodBinding[] {
  const { authorizer, access } = deps;
  const { serviceAccounts } = access;
  const addedToWire = ({ record, text }: CreatedApiKey): workload.AddApiKeyResponse => ({
    key: keyToWire(record),
    secret: text.reveal(),
    root: describeRoot(deps),
  });
  return [
    adminMethod(authorizer, WorkloadService.addApiKey, async ({ account, ttlSeconds }, actor) =>
      addedToWire(await serviceAccounts.addKey(normalizeAccount(account), ttlSeconds, actor)),
    ),
    adminMethod(authorizer, WorkloadService.rotateApiKey, async (request, actor) => {
      const rotated = await serviceAccounts.rotateKey(request.id, request, actor);
      return { added: addedToWire(rotated), previous: keyToWire(rotated.previous) };
    }),
    adminMethod(authorizer, WorkloadService.listApiKeys, async ({ account }) => ({
      keys: (await serviceAccounts.listKeys(normalizeAccount(account))).map(keyToWire),
    })),
    adminMethod(authorizer, WorkloadService.revokeApiKey, async ({ id }, actor) => ({
      revoked: await serviceAccounts.revokeKey(id, actor),
    })),
  ];
}

function ruleMethods(deps: WorkloadMethodDeps): readonly MethodBinding[] {
  const { authorizer, access } = deps;
  const { workloadRules } = access;
  return [
    adminMethod(authorizer, WorkloadService.putWorkloadRule, async ({ rule, replace }, actor) => {
      if (rule === undefined) throw new RegistryRequestError('invalid', 'the request contains no rule');
      // Dropping a field from a newer client could drop a restriction.
      if ([rule, ...rule.claims].some(({ _unknownFields = {} }) => Object.keys(_unknownFields).length > 0))
        throw new RegistryRequestError(
          'invalid',
          'the rule has a field that this registry does not know',
          'upgrade it',
        );
      const { name, issuer, audience, ttlSeconds, leaf, labels, jwks, ca } = rule;
      const claims = rule.claims.map(({ claim, patterns }) => ({ claim, patterns }));
      const account = normalizeAccount(rule.account);
      const input = { name, issuer, audience, claims, account, ttlSeconds, leaf, labels, jwks, ca };
      return { rule: await workloadRules.put(input, replace, actor), root: describeRoot(deps) };
    }),
    adminMethod(authorizer, WorkloadService.listWorkloadRules, async () => ({
      rules: [...(await workloadRules.list())],
    })),
    adminMethod(authorizer, WorkloadService.removeWorkloadRule, async ({ name }, actor) => ({
      removed: await workloadRules.remove(name, actor),
    })),
  ];
}

/** A name that cannot be normalized is passed through, so that it is rejected with the reason. */
function normalizeAccount(name: string): string {
  return normalizeUserName(name) ?? name;
}

function describeRoot({ root, caService }: WorkloadMethodDeps): workload.RootCluster {
  return { address: root, pin: formatCaPin(caService.keyring.rootPem) };
}

function accountToWire({ name, groups, disabled }: UserRecord): workload.ServiceAccount {
  return { name, groups, disabled };
}

function keyToWire({ id, account, createdAtMs, createdBy, expiresAtMs, lastUsedAtMs }: ApiKeyRecord): workload.ApiKey {
  return {
    id,
    account,
    createdBy,
    createdAtMs: BigInt(createdAtMs),
    expiresAtMs: BigInt(expiresAtMs),
    lastUsedAtMs: BigInt(lastUsedAtMs),
  };
}
