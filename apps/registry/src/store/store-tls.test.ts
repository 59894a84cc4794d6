import assert from 'node:assert/strict';
import { readFile, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { test } from 'node:test';
import type { TestContext } from 'node:test';
import { CertificateIssuer, createRootCa, memoryTlsSource } from '@xylem/pki';
import type { Identity } from '@xylem/pki';
import { openEtcdStore } from '@xylem/store';
import { startEtcd } from '@xylem/testkit';
import { registry as wire } from '@xylem/wire/registry';
import { enrol, makeToken } from '../testing/enrolment.ts';
import { ProxyClient } from '../testing/proxy-client.ts';
import { startRegistryWithCa, createTempDir } from '../testing/world.ts';
import type { StoreSettings } from '../testing/world.ts';

const HOUR_MS = 3_600_000;
const ANY_KEY = { type: 'range', key: '/', end: '0', revision: 0n, limit: 1 } as const;

type Files = Record<'ca' | 'cert' | 'key', string>;

async function filesOf(t: TestContext, authority: CertificateIssuer, identity: Identity): Promise<Files> {
  const issued = await authority.issue(identity, HOUR_MS);
  const directory = await createTempDir(t);
  const files = { ca: join(directory, 'ca.pem'), cert: join(directory, 'cert.pem'), key: join(directory, 'key.pem') };
  await writeFile(files.ca, issued.ca);
  await writeFile(files.cert, issued.cert);
  await writeFile(files.key, issued.key.reveal(), { mode: 0o600 });
  return files;
}

/** Starts an etcd with its own CA, and returns client credentials that it accepts. */
async function securedEtcd(t: TestContext, requireClientCertificate = true) {
  // Reuse a root proxy certificate, because it is valid for localhost.
  const authority = new CertificateIssuer({ domain: 'localhost', root: await createRootCa('localhost') });
  const server = await filesOf(t, authority, { kind: 'proxy', proxy: 'store' });
  const etcd = await startEtcd({ tls: { ...server, requireClientCertificate } });
  t.after(() => etcd.dispose());
  const files = await filesOf(t, authority, { kind: 'registry', registry: 'r1' });
  return { endpoint: `https://localhost:${etcd.port}`, files };
}

function settings(endpoint: string, tls: Files): StoreSettings {
  return { kind: 'etcd', endpoints: [endpoint], tls, anyEtcdClientBecomesAdministrator: false };
}

test('the store is reached over TLS with a client certificate', async (t) => {
  const { endpoint, files } = await securedEtcd(t);
  const registry = await startRegistryWithCa(t, 'r1', settings(endpoint, files));
  await registry.ready();
  const as = { role: 'proxy', name: 'p1' } as const;
  const { stored } = await enrol(t, registry, await makeToken(registry, { role: 'proxy', leaf: '' }), as);
  const tls = memoryTlsSource(stored.material);
  const proxy = await ProxyClient.open({ port: registry.port, tls, proxy: 'p1', nonce: 'one' });
  t.after(() => proxy.kill());
  await proxy.welcome();
  assert.equal((await proxy.acquire('berlin', 'a1')).code, wire.AcquireCode.ACQUIRE_CODE_GRANTED);
  const sequence = proxy.heartbeat();
  await proxy.next('heartbeatAck', (ack) => ack.sequence === sequence);
});

test('A31: an etcd that does not require client certificates is rejected at startup', async (t) => {
  const { endpoint, files } = await securedEtcd(t, false);
  await assert.rejects(
    startRegistryWithCa(t, 'r1', settings(endpoint, files)),
    /^OperatingError: store.endpoints: etcd at https:\/\/localhost:\d+ accepts clients without a certificate.*--client-cert-auth/,
  );
});

test('A27: an etcd with its own CA accepts the registry but no certificate issued by Xylem', async (t) => {
  const { endpoint, files } = await securedEtcd(t);
  const ask = async ({ cert, key }: Partial<Files>): Promise<string> => {
    const ca = await readFile(files.ca, 'utf8');
    const own = cert !== undefined &&
      key !== undefined && { cert: await readFile(cert, 'utf8'), key: await readFile(key, 'utf8') };
    const tls = { ca, ...own };
    const client = openEtcdStore({ endpoints: [endpoint], tls }).connect({
      watched: { start: '/', end: '0' },
      now: () => performance.now(),
      onNotification: () => undefined,
    });
    const { status } = await client.run(ANY_KEY, 3_000);
    client.close();
    return status;
  };
  assert.equal(await ask(files), 'done');
  assert.notEqual(await ask({}), 'done', 'no certificate');
  const deployment = new CertificateIssuer({ domain: 'xylem.internal', root: await createRootCa('xylem.internal') });
  const others: readonly Identity[] = [
    { kind: 'agent', leaf: 'berlin', agent: 'a1' },
    { kind: 'proxy', proxy: 'p1' },
    { kind: 'user', user: 'admin@r1' },
    { kind: 'registry', registry: 'r1' },
  ];
  for (const identity of others)
    assert.notEqual(await ask(await filesOf(t, deployment, identity)), 'done', identity.kind);
});
