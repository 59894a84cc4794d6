import assert from 'node:assert/strict';
import { test } from 'node:test';
import { setImmediate as settle } from 'node:timers/promises';
import { eventually } from '@xylem/testkit/eventually';
import { StoreDownError } from '../../store/registry-store.ts';
import { STORES, startRegistryWithCa } from '../../testing/world.ts';
import { MeshHistory } from './mesh-history.ts';
import { StoredMeshChanges } from './stored-mesh-changes.ts';

/** A store of one record, and a clock that the test advances. */
function openBench(t) {
  t.mock.timers.enable({ apis: ['setTimeout', 'Date'] });
  const bench = { text: undefined, reads: 0, writes: 0, revision: 0, failure: undefined, rollbackError: '' };
  const store = {
    async read(key, decode) {
      bench.reads += 1;
      if (bench.failure === 'down') throw new StoreDownError('down');
      return { key, record: bench.text && decode(bench.text), modRevision: 0n, lease: 0n };
    },
    async commit({ steps }) {
      bench.writes += 1;
      if (bench.failure === 'full') throw new StoreDownError('full', true);
      if (bench.failure === undefined) bench.text = steps[0].value;
      return bench.failure === undefined;
    },
  };
  return Object.assign(bench, {
    start() {
      const history = new MeshHistory();
      const changes = new StoredMeshChanges(history, store, bench);
      t.after(changes.start());
      const seeAt = (revision, ...transitions) => history.record(transitions, { timeMs: Date.now(), revision });
      const see = (...transitions) => seeAt(++bench.revision, ...transitions);
      const listTimes = () => changes.list().map(({ kind, timeMs }) => `${kind} at ${timeMs / 1_000n}`);
      return { see, seeAt, listTimes, list: () => changes.list().map(({ proxies }) => proxies.join()) };
    },
    async pass(seconds) {
      for (let second = 0; second < seconds; second += 1) {
        await settle();
        t.mock.timers.tick(1_000);
      }
      await settle();
    },
  });
}

const joined = (proxy) => ({ kind: 'joined', proxy });

test('10,000 flapping machines cause four small writes a minute, and a quiet mesh causes no request', async (t) => {
  const bench = openBench(t);
  const { see } = bench.start();
  for (let second = 0; second < 60; second += 6) {
    const kind = second % 12 === 0 ? 'claimed' : 'released';
    see(...Array.from({ length: 10_000 }, (_, site) => ({ kind, proxy: 'p1', leaf: `s${site}`, agent: 'a' })));
    await bench.pass(6);
  }
  assert.ok(bench.writes >= 3 && bench.writes <= 5, `${bench.writes} writes`);
  assert.ok(bench.text.length < 2_000, `${bench.text.length} characters`);
  await bench.pass(60);
  const { reads, writes } = bench;
  await bench.pass(600);
  assert.deepEqual([bench.reads, bench.writes], [reads, writes]);
});

for (const failure of ['down', 'full', 'conflict']) {
  test(`after a failure (${failure}), the changes are still listed, and are stored later`, async (t) => {
    const bench = openBench(t);
    bench.start().see(joined('p1'));
    await bench.pass(3);
    bench.failure = failure;
    const registry = bench.start();
    registry.see(joined('p2'));
    await bench.pass(60);
    assert.equal(registry.list()[0], 'p2');
    assert.ok(bench.writes <= 6, `${bench.writes} writes`);
    bench.failure = undefined;
    await bench.pass(15);
    const next = bench.start();
    await bench.pass(0);
    assert.deepEqual(next.list(), ['p2', 'p1']);
  });
}

test('a replica that was paused keeps the outage and the times that the others have stored', async (t) => {
  const bench = openBench(t);
  const [running, paused] = [bench.start(), bench.start()];
  const claim = (kind) => ({ kind, proxy: 'p1', leaf: 'berlin', agent: 'a1' });
  const changes = [joined('p2'), claim('released'), claim('claimed'), joined('p3')];
  paused.seeAt(1, changes[0]);
  for (const [index, change] of changes.slice(0, 3).entries()) {
    running.seeAt(index + 1, change);
    await bench.pass(30);
  }
  for (const revision of [2, 3]) paused.seeAt(revision, changes[revision - 1]);
  await bench.pass(10);
  const expected = ['claimed at 60', 'released at 30', 'joined at 0'];
  assert.deepEqual(paused.listTimes(), expected);
  paused.seeAt(4, changes[3]);
  await bench.pass(30);
  const next = bench.start();
  await bench.pass(0);
  for (const replica of [paused, next]) assert.deepEqual(replica.listTimes(), ['joined at 100', ...expected]);
});

test('a replica that starts learns of what the others store later, and lists nothing twice', async (t) => {
  const bench = openBench(t);
  const first = bench.start();
  first.see(joined('p1'));
  await bench.pass(3);
  first.see(joined('p2'));
  const second = bench.start();
  await bench.pass(32);
  assert.deepEqual(second.list(), ['p2', 'p1']);
  first.see(joined('p3'));
  bench.revision -= 1;
  second.see(joined('p3'));
  await bench.pass(20);
  for (const { list } of [first, second]) assert.deepEqual(list(), ['p3', 'p2', 'p1']);
});

test('an unreadable record is replaced, but nothing is written to a store that went back', async (t) => {
  const bench = Object.assign(openBench(t), { text: '[{"kind":', rollbackError: 'the store went back' });
  bench.start().see(joined('p1'));
  await bench.pass(20);
  assert.equal(bench.writes, 0);
  bench.rollbackError = '';
  await bench.pass(20);
  assert.equal(JSON.parse(bench.text).length, 1);
});

for (const kind of STORES) {
  test(`the changes outlive a registry on the ${kind.name}`, async (t) => {
    const store = await kind.open(t);
    const first = await startRegistryWithCa(t, 'r1', store);
    first.services.observer.history.record([joined('p1')], { timeMs: 1, revision: 1 });
    const before = first.services.meshChanges.list();
    await first.stop();
    const { services } = await startRegistryWithCa(t, 'r1', store);
    await eventually('the stored changes', () => services.meshChanges.list().length > 0);
    assert.deepEqual(services.meshChanges.list(), before);
  });
}
