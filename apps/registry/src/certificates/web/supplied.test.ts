import assert from 'node:assert/strict';
import { test } from 'node:test';
import { eventually } from '@xylem/testkit/eventually';
import { openRegistryStore } from '../../store/registry-store.ts';
import { embedded } from '../../testing/world.ts';
import { AcmeRenewer } from './acme/renewer.ts';
import { encodeAcmeStatus } from './acme/status.ts';
import { SuppliedCertificates } from './supplied.ts';

const HOSTS = ['root.test', 'wiki.apps.test'];

test('a name is left to the supplied certificates only if every root proxy covers it', async (t) => {
  const store = openRegistryStore(await embedded(t), () => undefined);
  t.after(() => store.close());
  store.mirror.start();
  let proxies = { runningProxies: ['all'], stoppedProxies: [] };
  const supplied = new SuppliedCertificates(store, () => proxies);
  const notAfterMs = BigInt(Date.now() + 3_600_000);
  await supplied.report('expired', { names: HOSTS, notAfterMs: 1n });
  await supplied.report('apps', { names: ['*.apps.test'], notAfterMs });
  await supplied.report('all', { names: HOSTS, notAfterMs });
  await eventually(() => supplied.selectCovered(HOSTS).length === 2);
  const options = { store, supplied, names: HOSTS.slice(0, 1), apps: () => HOSTS.slice(1) };
  const renewer = new AcmeRenewer(options);
  t.after(() => renewer.close());
  assert.equal(encodeAcmeStatus(renewer), undefined, 'a certificate that nothing needs is not missing');

  for (const [runningProxies, stoppedProxies, ordered, removable] of [
    [['all', 'apps'], [], ['root.test'], ['wiki.apps.test']],
    [['all', 'none'], [], HOSTS, []],
    [['all', 'expired'], [], HOSTS, []],
    [['all'], ['none'], [], []],
    [[], ['all'], [], HOSTS],
    [[], [], HOSTS, []],
  ]) {
    proxies = { runningProxies, stoppedProxies };
    const found = [renewer.wantedNames(), supplied.selectCovered(HOSTS, 'joined')];
    assert.deepEqual(found, [ordered, removable], JSON.stringify(proxies));
  }
  proxies = { runningProxies: ['all'], stoppedProxies: [] };
  await supplied.report('all', { names: [], notAfterMs: 0n });
  await eventually(() => supplied.selectCovered(HOSTS).length === 0);

  await supplied.report('all', { names: [], notAfterMs, servesEveryName: true });
  await eventually(() => supplied.displacesAcme);
  assert.deepEqual(renewer.wantedNames(), HOSTS);
  proxies = { runningProxies: ['apps'], stoppedProxies: ['all'] };
  assert.equal(supplied.displacesAcme, false);
});
