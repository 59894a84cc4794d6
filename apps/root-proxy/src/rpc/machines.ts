import { setImmediate as yieldToEventLoop } from 'node:timers/promises';
import { status as Status } from '@grpc/grpc-js';
import { isName } from '@xylem/base';
import { StatusError } from '@xylem/grpc';
import { summarizeMachines } from '@xylem/status';
import { isUnsupportedAgent } from '@xylem/status/upgrades';
import type { tunnel as wire } from '@xylem/wire';
import { access, selectPage } from '@xylem/wire/access';
import { PeerService } from '@xylem/wire/peer';
import type { DialAuthorizer } from '@xylem/proxy/auth/authorizer';
import { now } from '@xylem/proxy/clock';
import type { PeerPool } from '../peers/peers.ts';
import type { DialRouter } from '../routing/router.ts';
import type { MachineHistory } from '../tunnels/machine-history.ts';
import type { Tunnel } from '../tunnels/tunnel.ts';
import type { DeploymentOverview } from './overview.ts';
import { truncateMachines } from './response-size.ts';
import { findListedLabels } from './visible-labels.ts';
import { withVisibleNetworks } from './visible-networks.ts';

const PEER_MS = 1_000;
const SAMPLE_MS = 20_000;
/** Intervals between latency measurements. `watched` applies while a user has the machine open in the web UI. */
const PING_MS = { idle: 60_000, watched: 3_000 } as const;
/**
 * Interval for checking which tunnels are due for a PING. A short interval avoids sending thousands of PINGs at once.
 */
const PING_CHECK_MS = 1_000;
/** The machine list is cached for this long per machine, so a list of 10,000 machines is cached for three seconds. */
const REUSE_MS_PER_MACHINE = 0.3;
const MAX_CHECKED_USERS = 200;

export interface MachineDirectoryDeps {
  readonly proxy: string;
  readonly overview: Pick<DeploymentOverview, 'fleet'>;
  /** Open tunnels by leaf cluster. */
  readonly leaves: ReadonlyMap<string, ReadonlySet<Tunnel>>;
  readonly history: MachineHistory;
  readonly dials: Pick<DialRouter, 'reportTraffic'>;
  readonly peers: Pick<PeerPool, 'names' | 'get'>;
  readonly authorizer: Pick<DialAuthorizer, 'isAdmin' | 'mayAudit' | 'mayList' | 'overview' | 'labels'>;
}

/**
 * Describes the machines that run agents, using data from all root proxies. Users see the machines that they may reach.
 */
export class MachineDirectory {
  readonly #deps: MachineDirectoryDeps;
  readonly #timer = setInterval(() => this.#sample(), SAMPLE_MS).unref();
  readonly #pingTimer = setInterval(() => this.#measureLatency(), PING_CHECK_MS).unref();
  #cached: { readonly list: Promise<access.ListMachinesResponse>; expiresAt: number } | undefined;

  constructor(deps: MachineDirectoryDeps) {
    this.#deps = deps;
  }

  close(): void {
    clearInterval(this.#timer);
    clearInterval(this.#pingTimer);
  }

  /** Lists the machines on which the user may dial a node. Administrators and auditors see all. */
  async list(user: string, page: access.ListMachinesRequest = {}): Promise<access.ListMachinesResponse> {
    const all = await this.#all();
    const visible = all.machines.flatMap((machine) => this.#visibleTo(user, machine) ?? []);
    if (page.pageSize) {
      const keyOf = ({ leaf, agent }: access.Machine): string => `${leaf} ${agent}`;
      const { records, nextPageToken } = selectPage(visible, keyOf, page);
      const fitting = truncateMachines(records);
      const last = fitting.length < records.length ? fitting.at(-1) : undefined;
      return { ...all, machines: fitting, leftOut: 0, nextPageToken: last === undefined ? nextPageToken : keyOf(last) };
    }
    const machines = truncateMachines(visible);
    return { ...all, machines, leftOut: visible.length - machines.length };
  }

  /** Describes one machine. Rejects with the same NOT_FOUND whether it does not exist or is hidden from the user. */
  async get(user: string, request: access.GetMachineRequest): Promise<access.GetMachineResponse> {
    const { peers, authorizer } = this.#deps;
    const machine = await this.#find(user, request);
    const others = await Promise.all(peers.names().map((proxy) => this.#fetchReport(proxy, request)));
    const all = [this.own(request), ...others].toSorted((a, b) => (a.proxy < b.proxy ? -1 : 1));
    // Only administrators and auditors see the host name and private addresses, because they reveal details of the site's network.
    const reports = authorizer.mayAudit(user)
      ? all
      : all.map((report) => ({ ...report, host: report.host && { ...report.host, name: '', addresses: [] } }));
    return { machine, reports, clockMs: BigInt(Date.now()) };
  }

  /** Returns what this root proxy knows about a machine. */
  own({ leaf, agent }: access.GetMachineRequest): access.MachineReport {
    const { proxy, leaves, history, dials } = this.#deps;
    const open = [...(leaves.get(leaf) ?? [])].filter(({ hello }) => hello.agent === agent);
    for (const tunnel of open) {
      history.observe(tunnel);
      // Measure a metered agent only once, so that a web UI page left open does not use up the agent's data plan.
      if (tunnel.hello.metered && tunnel.roundTripMs !== undefined) continue;
      tunnel.idleTraffic.markWatched(tunnel.keepaliveMs);
      tunnel.measureRoundTrip(PING_MS.watched);
    }
    dials.reportTraffic();
    return { proxy, answered: true, tunnels: open.map(describeTunnel), ...history.read(leaf, agent) };
  }

  /** Evaluates the policy for each of the users, and returns those who may dial a node of the machine. */
  async checkAccess(
    caller: string,
    { users, ...request }: access.CheckMachineAccessRequest,
  ): Promise<access.CheckMachineAccessResponse> {
    if (users.length > MAX_CHECKED_USERS) {
      const detail = `cannot check ${users.length} users in one call; send at most ${MAX_CHECKED_USERS}`;
      throw new StatusError(Status.INVALID_ARGUMENT, detail);
    }
    const machine = await this.#find(caller, request);
    const allowed: access.MachineUser[] = [];
    for (const user of users.filter((each) => this.#isServedBy(each, machine))) {
      const nodes = this.#allowedNodes(user, machine);
      const { networks } = withVisibleNetworks(this.#deps.authorizer, user, machine);
      if (nodes.length > 0 || networks !== undefined) allowed.push({ user, nodes, ...(networks && { networks }) });
      await yieldToEventLoop();
    }
    return { users: allowed };
  }

  async #find(user: string, { leaf, agent }: access.GetMachineRequest): Promise<access.Machine> {
    const { machines } = isName(leaf) ? summarizeMachines(await this.#deps.overview.fleet(leaf)) : { machines: [] };
    const found = machines.find((machine) => machine.leaf === leaf && machine.agent === agent);
    const visible = found && this.#visibleTo(user, found);
    if (visible !== undefined) return visible;
    throw new StatusError(Status.NOT_FOUND, 'the machine does not exist, or you do not have access to it');
  }

  #visibleTo(user: string, machine: access.Machine): access.Machine | undefined {
    const allowed = this.#allowedPart(user, machine);
    const labels = allowed && findListedLabels(this.#deps.authorizer.labels, allowed);
    return allowed && labels ? { ...allowed, labels } : allowed;
  }

  #allowedPart(user: string, machine: access.Machine): access.Machine | undefined {
    if (this.#deps.authorizer.isAdmin(user)) return machine;
    const isServed = this.#isServedBy(user, machine);
    const nodes = isServed ? this.#allowedNodes(user, machine) : [];
    if (this.#deps.authorizer.mayAudit(user)) {
      const allowed = new Set(nodes.map(({ name }) => name));
      const marked = machine.nodes.map((node) => (allowed.has(node.name) ? node : { ...node, isInaccessible: true }));
      return { ...machine, nodes: marked };
    }
    if (!isServed) return undefined;
    const visible = withVisibleNetworks(this.#deps.authorizer, user, { ...machine, nodes });
    return nodes.length === 0 && visible.networks === undefined ? undefined : visible;
  }

  #isServedBy(user: string, { version = '' }: access.Machine): boolean {
    return !isUnsupportedAgent(version) || this.#deps.authorizer.isAdmin(user);
  }

  #allowedNodes(user: string, { leaf, nodes }: access.Machine): wire.Node[] {
    const { authorizer } = this.#deps;
    return nodes.flatMap(({ sshPorts, hasUnconfirmedRevocation: _unconfirmed, ...node }) => {
      const isDatabase = node.databaseProtocol !== undefined;
      const ports = node.ports.filter((port) => authorizer.mayList({ user, leaf, node: node.name, port, isDatabase }));
      const servers = sshPorts && { sshPorts: { ports: sshPorts.ports.filter((port) => ports.includes(port)) } };
      return ports.length === 0 ? [] : { ...node, ports, ...servers };
    });
  }

  /** Returns all machines. Concurrent callers share one query, and its result is reused for a short time. */
  #all(): Promise<access.ListMachinesResponse> {
    if (this.#cached !== undefined && now() < this.#cached.expiresAt) return this.#cached.list;
    const cached = { list: this.#deps.overview.fleet().then(summarizeMachines), expiresAt: Infinity };
    this.#cached = cached;
    cached.list.then(
      ({ machines }) => (cached.expiresAt = now() + machines.length * REUSE_MS_PER_MACHINE),
      () => (cached.expiresAt = 0),
    );
    return cached.list;
  }

  /**
   * Fetches a root proxy's report. A root proxy that is unreachable is marked unresponsive.
   */
  async #fetchReport(proxy: string, request: access.GetMachineRequest): Promise<access.MachineReport> {
    const report = await this.#deps.peers
      .get(proxy)
      ?.unary(PeerService.describeMachine, request, PEER_MS)
      .catch(() => undefined);
    return { ...(report ?? access.MachineReport.fromPartial({})), proxy };
  }

  #measureLatency(): void {
    for (const tunnels of this.#deps.leaves.values())
      for (const tunnel of tunnels) tunnel.sampleRoundTrip(PING_MS.idle);
  }

  #sample(): void {
    const { leaves, history, dials } = this.#deps;
    for (const tunnels of leaves.values()) for (const tunnel of tunnels) history.observe(tunnel);
    dials.reportTraffic();
  }
}

function describeTunnel(tunnel: Tunnel): access.MachineTunnel {
  const { isDraining, hasClaim, connection, openedAt, uses, roundTripMs, keepaliveMs, hello } = tunnel;
  const { bytesPerMonth } = tunnel.idleTraffic;
  return {
    state: isDraining ? 'draining' : hasClaim ? 'claimed' : 'standby',
    via: connection.via ?? '',
    ageMs: BigInt(Math.round(now() - openedAt)),
    openConnections: uses,
    roundTripMs,
    idleBytesPerMonth: bytesPerMonth === undefined ? undefined : BigInt(bytesPerMonth),
    keepaliveMs,
    metered: hello.metered === true,
  };
}
