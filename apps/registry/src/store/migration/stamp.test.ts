import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { FORMAT_KEY, openEmbeddedStore } from '@xylem/store';
import { readAllRecords, writeRawRecords } from '../../testing/records.ts';
import { startRegistryWithCa, createTempDir, createRegistryFixture, STORES } from '../../testing/world.ts';

for (const kind of STORES) {
  test(`${kind.name}: a new store is stamped with its format`, async (t) => {
    const store = await kind.open(t);
    await startRegistryWithCa(t, 'r1', store);
    assert.equal((await readAllRecords(store)).get(FORMAT_KEY), '2');
  });

  test(`${kind.name}: an unstamped format 2 store is opened and stamped`, async (t) => {
    const store = await kind.open(t);
    await (await createRegistryFixture()).registry(t, 'r1', store);
    assert.equal((await readAllRecords(store)).get(FORMAT_KEY), '2');
  });

  for (const [stamp, message] of [
    ['3', /has format 3, but this release of Xylem supports formats up to 2; the store was not changed/],
    ['two', /invalid format version "two"/],
  ] as const) {
    test(`${kind.name}: a store stamped "${stamp}" is refused unchanged`, async (t) => {
      const store = await kind.open(t);
      const records = new Map([[FORMAT_KEY, stamp]]);
      await writeRawRecords(store, records);
      await assert.rejects(startRegistryWithCa(t, 'r1', store), message);
      assert.deepEqual(await readAllRecords(store), records);
    });
  }
}

test('the file of a newer embedded store is not modified', async (t) => {
  const dataDir = await createTempDir(t);
  const store = openEmbeddedStore({ dataDir });
  await writeRawRecords(store, new Map([[FORMAT_KEY, '3']]));
  store.close();
  const before = readFileSync(join(dataDir, 'store.db'));
  assert.throws(() => openEmbeddedStore({ dataDir }), /has format 3/);
  assert.deepEqual(readFileSync(join(dataDir, 'store.db')), before);
});
