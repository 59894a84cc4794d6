import type { AuthenticationResponseJSON, RegistrationResponseJSON } from '@simplewebauthn/server';
import { normalizeUserName, parseTarget } from '@xylem/base';
import {
  APPROVE_PASSKEY_PATH,
  ID_TOKEN_LOGIN_PATH,
  LOGIN_PATH,
  LOGINS_PATH,
  LOGOUT_PATH,
  PASSKEY_PATH,
  PASSKEYS_PATH,
  PUBLISH_PATH,
  publishRequestSchema,
  SEALING_PATH,
  SIGN_ON_FINISH_PATH,
  SIGN_ON_START_PATH,
  signOnFinishSchema,
  signOnStartSchema,
  SSH_PATH,
  SSH_SIGN_PATH,
  sshSignRequestSchema,
} from '@xylem/api';
import type { AccessToken, StatementVerifier, VerifiedStatement } from '@xylem/pki/statements';
import { verifyHostKey, isUserName, verifySignedRequest } from '@xylem/pki';
import type { PresentedCertificate, SignedRequest } from '@xylem/pki';
import * as z from 'zod';
import type { LoginRefusal } from '../users/callers.ts';
import type { ActivePolicy } from '../policy/active-policy.ts';
import type { PublicationService } from '../publish/publications.ts';
import type { RouteRequest } from '../api/request-handler.ts';
import { RegistryRequestError } from '../errors.ts';
import { buildEnrolmentResponse, parseBody } from '../join/operations.ts';
import type { EnrolmentRoute } from '../join/operations.ts';
import { hashAccessToken } from '../mfa/mfa-sessions.ts';
import type { LoginRecord } from './login-records.ts';
import type { UserRecord } from '../users/user-record.ts';
import type { UserLoginResult, LoginService } from './logins.ts';
import type { SshCertificateIssuer } from '../grants/ssh-certificates.ts';

const MAX_REQUEST_TEXT = 2_000;
/** Maximum length of an ID token, chosen so that the token and a certificate request fit within the body size limit. */
const MAX_ID_TOKEN = 60_000;
/**
 * Deadline for a single sign-on request. It allows for the requests to the provider and the store, and is shorter than
 * the client's timeout.
 */
const SIGN_ON_DEADLINE_MS = 10_000;
const MAX_ACCESS_TOKEN = 4_096;
const SALT = /^[A-Za-z0-9_-]{43}$/;

const certificateRequest = z.string().min(1).max(MAX_REQUEST_TEXT);
/** The client's self-reported name, which helps users recognize their logins. */
const clientName = z.string().max(64).default('');
const passwordBody = z.strictObject({
  user: z
    .string()
    .transform((text) => normalizeUserName(text) ?? '')
    .refine(isUserName),
  password: z.string().min(1).max(1_024),
  request: certificateRequest,
  client: clientName,
  device: z.strictObject({ certificate: z.string().max(4_000), signature: z.base64().max(100) }).optional(),
});
const oidcBody = z.strictObject({
  client: clientName,
  idToken: z.string().min(1).max(MAX_ID_TOKEN),
  salt: z.string().regex(SALT),
  request: certificateRequest,
});

/** Checks only the basic structure of a WebAuthn response. The WebAuthn library validates the rest. */
const webAuthnResponse = <Kind extends object>() =>
  z.custom<Kind>((value) => typeof value === 'object' && value !== null && 'id' in value && 'response' in value);
const passkeyBody = z.strictObject({
  client: clientName,
  response: webAuthnResponse<AuthenticationResponseJSON>(),
  request: certificateRequest,
});
const passkeysBody = z.strictObject({
  accessToken: z.string().min(1).max(MAX_ACCESS_TOKEN),
  add: z.strictObject({ name: z.string().max(64), response: webAuthnResponse<RegistrationResponseJSON>() }).optional(),
  remove: z.string().max(2_048).optional(),
});

const loginsBody = z.strictObject({
  accessToken: z.string().min(1).max(MAX_ACCESS_TOKEN),
  /** The `issuedAtMs` of the login to revoke. */
  end: z.int().optional(),
});

const signedBody = z.strictObject({
  certificate: z.string().min(1).max(4_000),
  request: z.literal(''),
  signature: z.base64().max(100),
});
const logoutBody = z.union([
  signedBody,
  /** Browsers have no private key, so the access token alone authorizes a logout. */
  z.strictObject({ accessToken: z.string().min(1).max(MAX_ACCESS_TOKEN) }),
]);

/** Matches `[login@]node.leaf:port`. */
const SSH_TARGET = /^(?:(.{1,256})@)?([a-z0-9-]{1,63})\.([a-z0-9-]{1,63}):([1-9][0-9]{0,4})$/;
const sshBody = signedBody.extend({ request: z.string().regex(SSH_TARGET) });

/** The route validates the contents of the JSON request. */
const publishBody = signedBody.extend({ request: z.string().max(1_000).refine(isJson) });

const approveBody = signedBody.extend({ request: z.string().max(64) });

const sealingBody = signedBody.extend({ request: z.string().max(200) });

const APPROVE_SHAPE = 'send {"certificate", "request": "<code>", "signature"} with no other fields';
const PUBLISH_SHAPE =
  'send {"certificate", "request", "signature"}, the request being JSON: {"at", "to"}, {"remove"} or {}';
const sshSignBody = signedBody.extend({ request: z.string().max(6_000) });
const SSH_SIGN_SHAPE =
  'send {"certificate", "request", "signature"}, where request is JSON with target, attestation, nonce and data';
const SSH_SHAPE = 'send {"certificate", "request": "<node>.<leaf>:<port>", "signature"} with no other fields';
const LOG_IN = 'run: xylem login';
const PASSWORD_SHAPE = 'send {"user", "password", "request", "device" (optional)} with no other fields';
const LOGOUT_SHAPE = 'send {"certificate", "request": "", "signature"}, or {"accessToken"}, with no other fields';
const PASSKEY_SHAPE = 'send {"response", "request"} with no other fields';
const PASSKEYS_SHAPE =
  'send {"accessToken", "add": {"name", "response"} (optional), "remove" (optional)} with no other fields';
const MS_PER_SECOND = 1_000;
const LOGINS_SHAPE = 'send {"accessToken", "end" (optional)} with no other fields';
/** Maximum age of a login that changes passkeys. Administrative changes have the same limit. */
const FRESH_MS = 15 * 60_000;
const SIGN_ON_START_SHAPE = 'send {"request", "salt", "redirect", "state"} with no other fields';
const SIGN_ON_FINISH_SHAPE = 'send {"request", "salt", "redirect", "response"} with no other fields';
const OIDC_SHAPE = 'send {"idToken", "salt", "request"} with no other fields';

export interface LoginRouteDeps {
  readonly logins: LoginService;
  readonly publications: PublicationService;
  readonly ssh: SshCertificateIssuer;
  readonly domain: string;
  /** Returns the currently trusted roots in PEM format. */
  readonly trust: () => string;
  readonly verifier: Pick<StatementVerifier, 'accessToken'>;
  /** Returns why a credential issued to `identity` at that time is invalid, if it is. See `CallerChecker`. */
  readonly refusal: (identity: string, issuedAtMs: number) => LoginRefusal | undefined;
}

/** Returns the login and user self-service routes. See "Enrolment" in docs/reference/protocol.md. */
export function loginRoutes(deps: LoginRouteDeps): readonly EnrolmentRoute[] {
  const { logins, domain, trust, verifier } = deps;
  return [
    {
      method: 'GET',
      path: '/v1/login',
      handle: ({ isRelayed = false }: RouteRequest) =>
        Promise.resolve({ password: true, ...describeOidc(logins, isRelayed), passkey: logins.passkeys.question() }),
    },
    {
      method: 'POST',
      path: LOGIN_PATH,
      handle: async ({ body, address, isRelayed = false }: RouteRequest) => {
        const { user, password, request, client, device } = parseBody(passwordBody, body, PASSWORD_SHAPE);
        const presented = device && verifySignedRequest(LOGIN_PATH, { ...device, request }, trust(), domain);
        const isTheirs =
          presented?.kind === 'verified' && presented.identity.kind === 'user' && presented.identity.user === user;
        const key = isTheirs ? presented.key : undefined;
        const loggedIn = await logins.withPassword(user, password, request, { address, client, isRelayed }, key);
        return completeLogin(deps, loggedIn, { by: 'password', address, client }, isRelayed);
      },
    },
    ...singleSignOnRoutes(deps),
    {
      method: 'POST',
      path: LOGOUT_PATH,
      handle: async ({ body, address }) => {
        const input = parseBody(logoutBody, body, LOGOUT_SHAPE);
        if ('accessToken' in input) {
          const token = await verifier.accessToken(input.accessToken);
          if (token.kind === 'refused') throw new RegistryRequestError('token-refused', token.detail);
          const { content, issuedAtMs, expiresAtMs } = token;
          await logins.end(content.user, issuedAtMs, expiresAtMs, address);
          return {};
        }
        const presented = verifySignedRequest(LOGOUT_PATH, input, trust(), domain);
        if (presented.kind === 'problem') throw new RegistryRequestError('certificate-refused', presented.detail);
        if (presented.identity.kind !== 'user') throw new RegistryRequestError('invalid', 'only users can log out');
        await logins.end(presented.identity.user, presented.issuedAtMs, presented.notAfterMs, address);
        return {};
      },
    },
    sshRoute(deps),
    sshSignRoute(deps),
    publishRoute(deps),
    {
      method: 'POST',
      path: PASSKEY_PATH,
      handle: async ({ body, address, isRelayed = false }: RouteRequest) => {
        const { response, request, client } = parseBody(passkeyBody, body, PASSKEY_SHAPE);
        const loggedIn = await logins.withPasskey(response, request, address);
        return completeLogin(deps, loggedIn, { by: 'passkey', address, client }, isRelayed);
      },
    },
    passkeysRoute(deps),
    approvePasskeyRoute(deps),
    loginsRoute(deps),
  ];
}

/** Returns the routes that start and finish single sign-on, and the login route for clients that have an ID token. */
function singleSignOnRoutes(deps: LoginRouteDeps): readonly EnrolmentRoute[] {
  const { logins } = deps;
  const common = { method: 'POST', timeoutMs: SIGN_ON_DEADLINE_MS } as const;
  return [
    {
      ...common,
      path: SIGN_ON_START_PATH,
      handle: async ({ body, address, isRelayed = false }: RouteRequest) => ({
        url: await logins.startSignOn(parseBody(signOnStartSchema, body, SIGN_ON_START_SHAPE), isRelayed, address),
      }),
    },
    {
      ...common,
      path: SIGN_ON_FINISH_PATH,
      handle: async ({ body, address, isRelayed = false }: RouteRequest) => {
        const login = parseBody(signOnFinishSchema, body, SIGN_ON_FINISH_SHAPE);
        const loggedIn = await logins.finishSignOn(login, isRelayed, address);
        return completeLogin(deps, loggedIn, { by: 'single sign-on', address, client: login.client }, isRelayed);
      },
    },
    {
      ...common,
      path: ID_TOKEN_LOGIN_PATH,
      handle: async ({ body, address, isRelayed = false }: RouteRequest) => {
        const { idToken, salt, request, client } = parseBody(oidcBody, body, OIDC_SHAPE);
        const loggedIn = await logins.withIdToken(idToken, salt, request, { address, client, isRelayed });
        return completeLogin(deps, loggedIn, { by: 'single sign-on', address, client }, isRelayed);
      },
    },
  ];
}

/** Verifies an access token. Rejects with a RegistryRequestError if it is invalid, expired or revoked. */
export async function verifyAccessToken(
  { verifier, refusal }: Pick<LoginRouteDeps, 'verifier' | 'refusal'>,
  accessToken: string,
): Promise<VerifiedStatement<AccessToken>> {
  const token = await verifier.accessToken(accessToken);
  if (token.kind === 'refused') throw new RegistryRequestError('token-refused', token.detail, LOG_IN);
  const revoked = refusal(`user/${token.content.user}`, token.issuedAtMs);
  if (revoked !== undefined) throw new RegistryRequestError('revoked', revoked.detail, revoked.remedy, { status: 401 });
  return token;
}

/** Throws unless a login of this kind may change credentials. Failures use status 403, because the login remains valid. */
export function checkMayChangeCredentials(record: UserRecord, { by }: Pick<AccessToken, 'by'>): void {
  if (by === 'ssh-key') {
    const message = 'you cannot change credentials when logged in with an SSH key or as a service account';
    throw new RegistryRequestError('denied', message, LOG_IN);
  }
  if (record.invitation !== undefined)
    throw new RegistryRequestError('denied', 'your credentials were reset', 'use the link from your administrator');
}

/** Returns the route that adds or removes a signed-in user's passkey and lists their passkeys. */
function passkeysRoute(deps: LoginRouteDeps): EnrolmentRoute {
  const { passkeys } = deps.logins;
  return {
    method: 'POST',
    path: PASSKEYS_PATH,
    handle: async ({ body }) => {
      const { accessToken, add, remove } = parseBody(passkeysBody, body, PASSKEYS_SHAPE);
      const { content, issuedAtMs } = await verifyAccessToken(deps, accessToken);
      const { user } = content;
      const record = await deps.logins.readAccount(user, issuedAtMs);
      if ((add ?? remove) !== undefined) checkMayChangeCredentials(record, content);
      // Require a recent login. Otherwise, a root proxy could use one of the access tokens that it holds for hours to
      // gain permanent access through a passkey.
      if ((add ?? remove) !== undefined && Date.now() - issuedAtMs >= FRESH_MS) {
        throw new RegistryRequestError('login-too-old', 'Sign in again to change your passkeys.');
      }
      if ((add ?? remove) !== undefined) await deps.logins.mfa.authorizeFactorChange(user, accessToken, 'passkey');
      if (remove !== undefined) await passkeys.remove(user, remove);
      if (add !== undefined) {
        // Respond with an error status, because the web UI of a 0.2 root proxy displays only error messages.
        const message = `To finish adding the passkey, run: xylem passkeys approve ${await passkeys.propose(user, add.name, add.response)}`;
        throw new RegistryRequestError('approval-required', message);
      }
      const pendingCode = await passkeys.pendingCode(user);
      return { user, passkeys: await passkeys.of(user), pendingCode, question: passkeys.question() };
    },
  };
}

/**
 * Returns the route that approves a pending passkey. It requires a login that no root proxy relayed, because a root
 * proxy holds the key of each relayed login and could sign the approval itself.
 */
function approvePasskeyRoute(deps: LoginRouteDeps): EnrolmentRoute {
  const { passkeys } = deps.logins;
  return {
    method: 'POST',
    path: APPROVE_PASSKEY_PATH,
    handle: async ({ body }) => {
      const input = parseBody(approveBody, body, APPROVE_SHAPE);
      const presented = verifyRequestCertificate(deps, APPROVE_PASSKEY_PATH, input);
      const user = requireUser(deps, presented);
      if (!(await deps.logins.listLogins(user)).some(({ approverKey }) => approverKey === presented.key)) {
        throw new RegistryRequestError('denied', 'only a new command line login can approve a passkey', LOG_IN);
      }
      checkMayChangeCredentials(await deps.logins.readAccount(user, presented.issuedAtMs), {});
      return { user, name: await passkeys.approve(user, input.request) };
    },
  };
}

/** Returns the route that lists a signed-in user's logins, optionally revoking one first. */
function loginsRoute(deps: LoginRouteDeps): EnrolmentRoute {
  const { logins } = deps;
  return {
    method: 'POST',
    path: LOGINS_PATH,
    handle: async ({ body, address }) => {
      const { accessToken, end } = parseBody(loginsBody, body, LOGINS_SHAPE);
      const { content, issuedAtMs } = await verifyAccessToken(deps, accessToken);
      const { user } = content;
      const ended = (await logins.listLogins(user)).find((login) => login.issuedAtMs === end);
      if (ended !== undefined) await logins.end(user, ended.issuedAtMs, ended.notAfterMs, address);
      return { current: issuedAtMs, logins: await logins.listLogins(user) };
    },
  };
}

function sshRoute(deps: LoginRouteDeps): EnrolmentRoute {
  const { ssh } = deps;
  return {
    method: 'POST',
    path: SSH_PATH,
    handle: async ({ body }) => {
      const input = parseBody(sshBody, body, SSH_SHAPE);
      const [, login, node = '', leaf = '', port = ''] = SSH_TARGET.exec(input.request) ?? [];
      const presented = verifyRequestCertificate(deps, SSH_PATH, input);
      const { identity, publicKey: key } = presented;
      // Agents fetch the CA keys to configure the SSH servers in their own leaf cluster.
      if (identity.kind === 'agent' && identity.leaf === leaf) {
        const denial = 'only users can log in to SSH servers';
        const keys = {
          authorities: ssh.authorities(node, leaf),
          portAuthorities: ssh.authorities(node, leaf, Number(port)),
        };
        return { ...keys, certificate: '', logins: [], notAfterMs: 0, denial };
      }
      return ssh.answer({ user: requireUser(deps, presented), leaf, node, port: Number(port), key, login });
    },
  };
}

/** Returns the route that signs a login to an account that the user has on only one of a node's SSH servers. */
function sshSignRoute(deps: LoginRouteDeps): EnrolmentRoute {
  return {
    method: 'POST',
    path: SSH_SIGN_PATH,
    handle: async ({ body }) => {
      const input = parseBody(sshSignBody, body, SSH_SIGN_SHAPE);
      const user = requireUser(deps, verifyRequestCertificate(deps, SSH_SIGN_PATH, input));
      const request = parseBody(sshSignRequestSchema, parseJson(input.request), SSH_SIGN_SHAPE);
      const parsed = parseTarget(request.target, 'required');
      if (!parsed.ok) throw new RegistryRequestError('invalid', 'invalid target', SSH_SIGN_SHAPE);
      const dial = { ...parsed.target, nonce: Buffer.from(request.nonce, 'base64') };
      const hostKey = verifyHostKey(Buffer.from(request.attestation, 'base64'), deps.trust(), deps.domain, dial);
      const signed =
        typeof hostKey === 'string'
          ? hostKey
          : deps.ssh.signLogin({ ...parsed.target, user }, hostKey, Buffer.from(request.data, 'base64'));
      if (typeof signed === 'string') throw new RegistryRequestError('denied', signed);
      return { signature: signed.toString('base64') };
    },
  };
}

/** Returns undefined for invalid JSON, which the schema then rejects. */
function parseJson(text: string): unknown {
  try {
    return JSON.parse(text);
  } catch {
    return undefined;
  }
}

/** Returns the route at which a client learns whether it may accept an unsealed connection to a target. */
export function sealingRoute(deps: LoginRouteDeps, policy: ActivePolicy): EnrolmentRoute {
  return {
    method: 'POST',
    path: SEALING_PATH,
    handle: async ({ body }) => {
      const input = parseBody(sealingBody, body, SSH_SHAPE);
      const user = requireUser(deps, verifyRequestCertificate(deps, SEALING_PATH, input));
      const parsed = parseTarget(input.request);
      if (!parsed.ok) throw new RegistryRequestError('invalid', 'invalid target', SSH_SHAPE);
      return { rule: policy.sealRuleFor({ ...parsed.target, user }) ?? '' };
    },
  };
}

/** Returns the route that manages a user's publications. See libs/api/src/users/publish.ts. */
function publishRoute(deps: LoginRouteDeps): EnrolmentRoute {
  return {
    method: 'POST',
    path: PUBLISH_PATH,
    handle: async ({ body }) => {
      const input = parseBody(publishBody, body, PUBLISH_SHAPE);
      const presented = verifyRequestCertificate(deps, PUBLISH_PATH, input);
      const user = requireUser(deps, presented);
      const request = parseBody(publishRequestSchema, JSON.parse(input.request), PUBLISH_SHAPE);
      return deps.publications.answer(user, presented.issuedAtMs, request);
    },
  };
}

export function verifyRequestCertificate(
  { trust, domain }: LoginRouteDeps,
  path: string,
  input: SignedRequest,
): PresentedCertificate {
  const presented = verifySignedRequest(path, input, trust(), domain);
  if (presented.kind === 'problem') throw new RegistryRequestError('certificate-refused', presented.detail, LOG_IN);
  return presented;
}

/** Returns the certificate's user name. Throws a RegistryRequestError unless it belongs to a valid user login. */
export function requireUser({ refusal }: LoginRouteDeps, presented: PresentedCertificate): string {
  const { identity, issuedAtMs, notAfterMs } = presented;
  if (identity.kind !== 'user') throw new RegistryRequestError('invalid', 'this request requires a user certificate');
  const { user } = identity;
  const ended =
    notAfterMs < Date.now()
      ? { detail: 'your login has expired', remedy: LOG_IN }
      : refusal(`user/${user}`, issuedAtMs);
  if (ended !== undefined) throw new RegistryRequestError('revoked', ended.detail, ended.remedy);
  return user;
}

function describeOidc({ oidc }: LoginService, isRelayed: boolean): object {
  if (oidc === undefined) return {};
  const { issuer, clientId, webClientId = clientId, scopes } = oidc.settings;
  return { oidc: { issuer, clientId: isRelayed ? webClientId : clientId, scopes } };
}

/** Records a login and builds its response. */
export async function completeLogin(
  { logins, domain }: LoginRouteDeps,
  { user, enrolled, accessToken, isFromWeb = false, mfaAtMs }: UserLoginResult,
  from: Pick<LoginRecord, 'by' | 'address' | 'client'>,
  isRelayed: boolean,
): Promise<object> {
  const { notAfterMs } = accessToken;
  // Round to seconds as the access token does, so that the token can be matched to this login record.
  const issuedAtMs = Math.floor(enrolled.certificate.issuedAtMs / MS_PER_SECOND) * MS_PER_SECOND;
  const { certificate, trustGeneration: trust } = enrolled;
  const approver = isRelayed || isFromWeb ? {} : { approverKey: certificate.keyFingerprint };
  await logins.loginStore.add(user, { ...from, ...approver, notAfterMs, issuedAtMs, root: certificate.root, trust });
  // If the OpenID provider reports a second factor but no `auth_time`, the verification time is recorded as 0.
  if (mfaAtMs !== undefined)
    await logins.mfa.sessions.record(hashAccessToken(accessToken.token.reveal()), mfaAtMs, notAfterMs);
  return {
    ...buildEnrolmentResponse(enrolled, domain),
    ...(mfaAtMs !== undefined &&
      mfaAtMs > 0 && { mfaProof: logins.mfa.prove(user, issuedAtMs, certificate.keyFingerprint, mfaAtMs) }),
    accessToken: accessToken.token.reveal(),
    accessTokenNotAfterMs: notAfterMs,
  };
}

function isJson(text: string): boolean {
  try {
    JSON.parse(text);
    return true;
  } catch {
    return false;
  }
}
