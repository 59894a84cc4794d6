import { status as Status } from '@grpc/grpc-js';
import { handleUnary, StatusError } from '@xylem/grpc';
import type { MethodBinding } from '@xylem/grpc';
import { BACKDATE_MS, identityUri } from '@xylem/pki';
import type { StatementVerifier } from '@xylem/pki/statements';
import { AdminService, admin } from '@xylem/wire/admin';
import { RegistryService } from '@xylem/wire/registry';
import type { RegistryAuthorizer } from './authorizer.ts';

export interface AdministerDeps {
  readonly domain: string;
  readonly authorizer: RegistryAuthorizer;
  readonly verifier: Pick<StatementVerifier, 'accessToken'>;
  /** The AdminService handlers to dispatch to. */
  readonly methods: readonly MethodBinding[];
}

/** Read-only methods, which do not require a recent login. */
const READ_ONLY_METHODS: ReadonlySet<string> = new Set(
  [
    AdminService.listTokens,
    AdminService.listDevices,
    AdminService.listUsers,
    AdminService.checkUserChange,
    AdminService.getPolicy,
    AdminService.listPolicies,
    AdminService.checkPolicy,
    AdminService.listIdentities,
    AdminService.listAgents,
    AdminService.getAuthority,
  ].map(({ path }) => path),
);
/**
 * Maximum age of a login that makes changes. The limit is needed because a root proxy holds its users' access tokens
 * for hours.
 */
const FRESH_MS = 15 * 60_000;

/** Handles Administer, by which a root proxy calls AdminService for an administrator signed in to its web UI. */
export function administerMethod({ domain, authorizer, verifier, methods }: AdministerDeps): MethodBinding {
  const byPath = new Map(methods.map((method) => [method.path, method]));
  return handleUnary(RegistryService.administer, async ({ accessToken, method, request }, { peer }) => {
    authorizer.proxy('/xylem.registry.v1.RegistryService/Administer', peer);
    const token = await verifier.accessToken(accessToken);
    if (token.kind === 'refused') throw new StatusError(Status.PERMISSION_DENIED, token.detail);
    const { content, issuedAtMs, expiresAtMs } = token;
    if (content.by === 'ssh-key')
      throw new StatusError(
        Status.PERMISSION_DENIED,
        'an SSH key or service account login cannot be used for administration in the web UI',
      );
    const found = byPath.get(method);
    if (found?.call === undefined) throw new StatusError(Status.UNIMPLEMENTED, 'unknown admin method');
    if (!READ_ONLY_METHODS.has(method)) {
      if (Date.now() - issuedAtMs > FRESH_MS)
        throw new StatusError(Status.UNAUTHENTICATED, 'Sign in again to make this change.');
      assertAgentTokenOnly(method, request);
    }
    const administrator = {
      ...peer,
      uris: [identityUri({ kind: 'user', user: content.user }, domain)],
      // Certificates are backdated, so backdate this time equally to match the certificate of the same login.
      notBeforeMs: issuedAtMs - BACKDATE_MS,
      notAfterMs: expiresAtMs,
      certificate: undefined,
    };
    return { response: await found.call(Buffer.from(request), { peer: administrator, metadata: () => undefined }) };
  });
}

/**
 * Allows only single-use agent join tokens, so that a compromised root proxy can neither enrol more root proxies nor
 * obtain a long-lived token.
 */
function assertAgentTokenOnly(method: string, request: Uint8Array): void {
  if (method === AdminService.addFleetToken.path)
    throw new StatusError(
      Status.PERMISSION_DENIED,
      'the web UI cannot create fleet tokens; run: xylem tokens add --uses',
    );
  if (method !== AdminService.addToken.path) return;
  if (admin.AddTokenRequest.decode(request).role === admin.Role.ROLE_AGENT) return;
  const detail = 'the web UI can only create agent join tokens; for a root proxy, run: xylem tokens add';
  throw new StatusError(Status.PERMISSION_DENIED, detail);
}
