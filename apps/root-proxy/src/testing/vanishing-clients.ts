/**
 * Run by client-timeout.long.test.ts in its own network namespace. Connects clients from an extra loopback address, drops
 * all packets from that address, and prints how each connection ended at the node.
 */
import { execFileSync } from 'node:child_process';
import { once } from 'node:events';
import { connect } from 'node:net';
import type { Socket } from 'node:net';
import { setTimeout as delay } from 'node:timers/promises';
import { openLane } from '@xylem/connection';
import { memoryTlsSource } from '@xylem/pki';
import { eventually } from '@xylem/testkit/eventually';
import { DOMAIN } from './credentials.ts';
import { LaneEnd } from './lane-end.ts';
import { buildOpenMessage, dialForOutcome, signed } from './user-channel.ts';
import { claimedBy, World } from './world.ts';

const TIMEOUT_MS = 4_000;
const LAPTOP = '127.0.0.2';
const PLENTY = { dialsPerSecond: 100, dialBurst: 100, connections: 100 };

function ip(command: string): void {
  execFileSync('ip', command.split(' '));
}

ip('link set lo up');
const world = await World.create();
const endings: Record<string, string> = {};
let name = '';
await world.node('web', (socket: Socket) => {
  const own = name;
  endings[own] = 'open';
  socket.on('error', (error: NodeJS.ErrnoException) => (endings[own] = error.code ?? '')).resume();
  // TCP keepalive sends no probes while data is unacknowledged.
  const piece = Buffer.alloc(own === 'slow reader' ? 1_000_000 : 1);
  setInterval(() => socket.writableNeedDrain || socket.write(piece), 50);
});
const p1 = await world.proxy('p1', { limits: { perUser: PLENTY, perLeaf: PLENTY, clientTimeoutMs: TIMEOUT_MS } });
await world.agent('berlin', 'a1');
await eventually('p1 is claimed', () => claimedBy(p1, 'a1'));

async function httpConnect(as: string, localAddress: string): Promise<void> {
  name = as;
  const socket = connect({ host: '127.0.0.1', port: p1.ports.public, localAddress }).on('error', () => undefined);
  socket.write(
    `CONNECT web.berlin:80 HTTP/1.1\r\nHost: web.berlin:80\r\nProxy-Authorization: Bearer ${world.token('alice')}\r\n\r\n`,
  );
  await once(socket, 'readable');
  await eventually('the node has accepted', () => as in endings);
}
await httpConnect('slow reader', '127.0.0.1');
await httpConnect('HTTP CONNECT', LAPTOP);

name = 'lane without heartbeats';
ip(`route replace local 127.0.0.1 dev lo table local src ${LAPTOP}`);
const own = await world.credentials.material({ kind: 'user', user: 'alice' });
const { lane } = await openLane({
  address: `127.0.0.1:${p1.ports.public}`,
  tls: memoryTlsSource(own),
  serverName: DOMAIN,
});
ip('route replace local 127.0.0.1 dev lo table local src 127.0.0.1');
await dialForOutcome(lane, buildOpenMessage(signed(own, 'p1')));
await new LaneEnd(lane).waitToReceive('\0', 30_000);

ip('rule add pref 2 table local');
ip(`rule add pref 1 from ${LAPTOP} blackhole`);
ip('rule del pref 0');
const gone = (): boolean => endings['HTTP CONNECT'] !== 'open' && endings['lane without heartbeats'] !== 'open';
await eventually('the vanished clients are cut off', gone, { timeoutMs: 30_000 }).catch(() => undefined);
await delay(TIMEOUT_MS / 2);
console.log(JSON.stringify(endings));
await world.close();
process.exit();
