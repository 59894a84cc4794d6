/** Checks that a local agent can reach its nodes and Docker's socket. */
import { connect } from 'node:net';
import { escapeUnprintable, formatPort, isUdp } from '@xylem/base';
import type { AgentConfig } from '@xylem/agent/config';
import { locateDockerSocket } from '@xylem/agent/config-keys/discover';
import { runsInContainer } from '@xylem/platform';
import { parseServiceAddress } from '@xylem/service';
import type { Finding } from '@xylem/client/terminal/finding';

const PROBE_TIMEOUT_MS = 3_000;
const PROBE_BATCH = 64;
/** Limits how long the probes can take on a network that drops packets. */
const MAX_PROBES = 256;
const CONTAINER_REMEDY =
  'the agent runs in a container, so localhost is that container, and another container must share a Docker network with it';

/** Connects to each TCP port and Unix socket of the agent's nodes, and returns one finding for each node. */
export async function probeNodes(
  { nodes, leaf }: AgentConfig,
  isInContainer = runsInContainer(),
): Promise<readonly Finding[]> {
  // MySQL blocks a host that keeps connecting without a login, so databases have their own check.
  const plain = nodes.filter(({ database }) => database === undefined);
  const all = plain.flatMap(({ name, ports }) => ports.map((port) => ({ name, ...port })));
  const targets = all.filter(({ port }) => !isUdp(port)).slice(0, MAX_PROBES);
  const failures = new Map<object, string | undefined>();
  for (let at = 0; at < targets.length; at += PROBE_BATCH) {
    const batch = targets.slice(at, at + PROBE_BATCH);
    await Promise.all(batch.map(async (target) => failures.set(target, await probe(target.address))));
  }
  return [...Map.groupBy(all, ({ name }) => name)].map(([name, ports]): Finding => {
    const what = `node ${name}.${leaf}`;
    const failed = ports.filter((port) => failures.get(port) !== undefined);
    if (failed.length > 0) {
      const listed = failed.map((each) => `port ${formatPort(each.port)} at ${each.address} (${failures.get(each)})`);
      const text = `cannot connect to ${listed.join(', ')}; start the service, or correct its address with xylem nodes`;
      return { state: 'fail', what, text: escapeUnprintable(isInContainer ? `${text}; ${CONTAINER_REMEDY}` : text) };
    }
    const checked = ports.filter((port) => failures.has(port)).length;
    const unchecked = checked < ports.length ? `; ${ports.length - checked} not checked (UDP, or too many ports)` : '';
    return { state: 'ok', what, text: `${checked} of ${ports.length} ports accept connections${unchecked}` };
  });
}

/** Warns if discovery cannot open Docker's socket. Only in a container does this command have the agent's groups. */
export async function probeDockerSocket(
  { discover: { docker } }: AgentConfig,
  isInContainer = runsInContainer(),
): Promise<readonly Finding[]> {
  if (!docker.enabled || !isInContainer) return [];
  const failure = await probe(`unix:${locateDockerSocket(docker.socket, isInContainer)}`);
  if (failure === undefined) return [];
  const remedy =
    "mount the engine's socket there, and add the socket's group to the container (DOCKER_GID in deploy/agent)";
  const text = `cannot open ${docker.socket} (${failure}), so no container is offered; ${remedy}`;
  return [{ state: 'warn', what: 'discovery', text: escapeUnprintable(text) }];
}

/** Resolves with the error code, or with undefined if the address accepts a connection. */
function probe(text: string): Promise<string | undefined> {
  const address = parseServiceAddress(text);
  if (address === undefined) return Promise.resolve('invalid address');
  return new Promise((resolve) => {
    const socket = connect({ ...address, timeout: PROBE_TIMEOUT_MS });
    const finish = (failure?: string): void => {
      socket.destroy();
      resolve(failure);
    };
    socket.once('connect', () => finish()).once('timeout', () => finish('timed out'));
    socket.on('error', (error: NodeJS.ErrnoException) => finish(error.code ?? error.message));
  });
}
