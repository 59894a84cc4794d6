/** Finds the SSH accounts that a user has on one port of a node but not on its other SSH servers. */
import { isUdp } from '@xylem/base';
import { allowedSshLogins, listUserRules } from './decide.ts';
import { matchesTargetHost } from './networks.ts';
import { includesPort } from './ports.ts';
import type { Policy, PolicyQuery } from './types.ts';

const SSH_PORT = 22;

/**
 * Returns the accounts that the user has on the queried port, and lacks on another SSH port that the user may dial.
 *
 * @param userLogins As in `allowedSshLogins`.
 */
export function listPortBoundLogins(
  policy: Policy,
  query: PolicyQuery,
  userLogins?: readonly string[],
): readonly string[] {
  const elsewhere = listSshPorts(policy, query)
    .filter((port) => port !== query.port)
    .map((port) => allowedSshLogins(policy, { ...query, port }, userLogins))
    .filter((logins) => logins.length > 0);
  return allowedSshLogins(policy, query, userLogins).filter((login) =>
    elsewhere.some((logins) => !logins.includes(login)),
  );
}

/** Besides port 22, a port is an SSH server if a rule gives it `logins` without covering port 22 too. */
function listSshPorts(policy: Policy, query: PolicyQuery): readonly number[] {
  const ports = listUserRules(policy, query).flatMap((rule) => {
    const targets = rule.targets.filter(({ node }) => matchesTargetHost(rule, node, query));
    if (rule.logins === undefined || targets.some((target) => includesPort(target, SSH_PORT))) return [];
    return targets.flatMap(({ ports: specs = [] }) =>
      specs.flatMap((spec) => (typeof spec === 'number' ? spec : [spec.from, spec.to])),
    );
  });
  return [...new Set([SSH_PORT, ...ports])].filter((port) => !isUdp(port));
}
