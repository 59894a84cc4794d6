import { normalizeGroupName, normalizeUserName } from '@xylem/base';
import type { MethodBinding } from '@xylem/grpc';
import { USERS_PREFIX } from '@xylem/pki';
import { AdminService } from '@xylem/wire/admin';
import type { admin } from '@xylem/wire/admin';
import type { IssuedInvitation } from './invitations.ts';
import { creationWarnings, removalWarnings } from '../policy/name-reuse.ts';
import type { AccessServices } from '../access/open-access.ts';
import { isMfaRequiredFor } from '../policy/unconfirmed-groups.ts';
import type { UserEdit } from './user-edit.ts';
import { findLastAdminWarnings, findUserWarnings, isEnabledAdmin } from './user-warnings.ts';
import type { UserWarningContext } from './user-warnings.ts';
import { readLastLogin } from './last-login.ts';
import type { RegistryStore } from '../store/registry-store.ts';
import { decodeUser, getUserGroups, hasUsablePassword } from './user-record.ts';
import type { UserRecord } from './user-record.ts';
import type { RegistryAuthorizer } from '../api/authorizer.ts';
import { adminMethod } from '../api/method.ts';
import { readPage } from '../api/paging.ts';

export interface UserMethodDeps {
  readonly authorizer: RegistryAuthorizer;
  readonly store: RegistryStore;
  readonly access: AccessServices;
  /** The host:port at which users log in, or an empty string if it is not configured. */
  readonly root: string;
  /** Returns the pin of the active root certificate. */
  readonly pin: () => string;
}

/** Returns the handlers that list, change and invite users. */
export function userMethods(deps: UserMethodDeps): readonly MethodBinding[] {
  const { authorizer, store, access, root, pin } = deps;
  const { users, activePolicy } = access;
  return [
    adminMethod(authorizer, AdminService.putUser, async (request, actor) => {
      const { password, replace, keepGroups, sshKeys, logins } = request;
      const disabled = request.keepDisabled === true ? undefined : request.disabled;
      const name = normalizeName(request.name);
      const groups = keepGroups ? undefined : normalizeGroups(request.groups);
      const isNew = !replace || (await users.find(name)).record === undefined;
      const update = { name, groups, logins: logins?.names, sshKeys: sshKeys?.lines, disabled, replace };
      const record = await users.put({ ...update, password: password === '' ? undefined : password }, actor);
      const warnings = warningsAfterChange(access, record, isNew);
      return { pin: pin(), root, warnings, logins: { names: record.logins ?? [] } };
    }),
    adminMethod(authorizer, AdminService.updateUser, async (request, actor) => {
      const record = await users.edit(editFromWire(request), actor);
      return { user: userToWire(record, store, access), warnings: warningsAfterChange(access, record, false) };
    }),
    adminMethod(authorizer, AdminService.listUsers, async (request) => {
      const toWire = (record: UserRecord): admin.User => userToWire(record, store, access);
      if (request.name !== '') {
        const { record } = await users.find(normalizeName(request.name));
        return { users: record === undefined ? [] : [toWire(record)], nextPageToken: '' };
      }
      const { records, nextPageToken } = await readPage({ store, prefix: USERS_PREFIX, decode: decodeUser }, request);
      return { users: records.map(toWire), nextPageToken };
    }),
    adminMethod(authorizer, AdminService.removeUser, async (request, actor) => {
      const name = normalizeName(request.name);
      const removed = await users.remove(name, actor);
      return { removed, warnings: removed ? removalWarnings(activePolicy.rules.policy, name) : [] };
    }),
    adminMethod(authorizer, AdminService.checkUserChange, async ({ name, deactivate, groups }) => {
      const { record } = await users.find(normalizeName(name));
      const context = warningContext(access);
      if (record === undefined || !isEnabledAdmin(record, context)) return { warnings: [] };
      const after = deactivate ? undefined : { ...record, groups: normalizeGroups(groups) };
      return { warnings: findLastAdminWarnings(record, after, await users.list(), context) };
    }),
    adminMethod(authorizer, AdminService.resetUserMfa, async ({ name }, actor) => {
      await access.factors.reset(normalizeName(name), actor);
      return {};
    }),
    ...invitationMethods(deps),
  ];
}

function invitationMethods({ authorizer, access, root }: UserMethodDeps): readonly MethodBinding[] {
  const toWire = ({ token, expiresAtMs, record }: IssuedInvitation, isNew: boolean): admin.InvitationLink => ({
    path: `/invite#${token}`,
    root,
    expiresAtMs: BigInt(expiresAtMs),
    warnings: warningsAfterChange(access, record, isNew),
  });
  return [
    adminMethod(authorizer, AdminService.inviteUser, async ({ name, groups, logins, ttlSeconds }, actor) => {
      const request = {
        name: normalizeName(name),
        groups: groups.length === 0 ? undefined : normalizeGroups(groups),
        logins: logins.length === 0 ? undefined : logins,
        ttlSeconds,
      };
      return { link: toWire(await access.invitations.invite(request, actor), true) };
    }),
    adminMethod(authorizer, AdminService.resetUser, async ({ name, ttlSeconds }, actor) => ({
      link: toWire(await access.invitations.reset(normalizeName(name), ttlSeconds, actor), false),
    })),
  ];
}

function editFromWire(request: admin.UpdateUserRequest): UserEdit {
  return {
    name: normalizeName(request.name),
    groups: { add: normalizeGroups(request.addGroups), remove: normalizeGroups(request.removeGroups) },
    logins: { add: request.addLogins, remove: request.removeLogins },
    sshKeys: { add: request.addSshKeys, remove: request.removeSshKeys },
    password: request.password === '' ? undefined : request.password,
  };
}

/** A name that cannot be normalized is passed through, so that the user store rejects it with the reason. */
function normalizeName(name: string): string {
  return normalizeUserName(name) ?? name;
}

function normalizeGroups(groups: readonly string[]): string[] {
  return groups.map((group) => normalizeGroupName(group) ?? group);
}

function warningContext({ activePolicy, hasSingleSignOn }: AccessServices): UserWarningContext {
  return { policy: activePolicy.rules.policy, hasSingleSignOn, nowMs: Date.now() };
}

function warningsAfterChange(access: AccessServices, record: UserRecord, isNew: boolean): string[] {
  const context = warningContext(access);
  return [...(isNew ? creationWarnings(context.policy, record.name) : []), ...findUserWarnings(record, context)];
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
      logins,
      passkeys: passkeys.length,
      hasTotp: totp !== undefined,
      recoveryCodes: recoveryCodes.length,
      isMfaRequired: isMfaRequiredFor(context.policy, record),
      isAdmin: isEnabledAdmin(record, context),
      lastLoginMs: BigInt(readLastLogin(mirror, record)),
      linkExpiresAtMs: BigInt(invitation?.expiresAtMs ?? 0),
      warnings: findUserWarnings(record, context),
    },
  };
}
