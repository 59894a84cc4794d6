/**
 * Greedy discovery over plain TCP. An agent knows only a load balancer's address, and claims every server behind it,
 * as servers start and stop. A real service must also authenticate its peers, and ping them.
 */
import { once } from 'node:events';
import { connect, createServer } from 'node:net';
import type { AddressInfo, Server, Socket } from 'node:net';
import { createInterface } from 'node:readline';
import { pipeline } from 'node:stream';
import { deserialize, serialize } from 'node:v8';

import { defaultLeafConfig, defaultRootConfig, Driver, GreedyDiscovery, RootDiscovery } from '@xylem/discovery/library';
import type {
  AgentId,
  Clock,
  DialId,
  Incarnation,
  InstanceNonce,
  LeafEffect,
  LeafEvent,
} from '@xylem/discovery/library';
import type { LeafId, ProxyId, ProxyRecord, RootEffect, RootEvent, TunnelId } from '@xylem/discovery/library';

const random = { next: Math.random };
const clock: Clock = {
  now: () => performance.now(),
  at(instant, ring) {
    const timer = setTimeout(ring, Math.ceil(instant - performance.now()));
    return () => clearTimeout(timer);
  },
};

/** Each message is one event of the other side's state machine. */
function send(socket: Socket, event: object): void {
  socket.write(`${serialize(event).toString('base64')}\n`);
}

function receive(socket: Socket, onEvent: (event: object) => void): void {
  const lines = createInterface({ input: socket }).on('error', () => socket.destroy());
  lines.on('line', (line) => onEvent(deserialize(Buffer.from(line, 'base64')) as object));
}

async function listen(accept: (socket: Socket) => void): Promise<[Server, port: number]> {
  const server = createServer(accept).listen(0, '127.0.0.1');
  await once(server, 'listening');
  return [server, (server.address() as AddressInfo).port];
}

/** The membership. Xylem keeps it in etcd; any source with an increasing revision will do. */
const servers = new Map<string, ProxyRecord & { port: number; driver: Driver<RootEvent, RootEffect> }>();
let revision = 0n;

function announceMembers(): void {
  const proxies = Array.from(servers.values(), ({ port: _port, driver: _driver, ...record }) => record);
  for (const each of servers.values()) each.driver.feed({ type: 'membershipChanged', snapshot: { revision, proxies } });
}

/** Resolves with a function that kills the server. */
async function startServer(id: ProxyId): Promise<() => void> {
  const sockets = new Map<TunnelId, Socket>();
  const incarnation = (revision += 1n) as Incarnation;
  const driver = new Driver(new RootDiscovery(defaultRootConfig(id), random, clock.now()), clock, (effect) => {
    const socket = 'tunnel' in effect ? sockets.get(effect.tunnel) : undefined;
    if (socket === undefined) return;
    if (effect.type === 'sendGossip') send(socket, { type: 'gossipReceived', snapshot: effect.snapshot });
    else if (effect.type === 'grantClaim') send(socket, { type: 'claimGranted' });
    else if (effect.type === 'reportHeld') send(socket, { type: 'claimHeld', holder: effect.holder });
    else if (effect.type === 'closeTunnel') socket.destroy();
  });
  const [server, port] = await listen((socket) => {
    const tunnel = crypto.randomUUID() as TunnelId;
    send(socket, { type: 'tunnelEstablished', proxy: id, incarnation });
    receive(socket, (event) => {
      sockets.set(tunnel, socket);
      driver.feed({ ...event, tunnel } as RootEvent);
    });
    // A connection that has sent nothing, such as a health check, is no tunnel.
    socket.on('close', () => sockets.delete(tunnel) && driver.feed({ type: 'tunnelClosed', tunnel }));
  });
  servers.set(id, { id, incarnation, state: 'ready', port, driver });
  announceMembers();
  return () => {
    server.close();
    for (const socket of sockets.values()) socket.destroy();
  };
}

/** A connection starts with the name of the server that it wants, padded to this length. TLS has its server name for that. */
const NAME_BYTES = 8;
const [, balancerPort] = await listen((client) => {
  client.on('error', () => client.destroy());
  client.once('readable', () => {
    const wanted = String(client.read(NAME_BYTES)).trim();
    const [server] = wanted === '' ? servers.values() : [servers.get(wanted)];
    if (server === undefined) client.destroy();
    else pipeline(client, connect(server.port, '127.0.0.1'), client, () => client.destroy());
  });
});

const [leaf, name, nonce] = ['berlin' as LeafId, 'a1' as AgentId, crypto.randomUUID() as InstanceNonce];
const discovery = new GreedyDiscovery(defaultLeafConfig(leaf, name), random, clock.now());
const connections = new Map<DialId | TunnelId, Socket>();
const agent: Driver<LeafEvent, LeafEffect> = new Driver(discovery, clock, (effect) => {
  if (effect.type === 'cancelDial') connections.get(effect.dial)?.destroy();
  if (effect.type === 'closeTunnel') connections.get(effect.tunnel)?.destroy();
  if (effect.type !== 'dial') return;
  const [{ dial, target = '' }, tunnel] = [effect, `t${effect.dial}` as TunnelId];
  const socket = connect(balancerPort, '127.0.0.1');
  const cancelDeadline = clock.at(effect.deadline, () => socket.destroy());
  connections.set(dial, socket);
  socket.write(target.padEnd(NAME_BYTES));
  send(socket, { type: 'attachRequested', leaf, agent: name, nonce });
  receive(socket, (event) => {
    cancelDeadline();
    connections.set(tunnel, socket);
    agent.feed({ ...event, dial, tunnel } as LeafEvent);
  });
  socket.on('close', () => {
    connections.delete(dial);
    if (connections.delete(tunnel)) agent.feed({ type: 'tunnelClosed', tunnel, graceful: false, reason: 'closed' });
    else agent.feed({ type: 'dialFailed', dial, reason: 'lost', retryAfterMs: 0 });
  });
});

async function waitUntil(isDone: (status: ReturnType<typeof discovery.status>) => boolean): Promise<void> {
  while (!isDone(discovery.status())) await new Promise((resolve) => setTimeout(resolve, 10));
}

async function reportWhenComplete(): Promise<void> {
  const listKnown = () => discovery.status().entries.flatMap(({ proxy, state }) => (state === 'gone' ? [] : proxy));
  await waitUntil(({ claimed }) => claimed === servers.size && listKnown().length === claimed);
  console.log(`claimed ${listKnown().join(', ')} with ${discovery.status().dialsTotal} dials`);
}

for (const id of ['p1', 'p2', 'p3']) await startServer(id as ProxyId);
agent.start();
await reportWhenComplete();
const kill = await startServer('p4' as ProxyId);
await reportWhenComplete();

// The agent keeps dialling a dead server until it leaves the membership, as it does when its lease expires.
kill();
await waitUntil(({ dialsTotal }) => dialsTotal > 5);
servers.delete('p4');
revision += 1n;
announceMembers();
await reportWhenComplete();
process.exit();
