/** A check by the agent inside `xylem share`, which applies regardless of the rules that a registry has signed. */
import type { Denial, GrantRequest, Policy } from '@xylem/policy';

/**
 * Admits only a root proxy's dial for the share's own host name, under a leaf policy that lists this share. A
 * registry that does not know the share signs an ordinary policy, in which a rule for all sites would match.
 */
export function findShareDenial(
  host: string,
  { shares }: Pick<Policy, 'shares'>,
  { leaf, node, port, app, isSealed }: Pick<GrantRequest, 'leaf' | 'node' | 'port' | 'app' | 'isSealed'>,
): Denial | undefined {
  if (app !== host || isSealed)
    return { reason: 'closed', detail: 'a share accepts only web requests for its own host name' };
  const share = shares?.get(leaf);
  if (share?.host === host && share.node === node && share.port === port) return undefined;
  return { reason: 'closed', detail: "the policy that the share's agent received does not list this share" };
}
