import assert from 'node:assert/strict';
import { mkdirSync, readdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { CertificateIssuer, createRootCa } from '@xylem/pki';
import { eventually } from '@xylem/testkit/eventually';
import { DOMAIN } from '../testing/enrolment.ts';
import { readAllRecords, writeRawRecords } from '../testing/records.ts';
import { startRegistryWithCa, embedded, createTempDir, STORES } from '../testing/world.ts';

for (const kind of STORES) {
  test(`${kind.name}: no CA is created if credentials of an earlier CA exist`, async (t) => {
    const dataDir = await createTempDir(t);
    await (await startRegistryWithCa(t, 'r1', await embedded(t), { dataDir })).kill();
    const empty = await kind.open(t);
    await assert.rejects(
      startRegistryWithCa(t, 'r1', empty, { dataDir }),
      /refusing to create a new CA.*\/admin; .*xylem restore/,
    );
    assert.equal((await readAllRecords(empty)).size, 0);
  });

  test(`${kind.name}: no CA is created in a store with other records`, async (t) => {
    const store = await kind.open(t);
    const records = new Map([['/xylem/authority/v1/users/alice', '{}']]);
    await writeRawRecords(store, records);
    await assert.rejects(startRegistryWithCa(t, 'r1', store), /refusing to create a new CA.*users\/alice/);
    assert.deepEqual(await readAllRecords(store), records);
  });
}

for (const trace of ['p1/identity.json', 'store.db.moved']) {
  test(`no CA is created beside ${trace}`, async (t) => {
    const dataDir = await createTempDir(t);
    mkdirSync(join(dataDir, 'p1'));
    writeFileSync(join(dataDir, trace), '');
    await assert.rejects(startRegistryWithCa(t, 'r1', await embedded(t), { dataDir }), /refusing to create a new CA/);
  });
}

for (const place of ['the data directory', 'backup.dir']) {
  test(`no CA is created while a backup is in ${place}, and the error names the newest`, async (t) => {
    const dataDir = await createTempDir(t);
    const dir = join(place === 'backup.dir' ? await createTempDir(t) : dataDir, 'backups');
    mkdirSync(dir);
    for (const day of [1, 2]) writeFileSync(join(dir, `xylem-r1-2020010${day}T000000Z.backup`), '');
    const backup = place === 'backup.dir' ? { dir, intervalMs: 1_000, keep: 1, unencrypted: true } : undefined;
    await assert.rejects(
      startRegistryWithCa(t, 'r1', await embedded(t), { dataDir, backup }),
      new RegExp(`refusing to create a new CA.*xylem restore --config FILE ${dir}/xylem-r1-20200102T000000Z\\.backup$`),
    );
  });
}

test('with an external CA, a lost store is refused once it has been backed up', async (t) => {
  const dataDir = await createTempDir(t);
  const issuer = new CertificateIssuer({ domain: DOMAIN, root: await createRootCa(DOMAIN) });
  const { ca, cert, key } = await issuer.issue({ kind: 'registry', registry: 'r1' }, 3_600_000);
  mkdirSync(join(dataDir, 'tls'));
  const write = (name: string, text: string): string => {
    writeFileSync(join(dataDir, 'tls', name), text, { mode: 0o600 });
    return join(dataDir, 'tls', name);
  };
  const tls = { ca: write('ca.pem', ca), cert: write('cert.pem', cert), key: write('key.pem', key.reveal()) };
  write('identity.json', '');
  const settings = { dataDir, tls, backup: undefined };
  const first = await startRegistryWithCa(t, 'r1', await embedded(t), settings);
  await eventually(() => readdirSync(dataDir, { recursive: true }).some((name) => name.endsWith('.backup')));
  await first.kill();
  await assert.rejects(
    startRegistryWithCa(t, 'r1', await embedded(t), settings),
    /refusing to start with an empty store.*xylem restore --config FILE \S+\.backup$/,
  );
});
