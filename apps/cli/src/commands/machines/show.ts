/** `xylem machines show`. */
import { escapeUnprintable, formatPort } from '@xylem/base';
import { emptySiteLabels, formatLabels } from '@xylem/policy/labels';
import { describeIdleTraffic, describeTunnelState, formatApproximateDuration, formatColumns } from '@xylem/status';
import { AccessService } from '@xylem/wire/access';
import type { access } from '@xylem/wire/access';
import type { admin } from '@xylem/wire/admin';
import type { Command } from 'commander';
import { withRegistry } from '@xylem/client/admin/admin-client';
import { withRootProxy } from '@xylem/client/cluster/root-proxy-client';
import { CommandError, STATUS } from '@xylem/client/terminal/exit';
import { formatJsonOutput } from '@xylem/client/terminal/json';
import type { JsonFlag } from '@xylem/client/terminal/json';
import { markPartial } from '@xylem/client/terminal/partial';
import type { Terminal } from '@xylem/client/terminal/terminal';
import { adminFlags } from '@xylem/client/options/common';
import { fetchAgents, fetchIdentities, fetchDevices } from '../../shared/admin/admin-lists.ts';
import { fetchSiteLabels } from '../../shared/admin/site-labels.ts';
import { askRootProxy, describeMachineState, machineJson } from './ls.ts';
import type { Machine } from './ls.ts';
import { findMachine, identityOf, parseMachineName, unknownMachineError } from './names.ts';
import type { MachineName } from './names.ts';
import { formatTable } from '../../shared/output/table.ts';
import { formatAgentName } from './selection.ts';
import { createRolloutClient, describeUpgrades, summarizeUpgrades } from './upgrade.ts';
import { deviceJson, expandDeviceIdPrefix, formatDeviceTable } from './approve.ts';

interface MachineDetails extends Machine {
  readonly identity: admin.IdentityRecord | undefined;
  /** Set if the machine joined with a fleet token. */
  readonly device: admin.Device | undefined;
  /** Undefined if no root proxy answered. */
  readonly live: access.GetMachineResponse | undefined;
}

const MIN_ID_PREFIX = 4;

function latestReport({ live }: MachineDetails): access.MachineReport | undefined {
  return live?.reports.filter(({ seenAtMs }) => seenAtMs > 0n).toSorted((a, b) => Number(b.seenAtMs - a.seenAtMs))[0];
}

function listTunnels({ live }: MachineDetails): readonly (access.MachineTunnel & { readonly proxy: string })[] {
  return (live?.reports ?? []).flatMap(({ proxy, tunnels }) => tunnels.map((tunnel) => ({ ...tunnel, proxy })));
}

function detailsJson(details: MachineDetails): object {
  const { known, identity, device, connected, live } = details;
  const report = latestReport(details);
  const { obstacle, lastUpgrade } = summarizeUpgrades(connected);
  return {
    ...machineJson(details),
    host: report?.host ?? null,
    source: report?.source ?? null,
    installation: known.installation ?? null,
    upgrades: connected === undefined ? null : { obstacle, lastUpgrade },
    identity: identityOf(known),
    certificateNotAfter: identity === undefined ? null : new Date(Number(identity.notAfterMs)).toISOString(),
    unattendedReturn: identity?.unattendedReturn === true,
    device: device === undefined ? null : deviceJson(device),
    networks: live?.machine?.networks?.entries ?? [],
    tunnels: listTunnels(details).map(({ proxy, state, via, ageMs, openConnections, roundTripMs, ...idle }) => ({
      proxy,
      state,
      via: via || null,
      ageMs: Number(ageMs),
      openConnections,
      roundTripMs: roundTripMs ?? null,
      metered: idle.metered ?? false,
      keepaliveMs: idle.keepaliveMs ?? null,
      idleBytesPerMonth: idle.idleBytesPerMonth === undefined ? null : Number(idle.idleBytesPerMonth),
    })),
  };
}

function describeCertificate({ notAfterMs }: admin.IdentityRecord): string {
  const leftMs = Number(notAfterMs) - Date.now();
  const duration = formatApproximateDuration(Math.abs(leftMs));
  return leftMs < 0 ? `expired ${duration} ago` : `expires in ${duration}`;
}

function detailsText(details: MachineDetails): string {
  const { known, site, identity, device, connected, live } = details;
  const report = latestReport(details);
  const reason = connected === undefined && known.detail !== '' ? ` (${known.detail})` : '';
  const version = connected?.version ?? known.version;
  const { installation } = known;
  const optIn = installation && (installation.acceptsUpgrades ? 'enabled' : 'not enabled');
  const facts = [
    ['machine', formatAgentName(known)],
    ['state', `${describeMachineState(details)}${reason}`],
    ['labels', formatLabels(site.labels).join(',')],
    ['version', version],
    ['installed version', installation?.installedVersion === version ? '' : installation?.installedVersion],
    ['remote upgrades', connected ? describeUpgrades(summarizeUpgrades(connected)) : optIn],
    ['host', report?.host && [report.host.name, report.host.os, ...report.host.addresses].filter(Boolean).join(', ')],
    ['connects from', report?.source],
    [
      'idle traffic',
      describeIdleTraffic(listTunnels(details))
        .join('; ')
        .replace(/\b[A-Z](?=[a-z])/g, (initial) => initial.toLowerCase()),
    ],
    ['identity', identityOf(known)],
    ['certificate', identity && describeCertificate(identity)],
    ['unattended return', identity?.unattendedReturn === true ? 'allowed' : ''],
    ['device', device && `${device.id}, joined with token ${device.token}`],
  ].flatMap(([name = '', value]) => (value ? [[`${name}:`, escapeUnprintable(value)]] : []));
  const nodes = known.nodes.map(({ name, ports, restriction }) => [
    `${name}.${known.leaf}${restriction === undefined ? '' : ` (${restriction})`}`,
    ports.map(formatPort).join(' '),
    formatLabels(site.nodes.get(name) ?? {}).join(','),
  ]);
  const networks = (live?.machine?.networks?.entries ?? []).map(({ pattern, ports }) => [pattern, ports.join(' ')]);
  const tunnels = listTunnels(details).map(({ proxy, state, via, ageMs, openConnections }) => [
    proxy,
    describeTunnelState(state) + (via === '' ? '' : `, through ${via}`),
    formatApproximateDuration(Number(ageMs)),
    String(openConnections),
  ]);
  const tables = [
    [['NODE', 'PORTS', 'LABELS'], ...nodes],
    [['NETWORK', 'PORTS'], ...networks],
    [['ROOT PROXY', 'TUNNEL', 'AGE', 'CONNECTIONS'], ...tunnels],
  ];
  return [`${formatColumns(facts).join('\n')}\n`, ...tables.filter(({ length }) => length > 1).map(formatTable)].join(
    '\n',
  );
}

/** Returns the device whose ID starts with the name, if there is one. */
function findDevice(devices: readonly admin.Device[], { leaf: prefix, agent }: MachineName): admin.Device | undefined {
  const ids = devices.map(({ id }) => id);
  if (agent !== undefined || prefix.length < MIN_ID_PREFIX || !ids.some((id) => id.startsWith(prefix)))
    return undefined;
  return devices[ids.indexOf(expandDeviceIdPrefix(prefix, ids))];
}

export async function showMachine(text: string, command: Command, terminal: Terminal): Promise<void> {
  const name = parseMachineName(text);
  const flags = adminFlags(command);
  const isJson = command.opts<JsonFlag>().json === true;
  const [agents, labels, identities, devices] = await withRegistry(flags, async (registry) => {
    const own = await fetchAgents(registry, name.leaf);
    // A name that is not a site may be a device's ID or a typo, for which the whole fleet is searched.
    const site = own.some(({ leaf }) => leaf === name.leaf) ? name.leaf : undefined;
    return Promise.all([
      own.length > 0 ? own : fetchAgents(registry),
      fetchSiteLabels(registry, site),
      fetchIdentities(registry, site),
      fetchDevices(registry, false, site),
    ]);
  });
  const named = findMachine(agents, name);
  const byId = named === undefined ? findDevice(devices, name) : undefined;
  const known = byId?.state === 'joined' ? findMachine(agents, byId) : named;
  if (known === undefined && byId !== undefined)
    return terminal.out(
      isJson ? formatJsonOutput({ state: byId.state, device: deviceJson(byId) }) : formatDeviceTable([byId]),
    );
  const identity = identities.find((each) => each.identity === identityOf(known ?? name));
  if (known === undefined && identity?.state === 'revoked') {
    const problem = `machine ${name.leaf}/${name.agent} is revoked (${escapeUnprintable(identity.detail)})`;
    const remedy = `to let it join again: xylem tokens add --site ${name.leaf} --name ${name.agent}`;
    throw new CommandError(STATUS.noHost, `${problem}; ${remedy}`);
  }
  if (known === undefined) throw unknownMachineError(agents, name);
  const { leaf, agent } = known;
  const [connected, live] =
    (await askRootProxy(flags, 'the version, host and tunnels', terminal, (fleet) =>
      Promise.all([
        createRolloutClient(fleet).describe([formatAgentName(known)]),
        withRootProxy(fleet.root, (root) =>
          root.unary(AccessService.getMachine, { leaf, agent }, fleet.root.timeoutMs),
        ),
      ]),
    )) ?? [];
  if (live === undefined) markPartial();
  const details = {
    known,
    site: labels.get(leaf) ?? emptySiteLabels(leaf),
    connected: connected?.get(formatAgentName(known)),
    isLive: connected !== undefined,
    identity,
    device: devices.findLast((each) => each.state === 'joined' && each.leaf === leaf && each.agent === agent),
    live,
  };
  terminal.out(isJson ? formatJsonOutput(detailsJson(details)) : detailsText(details));
}
