import assert from 'node:assert/strict';
import { createSocket } from 'node:dgram';
import { once } from 'node:events';
import { connect, createServer } from 'node:net';
import type { Server, Socket } from 'node:net';
import { duplexPair } from 'node:stream';
import { test } from 'node:test';
import type { TestContext } from 'node:test';
import { Connection, Lane, ResumableEndpoint } from '@xylem/connection';
import type { Endpoint, EndpointListener } from '@xylem/connection';
import { freeAddress } from '@xylem/testkit';
import { publicationLoginId } from '@xylem/api';
import type { RouterDialRequest } from '@xylem/proxy/routing/types';
import { PublishedPorts } from './ports.ts';
import type { OpenConnection } from '../routing/open-connection.ts';

/** A node that echoes its input. */
class Echo implements Endpoint {
  #listener: EndpointListener | undefined;
  start(listener: EndpointListener): void {
    this.#listener = listener;
  }
  write(pieces: readonly Buffer[]): boolean {
    for (const piece of pieces) this.#listener?.read(piece);
    return true;
  }
  end(): void {
    this.#listener?.ended();
    this.#listener?.flushed();
  }
  reset(): void {}
  pause(): void {}
  resume(): void {}
}

/** A published port whose dials all reach an Echo. */
async function published(t: TestContext, suffix: '' | '/udp', maxClients: number, taken?: Server) {
  const port = Number((await freeAddress()).split(':')[1]);
  if (taken !== undefined) await once(taken.listen(port, '127.0.0.1'), 'listening');
  const opened = Promise.withResolvers<void>();
  const sources: string[] = [];
  const ports = new PublishedPorts({
    host: '127.0.0.1',
    balancers: [],
    maxClients,
    dials: {
      closeAllFor: () => 0,
      closeMatching: () => 0,
      dial: ({ source }: RouterDialRequest) => {
        sources.push(source);
        const [near, far] = duplexPair();
        const lane = new Lane(near);
        void new Connection(new ResumableEndpoint(new Lane(far)), new Echo()).closed;
        const connection = {
          carry: (side: Endpoint) => new Connection(side, new ResumableEndpoint(lane)),
        } as OpenConnection;
        return { answer: Promise.resolve({ outcome: 'connected', via: [], connection }), abandon: () => undefined };
      },
    },
    sessions: {
      visit: ({ at: login, ...dial }) =>
        Promise.resolve({
          ...dial,
          login,
          userRequest: {},
          reauthorize: () => Promise.reject(new Error('no tunnel is lost in this test')),
        }),
    },
    refused: () => undefined,
    opened: () => opened.resolve(),
    retryMs: 20,
    failed: (_one, detail) => {
      if (taken === undefined) opened.reject(new Error(detail));
      else taken.close();
    },
  });
  t.after(() => ports.close());
  const at = `${port}${suffix}`;
  ports.update(new Map([[at, { at, user: 'alice', leaf: 'berlin', node: 'game', port: 1 }]]));
  await opened.promise;
  return { port, ports, sources };
}

async function visit(port: number): Promise<Socket> {
  const socket = connect(port, '127.0.0.1');
  socket.on('error', () => undefined);
  socket.write('hello');
  const [answer] = await once(socket, 'data');
  assert.equal(String(answer), 'hello');
  return socket;
}

test('A47: at the client limit of a published port, the oldest connection is closed to admit a new one', async (t) => {
  const { port, sources } = await published(t, '', 2);
  const first = await visit(port);
  const second = await visit(port);
  const ended = once(first, 'error');
  const third = await visit(port);
  assert.match(String(await ended), /ECONNRESET/, 'an evicted connection does not look complete');
  assert.equal(new Set(sources).size, 3, 'each dial has its own source address');
  for (const socket of [second, third]) socket.destroy();
});

test('A47: a published UDP port replies only to the sender', async (t) => {
  const { port } = await published(t, '/udp', 10);
  const [asking, silent] = [createSocket('udp4'), createSocket('udp4')];
  silent.bind(0, '127.0.0.1');
  silent.on('message', () => assert.fail('this socket sent nothing'));
  for (const text of ['one', 'two']) {
    asking.send(text, port, '127.0.0.1');
    assert.equal(String((await once(asking, 'message'))[0]), text);
  }
  asking.close();
  silent.close();
});

test('a port that is in use is opened once it is free', async (t) => {
  const { port } = await published(t, '', 10, createServer());
  (await visit(port)).destroy();
});

test('an unpublished port is closed', async (t) => {
  const { port, ports } = await published(t, '', 10);
  ports.update(new Map());
  const refused = connect(port, '127.0.0.1');
  const [error] = await once(refused, 'error').catch((reason: unknown) => [reason]);
  assert.match(String(error), /ECONNREFUSED/);
});

test('closes the connections of a published host name when it is unpublished', () => {
  const closed: string[] = [];
  const unused = (): never => assert.fail('a host name has no listener');
  const ports = new PublishedPorts({
    host: '127.0.0.1',
    balancers: [],
    dials: { closeAllFor: (_, login) => closed.push(login), closeMatching: () => 0, dial: unused },
    sessions: { visit: unused },
    refused: unused,
    opened: unused,
    failed: unused,
  });
  const at = 'demo.apps.example';
  ports.update(new Map([[at, { at, user: 'alice', leaf: 'berlin', node: 'web', port: 80 }]]));
  assert.deepEqual(closed, []);
  ports.update(new Map());
  assert.deepEqual(closed, [publicationLoginId(at)]);
});

test('a drill leaves a published port to the original', async (t) => {
  const at = (await freeAddress()).split(':')[1];
  const start = (isDrill: boolean) => {
    const { promise, resolve, reject } = Promise.withResolvers();
    const dials = { closeMatching: () => 0 };
    const ports = new PublishedPorts({
      host: '127.0.0.1',
      balancers: [],
      opensNoPorts: isDrill,
      dials,
      opened: resolve,
      failed: reject,
    });
    t.after(() => ports.close());
    ports.update(new Map([[at, { at }]]));
    return promise;
  };
  void start(true);
  assert.deepEqual(await start(false), { at });
});
