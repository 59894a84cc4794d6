import { status } from '@grpc/grpc-js';
import { FrameStream } from '@xylem/connection';
import { parseHostPort } from '@xylem/net';
import { handleDuplex, handleStream, handleUnary, StatusError } from '@xylem/grpc';
import type { MethodBinding } from '@xylem/grpc';
import { RateQuota, upgradeRequiredMessage } from '@xylem/base';
import { RenewalService, TunnelService, isFormat1Open } from '@xylem/wire';
import type { enrolment, tunnel } from '@xylem/wire';
import { AccessService, selectPage } from '@xylem/wire/access';
import type { access } from '@xylem/wire/access';
import { PeerService } from '@xylem/wire/peer';
import { storeAuditEventsMethod } from './agent-events.ts';
import type { AgentEventsDeps } from './agent-events.ts';
import { peerUpgradeServices, publicUpgradeServices } from './agent-upgrades.ts';
import type { AgentUpgradeDeps } from './agent-upgrades.ts';
import type { ClusterAuditSearch } from './audit-search.ts';
import { now } from '@xylem/proxy/clock';
import type { DialRouter } from '../routing/router.ts';
import type { DeploymentOverview } from './overview.ts';
import type { LiveConnections } from './live-connections.ts';
import type { MachineDirectory } from './machines.ts';
import { readOpenRequest, serveDial, identifyDialSigner } from './lane-server.ts';
import type { DialCaller, ValidOpenRequest, DialRejection } from './lane-server.ts';
import { findPathMethod } from './paths.ts';
import { withRequestableNodes } from './requestable-nodes.ts';
import { withListedLabels } from './visible-labels.ts';
import { withVisibleNetworks } from './visible-networks.ts';
import type { TunnelServer } from '../tunnels/tunnel-server.ts';
import type { DialAuthorizer } from '@xylem/proxy/auth/authorizer';
import type { TokenSessions } from '../auth/token-sessions.ts';
import { authorise } from '../auth/roles.ts';
import type { RoleGuard } from '../auth/roles.ts';
import type { RecordingIntake } from '../recordings/intake.ts';
import { peerRecordingServices, publicRecordingServices } from './recordings.ts';
import type { Playback } from '../recordings/open-playback.ts';
import { storeRecordingMethod } from './recording-segments.ts';

/** How long a client may take for its first message. */
const OPEN_TIMEOUT_MS = 10_000;

export interface RpcServiceDeps extends Pick<AgentUpgradeDeps, 'leaves' | 'peers' | 'catalog'> {
  readonly guard: RoleGuard;
  readonly dials: DialRouter;
  readonly tunnelServer: TunnelServer;
  readonly overview: DeploymentOverview;
  readonly machines: MachineDirectory;
  readonly live: LiveConnections;
  readonly trail: ClusterAuditSearch;
  readonly audit: AgentEventsDeps['audit'];
  readonly authorizer: DialAuthorizer;
  /** Forwards a renewal to the current registry. Rejects with a StatusError if there is none. */
  readonly renew: (request: enrolment.RenewRequest) => Promise<enrolment.RenewResponse>;
  readonly sessions: TokenSessions;
  readonly intake: RecordingIntake;
  readonly playback: Playback;
}

/**
 * Renewal rate limit per agent. A certificate needs only one renewal, and each costs a registry several milliseconds.
 */
const RENEWALS_OF_AN_AGENT = { perSecond: 1, burst: 10 } as const;
const MAX_AGENTS = 20_000;

/**
 * Returns the services of the public port: TunnelService and renewal for agents, and AccessService for users. The
 * client certificate determines the role.
 */
export function publicServices(ports: RpcServiceDeps): readonly MethodBinding[] {
  return [
    ...tunnelServices(ports),
    storeRecordingMethod(ports.guard, ports.intake),
    storeAuditEventsMethod(ports),
    ...accessServices(ports),
    findPathMethod(ports),
    ...machineServices(ports),
    ...publicRecordingServices(ports),
    ...publicUpgradeServices(ports),
  ];
}

function tunnelServices({ guard, tunnelServer, renew }: RpcServiceDeps): readonly MethodBinding[] {
  const renewals = new RateQuota(RENEWALS_OF_AN_AGENT, MAX_AGENTS);
  return [
    handleUnary(RenewalService.renew, async ({ body }, { peer }) => {
      const { leaf, agent } = authorise('/xylem.enrolment.v1.RenewalService/Renew', peer, guard);
      if (renewals.take(`${leaf}/${agent}`, now()).kind === 'refused') {
        throw new StatusError(status.RESOURCE_EXHAUSTED, 'renewal rate limit exceeded for this agent; try again later');
      }
      return renew({ body, address: parseHostPort(peer.address)?.host ?? '' });
    }),
    handleUnary(TunnelService.probeIdle, async ({ idleMs }, { peer }) => {
      const { leaf, agent } = authorise('/xylem.tunnel.v1.TunnelService/ProbeIdle', peer, guard);
      return { isComplete: await tunnelServer.probeIdle(peer, `${leaf}/${agent}`, idleMs) };
    }),
    handleStream(TunnelService.attach, async (stream) => {
      const identity = authorise('/xylem.tunnel.v1.TunnelService/Attach', stream.peer, guard);
      await tunnelServer.attach(stream, identity);
    }),
  ];
}

/** Returns PeerService, which other root proxies call. */
export function peerServices(ports: RpcServiceDeps): readonly MethodBinding[] {
  const { guard, overview, machines, live, trail } = ports;
  return [
    ...peerUpgradeServices(ports),
    ...peerRecordingServices(ports),
    handleUnary(PeerService.locate, async (request, { peer }) => {
      authorise('/xylem.peer.v1.PeerService/Locate', peer, guard);
      return Promise.resolve(ports.dials.locate(request));
    }),
    handleUnary(PeerService.describe, async ({ leaf }, { peer }) => {
      authorise('/xylem.peer.v1.PeerService/Describe', peer, guard);
      return Promise.resolve({ status: overview.own(leaf) });
    }),
    handleUnary(PeerService.describeMachine, async (request, { peer }) => {
      authorise('/xylem.peer.v1.PeerService/DescribeMachine', peer, guard);
      return Promise.resolve(machines.own(request));
    }),
    handleUnary(PeerService.listConnections, async ({ user }, { peer }) => {
      authorise('/xylem.peer.v1.PeerService/ListConnections', peer, guard);
      return Promise.resolve(live.own(user));
    }),
    handleUnary(PeerService.endConnection, async (request, { peer }) => {
      authorise('/xylem.peer.v1.PeerService/EndConnection', peer, guard);
      return Promise.resolve({ ended: live.endOwn(request) });
    }),
    handleUnary(PeerService.searchAudit, async (request, { peer }) => {
      authorise('/xylem.peer.v1.PeerService/SearchAudit', peer, guard);
      return trail.own(request);
    }),
  ];
}

/** The number of audit lines to look for when a request names none. */
const DEFAULT_AUDIT_LINES = 100;

function accessServices(ports: RpcServiceDeps): readonly MethodBinding[] {
  const { guard, dials, overview, authorizer, sessions, live, trail } = ports;
  return [
    handleDuplex(AccessService.dial, async (call, peer) => {
      const { user } = authorise('/xylem.access.v1.AccessService/Dial', peer, guard);
      const metadata = (key: string): string => call.metadata.get(key)[0]?.toString() ?? '';
      const requester = new FrameStream(call);
      const first = await requester.next(OPEN_TIMEOUT_MS);
      const open = readOpenRequest(requester, first);
      if (open === undefined) return requester.close();
      if (first?.$case === 'open' && isFormat1Open(first.value)) {
        const detail = upgradeRequiredMessage('client');
        guard.denied({ actor: `user/${user}`, subject: AccessService.dial.path, source: peer.address, detail });
        await serveDial(requester, open, { refused: 'denied', detail }, dials);
        return requester.close();
      }
      open.traceparent ||= metadata('traceparent');
      const token = open.userRequest === undefined ? /^Bearer (.+)$/i.exec(metadata('authorization'))?.[1] : undefined;
      const caller =
        token === undefined
          ? identifyDialSigner(open, user, peer)
          : await dialByToken(open, token, user, peer.address, sessions);
      if (!(await serveDial(requester, open, caller, dials))) requester.close();
    }),
    handleUnary(AccessService.listNodes, async ({ leaf, includeRequestable }, { peer }) => {
      const { user } = authorise('/xylem.access.v1.AccessService/ListNodes', peer, guard);
      const all = await overview.nodes(leaf);
      const listed = withListedLabels(new Visible(authorizer, user).list(all), authorizer.labels);
      return includeRequestable === true ? withRequestableNodes(listed, all, user, authorizer) : listed;
    }),
    handleUnary(AccessService.getStatus, async (_request, { peer }) => {
      const { user } = authorise('/xylem.access.v1.AccessService/GetStatus', peer, guard);
      return new Visible(authorizer, user).status(await overview.status());
    }),
    handleUnary(AccessService.listConnections, async (request, { peer }) => {
      const { user } = authorise('/xylem.access.v1.AccessService/ListConnections', peer, guard);
      const all = await live.list(authorizer.mayAudit(user) ? '' : user);
      if (!request.pageSize) return all;
      const { records, nextPageToken } = selectPage(all.connections, ({ id }) => id, request);
      return { ...all, connections: records, nextPageToken };
    }),
    handleUnary(AccessService.endConnection, async ({ id }, { peer }) => {
      const { user } = authorise('/xylem.access.v1.AccessService/EndConnection', peer, guard);
      await live.end({ id, user, any: authorizer.isAdmin(user) });
      return {};
    }),
    handleUnary(AccessService.searchAudit, async (request, { peer }) => {
      const { user } = authorise('/xylem.access.v1.AccessService/SearchAudit', peer, guard);
      if (authorizer.mayAudit(user)) return trail.search({ ...request, enough: request.enough || DEFAULT_AUDIT_LINES });
      throw new StatusError(status.PERMISSION_DENIED, 'only administrators and auditors can read the audit log', {
        reason: 'role',
      });
    }),
  ];
}

function machineServices({ guard, machines }: RpcServiceDeps): readonly MethodBinding[] {
  return [
    handleUnary(AccessService.listMachines, async (request, { peer }) => {
      const { user } = authorise('/xylem.access.v1.AccessService/ListMachines', peer, guard);
      return machines.list(user, request);
    }),
    handleUnary(AccessService.getMachine, async (request, { peer }) => {
      const { user } = authorise('/xylem.access.v1.AccessService/GetMachine', peer, guard);
      return machines.get(user, request);
    }),
    handleUnary(AccessService.checkMachineAccess, async (request, { peer }) => {
      const { user } = authorise('/xylem.access.v1.AccessService/CheckMachineAccess', peer, guard);
      return machines.checkAccess(user, request);
    }),
  ];
}

/** Authenticates an unsigned dial with an access token, which must belong to the user of the connection. */
async function dialByToken(
  open: ValidOpenRequest,
  token: string,
  user: string,
  source: string,
  sessions: TokenSessions,
): Promise<DialCaller | DialRejection> {
  const entered = await sessions.enter(token);
  if (entered.kind === 'refused')
    return { refused: entered.cause === 'token' ? 'denied' : 'overloaded', detail: entered.detail };
  if (entered.user !== user) return { refused: 'denied', detail: `the access token belongs to user ${entered.user}` };
  const { login, tokenRoot, ask, reauthorize } = entered;
  return { hops: 0, path: 'client', user, source, login, tokenRoot, userRequest: ask(open.target), reauthorize };
}

type Nodes = readonly tunnel.Node[];

/** Filters status responses to the nodes and ports that a user may dial. Administrators see everything. */
class Visible {
  readonly #authorizer: DialAuthorizer;
  readonly #user: string;
  readonly #all: boolean;

  constructor(authorizer: DialAuthorizer, user: string) {
    this.#authorizer = authorizer;
    this.#user = user;
    this.#all = authorizer.mayAudit(user);
  }

  list(list: access.ListNodesResponse): access.ListNodesResponse {
    return { ...list, leaves: this.#visible(list.leaves), absent: this.#visible(list.absent) };
  }

  /** Omits the tunnels of leaf clusters in which the user may dial nothing, to hide their names and agents. */
  status(whole: access.GetStatusResponse): access.GetStatusResponse {
    if (this.#all) return whole;
    const proxies = whole.proxies.map((proxy) => ({ ...proxy, tunnels: this.#visible(proxy.tunnels) }));
    // Hide ACME errors, because they can name apps and published hosts that the user may not access.
    const web = whole.control?.webCertificate;
    const webCertificate = web && !this.#all ? { ...web, failures: [] } : web;
    const control = whole.control && { ...whole.control, webCertificate };
    return { ...whole, proxies, control, absent: this.#visible(whole.absent) };
  }

  /** Omits the entries in which the user may dial nothing. */
  #visible<Entry extends { readonly leaf: string; readonly nodes: tunnel.Node[] }>(entries: readonly Entry[]): Entry[] {
    if (this.#all) return [...entries];
    return entries
      .map((entry) => ({ ...entry, nodes: this.#nodes(entry.leaf, entry.nodes) }))
      .map((entry) => withVisibleNetworks(this.#authorizer, this.#user, entry))
      .filter(({ nodes, networks }) => nodes.length > 0 || networks !== undefined);
  }

  #nodes(leaf: string, nodes: Nodes): tunnel.Node[] {
    return nodes
      .map(({ sshPorts: _sshPorts, hasUnconfirmedRevocation: _unconfirmed, ...node }) => ({
        ...node,
        ports: node.ports.filter((port) => this.#mayDial(leaf, node, port)),
      }))
      .filter(({ ports }) => ports.length > 0);
  }

  #mayDial(leaf: string, { name: node, databaseProtocol }: tunnel.Node, port: number): boolean {
    return this.#authorizer.mayDial({ user: this.#user, leaf, node, port, isDatabase: databaseProtocol !== undefined });
  }
}
