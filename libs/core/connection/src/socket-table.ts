/** Reads Linux's socket tables (proc_net(5)). Node has no netlink socket, so one socket cannot be queried directly. */
import { closeSync, openSync, readSync } from 'node:fs';
import { isIPv4 } from 'node:net';
import { endianness } from 'node:os';
import { setImmediate as nextTurn } from 'node:timers/promises';

export type SocketTable = 'tcp' | 'tcp6' | 'udp' | 'udp6';

export interface SocketRow {
  /** Local and remote addresses, in the format of `formatSocketTableAddress`. */
  readonly local: string;
  readonly remote: string;
  readonly isListening: boolean;
  /** The bytes that the peer has yet to acknowledge, sent or not. */
  readonly queuedBytes: number;
  readonly uid: number;
  /** False once the owning process has closed the socket. */
  readonly hasProcess: boolean;
  /** Retransmissions and probes since the peer last acknowledged anything. */
  readonly unanswered: number;
}

interface Search {
  readonly text: string;
  readonly wanted: 'first' | 'all';
  readonly rows: SocketRow[];
  readonly resolve: (rows: readonly SocketRow[]) => void;
}

/**
 * Maximum time for which the table is read synchronously before yielding. The kernel returns only one page per read, so
 * asynchronous reads would spend more time on thread pool round trips than on reading.
 */
const SLICE_MS = 2;
const TCP_LISTEN = '0A';
const buffer = Buffer.allocUnsafeSlow(65_536);
/** Searches that wait for the next pass over each table. A table has an entry while it is being read. */
const queued = new Map<SocketTable, Search[]>();

/**
 * Returns the rows that contain `text`. The pass over the table starts after this call, so no row predates the call.
 * Concurrent searches share one pass.
 */
export function findSockets(table: SocketTable, text: string, wanted: Search['wanted']): Promise<readonly SocketRow[]> {
  return new Promise((resolve) => {
    const search = { text, wanted, rows: [], resolve };
    const others = queued.get(table);
    if (others !== undefined) return void others.push(search);
    queued.set(table, [search]);
    void serveSearches(table);
  });
}

async function serveSearches(table: SocketTable): Promise<void> {
  const waiting = queued.get(table) ?? [];
  while (waiting.length > 0) {
    await nextTurn();
    const open = new Set(waiting.splice(0));
    for await (const lines of readSocketTable(table)) {
      for (const search of open) {
        if (!lines.includes(search.text)) continue;
        search.rows.push(...parseSocketRows(lines.split('\n').filter((line) => line.includes(search.text))));
        if (search.wanted === 'all') continue;
        open.delete(search);
        search.resolve(search.rows);
      }
      if (open.size === 0) break;
    }
    for (const { resolve, rows } of open) resolve(rows);
  }
  queued.delete(table);
}

/**
 * Yields the table in blocks of whole lines, and stops at the first read error. It blocks the event loop for up to 2 ms
 * at a time.
 */
export async function* readSocketTable(table: SocketTable): AsyncGenerator<string> {
  let fd: number | undefined;
  try {
    fd = openSync(`/proc/self/net/${table}`, 'r');
    let [partial, yieldAt] = ['', performance.now() + SLICE_MS];
    for (let bytes = readSync(fd, buffer); bytes > 0; bytes = readSync(fd, buffer)) {
      const text = partial + buffer.toString('latin1', 0, bytes);
      const end = text.lastIndexOf('\n') + 1;
      partial = text.slice(end);
      yield text.slice(0, end);
      if (performance.now() < yieldAt) continue;
      await nextTurn();
      yieldAt = performance.now() + SLICE_MS;
    }
  } catch {
    // The table does not exist on other systems, or on kernels without IPv6.
  } finally {
    if (fd !== undefined) closeSync(fd);
  }
}

export function parseSocketRows(lines: readonly string[]): SocketRow[] {
  return lines.flatMap((line) => {
    const [slot = '', local = '', remote = '', state, queues = '', ...rest] = line.trim().split(/\s+/);
    const [, retransmits = '', uid, probes, inode] = rest;
    if (!slot.endsWith(':')) return [];
    const unanswered = Number.parseInt(retransmits, 16) + Number(probes);
    const [isListening, queuedBytes] = [state === TCP_LISTEN, Number.parseInt(queues, 16)];
    return [{ local, remote, isListening, queuedBytes, uid: Number(uid), hasProcess: inode !== '0', unanswered }];
  });
}

/** An address as the tables print it: 32-bit words in host byte order, so 127.0.0.1:80 is usually 0100007F:0050. */
export function formatSocketTableAddress(address: string, port: number): string {
  const bytes = isIPv4(address) ? Buffer.from(address.split('.').map(Number)) : ipv6Bytes(address);
  if (endianness() === 'LE') bytes.swap32();
  return `${bytes.toString('hex')}:${port.toString(16).padStart(4, '0')}`.toUpperCase();
}

function ipv6Bytes(address: string): Buffer {
  // URL rewrites an embedded IPv4 address as two groups.
  const canonical = new URL(`http://[${address.replace(/%.*/, '')}]`).hostname.slice(1, -1);
  const [head = '', tail = ''] = canonical
    .split('::')
    .map((part) => (part.match(/[0-9a-f]+/g) ?? []).map((group) => group.padStart(4, '0')).join(''));
  return Buffer.from(head.padEnd(32 - tail.length, '0') + tail, 'hex');
}
