import { normalizeGroupName, normalizeUserName } from '@xylem/base';
import { RegistryRequestError } from '@xylem/operations/errors';
import { operation } from '@xylem/operations/operation';
import type { Operation } from '@xylem/operations/operation';
import { WorkloadService, selectPage } from '@xylem/wire/admin';
import type { workload } from '@xylem/wire/admin';
import { findPastedKeyWarnings } from './pasted-keys.ts';
import type { CreatedApiKey } from './service-accounts.ts';
import { findUserWarnings } from '../users/user-warnings.ts';
import type { UserRecord } from '../../store/records/user-record.ts';
import type { ApiKeyRecord } from '../../store/records/workload-records.ts';
import { KIB, MAX_USER_BYTES } from '../../config/request-sizes.ts';
import { trackLosses } from '../users/user-losses.ts';
import type { AccountServices } from '../services.ts';

type Services = Pick<
  AccountServices,
  'activePolicy' | 'factors' | 'hasSingleSignOn' | 'pin' | 'root' | 'serviceAccounts' | 'users' | 'workloadRules'
>;

/** Service accounts, their API keys, and workload rules. They give lasting access, so the web UI only lists them. */
export const WORKLOAD_OPERATIONS: readonly Operation<Services>[] = [
  operation(WorkloadService.addServiceAccount, {
    route: 'POST /v1/service-accounts',
    caller: 'admin',
    viaRootProxy: 'never',
    creates: true,
    needsBuiltInCa: true,
    maxBodyBytes: MAX_USER_BYTES,
    handle: async ({ name, groups, inherit }, { serviceAccounts, activePolicy, hasSingleSignOn, actor }) => {
      const normalized = groups.map((group) => normalizeGroupName(group) ?? group);
      const record = await serviceAccounts.add(normalizeAccount(name), normalized, actor, inherit);
      const context = { policy: activePolicy.requestContext.policy, hasSingleSignOn, nowMs: Date.now() };
      return { account: accountToWire(record), warnings: findUserWarnings(record, context) };
    },
  }),
  operation(WorkloadService.listServiceAccounts, {
    route: 'GET /v1/service-accounts',
    caller: 'auditor',
    viaRootProxy: 'any-login',
    needsBuiltInCa: true,
    handle: async (request, { serviceAccounts }) => {
      const { records, nextPageToken } = selectPage(await serviceAccounts.list(), ({ name }) => name, request);
      return { accounts: records.map(accountToWire), nextPageToken };
    },
  }),
  operation(WorkloadService.removeServiceAccount, {
    route: 'DELETE /v1/service-accounts/{name}',
    caller: 'admin',
    viaRootProxy: 'never',
    mayRemoveAccess: true,
    foundIf: 'removed',
    needsBuiltInCa: true,
    handle: async (request, context) => {
      const name = normalizeAccount(request.name);
      const listLosses = await trackLosses(context, name);
      const removed = await context.serviceAccounts.remove(name, context.actor);
      return { removed, warnings: removed ? await listLosses() : [] };
    },
  }),
  operation(WorkloadService.addApiKey, {
    route: 'POST /v1/api-keys',
    caller: 'admin',
    viaRootProxy: 'never',
    creates: true,
    needsBuiltInCa: true,
    handle: async ({ account, ttlSeconds }, context) =>
      addedToWire(await context.serviceAccounts.addKey(normalizeAccount(account), ttlSeconds, context.actor), context),
  }),
  operation(WorkloadService.rotateApiKey, {
    route: 'POST /v1/api-keys/{id}/rotate',
    caller: 'admin',
    viaRootProxy: 'never',
    mayRemoveAccess: true,
    needsBuiltInCa: true,
    handle: async (request, context) => {
      const rotated = await context.serviceAccounts.rotateKey(request.id, request, context.actor);
      return { added: addedToWire(rotated, context), previous: keyToWire(rotated.previous) };
    },
  }),
  operation(WorkloadService.listApiKeys, {
    route: 'GET /v1/api-keys',
    caller: 'auditor',
    viaRootProxy: 'any-login',
    needsBuiltInCa: true,
    handle: async (request, { serviceAccounts }) => {
      const all = await serviceAccounts.listKeys(normalizeAccount(request.account));
      const { records, nextPageToken } = selectPage(all, ({ createdAtMs, id }) => `${createdAtMs} ${id}`, request);
      return { keys: records.map(keyToWire), nextPageToken };
    },
  }),
  operation(WorkloadService.revokeApiKey, {
    route: 'DELETE /v1/api-keys/{id}',
    caller: 'admin',
    viaRootProxy: 'never',
    mayRemoveAccess: true,
    foundIf: 'revoked',
    needsBuiltInCa: true,
    handle: async ({ id }, { serviceAccounts, actor }) => ({ revoked: await serviceAccounts.revokeKey(id, actor) }),
  }),
  operation(WorkloadService.putWorkloadRule, {
    route: 'POST /v1/workload-rules',
    caller: 'admin',
    viaRootProxy: 'never',
    needsBuiltInCa: true,
    // The limit is high because a pasted key set may include certificates.
    maxBodyBytes: 256 * KIB,
    handle: async ({ rule, replace }, context) => {
      if (rule === undefined) throw new RegistryRequestError('invalid', 'the request contains no rule');
      // Reject unknown fields, because they may be restrictions from a newer client.
      if ([rule, ...rule.claims].some(({ _unknownFields = {} }) => Object.keys(_unknownFields).length > 0))
        throw new RegistryRequestError(
          'invalid',
          'the rule has a field that this registry does not know',
          'upgrade the registry',
        );
      const { name, issuer, audience, ttlSeconds, leaf, labels, jwks, ca } = rule;
      const claims = rule.claims.map(({ claim, patterns }) => ({ claim, patterns }));
      const account = normalizeAccount(rule.account);
      const input = { name, issuer, audience, claims, account, ttlSeconds, leaf, labels, jwks, ca };
      return {
        rule: await context.workloadRules.put(input, replace, context.actor),
        root: describeRoot(context),
        warnings: findPastedKeyWarnings(input),
      };
    },
  }),
  operation(WorkloadService.listWorkloadRules, {
    route: 'GET /v1/workload-rules',
    caller: 'auditor',
    viaRootProxy: 'any-login',
    needsBuiltInCa: true,
    handle: async (request, { workloadRules }) => {
      const { records, nextPageToken } = selectPage(await workloadRules.list(), ({ name }) => name, request);
      return { rules: records, nextPageToken };
    },
  }),
  operation(WorkloadService.removeWorkloadRule, {
    route: 'DELETE /v1/workload-rules/{name}',
    caller: 'admin',
    viaRootProxy: 'never',
    mayRemoveAccess: true,
    foundIf: 'removed',
    needsBuiltInCa: true,
    handle: async ({ name }, { workloadRules, actor }) => ({ removed: await workloadRules.remove(name, actor) }),
  }),
];

function addedToWire({ record, text }: CreatedApiKey, services: Services): workload.AddApiKeyResponse {
  return { key: keyToWire(record), secret: text.reveal(), root: describeRoot(services) };
}

/** A name that cannot be normalized is passed through, so that later validation rejects it with a specific error. */
function normalizeAccount(name: string): string {
  return normalizeUserName(name) ?? name;
}

function describeRoot({ root, pin }: Services): workload.RootCluster {
  return { address: root, pin: pin() };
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
