import { suggest } from '@xylem/base';
import type { AuditLog } from '@xylem/audit';
import { RegistryRequestError, notFoundError } from '@xylem/operations/errors';
import { decodeIdentity, identityKey } from '@xylem/pki';
import type { IdentityStore } from '../../certificates/identities/identities.ts';
import type { RegistryStore } from '../../store/registry-store.ts';
import { decodeFleetDevice, decodeFleetToken, fleetDeviceKey, fleetTokenKey, formatDeviceIdentity } from './records.ts';
import type { FleetDeviceRecord } from './records.ts';
import { commitAudited, conflictError, planWrite } from '../../store/transaction.ts';

/** `replace` approves the device and gives it the requested name, even if another machine holds that name. */
export type FleetDecision = 'approve' | 'replace' | 'deny' | 'remove';

const DEVICE_ID = /^[0-9a-f]{12}$/;

/**
 * Records an administrator's decision on a device that has not joined yet. The decision takes effect at the device's
 * next request. Rejects with a RegistryRequestError, a StoreDownError or an AuditError.
 */
export async function decideFleetDevice(
  {
    store,
    audit,
    identities,
  }: { readonly store: RegistryStore; readonly audit: AuditLog; readonly identities: IdentityStore },
  id: string,
  decision: FleetDecision,
  actor: string,
): Promise<FleetDeviceRecord> {
  const read = DEVICE_ID.test(id) ? await store.read(fleetDeviceKey(id), decodeFleetDevice) : undefined;
  if (read?.record === undefined)
    throw notFoundError(
      'invalid',
      `device ${JSON.stringify(id.slice(0, 64))} not found`,
      suggest('see-machines', '--pending'),
    );
  const { leaf, agent, state, token: hash } = read.record;
  if (decision === 'remove' && state !== 'joined') {
    const entry = { kind: 'device.denied', actor, subject: id, details: { leaf, agent, removed: true } } as const;
    if (await commitAudited({ store, audit }, planWrite(read, undefined), entry))
      return { ...read.record, state: 'denied' };
    throw conflictError();
  }
  const identity = formatDeviceIdentity(read.record);
  const revoked = decision === 'remove' && (await store.read(identityKey(identity), decodeIdentity)).record?.revoked;
  if (revoked !== false && revoked !== undefined) {
    // The device's record stays, so that its hardware still needs approval after a re-flash.
    await identities.revoke(identity, revoked.reason, actor, true);
    return read.record;
  }
  if (state === 'joined')
    throw new RegistryRequestError(
      'conflict',
      `device ${id} has already joined site ${leaf}`,
      suggest('remove-machine', '--help', 'to remove it,', 'to remove it, see: xylem machines rm --help'),
    );
  const { record: token } = await store.read(fleetTokenKey(hash), decodeFleetToken);
  if (token === undefined || token.expiresAtMs <= Date.now())
    throw new RegistryRequestError(
      'conflict',
      `the token of device ${id} has expired or was revoked`,
      'give the device a new token',
    );
  const device: FleetDeviceRecord = {
    ...read.record,
    state: decision === 'deny' ? 'denied' : 'approved',
    replacementBy: decision === 'replace' ? actor : '',
  };
  const kind = decision === 'deny' ? 'device.denied' : 'device.approved';
  const entry = { kind, actor, subject: id, details: { leaf, agent, replaces: decision === 'replace' } } as const;
  if (await commitAudited({ store, audit }, planWrite(read, device), entry)) return device;
  throw conflictError();
}
