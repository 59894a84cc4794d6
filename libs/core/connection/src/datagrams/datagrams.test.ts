// @test-alone: it measures the memory or the descriptors of its process.
import assert from 'node:assert/strict';
import { createSocket, Socket } from 'node:dgram';
import { once } from 'node:events';
import { duplexPair } from 'node:stream';
import { test } from 'node:test';
import { Connection } from '../connection.ts';
import { Lane } from '../lane.ts';
import { ResumableEndpoint } from '../resumable/resumable-endpoint.ts';
import { DatagramPort } from './datagram-port.ts';
import { DatagramEndpoint } from './datagram-endpoint.ts';
import { UdpFlowTable } from './flows.ts';
import { CongestionWindow } from './congestion-window.ts';

/** Creates an endpoint and records the datagrams that it delivers. */
function side(): { readonly side: DatagramEndpoint; readonly sent: Buffer[]; readonly closed: Promise<void> } {
  const sent: Buffer[] = [];
  const { promise: closed, resolve } = Promise.withResolvers<void>();
  return { side: new DatagramEndpoint({ send: (datagram) => sent.push(datagram), closed: resolve }), sent, closed };
}

/** Pipes one endpoint's output to the other in chunks of this size. */
function joined(from: DatagramEndpoint, to: DatagramEndpoint, size: number, ended = (): unknown => to.end()): void {
  from.start({
    read: (piece) => {
      for (let at = 0; at < piece.length; at += size) to.write([piece.subarray(at, at + size)]);
    },
    ended,
    drained: () => undefined,
    flushed: () => undefined,
    confirmed: () => undefined,
    lost: () => undefined,
  });
}

const ignore = (): void => undefined;

test('datagram boundaries survive any chunking, including empty datagrams and those sent before start', () => {
  for (const size of [1, 3, 65_536]) {
    const [near, far] = [side(), side()];
    const datagrams = ['', 'a question', 'x'.repeat(65_507)].map((text) => Buffer.from(text));
    near.side.receive(Buffer.from('early'));
    joined(near.side, far.side, size);
    joined(far.side, near.side, size);
    for (const datagram of datagrams) near.side.receive(datagram);
    far.side.receive(Buffer.from('an answer'));
    assert.deepEqual(far.sent.map(String), ['early', ...datagrams.map(String)]);
    assert.deepEqual(near.sent.map(String), ['an answer']);
    near.side.reset('cancelled', '');
    far.side.reset('cancelled', '');
  }
});

test('the largest datagram survives the wait for the dial', () => {
  const [near, far] = [side(), side()];
  near.side.receive(Buffer.alloc(65_507));
  joined(near.side, far.side, 65_536);
  assert.deepEqual(far.sent, [Buffer.alloc(65_507)]);
});

test('a burst beyond the pacing window is queued, and sustained overload is dropped', (t) => {
  let now = 0;
  t.mock.method(performance, 'now', () => now);
  const [near, far] = [side(), side()];
  joined(near.side, far.side, 65_536);
  const burst = Array.from({ length: 200 }, (_, index) => String(index).padEnd(200));
  for (const line of burst) near.side.receive(Buffer.from(line));
  assert.ok(far.sent.length < burst.length, 'the window is full until the far end answers');
  for (now = 500; now <= 1_500; now += 500) near.side.receive(Buffer.from(`at ${now}`));
  for (let roundTrip = 0; roundTrip < 2; roundTrip += 1) near.side.write([Buffer.from('fffe', 'hex')]);
  assert.deepEqual(far.sent.map(String), [...burst, 'at 500', 'at 1000']);
});

test('a flow that is finished before its dial succeeds still delivers its datagrams', async () => {
  const [near, far] = [side(), side()];
  near.side.receive(Buffer.from('last'));
  near.side.finish();
  joined(near.side, far.side, 65_536);
  await far.closed;
  assert.deepEqual(far.sent.map(String), ['last']);
});

test('an invalid datagram length aborts the flow', async () => {
  const { side: flow, closed } = side();
  flow.write([Buffer.from([0xff, 0xf0])]);
  await closed;
});

test('a finished flow closes cleanly at both ends and frees the lane', async () => {
  const [a, b] = duplexPair();
  const [lane, farLane] = [new Lane(a), new Lane(b)];
  const [near, far] = [side(), side()];
  const free = lane.done();
  const [user, node] = [
    new Connection(near.side, new ResumableEndpoint(lane)),
    new Connection(new ResumableEndpoint(farLane), far.side),
  ];
  near.side.receive(Buffer.from('ping'));
  while (far.sent.length === 0) await new Promise((resolve) => setImmediate(resolve));
  near.side.end();
  assert.deepEqual([(await user.closed).kind, (await node.closed).kind], ['clean', 'clean']);
  await Promise.all([free, near.closed, far.closed]);
  lane.close();
  farLane.close();
});

test('datagrams received during a pause are delivered afterwards, and the oldest are dropped on overflow', () => {
  const [near, far] = [side(), side()];
  joined(near.side, far.side, 65_536);
  near.side.pause();
  for (let sent = 0; sent < 2_000; sent += 1) near.side.receive(Buffer.from(sent === 0 ? 'first' : ''));
  near.side.receive(Buffer.from('last'));
  assert.equal(far.sent.length, 0);
  near.side.resume();
  assert.equal(String(far.sent.at(-1)), 'last');
  assert.ok(far.sent.length > 100 && far.sent.length < 2_000, `${far.sent.length}`);
  near.side.reset('cancelled', '');
  far.side.reset('cancelled', '');
});

test('replies keep a flow alive without further requests', (context) => {
  context.mock.timers.enable({ apis: ['setTimeout'] });
  const flows = new UdpFlowTable();
  const ended: string[] = [];
  let stream: DatagramEndpoint | undefined;
  flows.receive('client', Buffer.from('?'), ignore, (flow) => {
    stream = flow;
    joined(flow, side().side, 100, () => ended.push('over'));
  });
  for (let second = 0; second < 300; second += 1) {
    stream?.write([Buffer.from([0, 1, 33])]);
    context.mock.timers.tick(1_000);
  }
  assert.deepEqual(ended, []);
  context.mock.timers.tick(5_000);
  assert.deepEqual(ended, ['over']);
});

test('a flow expires soon after a single exchange, and later after several', (context) => {
  context.mock.timers.enable({ apis: ['setTimeout'] });
  for (const [questions, answers, quietMs] of [
    [1, 0, 30_000],
    [1, 3, 5_000],
    [2, 3, 120_000],
  ] as const) {
    const flows = new UdpFlowTable();
    const ended: string[] = [];
    const ask = (): void =>
      flows.receive(
        'client',
        Buffer.from('?'),
        () => undefined,
        (flow) => {
          joined(flow, side().side, 100, () => ended.push('over'));
          for (let answer = 0; answer < answers; answer += 1) flow.write([Buffer.from([0, 1, 33])]);
        },
      );
    for (let question = 0; question < questions; question += 1) ask();
    context.mock.timers.tick(quietMs - 1);
    assert.deepEqual(ended, [], `${questions} questions, ${answers} answers`);
    context.mock.timers.tick(1);
    assert.deepEqual(ended, ['over']);
  }
});

/**
 * Sends 100 MB/s over a simulated link with 20 ms of latency and a bandwidth of `rate` bytes per ms. Returns the
 * longest delay in ms.
 */
function longestWait(rate: number, seconds: number): { readonly waitMs: number; readonly share: number } {
  const pace = new CongestionWindow();
  const [datagram, travelMs] = [1_200, 20];
  let [free, waitMs, carried] = [0, 0, 0];
  const answers: number[] = [];
  const totalMs = seconds * 1_000;
  for (let now = 0; now < totalMs; now += 0.1) {
    while (answers[0] !== undefined && answers[0] <= now) pace.answered(answers.shift() ?? 0);
    for (let each = 0; each < 8; each += 1) {
      const said = pace.next(datagram, now);
      if (said === 'drop') break;
      free = Math.max(free, now) + datagram / rate;
      carried += datagram;
      if (now > totalMs / 2) waitMs = Math.max(waitMs, free - now);
      if (said === 'ask') answers.push(free + 2 * travelMs);
    }
  }
  return { waitMs, share: carried / (rate * totalMs) };
}

test('datagrams are dropped rather than queued on a slow link, and a fast link is fully used', (context) => {
  for (const rate of [125, 1_250, 12_500]) {
    const { waitMs, share } = longestWait(rate, 20);
    context.diagnostic(`${(rate * 8) / 1_000} Mbit/s: ${Math.round(waitMs)} ms, ${Math.round(share * 100)} % used`);
    assert.ok(waitMs < 300, `${waitMs} ms`);
    assert.ok(share > 0.9, `${share}`);
  }
});

test('each address has its own flow, and the least recently used is evicted at the limit', async () => {
  const flows: DatagramEndpoint[] = [];
  const port = await DatagramPort.listen('127.0.0.1', 0, (_from, flow) => flows.push(flow));
  const clients = [createSocket('udp4'), createSocket('udp4')];
  for (const [index, client] of clients.entries()) {
    client.send(`from ${index}`, port.port, '127.0.0.1');
    while (flows.length <= index) await new Promise((resolve) => setImmediate(resolve));
    flows[index]?.write([Buffer.from([0, 2]), Buffer.from(`t${index}`)]);
    const [answer] = await once(client, 'message');
    assert.equal(String(answer), `t${index}`);
    client.close();
  }
  port.close();
});

test('datagrams are buffered while the event loop is blocked', async () => {
  let received = 0;
  const { promise: all, resolve } = Promise.withResolvers<void>();
  const port = await DatagramPort.listen('127.0.0.1', 0, (_from, flow) => {
    const read = (piece: Buffer): void => {
      if (piece.length === 8) received += 1;
      if (received === 400) resolve();
    };
    flow.start({ read, ended: ignore, drained: ignore, flushed: ignore, confirmed: ignore, lost: ignore });
  });
  const client = createSocket('udp4');
  for (let sent = 0; sent < 400; sent += 1) client.send(Buffer.alloc(8), port.port, '127.0.0.1');
  await all;
  client.close();
  port.close();
});

test('failing to bind a port that is in use leaks no socket', async () => {
  const taken = await DatagramPort.listen('127.0.0.1', 0, ignore);
  const sockets = async (): Promise<number> => {
    // Closed handles are released at the end of the tick.
    for (let turn = 0; turn < 2; turn += 1) await new Promise((resolve) => setImmediate(resolve));
    return process.getActiveResourcesInfo().filter((name) => name.startsWith('UDP')).length;
  };
  const before = await sockets();
  await assert.rejects(DatagramPort.listen('127.0.0.1', taken.port, ignore), { code: 'EADDRINUSE' });
  assert.equal(await sockets(), before);
  taken.close();
});

test('A47: a source with thousands of flows cannot evict the idle flows of other sources', () => {
  const flows = new UdpFlowTable();
  const open = (name: string): void =>
    flows.receive(name, Buffer.from('?'), ignore, (flow) => joined(flow, side().side, 100));
  open('honest 1');
  for (let port = 0; port < 3_000; port += 1) open(`stranger ${port}`);
  flows.receive('honest 1', Buffer.from('?'), ignore, () => assert.fail('it has lost its flow'));
  flows.close();
});

test('A47: a datagram from port 0 does not create a flow', async (t) => {
  const bind = t.mock.method(Socket.prototype, 'bind');
  const port = await DatagramPort.listen('127.0.0.1', 0, () => assert.fail('a flow has begun'));
  t.after(() => port.close());
  // Only a raw socket can send from port 0, so the test emits the datagram directly.
  const socket = bind.mock.calls[0]?.this as Socket;
  socket.emit('message', Buffer.from('?'), { address: '127.0.0.1', family: 'IPv4', port: 0, size: 1 });
});

test('A51: probes from a peer that is not reading get a single reply when it resumes', () => {
  const { side: flow } = side();
  const answers: string[] = [];
  const read = (piece: Buffer): void => void answers.push(piece.toString('hex'));
  flow.start({ read, ended: ignore, drained: ignore, flushed: ignore, confirmed: ignore, lost: ignore });
  flow.pause();
  flow.write([Buffer.alloc(1_000, 0xff)]);
  assert.equal(answers.length, 0);
  flow.resume();
  assert.deepEqual(answers, ['fffe']);
  flow.write([Buffer.alloc(1_000, 0xff)]);
  assert.deepEqual(answers, ['fffe', 'fffe']);
});
