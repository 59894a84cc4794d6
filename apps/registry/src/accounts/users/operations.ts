import { normalizeGroupName, normalizeUserName } from '@xylem/base';
import { notFoundError } from '@xylem/operations/errors';
import { operation } from '@xylem/operations/operation';
import { USERS_PREFIX } from '@xylem/pki';
import { AdminService } from '@xylem/wire/admin';
import type { admin } from '@xylem/wire/admin';
import { mayAudit } from '@xylem/policy';
import type { IssuedInvitation } from './invitations.ts';
import { creationWarnings, removalWarnings } from '../../access/policy/name-reuse.ts';
import type { AccessServices } from '../../open-access.ts';
import { isMfaRequiredFor } from '../../access/policy/unconfirmed-groups.ts';
import { getServiceAccountId } from '../../store/records/workload-records.ts';
import type { UserEdit } from './user-edit.ts';
import { findLastAdminWarnings, findUserWarnings, isEnabledAdmin } from './user-warnings.ts';
import type { UserWarningContext } from './user-warnings.ts';
import { describePublications, trackLosses } from './user-losses.ts';
import { readLastLogin } from './last-login.ts';
import type { RegistryStore } from '../../store/registry-store.ts';
import { decodeUser, getUserGroups, hasUsablePassword, getUserEmail } from '../../store/records/user-record.ts';
import type { UserRecord } from '../../store/records/user-record.ts';
import { MAX_USER_BYTES } from '../../config/request-sizes.ts';
import type { Operation, RegistryServices } from '../../api/services.ts';
import { readPage } from '../../store/paging.ts';
import { listPublications } from '../../access/policy/host-names.ts';

export const USER_OPERATIONS: readonly Operation[] = [
  operation(AdminService.putUser, {
    route: 'POST /v1/users',
    caller: 'admin',
    viaRootProxy: 'recent-login',
    mayRemoveAccess: true,
    maxBodyBytes: MAX_USER_BYTES,
    handle: async (request, { access, root, pin, actor }) => {
      const { password, replace, keepGroups, sshKeys, logins, keepPublications: keepsPublications } = request;
      const disabled = request.keepDisabled === true ? undefined : request.disabled;
      const name = normalizeName(request.name);
      const groups = keepGroups ? undefined : normalizeGroups(request.groups);
      const isNew = !replace || (await access.users.find(name)).record === undefined;
      const update = {
        name,
        groups,
        logins: logins?.names,
        email: request.email,
        sshKeys: sshKeys?.lines,
        disabled,
        replace,
        keepsPublications,
      };
      const listLosses = isNew ? undefined : await trackLosses(access, name);
      const record = await access.users.put({ ...update, password: password === '' ? undefined : password }, actor);
      const warnings = [...((await listLosses?.()) ?? []), ...(await warningsAfterChange(access, record, isNew))];
      return { pin: pin(), root, warnings, logins: { names: record.logins ?? [] } };
    },
  }),
  operation(AdminService.updateUser, {
    route: 'PATCH /v1/users/{name}',
    caller: 'admin',
    viaRootProxy: 'recent-login',
    mayRemoveAccess: true,
    maxBodyBytes: MAX_USER_BYTES,
    handle: async (request, { store, access, actor }) => {
      const listLosses = await trackLosses(access, normalizeName(request.name));
      const record = await access.users.edit(editFromWire(request), actor);
      const warnings = [...(await listLosses()), ...(await warningsAfterChange(access, record, false))];
      return { user: userToWire(record, store, access), warnings };
    },
  }),
  operation(AdminService.listUsers, {
    route: 'GET /v1/users',
    caller: 'auditor',
    viaRootProxy: 'any-login',
    handle: async (request, { store, access }) => {
      const toWire = (record: UserRecord): admin.User => userToWire(record, store, access);
      if (request.name !== '') {
        const { record } = await access.users.find(normalizeName(request.name));
        return { users: record === undefined ? [] : [toWire(record)], nextPageToken: '' };
      }
      const { records, nextPageToken } = await readPage({ store, prefix: USERS_PREFIX, decode: decodeUser }, request);
      return { users: records.map(toWire), nextPageToken };
    },
  }),
  operation(AdminService.getUser, {
    route: 'GET /v1/users/{name}',
    caller: 'auditor',
    viaRootProxy: 'any-login',
    handle: async ({ name }, { store, access }) => {
      const { record } = await access.users.find(normalizeName(name));
      if (record === undefined) throw notFoundError('absent', 'user not found', 'see: xylem users ls');
      return { user: userToWire(record, store, access) };
    },
  }),
  operation(AdminService.removeUser, {
    route: 'DELETE /v1/users/{name}',
    caller: 'admin',
    viaRootProxy: 'recent-login',
    mayRemoveAccess: true,
    foundIf: 'removed',
    handle: async (request, { access, actor }) => {
      const name = normalizeName(request.name);
      const listLosses = await trackLosses(access, name);
      const removed = await access.users.remove(name, actor);
      const warnings = removed ? removalWarnings(access.activePolicy.rules.policy, name) : [];
      return { removed, warnings: [...warnings, ...(await listLosses())] };
    },
  }),
  operation(AdminService.checkUserChange, {
    route: 'GET /v1/users/{name}/check-change',
    caller: 'auditor',
    viaRootProxy: 'any-login',
    handle: async ({ name, deactivate, groups }, { access }) => {
      const { record } = await access.users.read(normalizeName(name));
      const held = { publications: describePublications(record), canKeepPublications: true };
      const context = warningContext(access);
      if (record === undefined || !isEnabledAdmin(record, context)) return { ...held, warnings: [] };
      const after = deactivate ? undefined : { ...record, groups: normalizeGroups(groups) };
      return { ...held, warnings: findLastAdminWarnings(record, after, await access.users.list(), context) };
    },
  }),
  operation(AdminService.resetUserMfa, {
    route: 'POST /v1/users/{name}/reset-mfa',
    caller: 'admin',
    viaRootProxy: 'recent-login',
    mayRemoveAccess: true,
    handle: async ({ name, keepPublications }, { access, actor }) => {
      const listLosses = await trackLosses(access, normalizeName(name));
      await access.factors.reset(normalizeName(name), actor, keepPublications);
      return { warnings: await listLosses() };
    },
  }),
  operation(AdminService.inviteUser, {
    route: 'POST /v1/invitations',
    caller: 'admin',
    viaRootProxy: 'recent-login',
    maxBodyBytes: MAX_USER_BYTES,
    creates: true,
    handle: async ({ name, groups, logins, email, ttlSeconds }, context) => {
      const request = {
        name: normalizeName(name),
        groups: groups.length === 0 ? undefined : normalizeGroups(groups),
        logins: logins.length === 0 ? undefined : logins,
        email,
        ttlSeconds,
      };
      return { link: await linkToWire(await context.access.invitations.invite(request, context.actor), true, context) };
    },
  }),
  operation(AdminService.resetUser, {
    route: 'POST /v1/users/{name}/reset',
    caller: 'admin',
    viaRootProxy: 'recent-login',
    mayRemoveAccess: true,
    handle: async ({ name, ttlSeconds, keepPublications }, context) => {
      const { access, actor } = context;
      const listLosses = await trackLosses(access, normalizeName(name));
      const issued = await access.invitations.reset(normalizeName(name), ttlSeconds, actor, keepPublications);
      const link = await linkToWire(issued, false, context);
      return { link: { ...link, warnings: [...(await listLosses()), ...link.warnings] } };
    },
  }),
];

async function linkToWire(
  { token, expiresAtMs, record }: IssuedInvitation,
  isNew: boolean,
  { access, root }: RegistryServices,
): Promise<admin.InvitationLink> {
  const warnings = await warningsAfterChange(access, record, isNew);
  return { path: `/invite#${token}`, root, expiresAtMs: BigInt(expiresAtMs), warnings };
}

function editFromWire(request: admin.UpdateUserRequest): UserEdit {
  return {
    name: normalizeName(request.name),
    groups: { add: normalizeGroups(request.addGroups), remove: normalizeGroups(request.removeGroups) },
    logins: { add: request.addLogins, remove: request.removeLogins },
    sshKeys: { add: request.addSshKeys, remove: request.removeSshKeys },
    password: request.password === '' ? undefined : request.password,
    disabled: request.disabled,
    email: request.email,
    keepsPublications: request.keepPublications,
  };
}

/** A name that cannot be normalized is passed through, so that the user store rejects it with a specific error. */
function normalizeName(name: string): string {
  return normalizeUserName(name) ?? name;
}

function normalizeGroups(groups: readonly string[]): string[] {
  return groups.map((group) => normalizeGroupName(group) ?? group);
}

function warningContext({ activePolicy, hasSingleSignOn }: AccessServices): UserWarningContext {
  return { policy: activePolicy.rules.policy, hasSingleSignOn, nowMs: Date.now() };
}

async function warningsAfterChange(access: AccessServices, record: UserRecord, isNew: boolean): Promise<string[]> {
  const context = warningContext(access);
  const ofName = isNew
    ? creationWarnings(context.policy, record.name, await access.users.hadEarlierHolder(record.name))
    : [];
  const email = record.email?.toLowerCase();
  const other =
    email &&
    access.activePolicy.users.find((each) => each.name !== record.name && getUserEmail(each)?.toLowerCase() === email);
  const ofEmail = other ? [`${other.name} has the same email address, so an app may give both users one account`] : [];
  return [...ofName, ...ofEmail, ...findUserWarnings(record, context)];
}

function userToWire(record: UserRecord, { mirror }: RegistryStore, access: AccessServices): admin.User {
  const context = warningContext(access);
  const { totp, recoveryCodes } = access.factors.peek(record.name);
  const { name, groups, external, sshKeys, disabled, logins = [], passkeys, invitation } = record;
  const all = getUserGroups({ ...record, disabled: false }, context.nowMs);
  return {
    name,
    groups: [...groups],
    hasPassword: hasUsablePassword(record),
    disabled,
    externalGroups: all.filter((group) => !groups.includes(group)),
    issuer: external?.issuer ?? '',
    sshKeys: [...sshKeys],
    details: {
      id: access.directory.get(name).state?.id,
      email: getUserEmail(record),
      publications: listPublications([record]),
      logins,
      passkeys: passkeys.length,
      hasTotp: totp !== undefined,
      recoveryCodes: recoveryCodes.length,
      isMfaRequired: getServiceAccountId(record) === undefined && isMfaRequiredFor(context.policy, record),
      isAdmin: isEnabledAdmin(record, context),
      isAuditor: !disabled && !isEnabledAdmin(record, context) && mayAudit(context.policy, name, all),
      lastLoginMs: BigInt(readLastLogin(mirror, record)),
      linkExpiresAtMs: BigInt(invitation?.expiresAtMs ?? 0),
      warnings: findUserWarnings(record, context),
    },
  };
}
