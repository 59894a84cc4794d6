import { decodeIdentity, identityKey } from '@xylem/pki';
import { AdminService, admin } from '@xylem/wire/admin';
import { operation } from '../api/operation.ts';
import type { Operation } from '../api/operation.ts';
import { readPage } from '../api/paging.ts';
import type { RegistryServices } from '../api/services.ts';
import { RegistryRequestError } from '../errors.ts';
import { decideFleetDevice } from './approvals.ts';
import type { FleetDecision } from './approvals.ts';
import { FLEET_DEVICES_PREFIX, decodeFleetDevice, fleetTokenFingerprint, formatDeviceIdentity } from './records.ts';
import type { FleetDeviceRecord, FleetTokenRecord } from './records.ts';

const DECISIONS: ReadonlyMap<admin.DeviceDecision, FleetDecision> = new Map([
  [admin.DeviceDecision.DEVICE_DECISION_APPROVE, 'approve'],
  [admin.DeviceDecision.DEVICE_DECISION_REPLACE, 'replace'],
  [admin.DeviceDecision.DEVICE_DECISION_DENY, 'deny'],
]);

/** Fleet tokens, and the devices that present them. */
export const FLEET_OPERATIONS: readonly Operation[] = [
  // A compromised root proxy must not obtain a long-lived token.
  operation(AdminService.addFleetToken, {
    route: 'POST /v1/fleet-tokens',
    caller: 'admin',
    viaRootProxy: 'never',
    creates: true,
    needsBuiltInCa: true,
    handle: async (request, { fleet, actor }) => {
      const options = { ...request, isShared: request.shared, requiresApproval: request.requireApproval };
      const { text, record } = await fleet.tokens.add(options, actor);
      return { token: text.reveal(), details: fleetTokenToWire(record) };
    },
  }),
  operation(AdminService.listDevices, {
    route: 'GET /v1/devices',
    caller: 'auditor',
    viaRootProxy: 'any-login',
    needsBuiltInCa: true,
    handle: async (request, context) => {
      const { store, fleet } = context;
      const usable = new Set((await fleet.tokens.list()).map(({ hash }) => hash));
      const filter = ({ state, token }: FleetDeviceRecord): boolean =>
        (!request.pendingOnly || state === 'pending') && (state === 'joined' || usable.has(token));
      const page = await readPage({ store, prefix: FLEET_DEVICES_PREFIX, decode: decodeFleetDevice, filter }, request);
      const devices: admin.Device[] = [];
      for (const record of page.records) devices.push(await deviceToWire(context, record));
      return { devices, nextPageToken: page.nextPageToken };
    },
  }),
  operation(AdminService.decideDevice, {
    route: 'POST /v1/devices/{id}/decide',
    caller: 'admin',
    viaRootProxy: 'recent-login',
    needsBuiltInCa: true,
    handle: async (request, context) => {
      const decision = DECISIONS.get(request.decision);
      if (decision === undefined)
        throw new RegistryRequestError('invalid', 'invalid decision', 'specify approve, replace or deny');
      return {
        device: await deviceToWire(context, await decideFleetDevice(context, request.id, decision, context.actor)),
      };
    },
  }),
];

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

async function deviceToWire({ store, fleet }: RegistryServices, record: FleetDeviceRecord): Promise<admin.Device> {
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
