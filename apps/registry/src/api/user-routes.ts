/**
 * Adapters that offer the operations of UserService to callers without a client certificate: the CLI, which signs its
 * request, and the web UI, for which a root proxy sends an access token. An adapter only proves the login, calls the
 * function behind the operation, and answers with the resulting state. It has its own permission, because a root proxy
 * may use some of these routes, and almost none of the methods.
 */
import {
  ACCESS_REQUESTS_PATH,
  ACCOUNT_PATH,
  LOGINS_PATH,
  PUBLISH_PATH,
  accessCommandSchema,
  publishRequestSchema,
} from '@xylem/api';
import { RegistryRequestError } from '@xylem/operations/errors';
import { enrolmentOperation } from '@xylem/operations/operation';
import { authenticateSignature, authenticateToken } from '@xylem/operations/proofs';
import type { SignedLogin, TokenLogin } from '@xylem/operations/proofs';
import {
  PASSKEY_LIMITS,
  accessTokenField,
  parseBody,
  parseRequestJson,
  signedBody,
} from '@xylem/operations/request-body';
import * as z from 'zod';
import { parseJson } from '@xylem/base';
import { runAccessCommand } from '../access-requests/operations.ts';
import { ADMIN_PREFIX } from '../ca/own-identity.ts';
import { endLogin } from '../login/operations.ts';
import { accountRequestSchema, answerAccountRequest } from '../users/account-operations.ts';
import type { EnrolmentContext, Operation } from './services.ts';

/** Holds a signed request for the largest number of nodes. */
const MAX_COMMAND_BYTES = 32 * 1_024;

const commandBody = z.union([
  z.strictObject({ accessToken: accessTokenField, command: accessCommandSchema }),
  signedBody(z.string()),
]);
const revocation = z.object({ action: z.literal('revoke') });
const accountBody = z.strictObject({ accessToken: accessTokenField, ...accountRequestSchema.shape });
/** `end` is the `issuedAtMs` of the login to revoke. */
const loginsBody = z.strictObject({ accessToken: accessTokenField, end: z.int().optional() });

export const USER_ROUTES: readonly Operation[] = [
  enrolmentOperation(
    { path: ACCESS_REQUESTS_PATH, body: commandBody, maxBodyBytes: MAX_COMMAND_BYTES },
    {
      caller: 'user',
      viaRootProxy: 'any-login',
      except: {
        what: 'approve a request',
        when: (body) => 'command' in body && body.command.action === 'approve',
        viaRootProxy: 'recent-login',
      },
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
          'run: xylem login',
        );
      },
    },
  ),
  enrolmentOperation(
    { path: ACCOUNT_PATH, body: accountBody, ...PASSKEY_LIMITS },
    {
      caller: 'user',
      viaRootProxy: 'any-login',
      proof: authenticateToken,
      mayRemoveAccess: ({ change }) => change !== undefined,
      handle: (body, context, { token }) => answerAccountRequest(body, context, token),
    },
  ),
  enrolmentOperation(
    { path: LOGINS_PATH, body: loginsBody },
    {
      caller: 'user',
      viaRootProxy: 'any-login',
      proof: authenticateToken,
      mayRemoveAccess: ({ end }) => end !== undefined,
      handle: async ({ end }, { logins, address }, { user, issuedAtMs }) => {
        if (end !== undefined) await endLogin(logins, user, end, address);
        return { current: issuedAtMs, logins: await logins.listLogins(user) };
      },
    },
  ),
  enrolmentOperation(
    { path: PUBLISH_PATH, body: signedBody(z.string().max(1_000)) },
    {
      caller: 'user',
      viaRootProxy: 'never',
      proof: authenticateSignature,
      // An empty request only lists the publications.
      mayRemoveAccess: ({ request }) => request !== '{}',
      handle: ({ request }, { access }, { user, issuedAtMs }) =>
        access.publications.answer(user, issuedAtMs, parseBody(publishRequestSchema, parseRequestJson(request))),
    },
  ),
];

async function identifyRequester(
  body: z.output<typeof commandBody>,
  context: EnrolmentContext,
): Promise<SignedLogin | TokenLogin> {
  if (!('command' in body)) return authenticateSignature(body, context);
  const login = await authenticateToken(body, context);
  if (login.token.content.by !== 'ssh-key') return login;
  const message = 'you cannot manage access requests when logged in with an SSH key';
  throw new RegistryRequestError('denied', message, 'run: xylem login');
}
