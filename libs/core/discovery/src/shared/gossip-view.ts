/**
 * Orders gossip snapshots by revision and then by canonical text. Because this is a total order, keeping the greatest
 * snapshot is commutative, associative and idempotent for any input, including malicious input.
 */
import type { ProxyRecord, MembershipSnapshot } from './gossip.ts';
import { compareText, isProxyName } from '@xylem/base';
import type { ProxyId } from '@xylem/base';

/**
 * Maximum number of root proxies in a gossip message. A larger message is rejected entirely. A malicious list therefore
 * cannot exhaust memory.
 */
export const MAX_PROXIES = 4096;
const MAX_UINT64 = 2n ** 64n - 1n;

function recordText(record: ProxyRecord): string {
  return `${record.id}@${record.incarnation.toString(16).padStart(16, '0')}:${record.state}`;
}

/** Serializes a normalised member list deterministically. The text breaks ties between equal revisions. */
export function serializeProxyRecords(proxies: readonly ProxyRecord[]): string {
  return proxies.map(recordText).join(' ');
}

/** Sorts records by ID and removes duplicates, keeping the record with the greatest canonical text for each ID. */
export function normaliseProxyRecords(records: readonly ProxyRecord[]): readonly ProxyRecord[] {
  const byId = new Map<ProxyId, ProxyRecord>();
  for (const record of records) {
    const other = byId.get(record.id);
    if (other === undefined || recordText(record) > recordText(other)) byId.set(record.id, record);
  }
  return [...byId.values()].sort((a, b) => compareText(a.id, b.id));
}

export function compareSnapshots(a: MembershipSnapshot, b: MembershipSnapshot): number {
  if (a.revision !== b.revision) return a.revision < b.revision ? -1 : 1;
  if (isSameContent(a, b)) return 0;
  return (
    compareText(serializeProxyRecords(a.proxies), serializeProxyRecords(b.proxies)) ||
    compareText(serializePlacement(a), serializePlacement(b))
  );
}

/**
 * A fast path for the common case in which gossip repeats a known snapshot. It is much cheaper than serializing both.
 */
function isSameContent(a: MembershipSnapshot, b: MembershipSnapshot): boolean {
  const [zones, otherZones] = [a.placement?.zones ?? [], b.placement?.zones ?? []];
  return (
    a.proxies.length === b.proxies.length &&
    a.placement?.tunnels === b.placement?.tunnels &&
    zones.length === otherZones.length &&
    zones.every((zone, index) => zone === otherZones[index]) &&
    a.proxies.every(({ id, incarnation, state }, index) => {
      const other = b.proxies[index];
      return id === other?.id && incarnation === other.incarnation && state === other.state;
    })
  );
}

/**
 * Returns an empty string if there is no placement. At the same revision, a snapshot with a placement therefore
 * supersedes a snapshot without one.
 */
export function serializePlacement({ placement }: MembershipSnapshot): string {
  return placement === undefined ? '' : `${placement.tunnels}:${placement.zones.join()}`;
}

/** Validates a snapshot's format and limits, but not its signature. Returns an error message if it is invalid. */
export function checkSnapshot({ revision, proxies }: MembershipSnapshot): string | undefined {
  if (proxies.length > MAX_PROXIES) return `more than ${MAX_PROXIES} root proxies in one message`;
  if (!isUint64(revision)) return 'revision is not an unsigned 64-bit number';
  for (const { id, incarnation, state } of proxies) {
    if (!isProxyName(id)) return 'invalid root proxy name';
    if (!isUint64(incarnation)) return `the registration number of root proxy ${id} is out of range`;
    if (state !== 'ready' && state !== 'draining') return `unknown state for root proxy ${id}`;
  }
  return undefined;
}

function isUint64(value: bigint): boolean {
  return value >= 0n && value <= MAX_UINT64;
}
