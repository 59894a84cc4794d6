import assert from 'node:assert/strict';
import { test } from 'node:test';
import { TRUST_KEY, WEB_CERTIFICATE_PREFIX, createInitialTrust, createRootCa, userKey } from '@xylem/pki';
import { RETIRED_ROOTS_PREFIX } from '../certificates/ca/retired-roots.ts';
import { REGISTRY_CONFIG } from '../config.ts';
import { OPENID_KEYS_PREFIX } from '../store/records/openid-records.ts';
import { ADDRESSES_KEY } from '../store/records/public-address-record.ts';
import { ANNOUNCED_PREFIX, OUTBOX_PREFIX, RECEIVERS_PREFIX } from '../store/records/receiver-record.ts';
import { isolateForDrill } from './drill.ts';
import { HOLD_KEY, ORIGINAL_KEY } from './original.ts';

const domain = 'xylem.internal';
const [root, other] = [await createRootCa(domain), await createRootCa(domain)];
const trustRecord = (ca: typeof root) => ({ key: TRUST_KEY, value: JSON.stringify(createInitialTrust(ca)) });

test("a drill keeps the users, but nothing with which it could act in the original's name", async () => {
  const prefixes = [
    RETIRED_ROOTS_PREFIX,
    WEB_CERTIFICATE_PREFIX,
    OPENID_KEYS_PREFIX,
    RECEIVERS_PREFIX,
    ANNOUNCED_PREFIX,
    OUTBOX_PREFIX,
  ];
  const keys = [userKey('bob'), ADDRESSES_KEY, ORIGINAL_KEY, HOLD_KEY, ...prefixes.map((prefix) => `${prefix}x`)];
  const given = [trustRecord(root), ...keys.map((key) => ({ key, value: '{}' }))];
  const { records, registries } = await isolateForDrill({ domain, records: given, registries: ['r2'] });
  assert.equal(registries, undefined);
  assert.deepEqual(
    records.map(({ key }) => key),
    [userKey('bob'), TRUST_KEY],
  );
  assert.notEqual(JSON.parse(records[1].value).roots[0].key, root.key);
});

test('a drill fails if the CA key of the backup is unusable', async () => {
  for (const key of [other.key, 'damaged'])
    await assert.rejects(isolateForDrill({ domain, records: [trustRecord({ ...root, key })] }), /does not match/);
});

test('a drill refuses the settings that reach other services', () => {
  const base = { id: 'r1', root: 'root.example:443', store: { kind: 'embedded', dataDir: 'data' } };
  for (const [key, value] of Object.entries({
    acme: { contact: 'ops@example.com' },
    backup: { dir: 'backups' },
    oidc: { issuer: 'http://127.0.0.1:1', clientId: 'xylem' },
    storage: { bucket: 'logs', endpoint: 'http://127.0.0.1:1' },
    accessRequests: {},
    tls: { ca: import.meta.filename, cert: import.meta.filename, key: import.meta.filename },
    store: { kind: 'etcd', endpoints: ['http://127.0.0.1:1'], anyEtcdClientBecomesAdministrator: true },
  })) {
    const listProblems = (drill: boolean) =>
      REGISTRY_CONFIG.schema
        .safeParse({ ...base, drill, [key]: value })
        .error?.issues.map(({ path }) => path.join('.'));
    assert.deepEqual([listProblems(false), listProblems(true)], [undefined, [key]]);
  }
});
