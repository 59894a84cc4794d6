/** Finds the SSH accounts that a user has on one port of a node but not on the node's other SSH servers. */
import { isUdp } from '@xylem/base';
import { allowedSshLogins, listMatchingRules, listUserRules } from './decide.ts';
import { matchesTargetHost } from './networks.ts';
import { SSH_PORT } from './ports.ts';
import type { Policy, PolicyQuery } from './types.ts';

/** What a node's agents have reported. */
export interface ReportedPorts {
  readonly ports: readonly number[];
  /** The ports on which an agent has found an SSH server. */
  readonly sshPorts: readonly number[];
}

/**
 * Returns the accounts that the policy grants the user on the queried port, but not on all of the node's SSH ports.
 *
 * @param reported Undefined if no agent has reported the node, as for a host in a network.
 * @param userLogins As in `allowedSshLogins`.
 */
export function listPortBoundLogins(
  policy: Policy,
  query: PolicyQuery,
  reported: ReportedPorts | undefined,
  userLogins?: readonly string[],
): readonly string[] {
  const elsewhere = listSshPorts(policy, query, reported)
    .filter((port) => port !== query.port)
    .map((port) => allowedSshLogins(policy, { ...query, port }, userLogins));
  return allowedSshLogins(policy, query, userLogins).filter((login) =>
    elsewhere.some((logins) => !logins.includes(login)),
  );
}

/**
 * Returns the node's ports that are treated as SSH servers. Port 22 counts even if the user may not dial it, because a
 * shell on another port can reach it. Any other port counts only if it looks like an SSH server and a rule gives the
 * user `logins` there. Otherwise a database, or a Git server with its own keys, would make the certificates for port 22
 * port-bound, and so unusable with plain ssh.
 */
export function listSshPorts(
  policy: Policy,
  query: PolicyQuery,
  reported: ReportedPorts | undefined,
): readonly number[] {
  const rulesOn = (port: number) => listMatchingRules(policy, { ...query, port });
  const listed = listUserRules(policy, query).flatMap((rule) =>
    rule.targets
      .filter(({ node }) => matchesTargetHost(rule, node, query))
      .flatMap(({ ports = [] }) => ports.filter((spec) => typeof spec === 'number')),
  );
  const others = [...new Set(reported?.ports ?? listed)]
    .filter((port) => port !== SSH_PORT && !isUdp(port))
    .filter((port) => port % 100 === SSH_PORT || reported?.sshPorts.includes(port) === true)
    .filter((port) => rulesOn(port).some(({ logins }) => logins !== undefined));
  const hasPort22 = reported?.ports.includes(SSH_PORT) ?? rulesOn(SSH_PORT).length > 0;
  return hasPort22 ? [SSH_PORT, ...others] : others;
}
