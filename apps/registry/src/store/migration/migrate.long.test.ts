import assert from 'node:assert/strict';
import { existsSync, mkdirSync, readFileSync, rmSync, statSync, symlinkSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { test } from 'node:test';
import type { TestContext } from 'node:test';
import { FORMAT_KEY, openEmbeddedStore } from '@xylem/store';
import type { RecordStore } from '@xylem/store';
import {
  decodeToken,
  decodeTrust,
  identityKey,
  isFormat1Certificate,
  parseJoinToken,
  TRUST_KEY,
  userKey,
} from '@xylem/pki';
import { openCredentials, renewIdentity } from '@xylem/api';
import { getEnrolmentAddresses, DOMAIN, enrol } from '../../testing/enrolment.ts';
import { readAllRecords, writeRawRecords } from '../../testing/records.ts';
import { startRegistryWithCa, embedded, openTestEtcdStore, createTempDir, STORES } from '../../testing/world.ts';
import type { TestRegistry } from '../../testing/world.ts';

const FIXTURE: Record<'records' | 'files', Record<string, string>> = JSON.parse(
  readFileSync(join(import.meta.dirname, 'fixtures/format-1.json'), 'utf8'),
);
const STOLEN = identityKey('leaf/berlin/agent/stolen');
const OPEN_TOKEN = Object.keys(FIXTURE.records).find((key) => FIXTURE.records[key]?.includes('"tokyo"')) ?? '';
const HOUR_MS = 3_600_000;
/** The certificates in the fixture expired long ago. */
const AUTHORITY = { certificateTtlMs: HOUR_MS, userTtlMs: HOUR_MS, absenceMs: 1e6 * HOUR_MS };

/** Installs the fixture, with fields of some records replaced. */
async function deploy(t: TestContext, store: RecordStore, changes: Readonly<Record<string, object>> = {}) {
  const directory = await createTempDir(t);
  for (const [name, text] of Object.entries(FIXTURE.files)) {
    mkdirSync(dirname(join(directory, name)), { recursive: true, mode: 0o700 });
    writeFileSync(join(directory, name), text, { mode: 0o600 });
  }
  for (const name of ['a1', 'stolen', 'p1']) symlinkSync('v1-00000000', join(directory, name, 'current'));
  const records = new Map(Object.entries(FIXTURE.records));
  for (const [key, fields] of Object.entries(changes)) {
    records.set(key, JSON.stringify({ ...JSON.parse(records.get(key) ?? '{}'), ...fields }));
  }
  await writeRawRecords(store, records);
  const dataDir = join(directory, 'r1');
  const start = (on = store): Promise<TestRegistry> =>
    startRegistryWithCa(t, 'r1', on, { dataDir, authority: AUTHORITY });
  return { directory, dataDir, records, start };
}

function waitForLog({ lines }: TestRegistry, event: string): Record<string, string>[] {
  return lines.map((line) => JSON.parse(line)).filter((line) => line.event === event);
}

/** More revoked identities than one etcd transaction can write. */
function manyRevoked(): Record<string, object> {
  const stolen: object = JSON.parse(FIXTURE.records[STOLEN] ?? '');
  const names = Array.from({ length: 150 }, (_, index) => `leaf/berlin/agent/x${index}`);
  return Object.fromEntries(names.map((identity) => [identityKey(identity), { ...stolen, identity }]));
}

async function assertMigrated(store: RecordStore, revoked: number): Promise<void> {
  const records = await readAllRecords(store);
  assert.equal(records.get(FORMAT_KEY), '2');
  const [root] = JSON.parse(FIXTURE.records[TRUST_KEY] ?? '').roots;
  assert.deepEqual(
    decodeTrust(records.get(TRUST_KEY) ?? '')?.roots.map(({ pem }) => pem),
    [root.pem],
  );
  assert.equal([...records.values()].filter((value) => value.includes('"revoked":{')).length, revoked);
  assert.deepEqual(
    [...records.keys()].filter((key) => /\/(intermediates|registry)\//.test(key)),
    [],
  );
  for (const [key, value] of Object.entries(FIXTURE.records)) {
    if (/\/(users|policy)/.test(key)) assert.equal(records.get(key), value);
    // A registry adds `untilMs` when it extends a revocation.
    if (key.includes('/revocations/')) assert.equal(records.get(key)?.replace(/,"untilMs":\d+/, ''), value);
  }
}

for (const kind of STORES) {
  test(`${kind.name}: format 1 is migrated after a backup, and its agents and tokens keep their rights`, async (t) => {
    const store = await kind.open(t);
    const { directory, records, start } = await deploy(t, store, {
      [OPEN_TOKEN]: { expiresAtMs: Date.now() + HOUR_MS },
    });
    const registry = await start();
    await assertMigrated(store, 1);

    const saved = join(waitForLog(registry, 'store.migrated')[0]?.['backup'] ?? '', 'records.jsonl');
    const lines = readFileSync(saved, 'utf8')
      .trim()
      .split('\n')
      .map((line) => JSON.parse(line));
    assert.deepEqual(new Map(lines.map(({ key, value }) => [key, value])), records);
    assert.equal(statSync(saved).mode & 0o777, 0o600);

    const addresses = getEnrolmentAddresses(registry);
    const keeper = await openCredentials({
      domain: DOMAIN,
      identity: { kind: 'agent', leaf: 'berlin', agent: 'a1' },
      folder: {
        directory: join(directory, 'a1'),
        tokenFile: undefined,
        addresses: () => addresses,
        joinCommand: '',
      },
      onEvent: () => undefined,
    });
    keeper.close();
    assert.equal(isFormat1Certificate(keeper.current().cert), false);
    await assert.rejects(renewIdentity(join(directory, 'stolen'), addresses), /revoked/);
    const token = parseJoinToken(FIXTURE.files['open-token'] ?? '');
    assert.ok(token !== undefined);
    assert.equal((await enrol(t, registry, token)).stored.facts.identity, 'leaf/tokyo/agent/a1');
    assert.deepEqual(waitForLog(await start(), 'store.backed_up'), []);
  });
}

test('the backup of an embedded store is a store file with the format 1 records', async (t) => {
  const { records, start } = await deploy(t, await embedded(t));
  const dataDir = waitForLog(await start(), 'store.migrated')[0]?.['backup'] ?? '';
  assert.ok(existsSync(join(dataDir, 'store.db')));
  const copy = openEmbeddedStore({ dataDir });
  t.after(() => copy.close());
  assert.deepEqual(await readAllRecords(copy), records);
});

test('several registries migrate one etcd concurrently', async (t) => {
  const store = await openTestEtcdStore(t);
  const { start } = await deploy(t, store, manyRevoked());
  await Promise.all([start(), start(), start()]);
  await assertMigrated(store, 151);
});

test('a crash before any write leaves a store that the next start migrates', async (t) => {
  // The writes are three batches of revocations, the CA record, the cleanup and the format stamp.
  for (let writes = 0; writes < 6; writes += 1) {
    const store = await embedded(t);
    const { start } = await deploy(t, store, manyRevoked());
    await assert.rejects(start(crashingAfter(store, writes)), /crash/);
    const records = await readAllRecords(store);
    const isSwitched = decodeTrust(records.get(TRUST_KEY) ?? '') !== undefined;
    assert.equal(isSwitched, writes > 3);
    assert.match(records.get(STOLEN) ?? '', isSwitched ? /"revoked":\{/ : /"lock":\{/);
    await start();
    await assertMigrated(store, 151);
  }
});

function crashingAfter(store: RecordStore, writes: number): RecordStore {
  let left = writes;
  return {
    ...store,
    connect(options) {
      const client = store.connect(options);
      const run = client.run.bind(client);
      client.run = (operation, timeoutMs) => {
        if (operation.type === 'txn' && operation.success.some(({ type }) => type !== 'get')) left -= 1;
        return left < 0 ? Promise.reject(new Error('crash')) : run(operation, timeoutMs);
      };
      return client;
    },
  };
}

test('without the CA key, or with an invalid record, the store is left unchanged', async (t) => {
  const [first, second] = [await embedded(t), await embedded(t)];
  const keyless = await deploy(t, first);
  rmSync(join(keyless.dataDir, 'authority'), { recursive: true });
  await assert.rejects(
    keyless.start(),
    /the CA key .*\.key is unusable.*first upgrade the registry that has this file/,
  );
  assert.deepEqual(await readAllRecords(first), keyless.records);
  const invalid = await deploy(t, second, { [userKey('bob')]: { disabled: 'yes' } });
  await assert.rejects(invalid.start(), /invalid record at .*users\/bob/);
  assert.deepEqual(await readAllRecords(second), invalid.records);
});

test('a rotation that was only prepared starts over', async (t) => {
  const store = await embedded(t);
  const [active] = JSON.parse(FIXTURE.records[TRUST_KEY] ?? '').roots;
  const roots = [active, { ...active, fingerprint: '0'.repeat(64), state: 'next' }];
  const registry = await (await deploy(t, store, { [TRUST_KEY]: { phase: 'prepared', roots } })).start();
  assert.equal(registry.authority.keyring.trust.phase, 'steady');
  await assertMigrated(store, 1);
});

test('source ranges of a 0.1 token are still enforced', async (t) => {
  const store = await embedded(t);
  const restricted = { expiresAtMs: Date.now() + HOUR_MS, sources: ['10.0.0.0/8'] };
  const registry = await (await deploy(t, store, { [OPEN_TOKEN]: restricted })).start();
  const token = parseJoinToken(FIXTURE.files['open-token'] ?? '');
  assert.ok(token !== undefined);
  await assert.rejects(enrol(t, registry, token), /may not be used from 127\.0\.0\.1/);
  const stored = (await readAllRecords(store)).get(OPEN_TOKEN) ?? '';
  assert.deepEqual(decodeToken(stored)?.sources, { ranges: ['10.0.0.0/8'], matchesRelay: true });
  assert.equal(JSON.parse(stored).expiresAtMs, 0, 'a 0.2 registry sees it as expired');
});

test('a 0.1 certificate renews only with the key on record', async (t) => {
  const older = { key: 'f'.repeat(64), issuedAtMs: 1 };
  const { directory, start } = await deploy(t, await embedded(t), { [identityKey('leaf/berlin/agent/a1')]: older });
  await assert.rejects(
    renewIdentity(join(directory, 'a1'), getEnrolmentAddresses(await start())),
    /not the latest one/,
  );
});
