/** Replays what happened to fleet tokens and their devices. */
import {
  FLEET_DEVICES_PREFIX,
  FLEET_TOKENS_PREFIX,
  decodeFleetDevice,
  decodeFleetToken,
  fleetDeviceKey,
  fleetOwnerKey,
  fleetTokenFingerprint,
} from '../../machines/fleet/records.ts';
import type { ReplayEvent } from './events.ts';
import { parseAgent } from './machines.ts';
import { xylem } from './restored-store.ts';
import type { RestoredStore } from './restored-store.ts';

export function replayFleet(store: RestoredStore, events: readonly ReplayEvent<'fleet'>[]): void {
  const removed = new Set<string>();
  /** The token of each device that the backup does not have, by device ID. */
  const newDevices = new Map<string, string | undefined>();
  for (const event of events) {
    const id = event.kind === 'identity.joined' ? event.values.device : event.subject;
    if (id === undefined) continue;
    const device = store.get(fleetDeviceKey(id), decodeFleetDevice);
    switch (event.kind) {
      case 'token.removed':
        removed.add(event.subject);
        break;
      case 'device.denied':
        if (device === undefined || device.state === 'joined' || store.includes(event)) break;
        store.put(fleetDeviceKey(id), JSON.stringify({ ...device, state: 'denied' }));
        store.withdrawn.add(`device ${id}: denied`);
        break;
      case 'device.requested':
      case 'identity.joined': {
        const name = parseAgent(event.subject);
        if (device === undefined) newDevices.set(id, event.values.token);
        else if (name !== undefined && device.state !== 'joined') {
          // Mark the device's approval as used. Otherwise, the device could join again under another name after a
          // revocation.
          store.put(fleetDeviceKey(id), JSON.stringify({ ...device, ...name, state: 'joined' }));
          store.put(fleetOwnerKey({ ...device, ...name }), id);
        }
      }
    }
  }
  const spent = Map.groupBy(newDevices.values(), (fingerprint) => fingerprint);
  for (const [key, token] of store.list(FLEET_TOKENS_PREFIX, decodeFleetToken)) {
    const fingerprint = fleetTokenFingerprint(token.hash);
    const uses = Math.min(token.maxUses, token.uses + (spent.get(fingerprint)?.length ?? 0));
    if (removed.has(fingerprint)) {
      store.delete(key);
      store.withdrawn.add(`fleet token ${fingerprint}: removed`);
    } else if (uses > token.uses) {
      store.put(key, JSON.stringify({ ...token, uses }));
      store.withdrawn.add(`fleet token ${fingerprint}: ${uses} of ${token.maxUses} uses are spent`);
    }
  }
}

/**
 * Withdraws single-use fleet credentials and reports the other fleet tokens, because an incomplete log may not show
 * that they were used.
 */
export function invalidateUnverifiedFleetTokens(store: RestoredStore): void {
  for (const [key, token] of store.list(FLEET_TOKENS_PREFIX, decodeFleetToken)) {
    const fingerprint = fleetTokenFingerprint(token.hash);
    if (token.expiresAtMs <= store.nowMs || token.uses >= token.maxUses) continue;
    if (token.maxUses === 1) {
      store.delete(key);
      store.withdrawn.add(
        `fleet token ${fingerprint}: removed, because it is single-use and may already have been used`,
      );
      continue;
    }
    const text = `fleet token ${fingerprint} may have been removed, or have fewer than ${token.maxUses - token.uses} uses left`;
    store.undecided.push({ text, command: xylem('tokens', 'rm', fingerprint) });
  }
  for (const [key, device] of store.list(FLEET_DEVICES_PREFIX, decodeFleetDevice)) {
    if (device.state !== 'approved') continue;
    store.put(key, JSON.stringify({ ...device, state: 'pending', replacementBy: '' }));
    store.lost.push({ text: `device ${device.id} was approved`, command: xylem('machines', 'approve', device.id) });
  }
}
