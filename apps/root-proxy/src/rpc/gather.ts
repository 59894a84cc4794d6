import type { MethodDefinition } from '@grpc/grpc-js';
import { callPeers, describeSilentPeers } from '../peers/peers.ts';
import type { CallablePeers } from '../peers/peers.ts';
import type { ClusterRoster } from '../registry/roster.ts';

/** Timeout for a peer's list. The response names a peer that times out. */
export const LIST_MS = 1_000;

export interface OtherProxies {
  readonly peers: CallablePeers;
  readonly roster: Pick<ClusterRoster, 'listConnectionGaps'>;
}

/** Asks every other root proxy for its live state. `gaps` says whose is missing, and is empty if none is. */
export async function gatherFromProxies<Request, Response>(
  { peers, roster }: OtherProxies,
  method: MethodDefinition<Request, Response>,
  request: Request,
): Promise<{ readonly answers: readonly Response[]; readonly gaps: string }> {
  const [{ answers, silent }, connectionGaps] = await Promise.all([
    callPeers(peers, method, request, LIST_MS),
    roster.listConnectionGaps(LIST_MS),
  ]);
  const gaps = [...(silent.length > 0 ? [describeSilentPeers(silent)] : []), ...connectionGaps];
  return { answers, gaps: gaps.join(', and ') };
}
