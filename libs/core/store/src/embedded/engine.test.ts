import assert from 'node:assert/strict';
import { test } from 'node:test';
import { eventually } from '@xylem/testkit/eventually';
import type { StoreOutcome } from '../types.ts';
import type { MvccChange } from '../mvcc/store.ts';
import { EmbeddedEngine } from './engine.ts';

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

function put(engine: EmbeddedEngine, key: string): Promise<StoreOutcome> {
  return engine.run({ type: 'txn', compares: [], success: [{ type: 'put', key, value: '', lease: 0n }], failure: [] });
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
    seen.push(engine.durableRevision);
    if (seen.length === 1) void put(engine, 'from within');
    assert.equal(engine.durableRevision, BigInt(file.commits.flat().length) + 1n);
  });
  await put(engine, 'a');
  await eventually(() => seen.at(-1) === 3n);
  engine.close();
});

test('operations fail while the file is unwritable, and memory and file agree after recovery', async () => {
  const file = new TestFile();
  const engine = engineWith(file);
  await put(engine, 'before');
  file.failing = true;
  assert.equal((await put(engine, 'unknown')).status, 'unknown');
  assert.equal((await put(engine, 'refused')).status, 'failed');
  file.failing = false;
  const after = await eventually(
    () => put(engine, 'after'),
    ({ status }) => status === 'done',
  );
  assert.equal(revisionOf(after), 4n);
  assert.equal(file.commits.flat().length, 3);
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
