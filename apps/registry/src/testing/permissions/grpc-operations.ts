/** A valid request for each gRPC method of the registry, and the ways in which a caller can send it. */
import { generateKeyPairSync, randomUUID } from 'node:crypto';
import { status as Status } from '@grpc/grpc-js';
import type { MethodDefinition } from '@grpc/grpc-js';
import { StatusError } from '@xylem/grpc';
import type { GrpcChannel } from '@xylem/grpc';
import { ConnectError } from '@xylem/net';
import { health, RenewalService } from '@xylem/wire';
import { AdminService, ResourceService, ScimService, UserService, WorkloadService, admin } from '@xylem/wire/admin';
import { reflection } from '@xylem/wire/reflection';
import { RegistryService, registry } from '@xylem/wire/registry';
import { UpgradeSigningService } from '@xylem/wire/upgrade';
import { WAIT_MS } from '@xylem/testkit/deadlines';
import { PASSWORD, newCertificateRequest } from './callers.ts';
import type { Caller, PermissionBench } from './callers.ts';
import { callOnce } from './wire.ts';

type Method = MethodDefinition<unknown, unknown>;

/** One row of the table. `attempt` reports whether the caller was allowed, and rejects if the answer is neither. */
export interface PermissionRow {
  readonly operation: string;
  readonly route: string;
  readonly attempt: (caller: Caller) => Promise<boolean>;
}

interface GrpcRequest {
  /** Tells the rows of one method apart. */
  readonly variant?: string;
  /** The fields that differ from those of an empty request. */
  readonly fields?: (caller: Caller) => object;
  /** The status that an allowed caller gets, if the request names something that does not exist. */
  readonly allowedAs?: Status;
}

const INFO = reflection.ServerReflectionService.serverReflectionInfo;
const SERVICES: readonly Readonly<Record<string, unknown>>[] = [
  RegistryService,
  RenewalService,
  AdminService,
  WorkloadService,
  UserService,
  ResourceService,
  ScimService,
  UpgradeSigningService,
  health.HealthService,
  { v1: INFO, v1alpha: { ...INFO, path: INFO.path.replace('.v1.', '.v1alpha.') } },
];
/** Every method that the protocol defines for these services, so a new method becomes a row by itself. */
export const GRPC_METHODS = SERVICES.flatMap((service) => Object.values(service)) as readonly Method[];

/** The methods with which a root proxy acts on a user's access token. */
const TAKE_TOKENS: ReadonlySet<string> = new Set(['GetSession', 'GetSshCertificate']);
const REFUSALS: ReadonlySet<number> = new Set([Status.PERMISSION_DENIED, Status.UNAUTHENTICATED, Status.UNIMPLEMENTED]);
const KEY = generateKeyPairSync('ec', { namedCurve: 'P-256' }).publicKey.export({ type: 'spki', format: 'der' });
const TARGET = { leaf: 'berlin', node: 'web', port: 22 };
const FINGERPRINT = `sha256:${'0'.repeat(64)}`;

export const newName = (): string => `n${randomUUID().slice(0, 8)}`;
const named = (): object => ({ name: newName() });
const nobody = (): object => ({ name: 'nobody' });
const ownToken = ({ accessToken }: Caller): object => ({ accessToken });
const ABSENT = Status.INVALID_ARGUMENT;
const hello = ({ name }: Caller): object => {
  const addresses = { peerAddress: '127.0.0.1:7201', tunnelAddress: '127.0.0.1:7200' };
  const fields = { minVersion: 1, maxVersion: 1, proxy: name, instanceNonce: 'one', software: 'test', ...addresses };
  return { kind: { $case: 'hello', value: registry.ProxyHello.fromPartial(fields) } };
};
const workloadRule = (): object => {
  const claims = [{ claim: 'sub', patterns: ['job'] }];
  const unset = { account: '', ttlSeconds: 0, labels: [], jwks: '', ca: '' };
  return { rule: { ...unset, name: newName(), issuer: 'https://127.0.0.1:1', audience: 'x', claims, leaf: 'berlin' } };
};
const order = { leaf: 'berlin', agent: 'agent', nonce: '0'.repeat(32), version: '1.0.0', platform: 'linux-x64' };

/** A method that is not listed is called with an empty request. */
const REQUESTS: Readonly<Record<string, GrpcRequest | readonly GrpcRequest[]>> = {
  Session: { fields: hello },
  CallSiteProxy: { fields: () => ({ proxy: 'nobody' }), allowedAs: ABSENT },
  GetLeafPolicies: { fields: () => ({ requests: [{ leaf: 'berlin' }] }) },
  GetLeafPolicy: { fields: () => ({ leaf: 'berlin' }) },
  GetSession: { fields: () => ({ key: KEY }) },
  GetSshCertificate: { fields: () => ({ key: KEY, target: TARGET }) },
  LogIn: { fields: () => ({ path: '/v1/login' }) },
  Administer: { fields: () => ({ method: AdminService.getPolicy.path }) },
  PinAppCertificate: {
    fields: () => ({ host: 'a.example', target: 'web.berlin:443', fingerprint: FINGERPRINT }),
    allowedAs: ABSENT,
  },
  AddToken: [
    { variant: 'agent', fields: () => ({ role: admin.Role.ROLE_AGENT, leaf: 'oslo' }) },
    { variant: 'root proxy', fields: () => ({ role: admin.Role.ROLE_PROXY }) },
  ],
  RemoveToken: { fields: () => ({ fingerprint: '0'.repeat(8) }) },
  AddFleetToken: { fields: () => ({ leaf: 'oslo', shared: true, maxUses: 2, ttlSeconds: 60 }) },
  DecideDevice: Object.entries({ agent: 'none', 'root proxy': 'proxy-none' }).map(([variant, id]) => ({
    variant,
    fields: () => ({ id, decision: admin.DeviceDecision.DEVICE_DECISION_DENY }),
    allowedAs: ABSENT,
  })),
  UpdateMachine: { fields: () => ({ leaf: 'none', agent: 'none', unattendedReturn: false }), allowedAs: ABSENT },
  PutUser: { fields: named },
  UpdateUser: { fields: () => ({ name: 'user', addGroups: [newName()] }) },
  GetUser: { fields: () => ({ name: 'user' }) },
  RemoveUser: { fields: nobody },
  RevokeDelegation: { fields: () => ({ user: 'user', id: '100000000000' }) },
  InviteUser: { fields: named },
  ResetUser: { fields: nobody, allowedAs: Status.FAILED_PRECONDITION },
  ResetUserMfa: { fields: nobody, allowedAs: Status.FAILED_PRECONDITION },
  CheckUserChange: { fields: () => ({ name: 'user', deactivate: true }) },
  SetPolicy: { fields: () => ({ yaml: 'rules: []', expectedVersion: 99n }), allowedAs: Status.ABORTED },
  EditPolicy: { fields: () => ({ expectedVersion: 99n }), allowedAs: Status.ABORTED },
  GetApp: { fields: () => ({ host: 'none.example' }), allowedAs: ABSENT },
  RetryAppCertificate: { fields: () => ({ host: 'none.example' }), allowedAs: ABSENT },
  PutApp: { fields: () => ({ host: 'none.example', isUpdate: true }), allowedAs: ABSENT },
  RemoveApp: { fields: () => ({ host: 'none.example' }), allowedAs: ABSENT },
  PutOpenIdClient: { fields: () => ({ host: 'none.example' }), allowedAs: ABSENT },
  RemoveOpenIdClient: { fields: () => ({ host: 'none.example' }) },
  SetHttp2: { fields: () => ({ state: 'on' }) },
  CheckPolicy: { fields: () => ({ user: 'user', ...TARGET }) },
  GetAccessReport: { fields: () => ({ user: 'user' }) },
  Revoke: { fields: () => ({ identity: 'leaf/oslo/agent/none', reason: 'test' }) },
  AddAddress: { fields: () => ({ address: '127.0.0.1:1' }) },
  RemoveAddress: { fields: () => ({ address: '127.0.0.1:2' }) },
  AddReceiver: { allowedAs: ABSENT },
  AcceptRollback: { allowedAs: ABSENT },
  RemoveReceiver: { fields: nobody },
  RemoveRegistry: { fields: nobody },
  TestReceiver: { fields: nobody },
  RemoveSite: { fields: () => ({ leaf: 'nowhere' }) },
  UpdateLabels: { fields: () => ({ leaf: 'berlin', set: ['env=prod'] }) },
  DistrustAuthority: { fields: () => ({ fingerprint: '0'.repeat(64) }), allowedAs: ABSENT },
  RotateAuthority: { fields: () => ({ step: admin.RotationStep.ROTATION_STEP_BACK }), allowedAs: ABSENT },
  AddServiceAccount: { fields: named },
  RemoveServiceAccount: { fields: nobody },
  AddApiKey: { fields: () => ({ account: 'robot' }) },
  RotateApiKey: { fields: () => ({ id: '0'.repeat(16) }), allowedAs: ABSENT },
  RevokeApiKey: { fields: () => ({ id: '0'.repeat(16) }) },
  PutWorkloadRule: { fields: workloadRule },
  RemoveWorkloadRule: { fields: nobody },
  AddScimToken: { allowedAs: ABSENT },
  RemoveScimToken: { fields: nobody },
  ChangePassword: { fields: () => ({ password: 'short', currentPassword: PASSWORD }), allowedAs: ABSENT },
  AddSshKey: { fields: () => ({ key: 'none' }), allowedAs: ABSENT },
  RemoveSshKey: { fields: () => ({ fingerprint: 'none' }), allowedAs: ABSENT },
  GetSshAccess: { fields: () => ({ target: 'web.berlin:22' }) },
  CreateSshCertificate: { fields: () => ({ target: 'web.berlin:22' }) },
  AddTotp: [{ fields: ownToken }, { variant: "with admin's access token" }],
  RemoveTotp: { fields: ownToken, allowedAs: ABSENT },
  RenewRecoveryCodes: { fields: ownToken, allowedAs: ABSENT },
  ApprovePasskey: { allowedAs: ABSENT },
  RemovePasskey: { fields: ownToken },
  CreateDelegation: {
    fields: () => {
      const scope = [{ target: 'web.berlin:22', privileges: [], databases: [] }];
      return { name: 'script', durationMs: 60_000n, scope, request: newCertificateRequest() };
    },
  },
  GetAccessRequest: { allowedAs: ABSENT },
  CreateAccessRequest: { allowedAs: ABSENT },
  ExtendAccessRequest: { allowedAs: ABSENT },
  DecideAccessRequest: { fields: () => ({ action: 'approve' }), allowedAs: ABSENT },
  StartShare: { allowedAs: ABSENT },
  EndShare: { allowedAs: ABSENT },
  Publish: { allowedAs: ABSENT },
  Unpublish: { fields: () => ({ at: '8080' }), allowedAs: ABSENT },
  CreatePublicationKey: [
    { variant: 'app', fields: () => ({ at: '8080' }), allowedAs: ABSENT },
    { variant: 'host', fields: () => ({ at: '8080', to: 'web.berlin:80' }), allowedAs: ABSENT },
    {
      variant: 'path',
      fields: () => ({ at: '8080', pathPrefix: '/a', limitedTo: 'web.berlin:80' }),
      allowedAs: ABSENT,
    },
  ],
  RevokePublicationKey: [
    { variant: 'app', fields: () => ({ at: '8080', name: 'hook', isApp: true }), allowedAs: ABSENT },
    { variant: 'host', fields: () => ({ at: '8080', name: 'hook' }), allowedAs: ABSENT },
  ],
  SignOrder: { fields: () => ({ ...order, sha256: '0'.repeat(64), reconnectTimeoutMs: 60_000 }) },
  ServerReflectionInfo: { fields: () => ({ messageRequest: { $case: 'listServices', value: '' } }) },
};

async function isAllowed(call: Promise<unknown>, allowedAs: Status | undefined, mayBeCut: boolean): Promise<boolean> {
  try {
    const { kind } = (await call) as Partial<registry.SessionResponse>;
    if (kind?.$case !== 'refused') return true;
    if (kind.value.code === registry.RefusalCode.REFUSAL_CODE_DENIED) return false;
    throw new Error(kind.value.detail);
  } catch (error) {
    const code: Status | undefined = error instanceof StatusError ? error.code : undefined;
    if (code !== undefined && code === allowedAs) return true;
    // A listener refuses a certificate, or the lack of one, by closing the connection.
    if (mayBeCut && (error instanceof ConnectError || code === Status.UNAVAILABLE)) return false;
    if (code !== undefined && REFUSALS.has(code)) return false;
    throw error;
  }
}

export function grpcRows({ wire, callers, proxy }: PermissionBench): readonly PermissionRow[] {
  const open = (route: 'direct' | 'relayed'): ReadonlyMap<Caller, GrpcChannel> =>
    new Map(callers.map((caller) => [caller, wire.channel(caller.tls, route)]));
  const channels = { direct: open('direct'), relayed: open('relayed') };
  const validToken = callers.find(({ name }) => name === 'admin')?.accessToken;
  return GRPC_METHODS.flatMap((method) => {
    const name = method.path.split('/').at(-1) ?? '';
    return [REQUESTS[name] ?? {}].flat().flatMap(({ variant, fields, allowedAs }) => {
      const operation = `${method.path.slice(1).replace(/^xylem\.\w+\.v1\./, '')}${variant === undefined ? '' : ` (${variant})`}`;
      const build = (caller: Caller, accessToken: string | undefined): unknown => ({
        ...(method.requestDeserialize(Buffer.alloc(0)) as object),
        accessToken,
        ...fields?.(caller),
      });
      const own = (['direct', 'relayed'] as const).map((route): PermissionRow => {
        const attempt = (caller: Caller): Promise<boolean> =>
          isAllowed(callOnce(channels[route].get(caller) ?? proxy, method, build(caller, validToken)), allowedAs, true);
        return { operation, route, attempt };
      });
      const attempt = (caller: Caller): Promise<boolean> => {
        const { accessToken } = caller;
        const request = build(caller, accessToken);
        const wrapped = { accessToken, method: method.path, request: method.requestSerialize(request) };
        const call = TAKE_TOKENS.has(name)
          ? callOnce(proxy, method, request)
          : proxy.unary(RegistryService.administer, wrapped, WAIT_MS);
        return isAllowed(call, allowedAs, false);
      };
      return [...own, { operation, route: 'web', attempt }];
    });
  });
}
