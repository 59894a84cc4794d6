import assert from 'node:assert/strict';
import { test } from 'node:test';
import { temporaryFolder } from '../testing/directory.ts';
import { Recorder, resultOf } from '../testing/recorder.ts';
import { startWriter } from '../testing/writer-process.ts';
import { openEmbeddedStore } from './store.ts';

const ROUNDS = 6;
/** Acknowledged writes of a round after which the process is killed, in the middle of others. */
const ACKNOWLEDGED = 150;

interface Acknowledged {
  readonly revision: bigint;
  readonly value: string;
}

/** What is acknowledged is there; what is not is there as a whole or not at all. */
async function check(dataDir: string, kept: ReadonlyMap<string, Acknowledged>): Promise<void> {
  const store = openEmbeddedStore({ dataDir });
  const all = { type: 'range', key: '', end: '~', revision: 0n, limit: 10_000 } as const;
  const { kvs } = resultOf(await new Recorder(store).store.run(all, 1_000), 'range');
  store.close();
  const stored = new Map(kvs.map((kv) => [kv.key, kv]));
  for (const [pair, { revision, value }] of kept) {
    const left = stored.get(`${pair}/left`);
    const right = stored.get(`${pair}/right`);
    assert.ok(left !== undefined && right !== undefined, `${pair} is lost`);
    assert.ok(left.modRevision >= revision, `${pair} went back from ${revision} to ${left.modRevision}`);
    if (left.modRevision === revision) assert.equal(left.value, value);
    assert.deepEqual([right.modRevision, right.value], [left.modRevision, left.value], `${pair} is torn`);
  }
}

test('nothing acknowledged is lost when the process is killed while it writes', { timeout: 120_000 }, async (t) => {
  const folder = await temporaryFolder();
  t.after(() => folder.remove());
  const kept = new Map<string, Acknowledged>();
  let acknowledged = 0;
  for (let round = 0; round < ROUNDS; round += 1) {
    const writer = await startWriter(folder.path, round);
    let killed: Promise<void> | undefined;
    let written = 0;
    for await (const line of writer.lines) {
      const [pair = '', value = '', revision] = line.split(' ');
      // The last line may be torn by the kill.
      if (revision === undefined || !/^\d+$/.test(revision)) continue;
      const before = kept.get(pair);
      if (before === undefined || before.revision < BigInt(revision))
        kept.set(pair, { value, revision: BigInt(revision) });
      written += 1;
      if (written === ACKNOWLEDGED) killed = writer.kill();
    }
    await killed;
    await check(folder.path, kept);
    acknowledged += written;
  }
  t.diagnostic(`${acknowledged} acknowledged transactions over ${ROUNDS} kills, none lost`);
});
