/**
 * Selects the root proxies that serve a leaf cluster, by rendezvous hashing. Agents and root proxies of different
 * releases must agree on the result, so the hash is part of the protocol (docs/reference/protocol.md).
 */
import type { ProxyId } from '@xylem/base';
import type { MembershipSnapshot, Placement } from './gossip.ts';

export interface PlacementCandidate<Id extends string = ProxyId> {
  readonly id: Id;
  /** The failure zone. Root proxies in the same zone may fail together. */
  readonly zone: number;
}

/** The placement settings in a root proxy's registration. */
export interface MemberPlacement {
  /** The root proxy's failure zone. Defaults to the host of its peer address. */
  readonly zone?: string | undefined;
  /** Copied from the registry that last registered the root proxy. */
  readonly tunnelsPerAgent?: number | undefined;
}

/**
 * Returns a leaf cluster's `count` highest-ranked root proxies. Each step picks the highest-scoring root proxy from the
 * least-used zones, so a shorter result is a prefix of a longer one.
 */
export function rankProxies<Id extends string>(
  leaf: string,
  candidates: readonly PlacementCandidate<Id>[],
  count: number,
): Id[] {
  const seed = fnv1a(`${leaf}/`, 0x811c9dc5);
  const left = candidates.map(({ id, zone }) => ({ id, zone, zoneUses: 0, score: mix(fnv1a(id, seed)) >>> 2 }));
  const ranked: Id[] = [];
  while (ranked.length < count && left.length > 0) {
    const best = left.reduce((a, b) =>
      (a.zoneUses - b.zoneUses || b.score - a.score || (a.id < b.id ? -1 : 1)) < 0 ? a : b,
    );
    ranked.push(best.id);
    left.splice(left.indexOf(best), 1);
    for (const other of left) if (other.zone === best.zone) other.zoneUses += 1;
  }
  return ranked;
}

/** Returns the members of a normalised snapshot that accept new tunnels. */
export function listCandidates({ proxies, placement }: MembershipSnapshot): readonly PlacementCandidate[] {
  return proxies.flatMap(({ id, state }, index) =>
    state === 'ready' ? { id, zone: placement?.zones[index] ?? 0 } : [],
  );
}

/**
 * Derives the placement from the member records alone, so that every replica signs the same placement for a revision.
 * The highest `tunnelsPerAgent` applies. If any member lacks that setting, placement is disabled, because that member
 * may be unable to forward a placement to agents.
 *
 * @param members Sorted by ID.
 */
export function derivePlacement(
  members: readonly (MemberPlacement & { readonly peerAddress: string })[],
): Placement | undefined {
  const tunnels = Math.max(0, ...members.map(({ tunnelsPerAgent = Infinity }) => tunnelsPerAgent));
  if (tunnels === 0 || tunnels === Infinity) return undefined;
  const names = members.map(({ zone, peerAddress }) => zone ?? peerAddress.slice(0, peerAddress.lastIndexOf(':')));
  const distinct = [...new Set(names)];
  return { tunnels, zones: names.map((name) => distinct.indexOf(name)) };
}

function fnv1a(text: string, start: number): number {
  let hash = start;
  for (let index = 0; index < text.length; index += 1) hash = Math.imul(hash ^ text.charCodeAt(index), 0x01000193);
  return hash;
}

/** The finaliser of MurmurHash3. Without it, names that differ in their last character would get related scores. */
function mix(hash: number): number {
  const first = Math.imul(hash ^ (hash >>> 16), 0x85ebca6b);
  const second = Math.imul(first ^ (first >>> 13), 0xc2b2ae35);
  return second ^ (second >>> 16);
}
