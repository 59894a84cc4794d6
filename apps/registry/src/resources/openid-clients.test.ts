import assert from 'node:assert/strict';
import { test } from 'node:test';
import { AdminService, ResourceService, fetchAllPages } from '@xylem/wire/admin';
import { hashSecret } from '../store/hashed-secrets.ts';
import { OPENID_CLIENTS_PREFIX } from '../store/records/openid-records.ts';
import { openRegistryStore } from '../store/registry-store.ts';
import { declareUsers, listChanges, listStoredValues, openResourceBench } from '../testing/resource-bench.ts';
import { embedded } from '../testing/world.ts';

const HOST = 'wiki.example.com';
const RULES = `rules: [{ name: all, allow: [everyone], sites: [home], nodes: ['web:80'] }]\n`;
const POLICY = `${RULES}apps: { ${HOST}: 'web.home:80' }\n`;
const client = (uris = '/callback') => `---\nkind: OpenIdClient\nname: ${HOST}\nredirectUris: [${uris}]\n`;
const STRICT = '---\nkind: Deployment\ncomplete: true\nmaxRemovals: 0\n';
const [UPDATE_POLICY, REMOVE] = ['update Policy policy', `remove OpenIdClient ${HOST}`];

async function open(t) {
  const store = await embedded(t);
  const bench = await openResourceBench(t, store);
  await bench.apply(POLICY);
  const request = { host: HOST, redirectUris: ['/callback'], isUpdate: false, replacesSecret: false };
  const put = (more = {}) => bench.call(AdminService.putOpenIdClient, { ...request, ...more });
  const { secret } = await put();
  const readHashes = async () =>
    (await listStoredValues(store, OPENID_CLIENTS_PREFIX)).map((text) => JSON.parse(text).secretHash);
  return { ...bench, store, put, hash: hashSecret(secret), readHashes };
}

test('an export holds no secret, and applying or editing it keeps the secret', async (t) => {
  const bench = await open(t);
  const files = await bench.exportFiles();
  const text = `---\nkind: OpenIdClient\nname: ${HOST}\nredirectUris:\n  - https://${HOST}:7200/callback\n`;
  assert.deepEqual([files.at(-1).path, files.at(-1).text], ['openid-clients.yaml', text]);
  assert.deepEqual(listChanges(await bench.apply(files)), [`adopt OpenIdClient ${HOST}`]);
  const { changes } = await bench.apply(POLICY + client('/callback, /other'));
  assert.deepEqual(changes[0].lines, [`+redirectUris: https://${HOST}:7200/other`]);
  assert.deepEqual(listChanges(await bench.diff(POLICY + client('/other, /callback'))), []);
  assert.deepEqual(await bench.readHashes(), [bench.hash]);

  const pages = await fetchAllPages(({ pageToken }) =>
    bench.call(ResourceService.listResourceOwners, { pageToken, pageSize: 1, kind: '', name: '' }),
  );
  assert.deepEqual(
    pages.map(({ resources }) => resources[0].kind),
    ['Policy', 'OpenIdClient'],
  );
});

test('only an owned client is pruned, and files bring it back without its secret', async (t) => {
  const bench = await open(t);
  assert.deepEqual(listChanges(await bench.apply(POLICY + STRICT, { prune: true })), []);
  await bench.apply(POLICY + client());
  assert.match((await bench.diff(POLICY + STRICT)).problems[0].message, /would remove 1: OpenIdClient/);
  assert.deepEqual(listChanges(await bench.apply(POLICY, { prune: true })), [REMOVE]);
  assert.deepEqual(await bench.readHashes(), []);
  assert.match((await bench.apply(POLICY + client())).warnings.join(), /openid set wiki.example.com --new-secret/);
  assert.deepEqual(await bench.readHashes(), ['']);
  const { secret } = await bench.put({ isUpdate: true, replacesSecret: true });
  assert.deepEqual(listChanges(await bench.apply(POLICY + client())), []);
  assert.deepEqual(await bench.readHashes(), [hashSecret(secret)]);
});

test('files declare a client without a secret, and the old secret does not return', async (t) => {
  const bench = await open(t);
  const declared = `${POLICY + client()}noSecret: true\n`;
  assert.deepEqual((await bench.apply(declared)).warnings, []);
  assert.deepEqual(await bench.readHashes(), ['none']);
  assert.match((await bench.exportFiles()).at(-1).text, /^noSecret: true$/m);
  assert.deepEqual(listChanges(await bench.diff(declared)), []);
  assert.match((await bench.apply(POLICY + client())).warnings.join(), /--new-secret/);
  assert.deepEqual(await bench.readHashes(), ['']);
  const events = bench.readAudit().filter(({ kind }) => kind === 'openid-client.put');
  assert.match(JSON.stringify(events.slice(1)), /"fingerprint":"none".*"fingerprint":""/);
});

const withEmptyFile = [
  { path: 'all.yaml', text: RULES + STRICT },
  { path: 'empty.yaml', text: '' },
];
for (const [name, before, files] of [
  ['that no file owns, whatever the safeguards of pruning', POLICY, withEmptyFile],
  ['that the files still declare', POLICY + client(), RULES + client()],
  ['in a run of several transactions', POLICY, RULES + declareUsers(70, () => '')],
] as const) {
  test(`a removed app takes along a client ${name}`, async (t) => {
    const bench = await open(t);
    await bench.apply(before);
    assert.deepEqual(listChanges(await bench.diff(files)).slice(0, 2), [REMOVE, UPDATE_POLICY]);
    assert.deepEqual(await bench.readHashes(), [bench.hash]);
    await bench.apply(files);
    assert.deepEqual(await bench.readHashes(), []);
    assert.deepEqual(listChanges(await bench.diff(files)), []);
    assert.equal(bench.readAudit().filter(({ kind }) => kind === 'openid-client.removed').length, 1);
  });
}

test('checking a policy warns that a removed app takes its client along', async (t) => {
  const bench = await open(t);
  const check = async (yaml) =>
    (await bench.call(AdminService.setPolicy, { yaml, expectedVersion: 0n, checkOnly: true })).warnings.join();
  assert.match(await check(RULES), /removing the app wiki.example.com permanently removes its OpenID client/);
  assert.doesNotMatch(await check(POLICY), /OpenID/);
  assert.deepEqual(await bench.readHashes(), [bench.hash]);
});

test('a client that an older release left behind is not exported, and a new app does not inherit its secret', async (t) => {
  const bench = await open(t);
  const [value] = await listStoredValues(bench.store, OPENID_CLIENTS_PREFIX);
  await bench.apply(RULES);
  const records = openRegistryStore(bench.store, () => undefined);
  const steps = [{ type: 'put', key: OPENID_CLIENTS_PREFIX + HOST, value, lease: 0n }];
  await records.commit({ compares: [], steps }).finally(() => records.close());
  assert.deepEqual(
    (await bench.exportFiles()).map(({ path }) => path),
    ['policy.yaml'],
  );
  assert.deepEqual(listChanges(await bench.apply(POLICY + client())), [UPDATE_POLICY, `create OpenIdClient ${HOST}`]);
  assert.deepEqual(await bench.readHashes(), ['']);
});

test('an invalid client is refused with its cause', async (t) => {
  const bench = await open(t);
  for (const [text, problem] of [
    [client(''), /needs 1 to 16 redirect addresses/],
    [client('http://other.example.com/callback'), /must begin with https/],
    [`${client()}clientSecret: hunter2\n`, /^(?!.*hunter2).*secrets do not belong.*--new-secret/],
  ])
    assert.match((await bench.diff(POLICY + text)).problems[0].message, problem);
});
