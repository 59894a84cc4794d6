import assert from 'node:assert/strict';
import { test } from 'node:test';
import { USERS_PREFIX, userKey } from '@xylem/pki';
import { AdminService } from '@xylem/wire/admin';
import { openRegistryStore } from '../store/registry-store.ts';
import { listChanges, listStoredValues, openResourceBench } from '../testing/resource-bench.ts';
import { embedded } from '../testing/world.ts';

const HOST = 'wiki.example.com';
const RULES = `rules: [{ name: all, allow: [alice], sites: [home], nodes: ['web:80'], publish: ['*.example.com'] }]\n`;
const withApp = (host = HOST) => `${RULES}apps: { ${host}: 'web.home:80' }\n`;
const publication = (host = HOST) => `---\nkind: Publication\nname: ${host}\nuser: alice\nto: web.home:80\n`;

async function open(t) {
  const store = await embedded(t);
  const bench = await openResourceBench(t, store);
  const readAlice = async () => (await listStoredValues(store, USERS_PREFIX))[0];
  const set = async (yaml, checkOnly = false) => {
    const { version } = await bench.call(AdminService.getPolicy, { version: 0n });
    return bench.call(AdminService.setPolicy, { yaml, expectedVersion: version, checkOnly });
  };
  await set(RULES);
  await bench.apply(`kind: User\nname: alice\n${publication()}`);
  return {
    ...bench,
    set,
    isPublished: async () => JSON.parse(await readAlice()).published.length > 0,
    addAddress: (host) => bench.call(AdminService.addAddress, { address: `${host}:443`, isEarlier: false }),
    /** Stores an app and a publication under one name, past the check for conflicts. */
    async hidePublication() {
      const steps = [{ type: 'put', key: userKey('alice'), value: await readAlice(), lease: 0n }];
      await set(withApp());
      const records = openRegistryStore(store, () => undefined);
      await records.commit({ compares: [], steps }).finally(() => records.close());
    },
  };
}

test('a new app ends the publication at its name, and a dry run only says so', async (t) => {
  const bench = await open(t);
  for (const checkOnly of [true, false]) {
    const { warnings } = await bench.set(withApp(), checkOnly);
    assert.match(
      warnings[0],
      /^adding the app wiki.example.com permanently removes the publication of web.home:80 by alice/,
    );
    assert.equal(await bench.isPublished(), checkOnly);
  }
});

for (const [way, removeApp] of Object.entries({
  'policy set': (bench) => bench.set(RULES),
  'apps rm': (bench) => bench.call(AdminService.removeApp, { host: HOST }),
  apply: (bench) => bench.apply(RULES),
})) {
  test(`${way} does not uncover a publication that the app hid`, async (t) => {
    const bench = await open(t);
    await bench.hidePublication();
    assert.equal(await bench.isPublished(), true);
    await removeApp(bench);
    assert.equal(await bench.isPublished(), false);
  });
}

test('apply shows a displaced publication as a removal, and refuses files that still declare it', async (t) => {
  const bench = await open(t);
  assert.deepEqual(listChanges(await bench.diff(withApp())), [`remove Publication ${HOST}`, 'update Policy policy']);
  assert.match((await bench.diff(withApp() + publication())).problems[0].message, /delete it from the files/);
  await bench.hidePublication();
  assert.deepEqual((await bench.diff(withApp() + publication())).problems, []);
  assert.match((await bench.diff(RULES + publication())).problems[0].message, /delete it from the files/);
});

test('no other claim takes a name that has an owner', async (t) => {
  const bench = await open(t);
  await bench.set(withApp('app.example.com'));
  await bench.addAddress('next.example.com');
  await bench.call(AdminService.addAddress, { address: 'old.example.com:443', isEarlier: true });
  for (const own of ['xylem.example', 'next.example.com', 'old.example.com', 'xylem.internal']) {
    assert.match((await bench.set(withApp(own))).problems[0], /reserved for the Xylem web UI/);
    assert.match((await bench.diff(withApp(own))).problems[0].message, /reserved for the Xylem web UI/);
    assert.match((await bench.diff(publication(own))).problems[0].message, /reserved for the Xylem web UI/);
  }
  assert.match((await bench.diff(publication('app.example.com'))).problems[0].message, /taken by an app/);
  await assert.rejects(bench.addAddress('App.example.com'), /taken by an app/);
  await assert.rejects(bench.addAddress(HOST), /published by alice/);
});
