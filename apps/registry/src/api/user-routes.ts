/**
 * Adapters that offer the operations of UserService to callers without a client certificate: the CLI, which signs its
 * request, and the web UI, for which a root proxy sends an access token. An adapter only verifies the login, calls the
 * method's implementation, and responds with the resulting state. Each adapter inherits its permission from the methods
 * that it wraps.
 */
import {
  ACCESS_REQUESTS_PATH,
  ACCOUNT_PATH,
  APPROVE_PASSKEY_PATH,
  DELEGATIONS_PATH,
  LOGINS_PATH,
  PASSKEYS_PATH,
  PUBLISH_PATH,
  accessCommandSchema,
  delegationRequestSchema,
  publishRequestSchema,
} from '@xylem/api';
import { RegistryRequestError } from '@xylem/operations/errors';
import { enrolmentOperation } from '@xylem/operations/operation';
import type { EnrolmentCall, Operation } from '@xylem/operations/operation';
import { authenticateSignature, authenticateToken } from '@xylem/operations/proofs';
import type { SignedLogin, TokenLogin } from '@xylem/operations/proofs';
import {
  PASSKEY_LIMITS,
  accessTokenField,
  parseBody,
  parseRequestJson,
  signedBody,
} from '@xylem/operations/request-body';
import { UserService } from '@xylem/wire/admin';
import * as z from 'zod';
import { parseJson, suggest } from '@xylem/base';
import { ACCESS_REQUEST_OPERATIONS, APPROVAL, runAccessCommand } from '../access/requests/operations.ts';
import { ADMIN_PREFIX } from '../certificates/ca/own-identity.ts';
import { issueDelegation, listDelegations, revokeDelegationById } from '../accounts/login/delegation-operations.ts';
import { LOGIN_OPERATIONS } from '../accounts/login/operations.ts';
import { PUBLISH_OPERATIONS } from '../access/publications/operations.ts';
import {
  ACCOUNT_OPERATIONS,
  accountRequestSchema,
  answerAccountRequest,
  approvePasskey,
  newPasskey,
} from '../accounts/users/account-operations.ts';
import type { RegistryServices } from './services.ts';
import { endListedLogin } from '../accounts/login/end-login.ts';

type Services = Pick<
  RegistryServices,
  | 'activePolicy'
  | 'audit'
  | 'caService'
  | 'callers'
  | 'domain'
  | 'factors'
  | 'invitations'
  | 'logins'
  | 'ownCredentials'
  | 'pin'
  | 'publications'
  | 'requests'
  | 'root'
  | 'settings'
  | 'store'
  | 'users'
  | 'verifier'
>;

/** Large enough for a signed access request that names the maximum number of nodes. */
const MAX_COMMAND_BYTES = 32 * 1_024;

const commandBody = z.union([
  z.strictObject({ accessToken: accessTokenField, command: accessCommandSchema }),
  signedBody(z.string()),
]);
const revocation = z.object({ action: z.literal('revoke') });
const accountBody = z.strictObject({ accessToken: accessTokenField, ...accountRequestSchema.shape });
/** `end` is the `issuedAtMs` of the login to revoke. */
const loginsBody = z.strictObject({ accessToken: accessTokenField, end: z.int().optional() });
const passkeysBody = z.strictObject({
  accessToken: accessTokenField,
  add: newPasskey.optional(),
  remove: z.string().max(2_048).optional(),
});

const METHODS = [...ACCESS_REQUEST_OPERATIONS, ...ACCOUNT_OPERATIONS, ...LOGIN_OPERATIONS, ...PUBLISH_OPERATIONS];

/** Returns the methods' routes and the strictest of their permissions. */
function adapt(...names: readonly (keyof typeof UserService)[]) {
  const methods = names.map((name) => {
    const method = METHODS.find(({ path }) => path === UserService[name].path);
    if (method?.kind === 'unary' && method.caller === 'user') return method;
    throw new Error(`cannot adapt ${name}, because it is not a method for every user`);
  });
  const limit = (['never', 'recent-login'] as const).find((each) =>
    methods.some(({ viaRootProxy, viaAdapter }) => (viaAdapter ?? viaRootProxy) === each),
  );
  return {
    caller: 'user',
    viaRootProxy: limit ?? 'any-login',
    twins: methods.flatMap(({ route }) => route ?? []),
  } as const;
}

export const USER_ROUTES: readonly Operation<Services>[] = [
  enrolmentOperation(
    { path: ACCESS_REQUESTS_PATH, body: commandBody, maxBodyBytes: MAX_COMMAND_BYTES },
    {
      ...adapt(
        'listAccessRequests',
        'getAccessRequest',
        'createAccessRequest',
        'extendAccessRequest',
        'decideAccessRequest',
        'listRequestableNodes',
      ),
      except: { ...APPROVAL, when: (body) => 'command' in body && APPROVAL.when(body.command) },
      proof: identifyRequester,
      mayRemoveAccess: (body) =>
        revocation.safeParse('command' in body ? body.command : parseJson(body.request)).success,
      handle: (body, context, { user }) => {
        const command =
          'command' in body ? body.command : parseBody(accessCommandSchema, parseRequestJson(body.request));
        const onlyReads = command.action === 'list' || command.action === 'show';
        if (onlyReads || !user.startsWith(ADMIN_PREFIX)) return runAccessCommand(context, user, command);
        throw new RegistryRequestError(
          'denied',
          'a local administrator can only read access requests',
          suggest('sign-in'),
        );
      },
    },
  ),
  enrolmentOperation(
    { path: ACCOUNT_PATH, body: accountBody, ...PASSKEY_LIMITS },
    {
      ...adapt(
        'getAccount',
        'changePassword',
        'addSshKey',
        'removeSshKey',
        'addTotp',
        'removeTotp',
        'removePasskey',
        'renewRecoveryCodes',
      ),
      proof: authenticateToken,
      mayRemoveAccess: ({ change }) => change !== undefined,
      handle: (body, context, { token }) => answerAccountRequest(body, context, token),
    },
  ),
  enrolmentOperation(
    { path: LOGINS_PATH, body: loginsBody },
    {
      ...adapt('listLogins', 'endLogin'),
      proof: authenticateToken,
      mayRemoveAccess: ({ end }) => end !== undefined,
      handle: async ({ end }, context, { user, issuedAtMs }) => {
        const { logins, address } = context;
        if (end !== undefined) await endListedLogin(context, user, end, address);
        return { current: issuedAtMs, logins: await logins.listLogins(user) };
      },
    },
  ),
  enrolmentOperation(
    { path: PUBLISH_PATH, body: signedBody(z.string().max(1_000)) },
    {
      ...adapt('listPublications', 'publish', 'unpublish', 'createPublicationKey', 'revokePublicationKey'),
      proof: authenticateSignature,
      // An empty request only lists the publications.
      mayRemoveAccess: ({ request }) => request !== '{}',
      handle: ({ request }, { publications }, { user, issuedAtMs }) =>
        publications.answer(user, issuedAtMs, parseBody(publishRequestSchema, parseRequestJson(request))),
    },
  ),
  enrolmentOperation(
    { path: DELEGATIONS_PATH, body: signedBody(z.string().max(6_000)) },
    {
      ...adapt('listOwnDelegations', 'createDelegation', 'revokeOwnDelegation'),
      needsBuiltInCa: true,
      proof: authenticateSignature,
      mayRemoveAccess: ({ request }) =>
        delegationRequestSchema.safeParse(parseJson(request)).data?.revoke !== undefined,
      handle: async ({ request }, context, login) => {
        const { create, revoke } = parseBody(delegationRequestSchema, parseRequestJson(request));
        if (create !== undefined) return issueDelegation(create, login, context);
        if (revoke !== undefined) await revokeDelegationById(login.user, revoke, context);
        return { delegations: (await listDelegations(login.user, context)).map(({ delegation }) => delegation) };
      },
    },
  ),
  enrolmentOperation(
    { path: APPROVE_PASSKEY_PATH, body: signedBody(z.string().max(64)) },
    {
      ...adapt('approvePasskey'),
      proof: authenticateSignature,
      handle: ({ request }, context, login) => approvePasskey(request, login, context),
    },
  ),
  enrolmentOperation(
    { path: PASSKEYS_PATH, body: passkeysBody, ...PASSKEY_LIMITS },
    {
      ...adapt('getAccount', 'removePasskey'),
      mayRemoveAccess: ({ remove }) => remove !== undefined,
      // Changes need a recent login, because this request body has no field for confirming the password.
      except: {
        what: 'change passkeys',
        when: ({ add, remove }) => (add ?? remove) !== undefined,
        viaRootProxy: 'recent-login',
      },
      proof: authenticateToken,
      handle: async ({ add, remove: id }, context, { token }) => {
        if (id !== undefined) await answerAccountRequest({ change: { action: 'remove-passkey', id } }, context, token);
        const account = await answerAccountRequest(
          { change: add && { action: 'add-passkey', ...add } },
          context,
          token,
        );
        if (add === undefined) return account;
        // This route's response has no field for a pending passkey.
        const message = `To finish adding the passkey, run: xylem passkeys approve ${account.pendingCode}`;
        throw new RegistryRequestError('approval-required', message);
      },
    },
  ),
];

async function identifyRequester(
  body: z.output<typeof commandBody>,
  context: EnrolmentCall & Services,
): Promise<SignedLogin | TokenLogin> {
  if (!('command' in body)) return authenticateSignature(body, context);
  const login = await authenticateToken(body, context);
  if (login.token.content.by !== 'ssh-key') return login;
  const message = 'you cannot manage access requests when logged in with an SSH key';
  throw new RegistryRequestError('denied', message, suggest('sign-in'));
}
