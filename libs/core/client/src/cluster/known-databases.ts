/**
 * Caches which nodes are databases, so that a failed dial can be explained in the database's protocol. A root proxy's
 * node list can add an entry, and the node's agent can correct it.
 */
import { readFileSync, statSync } from 'node:fs';
import { join } from 'node:path';
import { isName } from '@xylem/base';
import type { Target } from '@xylem/base';
import { writeKeyFile } from '@xylem/pki';
import type { access } from '@xylem/wire/access';

/** Holds one `<node>.<site> <port> <protocol>` per line. Port 0 means the node's only port. */
const DATABASES_FILE = 'databases';
const MAX_KNOWN_DATABASES = 10_000;

type DatabaseProtocol = 'postgres' | 'mysql';

export interface DatabaseTarget extends Target {
  readonly protocol: DatabaseProtocol;
}

type Entries = Map<string, Pick<DatabaseTarget, 'port' | 'protocol'>>;

const parsedFiles = new Map<string, { readonly version: string; readonly entries: Entries }>();

export function parseDatabaseProtocol(text: string | undefined): DatabaseProtocol | undefined {
  return text === 'postgres' || text === 'mysql' ? text : undefined;
}

/** Returns the databases in a response, including those that are offline or must be requested. */
export function listDatabases({ leaves, absent, requestable }: access.ListNodesResponse): readonly DatabaseTarget[] {
  const own = [...leaves, ...absent].flatMap(({ leaf, nodes }) =>
    nodes.flatMap((node) => (node.databaseProtocol === undefined ? [] : { ...node, leaf })),
  );
  return [...own, ...(requestable?.nodes ?? [])].flatMap(({ name, leaf, ports: [port = 0], databaseProtocol }) => {
    const protocol = parseDatabaseProtocol(databaseProtocol);
    return protocol !== undefined && isName(name) && isName(leaf) ? { node: name, leaf, port, protocol } : [];
  });
}

export function findDatabaseProtocol(directory: string, { node, leaf, port }: Target): DatabaseProtocol | undefined {
  const known = readEntries(directory).get(`${node}.${leaf}`);
  return port === 0 || known?.port === 0 || known?.port === port ? known?.protocol : undefined;
}

/** Adds the databases that are not known yet. */
export function rememberDatabases(directory: string, databases: readonly DatabaseTarget[]): void {
  const entries = readEntries(directory);
  const { size } = entries;
  for (const { node, leaf, port, protocol } of databases) {
    const name = `${node}.${leaf}`;
    if (!entries.has(name) && entries.size < MAX_KNOWN_DATABASES) entries.set(name, { port, protocol });
  }
  if (entries.size > size) writeEntries(directory, entries);
}

/** Records whether the target is a database, as reported by its agent on a sealed lane. */
export function confirmDatabase(directory: string, target: Target, protocol: DatabaseProtocol | undefined): void {
  if (findDatabaseProtocol(directory, target) === protocol) return;
  const [entries, name] = [readEntries(directory), `${target.node}.${target.leaf}`];
  if (protocol === undefined) entries.delete(name);
  else entries.set(name, { port: target.port, protocol });
  writeEntries(directory, entries);
}

function readEntries(directory: string): Entries {
  const file = join(directory, DATABASES_FILE);
  const parsed = parsedFiles.get(file);
  const entries: Entries = new Map();
  try {
    const stats = statSync(file, { throwIfNoEntry: false });
    const version = stats === undefined ? '' : `${stats.ino} ${stats.mtimeMs} ${stats.size}`;
    if (parsed?.version === version) return parsed.entries;
    const text = stats === undefined ? '' : readFileSync(file, 'utf8');
    for (const [, name = '', port, word] of text.matchAll(/^(\S+) (\d+) (\w+)/gm)) {
      const protocol = parseDatabaseProtocol(word);
      if (protocol !== undefined) entries.set(name, { port: Number(port), protocol });
    }
    parsedFiles.set(file, { version, entries });
    return entries;
  } catch {
    return parsed?.entries ?? entries;
  }
}

function writeEntries(directory: string, entries: Entries): void {
  const lines = [...entries].map(([name, { port, protocol }]) => `${name} ${port} ${protocol}\n`);
  try {
    writeKeyFile(join(directory, DATABASES_FILE), lines.join(''));
  } catch {
    // The directory may be read-only. This process still has the entries in memory.
  }
}
