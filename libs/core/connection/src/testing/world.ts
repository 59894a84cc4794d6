import { connect, createServer } from 'node:net';
import type { Server, Socket } from 'node:net';
import { Connection } from '../connection.ts';
import type { ConnectionResult } from '../connection.ts';
import type { ReadThrottleFactory } from '../read-throttle.ts';
import { Lane } from '../lane.ts';
import { ResumableEndpoint } from '../resumable/resumable-endpoint.ts';
import { SocketEndpoint } from '../socket-endpoint.ts';

/** A complete data path on loopback: user, root proxy, optional second root proxy, leaf agent and node. */
export interface ConnectionFixture {
  /** Opens a user connection to the node, reusing idle lanes. */
  dial(): Promise<DialledConnection>;
  /** Lanes that the agent has opened so far. */
  readonly lanesOpened: number;
  /** Breaks the lanes between agent and root proxy. */
  cutLanes(): void;
  close(): Promise<void>;
}

export interface DialledConnection {
  readonly user: Socket;
  /** The node's end of the connection. */
  readonly node: Socket;
  readonly atProxy: Connection;
  readonly atAgent: Connection;
  /** The connection at the second root proxy, if there is one. */
  readonly hop: Connection | undefined;
  readonly ends: Promise<readonly ConnectionResult[]>;
}

export interface ConnectionFixtureOptions {
  /** Number of additional root proxies between the user's root proxy and the agent: 0 (default) or 1. */
  readonly hops?: 0 | 1;
  /** Transforms the bytes on the agent's lanes, starting with the first payload. */
  readonly tamper?: (bytes: Buffer) => Buffer;
  /** Throttles all reads at the root proxies. By default, reads are not throttled. */
  readonly gate?: ReadThrottleFactory;
}

const TIMEOUT_MS = 5_000;

export async function createConnectionFixture(options: ConnectionFixtureOptions = {}): Promise<ConnectionFixture> {
  const { hops = 0, gate, tamper } = options;
  const sockets = new Set<Socket>();
  const servers: Server[] = [];
  const doors = {
    node: new Queue<Socket>(),
    user: new Queue<Socket>(),
    agent: new Queue<Socket>(),
    peer: new Queue<Socket>(),
  };
  const listen = async (name: keyof typeof doors): Promise<() => Socket> => {
    const server = createServer({ allowHalfOpen: name !== 'agent' && name !== 'peer', noDelay: true }, (socket) =>
      doors[name].push(keep(sockets, socket)),
    );
    servers.push(server);
    await new Promise<void>((resolve) => server.listen(0, '127.0.0.1', resolve));
    const address = server.address();
    const port = typeof address === 'object' && address !== null ? address.port : 0;
    return () =>
      keep(
        sockets,
        connect({ port, host: '127.0.0.1', noDelay: true, allowHalfOpen: name === 'node' || name === 'user' }),
      );
  };
  const toNode = await listen('node');
  const toFront = await listen('user');
  const toProxy = await listen('agent');
  const toPeer = await listen('peer');
  const idle = { agent: new Map<Lane, Lane>(), peer: new Map<Lane, Lane>() };
  const wires: Socket[] = [];
  let lanesOpened = 0;

  /** Returns both ends of an idle lane, with the initiator first. */
  const lane = async (between: 'agent' | 'peer'): Promise<readonly [Lane, Lane]> => {
    for (const [near, far] of idle[between]) {
      idle[between].delete(near);
      if (near.isOpen && far.isOpen) return [near, far];
    }
    const socket = between === 'agent' ? toProxy() : toPeer();
    const accepted = await doors[between].take();
    if (between === 'agent') {
      lanesOpened += 1;
      wires.push(socket, accepted);
      if (tamper !== undefined) tamperWith(socket, tamper);
    }
    return [new Lane(socket), new Lane(accepted)];
  };

  const dial = async (): Promise<DialledConnection> => {
    const user = toFront();
    const nodeAtAgent = toNode();
    const [userAtProxy, node] = await Promise.all([doors.user.take(), doors.node.take()]);
    const [agentEnd, proxyEnd] = await lane('agent');
    agentEnd.send({ $case: 'outcome', value: { code: 1, detail: '', via: [] } });
    const atAgent = new Connection(new ResumableEndpoint(agentEnd), new SocketEndpoint(nodeAtAgent));
    const outcome = await proxyEnd.next(TIMEOUT_MS);
    if (outcome?.$case !== 'outcome') throw new Error(`no outcome but ${outcome?.$case}`);
    let towardsNode = proxyEnd;
    let hop: Connection | undefined;
    let between: readonly [Lane, Lane] | undefined;
    if (hops === 1) {
      between = await lane('peer');
      hop = new Connection(between[1], proxyEnd, gate);
      towardsNode = between[0];
    }
    const atProxy = new Connection(new SocketEndpoint(userAtProxy), new ResumableEndpoint(towardsNode), gate);
    const ends = Promise.all([atProxy.closed, atAgent.closed, ...(hop === undefined ? [] : [hop.closed])]).then(
      (all) => {
        idle.agent.set(agentEnd, proxyEnd);
        if (between !== undefined) idle.peer.set(...between);
        return all.slice(0, 2);
      },
    );
    return { user, node, atProxy, atAgent, hop, ends };
  };

  return {
    dial,
    get lanesOpened() {
      return lanesOpened;
    },
    cutLanes: () => wires.forEach((socket) => socket.destroy()),
    close: async () => {
      for (const socket of sockets) socket.destroy();
      await Promise.all(servers.map((server) => new Promise((resolve) => server.close(resolve))));
    },
  };
}

function tamperWith(socket: Socket, tamper: (bytes: Buffer) => Buffer): void {
  const write = socket._write.bind(socket);
  socket._write = (chunk: Buffer, encoding, done) => write(tamper(chunk), encoding, done);
  socket._writev = (chunks, done) =>
    write(tamper(Buffer.concat(chunks.map(({ chunk }) => chunk as Buffer))), 'buffer' as BufferEncoding, done);
}

function keep(sockets: Set<Socket>, socket: Socket): Socket {
  sockets.add(socket);
  socket.on('error', () => undefined);
  socket.on('close', () => sockets.delete(socket));
  return socket;
}

/** An asynchronous FIFO queue. */
class Queue<T> {
  readonly #items: T[] = [];
  readonly #waiting: ((item: T) => void)[] = [];

  push(item: T): void {
    const waiting = this.#waiting.shift();
    if (waiting === undefined) this.#items.push(item);
    else waiting(item);
  }

  take(): Promise<T> {
    const item = this.#items.shift();
    return item === undefined ? new Promise((resolve) => this.#waiting.push(resolve)) : Promise.resolve(item);
  }
}
