import { isIP } from 'node:net';
import { quote, toPrintableAscii, isName, isPort, MAX_NODES_PER_AGENT, MAX_PORTS_PER_NODE } from '@xylem/base';
import type { AgentId, InstanceNonce, LeafId, TunnelId } from '@xylem/base';
import { LabelError, formatLabels, parseLabels, encodeReportedLabels, listReportedLabels } from '@xylem/policy/labels';
import type { Identity } from '@xylem/pki';
import { CAPABILITIES, KUBERNETES_NODE } from '@xylem/policy';
import type { NetworkPorts } from '@xylem/policy';
import { carry } from '@xylem/wire';
import { MAX_SESSION_EXAMPLES } from '@xylem/wire/upgrade';
import type { tunnel as wire } from '@xylem/wire';
import { parseOfferedNetworks } from './offered-networks.ts';

/** Range of tunnel protocol versions that this build supports. */
const PROTOCOL = { lowest: 2, highest: 2 } as const;

/** Size limits for the fields of a hello, all far above normal use. */
const MAX_TEXT = 128;
const MAX_UPGRADE_DETAIL = 300;
const MAX_TRACEPARENT = 64;
const MAX_ADDRESSES = 8;
const MAX_AHEAD_MS = 1e13;
const TOKEN = /^[A-Za-z0-9._-]{1,64}$/;

/** A validated hello that matches the agent's certificate. */
export interface AcceptedHello {
  readonly version: number;
  readonly leaf: LeafId;
  readonly agent: AgentId;
  readonly nonce: InstanceNonce;
  readonly tunnel: TunnelId;
  readonly replaces: TunnelId | undefined;
  readonly nodes: readonly wire.Node[];
  /** Absent if the agent offers no networks. */
  readonly networks?: readonly NetworkPorts[];
  /** Forwarded to the registry, which validates it. Absent for older agents. */
  readonly addresses?: wire.AddressReport | undefined;
  /** The root cluster addresses that the agent uses. Forwarded to the registry unvalidated. Absent for older agents. */
  readonly root?: wire.RootAddressReport | undefined;
  /** Set if the agent left its nodes out of the hello. Cleared when an offer message delivers them. */
  readonly isOfferDeferred?: boolean;
  readonly software: string;
  /** Undefined for older agents. */
  readonly host: wire.HostInfo | undefined;
  /** Absent for older agents. */
  readonly upgrade?: wire.UpgradeStatus;
  /** Absent for older agents. */
  readonly capabilities?: wire.Capabilities;
  /** Set if the agent's traffic is charged by volume. */
  readonly metered?: true;
  /** Set if the agent sends heartbeats on the lanes that it is not reading. */
  readonly reportsPausedLanes?: true;
  readonly traceparent: string;
  /** How far the agent's clock is ahead of ours. */
  readonly clockAheadMs: number;
}

export interface HelloRejection {
  readonly reason: carry.Reason;
  /** One-line message in which text from the agent is quoted. */
  readonly detail: string;
}

export type HelloCheck =
  | { readonly ok: true; readonly hello: AcceptedHello }
  | { readonly ok: false; readonly refusal: HelloRejection };

/**
 * Validates a hello against the verified certificate. A hello that names a different leaf cluster or agent is
 * rejected, so an agent cannot impersonate another.
 *
 * @param self This root proxy's ID, used to detect a connection that was meant for another root proxy.
 */
export function checkAgentHello(
  hello: wire.AgentHello,
  identity: Extract<Identity, { kind: 'agent' | 'share' }>,
  self: string,
): HelloCheck {
  const version = Math.min(hello.maxVersion, PROTOCOL.highest);
  if (version < hello.minVersion || version < PROTOCOL.lowest) {
    const detail = `no common protocol version: the agent supports ${hello.minVersion} to ${hello.maxVersion}, but this root proxy supports ${PROTOCOL.lowest} to ${PROTOCOL.highest}`;
    return refuse(carry.Reason.REASON_VERSION, detail);
  }
  if (hello.leaf !== identity.leaf || hello.agent !== identity.agent) {
    const claimed = `${quote(hello.leaf)}/${quote(hello.agent)}`;
    return refuse(
      carry.Reason.REASON_DENIED,
      `identity mismatch: the certificate is for agent ${identity.leaf}/${identity.agent}, but the hello message names ${claimed}`,
    );
  }
  const problem = malformed(hello, self);
  if (problem !== undefined) return refuse(carry.Reason.REASON_PROTOCOL_ERROR, problem);
  const nodes = parseOfferedNodes(hello.nodes);
  if (typeof nodes === 'string') return refuse(carry.Reason.REASON_PROTOCOL_ERROR, nodes);
  const networks = parseOfferedNetworks(hello.networks);
  if (typeof networks === 'string') return refuse(carry.Reason.REASON_PROTOCOL_ERROR, networks);
  return { ok: true, hello: { ...accepted(hello, version, nodes), ...(networks.length > 0 && { networks }) } };
}

function malformed(hello: wire.AgentHello, self: string): string | undefined {
  if (!isName(hello.leaf) || !isName(hello.agent)) return 'leaf and agent must be DNS labels';
  if (!TOKEN.test(hello.instanceNonce))
    return 'instance_nonce must be 1 to 64 letters, digits, dots, underscores or hyphens';
  if (!TOKEN.test(hello.tunnelId)) return 'tunnel_id must be 1 to 64 letters, digits, dots, underscores or hyphens';
  if (hello.replacesTunnelId !== '' && !TOKEN.test(hello.replacesTunnelId))
    return 'replaces_tunnel_id is not a valid tunnel ID';
  if (hello.replacesTunnelId === hello.tunnelId) return 'a tunnel cannot replace itself';
  if (hello.wantedProxy !== '' && hello.wantedProxy !== self)
    return `${quote(hello.wantedProxy)} was requested, but this is root proxy ${self}`;
  return undefined;
}

/** Returns the nodes that an agent offers, or a one-line error message if they are invalid. */
export function parseOfferedNodes(nodes: readonly wire.Node[]): readonly wire.Node[] | string {
  try {
    return (
      malformedNodes(nodes) ??
      nodes.map(({ name, ports, machine, sshPorts, databaseProtocol, isCluster = false, ...rest }) => ({
        name,
        ports,
        machine: TOKEN.test(machine) ? machine : '',
        ...(sshPorts && { sshPorts: { ports: ports.filter((port) => sshPorts.ports.includes(port)) } }),
        ...(name === KUBERNETES_NODE && { isCluster }),
        ...(databaseProtocol !== undefined && { databaseProtocol }),
        ...(rest.hasUnconfirmedRevocation === true && { hasUnconfirmedRevocation: true }),
        ...(isName(rest.restriction ?? '') && { restriction: rest.restriction }),
        ...(new Date(rest.openUntilMs ?? 0).getTime() > 0 && { openUntilMs: rest.openUntilMs }),
        ...encodeReportedLabels(formatLabels(parseLabels(listReportedLabels(rest)))),
      }))
    );
  } catch (error) {
    if (error instanceof LabelError) return error.message;
    throw error;
  }
}

function malformedNodes(nodes: readonly wire.Node[]): string | undefined {
  if (nodes.length > MAX_NODES_PER_AGENT)
    return `${nodes.length} nodes are offered, but the limit is ${MAX_NODES_PER_AGENT}`;
  const names = new Set<string>();
  for (const { name, ports, databaseProtocol } of nodes) {
    if (!isName(name)) return `${quote(name)} is not a valid node name: use 1 to 63 characters from a-z, 0-9 and "-"`;
    if (names.has(name)) return `node ${name} is offered twice`;
    names.add(name);
    if (ports.length === 0 || ports.length > MAX_PORTS_PER_NODE)
      return `node ${name} offers ${ports.length} ports; it must offer 1 to ${MAX_PORTS_PER_NODE}`;
    if (databaseProtocol !== undefined && !isName(databaseProtocol))
      return `node ${name} has invalid database protocol ${quote(databaseProtocol)}`;
    const stray = ports.find((port) => !isPort(port));
    if (stray !== undefined) return `node ${name} offers invalid port ${stray}`;
  }
  return undefined;
}

function accepted(hello: wire.AgentHello, version: number, nodes: readonly wire.Node[]): AcceptedHello {
  return {
    version,
    leaf: hello.leaf as LeafId,
    agent: hello.agent as AgentId,
    nonce: hello.instanceNonce as InstanceNonce,
    tunnel: tunnelName(hello, hello.tunnelId),
    replaces: hello.replacesTunnelId === '' ? undefined : tunnelName(hello, hello.replacesTunnelId),
    nodes,
    ...(hello.addresses && { addresses: hello.addresses }),
    ...(hello.root && { root: hello.root }),
    ...(hello.isOfferDeferred === true && { isOfferDeferred: true }),
    software: toPrintableAscii(hello.software, MAX_TEXT),
    host: hello.host && sanitizeHost(hello.host),
    ...(hello.upgrade && { upgrade: sanitizeUpgradeStatus(hello.upgrade) }),
    ...(hello.capabilities && {
      capabilities: { names: CAPABILITIES.filter((name) => hello.capabilities?.names.includes(name)) },
    }),
    ...(hello.metered === true && { metered: true }),
    ...(hello.reportsPausedLanes === true && { reportsPausedLanes: true }),
    traceparent: hello.traceparent.length > MAX_TRACEPARENT ? '' : hello.traceparent,
    clockAheadMs: hello.clockMs === 0n ? 0 : Math.min(Number(hello.clockMs) - Date.now(), MAX_AHEAD_MS),
  };
}

/** Bounds and escapes an agent's upgrade status, because it is shown to administrators. */
export function sanitizeUpgradeStatus(status: wire.UpgradeStatus): wire.UpgradeStatus {
  const token = (text: string): string => (TOKEN.test(text) ? text : '');
  const { sessions, installedVersion } = status;
  const examples = (sessions?.examples ?? []).slice(0, MAX_SESSION_EXAMPLES).map((text) => toPrintableAscii(text, 100));
  return {
    obstacle: toPrintableAscii(status.obstacle, MAX_UPGRADE_DETAIL),
    platform: token(status.platform),
    nonce: token(status.nonce),
    orderNonce: token(status.orderNonce),
    phase: token(status.phase),
    detail: toPrintableAscii(status.detail, MAX_UPGRADE_DETAIL),
    ...(installedVersion && { installedVersion: toPrintableAscii(installedVersion, MAX_TEXT) }),
    ...(sessions && { sessions: { count: sessions.count, deadlineMs: sessions.deadlineMs, examples } }),
  };
}

function sanitizeHost({ name, os, addresses }: wire.HostInfo): wire.HostInfo {
  // Replace only unprintable characters, because host and OS names may contain non-ASCII text.
  const toPrintable = (text: string): string => text.slice(0, MAX_TEXT).replaceAll(/[\p{C}\p{Zl}\p{Zp}]/gu, '?');
  return {
    name: toPrintable(name),
    os: toPrintable(os),
    addresses: addresses.slice(0, MAX_ADDRESSES).filter((address) => address.length <= MAX_TEXT && isIP(address) !== 0),
  };
}

/** Qualifies a tunnel ID, which is unique only within one agent instance, so that it is unique across all agents. */
function tunnelName(hello: wire.AgentHello, tunnelId: string): TunnelId {
  return `${hello.leaf}/${hello.agent}/${hello.instanceNonce}/${tunnelId}` as TunnelId;
}

function refuse(reason: carry.Reason, detail: string): HelloCheck {
  return { ok: false, refusal: { reason, detail } };
}
