import { hostname } from 'node:os';
import { foldCase, formatPortRange, isName, portNumber, parsePortRange, formatPort } from '@xylem/base';
import { formatHostPort, parseAddress } from '@xylem/net';
import { parseServiceAddress } from '@xylem/service';
import { readIdentityMetadata } from '@xylem/pki';
import { expandHome } from '@xylem/platform/home';
import { deriveHostLabel } from '@xylem/platform';
import { checkAddressPath } from '../terminal/address-paths.ts';
import { CommandError, STATUS } from '../terminal/exit.ts';

/** A node in the format of the agent's configuration file. */
export interface NodeEntry {
  readonly name: string;
  /** A port is a number, `53/udp`, or a range such as `30000-30009`. */
  readonly ports: readonly { readonly port: number | string; readonly address: string }[];
}

/** Labels of well-known ports, shown in the port prompt. */
const KNOWN: ReadonlyMap<number, string> = new Map([
  [22, 'ssh'],
  [80, 'http'],
  [443, 'https'],
  [1433, 'sql server'],
  [3306, 'mysql'],
  [3389, 'remote desktop'],
  [5432, 'postgres'],
  [5900, 'vnc'],
  [6379, 'redis'],
  [8080, 'http'],
  [27017, 'mongodb'],
]);
const SSH_PORT = 22;
/** Start of the Linux ephemeral port range. */
const EPHEMERAL_PORTS = 32_768;
const MAX_LISTED = 16;

/** Default port for a Unix socket, because most services behind one speak HTTP. */
const SOCKET_FILE_PORT = 80;

/**
 * Parses `--node` values such as `web=127.0.0.1:22`, `dns=127.0.0.1:53/udp` and `web:80=10.0.0.5:8080`. The last form
 * exposes port 8080 as port 80. Ports may be ranges. By default, a Unix socket whose name ends in a number (as
 * PostgreSQL's does) is exposed on that port, and any other on port 80. Throws a CommandError for invalid values.
 */
export function readNodes(texts: readonly string[], label = '--node'): readonly NodeEntry[] {
  const ports = new Map<string, { port: number | string; address: string }[]>();
  for (const text of texts) {
    const [, given = '', dialled, target = ''] = /^([^=:]+)(?::([^=]+))?=(.+)$/.exec(text.trim()) ?? [];
    const [name, entry] = [foldCase(given), readPortEntry(dialled, target)];
    if (!isName(name) || entry === undefined) {
      const rule =
        'write name=host:port or name=unix:/path, for example web=127.0.0.1:22; names may contain a-z, 0-9 and -';
      throw new CommandError(STATUS.usage, `invalid ${label} ${JSON.stringify(text)}; ${rule}`);
    }
    checkAddressPath(`${label} ${name}`, target.replace(/\/(?:tcp|udp)$/i, ''), 'warn');
    ports.set(name, [...(ports.get(name) ?? []), entry]);
  }
  return [...ports].map(([name, list]) => ({ name, ports: list }));
}

function readPortEntry(dialled: string | undefined, text: string): NodeEntry['ports'][number] | undefined {
  const [, target = '', protocol = ''] = /^((?:unix|npipe):.+|.+?)(\/(?:tcp|udp))?$/i.exec(text) ?? [];
  const own = readTarget(target, dialled);
  const ports = dialled ?? own?.ports ?? '';
  const range = parsePortRange(protocol === '' || ports.endsWith(protocol) ? ports : `${ports}${protocol}`);
  if (own === undefined || range === undefined) return undefined;
  return { port: range.from === range.to ? formatPort(range.from) : formatPortRange(range), address: own.address };
}

/** Returns the address in the agent's configuration format, and the ports to expose by default. */
function readTarget(text: string, dialled: string | undefined): { address: string; ports?: string } | undefined {
  if (text.startsWith('npipe:'))
    return parseServiceAddress(text) === undefined ? undefined : { address: text, ports: String(SOCKET_FILE_PORT) };
  if (/^unix:[/~]/.test(text)) {
    const address = `unix:${expandHome(text.slice('unix:'.length))}`;
    const [, ports = String(SOCKET_FILE_PORT)] = /\.([1-9]\d{0,4})$/.exec(address) ?? [];
    return parseServiceAddress(address) === undefined ? undefined : { address, ports };
  }
  const [, start = '', last = ''] = /^(.*?)((?<=:\d+)-\d+)?$/.exec(text) ?? [];
  const first = parseAddress(start);
  if (first !== undefined)
    return first.port === 0 ? undefined : { address: `${formatHostPort(first)}${last}`, ports: `${first.port}${last}` };
  return dialled !== undefined && parseAddress(text, 1) !== undefined ? { address: text } : undefined;
}

export interface PortPrompt {
  readonly text: string;
  /** The ports to expose if the answer is empty. */
  readonly usual: readonly number[];
}

export function buildPortPrompt(ports: readonly number[]): PortPrompt {
  const stablePorts = ports.filter((port) => port < EPHEMERAL_PORTS);
  const more = stablePorts.length > MAX_LISTED ? ['others'] : [];
  const listed = stablePorts
    .slice(0, MAX_LISTED)
    .map((port) => (KNOWN.has(port) ? `${port} (${KNOWN.get(port) ?? ''})` : String(port)));
  const usual = ports.includes(SSH_PORT) ? [SSH_PORT] : [];
  const otherwise = usual.length === 0 ? '' : `, or Enter for ${SSH_PORT}`;
  const listening =
    listed.length === 0
      ? 'no listening ports found on this machine'
      : `listening ports on this machine: ${[...listed, ...more].join(', ')}`;
  return {
    text: `${listening}\nenter the ports to expose${otherwise}`,
    usual,
  };
}

/** Returns one node, named after this host, that exposes the given local ports. */
export function localHostNode(ports: readonly number[]): readonly NodeEntry[] {
  const name = deriveHostLabel();
  return [{ name, ports: ports.map((port) => ({ port: formatPort(port), address: `localhost:${portNumber(port)}` })) }];
}

/** Parses a list such as `22, 80/tcp, 53/udp, 8000-8010`. Throws a CommandError if it is invalid. */
export function readPorts(answer: string): readonly number[] {
  const words = answer.split(/[\s,]+/).filter((word) => word !== '');
  const wrong = words.find((word) => parsePortRange(word) === undefined);
  const ports = words
    .flatMap((word) => parsePortRange(word) ?? [])
    .flatMap(({ from, to }) => Array.from({ length: to - from + 1 }, (_, offset) => from + offset));
  if (wrong === undefined && ports.length > 0) return [...new Set(ports)];
  const what = wrong === undefined ? 'no port was chosen' : `invalid port ${JSON.stringify(wrong)}`;
  throw new CommandError(STATUS.usage, `${what}; to expose a service, add --node web=127.0.0.1:22`);
}

/**
 * Returns the default name of an agent or root proxy. Earlier releases named a machine `host` if its host name is not a
 * valid name, and it keeps that name if its identity is in `directory`.
 */
export function defaultMemberName(directory: string): string {
  const hasJoinedAsHost = readIdentityMetadata(directory)?.identity.endsWith('/host') === true;
  return deriveHostLabel(hostname(), hasJoinedAsHost ? 'host' : undefined);
}
