import assert from 'node:assert/strict';
import { randomBytes } from 'node:crypto';
import { after, before, test } from 'node:test';
import type { MethodDefinition } from '@grpc/grpc-js';
import { GrpcChannel } from '@xylem/grpc';
import type { Identity } from '@xylem/pki';
import { hostileMessages, mutateMessage, retainedHeapBytes } from '@xylem/testkit';
import type { HostileMessage } from '@xylem/testkit';
import { eventually } from '@xylem/testkit/eventually';
import { TunnelService, tunnel } from '@xylem/wire';
import { AccessService } from '@xylem/wire/access';
import { AdminService } from '@xylem/wire/admin';
import { PeerService } from '@xylem/wire/peer';
import { RegistryService } from '@xylem/wire/registry';
import { DOMAIN } from '../testing/credentials.ts';
import { RawClient } from '../testing/raw-client.ts';
import { claimedBy, connectThrough, World } from '../testing/world.ts';
import type { WorldProxy } from '../testing/world.ts';

/**
 * Authenticated peers send malformed data to every method on every port. None of it may cause an internal error or
 * disturb an open connection to another leaf cluster.
 */

const ROUNDS = 20;
const HEADS = 150;
/** Maximum heap growth during the fuzzing. More than this indicates a leak. */
const MAX_HEAP_GROWTH = 16 * 2 ** 20;
const MAX_RUBBISH = 4_096;
const ANSWER_MS = 5_000;

let world: World;
let p1: WorldProxy;

before(async () => {
  world = await World.create();
  await world.echoNode('web');
  p1 = await world.proxy('p1');
  await world.agent('berlin', 'a1');
  await eventually('claimed', () => claimedBy(p1, 'a1'));
});
after(() => world.close());

type Service = Readonly<
  Record<string, Pick<MethodDefinition<never, never>, 'path' | 'requestStream' | 'responseStream'>>
>;

const asBytes = (bytes: Buffer): Buffer => bytes;

function rawMethods(service: Service): MethodDefinition<Buffer, Buffer>[] {
  return Object.values(service).map(({ path, requestStream, responseStream }) => ({
    path,
    requestStream,
    responseStream,
    requestSerialize: asBytes,
    requestDeserialize: asBytes,
    responseSerialize: asBytes,
    responseDeserialize: asBytes,
  }));
}

interface ListenerUnderTest {
  readonly name: string;
  readonly port: () => number;
  readonly identity: Identity;
  readonly serverName: string;
  readonly services: readonly Service[];
}

const mallory = { kind: 'agent', leaf: 'mallory', agent: 'm1' } as const;
const LISTENERS: readonly ListenerUnderTest[] = [
  {
    name: 'public port, as an agent',
    port: () => p1.ports.public,
    identity: mallory,
    serverName: DOMAIN,
    services: [TunnelService],
  },
  {
    name: 'peer port',
    port: () => p1.ports.peer,
    identity: { kind: 'proxy', proxy: 'p9' },
    serverName: `p1.${DOMAIN}`,
    services: [PeerService],
  },
  {
    name: 'public port, as a user',
    port: () => p1.ports.public,
    identity: { kind: 'user', user: 'mallory' },
    serverName: DOMAIN,
    services: [AccessService],
  },
  {
    name: 'registry',
    port: () => world.registryPort,
    identity: { kind: 'proxy', proxy: 'p9' },
    serverName: `registry.${DOMAIN}`,
    services: [RegistryService],
  },
  {
    name: 'registry, by an administrator',
    port: () => world.registryPort,
    identity: { kind: 'user', user: 'admin@r1' },
    serverName: `registry.${DOMAIN}`,
    services: [AdminService],
  },
];

/** Returns an open channel, reconnecting if the previous one was lost. */
async function channelTo({
  port,
  identity,
  serverName,
}: ListenerUnderTest): Promise<{ readonly now: () => GrpcChannel; readonly close: () => void }> {
  const tls = await world.credentials.source(identity);
  const open = (): GrpcChannel => {
    const opened = new GrpcChannel({ address: `127.0.0.1:${port()}`, tls, serverName });
    void opened.lost.then(({ kind }) => {
      if (kind !== 'closed') channel = open();
    });
    return opened;
  };
  let channel = open();
  return { now: () => channel, close: () => channel.close() };
}

/** Returns random bytes, or a prefix of an almost valid message. */
function rubbish(round: number): Buffer {
  const bytes = randomBytes(1 + ((round * 97) % MAX_RUBBISH));
  // Start with length-delimited field 1, which most first messages use.
  if (round % 2 === 0) Buffer.from([0x0a, Math.min(127, bytes.length - 2)]).copy(bytes);
  return bytes;
}

/** Makes one call with the given data. Resolves when a response arrives or the stream ends. */
async function call(
  channel: GrpcChannel,
  method: MethodDefinition<Buffer, Buffer>,
  ...messages: readonly Buffer[]
): Promise<void> {
  if (!method.responseStream) {
    for (const message of messages) await channel.unary(method, message, ANSWER_MS).catch(() => undefined);
    return;
  }
  await channel.connect();
  const stream = channel.stream(method);
  for (const message of messages) stream.send(message);
  stream.end();
  const late = setTimeout(() => stream.cancel('no end in time'), ANSWER_MS);
  // A watch never ends by itself.
  if (!method.requestStream) for await (const _ of stream) stream.cancel('the first response is enough');
  await stream.closed;
  clearTimeout(late);
}

async function send(channel: () => GrpcChannel, method: MethodDefinition<Buffer, Buffer>): Promise<void> {
  await Promise.all(hostileMessages().map(({ bytes }) => call(channel(), method, bytes)));
  const rounds = Array.from({ length: ROUNDS }, (_none, round) => round);
  await Promise.all(
    rounds.map((round) => call(channel(), method, rubbish(round), rubbish(round + 1), rubbish(round + 2))),
  );
}

function unharmed(): void {
  assert.deepEqual(
    p1.log.filter(({ event }) => event === 'internal.error'),
    [],
  );
  assert.ok(claimedBy(p1, 'a1'));
}

for (const listener of LISTENERS) {
  test(`A7: malformed input to every method of the ${listener.name} has no effect`, async (t) => {
    const { client } = await connectThrough(p1, 'web.berlin:80');
    const channel = await channelTo(listener);
    const heapBytes = retainedHeapBytes();
    for (const method of listener.services.flatMap(rawMethods)) await send(channel.now, method);
    channel.close();
    client.say('still here');
    assert.match(await client.waitToReceive('still here', ANSWER_MS), /still here/);
    client.socket.destroy();
    unharmed();
    const growth = retainedHeapBytes() - heapBytes;
    t.diagnostic(`${(growth / 2 ** 20).toFixed(1)} MiB more are held`);
    assert.ok(growth < MAX_HEAP_GROWTH, `${growth} bytes`);
  });
}

const HELLO: tunnel.AgentHello = {
  minVersion: 1,
  maxVersion: 2,
  leaf: 'mallory',
  agent: 'm1',
  instanceNonce: 'fuzz',
  tunnelId: 't1',
  replacesTunnelId: '',
  wantedProxy: '',
  nodes: [],
  software: 'fuzz',
  traceparent: '',
  clockMs: 0n,
};

test('A7: malformed hellos, and malformed data after a valid hello, close only their own tunnel', async () => {
  const [listener] = LISTENERS;
  const [attach] = rawMethods({ attach: TunnelService.attach });
  assert.ok(listener !== undefined && attach !== undefined);
  const hello = (tunnelId: string): Buffer =>
    Buffer.from(tunnel.AttachRequest.encode({ kind: { $case: 'hello', value: { ...HELLO, tunnelId } } }).finish());
  const attack = async ({ bytes }: HostileMessage, index: number): Promise<void> => {
    const channel = await channelTo(listener);
    await call(channel.now(), attach, hello(`t${index}`), bytes, mutateMessage(bytes));
    await call(channel.now(), attach, mutateMessage(hello('t')));
    channel.close();
  };
  // A busy root proxy refuses part of a large burst of handshakes.
  const pending = hostileMessages().entries();
  const work = async (): Promise<void> => {
    for (const [index, message] of pending) await attack(message, index);
  };
  await Promise.all(Array.from({ length: 8 }, work));
  unharmed();
});

test('A7: malformed CONNECT requests and random bytes open no connection', async () => {
  const head = Buffer.from('CONNECT web.nowhere:80 HTTP/1.1\r\nHost: web.nowhere:80\r\nX-A: b\r\n\r\n');
  for (let round = 0; round < HEADS; round += 1) {
    const client = await RawClient.connect(p1.ports.public);
    client.socket.end(round % 3 === 0 ? randomBytes(round) : mutateMessage(head));
    assert.doesNotMatch(await client.closes(), /^HTTP\/1\.1 200/);
  }
  unharmed();
});
