/** Tells clients which root proxies can reach a site without forwarding. */
import { isName, isPort, isTargetHost } from '@xylem/base';
import { AccessService } from '@xylem/wire/access';
import type { access } from '@xylem/wire/access';
import type { DialAuthorizer } from '@xylem/proxy/auth/authorizer';
import type { PeerPool } from '../peers/peers.ts';
import type { Tunnel } from '../tunnels/tunnel.ts';
import type { DeploymentOverview } from './overview.ts';
import { operation } from '@xylem/proxy/operations/operation';
import type { Operation } from '@xylem/proxy/operations/operation';
import type { LoginIdentity } from '@xylem/pki';

/** Minimum interval between the tunnel pings that FindPath calls trigger. */
const MEASURE_INTERVAL_MS = 600_000;
const NO_PATH: access.FindPathResponse = { hasTunnel: false, holders: [], isOnAll: false };

export interface PathServices {
  readonly authorizer: Pick<DialAuthorizer, 'denial'>;
  readonly leaves: ReadonlyMap<string, ReadonlySet<Tunnel>>;
  readonly overview: Pick<DeploymentOverview, 'findHolders'>;
  readonly peers: Pick<PeerPool, 'get'>;
}

export const FIND_PATH: Operation<PathServices> = operation(AccessService.findPath, {
  caller: 'user',
  acceptsDelegation: true,
  handle: (request, context) => findPath(context, context.caller, request),
});

export function findPath(
  { authorizer, leaves, overview, peers }: PathServices,
  { user, delegation }: LoginIdentity,
  { target }: access.FindPathRequest,
): access.FindPathResponse {
  const { leaf = '', node = '', port = 0 } = target ?? {};
  if (!isName(leaf) || !isTargetHost(node) || (port !== 0 && !isPort(port))) return NO_PATH;
  // Apply the same policy check as for a dial, so that this call reveals no more about the site than a dial would.
  if (authorizer.denial({ user, delegation, leaf, node, port, isRecorded: true, seal: {} }) !== undefined)
    return NO_PATH;
  const tunnels = [...(leaves.get(leaf) ?? [])].filter((each) => !each.isDraining && !each.isUnresponsive);
  const tunnel = tunnels.find(({ hasClaim }) => hasClaim) ?? tunnels[0];
  tunnel?.measureRoundTrip(MEASURE_INTERVAL_MS);
  // Lanes avoid a detour through another region even if the tunnel makes one.
  const via = tunnel?.connection.via;
  const isDetour = via !== undefined && peers.get(via)?.regionDistanceMs !== undefined;
  const tunnelRoundTripMs = isDetour ? undefined : tunnel?.roundTripMs;
  return { hasTunnel: tunnel !== undefined, tunnelRoundTripMs, ...overview.findHolders(leaf) };
}
