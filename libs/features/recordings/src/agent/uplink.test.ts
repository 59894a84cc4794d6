import assert from 'node:assert/strict';
import { test } from 'node:test';
import { setImmediate as settle } from 'node:timers/promises';
import { StatusError } from '@xylem/grpc';
import { RecordingUplink } from './uplink.ts';

const header = { id: 'id', user: 'bob', login: 'deploy', address: 'web.berlin:22', startedAtMs: 1 };

test('an idle recording repeats its last segment, follows a failover, and is silent after its end', async (t) => {
  t.mock.timers.enable({ apis: ['setInterval'] });
  const calls: string[] = [];
  const down = new Set<string>();
  const tunnels = ['p1', 'p2'].map((proxy) => ({
    proxy,
    channel: {
      upload: async (_method: unknown, { firstSequence, segments }) => {
        if (down.has(proxy)) throw new Error('unreachable');
        calls.push(`${proxy} ${firstSequence} ${segments.join('')}`);
        return {};
      },
    },
  }));
  const uplink = new RecordingUplink(() => tunnels, 'p1');
  const store = (firstSequence: number, text: string, isLast = false) =>
    uplink.store({ header, firstSequence, segments: [Buffer.from(text)], isLast });
  const idleForAMinute = async (): Promise<void> => {
    t.mock.timers.tick(60_000);
    await settle();
  };

  await store(0, 'a');
  await store(1, 'b');
  await idleForAMinute();
  down.add('p1').add('p2');
  await idleForAMinute();
  down.delete('p2');
  await idleForAMinute();
  await store(2, 'c', true);
  await idleForAMinute();
  assert.deepEqual(calls, ['p1 0 a', 'p1 1 b', 'p1 1 b', 'p2 0 ab', 'p2 2 c']);
});

test('a root proxy gets only the segments that it has not acknowledged, unless it has restarted', async () => {
  const calls: string[] = [];
  let [proxy, incarnation, failingAt] = ['p1', 1n, -1];
  const upload = async (_method: unknown, { firstSequence, segments }) => {
    if (firstSequence === failingAt) throw new Error('the connection was lost');
    calls.push(`${proxy} ${segments.map((segment) => segment.toString('utf8', 0, 1)).join('')}`);
    return {};
  };
  // Each call is a new tunnel. Two of these segments fit in a request.
  const uplink = new RecordingUplink(() => [{ proxy, incarnation, channel: { upload } }], 'p1');
  const store = async (firstSequence: number): Promise<string[]> => {
    const segments = [Buffer.alloc(40_000, `${firstSequence}`)];
    await uplink.store({ header, firstSequence, segments, isLast: false }).catch(() => calls.push('failed'));
    return calls.splice(0);
  };

  for (const sequence of [0, 1, 2]) assert.deepEqual(await store(sequence), [`p1 ${sequence}`]);
  [proxy, failingAt] = ['p2', 2];
  assert.deepEqual(await store(3), ['p2 01', 'failed']);
  failingAt = -1;
  assert.deepEqual(await store(3), ['p2 23']);
  proxy = 'p1';
  assert.deepEqual(await store(4), ['p1 34']);
  incarnation = 2n;
  assert.deepEqual(await store(5), ['p1 01', 'p1 23', 'p1 45']);
  uplink.close();
});

for (const [name, acceptsPipelining, failure, expected] of [
  ['are pipelined, except for the last', true, undefined, 'p1:0 p1:1 p1:2+ p1:3+ p1:4'],
  ['go one at a time to a root proxy that cannot order them', false, undefined, 'p1:0 p1:1 p1:2 p1:3 p1:4'],
  ['are sent again after an aborted call', true, 10, 'p1:0 p1:1 p1:2+ p1:3+ p1:2 p1:3+ p1:4'],
  ['follow a failover', true, 14, 'p1:0 p1:1 p1:2+ p1:3+ p2:012 p2:3+ p2:4'],
] as const) {
  test(`upcoming batches ${name}`, async () => {
    const calls: string[] = [];
    const tunnels = ['p1', 'p2'].map((proxy) => {
      const upload = async (_method: unknown, { firstSequence, segments, isPipelined }) => {
        calls.push(`${proxy}:${segments.join('')}${isPipelined ? '+' : ''}`);
        if (failure !== undefined && isPipelined && firstSequence === 2) throw new StatusError(failure, 'failed');
        return { acceptsPipelining };
      };
      return { proxy, channel: { upload } };
    });
    const uplink = new RecordingUplink(() => tunnels, 'p1');
    const [first, second, ...upcoming] = [0, 1, 2, 3, 4].map((firstSequence) => ({
      ...{ header, firstSequence, segments: [Buffer.from(`${firstSequence}`)], isLast: firstSequence === 4 },
    }));
    await uplink.store(first);
    await uplink.store(second);
    for (const batch of upcoming) uplink.prepare(batch);
    for (const batch of upcoming) await uplink.store(batch);
    assert.equal(calls.join(' '), expected);
  });
}
