import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { ViewTransition } from '@xylem/discovery';
import { MeshHistory } from './mesh-history.ts';

/** Records a step such as `3 claimed p1 berlin/a1`, which starts with its time in seconds. */
function record(history: MeshHistory, step: string): void {
  const [seconds, kind, proxy, leaf, agent] = step.split(/[ /]/);
  const moment = { timeMs: Number(seconds) * 1_000, revision: Number(seconds) };
  history.record([{ kind, proxy, ...(leaf && { leaf, agent }) } as ViewTransition], moment);
}

function summarize(history: MeshHistory, seconds = 100_000): string[] {
  return history
    .list(seconds * 1_000)
    .map(({ timeMs, kind, proxies, machines, replaced }) =>
      [timeMs / 1_000n, kind, ...proxies, ...machines, ...(replaced ? ['for', replaced] : [])].join(' '),
    );
}

const CASES: Readonly<Record<string, readonly [steps: string, expected: string]>> = {
  'a new root proxy counts its first claims': ['0 joined p1, 59 claimed p1 s/a', '0 joined p1 s/a'],
  'a later claim has its own entry': ['0 joined p1, 60 claimed p1 s/a', '60 claimed p1 s/a, 0 joined p1'],
  'an orderly shutdown is one entry': [
    '0 draining p1, 1 released p1 s/a, 90 released p1 t/a, 99 left p1',
    '99 left p1 s/a t/a',
  ],
  'a lost root proxy counts the claims deleted before and after it': [
    '0 released p1 s/a, 0 released p2 u/a, 0 lost p1, 0 released p1 t/a',
    '0 released p2 u/a, 0 lost p1 s/a t/a',
  ],
  'a root proxy comes back': [
    '0 lost p1, 0 released p1 s/a, 1 joined p1, 2 claimed p1 s/a',
    '1 joined p1 s/a, 0 lost p1 s/a',
  ],
  'a share is no machine': [
    '0 claimed p1 xylem-share-ffffffffffffffffffffffffffffffff/share, 9 released p1 xylem-share-ffffffffffffffffffffffffffffffff/share',
    '',
  ],
  'a swapped tunnel is no change': ['0 released p1 s/a, 4 claimed p1 s/a', ''],
  'a longer absence is listed': ['0 released p1 s/a, 5 claimed p1 s/a', '5 claimed p1 s/a, 0 released p1 s/a'],
  'a spare takes over at two root proxies': [
    '0 released p1 s/a, 0 released p2 s/a, 1 claimed p1 s/b, 1 claimed p2 s/b',
    '1 taken-over p1 p2 s/b for s/a',
  ],
  'a takeover in the other direction has its own entry': [
    '0 released p1 s/a, 0 claimed p1 s/b, 1 released p1 s/b, 1 claimed p1 s/a',
    '1 taken-over p1 s/a for s/b, 0 taken-over p1 s/b for s/a',
  ],
  'a machine of another site is no spare': [
    '0 released p1 s/a, 1 claimed p1 t/b',
    '1 claimed p1 t/b, 0 released p1 s/a',
  ],
  'changes share an entry for ten seconds': [
    '0 claimed p1 s/a, 9 claimed p1 t/a, 10 claimed p1 u/a',
    '10 claimed p1 u/a, 0 claimed p1 s/a t/a',
  ],
  'a machine that returns is listed after its release': [
    '0 joined p1, 1 claimed p1 s/a, 2 released p1 s/a, 8 claimed p1 s/a',
    '8 claimed p1 s/a, 2 released p1 s/a, 0 joined p1 s/a',
  ],
};

for (const [name, [steps, expected]] of Object.entries(CASES)) {
  test(name, () => {
    const history = new MeshHistory();
    for (const step of steps.split(', ')) record(history, step);
    assert.equal(summarize(history).join(', '), expected);
  });
}

test('does not list a release while the claim may still be handed over', () => {
  const history = new MeshHistory();
  record(history, '0 released p1 s/a');
  assert.deepEqual([summarize(history, 4), summarize(history, 5)], [[], ['0 released p1 s/a']]);
});

test('10,000 machines are one entry, and their changes do not push out those of root proxies', () => {
  const history = new MeshHistory();
  record(history, '0 joined p1');
  for (let site = 0; site < 10_000; site += 1) record(history, `1 claimed p1 s${site}/a`);
  for (let site = 0; site < 10_000; site += 1) record(history, `${100 + site} released p1 s${site}/a`);
  const entries = history.list(20_000_000);
  assert.equal(entries.length, 51);
  const { kind, machines, machineCount } = entries.at(-1) ?? assert.fail();
  assert.deepEqual([kind, machines, machineCount], ['joined', ['s0/a', 's1/a', 's2/a'], 10_000]);
});

test('takes from the stored list only what precedes its own first change, whatever the clock says', () => {
  const [older, restarted] = [new MeshHistory(), new MeshHistory()];
  for (const step of ['10 joined p1', '20 joined p2']) record(older, step);
  const list = () => restarted.list(0, older.list(0)).map(({ proxies, timeMs }) => `${proxies.join()} ${timeMs}`);
  assert.deepEqual(list(), ['p2 20000', 'p1 10000']);
  restarted.record([{ kind: 'joined', proxy: 'p2' } as ViewTransition], { timeMs: 5, revision: 20 });
  assert.deepEqual(list(), ['p2 5', 'p1 10000']);
});

test('the limits apply to stored and new entries together', () => {
  const [older, restarted] = [new MeshHistory(), new MeshHistory()];
  record(older, '0 joined p0');
  for (let step = 1; step <= 40; step += 1) {
    record(older, `${100 * step} claimed p1 s/a`);
    record(restarted, `${10_000 + 100 * step} claimed p1 s/a`);
  }
  const entries = restarted.list(1e9, older.list(1e9));
  assert.deepEqual([entries.length, entries.at(-2)?.revision, entries.at(-1)?.kind], [51, 3_100, 'joined']);
});
