/** What `xylem server` checks before it changes its address or closes a port, and what it reports afterwards. */
import { lookup } from 'node:dns/promises';
import { existsSync } from 'node:fs';
import { errorMessage } from '@xylem/base';
import { withRegistry } from '@xylem/client/admin/admin-client';
import type { Registry } from '@xylem/client/admin/admin-client';
import { CommandError, STATUS } from '@xylem/client/terminal/exit';
import { parseHostPort } from '@xylem/net';
import { AdminService } from '@xylem/wire/admin';
import {
  fetchAddressUsage,
  findDependents,
  findUnserved,
  portOf,
  refuseIfNeeded,
} from '../../shared/admin/address-usage.ts';
import { fetchIssuerUsers, refuseIfIssuer } from '../../shared/admin/issuer-usage.ts';
import { readPort } from '../../shared/server-files/files.ts';
import type { ServerAddresses, ServerFiles } from '../../shared/server-files/files.ts';
import { describeUnserved, formatServerCommand } from '../../shared/server-files/ports.ts';
import { loadServer, serverAdminFlags } from '../../shared/server-files/settings.ts';
import type { ServerSettings } from '../../shared/server-files/settings.ts';

export interface ServerMove {
  readonly previousRoot?: string | undefined;
  readonly closedPorts: readonly number[];
}

/** Rejects with a CommandError if a machine or an app may need a port that the flags close. Call it before applying the flags. */
export async function planMove(files: ServerFiles, flags: ServerAddresses, force = false): Promise<ServerMove> {
  const closedPorts = (flags.closePort ?? []).map((text) => readPort(text, '--close-port'));
  const outcome = existsSync(files.registry) ? loadServer(files) : undefined;
  if (outcome?.kind !== 'loaded') return { closedPorts };
  const { registry, proxy } = outcome.config;
  const internal = [
    registry.listen,
    registry.enrol.listen,
    registry.ops.listen,
    proxy.peer.listen,
    proxy.ops.listen,
  ].map(portOf);
  const taken = flags.keepPort?.find((text) => internal.includes(readPort(text, '--keep-port')));
  if (taken !== undefined)
    throw new CommandError(
      STATUS.usage,
      `cannot keep port ${taken}, which the server uses internally; see: xylem addresses ls`,
    );
  // Check the main port only if it may change. Otherwise, `applyEarlierPorts` refuses to close it anyway.
  const mayMove = (flags.port ?? flags.address) !== undefined;
  const open = [...(mayMove ? [proxy.listen] : []), ...proxy.extraListen].map(portOf);
  for (const port of force ? [] : closedPorts.filter((each) => open.includes(each))) {
    const [usage, apps] = await withRegistry(serverAdminFlags(registry, files), (running) =>
      Promise.all([fetchAddressUsage(running), fetchIssuerUsers(running)]),
    ).catch((cause: unknown) => {
      const problem = `cannot find out which machines need port ${port} (${errorMessage(cause)})`;
      const remedy = 'check with xylem addresses ls while the server runs, and add --force';
      throw new CommandError(STATUS.unavailable, `${problem}; ${remedy}`, { cause });
    });
    const inUse = usage.agents.map(({ root }) => root?.inUse ?? '');
    const closed = [...new Set([`[::]:${port}`, ...usage.earlier, ...inUse])].filter((each) => portOf(each) === port);
    const dependents = new Set(closed.flatMap((each) => findDependents(usage, each)));
    refuseIfNeeded(
      `port ${port}`,
      usage.agents.filter((agent) => dependents.has(agent)),
      usage,
    );
    const needy = apps.filter(({ address }) => portOf(address) === port);
    refuseIfIssuer(`port ${port}`, needy);
  }
  return { previousRoot: registry.root, closedPorts };
}

/** Updates the announced addresses of the running server, and returns lines for the operator. */
export async function finishMove(
  { channel, deadlineMs }: Registry,
  { previousRoot, closedPorts }: ServerMove,
  settings: ServerSettings,
  directory: string,
): Promise<readonly string[]> {
  const hasMoved = previousRoot !== undefined && previousRoot !== settings.registry.root;
  // Record the previous address. A registry does this itself, except when the move coincides with an upgrade from an
  // older release.
  if (hasMoved) await channel.unary(AdminService.addAddress, { address: previousRoot, isEarlier: true }, deadlineMs);
  for (const port of closedPorts) {
    const { earlier } = await channel.unary(AdminService.getAddresses, {}, deadlineMs);
    for (const address of earlier.filter((each) => portOf(each) === port))
      await channel.unary(AdminService.removeAddress, { address }, deadlineMs);
  }
  const kept = settings.proxy.extraListen.map((address) => `${portOf(address)}`);
  return [
    ...(hasMoved ? await checkResolution(settings) : []),
    ...(hasMoved ? await checkAnnouncedPorts({ channel, deadlineMs }, settings, directory) : []),
    ...(hasMoved ? describeMove(previousRoot, settings) : []),
    ...(hasMoved ? await describeIssuers({ channel, deadlineMs }, settings) : []),
    ...kept.map(
      (port) => `port ${port} stays open until you run: ${formatServerCommand(directory, '--close-port', port)}`,
    ),
  ];
}

/**
 * Warns if the new host name does not resolve. This is not an error, because it may resolve on other machines or later.
 */
function checkResolution({ registry: { root = '' } }: ServerSettings): Promise<readonly string[]> {
  const host = parseHostPort(root)?.host ?? root;
  return lookup(host).then(
    () => [],
    () => [`warning: ${host} does not resolve on this server; check its DNS record, or correct --address`],
  );
}

async function checkAnnouncedPorts(
  registry: Registry,
  { proxy }: ServerSettings,
  directory: string,
): Promise<readonly string[]> {
  if (proxy.http.listen !== undefined) return [];
  const unserved = findUnserved(await fetchAddressUsage(registry), [proxy.listen, ...proxy.extraListen].map(portOf));
  return unserved.map((address) => `warning: ${describeUnserved(address, directory)}`);
}

async function describeIssuers(registry: Registry, settings: ServerSettings): Promise<readonly string[]> {
  const { root = '' } = settings.registry;
  const apps = (await fetchIssuerUsers(registry)).filter(({ address }) => address !== root.toLowerCase());
  return [...Map.groupBy(apps, ({ issuer }) => issuer)].map(([issuer, users]) => {
    const hosts = users.map(({ host }) => host).join(', ');
    return `the OpenID issuer of ${hosts} remains ${issuer}; keep that address working, with a certificate that apps trust`;
  });
}

function describeMove(previous: string, { registry: { root = '', oidc, acme } }: ServerSettings): readonly string[] {
  const [from, to] = [previous, root].map((address) => parseHostPort(address)?.host);
  const withAddress = [
    'join tokens, invitation links, bookmarks, the SCIM URL and commands with --root have the old address',
    ...(portOf(previous) === portOf(root)
      ? []
      : ['share links and the URLs of webhooks and web apps have the old port']),
    ...(oidc === undefined ? [] : [`the single sign-on provider must allow redirects to https://${root}`]),
  ];
  const withName = [
    `passkeys work only for ${from}, so their users must register them again`,
    `existing workload rules keep the audience ${from}, and deployment.yaml may name the deployment after it`,
    acme === undefined
      ? `a certificate in web.cert must cover ${to}`
      : `the ACME certificate keeps ${from} only while an app's OpenID issuer needs it`,
  ];
  return [
    `machines and logins switch from ${previous} to the new address automatically; to see which machines have not: xylem addresses ls`,
    'the following are not updated automatically:',
    ...[...withAddress, ...(from === to ? [] : withName)].map((line) => `  ${line}`),
  ];
}
