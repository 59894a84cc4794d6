import { setTimeout as sleep } from 'node:timers/promises';
import { isName } from '@xylem/base';
import { RegistryRequestError } from '@xylem/operations/errors';
import { operation } from '@xylem/operations/operation';
import type { Operation } from '@xylem/operations/operation';
import { decodeIdentity, identityKey } from '@xylem/pki';
import type { KeyValue } from '@xylem/store/types';
import { AdminService, admin, selectPage } from '@xylem/wire/admin';
import { readPage } from '../../store/paging.ts';
import type { MachineServices } from '../services.ts';
import { endAbandonedSites } from '../site-end.ts';
import type { SiteEndServices } from '../site-end.ts';
import { isUnlisted } from '../../certificates/identities/identities.ts';
import { PROXY_ID_PREFIX } from '../../certificates/identities/return-records.ts';
import type { ReturningMachine } from '../../certificates/identities/returns.ts';
import { decideFleetDevice } from './approvals.ts';
import type { FleetDecision } from './approvals.ts';
import { FLEET_DEVICES_PREFIX, decodeFleetDevice, fleetTokenFingerprint, formatDeviceIdentity } from './records.ts';
import type { FleetDeviceRecord, FleetTokenRecord } from './records.ts';

type Services = Pick<MachineServices, 'activePolicy' | 'audit' | 'caService' | 'fleet'> & SiteEndServices;

const DECISIONS: ReadonlyMap<admin.DeviceDecision, FleetDecision> = new Map([
  [admin.DeviceDecision.DEVICE_DECISION_APPROVE, 'approve'],
  [admin.DeviceDecision.DEVICE_DECISION_REPLACE, 'replace'],
  [admin.DeviceDecision.DEVICE_DECISION_DENY, 'deny'],
  [admin.DeviceDecision.DEVICE_DECISION_REMOVE, 'remove'],
]);

/** `replace` is a plain approval here, because a returning machine already holds its name. */
const RETURN_DECISIONS = { approve: 'approved', replace: 'approved', deny: 'denied', remove: 'removed' } as const;

/** Page token prefix for returning machines. The list shows them after the devices that present fleet tokens. */
const RETURNS_PAGE = '~returns-';
const MIRROR_WAIT_MS = 2_000;

/** Fleet tokens, the devices that present them, and the machines that return after a long absence. */
export const FLEET_OPERATIONS: readonly Operation<Services>[] = [
  // A compromised root proxy must not obtain a long-lived token.
  operation(AdminService.addFleetToken, {
    route: 'POST /v1/fleet-tokens',
    caller: 'admin',
    viaRootProxy: 'never',
    creates: true,
    needsBuiltInCa: true,
    handle: async (request, context) => {
      await endAbandonedSites(context, context.actor);
      const options = { ...request, isShared: request.shared, requiresApproval: request.requireApproval };
      const { text, record } = await context.fleet.tokens.add(options, context.actor);
      return { token: text.reveal(), details: fleetTokenToWire(record) };
    },
  }),
  operation(AdminService.listDevices, {
    route: 'GET /v1/devices',
    caller: 'auditor',
    viaRootProxy: 'any-login',
    needsBuiltInCa: true,
    handle: listDevices,
  }),
  operation(AdminService.decideDevice, {
    route: 'POST /v1/devices/{id}/decide',
    caller: 'admin',
    viaRootProxy: 'recent-login',
    mayRemoveAccess: true,
    needsBuiltInCa: true,
    // A compromised root proxy must not be able to admit more root proxies.
    except: {
      what: 'decide on the return of a root proxy',
      when: ({ id }) => id.startsWith(PROXY_ID_PREFIX),
      viaRootProxy: 'never',
    },
    handle: async (request, context) => {
      const decision = DECISIONS.get(request.decision);
      if (decision === undefined)
        throw new RegistryRequestError('invalid', 'invalid decision', 'specify approve, replace, deny or remove');
      const returning = await context.caService.returns.decide(request.id, RETURN_DECISIONS[decision], context.actor);
      if (returning !== undefined) return { device: returningToWire(returning) };
      return {
        device: await deviceToWire(context, await decideFleetDevice(context, request.id, decision, context.actor)),
      };
    },
  }),
  operation(AdminService.updateMachine, {
    route: 'POST /v1/machines/update',
    caller: 'admin',
    viaRootProxy: 'recent-login',
    needsBuiltInCa: true,
    handle: async ({ leaf, agent, unattendedReturn }, { caService, actor }) => {
      if (!isName(leaf) || !isName(agent) || unattendedReturn === undefined)
        throw new RegistryRequestError(
          'invalid',
          'the machine update has missing or invalid fields',
          'specify leaf, agent and unattendedReturn',
        );
      await caService.returns.setUnattended(`leaf/${leaf}/agent/${agent}`, unattendedReturn, actor);
      return {};
    },
  }),
];

async function listDevices(
  { pendingOnly, leaf = '', pageSize, pageToken }: admin.ListDevicesRequest,
  context: Services,
): Promise<admin.ListDevicesResponse> {
  const { store, fleet, caService } = context;
  const devices: admin.Device[] = [];
  const isReturnsPage = pageToken.startsWith(RETURNS_PAGE);
  if (!isReturnsPage) {
    const usable = new Set((await fleet.tokens.list()).map(({ hash }) => hash));
    const filter = (device: FleetDeviceRecord): boolean => {
      if ((pendingOnly && device.state !== 'pending') || (leaf !== '' && device.leaf !== leaf)) return false;
      if (device.state !== 'joined') return usable.has(device.token);
      const identity = decodeIdentity(store.mirror.get(identityKey(formatDeviceIdentity(device))) ?? '');
      return identity === undefined || !isUnlisted(identity);
    };
    const marker = pendingOnly ? '"state":"pending"' : leaf && `"leaf":"${leaf}"`;
    const source = {
      store: marker === '' ? store : await searchMirror(context, marker),
      prefix: FLEET_DEVICES_PREFIX,
      decode: decodeFleetDevice,
      filter,
    };
    const { records, nextPageToken } = await readPage(source, { pageSize, pageToken });
    for (const record of records) devices.push(await deviceToWire(context, record));
    if (nextPageToken !== '') return { devices, nextPageToken };
  }
  const returning = (await caService.returns.list()).filter(
    ({ state, identity }) =>
      (!pendingOnly || state === 'pending') && (leaf === '' || identity.startsWith(`leaf/${leaf}/`)),
  );
  if (pageSize > 0 && devices.length >= pageSize)
    return { devices, nextPageToken: returning.length > 0 ? RETURNS_PAGE : '' };
  const page = selectPage(returning, ({ id }) => id, {
    pageSize: Math.max(0, pageSize - devices.length),
    pageToken: isReturnsPage ? pageToken.slice(RETURNS_PAGE.length) : '',
  });
  return {
    devices: [...devices, ...page.records.map(returningToWire)],
    nextPageToken: page.nextPageToken && `${RETURNS_PAGE}${page.nextPageToken}`,
  };
}

/** Devices are stored by ID. Finding a few of them in the mirror avoids reading all from the store. */
async function searchMirror(
  { store: { mirror }, activePolicy }: Services,
  marker: string,
): Promise<{ scan(prefix: string, after: string): readonly KeyValue[] }> {
  await activePolicy.catchUp();
  const [hasOwnWrites, deadline] = [mirror.trackOwnWrites(), performance.now() + MIRROR_WAIT_MS];
  while (!hasOwnWrites() && performance.now() < deadline) await sleep(10);
  return { scan: (prefix, after) => mirror.range(prefix, after).filter(({ value }) => value.includes(marker)) };
}

function returningToWire(machine: ReturningMachine): admin.Device {
  const { id, state, address, identity } = machine;
  const [, first = '', , agent] = identity.split('/');
  return {
    id,
    state,
    leaf: agent === undefined ? '' : first,
    agent: agent ?? first,
    address,
    token: '',
    requestedAtMs: BigInt(machine.requestedAtMs),
    shared: false,
    ephemeral: false,
    reflashed: false,
    nameTaken: false,
    returning: {
      identity,
      awayMs: BigInt(machine.awayMs),
      keyCopied: machine.isKeyCopied,
      superseded: machine.superseded && {
        unverified: !machine.superseded.isVerified,
        nameConnected: machine.isNameConnected,
      },
    },
  };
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
    unattendedReturn: record.unattendedReturn,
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

async function deviceToWire({ store, fleet }: Services, record: FleetDeviceRecord): Promise<admin.Device> {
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
