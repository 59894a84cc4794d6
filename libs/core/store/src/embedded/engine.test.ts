import assert from 'node:assert/strict';
import { test } from 'node:test';
import { eventually } from '@xylem/testkit/eventually';
import type { StoreOutcome } from '../types.ts';
import type { MvccChange } from '../mvcc/store.ts';
import { EmbeddedEngine } from './engine.ts';

const CLAIM = '/xylem/v1/claim';

/** A fake store file whose commits can be made to fail. */
class TestFile {
  readonly commits: (readonly MvccChange[])[] = [];
  failing = false;

  commit(changes: readonly MvccChange[]): void {
    if (this.failing) throw new Error('disk full');
    this.commits.push([...changes]);
  }

  close(): void {
    this.failing = true;
  }
}

function engineWith(file: TestFile): EmbeddedEngine {
  const clock = { now: () => performance.now(), stop: () => undefined };
  return new EmbeddedEngine({ config: {}, opened: { file, state: undefined, clusterId: 1n }, clock });
}

function put(engine: EmbeddedEngine, key: string, lease = 0n): Promise<StoreOutcome> {
  return engine.run({ type: 'txn', compares: [], success: [{ type: 'put', key, value: '', lease }], failure: [] });
}

function revisionOf(outcome: StoreOutcome): bigint {
  assert.ok(outcome.status === 'done');
  return outcome.header.revision;
}

test('operations from one tick share one commit and are answered after it', async () => {
  const file = new TestFile();
  const engine = engineWith(file);
  const answers = ['a', 'b', 'c'].map(async (name) => {
    const revision = revisionOf(await put(engine, name));
    assert.equal(file.commits.length, 1, 'answered before it was written down');
    return revision;
  });
  assert.equal(file.commits.length, 0);
  assert.deepEqual(await Promise.all(answers), [2n, 3n, 4n]);
  assert.deepEqual(
    file.commits.map((changes) => changes.length),
    [3],
  );
  engine.close();
});

test('a reader sees only committed data', async () => {
  const file = new TestFile();
  const engine = engineWith(file);
  const seen: bigint[] = [];
  engine.follow(() => {
    seen.push(engine.visibleRevision);
    if (seen.length === 1) void put(engine, 'from within');
    assert.equal(engine.visibleRevision, BigInt(file.commits.flat().length) + 1n);
  });
  await put(engine, 'a');
  await eventually(() => seen.at(-1) === 3n);
  engine.close();
});

test('a failed commit is undone; then only leases and session keys change, and the file catches up', async () => {
  const file = new TestFile();
  const engine = engineWith(file);
  const grant = async (): Promise<bigint> => {
    const outcome = await engine.run({ type: 'leaseGrant', ttlMs: 60_000 });
    return outcome.status === 'done' && outcome.result.type === 'leaseGrant' ? outcome.result.lease : assert.fail();
  };
  const listKeys = (): string[] => engine.store.list('', '~').map(({ key }) => key);
  const lease = await grant();
  const before = revisionOf(await put(engine, 'before', lease));
  file.failing = true;
  const lost = await Promise.all([put(engine, 'lost'), engine.run({ type: 'leaseRevoke', lease })]);
  assert.partialDeepStrictEqual(lost, [{ status: 'unknown' }, { status: 'unknown' }]);
  assert.deepEqual([listKeys(), engine.store.leases()], [['before'], [lease]]);
  const history = engine.store.changesSince(before + 1n, engine.visibleRevision, { start: '', end: '~' });
  assert.deepEqual(history, { type: 'changes', events: [], revision: before + 2n });

  assert.partialDeepStrictEqual(await put(engine, 'refused'), { status: 'failed', cause: 'no-space' });
  const session = await grant();
  await engine.run({ type: 'leaseRevoke', lease: await grant() });
  await put(engine, CLAIM, session);
  const revision = revisionOf(await put(engine, CLAIM, session));
  assert.deepEqual(listKeys(), [CLAIM, 'before']);

  file.failing = false;
  await eventually(() => engine.failure === undefined);
  const kv = { key: CLAIM, value: '', createRevision: revision - 1n, modRevision: revision, lease: session };
  assert.partialDeepStrictEqual(file.commits.at(-1)?.[0], { type: 'leaseGranted', lease: { id: session } });
  assert.deepEqual(file.commits.at(-1)?.slice(1), [{ type: 'committed', revision, events: [{ type: 'put', kv }] }]);
  assert.equal(revisionOf(await put(engine, 'after')), revision + 1n);
  engine.close();
});

test('closing the engine commits all pending operations', async () => {
  const file = new TestFile();
  const engine = engineWith(file);
  const answer = put(engine, 'a');
  engine.close();
  assert.equal(file.commits.length, 1);
  assert.equal((await answer).status, 'done');
  assert.equal((await put(engine, 'late')).status, 'failed');
});
