import type { AuthenticationResponseJSON } from '@simplewebauthn/server';
import {
  ID_TOKEN_LOGIN_PATH,
  LOGIN_PATH,
  LOGOUT_PATH,
  PASSKEY_PATH,
  SIGN_ON_FINISH_PATH,
  SIGN_ON_START_PATH,
  signOnFinishSchema,
  signOnStartSchema,
} from '@xylem/api';
import { normalizeUserName } from '@xylem/base';
import { RegistryRequestError } from '@xylem/operations/errors';
import { enrolmentOperation, operation } from '@xylem/operations/operation';
import type { EnrolmentCall, Operation } from '@xylem/operations/operation';
import { checkSignature, verifySignature } from '@xylem/operations/proofs';
import {
  ID_TOKEN_LIMITS,
  accessTokenField,
  certificateRequestField,
  clientField,
  deviceField,
  signedBody,
  webAuthnField,
} from '@xylem/operations/request-body';
import { isUserName, isLogin } from '@xylem/pki';
import { UserService, selectPage } from '@xylem/wire/admin';
import { MAX_ACCESS_LIFETIME_MS } from '@xylem/pki/statements';
import * as z from 'zod';
import type { AccountServices } from '../services.ts';
import { completeLogin } from './complete-login.ts';
import type { LoginService } from './logins.ts';
import { DELEGATION_OPERATIONS, revokeDelegation } from './delegation-operations.ts';
import { endListedLogin, endLogin } from './end-login.ts';

type Services = Pick<
  AccountServices,
  'caService' | 'callers' | 'domain' | 'activePolicy' | 'audit' | 'logins' | 'settings' | 'store' | 'verifier'
>;

/** Chosen so that the token and a certificate request fit within the body size limit. */
const MAX_ID_TOKEN = 60_000;

const common = { request: certificateRequestField, client: clientField };
const passwordBody = z.strictObject({
  user: z
    .string()
    .transform((text) => normalizeUserName(text) ?? '')
    .refine(isUserName),
  password: z.string().min(1).max(1_024),
  ...common,
  device: deviceField.optional(),
});
const idTokenBody = z.strictObject({
  idToken: z.string().min(1).max(MAX_ID_TOKEN),
  salt: z.string().regex(/^[A-Za-z0-9_-]{43}$/),
  ...common,
});
const passkeyBody = z.strictObject({ response: webAuthnField<AuthenticationResponseJSON>(), ...common });
/** Browsers have no private key, so the access token alone authorizes a logout. */
const logoutBody = z.union([signedBody(z.literal('')), z.strictObject({ accessToken: accessTokenField })]);

const OWN_LOGINS = { caller: 'user', viaRootProxy: 'never', viaAdapter: 'any-login', needsBuiltInCa: true } as const;

/** How users log in and out. See "Enrolment" in docs/reference/protocol.md. */
export const LOGIN_OPERATIONS: readonly Operation<Services>[] = [
  enrolmentOperation(
    { method: 'GET', path: LOGIN_PATH, body: z.undefined() },
    {
      caller: 'anyone',
      viaRootProxy: 'any-login',
      handle: (_body, { logins, isReadableByRootProxy }) => ({
        password: true,
        ...describeOidc(logins, isReadableByRootProxy),
        passkey: logins.passkeys.question(),
      }),
    },
  ),
  enrolmentOperation(
    { path: LOGIN_PATH, body: passwordBody },
    {
      caller: 'anyone',
      viaRootProxy: 'any-login',
      handle: async ({ user, password, request, client, device }, context) => {
        const { logins, address, isReadableByRootProxy } = context;
        const presented = device && checkSignature({ ...device, request }, context);
        const isTheirs =
          presented?.kind === 'verified' && presented.identity.kind === 'user' && presented.identity.user === user;
        const key = isTheirs ? presented.key : undefined;
        const loggedIn = await logins.withPassword(
          user,
          password,
          request,
          { address, client, isReadableByRootProxy },
          key,
        );
        return completeLogin(context, loggedIn, { by: 'password', address, client }, isReadableByRootProxy);
      },
    },
  ),
  enrolmentOperation(
    { path: PASSKEY_PATH, body: passkeyBody },
    {
      caller: 'anyone',
      viaRootProxy: 'any-login',
      handle: async ({ response, request, client }, context) => {
        const { logins, address, isReadableByRootProxy } = context;
        const loggedIn = await logins.withPasskey(response, request, address);
        return completeLogin(context, loggedIn, { by: 'passkey', address, client }, isReadableByRootProxy);
      },
    },
  ),
  enrolmentOperation(
    { path: SIGN_ON_START_PATH, body: signOnStartSchema, ...ID_TOKEN_LIMITS },
    {
      caller: 'anyone',
      viaRootProxy: 'any-login',
      handle: async (body, { logins, isReadableByRootProxy, address }) => ({
        url: await logins.startSignOn(body, isReadableByRootProxy, address),
      }),
    },
  ),
  enrolmentOperation(
    { path: SIGN_ON_FINISH_PATH, body: signOnFinishSchema, ...ID_TOKEN_LIMITS },
    {
      caller: 'anyone',
      viaRootProxy: 'any-login',
      handle: async (body, context) => {
        const { logins, address, isReadableByRootProxy } = context;
        const loggedIn = await logins.finishSignOn(body, isReadableByRootProxy, address);
        return completeLogin(
          context,
          loggedIn,
          { by: 'single sign-on', address, client: body.client },
          isReadableByRootProxy,
        );
      },
    },
  ),
  enrolmentOperation(
    { path: ID_TOKEN_LOGIN_PATH, body: idTokenBody, ...ID_TOKEN_LIMITS },
    {
      caller: 'anyone',
      viaRootProxy: 'any-login',
      handle: async ({ idToken, salt, request, client }, context) => {
        const { logins, address, isReadableByRootProxy } = context;
        const loggedIn = await logins.withIdToken(idToken, salt, request, { address, client, isReadableByRootProxy });
        return completeLogin(context, loggedIn, { by: 'single sign-on', address, client }, isReadableByRootProxy);
      },
    },
  ),
  ...DELEGATION_OPERATIONS,
  // The caller is `anyone`, so that logging out also succeeds for a login that is no longer valid.
  enrolmentOperation(
    { path: LOGOUT_PATH, body: logoutBody },
    { caller: 'anyone', viaRootProxy: 'any-login', mayRemoveAccess: () => true, handle: logOut },
  ),
  operation(UserService.listLogins, {
    route: 'GET /v1/me/logins',
    ...OWN_LOGINS,
    handle: async (request, { logins, callerName }) => {
      const page = selectPage(await logins.listLogins(callerName), ({ issuedAtMs }) => String(issuedAtMs), request);
      const listed = page.records.map((each) => ({
        ...each,
        issuedAtMs: BigInt(each.issuedAtMs),
        notAfterMs: BigInt(each.notAfterMs),
      }));
      return { logins: listed, nextPageToken: page.nextPageToken };
    },
  }),
  operation(UserService.endLogin, {
    route: 'DELETE /v1/me/logins/{issuedAtMs}',
    ...OWN_LOGINS,
    mayRemoveAccess: true,
    foundIf: 'ended',
    handle: async ({ issuedAtMs }, context) => ({
      ended: await endListedLogin(context, context.callerName, Number(issuedAtMs), context.address),
    }),
  }),
];

async function logOut(body: z.output<typeof logoutBody>, context: EnrolmentCall & Services): Promise<object> {
  const { verifier, address } = context;
  if ('accessToken' in body) {
    const token = await verifier.accessToken(body.accessToken);
    if (token.kind === 'refused') {
      // The sign-in to an app can outlast the token.
      const expired = await verifier.accessToken(body.accessToken, MAX_ACCESS_LIFETIME_MS);
      if (
        expired.kind === 'verified' &&
        (await endListedLogin(context, expired.content.user, expired.issuedAtMs, address))
      )
        return {};
      throw new RegistryRequestError('token-refused', token.detail);
    }
    await endLogin(context, token.content.user, token.issuedAtMs, token.expiresAtMs, address);
    return {};
  }
  const { identity, issuedAtMs, notAfterMs } = verifySignature(body, context);
  if (!isLogin(identity)) throw new RegistryRequestError('invalid', 'only users can log out');
  const { user, delegation } = identity;
  if (delegation === undefined) await endLogin(context, user, issuedAtMs, notAfterMs, address);
  else await revokeDelegation(user, { parentAtMs: issuedAtMs, delegation }, context);
  return {};
}

function describeOidc({ oidc }: LoginService, isReadableByRootProxy: boolean): object {
  if (oidc === undefined) return {};
  const { issuer, clientId, webClientId = clientId, scopes } = oidc.settings;
  return { oidc: { issuer, clientId: isReadableByRootProxy ? webClientId : clientId, scopes } };
}
