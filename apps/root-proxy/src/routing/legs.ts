/** Times this root proxy's part of a probe's route, for `xylem ping`. */
import { isName } from '@xylem/base';
import type { Lane } from '@xylem/connection';
import type { carry } from '@xylem/wire';
import type { DialRouterDeps } from './deps.ts';
import type { LaneRoute } from './select-route.ts';

/** A peer reports the leg to its agent, and before it at most one to a root proxy that relays the agent's lane. */
const MAX_PEER_LEGS = 2;

/** Measures the lane that the dial is about to use. Returns no legs if the other end answers no ping. */
export async function measureLegs(
  { lanePool, peers }: Pick<DialRouterDeps, 'lanePool' | 'peers'>,
  route: LaneRoute,
  lane: Lane,
  withinMs: number,
): Promise<readonly carry.Leg[]> {
  const relay = route.kind === 'tunnel' ? lanePool.findRelay(lane) : undefined;
  const roundTripMs = await lane.measureRoundTrip(relay === undefined ? withinMs : withinMs / 2);
  if (roundTripMs === undefined) return [];
  if (relay === undefined) return [{ proxy: route.kind === 'peer' ? route.proxy : '', roundTripMs }];
  // A relay sees only ciphertext, so its leg is measured on a lane beside the agent's.
  const beside = await peers.takeLane(relay, withinMs / 2);
  if (beside === undefined) return [];
  const relayMs = await beside.measureRoundTrip(withinMs / 2);
  if (relayMs === undefined) {
    beside.close();
    return [];
  }
  peers.releaseLane(relay, beside);
  return [
    { proxy: relay, roundTripMs: Math.min(relayMs, roundTripMs) },
    { proxy: '', roundTripMs: Math.max(0, roundTripMs - relayMs) },
  ];
}

/** Appends the legs that a peer has reported, unless that would leave a gap in the route. */
export function joinLegs(
  own: readonly carry.Leg[],
  route: Pick<LaneRoute, 'kind'>,
  { legs }: carry.Outcome,
): carry.Legs {
  const reported = route.kind === 'peer' && own.length > 0 ? (legs?.entries ?? []) : [];
  const isValid = reported.length <= MAX_PEER_LEGS && reported.every(({ proxy }) => proxy === '' || isName(proxy));
  return { entries: [...own, ...(isValid ? reported : [])] };
}
