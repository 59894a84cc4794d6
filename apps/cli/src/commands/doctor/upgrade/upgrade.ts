/** `xylem doctor --upgrade`, which the new executable runs against the server that it is to replace. */
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { escapeUnprintable } from '@xylem/base';
import { withRegistry } from '@xylem/client/admin/admin-client';
import type { AdminFlags, Registry } from '@xylem/client/admin/admin-client';
import { registryConfigFile } from '@xylem/client/admin/admin-route';
import { withRootProxy } from '@xylem/client/cluster/root-proxy-client';
import { isUnimplemented } from '@xylem/client/cluster/status-error';
import { agentConfigFile } from '@xylem/client/host/installations';
import { adminFlags } from '@xylem/client/options/common';
import { CommandError, STATUS } from '@xylem/client/terminal/exit';
import type { Finding } from '@xylem/client/terminal/finding';
import { formatPolicyProblem, readPolicy } from '@xylem/policy';
import { describeConnected } from '@xylem/status/upgrades';
import { AccessService } from '@xylem/wire/access';
import { AdminService, ScimService } from '@xylem/wire/admin';
import type { admin } from '@xylem/wire/admin';
import { UpgradeService } from '@xylem/wire/upgrade';
import type { Command } from 'commander';
import { fetchAgents, fetchUsers } from '../../../shared/admin/admin-lists.ts';
import { fetchIssuerUsers } from '../../../shared/admin/issuer-usage.ts';
import { selectLocalServices } from '../../../shared/host/local-services.ts';
import { resolveAccess } from '../../../shared/admin/fleet-access.ts';
import type { FleetAccess } from '../../../shared/admin/fleet-access.ts';
import { SEARCH_TIMEOUT_MS } from '../deployment.ts';
import { checkDeployment } from './deployment-checks.ts';
import type { AgentFacts, DeploymentFacts } from './deployment-checks.ts';
import { checkAgentFile, checkRegistryFile, checkRootProxyFile } from './file-checks.ts';

const NO_REGISTRY_FILE =
  "the registry's configuration, which was not found on this machine; if it sets backup.dir, it needs backup.passphraseFile too";

/** Rejects with a CommandError if the server does not answer, so that a part never passes for the whole. */
export async function diagnoseUpgrade(command: Command, found: (finding: Finding) => void): Promise<void> {
  const report = (findings: readonly Finding[]): void =>
    findings.forEach((each) => found({ ...each, text: escapeUnprintable(each.text) }));
  const skip = (text: string): void => found({ state: 'warn', what: 'not checked', text });
  const flags = adminFlags(command);
  const local = flags.adminDir === undefined ? selectLocalServices(command) : undefined;
  for (const directory of local?.agents ?? []) report(checkAgentFile(agentConfigFile(directory)));
  for (const file of local?.rootProxies ?? []) report(checkRootProxyFile(file));
  const routes: readonly AdminFlags[] = local?.servers.map(({ adminDir }) => ({ ...flags, adminDir })) ?? [flags];
  if (routes.length === 0) skip('the deployment; run this on the server too, or with the login of an administrator');
  for (const fleet of routes.map(resolveAccess)) {
    const { adminDir } = fleet.admin;
    const registryFile = adminDir === undefined ? '' : registryConfigFile(adminDir);
    const proxyFile = adminDir === undefined ? '' : join(adminDir, '..', 'root-proxy.yaml');
    if (existsSync(registryFile)) report(await checkRegistryFile(registryFile));
    else skip(NO_REGISTRY_FILE);
    if (existsSync(proxyFile)) report(checkRootProxyFile(proxyFile));
    report(checkDeployment(await withRegistry(fleet.admin, (registry) => fetchFacts(registry, fleet))));
  }
}

async function fetchFacts(registry: Registry, fleet: FleetAccess): Promise<DeploymentFacts> {
  const { channel, deadlineMs } = registry;
  const { yaml } = await channel.unary(AdminService.getPolicy, { version: 0n }, deadlineMs);
  const read = readPolicy(yaml || 'rules: []');
  if (!read.ok) {
    const problems = escapeUnprintable(read.problems.map((each) => formatPolicyProblem(each)).join('; '));
    throw new CommandError(STATUS.failed, `this release cannot read the policy: ${problems}; correct it first`);
  }
  const search = { words: [], user: '', enough: 1, afterMs: 0n, beforeMs: 0n };
  const [status, { silent }] = await withRootProxy(fleet.root, (root) =>
    Promise.all([
      root.unary(AccessService.getStatus, {}, fleet.root.timeoutMs),
      root.unary(AccessService.searchAudit, search, SEARCH_TIMEOUT_MS),
    ]),
  );
  if (!status.registryConnected)
    throw new CommandError(STATUS.failed, `root proxy ${status.answeredBy} has no registry; first run: xylem doctor`);
  const users = await fetchUsers(registry);
  const receivers = await channel.unary(AdminService.listReceivers, {}, deadlineMs).catch(ignoreUnimplemented);
  return {
    status,
    agents: await fetchAgentFacts(registry, fleet),
    policy: read.policy,
    users,
    usersWithoutScim: await fetchUsersWithoutScim(registry, users),
    receivers: receivers?.receivers ?? [],
    openIdAppsAfterMove: (await fetchOpenIdAppsAfterMove(registry).catch(ignoreUnimplemented)) ?? [],
    auditGaps: silent,
  };
}

async function fetchAgentFacts(registry: Registry, { root }: FleetAccess): Promise<readonly AgentFacts[]> {
  const known = await fetchAgents(registry);
  const described = await withRootProxy(root, (channel) =>
    describeConnected(known, (request) => channel.unary(UpgradeService.describeAgents, request, root.timeoutMs)),
  );
  const connected = new Map(described.map((each) => [each.agent, each]));
  return known.map((each) => {
    const name = `${each.leaf}/${each.agent}`;
    const live = connected.get(name);
    const stored = { name, version: each.version, ...each.installation };
    if (live === undefined) return stored;
    const { version, status } = live;
    return { ...stored, version, acceptsUpgrades: status?.obstacle === '', platform: status?.platform };
  });
}

async function fetchUsersWithoutScim(
  { channel, deadlineMs }: Registry,
  users: readonly admin.User[],
): Promise<readonly string[]> {
  const external = users.flatMap(({ name, issuer, disabled }) => (issuer === '' || disabled ? [] : name));
  const scim = await channel.unary(ScimService.listScimTokens, {}, deadlineMs).catch(ignoreUnimplemented);
  if (scim === undefined || scim.tokens.length === 0) return external;
  return (await channel.unary(ScimService.getScimStatus, {}, deadlineMs)).unmatchedUsers;
}

async function fetchOpenIdAppsAfterMove(registry: Registry): Promise<readonly string[]> {
  const hosts = (await fetchIssuerUsers(registry)).map(({ host }) => host);
  if (hosts.length === 0) return [];
  const { earlier, retired } = await registry.channel.unary(AdminService.getAddresses, {}, registry.deadlineMs);
  return earlier.length + retired.length > 0 ? hosts : [];
}

/** A server below the support window, or one with an external CA, lacks some calls, and so has nothing to list. */
function ignoreUnimplemented(error: unknown): undefined {
  if (!isUnimplemented(error)) throw error;
}
