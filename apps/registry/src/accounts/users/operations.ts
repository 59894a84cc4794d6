import { normalizeGroupName, normalizeUserName, suggest, explain, formatExplanation } from '@xylem/base';
import type { Explanation } from '@xylem/base';
import { notFoundError } from '@xylem/operations/errors';
import { operation } from '@xylem/operations/operation';
import type { Operation } from '@xylem/operations/operation';
import { USERS_PREFIX } from '@xylem/pki';
import { AdminService } from '@xylem/wire/admin';
import type { admin } from '@xylem/wire/admin';
import { mayAudit } from '@xylem/policy';
import type { IssuedInvitation } from './invitations.ts';
import { isMfaRequiredFor } from '../../access/policy/unconfirmed-groups.ts';
import { getServiceAccountId } from '../../store/records/workload-records.ts';
import type { UserEdit } from './user-edit.ts';
import { isEnabledAdmin } from '../../access/policy/administrators.ts';
import { explainUserWarnings, findLastAdminWarnings, findUserWarnings } from './user-warnings.ts';
import type { AccountContext } from '../../access/policy/administrators.ts';
import { describePublications, trackLosses } from './user-losses.ts';
import { readLastLogin } from './last-login.ts';
import { decodeUser, getUserGroups, hasUsablePassword, getUserEmail } from '../../store/records/user-record.ts';
import type { UserRecord } from '../../store/records/user-record.ts';
import { MAX_USER_BYTES } from '../../config/request-sizes.ts';
import type { AccountServices } from '../services.ts';
import { readPage } from '../../store/paging.ts';
import { listPublications } from '../../access/policy/host-names.ts';

type Services = Pick<
  AccountServices,
  'activePolicy' | 'directory' | 'factors' | 'hasSingleSignOn' | 'invitations' | 'pin' | 'root' | 'store' | 'users'
>;

export const USER_OPERATIONS: readonly Operation<Services>[] = [
  operation(AdminService.putUser, {
    route: 'POST /v1/users',
    caller: 'admin',
    viaRootProxy: 'recent-login',
    mayRemoveAccess: true,
    maxBodyBytes: MAX_USER_BYTES,
    handle: async (request, context) => {
      const { password, replace, keepGroups, sshKeys, logins, keepPublications: keepsPublications = true } = request;
      const disabled = request.keepDisabled === true ? undefined : request.disabled;
      const name = normalizeName(request.name);
      const groups = keepGroups ? undefined : normalizeGroups(request.groups);
      const isNew = !replace || (await context.users.find(name)).record === undefined;
      const update = {
        name,
        groups,
        logins: logins?.names,
        email: request.email,
        sshKeys: sshKeys?.lines,
        disabled,
        replace,
        keepsPublications,
        inherits: request.inherit,
      };
      const listLosses = isNew ? undefined : await trackLosses(context, name);
      const record = await context.users.put(
        { ...update, password: password === '' ? undefined : password },
        context.actor,
      );
      const losses = ((await listLosses?.()) ?? []).map((loss) => explain(loss));
      const warnings = warningsToWire([...losses, ...explainUserWarnings(record, warningContext(context))]);
      return { pin: context.pin(), root: context.root, ...warnings, logins: { names: record.logins ?? [] } };
    },
  }),
  operation(AdminService.updateUser, {
    route: 'PATCH /v1/users/{name}',
    caller: 'admin',
    viaRootProxy: 'recent-login',
    mayRemoveAccess: true,
    maxBodyBytes: MAX_USER_BYTES,
    handle: async (request, context) => {
      const listLosses = await trackLosses(context, normalizeName(request.name));
      const record = await context.users.edit(editFromWire(request), context.actor);
      const warnings = [...(await listLosses()), ...findUserWarnings(record, warningContext(context))];
      return { user: userToWire(record, context), warnings };
    },
  }),
  operation(AdminService.listUsers, {
    route: 'GET /v1/users',
    caller: 'auditor',
    viaRootProxy: 'any-login',
    handle: async (request, context) => {
      const toWire = (record: UserRecord): admin.User => userToWire(record, context);
      if (request.name !== '') {
        const { record } = await context.users.find(normalizeName(request.name));
        return { users: record === undefined ? [] : [toWire(record)], nextPageToken: '' };
      }
      const { records, nextPageToken } = await readPage(
        { store: context.store, prefix: USERS_PREFIX, decode: decodeUser, countEntries: countGroups },
        request,
      );
      return { users: records.map(toWire), nextPageToken };
    },
  }),
  operation(AdminService.getUser, {
    route: 'GET /v1/users/{name}',
    caller: 'auditor',
    viaRootProxy: 'any-login',
    handle: async ({ name }, context) => {
      const { record } = await context.users.find(normalizeName(name));
      if (record === undefined) throw notFoundError('absent', 'user not found', suggest('see-users'));
      return { user: userToWire(record, context) };
    },
  }),
  operation(AdminService.removeUser, {
    route: 'DELETE /v1/users/{name}',
    caller: 'admin',
    viaRootProxy: 'recent-login',
    mayRemoveAccess: true,
    foundIf: 'removed',
    handle: async (request, context) => {
      const name = normalizeName(request.name);
      const listLosses = await trackLosses(context, name);
      const removed = await context.users.remove(name, context.actor);
      return { removed, warnings: await listLosses() };
    },
  }),
  operation(AdminService.checkUserChange, {
    route: 'GET /v1/users/{name}/check-change',
    caller: 'auditor',
    viaRootProxy: 'any-login',
    handle: async ({ name, deactivate, groups }, context) => {
      const { record } = await context.users.read(normalizeName(name));
      const held = { publications: describePublications(record), canKeepPublications: true };
      const facts = warningContext(context);
      if (record === undefined || !isEnabledAdmin(record, facts)) return { ...held, warnings: [] };
      const after = deactivate ? undefined : { ...record, groups: normalizeGroups(groups) };
      return { ...held, warnings: findLastAdminWarnings(record, after, await context.users.list(), facts) };
    },
  }),
  operation(AdminService.resetUserMfa, {
    route: 'POST /v1/users/{name}/reset-mfa',
    caller: 'admin',
    viaRootProxy: 'recent-login',
    mayRemoveAccess: true,
    handle: async ({ name, keepPublications }, context) => {
      const listLosses = await trackLosses(context, normalizeName(name));
      await context.factors.reset(normalizeName(name), context.actor, keepPublications);
      return { warnings: await listLosses() };
    },
  }),
  operation(AdminService.inviteUser, {
    route: 'POST /v1/invitations',
    caller: 'admin',
    viaRootProxy: 'recent-login',
    maxBodyBytes: MAX_USER_BYTES,
    creates: true,
    handle: async ({ name, groups, logins, email, ttlSeconds, inherit }, context) => {
      const request = {
        name: normalizeName(name),
        groups: groups.length === 0 ? undefined : normalizeGroups(groups),
        logins: logins.length === 0 ? undefined : logins,
        email,
        ttlSeconds,
        inherits: inherit,
      };
      return { link: linkToWire(await context.invitations.invite(request, context.actor), context) };
    },
  }),
  operation(AdminService.resetUser, {
    route: 'POST /v1/users/{name}/reset',
    caller: 'admin',
    viaRootProxy: 'recent-login',
    mayRemoveAccess: true,
    handle: async ({ name, ttlSeconds, keepPublications }, context) => {
      const { invitations, actor } = context;
      const listLosses = await trackLosses(context, normalizeName(name));
      const issued = await invitations.reset(normalizeName(name), ttlSeconds, actor, keepPublications);
      const link = linkToWire(issued, context);
      return { link: { ...link, warnings: [...(await listLosses()), ...link.warnings] } };
    },
  }),
];

function linkToWire({ token, expiresAtMs, record }: IssuedInvitation, services: Services): admin.InvitationLink {
  const warnings = findUserWarnings(record, warningContext(services));
  return { path: `/invite#${token}`, root: services.root, expiresAtMs: BigInt(expiresAtMs), warnings };
}

function editFromWire(request: admin.UpdateUserRequest): UserEdit {
  return {
    name: normalizeName(request.name),
    expectedId: request.expectedId,
    firstLogin: request.firstLogin,
    groups: { add: normalizeGroups(request.addGroups), remove: normalizeGroups(request.removeGroups) },
    logins: { add: request.addLogins, remove: request.removeLogins },
    sshKeys: { add: request.addSshKeys, remove: request.removeSshKeys },
    password: request.password === '' ? undefined : request.password,
    disabled: request.disabled,
    email: request.email,
    keepsPublications: request.keepPublications ?? true,
  };
}

/** A name that cannot be normalized is passed through, so that the user store rejects it with a specific error. */
function normalizeName(name: string): string {
  return normalizeUserName(name) ?? name;
}

function normalizeGroups(groups: readonly string[]): string[] {
  return groups.map((group) => normalizeGroupName(group) ?? group);
}

function countGroups({ groups, external }: UserRecord): number {
  return groups.length + (external?.groups.length ?? 0);
}

function warningContext({ activePolicy, hasSingleSignOn }: Services): AccountContext {
  return { policy: activePolicy.requestContext.policy, hasSingleSignOn, nowMs: Date.now() };
}

function warningsToWire(explanations: Explanation[]): Pick<admin.UserDetails, 'warnings' | 'explainedWarnings'> {
  const warnings = explanations.map((warning) => formatExplanation(warning));
  return warnings.length === 0 ? { warnings } : { warnings, explainedWarnings: { explanations } };
}

function userToWire(record: UserRecord, services: Services): admin.User {
  const context = warningContext(services);
  const { totp, recoveryCodes } = services.factors.peek(record.name);
  const { name, groups, external, sshKeys, disabled, logins = [], passkeys, invitation } = record;
  const all = getUserGroups(disabled ? { ...record, disabled: false } : record, context.nowMs);
  const assigned = new Set(groups);
  return {
    name,
    groups: [...groups],
    hasPassword: hasUsablePassword(record),
    disabled,
    externalGroups: all.filter((group) => !assigned.has(group)),
    issuer: external?.issuer ?? '',
    sshKeys: [...sshKeys],
    details: {
      id: services.directory.get(name).state?.id,
      email: getUserEmail(record),
      publications: listPublications([record]),
      logins,
      passkeys: passkeys.length,
      hasTotp: totp !== undefined,
      recoveryCodes: recoveryCodes.length,
      isMfaRequired: getServiceAccountId(record) === undefined && isMfaRequiredFor(context.policy, record),
      isAdmin: isEnabledAdmin(record, context),
      isAuditor: !disabled && !isEnabledAdmin(record, context) && mayAudit(context.policy, name, all),
      lastLoginMs: BigInt(readLastLogin(services.store.mirror, record)),
      linkExpiresAtMs: BigInt(invitation?.expiresAtMs ?? 0),
      ...warningsToWire(explainUserWarnings(record, context)),
    },
  };
}
