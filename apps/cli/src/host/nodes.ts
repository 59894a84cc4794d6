import { readFileSync } from 'node:fs';
import { hostname } from 'node:os';
import { foldCase, formatPortRange, isName, numberOf, parsePortRange, portName } from '@xylem/base';
import { formatHostPort, parseAddress } from '@xylem/net';
import { parseServiceAddress } from '@xylem/service';
import { expandHome } from '@xylem/trust/pki';
import { CommandError, STATUS } from '../terminal/exit.ts';

/** As the agent's configuration has it. */
export interface NodeEntry {
  readonly name: string;
  /** A port is a number, `53/udp`, or a range such as `30000-30009`. */
  readonly ports: readonly { readonly port: number | string; readonly address: string }[];
}

/** What usually listens on a port, for people who choose. */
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
/** From here on Linux gives ports out for a while. */
const EPHEMERAL_PORTS = 32_768;
const MOST_SHOWN = 16;
/** State of a listening socket in /proc/net/tcp (proc(5)). */
const LISTENING = '0A';

/** Most programs behind a socket file speak HTTP. */
const SOCKET_FILE_PORT = 80;

/**
 * Reads `web=127.0.0.1:22`, `dns=127.0.0.1:53/udp`, and `web:80=10.0.0.5:8080` where users dial another port. Ports may be ranges. A socket file is dialled by the
 * number that its name ends with, as that of PostgreSQL does, else by 80. Throws a CommandError.
 */
export function readNodes(texts: readonly string[]): readonly NodeEntry[] {
  const ports = new Map<string, { port: number | string; address: string }[]>();
  for (const text of texts) {
    const [, given = '', dialled, target = ''] = /^([^=:]+)(?::([^=]+))?=(.+)$/.exec(text.trim()) ?? [];
    const [name, entry] = [foldCase(given), readPortEntry(dialled, target)];
    if (!isName(name) || entry === undefined) {
      const rule = 'write name=host:port or name=unix:/path, for example web=127.0.0.1:22; a name is of a-z 0-9 -';
      throw new CommandError(STATUS.usage, `--node ${JSON.stringify(text)} cannot be used; ${rule}`);
    }
    ports.set(name, [...(ports.get(name) ?? []), entry]);
  }
  return [...ports].map(([name, list]) => ({ name, ports: list }));
}

function readPortEntry(dialled: string | undefined, text: string): NodeEntry['ports'][number] | undefined {
  const [, target = '', protocol = ''] = /^(unix:.+|.+?)(\/(?:tcp|udp))?$/i.exec(text) ?? [];
  const own = readTarget(target, dialled);
  const ports = dialled ?? own?.ports ?? '';
  const range = parsePortRange(protocol === '' || ports.endsWith(protocol) ? ports : `${ports}${protocol}`);
  if (own === undefined || range === undefined) return undefined;
  return { port: range.from === range.to ? portName(range.from) : formatPortRange(range), address: own.address };
}

/** The address as the agent's configuration has it, and the ports that users dial by default. */
function readTarget(text: string, dialled: string | undefined): { address: string; ports?: string } | undefined {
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

/** TCP ports on which programs of this machine listen, lowest first; none where /proc does not tell. */
export function listeningPorts(read = (path: string): string => readFileSync(path, 'utf8')): readonly number[] {
  const lines = ['/proc/net/tcp', '/proc/net/tcp6'].flatMap((path) => {
    try {
      return read(path).split('\n').slice(1);
    } catch {
      return [];
    }
  });
  const ports = lines.flatMap((line) => {
    const [, local = '', , state] = line.trim().split(/\s+/);
    return state === LISTENING ? Number.parseInt(local.split(':')[1] ?? '', 16) : [];
  });
  return [...new Set(ports)].sort((a, b) => a - b);
}

/** The question what users may reach on this machine. */
export interface Offer {
  readonly text: string;
  /** For an empty answer. */
  readonly usual: readonly number[];
}

export function offerOf(ports: readonly number[]): Offer {
  const lasting = ports.filter((port) => port < EPHEMERAL_PORTS);
  const more = lasting.length > MOST_SHOWN ? ['others'] : [];
  const shown = lasting
    .slice(0, MOST_SHOWN)
    .map((port) => (KNOWN.has(port) ? `${port} (${KNOWN.get(port) ?? ''})` : String(port)));
  const usual = ports.includes(SSH_PORT) ? [SSH_PORT] : [];
  const otherwise = usual.length === 0 ? '' : `, or Enter for ${SSH_PORT}`;
  const listening =
    shown.length === 0
      ? 'no program of this machine listens on a port now'
      : `programs of this machine listen on ${[...shown, ...more].join(', ')}`;
  return {
    text: `${listening}\nwhich may users reach? ports${otherwise}`,
    usual,
  };
}

/** The chosen ports of this machine as one node with the host's name. Throws a CommandError. */
export function ownNode(ports: readonly number[]): readonly NodeEntry[] {
  const name = ownName();
  return [{ name, ports: ports.map((port) => ({ port: portName(port), address: `127.0.0.1:${numberOf(port)}` })) }];
}

/** Reads `22, 80/tcp, 53/udp, 8000-8010`. Throws a CommandError for any other text. */
export function readPorts(answer: string): readonly number[] {
  const words = answer.split(/[\s,]+/).filter((word) => word !== '');
  const wrong = words.find((word) => parsePortRange(word) === undefined);
  const ports = words
    .flatMap((word) => parsePortRange(word) ?? [])
    .flatMap(({ from, to }) => Array.from({ length: to - from + 1 }, (_, offset) => from + offset));
  if (wrong === undefined && ports.length > 0) return [...new Set(ports)];
  const what = wrong === undefined ? 'no port was chosen' : `${JSON.stringify(wrong)} is not a port`;
  throw new CommandError(STATUS.usage, `${what}; add --node web=127.0.0.1:22 for what users may reach`);
}

/** The first part of the host's name, as names of agents, root proxies and nodes are written. */
export function ownName(): string {
  const name = (hostname().split('.')[0] ?? '').toLowerCase().replaceAll('_', '-').slice(0, 63);
  return isName(name) ? name : 'host';
}
