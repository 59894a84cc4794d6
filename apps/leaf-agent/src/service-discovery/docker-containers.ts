/** Follows the running Docker containers that have the label `xylem.expose=true`. It only reads from the engine. */
import { get } from 'node:http';
import type { IncomingMessage } from 'node:http';
import { setTimeout as delay } from 'node:timers/promises';
import { udpPort } from '@xylem/base';
import * as z from 'zod';
import { readJsonLines, readJsonResponse } from '../kubernetes/json-response.ts';
import type { ListedNode } from '../nodes/list.ts';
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
    Labels: z.record(z.string(), z.string()),
    Ports: z.array(z.object({ PrivatePort: z.int(), Type: z.string() })).nullish(),
    NetworkSettings: z.object({ Networks: z.record(z.string(), endpoint).nullish() }).nullish(),
  }),
);

type DockerContainer = z.output<typeof containerList>[number];

/**
 * Lists the containers, and again after every event that can change them. Resolves after some minutes, and rejects if
 * the engine fails. In both cases, the caller starts over.
 */
export async function followDockerContainers(
  socketPath: string,
  onChange: CandidateListener,
  signal: AbortSignal,
): Promise<void> {
  const list = async (): Promise<void> => {
    const deadline = AbortSignal.any([signal, AbortSignal.timeout(REQUEST_TIMEOUT_MS)]);
    const response = await request(socketPath, '/containers/json', { label: [`${PREFIX}expose`] }, deadline);
    onChange(containerList.parse(await readJsonResponse(response)).flatMap((one) => readCandidate(one) ?? []));
  };
  const expired = AbortSignal.timeout(EVENTS_MS);
  // Subscribe first, so that no change between the list and the subscription is lost.
  const events = await request(socketPath, '/events', EVENTS, AbortSignal.any([signal, expired]));
  // An error that occurs during a list is thrown when the stream is read.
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
      reject(new Error(`the Docker engine responded to ${path} with status ${response.statusCode}`));
    }).on('error', reject);
  });
}

function readCandidate(container: DockerContainer): ServiceCandidate | undefined {
  // A linked container has further names of the form /parent/alias.
  const name = container.Names.find((each) => each.lastIndexOf('/') === 0)?.slice(1) ?? '';
  const node = readContainer(name, container);
  if (node === undefined) return undefined;
  const origin = { source: `container ${name}`, createdAtMs: container.Created * 1_000 };
  return typeof node === 'string' ? { ...origin, problem: node } : { ...origin, node };
}

/** Returns the node of a container, an error message, or undefined if the container has not opted in. */
function readContainer(name: string, container: DockerContainer): ListedNode | string | undefined {
  const setting = (key: string): string | undefined => container.Labels[PREFIX + key];
  const optIn = readOptIn(`${PREFIX}expose`, setting('expose'));
  if (optIn !== true) return optIn === false ? undefined : optIn;
  const exposed = (container.Ports ?? [])
    .filter(({ Type }) => Type === 'tcp' || Type === 'udp')
    .map(({ PrivatePort, Type }) => (Type === 'udp' ? udpPort(PrivatePort) : PrivatePort));
  const listed = setting('ports');
  const ports = listed === undefined ? exposed : readPortList(`${PREFIX}ports`, listed);
  if (typeof ports === 'string') return ports;
  const wanted = setting('network');
  const [host] = Object.entries(container.NetworkSettings?.Networks ?? {})
    .filter(([network]) => wanted === undefined || network === wanted)
    .sort(([a], [b]) => (a < b ? -1 : 1))
    .map(([network, { IPAddress, GlobalIPv6Address }]) =>
      network === 'host' ? 'localhost' : IPAddress || GlobalIPv6Address,
    )
    .filter(Boolean);
  if (!host) return `it has no IP address${wanted === undefined ? '' : ` in the network that ${PREFIX}network names`}`;
  return buildDiscoveredNode(setting('name') ?? name.replaceAll(/[_.]/g, '-'), host, ports, PREFIX);
}
