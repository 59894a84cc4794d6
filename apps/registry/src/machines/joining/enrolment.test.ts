import assert from 'node:assert/strict';
import { existsSync, statSync } from 'node:fs';
import { join } from 'node:path';
import { describe, it } from 'node:test';
import { EnrolmentError, RENEW_PATH, joinByToken, renewIdentity } from '@xylem/api';
import { generatePrivateKey, memoryTlsSource, createCsr, signRequest, writeKeyFile } from '@xylem/pki';
import type { StoredIdentity } from '@xylem/pki';
import { GrpcChannel } from '@xylem/grpc';
import { startEtcd } from '@xylem/testkit';
import { WAIT_MS } from '@xylem/testkit/deadlines';
import { RenewalService } from '@xylem/wire';
import { AdminService } from '@xylem/wire/admin';
import { DOMAIN, getEnrolmentAddresses, adminChannel, enrol, makeToken } from '../../testing/enrolment.ts';
import { readErrorCode, post, sendRaw } from '../../testing/raw-enrolment.ts';
import { STORES, startRegistryWithCa, connectToEtcd, createTempDir } from '../../testing/world.ts';

function refusedWith(code: string): (error: unknown) => boolean {
  return (error) => {
    assert.ok(error instanceof EnrolmentError, String(error));
    assert.equal(error.code, code);
    return true;
  };
}

for (const kind of STORES) {
  describe(`enrolment with the ${kind.name}`, () => {
    it('issues an identity for a token, and renews it', async (t) => {
      const registry = await startRegistryWithCa(t, 'r1', await kind.open(t));
      const { directory, stored } = await enrol(t, registry, await makeToken(registry));
      assert.equal(stored.facts.identity, 'leaf/berlin/agent/a1');
      assert.equal(stored.facts.generation, 1);
      const renewed = await renewIdentity(directory, getEnrolmentAddresses(registry));
      assert.equal(renewed.facts.generation, 2);
      assert.notEqual(renewed.material.key, stored.material.key);
    });

    it('works at every registry that shares the store', async (t) => {
      const store = await kind.open(t);
      const first = await startRegistryWithCa(t, 'r1', store);
      const second = await startRegistryWithCa(t, 'r2', store);
      const { directory } = await enrol(t, second, await makeToken(first));
      const renewed = await renewIdentity(directory, getEnrolmentAddresses(first));
      assert.equal(renewed.facts.generation, 2);
    });

    it('creates only one CA when two registries start concurrently', async (t) => {
      const store = await kind.open(t);
      const [one, other] = await Promise.all(['r1', 'r2'].map((id) => startRegistryWithCa(t, id, store)));
      assert.ok(one !== undefined && one.authority.keyring.issuer.ca === other?.authority.keyring.issuer.ca);
    });
  });
}

const [embedded = { name: '', open: () => Promise.reject(new Error('no store')) }] = STORES;

it('preserves the CA across a restart, and writes administrator credentials with private permissions', async (t) => {
  const store = await embedded.open(t);
  const dataDir = await createTempDir(t);
  const first = await startRegistryWithCa(t, 'r1', store, { dataDir });
  const { directory, stored } = await enrol(t, first, await makeToken(first));
  await first.kill();
  const again = await startRegistryWithCa(t, 'r1', store, { dataDir });
  const renewed = await renewIdentity(directory, getEnrolmentAddresses(again));
  assert.equal(renewed.material.ca, stored.material.ca);
  assert.equal(statSync(join(dataDir, 'admin')).mode & 0o777, 0o700);
  assert.equal(statSync(join(dataDir, 'admin', 'key.pem')).mode & 0o777, 0o600);
});

it('issues local administrator credentials that AdminService accepts', async (t) => {
  const dataDir = await createTempDir(t);
  const registry = await startRegistryWithCa(t, 'r1', await embedded.open(t), { dataDir });
  const admin = adminChannel(t, registry, dataDir);
  const update = { role: 1, leaf: 'berlin', name: '', ttlSeconds: 60 } as const;
  const made = await admin.unary(AdminService.addToken, update, WAIT_MS);
  const { tokens } = await admin.unary(AdminService.listTokens, { pageSize: 0, pageToken: '' }, WAIT_MS);
  assert.deepEqual(
    tokens.map(({ fingerprint, leaf, createdBy }) => [fingerprint, leaf, createdBy]),
    [[made.fingerprint, 'berlin', 'user/admin@r1']],
  );
  const { removed } = await admin.unary(AdminService.removeToken, { fingerprint: made.fingerprint }, WAIT_MS);
  assert.ok(removed);
  const { phase, roots, behind } = await admin.unary(AdminService.getAuthority, {}, WAIT_MS);
  assert.deepEqual([phase, roots.length, behind], ['steady', 1, []]);
});

it('refuses to renew a revoked identity, which can rejoin only with a token for its name', async (t) => {
  const dataDir = await createTempDir(t);
  const registry = await startRegistryWithCa(t, 'r1', await embedded.open(t), { dataDir });
  const admin = adminChannel(t, registry, dataDir);
  const { directory, stored } = await enrol(t, registry, await makeToken(registry));
  const { identity } = stored.facts;
  await admin.unary(AdminService.revoke, { identity, reason: 'laptop lost' }, WAIT_MS);
  await assert.rejects(renewIdentity(directory, getEnrolmentAddresses(registry)), refusedWith('revoked'));
  await assert.rejects(enrol(t, registry, await makeToken(registry)), refusedWith('name-taken'));
  const again = await enrol(t, registry, await makeToken(registry, { name: 'a1' }));
  assert.equal(again.stored.facts.generation, 2);
  assert.equal((await renewIdentity(again.directory, getEnrolmentAddresses(registry))).facts.generation, 3);
  await assert.rejects(renewIdentity(directory, getEnrolmentAddresses(registry)), refusedWith('revoked'));
});

it('A33: renews requests that root proxies forward, authenticated only by the signed request', async (t) => {
  const registry = await startRegistryWithCa(t, 'r1', await embedded.open(t));
  const { stored } = await enrol(t, registry, await makeToken(registry));
  const as = { role: 'proxy', name: 'p1' } as const;
  const proxy = await enrol(t, registry, await makeToken(registry, { role: 'proxy', leaf: '' }), as);
  const openChannel = ({ material }: StoredIdentity): GrpcChannel => {
    const options = { address: `127.0.0.1:${registry.port}`, serverName: `registry.${DOMAIN}` };
    const channel = new GrpcChannel({ ...options, tls: memoryTlsSource(material) });
    t.after(() => channel.close());
    return channel;
  };
  const { request } = createCsr(generatePrivateKey());
  const signed = signRequest(RENEW_PATH, stored.material, request);
  const ask = (channel: GrpcChannel, body: object) =>
    channel.unary(RenewalService.renew, { body: JSON.stringify(body), address: '10.0.0.7' }, WAIT_MS);
  const relay = openChannel(proxy.stored);
  const granted = await ask(relay, { generation: 1, ...signed });
  assert.deepEqual([granted.status, JSON.parse(granted.body).identity], [200, stored.facts.identity]);
  const other = createCsr(generatePrivateKey());
  assert.equal((await ask(relay, { generation: 1, ...signed, request: other.request })).status, 401);
  assert.equal((await relay.unary(RenewalService.renew, { body: '{', address: '' }, WAIT_MS)).status, 400);
  await assert.rejects(
    ask(openChannel(stored), { generation: 1, ...signed }),
    /the method is restricted to root proxies/,
  );
});

it('refuses renewals beyond those that it can finish, and admits them again afterwards', async (t) => {
  const registry = await startRegistryWithCa(t, 'r1', await embedded.open(t));
  const { directory } = await enrol(t, registry, await makeToken(registry));
  const { promise, reject } = Promise.withResolvers();
  const inProgress = Array.from({ length: 64 }, () => registry.authority.enrolments.renewals.run(() => promise));
  const renew = () => renewIdentity(directory, getEnrolmentAddresses(registry));
  await assert.rejects(renew(), { message: /too many renewals/, final: false });
  reject(new Error('the store is down'));
  await Promise.allSettled(inProgress);
  assert.equal((await renew()).facts.generation, 2);
});

it('accepts a repeated join with the same key', async (t) => {
  const registry = await startRegistryWithCa(t, 'r1', await embedded.open(t));
  const token = await makeToken(registry);
  const directory = join(await createTempDir(t), 'identity');
  const options = { directory, addresses: getEnrolmentAddresses(registry), domain: DOMAIN, token } as const;
  const first = await joinByToken({ ...options, as: { role: 'agent', name: 'a1' } });
  // Simulate a crash before the response was saved, by retrying with the same key.
  const copy = await createTempDir(t);
  writeKeyFile(join(copy, 'next-key.pem'), first.material.key);
  const second = await joinByToken({ ...options, directory: copy, as: { role: 'agent', name: 'a1' } });
  assert.equal(second.facts.generation, 1);
  assert.ok(existsSync(join(copy, 'key.pem')));
});

it('returns 503 while the store is unreachable, and accepts the same join once it recovers', async (t) => {
  const etcd = await startEtcd();
  t.after(() => etcd.dispose());
  const registry = await startRegistryWithCa(t, 'r1', connectToEtcd(etcd.endpoint));
  const token = await makeToken(registry);
  const { request } = createCsr(generatePrivateKey());
  const body = JSON.stringify({ secret: token.secret.reveal(), role: 'agent', name: 'a1', request });
  etcd.stop();
  const refused = await sendRaw(registry, post('/v1/join', body));
  assert.deepEqual([refused.status, readErrorCode(refused)], [503, 'unavailable']);
  assert.match(refused.head, /^retry-after: 2\r?$/im);
  etcd.resume();
  assert.equal((await sendRaw(registry, post('/v1/join', body))).status, 200);
});

it('a token is refused if its sources are in the reserved field, instead of working from anywhere', async (t) => {
  const dataDir = await createTempDir(t);
  const registry = await startRegistryWithCa(t, 'r1', await embedded.open(t), { dataDir });
  const request = AdminService.addToken.requestDeserialize(Buffer.from('\x2a\x0a10.0.0.0/8'));
  await assert.rejects(adminChannel(t, registry, dataDir).unary(AdminService.addToken, request, WAIT_MS), /sources/);
});
