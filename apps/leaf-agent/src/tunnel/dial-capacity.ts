import { nodeDialFailure } from '@xylem/agent/nodes/connect';
import type { NodeDialFailure } from '@xylem/agent/nodes/connect';
import { isVisitor } from '@xylem/agent/trust/dial-authenticator';
import type { DialRequester } from '@xylem/agent/trust/dial-authenticator';
import { checkMemoryBudget, isMemoryLow } from '@xylem/connection';
import type { FairShares, Principal, Share } from '@xylem/connection';
import { checkDescriptorReserve } from '@xylem/net';

/** The number of further connections that must fit before a root proxy may keep idle ones. */
const IDLE_HEADROOM = 64;

export function hasRoomForIdle(connections: number, limit: number): boolean {
  const hasDescriptors = checkDescriptorReserve('dial', 2 * IDLE_HEADROOM) === undefined;
  return connections + IDLE_HEADROOM <= limit && hasDescriptors && !isMemoryLow();
}

export function principalOf({ user, login }: Pick<DialRequester, 'user' | 'login'>): Principal {
  return isVisitor({ login }) ? { name: login, isAnonymous: true } : { name: `user ${user}`, isAnonymous: false };
}

/**
 * Finds room for a new connection.
 *
 * @param overLimit Set if the tunnel to `proxy` has reached its configured limit. The reserve for signed-in users is
 * not available in that case.
 */
export function admitDial(
  shares: FairShares,
  principal: Principal,
  proxy: string,
  overLimit: string | undefined,
): Share | NodeDialFailure {
  const shortage = checkDescriptorReserve('dial') ?? checkMemoryBudget() ?? overLimit;
  if (shortage === undefined) return shares.take(principal, proxy);
  const hasReserve = overLimit === undefined && checkDescriptorReserve('reservedDial') === undefined;
  const reserved = hasReserve ? shares.takeFromReserve(principal) : undefined;
  if (reserved !== undefined) return reserved;
  const hasRoom = shares.evictFor(principal, overLimit === undefined ? undefined : proxy);
  return hasRoom ? shares.take(principal, proxy) : nodeDialFailure('overloaded', `the agent ${shortage}`);
}
