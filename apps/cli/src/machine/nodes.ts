import { readFileSync } from 'node:fs';
import { hostname } from 'node:os';
import { isName } from '@xylem/base';
import { parseServiceAddress } from '@xylem/service';
import { CommandError, STATUS } from '../exit.ts';

/** As the agent's configuration has it. */
export interface NodeEntry {
  readonly name: string;
  /** A port is a number, or `53/udp`. */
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
 * Reads `web=127.0.0.1:22`, `dns=127.0.0.1:53/udp`, and `web:80=10.0.0.5:8080` where users dial another port. A socket file is dialled by the
 * number that its name ends with, as that of PostgreSQL does, else by 80. Throws a CommandError.
 */
export function readNodes(texts: readonly string[]): readonly NodeEntry[] {
  const ports = new Map<string, { port: number | string; address: string }[]>();
  for (const text of texts) {
    const [, name = '', dialled, address = '', udp = ''] =
      /^([^=:]+)(?::(\d+))?=(unix:.+|.+?)(\/udp)?$/.exec(text) ?? [];
    const target = parseServiceAddress(address);
    const own =
      target !== undefined && 'path' in target
        ? Number(/\.([1-9]\d{0,4})$/.exec(target.path)?.[1] ?? SOCKET_FILE_PORT)
        : target?.port;
    if (!isName(name) || own === undefined || own === 0) {
      const rule = 'write name=host:port or name=unix:/path, for example web=127.0.0.1:22; a name is of a-z 0-9 -';
      throw new CommandError(STATUS.usage, `--node ${JSON.stringify(text)} cannot be used; ${rule}`);
    }
    const port = dialled === undefined ? own : Number(dialled);
    ports.set(name, [...(ports.get(name) ?? []), { port: udp === '' ? port : `${port}${udp}`, address }]);
  }
  return [...ports].map(([name, list]) => ({ name, ports: list }));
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
  return [{ name, ports: ports.map((port) => ({ port, address: `127.0.0.1:${port}` })) }];
}

/** Reads `22, 80`. Throws a CommandError for any other text. */
export function readPorts(answer: string): readonly number[] {
  const words = answer.split(/[\s,]+/).filter((word) => word !== '');
  const wrong = words.find((word) => !/^\d{1,5}$/.test(word) || Number(word) < 1 || Number(word) > 65_535);
  if (wrong === undefined && words.length > 0) return [...new Set(words.map(Number))];
  const what = wrong === undefined ? 'no port was chosen' : `${JSON.stringify(wrong)} is not a port`;
  throw new CommandError(STATUS.usage, `${what}; add --node web=127.0.0.1:22 for what users may reach`);
}

/** The first part of the host's name, as names of agents, root proxies and nodes are written. */
export function ownName(): string {
  const name = (hostname().split('.')[0] ?? '').toLowerCase().replaceAll('_', '-').slice(0, 63);
  return isName(name) ? name : 'host';
}
