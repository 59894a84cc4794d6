/**
 * The root proxy's part in remote upgrades: it relays upgrade orders and status reports, and serves release files.
 * Agents need not trust the root proxy, because they verify the registry's signature on the order, and check the file
 * against the order's hash.
 */
import { open } from 'node:fs/promises';
import { status } from '@grpc/grpc-js';
import type { StreamPeer } from '@xylem/connection';
import { StatusError, TransferWindow } from '@xylem/grpc';
import { LIBATOMIC_REMEDY } from '@xylem/service/executables';
import type { ExecutableCatalog } from '@xylem/service/executables';
import type { tunnel as wire } from '@xylem/wire';
import { MAX_DESCRIBED_AGENTS, ReleaseFileService, UpgradePeerService, UpgradeService } from '@xylem/wire/upgrade';
import type { upgrade } from '@xylem/wire/upgrade';
import { now } from '@xylem/proxy/clock';
import type { PeerPool } from '../peers/peers.ts';
import type { Tunnel } from '../tunnels/tunnel.ts';
import { isShareSite } from '@xylem/policy';
import { operation } from '@xylem/proxy/operations/operation';
import type { Operation } from '@xylem/proxy/operations/operation';
import { callPeers } from '../peers/peers.ts';

/** Each chunk is sent as one message, so it must fit the message size limit of agents of every release. */
const MAX_CHUNK_BYTES = 65_536;

const PEER_MS = 2_000;
const MAX_ORDER_CHARACTERS = 4_096;
const MAX_SIGNED_RELEASE_BYTES = 16_384;
const ONLY_ADMINISTRATORS = 'only administrators can manage agent upgrades';
/** Matches the loader's own message, or a supervisor's description of the loader's exit status. */
const MISSING_LIBRARY = /libatomic\.so\.1|a library was not found$|exited with status 127$/;

const downloads = new WeakMap<StreamPeer, { readonly window: TransferWindow; answeredAt?: number }>();

export interface UpgradeServices {
  /** Open tunnels by leaf cluster. */
  readonly leaves: ReadonlyMap<string, ReadonlySet<Tunnel>>;
  readonly peers: Pick<PeerPool, 'names' | 'get'>;
  readonly catalog: ExecutableCatalog;
}

export const UPGRADE_OPERATIONS: readonly Operation<UpgradeServices>[] = [
  operation(UpgradeService.describeAgents, {
    route: 'GET /v1/agent-upgrades',
    caller: 'auditor',
    refusal: ONLY_ADMINISTRATORS,
    handle: describeAgents,
  }),
  operation(UpgradeService.deliverOrder, {
    route: 'POST /v1/agent-upgrades',
    caller: 'admin',
    refusal: ONLY_ADMINISTRATORS,
    handle: async (request, context) => {
      if (deliverOwn(context, request)) return { delivered: true };
      const { answers } = await callPeers(context.peers, UpgradePeerService.deliverOrder, request, PEER_MS);
      return { delivered: answers.some(({ delivered }) => delivered) };
    },
  }),
  operation(ReleaseFileService.read, {
    caller: 'agent',
    handle: async (request, { catalog, peer }) => {
      // An agent requests the next chunk after receiving the previous one, so adapt the chunk size to the time between
      // requests.
      const download = downloads.get(peer) ?? { window: new TransferWindow(MAX_CHUNK_BYTES) };
      downloads.set(peer, download);
      if (download.answeredAt !== undefined) download.window.adapt(now() - download.answeredAt);
      const chunk = await readReleaseFile(catalog, request, download.window.bytes);
      download.answeredAt = now();
      return chunk;
    },
  }),
  operation(UpgradePeerService.describeAgents, {
    caller: 'root-proxy',
    handle: (request, context) => ({ agents: describeOwn(context, request) }),
  }),
  operation(UpgradePeerService.deliverOrder, {
    caller: 'root-proxy',
    handle: (request, context) => ({ delivered: deliverOwn(context, request) }),
  }),
];

export async function describeAgents(
  request: upgrade.DescribeAgentsRequest,
  context: UpgradeServices,
): Promise<upgrade.DescribeAgentsResponse> {
  const own = describeOwn(context, request);
  const missing = request.agents.filter((name) => !own.some(({ agent }) => agent === name));
  if (missing.length === 0) return { agents: own };
  const { answers } = await callPeers(context.peers, UpgradePeerService.describeAgents, { agents: missing }, PEER_MS);
  const byName = new Map(answers.flatMap(({ agents }) => agents.map((entry) => [entry.agent, entry] as const)));
  return { agents: [...own, ...byName.values()] };
}

/** Returns the newest tunnel of `leaf/agent`. An older one may belong to a process that has since been replaced. */
function findTunnel({ leaves }: UpgradeServices, name: string): Tunnel | undefined {
  const [leaf = '', agent] = name.split('/');
  if (isShareSite(leaf)) return undefined;
  return [...(leaves.get(leaf) ?? [])].findLast(({ hello }) => hello.agent === agent);
}

function describeOwn(deps: UpgradeServices, { agents }: upgrade.DescribeAgentsRequest): upgrade.ConnectedAgent[] {
  if (agents.length > MAX_DESCRIBED_AGENTS) {
    const detail = `cannot describe ${agents.length} agents in one call; send at most ${MAX_DESCRIBED_AGENTS}`;
    throw new StatusError(status.INVALID_ARGUMENT, detail);
  }
  return agents.flatMap((agent) => {
    const hello = findTunnel(deps, agent)?.hello;
    return hello === undefined ? [] : { agent, version: hello.software, status: addRemedy(hello.upgrade) };
  });
}

/**
 * Adds the remedy to the report of a build that may have lacked libatomic. The agent that tries a build is older than that
 * build, so it cannot know the build's requirements, and it sends no reason code.
 */
export function addRemedy(report: wire.UpgradeStatus | undefined): wire.UpgradeStatus | undefined {
  if (report?.platform.startsWith('linux-') !== true || !MISSING_LIBRARY.test(report.detail)) return report;
  const remedy = `if the machine lacks libatomic.so.1, ${LIBATOMIC_REMEDY}, and upgrade again`;
  return { ...report, detail: `${report.detail}; ${remedy}` };
}

function deliverOwn(deps: UpgradeServices, { agent, order, release }: upgrade.DeliverOrderRequest): boolean {
  if (order.length > MAX_ORDER_CHARACTERS)
    throw new StatusError(
      status.INVALID_ARGUMENT,
      `the upgrade order is longer than ${MAX_ORDER_CHARACTERS} characters`,
    );
  if (
    release !== undefined &&
    Math.max(release.checksums.length, release.signature.length) > MAX_SIGNED_RELEASE_BYTES
  ) {
    const detail = `the checksums or their signature exceed ${MAX_SIGNED_RELEASE_BYTES} bytes; sign a checksum file that lists only one release`;
    throw new StatusError(status.INVALID_ARGUMENT, detail);
  }
  const tunnel = findTunnel(deps, agent);
  tunnel?.send({ $case: 'upgradeOrder', value: { statement: order, release } });
  return tunnel !== undefined;
}

async function readReleaseFile(
  catalog: ExecutableCatalog,
  { sha256, offset }: upgrade.ReadRequest,
  maxBytes: number,
): Promise<upgrade.ReadResponse> {
  const file = (await catalog.list()).find((entry) => entry.file.sha256 === sha256)?.file;
  if (file === undefined)
    throw new StatusError(
      status.NOT_FOUND,
      'no release file has the signed hash of this upgrade; copy the new executable to downloads.dir on the root proxies (by default /usr/share/xylem/downloads)',
    );
  const handle = await open(file.path);
  try {
    const { buffer, bytesRead } = await handle.read(Buffer.alloc(maxBytes), 0, maxBytes, offset);
    return { data: buffer.subarray(0, bytesRead), size: file.size };
  } finally {
    await handle.close();
  }
}
