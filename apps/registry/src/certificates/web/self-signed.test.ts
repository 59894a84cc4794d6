import assert from 'node:assert/strict';
import { X509Certificate } from 'node:crypto';
import { test } from 'node:test';
import type { TestContext } from 'node:test';
import { identityKey, parseIdentity } from '@xylem/pki';
import { eventually } from '@xylem/testkit/eventually';
import { openRegistryStore } from '../../store/registry-store.ts';
import { embedded } from '../../testing/world.ts';
import { RETIRED_ROOTS_PREFIX } from '../ca/retired-roots.ts';
import { SelfSignedCertificates, readSelfSigned } from './self-signed.ts';

const DAY_MS = 86_400_000;

async function setUp(t: TestContext) {
  const store = openRegistryStore(await embedded(t), () => undefined);
  t.after(() => store.close());
  const put = async (key: string, record: object) => {
    const value = JSON.stringify(record);
    await store.commit({ compares: [], steps: [{ type: 'put', key, value, lease: 0n }] });
    await eventually(() => String(store.mirror.get(key) === value), /true/);
  };
  store.mirror.start();
  await put(identityKey('other'), {});
  /** Acts as a registry that starts with these names. */
  const start = async (names = ['root.test', '192.0.2.1', '2001:db8::1'], apps: string[] = []) => {
    const options = {
      store,
      domain: 'xylem.internal',
      names: () => names,
      apps: () => apps,
      onProblem: assert.ifError,
    };
    const certificates = new SelfSignedCertificates(options);
    await certificates.reconcile();
    certificates.close();
    return certificates.describe();
  };
  return { store, put, start };
}

test("the certificate has the real names, is no identity or CA, and is within Apple's limits", async (t) => {
  const { start } = await setUp(t);
  const [{ pem }, ...others] = await start(
    ['Root.test', '192.0.2.1', '2001:db8::1', 'xylem.internal'],
    ['p1.xylem.internal'],
  );
  const certificate = new X509Certificate(pem);
  const uri = 'spiffe://self-signed.invalid/proxy/web';
  assert.equal(
    certificate.subjectAltName,
    `DNS:root.test, IP Address:192.0.2.1, IP Address:2001:DB8:0:0:0:0:0:1, URI:${uri}`,
  );
  assert.deepEqual([others, certificate.ca, certificate.keyUsage], [[], false, ['1.3.6.1.5.5.7.3.1']]);
  assert.equal(parseIdentity([uri], 'xylem.internal').kind, 'problem');
  assert.ok(certificate.verify(certificate.publicKey));
  assert.equal(Math.ceil((certificate.validToDate - certificate.validFromDate) / DAY_MS), 825);
});

test('registries agree on one certificate, which new apps and a move leave alone', async (t) => {
  const { start, store } = await setUp(t);
  const [[first], [second]] = await Promise.all([start(), start()]);
  assert.deepEqual(second, first);
  const [ui, wiki] = await start(undefined, ['wiki.test']);
  assert.deepEqual([ui, wiki.names], [first, ['wiki.test']]);
  assert.deepEqual((await start(['new.test']))[0].names, ['new.test']);
  assert.deepEqual(await start(undefined, ['wiki.test']), [first, wiki]);
  const many = await start(
    undefined,
    Array.from({ length: 101 }, (_, index) => `app${index}.test`),
  );
  assert.deepEqual([many.length, many[0]], [100, first]);
  await eventually(() => String(readSelfSigned(store.mirror)?.certificates.length), /^100$/);
});

test('the key is replaced once for a revoked root proxy or a distrusted root, and not for a rotation', async (t) => {
  const { start, put } = await setUp(t);
  const root = { fingerprint: 'f', pem: '', notAfterMs: 1, retiredAtMs: 1, successor: 's', successorSince: 1 };
  const hash = 'a'.repeat(64);
  const member = {
    generation: 1,
    key: hash,
    previousKey: '',
    issuedAtMs: 1,
    notAfterMs: 2,
    root: hash,
    trust: 1,
    address: '',
  };
  const revoked = { atMs: 1, reason: 'lost' };
  const steps = [
    [`${RETIRED_ROOTS_PREFIX}f`, { ...root, signature: 'x' }, false],
    [`${RETIRED_ROOTS_PREFIX}f`, root, true],
    [identityKey('proxy/p1'), { ...member, identity: 'proxy/p1' }, false],
    [identityKey('proxy/p1'), { ...member, identity: 'proxy/p1', revoked }, true],
    [identityKey('proxy/p1'), { ...member, identity: 'proxy/p1' }, false],
    [identityKey('user/bob'), { ...member, identity: 'user/bob', revoked }, false],
  ];
  const readKey = async () => new X509Certificate((await start())[0].pem).publicKey;
  for (const [key, record, isReplaced] of steps) {
    const before = await readKey();
    await put(key, record);
    assert.equal(!(await readKey()).equals(before), isReplaced, JSON.stringify(record));
  }
});

test('the certificate is renewed 30 days before it expires, and if the clock was ahead when it was issued', async (t) => {
  const { start } = await setUp(t);
  const now = Date.now();
  t.mock.timers.enable({ apis: ['Date'], now });
  let [previous] = await start();
  for (const [days, isRenewed] of [
    [793, false],
    [795, true],
    [0, true],
  ]) {
    t.mock.timers.setTime(now + days * DAY_MS);
    const [current] = await start();
    assert.equal(current.fingerprint !== previous.fingerprint, isRenewed, `day ${days}`);
    previous = current;
  }
});
