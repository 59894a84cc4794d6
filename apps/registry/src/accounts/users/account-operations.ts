/**
 * The account API, through which users read their own account and change its credentials, and the invitation API.
 *
 * To add a kind of credential, add its methods, its actions in `changeCredential` or `changeFactor`, and its state in
 * `describeAccount`. `authorizeChange` guards every action.
 */
import type { RegistrationResponseJSON } from '@simplewebauthn/server';
import { suggest } from '@xylem/base';
import { INVITATION_PATH } from '@xylem/api';
import type { AccountSummary } from '@xylem/api';
import { RegistryRequestError } from '@xylem/operations/errors';
import { enrolmentOperation, operation } from '@xylem/operations/operation';
import type { Call, EnrolmentCall, Operation } from '@xylem/operations/operation';
import { authenticateConnection, authenticateToken } from '@xylem/operations/proofs';
import type { ProofServices } from '@xylem/operations/proofs';
import type { PresentedToken, SignedLogin } from '@xylem/operations/proofs';
import { PASSKEY_LIMITS, webAuthnField } from '@xylem/operations/request-body';
import { loginId } from '@xylem/pki';
import type { AccessToken } from '@xylem/pki/statements';
import { listUserAccounts } from '@xylem/policy/report';
import { UserService } from '@xylem/wire/admin';
import type { user as wire } from '@xylem/wire/admin';
import * as z from 'zod';
import type { AccountServices } from '../services.ts';
import { getServiceAccountId } from '../../store/records/workload-records.ts';
import { checkMayChangeCredentials } from './own-credentials.ts';
import type { AccountOwner } from './own-credentials.ts';
import { fingerprintSshKey } from './ssh-key.ts';
import { getUserGroups, hasUsablePassword } from '../../store/records/user-record.ts';
import type { UserRecord } from '../../store/records/user-record.ts';
import { isEnabledAdmin } from '../../access/policy/administrators.ts';

type Services = ProofServices &
  Pick<
    AccountServices,
    | 'activePolicy'
    | 'callers'
    | 'domain'
    | 'factors'
    | 'invitations'
    | 'logins'
    | 'ownCredentials'
    | 'pin'
    | 'root'
    | 'users'
  >;

const password = z.string().max(2_048);
export const newPasskey = z.strictObject({
  name: z.string().max(64),
  response: webAuthnField<RegistrationResponseJSON>(),
});

const changeSchema = z.discriminatedUnion('action', [
  z.strictObject({ action: z.literal('set-password'), password }),
  z.strictObject({ action: z.literal('add-ssh-key'), key: z.string().max(16_384) }),
  z.strictObject({ action: z.literal('remove-ssh-key'), fingerprint: z.string().max(64) }),
  newPasskey.extend({ action: z.literal('add-passkey') }),
  z.strictObject({ action: z.literal('remove-passkey'), id: z.string().max(2_048) }),
  z.strictObject({ action: z.literal('add-totp') }),
  z.strictObject({ action: z.literal('remove-totp') }),
  z.strictObject({ action: z.literal('new-recovery-codes') }),
]);
type AccountChange = z.output<typeof changeSchema>;
type CredentialChange = Extract<AccountChange, { action: 'set-password' | 'add-ssh-key' | 'remove-ssh-key' }>;
type FactorChange = Exclude<AccountChange, CredentialChange>;
type ChangingLogin = Pick<PresentedToken, 'issuedAtMs'> & { readonly content: Pick<AccessToken, 'by'> };

/** A request for the caller's account. If `change` is omitted, the account is only read. */
export const accountRequestSchema = z.strictObject({
  currentPassword: password.optional(),
  change: changeSchema.optional(),
});
const invitationBody = z
  .strictObject({ token: z.string().max(512), password: password.optional(), passkey: newPasskey.optional() })
  .refine((body) => body.password === undefined || body.passkey === undefined);

/** In addition to this permission, `authorizeChange` requires the password or a recent login for every change. */
const OWN_ACCOUNT = { caller: 'user', viaRootProxy: 'never', viaAdapter: 'any-login', needsBuiltInCa: true } as const;

export const ACCOUNT_OPERATIONS: readonly Operation<Services>[] = [
  // A request without a credential only verifies the link, so that opening the link does not use it up.
  enrolmentOperation(
    { path: INVITATION_PATH, body: invitationBody, ...PASSKEY_LIMITS },
    {
      caller: 'anyone',
      viaRootProxy: 'any-login',
      handle: async (input, { invitations, users, logins, root, domain, pin, address }) => {
        const { passkeys } = logins;
        const invitation = await invitations.verify(input.token, address);
        const { user, purpose, expiresAtMs } = invitation;
        if (input.password !== undefined) await invitations.redeem(invitation, { password: input.password }, address);
        if (input.passkey !== undefined) {
          // An administrator issued the link, so this passkey does not need the usual approval from the command line.
          const passkey = await passkeys.verifyRegistration(user, input.passkey.name, input.passkey.response);
          await invitations.redeem(invitation, { passkey }, address);
        }
        const { record } = await users.find(user);
        const isMfaRequired = record !== undefined && logins.mfa.isRequired(record);
        return { user, purpose, expiresAtMs, isMfaRequired, root, domain, pin: pin(), question: passkeys.question() };
      },
    },
  ),
  operation(UserService.getAccount, {
    route: 'GET /v1/me',
    ...OWN_ACCOUNT,
    handle: async (_request, context) =>
      accountToWire(context, await context.logins.readAccount(context.callerName, context.issuedAtMs)),
  }),
  operation(UserService.changePassword, {
    route: 'PUT /v1/me/password',
    ...OWN_ACCOUNT,
    mayRemoveAccess: true,
    handle: async (request, context) => {
      await changeForCaller(context, { action: 'set-password', password: request.password }, request.currentPassword);
      return {};
    },
  }),
  operation(UserService.addSshKey, {
    route: 'POST /v1/me/ssh-keys',
    ...OWN_ACCOUNT,
    creates: true,
    handle: async ({ key, currentPassword }, context) =>
      accountToWire(context, await changeForCaller(context, { action: 'add-ssh-key', key }, currentPassword)),
  }),
  operation(UserService.removeSshKey, {
    route: 'DELETE /v1/me/ssh-keys/{fingerprint}',
    ...OWN_ACCOUNT,
    mayRemoveAccess: true,
    handle: async ({ fingerprint }, context) =>
      accountToWire(context, await changeForCaller(context, { action: 'remove-ssh-key', fingerprint }, '')),
  }),
  operation(UserService.addTotp, {
    route: 'POST /v1/me/totp',
    ...OWN_ACCOUNT,
    handle: async (request, context) => {
      const { mfaChallenge } = await changeFactorForCaller(context, { action: 'add-totp' }, request);
      return { ticket: mfaChallenge?.ticket ?? '', uri: mfaChallenge?.enrolment?.uri ?? '' };
    },
  }),
  // Removals use POST, because DELETE would put the access token in the URL.
  operation(UserService.removeTotp, {
    route: 'POST /v1/me/totp/remove',
    ...OWN_ACCOUNT,
    mayRemoveAccess: true,
    handle: async (request, context) =>
      accountToWire(context, (await changeFactorForCaller(context, { action: 'remove-totp' }, request)).record),
  }),
  operation(UserService.removePasskey, {
    route: 'POST /v1/me/passkeys/{id}/remove',
    ...OWN_ACCOUNT,
    mayRemoveAccess: true,
    handle: async ({ id, ...request }, context) =>
      accountToWire(context, (await changeFactorForCaller(context, { action: 'remove-passkey', id }, request)).record),
  }),
  operation(UserService.renewRecoveryCodes, {
    route: 'POST /v1/me/recovery-codes',
    ...OWN_ACCOUNT,
    handle: async (request, context) => {
      const { recoveryCodes = [] } = await changeFactorForCaller(context, { action: 'new-recovery-codes' }, request);
      return { recoveryCodes };
    },
  }),
  operation(UserService.approvePasskey, {
    route: 'POST /v1/me/passkeys/approve',
    ...OWN_ACCOUNT,
    viaAdapter: 'never',
    handle: ({ code }, context) => approvePasskey(code, authenticateConnection(context), context),
  }),
];

/** Requires a login that no root proxy relayed, because a root proxy holds the key of each relayed login. */
export async function approvePasskey(
  code: string,
  { user, key, issuedAtMs }: SignedLogin,
  { logins }: Services,
): Promise<{ user: string; name: string }> {
  if (!(await logins.listLogins(user)).some(({ approverKey }) => approverKey === key)) {
    const cause =
      'only a new command line login with a password or single sign-on can approve a passkey, not a login with a code';
    const remedy = `run: xylem login --user ${user}, or xylem login --oidc --reauthenticate`;
    throw new RegistryRequestError('denied', cause, remedy);
  }
  checkMayChangeCredentials(await logins.readAccount(user, issuedAtMs), {});
  return { user, name: await logins.passkeys.approve(user, code) };
}

async function changeFactorForCaller(
  context: Call & Services,
  change: FactorChange,
  request: wire.AddTotpRequest,
): Promise<ChangeResult> {
  const { logins, callerName, issuedAtMs, address } = context;
  const remedy = 'send the contents of the access-token file, which is in the same directory as your certificate';
  if (request.accessToken === '') throw new RegistryRequestError('invalid', 'accessToken is missing', remedy);
  // Trim the token, because callers copy it from the `access-token` file, which ends in a line feed.
  const { user, token } = await authenticateToken({ accessToken: request.accessToken.trim() }, context);
  if (user !== callerName || loginId(user, token.issuedAtMs) !== loginId(user, issuedAtMs))
    throw new RegistryRequestError('denied', 'accessToken belongs to another login', remedy);
  const owner = { record: await logins.readAccount(user, token.issuedAtMs), address };
  return changeFactor(context, owner, token, change, request.currentPassword || undefined);
}

/** Changes a credential for the holder of a client certificate. An empty `current` means that no password was given. */
async function changeForCaller(
  context: Call & Services,
  change: CredentialChange,
  current: string,
): Promise<UserRecord> {
  const { logins, callerName, issuedAtMs, address } = context;
  const owner = { record: await logins.readAccount(callerName, issuedAtMs), address };
  const content = getServiceAccountId(owner.record) === undefined ? {} : ({ by: 'ssh-key' } as const);
  return changeCredential(context, owner, { content, issuedAtMs }, change, current === '' ? undefined : current);
}

/** Applies the request's change for the holder of an access token, and returns the account. */
export async function answerAccountRequest(
  { change, currentPassword }: z.output<typeof accountRequestSchema>,
  context: EnrolmentCall & Services,
  token: PresentedToken,
): Promise<AccountSummary & { pendingCode: string | undefined }> {
  const { logins, address } = context;
  const { user } = token.content;
  const owner = { record: await logins.readAccount(user, token.issuedAtMs), address };
  let result: ChangeResult = { record: owner.record };
  if (change?.action === 'set-password' || change?.action === 'add-ssh-key' || change?.action === 'remove-ssh-key')
    result = { record: await changeCredential(context, owner, token, change, currentPassword) };
  else if (change !== undefined) result = await changeFactor(context, owner, token, change, currentPassword);
  const { record, ...secrets } = result;
  const passkeys = { pendingCode: await logins.passkeys.pendingCode(user), question: logins.passkeys.question() };
  // The approval may be the user's first use of the CLI.
  const login = passkeys.pendingCode && {
    loginTarget: { root: context.root, domain: context.domain, pin: context.pin() },
  };
  return { ...(await describeAccount(context, record)), ...secrets, ...passkeys, ...login };
}

async function accountToWire(services: Services, record: UserRecord): Promise<wire.GetAccountResponse> {
  const { sshAccounts = [], moreSshAccounts = 0, passkeys, mfa, ...account } = await describeAccount(services, record);
  const factors = {
    passkeys: passkeys.map(({ name }) => name),
    passkeyIds: passkeys.map(({ id }) => id),
    recoveryCodesLeft: mfa?.recoveryCodesLeft ?? 0,
    hasTotp: (mfa?.totpAddedAtMs ?? 0) > 0,
    isMfaRequired: mfa.isRequired,
  };
  const isAuditor = services.activePolicy.mayAudit(record.name) && !account.isAdmin;
  return { account: { ...account, sshAccounts, moreSshAccounts, isAuditor, ...factors } };
}

/**
 * Requires the current password or a recent login. Changing an existing password always requires that password, so that
 * someone with a stolen session cannot lock the owner out. Failures use status 403, because the login remains valid.
 */
async function authorizeChange(
  { logins }: Services,
  { record, address }: AccountOwner,
  { content, issuedAtMs }: ChangingLogin,
  action: AccountChange['action'],
  currentPassword: string | undefined,
): Promise<void> {
  checkMayChangeCredentials(record, content);
  const hasPassword = hasUsablePassword(record);
  if (hasPassword && currentPassword !== undefined) return logins.confirmPassword(record, currentPassword, address);
  if (!(hasPassword && action === 'set-password') && (await logins.isRecent(record.name, issuedAtMs))) return undefined;
  if (hasPassword) throw new RegistryRequestError('password-required', 'this change requires your current password');
  const remedy = record.external === undefined ? '' : 'with the CLI, run: xylem login --oidc --reauthenticate';
  throw new RegistryRequestError('login-too-old', 'this change requires a recent login; sign in again', remedy);
}

/** The updated user record, and any new secrets, which are returned only once. */
type ChangeResult = { readonly record: UserRecord } & Pick<AccountSummary, 'mfaChallenge' | 'recoveryCodes'>;

async function changeCredential(
  services: Services,
  owner: AccountOwner,
  login: ChangingLogin,
  change: CredentialChange,
  currentPassword: string | undefined,
): Promise<UserRecord> {
  await authorizeChange(services, owner, login, change.action, currentPassword);
  const { ownCredentials } = services;
  if (change.action === 'set-password') return ownCredentials.setPassword(owner, change.password);
  if (change.action === 'add-ssh-key') return ownCredentials.addSshKeys(owner, change.key);
  return ownCredentials.removeSshKey(owner, change.fingerprint);
}

/** Changing a second factor also requires that a second factor was recently verified with this access token. */
async function changeFactor(
  services: Services,
  owner: AccountOwner,
  token: PresentedToken,
  change: FactorChange,
  currentPassword: string | undefined,
): Promise<ChangeResult> {
  const [{ logins, factors }, { record, address }] = [services, owner];
  const isPasskey = change.action === 'add-passkey' || change.action === 'remove-passkey';
  await logins.mfa.authorizeFactorChange(token.content.user, token.text, isPasskey ? 'passkey' : 'totp');
  await authorizeChange(services, owner, token, change.action, currentPassword);
  switch (change.action) {
    case 'add-totp':
      return { record, mfaChallenge: await logins.mfa.challengeSession(token, address, true) };
    case 'remove-totp':
      await factors.removeTotp(record.name, address);
      return { record };
    case 'new-recovery-codes':
      if (record.passkeys.length === 0 && (await factors.of(record.name)).totp === undefined)
        throw new RegistryRequestError(
          'invalid',
          'recovery codes require a second factor',
          suggest('add-second-factor'),
        );
      return { record, recoveryCodes: await factors.renewRecoveryCodes(record.name, address) };
    case 'add-passkey':
      await logins.passkeys.propose(owner.record.name, change.name, change.response);
      return { record };
    case 'remove-passkey':
      return { record: await logins.passkeys.remove(record.name, change.id) };
  }
}

/** Keeps the response below the clients' size limit, however large the policy is. */
const MAX_LISTED_ACCOUNTS = 100;

async function describeAccount(
  { factors, activePolicy, logins }: Services,
  record: UserRecord,
): Promise<AccountSummary> {
  const { totp, recoveryCodes } = await factors.of(record.name);
  const nowMs = Date.now();
  const { policy } = activePolicy.rules;
  const policyGroups = [...policy.groups].flatMap(([group, members]) => (members.includes(record.name) ? [group] : []));
  const accounts = listUserAccounts(
    policy,
    { user: record.name, groups: getUserGroups(record, nowMs), nowMs },
    record.logins,
  );
  return {
    user: record.name,
    groups: [...new Set([...getUserGroups(record, nowMs), ...policyGroups])].sort(),
    logins: record.logins ?? [],
    sshAccounts: accounts.slice(0, MAX_LISTED_ACCOUNTS),
    ...(accounts.length > MAX_LISTED_ACCOUNTS && { moreSshAccounts: accounts.length - MAX_LISTED_ACCOUNTS }),
    isAdmin: isEnabledAdmin(record, { policy, nowMs }),
    hasPassword: hasUsablePassword(record),
    issuer: record.password === undefined ? (record.external?.issuer ?? '') : '',
    sshKeys: record.sshKeys.map((line) => {
      const [type = '', , ...comment] = line.split(' ');
      return { fingerprint: fingerprintSshKey(line), type, comment: comment.join(' ') };
    }),
    passkeys: record.passkeys.map(({ id, name, addedAtMs }) => ({ id, name, addedAtMs })),
    mfa: {
      totpAddedAtMs: totp?.addedAtMs ?? 0,
      recoveryCodesLeft: recoveryCodes.length,
      isRequired: logins.mfa.isRequired(record),
    },
  };
}
