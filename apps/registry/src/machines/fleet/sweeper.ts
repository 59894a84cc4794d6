/** Removes ephemeral devices that are offline, expired fleet tokens, and what removed devices and sites have left. */
import type { RegistryRunner } from '@xylem/discovery';
import type { AuditLog } from '@xylem/audit';
import { IDENTITIES_PREFIX, compareUnchanged, decodeIdentity, identityKey, planRevocation } from '@xylem/pki';
import type { IdentityRecord } from '@xylem/pki';
import { describeKnownAgent } from '../inventory/inventory.ts';
import { labelRemovalsKey, labelsKey } from '../../store/records/label-record.ts';
import { createPacer } from '../../store/pacer.ts';
import { endAbandonedSites, revokeOutlivedSiteProxies, withdrawFromSite } from '../site-end.ts';
import type { SiteEndServices } from '../site-end.ts';
import { Absences } from './absences.ts';
import {
  FLEET_DEVICES_PREFIX,
  FLEET_TOKENS_PREFIX,
  decodeFleetDevice,
  decodeFleetToken,
  fleetDeviceKey,
  fleetOwnerKey,
  fleetTokenCreationKey,
  fleetTokenKey,
  formatDeviceIdentity,
  isPermanentDevice,
} from './records.ts';
import type { FleetDeviceRecord } from './records.ts';
import { mergeTransactions, planDeletion } from '../../store/transaction.ts';

export interface FleetSweeperDeps extends SiteEndServices {
  readonly audit: AuditLog;
  /** The identity of this registry, for the audit log. */
  readonly actor: string;
  /** The longest configured certificate lifetime. Revocations are kept for at least this long. */
  readonly longestTtlMs: number;
  readonly replica: Pick<RegistryRunner, 'status' | 'claimsOf'>;
  readonly onError: (error: unknown) => void;
}

const INTERVAL_MS = 5_000;
/** A permanent device becomes obsolete only when its identity is deleted, so each sweep checks only this many. */
const PERMANENT_PER_SWEEP = 1_000;
/** The revocation code for an ephemeral device that went offline. Such identities are omitted from lists. */
export const EPHEMERAL_REMOVAL_CODE = 'ephemeral-offline';

/** Reports whether an identity was revoked because its ephemeral device went offline. */
export function isRemovedEphemeralDevice({ revoked }: Pick<IdentityRecord, 'revoked'>): boolean {
  return revoked?.code === EPHEMERAL_REMOVAL_CODE;
}

/** Sweeps periodically until it is closed. Every replica may run one, because all deletions are conditional. */
export class FleetSweeper {
  readonly #deps: FleetSweeperDeps;
  /** The monotonic time since which the store and a root proxy have been running. Offline time counts from here. */
  #reachableSince = performance.now();
  /** When each ephemeral device was last known to be online, by its ID. */
  readonly #onlineAt = new Map<string, number>();
  readonly #absences: Absences;
  /** The ID of the device after which the next sweep checks permanent devices. */
  #cursor = '';
  #timer: NodeJS.Timeout | undefined;
  #isClosed = false;

  constructor(deps: FleetSweeperDeps) {
    this.#deps = deps;
    this.#absences = new Absences(deps.store.mirror, deps.replica);
    this.#schedule();
  }

  close(): void {
    this.#isClosed = true;
    clearTimeout(this.#timer);
  }

  #schedule(): void {
    if (this.#isClosed) return;
    const report = (error: unknown): void => (this.#isClosed ? undefined : this.#deps.onError(error));
    this.#timer = setTimeout(
      () =>
        void this.#sweep()
          .catch(report)
          .finally(() => this.#schedule()),
      INTERVAL_MS,
    );
  }

  async #sweep(): Promise<void> {
    const { store, replica } = this.#deps;
    const { mirror } = store;
    const isCurrent = mirror.revision > 0n && mirror.behindMs === 0;
    if (!isCurrent || replica.status().members === 0) this.#reachableSince = performance.now();
    if (!isCurrent) return;
    await endAbandonedSites(this.#deps, this.#deps.actor);
    await revokeOutlivedSiteProxies(this.#deps, this.#deps.actor);
    for (const token of mirror.under(FLEET_TOKENS_PREFIX).map(decodeFleetToken)) {
      if (token === undefined || token.expiresAtMs > Date.now()) continue;
      await store.commit(planDeletion(fleetTokenKey(token.hash), fleetTokenCreationKey(token.hash)));
    }
    for (const id of this.#onlineAt.keys()) if (mirror.get(fleetDeviceKey(id)) === undefined) this.#onlineAt.delete(id);
    const pace = createPacer();
    const [devices, offline]: [FleetDeviceRecord[], string[]] = [this.#nextPermanentDevices(), []];
    for (const { key } of mirror.range(FLEET_DEVICES_PREFIX).filter(({ value }) => !isPermanentDevice(value))) {
      const device = mirror.decode(key, decodeFleetDevice);
      if (device === undefined) continue;
      devices.push(device);
      if (this.#offlineMs(device) > 0) offline.push(formatDeviceIdentity(device));
      await pace();
    }
    // A late sweep counts for one interval, because the delay may be a stall of this process.
    this.#absences.advance(offline, INTERVAL_MS);
    for (const device of devices) await (this.#isObsolete(device) ? this.#remove(device.id) : pace());
  }

  #nextPermanentDevices(): FleetDeviceRecord[] {
    const page = this.#deps.store.mirror.range(FLEET_DEVICES_PREFIX, this.#cursor, PERMANENT_PER_SWEEP);
    this.#cursor = page[PERMANENT_PER_SWEEP - 1]?.key.slice(FLEET_DEVICES_PREFIX.length) ?? '';
    return page.flatMap(({ value }) => (isPermanentDevice(value) ? (decodeFleetDevice(value) ?? []) : []));
  }

  #isObsolete(device: FleetDeviceRecord): boolean {
    const { mirror } = this.#deps.store;
    if (device.state !== 'joined') return mirror.get(fleetTokenKey(device.token)) === undefined;
    const name = formatDeviceIdentity(device);
    return (
      mirror.get(identityKey(name)) === undefined ||
      this.#absences.exceeds(name, this.#offlineMs(device), device.ephemeralMs)
    );
  }

  /** Returns 0 for a device that is online or not ephemeral. */
  #offlineMs(device: FleetDeviceRecord): number {
    if (device.state !== 'joined' || device.ephemeralMs === 0) return 0;
    const { mirror } = this.#deps.store;
    const identity = mirror.decode(identityKey(formatDeviceIdentity(device)), decodeIdentity);
    if (identity === undefined) return 0;
    // Treat a device with a claim as online, because one root proxy may report a disconnect while the agent is still
    // connected to another. In a shared leaf cluster, the claim may be another agent's, so it counts only while the
    // device's certificate is valid.
    const isClaimed = this.#deps.replica.claimsOf(device.leaf) > 0;
    if (isClaimed && (!device.isShared || identity.notAfterMs > Date.now())) {
      this.#onlineAt.set(device.id, performance.now());
      return 0;
    }
    const onlineAt = Math.max(this.#reachableSince, this.#onlineAt.get(device.id) ?? 0);
    const offlineMs = Number(describeKnownAgent(mirror, identity).absentMs);
    return Math.min(offlineMs, performance.now() - onlineAt);
  }

  /** Deletes a device. A joined device is also revoked, because its certificate could otherwise still be renewed. */
  async #remove(id: string): Promise<void> {
    const { store, audit, actor, longestTtlMs } = this.#deps;
    const read = await store.read(fleetDeviceKey(id), decodeFleetDevice);
    const device = read.record;
    if (device === undefined || !this.#isObsolete(device)) return;
    const checkedRevision = store.mirror.revision;
    const keys = device.state === 'joined' ? [read.key, fleetOwnerKey(device)] : [read.key];
    const name = formatDeviceIdentity(device);
    const agents =
      device.state === 'joined' ? await store.list(`${IDENTITIES_PREFIX}leaf/${device.leaf}/`, decodeIdentity) : [];
    const active = agents.filter(({ record }) => record?.revoked === undefined);
    const own = active.find(({ key }) => key === identityKey(name));
    // The mirror may lag, so keep a device whose identity has been written since the mirror's revision.
    if (own !== undefined && own.modRevision > checkedRevision) return;
    if (own !== undefined && !device.isShared && active.length === 1) {
      await withdrawFromSite(this.#deps, { leaf: device.leaf, isReversible: false }, actor);
      keys.push(labelsKey(device.leaf), labelRemovalsKey(device.leaf));
    }
    const deletion = { ...planDeletion(...keys), compares: [compareUnchanged(read)] };
    if (own === undefined) {
      await store.commit(deletion);
      return;
    }
    const reason = 'the ephemeral device was offline';
    const revocation = planRevocation(name, own, reason, Date.now(), longestTtlMs, EPHEMERAL_REMOVAL_CODE);
    if (await store.commit(mergeTransactions(deletion, revocation)))
      audit.record({
        kind: 'identity.revoked',
        actor,
        subject: name,
        outcome: 'done',
        details: { reason, device: id },
      });
  }
}
