import { handleUnary, StatusError } from '@xylem/grpc';
import type { MethodBinding } from '@xylem/grpc';
import type { access } from '@xylem/wire/access';
import { RegistryService } from '@xylem/wire/registry';
import { status as Status } from '@grpc/grpc-js';
import { LOGIN_PATH, LOGINS_PATH, LOGOUT_PATH, PASSKEY_PATH, PASSKEYS_PATH } from '@xylem/trust/tokens';
import { RENEW_PATH, sshGatewayKey } from '@xylem/trust/pki';
import { searchAudit } from '@xylem/trust/audit';
import { parseHostPort } from '@xylem/net';
import { RenewalService } from '@xylem/wire';
import type { Guard } from './authorizer.ts';
import type { Permission } from '../access/grant-issuer.ts';
import { StoreDownError } from '../state/registry-store.ts';
import type { AuthorityStore } from '../state/registry-store.ts';
import type { Roster } from '../membership/inventory.ts';
import type { Desk } from '../http/request-handler.ts';
import type { PolicyInForce } from '../access/active-policy.ts';
import type { Keyring } from '../ca/keyring.ts';
import { EnrolmentProblem } from '../login/http-error.ts';
import type { Logins } from '../login/logins.ts';
import { statusOf } from './admin/method.ts';

/** Returns the handlers that issue signed statements. A session is always bound to the calling root proxy. */
export function permissionMethods(permission: Permission, guard: Guard): readonly MethodBinding[] {
  return [
    handleUnary(RegistryService.getLeafPolicy, async (request, { peer }) =>
      permission.leafPolicy(request, guard.proxy('/xylem.registry.v1.RegistryService/GetLeafPolicy', peer)),
    ),
    handleUnary(RegistryService.getSession, async (request, { peer }) =>
      permission.session(request, guard.proxy('/xylem.registry.v1.RegistryService/GetSession', peer)),
    ),
    handleUnary(RegistryService.getSshCertificate, async (request, { peer }) =>
      permission.sshCertificate(request, guard.proxy('/xylem.registry.v1.RegistryService/GetSshCertificate', peer)),
    ),
  ];
}

const MAX_REPORTED = 500;

/** Returns the handlers for ReportAgents and Describe. */
export function rosterMethods(
  registry: string,
  roster: Roster,
  { mirror }: AuthorityStore,
  guard: Guard,
  problems: () => access.HealthProblem[],
): readonly MethodBinding[] {
  return [
    handleUnary(RegistryService.reportAgents, async ({ agents }, { peer }) => {
      const proxy = guard.proxy('/xylem.registry.v1.RegistryService/ReportAgents', peer);
      try {
        await roster.report(proxy, agents.slice(0, MAX_REPORTED));
      } catch (error) {
        if (error instanceof StoreDownError) throw new StatusError(Status.UNAVAILABLE, error.message, { cause: error });
        throw error;
      }
      return {};
    }),
    handleUnary(RegistryService.describe, (_request, { peer }) => {
      guard.proxy('/xylem.registry.v1.RegistryService/Describe', peer);
      return Promise.resolve({
        registry,
        clockMs: BigInt(Date.now()),
        storeSilentMs: BigInt(Math.ceil(mirror.behindMs)),
        agents: [...roster.list()],
        problems: problems(),
      });
    }),
  ];
}

/** The paths that root proxies may forward from the web UI. */
const LOGIN_PATHS: ReadonlySet<string> = new Set([
  LOGIN_PATH,
  `${LOGIN_PATH}/oidc`,
  PASSKEY_PATH,
  PASSKEYS_PATH,
  LOGINS_PATH,
  LOGOUT_PATH,
]);

/** Returns the handlers for requests that root proxies forward: signed renewals and web UI sign-ins. */
export function enrolmentMethods(desk: Desk, guard: Guard): readonly MethodBinding[] {
  return [
    handleUnary(RenewalService.renew, async ({ body, address }, { peer }) => {
      guard.proxy('/xylem.enrolment.v1.RenewalService/Renew', peer);
      const { status, retryAfter, text } = await desk.answer({
        method: 'POST',
        path: RENEW_PATH,
        address: address === '' ? (parseHostPort(peer.address)?.host ?? '') : address,
        body: () => Promise.resolve(parse(body)),
      });
      return { status, body: text, retryAfterS: retryAfter ?? 0 };
    }),
    handleUnary(RegistryService.logIn, async ({ path, body, address }, { peer }) => {
      guard.proxy('/xylem.registry.v1.RegistryService/LogIn', peer);
      if (!LOGIN_PATHS.has(path)) throw new StatusError(Status.INVALID_ARGUMENT, 'invalid login path');
      const method = body === '' ? 'GET' : 'POST';
      const { status, text } = await desk.answer({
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

interface SshGatewayParts {
  readonly guard: Guard;
  readonly keyring: Keyring;
  readonly inForce: PolicyInForce;
  readonly logins: Logins;
  /** The load balancer's host:port, or an empty string if it is not configured. */
  readonly root: string;
}

/** Returns the handlers that root proxies need to serve standard SSH clients. */
export function sshGatewayMethods(parts: SshGatewayParts): readonly MethodBinding[] {
  const { guard, keyring, inForce, logins, root } = parts;
  return [
    handleUnary(RegistryService.getSshGateway, (_request, { peer }) => {
      guard.proxy('/xylem.registry.v1.RegistryService/GetSshGateway', peer);
      return Promise.resolve({ hostKey: sshGatewayKey(keyring.secrets[0]), root });
    }),
    handleUnary(RegistryService.logInBySsh, async ({ signed, signature, address, ...request }, { peer }) => {
      guard.proxy('/xylem.registry.v1.RegistryService/LogInBySsh', peer);
      const key = Buffer.from(request.key).toString('base64');
      const user = inForce.userOfSshKey(key);
      if (user === undefined || signature.length === 0) return { user: user ?? '', accessToken: '' };
      const proof = { signed: Buffer.from(signed), signature: Buffer.from(signature) };
      try {
        return { user, accessToken: (await logins.withSshKey(user, key, proof, address)).token.reveal() };
      } catch (error) {
        if (error instanceof EnrolmentProblem) throw new StatusError(Status.PERMISSION_DENIED, error.message);
        throw statusOf(error);
      }
    }),
  ];
}

/** Handles SearchAudit, which root proxies call for administrators. `file` is undefined if there is no audit file. */
export function auditMethod(registry: string, file: string | undefined, guard: Guard): MethodBinding {
  return handleUnary(RegistryService.searchAudit, async (request, { peer }) => {
    guard.proxy('/xylem.registry.v1.RegistryService/SearchAudit', peer);
    return searchAudit(registry, file, request);
  });
}
