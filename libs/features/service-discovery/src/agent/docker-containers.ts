/**
 * Follows the running Docker containers that have the label `xylem.expose=true`, or are in the offered network. It only
 * reads from the engine.
 */
import { get } from 'node:http';
import type { IncomingMessage } from 'node:http';
import { setTimeout as delay } from 'node:timers/promises';
import type { ServiceDiscoverySettings } from '@xylem/agent/config-keys/discover';
import { readJsonLines, readJsonResponse } from './json-response.ts';
import type { ListedNode } from '@xylem/agent/nodes/list';
import { formatPort, quote, udpPort } from '@xylem/base';
import { formatHostPort } from '@xylem/net';
import { parseNamedPipe, runsInContainer } from '@xylem/platform';
import * as z from 'zod';
import { buildDiscoveredNode, readOptIn, readPortList } from './candidate.ts';
import type { CandidateListener, ServiceCandidate } from './candidate.ts';

const PREFIX = 'xylem.';
const REQUEST_TIMEOUT_MS = 30_000;
/** The event stream has no heartbeat, so it is replaced after this time in case the engine has stopped responding. */
const EVENTS_MS = 300_000;
const EVENTS = { type: ['container', 'network'], event: ['start', 'die', 'rename', 'connect', 'disconnect'] };
/**
 * The engine sends an event before its list shows the change, and a stopped container can stay listed for a while.
 * After the last event, the list is therefore read again after each of these pauses.
 */
const RELIST_MS = [100, 400, 1_500, 5_000, 15_000];

const endpoint = z.object({ IPAddress: z.string().nullish(), GlobalIPv6Address: z.string().nullish() });
const containerList = z.array(
  z.object({
    Names: z.array(z.string()),
    Created: z.number(),
    Labels: z.record(z.string(), z.string()).nullish(),
    Ports: z
      .array(
        z.object({ PrivatePort: z.int(), Type: z.string(), IP: z.string().nullish(), PublicPort: z.int().nullish() }),
      )
      .nullish(),
    NetworkSettings: z.object({ Networks: z.record(z.string(), endpoint).nullish() }).nullish(),
  }),
);
const engineInfo = z.object({
  ServerVersion: z.string().nullish(),
  OperatingSystem: z.string().nullish(),
  SecurityOptions: z.array(z.string()).nullish(),
});

type DockerContainer = z.output<typeof containerList>[number];
/**
 * How the agent reaches containers: by container IP address or by published port. `rootless` also uses published ports,
 * but cannot reach host-network containers, because the engine has its own network namespace.
 */
type ContainerRoute = 'container' | 'published' | 'rootless';

export interface DockerEngineOptions extends Omit<ServiceDiscoverySettings['docker'], 'enabled'> {
  /** Whether the agent runs in a container. By default, the marker files of Docker and Podman decide. */
  readonly isInContainer?: boolean;
}

class EngineStatusError extends Error {
  readonly status: number;

  constructor(path: string, status = 0) {
    super(`the Docker engine responded to ${path} with status ${status}`);
    this.status = status;
  }
}

/**
 * Lists the containers now and after every event that can change the list. Resolves after some minutes, and rejects if
 * the engine fails. In both cases, the caller starts over.
 */
export async function followDockerContainers(
  options: DockerEngineOptions,
  onChange: CandidateListener,
  signal: AbortSignal,
): Promise<void> {
  const socketPath = parseNamedPipe(options.socket) ?? options.socket.replace(/^unix:\/\//, '');
  const route = await chooseRoute(socketPath, options, signal);
  // The engine cannot filter for a label or a network, only for both.
  const filters = options.network === undefined ? { label: [`${PREFIX}expose`] } : {};
  const list = async (): Promise<void> => {
    const deadline = AbortSignal.any([signal, AbortSignal.timeout(REQUEST_TIMEOUT_MS)]);
    const response = await request(socketPath, '/containers/json', filters, deadline);
    const containers = containerList.parse(await readJsonResponse(response));
    onChange(containers.flatMap((one) => readCandidate(one, route, options.network) ?? []));
  };
  const expired = AbortSignal.timeout(EVENTS_MS);
  // Subscribe first, so that no change between the list and the subscription is lost.
  const events = await request(socketPath, '/events', EVENTS, AbortSignal.any([signal, expired]));
  // Prevent an unhandled 'error' event while `list` runs. The error is thrown later, when the stream is read.
  events.on('error', () => undefined);
  try {
    await list();
    for await (const _ of withRepeats(readJsonLines(events))) await list();
    throw new Error('the Docker engine closed the event stream');
  } catch (error) {
    if (!expired.aborted) throw error;
  } finally {
    events.destroy();
  }
}

/**
 * Decides how to reach containers. Docker Desktop (a virtual machine) and rootless engines (a separate network
 * namespace) need published ports, because their container addresses are unreachable.
 */
async function chooseRoute(
  socketPath: string,
  { connectTo = 'auto', isInContainer = runsInContainer() }: DockerEngineOptions,
  signal: AbortSignal,
): Promise<ContainerRoute> {
  if (connectTo !== 'auto') return connectTo;
  if (isInContainer) return 'container';
  try {
    const deadline = AbortSignal.any([signal, AbortSignal.timeout(REQUEST_TIMEOUT_MS)]);
    const info = engineInfo.parse(await readJsonResponse(await request(socketPath, '/info', {}, deadline)));
    if (info.SecurityOptions?.includes('name=rootless') === true) {
      // Since 29.5, rootless Docker's host network is the machine's network. A major version below 19 indicates Podman.
      const [major = 0, minor = 0] = (info.ServerVersion ?? '').split('.').map(Number);
      return (major >= 19 && major < 29) || (major === 29 && minor < 5) ? 'rootless' : 'published';
    }
    return info.OperatingSystem?.startsWith('Docker Desktop') === true ? 'published' : 'container';
  } catch (error) {
    // Use the default if /info is refused: a socket proxy may allow only the container and event endpoints.
    if (error instanceof EngineStatusError && error.status < 500) return 'container';
    throw error;
  }
}

/** Yields for each event, and after each pause of RELIST_MS in which no event arrived. */
async function* withRepeats(events: AsyncIterator<unknown>): AsyncGenerator<void> {
  for (;;) {
    const next = events.next();
    for (const pauseMs of RELIST_MS) {
      if ((await Promise.race([next, delay(pauseMs, 'quiet', { ref: false })])) !== 'quiet') break;
      yield;
    }
    if ((await next).done === true) return;
    yield;
  }
}

function request(socketPath: string, path: string, filters: object, signal: AbortSignal): Promise<IncomingMessage> {
  const query = new URLSearchParams({ filters: JSON.stringify(filters) }).toString();
  return new Promise((resolve, reject) => {
    get({ socketPath, path: `${path}?${query}`, agent: false, signal }, (response) => {
      if (response.statusCode === 200) return resolve(response);
      response.destroy();
      reject(new EngineStatusError(path, response.statusCode));
    }).on('error', reject);
  });
}

function readCandidate(
  container: DockerContainer,
  route: ContainerRoute,
  offeredNetwork: string | undefined,
): ServiceCandidate | undefined {
  // A linked container has further names of the form /parent/alias.
  const name = container.Names.find((each) => each.lastIndexOf('/') === 0)?.slice(1) ?? '';
  const node = readContainer(name, container, route, offeredNetwork);
  if (node === undefined) return undefined;
  const origin = { source: `container ${name}`, createdAtMs: container.Created * 1_000 };
  return typeof node === 'string' ? { ...origin, problem: node } : { ...origin, node };
}

/** Returns the node of a container, an error message, or undefined if the container has not opted in. */
function readContainer(
  name: string,
  container: DockerContainer,
  route: ContainerRoute,
  offeredNetwork: string | undefined,
): ListedNode | string | undefined {
  const setting = (key: string): string | undefined => container.Labels?.[PREFIX + key];
  const networks = container.NetworkSettings?.Networks ?? {};
  const isInOfferedNetwork = offeredNetwork !== undefined && Object.hasOwn(networks, offeredNetwork);
  const optIn = readOptIn(`${PREFIX}expose`, setting('expose') ?? String(isInOfferedNetwork));
  if (optIn !== true) return optIn === false ? undefined : optIn;
  const exposed = (container.Ports ?? [])
    .filter(({ Type }) => Type === 'tcp' || Type === 'udp')
    .map(({ PrivatePort, Type }) => (Type === 'udp' ? udpPort(PrivatePort) : PrivatePort));
  const listed = setting('ports');
  const ports = listed === undefined ? exposed : readPortList(`${PREFIX}ports`, listed);
  if (typeof ports === 'string') return ports;
  const nodeName = setting('name') ?? name.replaceAll(/[_.]/g, '-');
  const usesHostNetwork = networks['host'] !== undefined;
  // A container in one of these networks can neither publish a port nor join another network.
  const sole = ['host', 'none'].find((network) => networks[network] !== undefined);
  const outside = sole === undefined ? '' : ` outside the ${sole} network,`;
  const published = listPublishedPorts(container);
  // Rootless Podman may list no network for a container that has one.
  if (Object.keys(networks).length === 0 && published.size === 0)
    return `it has no network of its own; if it uses another container's, move its labels there, and list its ports in ${PREFIX}ports`;
  if (route === 'rootless' || (route === 'published' && !usesHostNetwork)) {
    const missing = listed === undefined ? undefined : ports.find((port) => !published.has(port));
    if (published.size > 0 && missing === undefined)
      return buildDiscoveredNode(
        nodeName,
        (port) => published.get(port) ?? '',
        ports.filter((port) => published.has(port)),
        PREFIX,
      );
    const port = formatPort(missing ?? ports[0] ?? 80);
    const cause = missing === undefined ? 'it publishes no port' : `port ${port} is not published`;
    return `${cause}, and the agent uses published ports with this engine; run the container${outside} with an option such as --publish 127.0.0.1::${port}`;
  }
  const wanted = setting('network') ?? offeredNetwork;
  const [host] = Object.entries(networks)
    .filter(([network]) => wanted === undefined || network === wanted)
    .sort(([a], [b]) => (a < b ? -1 : 1))
    .map(([network, { IPAddress, GlobalIPv6Address }]) =>
      network === 'host' ? 'localhost' : IPAddress || GlobalIPv6Address,
    )
    .filter(Boolean);
  if (host) return buildDiscoveredNode(nodeName, host, ports, PREFIX);
  if (wanted === undefined) return 'it has no IP address; run the container with an option such as --network bridge';
  const remedy =
    sole === undefined ? 'add that network to the container' : `run the container${outside} in that network`;
  return `it has no IP address in the Docker network ${quote(wanted)}; ${remedy}`;
}

/** Maps each published port of a container to its address on this machine. */
function listPublishedPorts({ Ports }: DockerContainer): ReadonlyMap<number, string> {
  const published = new Map<number, string>();
  for (const { PrivatePort, PublicPort, Type, IP } of Ports ?? []) {
    if (!PublicPort || (Type !== 'tcp' && Type !== 'udp')) continue;
    const host = !IP || IP === '0.0.0.0' ? '127.0.0.1' : IP === '::' ? '::1' : IP;
    const address = formatHostPort({ host, port: PublicPort });
    const port = Type === 'udp' ? udpPort(PrivatePort) : PrivatePort;
    const other = published.get(port);
    // The choice among several bindings must not depend on their order. IPv4 sorts first.
    if (other === undefined || address < other) published.set(port, address);
  }
  return published;
}
