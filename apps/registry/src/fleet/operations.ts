import type { MethodBinding } from '@xylem/grpc';
import type { AuditLog } from '@xylem/audit';
import { decodeIdentity, identityKey } from '@xylem/pki';
import { AdminService, admin } from '@xylem/wire/admin';
import { decideFleetDevice } from './approvals.ts';
import type { FleetDecision } from './approvals.ts';
import type { FleetServices } from './open-fleet.ts';
import { FLEET_DEVICES_PREFIX, decodeFleetDevice, fleetTokenFingerprint, formatDeviceIdentity } from './records.ts';
import type { FleetDeviceRecord, FleetTokenRecord } from './records.ts';
import type { RegistryStore } from '../store/registry-store.ts';
import { RegistryRequestError } from '../errors.ts';
import type { RegistryAuthorizer } from '../api/authorizer.ts';
import { adminMethod } from '../api/method.ts';
import { readPage } from '../api/paging.ts';

export interface FleetMethodDeps {
  readonly authorizer: RegistryAuthorizer;
  readonly store: RegistryStore;
  readonly audit: AuditLog;
  readonly fleet: FleetServices;
}

const DECISIONS: ReadonlyMap<admin.DeviceDecision, FleetDecision> = new Map([
  [admin.DeviceDecision.DEVICE_DECISION_APPROVE, 'approve'],
  [admin.DeviceDecision.DEVICE_DECISION_REPLACE, 'replace'],
  [admin.DeviceDecision.DEVICE_DECISION_DENY, 'deny'],
]);

/** Returns the handlers for AddFleetToken, ListDevices and DecideDevice. */
export function fleetMethods(deps: FleetMethodDeps): readonly MethodBinding[] {
  const { authorizer, store, fleet } = deps;
  return [
    adminMethod(authorizer, AdminService.addFleetToken, async (request, actor) => {
      const options = { ...request, isShared: request.shared, requiresApproval: request.requireApproval };
      const { text, record } = await fleet.tokens.add(options, actor);
      return { token: text.reveal(), details: fleetTokenToWire(record) };
    }),
    adminMethod(authorizer, AdminService.listDevices, async (request) => {
      const usable = new Set((await fleet.tokens.list()).map(({ hash }) => hash));
      const filter = ({ state, token }: FleetDeviceRecord): boolean =>
        (!request.pendingOnly || state === 'pending') && (state === 'joined' || usable.has(token));
      const page = await readPage({ store, prefix: FLEET_DEVICES_PREFIX, decode: decodeFleetDevice, filter }, request);
      const devices: admin.Device[] = [];
      for (const record of page.records) devices.push(await deviceToWire(deps, record));
      return { devices, nextPageToken: page.nextPageToken };
    }),
    adminMethod(authorizer, AdminService.decideDevice, async (request, actor) => {
      const decision = DECISIONS.get(request.decision);
      if (decision === undefined)
        throw new RegistryRequestError('invalid', 'invalid decision', 'specify approve, replace or deny');
      return { device: await deviceToWire(deps, await decideFleetDevice(deps, request.id, decision, actor)) };
    }),
  ];
}

export function fleetTokenToWire(record: FleetTokenRecord): admin.Token {
  const { leaf, createdBy, sources, labels, uses, maxUses } = record;
  return {
    fingerprint: fleetTokenFingerprint(record.hash),
    role: admin.Role.ROLE_AGENT,
    leaf,
    name: '',
    expiresAtMs: BigInt(record.expiresAtMs),
    createdBy,
    sourceRanges: sources.length === 0 ? undefined : { ranges: sources },
    labels: labels.length === 0 ? undefined : { pairs: labels },
    fleet: {
      uses,
      maxUses,
      shared: record.isShared,
      requireApproval: record.requiresApproval,
      ephemeralSeconds: record.ephemeralMs / 1_000,
    },
  };
}

async function deviceToWire({ store, fleet }: FleetMethodDeps, record: FleetDeviceRecord): Promise<admin.Device> {
  const { id, leaf, agent, address, state } = record;
  const identity = state === 'joined' ? store.mirror.get(identityKey(formatDeviceIdentity(record))) : undefined;
  const isRevoked = identity !== undefined && decodeIdentity(identity)?.revoked !== undefined;
  return {
    id,
    state: isRevoked ? 'revoked' : state,
    leaf,
    agent,
    address,
    token: fleetTokenFingerprint(record.token),
    requestedAtMs: BigInt(record.requestedAtMs),
    shared: record.isShared,
    ephemeral: record.ephemeralMs > 0,
    reflashed: record.isReflashed,
    nameTaken: state !== 'joined' && !(await fleet.names.isFree(record)),
  };
}
