import { randomInt } from 'node:crypto';
import { createServer } from 'node:net';
import type { Server } from 'node:net';

const LOOPBACK = '127.0.0.1';
/**
 * The range is below the kernel's ephemeral ports (from 32,768 on Linux and 49,152 elsewhere), so a port is not taken
 * by chance between allocation and binding.
 */
const FIRST = 20_000;
const BLOCKS = 240;
/** Ports are reserved in blocks. A process owns a block while it listens on the block's first port. */
const BLOCK_PORTS = 50;
const ATTEMPTS = 10 * BLOCKS;
const SERVER_PORTS = [7_100, 7_101, 7_201, 9_100, 9_101, 9_102];
/** The demo's nodes also prefer 7400 and 7401. */
const DRILL_PORTS = [7_300, 7_301, 7_400, 7_401, 9_300, 9_301];

/** First port of the current block and the number of its ports in use. The initial block counts as full. */
let block = Promise.resolve(0);
let taken = BLOCK_PORTS;

/**
 * Returns unused TCP ports on 127.0.0.1, reserved for the lifetime of this process. Each port is returned only once,
 * so two servers cannot be given the same port before either is listening.
 */
export async function freePorts(count: number): Promise<readonly number[]> {
  const ports: number[] = [];
  while (ports.length < count) {
    const port = await nextPort();
    const server = await listenOn(port);
    if (server === undefined) continue;
    await new Promise((resolve) => server.close(resolve));
    ports.push(port);
  }
  return ports;
}

/** Allocates one port with `freePorts` and returns it as host:port. */
export async function freeAddress(): Promise<string> {
  const [port] = await freePorts(1);
  return `${LOOPBACK}:${port}`;
}

/**
 * Occupies the default private ports of `xylem server`, `xylem join` and a restore drill until this process exits, so
 * that each service chooses ports of its own. Services that different tests configure at the same time would all find
 * the defaults free.
 */
export async function occupyDefaultServicePorts(): Promise<void> {
  for (const placeholder of await Promise.all([...SERVER_PORTS, ...DRILL_PORTS].map((port) => listenOn(port))))
    placeholder?.on('connection', (socket) => socket.destroy()).unref();
}

async function nextPort(): Promise<number> {
  if (taken === BLOCK_PORTS) {
    block = claimBlock();
    taken = 1;
  }
  const offset = taken;
  taken += 1;
  return (await block) + offset;
}

/** Reserves a block by listening on its first port until this process exits. */
async function claimBlock(): Promise<number> {
  for (let attempt = 0; attempt < ATTEMPTS; attempt += 1) {
    const first = FIRST + BLOCK_PORTS * randomInt(BLOCKS);
    const server = await listenOn(first);
    if (server === undefined) continue;
    server.on('connection', (socket) => socket.destroy()).unref();
    return first;
  }
  throw new Error(`no free block of ${BLOCK_PORTS} ports at or above ${FIRST}; stop the processes that use them`);
}

function listenOn(port: number): Promise<Server | undefined> {
  return new Promise((resolve) => {
    const server = createServer();
    server.once('error', () => resolve(undefined));
    server.listen({ port, host: LOOPBACK, exclusive: true }, () => resolve(server));
  });
}
