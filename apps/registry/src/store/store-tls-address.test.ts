/** Tests TLS to an etcd that is addressed by IP, with certificates made as in the high availability guide. */
import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import type { TestContext } from 'node:test';
import { openEtcdStore } from '@xylem/store';
import { startEtcd } from '@xylem/testkit';
import { storeRemedy } from './store-remedy.ts';
import { createTempDir, startRegistryWithCa } from '../testing/world.ts';

const ANY_KEY = { type: 'range', key: '/', end: '0', revision: 0n, limit: 1 } as const;
const NEW_KEY = 'req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 1';

type Files = Record<'ca' | 'cert' | 'key', string>;

/** Creates a CA and a certificate from it with the given subject alternative names. */
async function createCertificate(t: TestContext, names: string): Promise<Files> {
  const cwd = await createTempDir(t);
  const extensions = ['basicConstraints=CA:FALSE', 'extendedKeyUsage=serverAuth,clientAuth', `subjectAltName=${names}`];
  const leaf = '-subj /CN=r1 -CA ca.pem -CAkey ca-key.pem -keyout key.pem -out cert.pem';
  for (const args of ['-subj /CN=ca -keyout ca-key.pem -out ca.pem', [leaf, ...extensions].join(' -addext ')])
    execFileSync('openssl', `${NEW_KEY} ${args}`.split(' '), { cwd, stdio: 'ignore' });
  return { ca: join(cwd, 'ca.pem'), cert: join(cwd, 'cert.pem'), key: join(cwd, 'key.pem') };
}

async function startSecuredEtcd(t: TestContext, files: Files): Promise<string> {
  const etcd = await startEtcd({ tls: { ...files, requireClientCertificate: true } });
  t.after(() => etcd.dispose());
  return `https://127.0.0.1:${etcd.port}`;
}

/** Sends a request that must fail, and returns the reason. */
async function readFailure(endpoint: string, { ca, cert, key }: Files): Promise<string> {
  const tls = { ca: readFileSync(ca, 'utf8'), cert: readFileSync(cert, 'utf8'), key: readFileSync(key, 'utf8') };
  const client = openEtcdStore({ endpoints: [endpoint], tls }).connect({
    watched: { start: '/', end: '0' },
    now: () => performance.now(),
    onNotification: () => undefined,
  });
  const outcome = await client.run(ANY_KEY, 20_000);
  client.close();
  assert.ok(outcome.status !== 'done', 'the request succeeded');
  return outcome.detail;
}

test('a registry reaches etcd by IP address without a deprecation warning', async (t) => {
  const warnings: string[] = [];
  process.on('warning', ({ message }) => warnings.push(message));
  const tls = await createCertificate(t, 'IP:127.0.0.1');
  const endpoints = [await startSecuredEtcd(t, tls)];
  const store = { kind: 'etcd', endpoints, tls, anyEtcdClientBecomesAdministrator: false } as const;
  await (await startRegistryWithCa(t, 'r1', store)).ready();
  assert.deepEqual(warnings, []);
});

test('a certificate for another address, or for the placeholder server name, is rejected', async (t) => {
  const files = await createCertificate(t, 'IP:192.0.2.1,DNS:etcd.invalid');
  const detail = await readFailure(await startSecuredEtcd(t, files), files);
  assert.match(detail, /127\.0\.0\.1 is not in the cert's list/);
  assert.match(storeRemedy(detail), /^list hosts in store\.endpoints/);
});

test('a wrong CA is blamed on store.tls.ca, and a stopped store on the store', async (t) => {
  const [files, other] = [await createCertificate(t, 'IP:127.0.0.1'), await createCertificate(t, 'IP:127.0.0.1')];
  const detail = await readFailure(await startSecuredEtcd(t, files), { ...files, ca: other.ca });
  assert.doesNotMatch(detail, /Node\.js/);
  assert.match(storeRemedy(detail), /^set store\.tls\.ca/);
  assert.equal(storeRemedy('connect ECONNREFUSED 10.0.0.12:2379'), 'start the store or correct store.endpoints');
});
