import { requestDefaultSshLogins } from '@xylem/api';
import { errorMessage } from '@xylem/base';
import { hasIdentity } from '@xylem/pki';
import type { ClientConfig } from '@xylem/client/profiles/config';
import { DEFAULT_PROFILE, listProfiles, profileAt } from '@xylem/client/profiles/profiles';
import { proxyTo } from '@xylem/client/cluster/root-proxy-client';
import { indexHosts } from '@xylem/client/cluster/node-selection';
import type { LabelledNode } from '@xylem/client/cluster/node-selection';
import { formatJsonOutput } from '@xylem/client/terminal/json';
import { isSshConfigInstalled } from '../openssh/installation.ts';

const SSH_PORT = 22;

export interface AnsibleInventory {
  /** The inventory in Ansible's YAML format. It is written as JSON, so that values such as `no` stay strings. */
  readonly text: string;
  /** Lines for standard error. */
  readonly warnings: readonly string[];
}

interface InventoryOptions {
  readonly profile?: string | undefined;
  /** The DNS suffix by which Ansible addresses the hosts. */
  readonly suffix?: string | undefined;
  /** Maps each host to the account to log in as. An empty string means that the policy grants no account. */
  readonly accounts?: ReadonlyMap<string, string>;
}

/** Calls `formatAnsibleInventory` with the current profile and the user's default account on each host. */
export async function fetchAnsibleInventory(
  { identityDir }: ClientConfig,
  nodes: readonly LabelledNode[],
): Promise<AnsibleInventory> {
  const hosts = [...indexHosts(nodes, SSH_PORT).keys()];
  const problems: string[] = [];
  let logins: readonly string[] = [];
  try {
    const targets = hosts.map((host) => `${host}:${SSH_PORT}`);
    // Set ansible_user only after `xylem ssh-config --install`. It overrides -u, remote_user and group variables, on
    // which other setups may rely.
    if (isSshConfigInstalled() && hasIdentity(identityDir))
      logins = await requestDefaultSshLogins(identityDir, targets, proxyTo);
  } catch (error) {
    problems.push(`warning: ansible_user is omitted, so ssh chooses the account: ${errorMessage(error)}\n`);
  }
  const profile = profileAt(identityDir);
  // If there is a single deployment and no installed configuration, keep short names, because the ssh_config entries of
  // earlier releases match only short names.
  const needsFullNames = isSshConfigInstalled() || listProfiles().some(({ name }) => name !== DEFAULT_PROFILE);
  const { text, warnings } = formatAnsibleInventory(nodes, {
    profile: profile?.name,
    suffix: needsFullNames ? profile?.suffix : undefined,
    accounts: new Map(hosts.map((host, index) => [host, logins[index] ?? ''])),
  });
  return { text, warnings: [...warnings, ...problems] };
}

/**
 * Builds an inventory of the nodes that offer SSH, with a group for each site and each trusted label. Self-reported
 * labels form no groups, because a machine could otherwise join a group and receive that group's secrets.
 */
export function formatAnsibleInventory(
  nodes: readonly LabelledNode[],
  options: InventoryOptions = {},
): AnsibleInventory {
  const hosts = indexHosts(nodes, SSH_PORT);
  const groups = new Map<string, { readonly sources: Set<string>; readonly members: string[] }>();
  const addMember = (source: string, host: string): void => {
    // Ansible allows only letters, digits and underscores in group names.
    const name = source.replaceAll(/[^a-z0-9]/g, '_');
    const group = groups.getOrInsertComputed(name, () => ({ sources: new Set(), members: [] }));
    group.sources.add(source);
    group.members.push(host);
  };
  for (const [host, { leaf, labels, offline }] of hosts) {
    addMember(`site ${leaf}`, host);
    addMember(offline === undefined ? 'online' : 'offline', host);
    for (const [key, value] of Object.entries(labels)) addMember(`label ${key}=${value}`, host);
  }
  const sorted = [...groups].toSorted(([a], [b]) => (a < b ? -1 : 1));
  const children = sorted
    .filter(([, { sources }]) => sources.size === 1)
    .map(([name, { members }]) => [name, { hosts: Object.fromEntries(members.map((host) => [host, {}])) }] as const);
  const variables = [...hosts].map(([host, node]) => [host, listHostVariables(node, options)] as const);
  const warnings = sorted
    .filter(([, { sources }]) => sources.size > 1)
    .map(
      ([name, { sources }]) =>
        `warning: group ${name} is omitted, because it would mix ${[...sources].join(' and ')}\n`,
    );
  const skipped = nodes.filter(({ ports }) => !ports.includes(SSH_PORT)).length;
  if (skipped > 0)
    warnings.push(`xylem: skipping ${skipped} matching ${skipped === 1 ? 'node' : 'nodes'} without port ${SSH_PORT}\n`);
  const all = { hosts: Object.fromEntries(variables), children: Object.fromEntries(children) };
  return { text: formatJsonOutput({ all }), warnings };
}

function listHostVariables(
  { leaf, name, labels, reportedLabels }: LabelledNode,
  { profile, suffix, accounts }: InventoryOptions,
): object {
  const account = accounts?.get(`${name}.${leaf}`) ?? '';
  return {
    ...(suffix !== undefined && { ansible_host: `${name}.${leaf}.${suffix}` }),
    // Omit an account name with a brace, which Ansible would evaluate as a template.
    ...(/^[^{]+$/.test(account) && { ansible_user: account }),
    ...(profile !== undefined && { xylem_profile: profile }),
    xylem_site: leaf,
    xylem_node: name,
    xylem_labels: labels,
    xylem_reported_labels: reportedLabels,
  };
}
