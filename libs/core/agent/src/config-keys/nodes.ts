import {
  foldCase,
  formatPortRange,
  isName,
  isUdp,
  MAX_NODES_PER_AGENT,
  MAX_PORTS_PER_NODE,
  portNumber,
  parsePortRange,
  formatPort,
} from '@xylem/base';
import type { PortRange } from '@xylem/base';
import { formatHostPort, parseAddress, quoteAddress } from '@xylem/net';
import { parseServiceAddress } from '@xylem/service';
import { LABEL_LIMITS, formatLabels } from '@xylem/policy/labels';
import { expandHome } from '@xylem/platform/home';
import { tunnel } from '@xylem/wire';
import * as z from 'zod';
import { MAX_NODE_LIST_BYTES, NodeList } from '../nodes/list.ts';
import type { ListedNode } from '../nodes/list.ts';
import { machineFingerprint } from '../nodes/machine.ts';
import { reportedLabelsSchema } from './reported-labels.ts';

type ListedPort = ListedNode['ports'][number];

/** Returns a schema for the name of a node, agent or leaf cluster. It converts the name to lower case. */
export function dnsLabelSchema(what: string) {
  return z
    .string()
    .overwrite(foldCase)
    .refine(isName, {
      error: ({ input }) =>
        `invalid ${what} ${JSON.stringify(input)}; use 1 to 63 letters, digits or hyphens, starting and ending with a letter or digit`,
    });
}

const portEntry = z
  .strictObject({
    port: z
      .union([z.int(), z.string()])
      .describe('the port that users dial, such as 80 or 53/udp, or a range such as 30000-30009'),
    address: z.string().describe('address to forward to: host:port, a host (keeps the same port), or unix:/path'),
    proxyProtocol: z
      .enum(['v1', 'v2'])
      .optional()
      .describe(
        "send a PROXY protocol header on each connection; for a published port, it contains the client's address",
      ),
  })
  .transform(({ port, address, proxyProtocol }, context): readonly ListedPort[] => {
    const reject = (key: string, message: string): readonly ListedPort[] => {
      context.addIssue({ code: 'custom', path: [key], message, continue: true });
      return [];
    };
    const range = parsePortRange(String(port));
    if (range === undefined)
      return reject('port', `invalid port ${JSON.stringify(port)}; write 80, 80/tcp, 53/udp or 30000-30009`);
    if (countPorts(range) > MAX_PORTS_PER_NODE)
      return reject('port', tooManyPorts(formatPortRange(range), countPorts(range)));
    const ports = mapPorts(range, address);
    if (typeof ports === 'string') return reject('address', ports);
    if (proxyProtocol === undefined) return ports;
    if (isUdp(range.from))
      return reject('proxyProtocol', 'the PROXY protocol is sent only on TCP ports; remove this key');
    return ports.map((entry) => ({ ...entry, proxyProtocol }));
  });

/** Pairs each port of the range with its address. Returns an error message if `text` does not fit the range. */
function mapPorts(range: PortRange, text: string): readonly ListedPort[] | string {
  const mismatch = `${quoteAddress(text)} does not match port ${formatPortRange(range)}; omit the port, or use a range of the same size and protocol`;
  const invalid = `${quoteAddress(text)} is not an address; write host:port, for example 10.0.0.5:8080, or unix:/run/docker.sock`;
  if (/^(?:unix:[/~]|npipe:[/\\])/.test(text)) {
    const isPipe = text.startsWith('npipe:');
    const address = isPipe ? text : `unix:${expandHome(text.slice('unix:'.length))}`;
    const invalidPipe = `${quoteAddress(text)} is not a named pipe; named pipes exist only on Windows, and are written as npipe:////./pipe/name`;
    if (parseServiceAddress(address) === undefined) return isPipe ? invalidPipe : invalid;
    if (isUdp(range.from)) return 'a Unix socket cannot receive UDP; use host:port, or remove /udp from the port';
    return countPorts(range) === 1 ? [{ port: range.from, address }] : mismatch;
  }
  const [, start = '', last, protocol] = /^(.*?)(?:(?<=:\d+)-(\d+))?(?:(?<=:[\d-]+)\/(tcp|udp))?$/is.exec(text) ?? [];
  const first = parseAddress(start, portNumber(range.from));
  if (first === undefined) return invalid;
  if (first.port === 0) return 'port 0 cannot be reached; write host:port, for example 10.0.0.5:8080';
  const isHostAlone = parseAddress(start) === undefined;
  const lastPort = isHostAlone ? portNumber(range.to) : Number(last ?? first.port);
  if (lastPort > 65_535) return invalid;
  if (lastPort - first.port + 1 !== countPorts(range)) return mismatch;
  if (protocol !== undefined && (foldCase(protocol) === 'udp') !== isUdp(range.from)) return mismatch;
  return Array.from({ length: countPorts(range) }, (_, offset) => ({
    port: range.from + offset,
    address: formatHostPort({ host: first.host, port: first.port + offset }),
  }));
}

function countPorts({ from, to }: PortRange): number {
  return to - from + 1;
}

function tooManyPorts(what: string, count: number): string {
  return `${what} has ${count} ports, but a node may have at most ${MAX_PORTS_PER_NODE}; split them over several nodes`;
}

const node = z
  .strictObject({
    name: dnsLabelSchema('node name').describe('the name that users dial'),
    ports: z.array(portEntry).min(1),
    labels: reportedLabelsSchema
      .optional()
      .describe('self-reported labels of this node, which override those in labels'),
  })
  .superRefine(({ name, ports: entries }, context) => {
    const seen = new Set<number>();
    for (const [index, entry] of entries.entries()) {
      const repeated = entry.find(({ port }) => seen.has(port));
      for (const { port } of entry) seen.add(port);
      if (repeated === undefined) continue;
      const message = `port ${formatPort(repeated.port)} of node ${name} is listed twice`;
      context.addIssue({ code: 'custom', path: ['ports', index, 'port'], message });
    }
    if (seen.size > MAX_PORTS_PER_NODE)
      context.addIssue({ code: 'custom', path: ['ports'], message: tooManyPorts(`node ${name}`, seen.size) });
  });

/** An agent's `nodes`, with port ranges expanded. Enforces every limit that root proxies apply to the list. */
export const nodesSchema = z
  .array(node)
  .superRefine((list, context) => {
    const seen = new Set<string>();
    for (const [index, { name }] of list.entries()) {
      const message = `node ${name} is listed twice; merge its ports into one entry`;
      if (seen.has(name)) context.addIssue({ code: 'custom', path: [index, 'name'], message });
      seen.add(name);
    }
  })
  .transform((list, context): readonly ListedNode[] => {
    const nodes = list.map(({ name, ports, labels }) => ({ name, ports: ports.flat(), ...(labels && { labels }) }));
    const excess = checkListLimits(nodes);
    if (excess !== undefined)
      context.addIssue({ code: 'custom', message: `${excess}; split the nodes over several agents` });
    return nodes;
  });

/**
 * Returns an error message if root proxies would reject the list for its size.
 *
 * @param reservedBytes Space in the hello that the nodes may not use.
 */
export function checkListLimits(nodes: readonly ListedNode[], reservedBytes = 0): string | undefined {
  if (nodes.length > MAX_NODES_PER_AGENT)
    return `lists ${nodes.length} nodes, but an agent may have at most ${MAX_NODES_PER_AGENT}`;
  const crowded = nodes.find(({ labels = {} }) => Object.keys(labels).length > LABEL_LIMITS.labels);
  if (crowded !== undefined) return `node ${crowded.name} has more than ${LABEL_LIMITS.labels} labels`;
  const long = nodes.find(({ labels = {} }) => formatLabels(labels).join().length > LABEL_LIMITS.listCharacters);
  if (long !== undefined) return `the labels of node ${long.name} exceed ${LABEL_LIMITS.listCharacters} characters`;
  const { offered } = new NodeList(nodes, machineFingerprint());
  const bytes = tunnel.Offer.encode({ nodes: offered }).finish().length;
  const limit = MAX_NODE_LIST_BYTES - reservedBytes;
  if (bytes <= limit) return undefined;
  return `${nodes.some(({ labels }) => labels) ? 'names, ports and labels' : 'names and ports'} take ${bytes} bytes, but root proxies accept at most ${limit}`;
}
