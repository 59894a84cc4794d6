import assert from 'node:assert/strict';
import { Socket } from 'node:net';
import { test } from 'node:test';
import { PathProbes, probePacketLoss } from './path-mtu.ts';
import type { LossDirection } from './path-mtu.ts';

/** What happens to a probe. A `queued` one is answered when the next `answered` one is. */
type Fate = 'answered' | 'lost' | 'reset' | 'queued';

// The probes are, in order: small, large request, large answer, small.
for (const [fates, expected] of [
  [['answered', 'lost', 'lost', 'answered'], 'to'],
  [['answered', 'answered', 'lost', 'answered'], 'from'],
  [['answered', 'answered', 'answered'], undefined],
  [['reset'], undefined],
  [['answered', 'reset', 'lost', 'answered'], undefined],
  [['answered', 'lost', 'lost', 'lost'], undefined],
  [['answered', 'queued', 'queued', 'answered'], undefined],
] as const satisfies readonly (readonly [readonly Fate[], LossDirection | undefined])[]) {
  test(`probes that are ${fates.join(', ')} show ${expected ? `loss ${expected} the server` : 'nothing'}`, async () => {
    const [left, queue]: [Fate[], (() => void)[]] = [[...fates], []];
    const dial = (): Promise<Socket> =>
      new Promise((resolve, reject) => {
        const fate = left.shift();
        if (fate === 'reset') reject(new Error('reset'));
        else if (fate !== 'lost') queue.push(() => resolve(new Socket()));
        if (fate === 'answered') for (const answer of queue.splice(0)) answer();
      });
    assert.deepEqual([await probePacketLoss(dial, {}), left], [expected, []]);
  });
}

test('a path is probed once a minute, and not after its first stall if it has worked', async (t) => {
  let now = 0;
  t.mock.method(performance, 'now', () => now);
  const [paths, probe] = [new PathProbes(), t.mock.fn(async () => 'to' as const)];
  const stall = async (): Promise<unknown> => [await paths.explainStall('root:7200', probe), probe.mock.callCount()];
  assert.deepEqual(await stall(), ['to', 1]);
  assert.deepEqual(await stall(), ['to', 1]);
  now = 60_000;
  assert.deepEqual(await stall(), ['to', 2]);
  paths.markWorking('root:7200');
  assert.deepEqual(await stall(), [undefined, 2]);
  assert.deepEqual(await stall(), ['to', 3]);
});

test('a probe that ends after the wait explains the next stall', async () => {
  const [paths, probe] = [new PathProbes(), Promise.withResolvers<LossDirection>()];
  assert.equal(await paths.explainStall('root:7200', () => probe.promise, 0), undefined);
  probe.resolve('from');
  assert.equal(await paths.explainStall('root:7200', () => assert.fail('probed again'), 0), 'from');
});
