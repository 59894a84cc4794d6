/**
 * The root proxy's part in remote upgrades: it relays orders and status reports, and serves release files. Agents trust
 * none of this, because they verify the registry's signature and the hash in it.
 */
import { open } from 'node:fs/promises';
import { status } from '@grpc/grpc-js';
import type { MethodDefinition } from '@grpc/grpc-js';
import type { StreamPeer } from '@xylem/connection';
import { handleUnary, StatusError, TransferWindow } from '@xylem/grpc';
import type { MethodBinding } from '@xylem/grpc';
import type { ExecutableCatalog } from '@xylem/service/executables';
import { MAX_DESCRIBED_AGENTS, ReleaseFileService, UpgradePeerService, UpgradeService } from '@xylem/wire/upgrade';
import type { upgrade } from '@xylem/wire/upgrade';
import type { DialAuthorizer } from '@xylem/proxy/auth/authorizer';
import { authorise } from '../auth/roles.ts';
import type { RoleGuard } from '../auth/roles.ts';
import { now } from '@xylem/proxy/clock';
import type { PeerPool } from '../peers/peers.ts';
import type { Tunnel } from '../tunnels/tunnel.ts';

/** A chunk is one message, which agents of every release must accept. */
const MAX_CHUNK_BYTES = 65_536;

const PEER_MS = 2_000;
const MAX_ORDER_CHARACTERS = 4_096;

export interface AgentUpgradeDeps {
  readonly guard: RoleGuard;
  readonly authorizer: Pick<DialAuthorizer, 'isAdmin' | 'mayAudit'>;
  /** Open tunnels by leaf cluster. */
  readonly leaves: ReadonlyMap<string, ReadonlySet<Tunnel>>;
  readonly peers: Pick<PeerPool, 'names' | 'get'>;
  readonly catalog: ExecutableCatalog;
}

/** Returns the upgrade methods of the public port, for administrators and agents. */
export function publicUpgradeServices(deps: AgentUpgradeDeps): readonly MethodBinding[] {
  const { guard, authorizer } = deps;
  const downloads = new WeakMap<StreamPeer, { readonly window: TransferWindow; answeredAt?: number }>();
  const requireAdmin = (method: 'DescribeAgents' | 'DeliverOrder', peer: StreamPeer): void => {
    const { user } = authorise(`/xylem.upgrade.v1.UpgradeService/${method}`, peer, guard);
    if (!(method === 'DescribeAgents' ? authorizer.mayAudit(user) : authorizer.isAdmin(user)))
      throw new StatusError(status.PERMISSION_DENIED, 'only administrators can manage agent upgrades', {
        reason: 'role',
      });
  };
  return [
    handleUnary(UpgradeService.describeAgents, async (request, { peer }) => {
      requireAdmin('DescribeAgents', peer);
      const own = describeOwn(deps, request);
      const missing = request.agents.filter((name) => !own.some(({ agent }) => agent === name));
      if (missing.length === 0) return { agents: own };
      const others = await callPeers(deps, UpgradePeerService.describeAgents, { agents: missing });
      const byName = new Map(others.flatMap(({ agents }) => agents.map((entry) => [entry.agent, entry] as const)));
      return { agents: [...own, ...byName.values()] };
    }),
    handleUnary(UpgradeService.deliverOrder, async (request, { peer }) => {
      requireAdmin('DeliverOrder', peer);
      if (deliverOwn(deps, request)) return { delivered: true };
      const others = await callPeers(deps, UpgradePeerService.deliverOrder, request);
      return { delivered: others.some(({ delivered }) => delivered) };
    }),
    handleUnary(ReleaseFileService.read, async (request, { peer }) => {
      authorise('/xylem.upgrade.v1.ReleaseFileService/Read', peer, guard);
      // An agent asks for the next chunk when it has the last, which measures its link.
      const download = downloads.get(peer) ?? { window: new TransferWindow(MAX_CHUNK_BYTES) };
      downloads.set(peer, download);
      if (download.answeredAt !== undefined) download.window.adapt(now() - download.answeredAt);
      const chunk = await readReleaseFile(deps, request, download.window.bytes);
      download.answeredAt = now();
      return chunk;
    }),
  ];
}

/** Returns the methods with which other root proxies reach agents that have a tunnel only here. */
export function peerUpgradeServices(deps: AgentUpgradeDeps): readonly MethodBinding[] {
  return [
    handleUnary(UpgradePeerService.describeAgents, async (request, { peer }) => {
      authorise('/xylem.upgrade.v1.UpgradePeerService/DescribeAgents', peer, deps.guard);
      return Promise.resolve({ agents: describeOwn(deps, request) });
    }),
    handleUnary(UpgradePeerService.deliverOrder, async (request, { peer }) => {
      authorise('/xylem.upgrade.v1.UpgradePeerService/DeliverOrder', peer, deps.guard);
      return Promise.resolve({ delivered: deliverOwn(deps, request) });
    }),
  ];
}

/** Returns the newest tunnel of `leaf/agent`. An older one may belong to a process that has since been replaced. */
function findTunnel({ leaves }: AgentUpgradeDeps, name: string): Tunnel | undefined {
  const [leaf = '', agent] = name.split('/');
  return [...(leaves.get(leaf) ?? [])].findLast(({ hello }) => hello.agent === agent);
}

function describeOwn(deps: AgentUpgradeDeps, { agents }: upgrade.DescribeAgentsRequest): upgrade.ConnectedAgent[] {
  if (agents.length > MAX_DESCRIBED_AGENTS) {
    const detail = `cannot describe ${agents.length} agents in one call; send at most ${MAX_DESCRIBED_AGENTS}`;
    throw new StatusError(status.INVALID_ARGUMENT, detail);
  }
  return agents.flatMap((agent) => {
    const hello = findTunnel(deps, agent)?.hello;
    return hello === undefined ? [] : { agent, version: hello.software, status: hello.upgrade };
  });
}

function deliverOwn(deps: AgentUpgradeDeps, { agent, order }: upgrade.DeliverOrderRequest): boolean {
  if (order.length > MAX_ORDER_CHARACTERS)
    throw new StatusError(status.INVALID_ARGUMENT, `the order is longer than ${MAX_ORDER_CHARACTERS} characters`);
  const tunnel = findTunnel(deps, agent);
  tunnel?.send({ $case: 'upgradeOrder', value: { statement: order } });
  return tunnel !== undefined;
}

/** Calls every other root proxy. Those that are unreachable or too old for the method are left out. */
async function callPeers<Request, Response>(
  { peers }: AgentUpgradeDeps,
  method: MethodDefinition<Request, Response>,
  request: Request,
): Promise<Response[]> {
  const calls = peers.names().flatMap((name) => peers.get(name)?.unary(method, request, PEER_MS) ?? []);
  return (await Promise.allSettled(calls)).flatMap((result) => (result.status === 'fulfilled' ? [result.value] : []));
}

async function readReleaseFile(
  { catalog }: AgentUpgradeDeps,
  { sha256, offset }: upgrade.ReadRequest,
  maxBytes: number,
): Promise<upgrade.ReadResponse> {
  const file = (await catalog.list()).find((entry) => entry.file.sha256 === sha256)?.file;
  if (file === undefined)
    throw new StatusError(
      status.NOT_FOUND,
      'no release file has the signed hash; copy the file to downloads.dir on the root proxies (by default /usr/share/xylem/downloads)',
    );
  const handle = await open(file.path);
  try {
    const { buffer, bytesRead } = await handle.read(Buffer.alloc(maxBytes), 0, maxBytes, offset);
    return { data: buffer.subarray(0, bytesRead), size: file.size };
  } finally {
    await handle.close();
  }
}
