import { handleUnary, StatusError } from '@xylem/grpc';
import type { MethodBinding } from '@xylem/grpc';
import type { access } from '@xylem/wire/access';
import { RegistryService } from '@xylem/wire/registry';
import { status as Status } from '@grpc/grpc-js';
import {
  ACCESS_REQUESTS_PATH,
  ACCOUNT_PATH,
  DEVICE_REVIEW_PATH,
  ID_TOKEN_LOGIN_PATH,
  INVITATION_PATH,
  LOGIN_PATH,
  LOGINS_PATH,
  LOGOUT_PATH,
  MFA_PATH,
  PASSKEY_PATH,
  PASSKEYS_PATH,
  SIGN_ON_FINISH_PATH,
  SIGN_ON_START_PATH,
  RENEW_PATH,
} from '@xylem/api';
import { sshGatewayKey } from '@xylem/pki';
import { searchAudit } from '@xylem/audit';
import { parseHostPort } from '@xylem/net';
import { RenewalService } from '@xylem/wire';
import type { RegistryAuthorizer } from '../api/authorizer.ts';
import type { GrantIssuer } from '../grants/grant-issuer.ts';
import { StoreDownError } from '../store/registry-store.ts';
import type { RegistryStore } from '../store/registry-store.ts';
import type { RegistryInventory } from './inventory.ts';
import type { EnrolmentHandler } from '../api/request-handler.ts';
import type { ActivePolicy } from '../policy/active-policy.ts';
import type { Keyring } from '../ca/keyring.ts';
import { RegistryRequestError, toStatusError } from '../errors.ts';
import type { LoginService } from '../login/logins.ts';

/** Returns the handlers that issue signed statements. A session is always bound to the calling root proxy. */
export function grantMethods(permission: GrantIssuer, authorizer: RegistryAuthorizer): readonly MethodBinding[] {
  return [
    handleUnary(RegistryService.getLeafPolicy, async (request, { peer }) =>
      permission.leafPolicy(request, authorizer.proxy('/xylem.registry.v1.RegistryService/GetLeafPolicy', peer)),
    ),
    handleUnary(RegistryService.getSession, async (request, { peer }) =>
      permission.session(request, authorizer.proxy('/xylem.registry.v1.RegistryService/GetSession', peer)),
    ),
    handleUnary(RegistryService.getSshCertificate, async (request, { peer }) =>
      permission.sshCertificate(
        request,
        authorizer.proxy('/xylem.registry.v1.RegistryService/GetSshCertificate', peer),
      ),
    ),
  ];
}

const MAX_REPORTED = 500;

/** Returns the handlers for ReportAgents and Describe. */
export function inventoryMethods(
  registry: string,
  inventory: RegistryInventory,
  { mirror }: RegistryStore,
  authorizer: RegistryAuthorizer,
  health: () => Pick<access.ControlPlane, 'problems' | 'webCertificate'>,
): readonly MethodBinding[] {
  return [
    handleUnary(RegistryService.reportAgents, async ({ agents }, { peer }) => {
      const proxy = authorizer.proxy('/xylem.registry.v1.RegistryService/ReportAgents', peer);
      try {
        await inventory.report(proxy, agents.slice(0, MAX_REPORTED));
      } catch (error) {
        if (error instanceof StoreDownError) throw new StatusError(Status.UNAVAILABLE, error.message, { cause: error });
        throw error;
      }
      return {};
    }),
    handleUnary(RegistryService.describe, (_request, { peer }) => {
      authorizer.proxy('/xylem.registry.v1.RegistryService/Describe', peer);
      return Promise.resolve({
        registry,
        clockMs: BigInt(Date.now()),
        storeSilentMs: BigInt(Math.ceil(mirror.behindMs)),
        agents: [...inventory.list()],
        ...health(),
      });
    }),
  ];
}

/** The paths that root proxies may forward from the web UI. */
const LOGIN_PATHS: ReadonlySet<string> = new Set([
  LOGIN_PATH,
  ID_TOKEN_LOGIN_PATH,
  SIGN_ON_START_PATH,
  SIGN_ON_FINISH_PATH,
  PASSKEY_PATH,
  PASSKEYS_PATH,
  ACCOUNT_PATH,
  ACCESS_REQUESTS_PATH,
  INVITATION_PATH,
  LOGINS_PATH,
  LOGOUT_PATH,
  MFA_PATH,
  DEVICE_REVIEW_PATH,
]);

/** Returns the handlers for requests that root proxies forward: signed renewals and web UI sign-ins. */
export function enrolmentMethods(handler: EnrolmentHandler, authorizer: RegistryAuthorizer): readonly MethodBinding[] {
  return [
    handleUnary(RenewalService.renew, async ({ body, address }, { peer }) => {
      authorizer.proxy('/xylem.enrolment.v1.RenewalService/Renew', peer);
      const { status, retryAfter, text } = await handler.answer({
        method: 'POST',
        path: RENEW_PATH,
        address: address === '' ? (parseHostPort(peer.address)?.host ?? '') : address,
        body: () => Promise.resolve(parse(body)),
      });
      return { status, body: text, retryAfterS: retryAfter ?? 0 };
    }),
    handleUnary(RegistryService.logIn, async ({ path, body, address }, { peer }) => {
      authorizer.proxy('/xylem.registry.v1.RegistryService/LogIn', peer);
      if (!LOGIN_PATHS.has(path)) throw new StatusError(Status.INVALID_ARGUMENT, 'invalid login path');
      const method = body === '' ? 'GET' : 'POST';
      const { status, text } = await handler.answer({
        method,
        path,
        address,
        isRelayed: true,
        body: () => Promise.resolve(parse(body)),
      });
      return { status, body: text };
    }),
  ];
}

/** Returns undefined for invalid JSON, which the route then rejects as a malformed request. */
function parse(text: string): unknown {
  try {
    return JSON.parse(text);
  } catch {
    return undefined;
  }
}

interface SshGatewayMethodDeps {
  readonly authorizer: RegistryAuthorizer;
  readonly keyring: Keyring;
  readonly activePolicy: ActivePolicy;
  readonly logins: LoginService;
  /** The load balancer's host:port, or an empty string if it is not configured. */
  readonly root: string;
}

/** Returns the handlers that root proxies need to serve standard SSH clients. */
export function sshGatewayMethods(deps: SshGatewayMethodDeps): readonly MethodBinding[] {
  const { authorizer, keyring, activePolicy, logins, root } = deps;
  return [
    handleUnary(RegistryService.getSshGateway, (_request, { peer }) => {
      authorizer.proxy('/xylem.registry.v1.RegistryService/GetSshGateway', peer);
      return Promise.resolve({ hostKey: sshGatewayKey(keyring.secrets[0]), root });
    }),
    handleUnary(RegistryService.logInBySsh, async ({ signed, signature, address, ...request }, { peer }) => {
      authorizer.proxy('/xylem.registry.v1.RegistryService/LogInBySsh', peer);
      const key = Buffer.from(request.key).toString('base64');
      const user = activePolicy.userOfSshKey(key);
      if (user === undefined || signature.length === 0) return { user: user ?? '', accessToken: '' };
      const proof = { signed: Buffer.from(signed), signature: Buffer.from(signature) };
      try {
        return { user, accessToken: (await logins.withSshKey(user, key, proof, address)).token.reveal() };
      } catch (error) {
        // Return the challenge without an access token. An older root proxy ignores the challenge, but still rejects
        // the login because the token is missing.
        if (error instanceof RegistryRequestError && error.challenge !== undefined)
          return { user, accessToken: '', mfaChallenge: JSON.stringify(error.challenge) };
        if (error instanceof RegistryRequestError && error.code === 'mfa-missing')
          throw new StatusError(Status.FAILED_PRECONDITION, `${error.message}; ${error.remedy}`);
        if (error instanceof RegistryRequestError) throw new StatusError(Status.PERMISSION_DENIED, error.message);
        throw toStatusError(error);
      }
    }),
  ];
}

/** Handles SearchAudit, which root proxies call for administrators. `file` is undefined if there is no audit file. */
export function auditMethod(registry: string, file: string | undefined, authorizer: RegistryAuthorizer): MethodBinding {
  return handleUnary(RegistryService.searchAudit, async (request, { peer }) => {
    authorizer.proxy('/xylem.registry.v1.RegistryService/SearchAudit', peer);
    return searchAudit(registry, file, request);
  });
}
