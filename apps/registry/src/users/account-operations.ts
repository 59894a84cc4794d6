/**
 * The account API, through which users read their own account and change its credentials, and the invitation API.
 *
 * To add a kind of credential, add its actions to `changeSchema` and `applyChange`, and its state to `describeAccount`.
 * `authorizeChange` guards every action.
 */
import type { RegistrationResponseJSON } from '@simplewebauthn/server';
import { ACCOUNT_PATH, INVITATION_PATH } from '@xylem/api';
import type { AccessToken, VerifiedStatement } from '@xylem/pki/statements';
import type { AccountSummary } from '@xylem/api';
import * as z from 'zod';
import type { AccessServices } from '../access/open-access.ts';
import { fingerprintSshKey } from './ssh-key.ts';
import type { AccountOwner } from './own-credentials.ts';
import { isEnabledAdmin } from './user-warnings.ts';
import { RegistryRequestError } from '../errors.ts';
import type { PresentedToken } from '../mfa/mfa.ts';
import { getUserGroups, hasUsablePassword } from './user-record.ts';
import type { UserRecord } from './user-record.ts';
import { parseBody } from '../join/operations.ts';
import type { EnrolmentRoute } from '../join/operations.ts';
import { checkMayChangeCredentials, verifyAccessToken } from '../login/operations.ts';
import type { LoginRouteDeps } from '../login/operations.ts';

export interface AccountRouteDeps extends Pick<LoginRouteDeps, 'logins' | 'verifier' | 'refusal' | 'domain'> {
  readonly access: Pick<AccessServices, 'users' | 'ownCredentials' | 'invitations' | 'activePolicy' | 'factors'>;
  /** The host:port at which users log in, or an empty string if it is not configured. */
  readonly root: string;
  /** Returns the pin of the active root certificate. */
  readonly pin: () => string;
}

/**
 * Maximum age of a login that counts as recent. The limit is needed because a root proxy holds its users' access tokens
 * for hours.
 */
const RECENT_LOGIN_MS = 15 * 60_000;

const password = z.string().max(2_048);
/** Checks only the basic structure of a new passkey. The WebAuthn library validates the rest. */
const newPasskey = z.strictObject({
  name: z.string().max(64),
  response: z.custom<RegistrationResponseJSON>(
    (value) => typeof value === 'object' && value !== null && 'id' in value && 'response' in value,
  ),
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
/** The actions that change a second factor. They require a recent second-factor verification. */
const FACTOR_ACTIONS: Partial<Record<AccountChange['action'], 'totp' | 'passkey'>> = {
  'add-passkey': 'passkey',
  'remove-passkey': 'passkey',
  'add-totp': 'totp',
  'remove-totp': 'totp',
  'new-recovery-codes': 'totp',
};
type AccountChange = z.output<typeof changeSchema>;

const accountBody = z.strictObject({
  accessToken: z.string().min(1).max(4_096),
  currentPassword: password.optional(),
  change: changeSchema.optional(),
});
const invitationBody = z
  .strictObject({ token: z.string().max(512), password: password.optional(), passkey: newPasskey.optional() })
  .refine((body) => body.password === undefined || body.passkey === undefined);

const ACCOUNT_SHAPE = 'send {"accessToken", "currentPassword" (optional), "change": {"action", ...} (optional)}';
const INVITATION_SHAPE = 'send {"token"}, optionally with either "password" or "passkey": {"name", "response"}';

export function accountRoutes(deps: AccountRouteDeps): readonly EnrolmentRoute[] {
  return [accountRoute(deps), invitationRoute(deps)];
}

function accountRoute(deps: AccountRouteDeps): EnrolmentRoute {
  const { passkeys } = deps.logins;
  return {
    method: 'POST',
    path: ACCOUNT_PATH,
    handle: async ({ body, address }) => {
      const { accessToken, currentPassword, change } = parseBody(accountBody, body, ACCOUNT_SHAPE);
      const token = await verifyAccessToken(deps, accessToken);
      const record = await deps.logins.readAccount(token.content.user, token.issuedAtMs);
      let result: ChangeResult = { record };
      if (change !== undefined) {
        const owner = { record, address };
        const factor = FACTOR_ACTIONS[change.action];
        if (factor !== undefined) await deps.logins.mfa.authorizeFactorChange(record.name, accessToken, factor);
        await authorizeChange(deps, owner, token, change, currentPassword);
        result = await applyChange(deps, owner, change, { ...token, text: accessToken });
      }
      const { record: changed, ...secrets } = result;
      const pendingCode = await passkeys.pendingCode(record.name);
      return { ...(await describeAccount(deps, changed)), ...secrets, pendingCode, question: passkeys.question() };
    },
  };
}

/**
 * Requires the current password or a recent login. Changing an existing password always requires that password, so that
 * someone with a stolen session cannot lock the owner out. Failures use status 403, because the login remains valid.
 */
async function authorizeChange(
  { logins }: AccountRouteDeps,
  { record, address }: AccountOwner,
  { content, issuedAtMs }: VerifiedStatement<AccessToken>,
  { action }: AccountChange,
  currentPassword: string | undefined,
): Promise<void> {
  checkMayChangeCredentials(record, content);
  const hasPassword = hasUsablePassword(record);
  if (hasPassword && currentPassword !== undefined) return logins.confirmPassword(record, currentPassword, address);
  const isRecent = Date.now() - issuedAtMs < RECENT_LOGIN_MS;
  if (isRecent && !(hasPassword && action === 'set-password')) return undefined;
  throw hasPassword
    ? new RegistryRequestError('password-required', 'this change requires your current password')
    : new RegistryRequestError('login-too-old', 'this change requires a recent login; sign in again');
}

/** The updated user record, and any new secrets, which are returned only once. */
type ChangeResult = { readonly record: UserRecord } & Pick<AccountSummary, 'mfaChallenge' | 'recoveryCodes'>;

async function applyChange(
  { access: { ownCredentials, factors }, logins }: AccountRouteDeps,
  owner: AccountOwner,
  change: AccountChange,
  token: PresentedToken,
): Promise<ChangeResult> {
  const { record, address } = owner;
  switch (change.action) {
    case 'set-password':
      return { record: await ownCredentials.setPassword(owner, change.password) };
    case 'add-ssh-key':
      return { record: await ownCredentials.addSshKeys(owner, change.key) };
    case 'remove-ssh-key':
      return { record: await ownCredentials.removeSshKey(owner, change.fingerprint) };
    case 'add-totp':
      return { record, mfaChallenge: await logins.mfa.challengeSession(token, address, true) };
    case 'remove-totp':
      await factors.removeTotp(record.name, address);
      return { record };
    case 'new-recovery-codes':
      if (record.passkeys.length === 0 && (await factors.of(record.name)).totp === undefined)
        throw new RegistryRequestError('invalid', 'recovery codes require a second factor', 'run: xylem mfa add');
      return { record, recoveryCodes: await factors.renewRecoveryCodes(record.name, address) };
    case 'add-passkey':
      await logins.passkeys.propose(owner.record.name, change.name, change.response);
      return { record };
    case 'remove-passkey':
      return { record: await logins.passkeys.remove(record.name, change.id) };
  }
}

async function describeAccount({ access, logins }: AccountRouteDeps, record: UserRecord): Promise<AccountSummary> {
  const { totp, recoveryCodes } = await access.factors.of(record.name);
  const nowMs = Date.now();
  const { policy } = access.activePolicy.rules;
  const policyGroups = [...policy.groups].flatMap(([group, members]) => (members.includes(record.name) ? [group] : []));
  return {
    user: record.name,
    groups: [...new Set([...getUserGroups(record, nowMs), ...policyGroups])].sort(),
    logins: record.logins ?? [],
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

/**
 * Returns the invitation route. A request without a credential only verifies the link, so that opening the link does
 * not use it up.
 */
function invitationRoute({
  access: { invitations, users },
  logins,
  root,
  domain,
  pin,
}: AccountRouteDeps): EnrolmentRoute {
  const { passkeys } = logins;
  return {
    method: 'POST',
    path: INVITATION_PATH,
    handle: async ({ body, address }) => {
      const input = parseBody(invitationBody, body, INVITATION_SHAPE);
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
  };
}
