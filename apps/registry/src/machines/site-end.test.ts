/** Every way in which a name is given up, against everything that its next holder could inherit. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { TestContext } from 'node:test';
import { ACCESS_REQUESTS_PATH, PUBLISH_PATH, requestSshCertificate } from '@xylem/api';
import { TOKENS_PREFIX, decodeIdentity, identityKey, signRequest } from '@xylem/pki';
import { eventually } from '@xylem/testkit/eventually';
import { AdminService, WorkloadService, admin, workload } from '@xylem/wire/admin';
import { removedSiteKey } from '../certificates/identities/site-removals.ts';
import type { RegistryStore } from '../store/registry-store.ts';
import { enrol, makeToken } from '../testing/enrolment.ts';
import { openRestoreBench } from '../testing/restore-bench.ts';
import type { BenchRegistry } from '../testing/restore-bench.ts';
import { STORES } from '../testing/world.ts';
import { Absences } from './fleet/absences.ts';
import { fleetDeviceKey } from './fleet/records.ts';
import { endAbandonedSites, revokeOutlivedSiteProxies } from './site-end.ts';

const HOST = 'till.example';
const policy = (apps = `{ ${HOST}: { upstream: 'https://web.shop:443' } }`) => `admins: [ada]
apps: ${apps}
rules:
  - { name: all, allow: [ada], sites: ['*'], nodes: [web], publish: [20000-20099] }
  - { name: ask, allow: [ada], sites: ['*'], nodes: [db], requestable: { approvers: [bob], maxDuration: 2h } }`;

async function isRevoked(store: RegistryStore, identity: string): Promise<boolean> {
  return (await store.read(identityKey(identity), decodeIdentity)).record?.revoked !== undefined;
}

async function join(t: TestContext, { registry }: BenchRegistry, name: string, token = {}) {
  const options = { role: 'agent', leaf: 'shop', name, ...token } as const;
  const { directory } = await enrol(t, registry, await makeToken(registry, options), { role: options.role, name });
  await eventually(registry.authority.store.mirror.trackOwnWrites());
  return directory;
}

async function setPolicy({ call, registry }: BenchRegistry, yaml: string): Promise<void> {
  const expectedVersion = BigInt(registry.services.activePolicy.rules.version);
  assert.deepEqual((await call(AdminService.setPolicy, { yaml, expectedVersion, checkOnly: false })).problems, []);
}

const remove = ({ call }: BenchRegistry, agent = '', checkOnly = false) =>
  call(AdminService.removeSite, { leaf: 'shop', agent, checkOnly });

const sweep = async ({ registry: { services } }: BenchRegistry) => {
  await eventually(services.store.mirror.trackOwnWrites());
  await Promise.all([endAbandonedSites(services, 'registry/r1'), endAbandonedSites(services, 'registry/r2')]);
};

/** Removes the last machine while another has a token. Resolves with a function that revokes the token. */
async function removeAwaited(r1: BenchRegistry) {
  await makeToken(r1.registry, { leaf: 'shop', name: 'spare' });
  await remove(r1, 'nas');
  await sweep(r1);
  return async (at = r1) => {
    await remove(at, 'spare');
    await sweep(at);
    return at;
  };
}

/** Creates the site `shop` with one of everything, and a neighbour with a site proxy. */
async function openShop(t: TestContext) {
  const bench = await openRestoreBench(t, STORES[0]);
  const { r1 } = bench;
  await r1.putUser('ada');
  await setPolicy(r1, policy());
  const directory = await join(t, r1, 'nas', { labels: ['env=prod'] });
  const [sshKey] = (await requestSshCertificate(directory, 'web.shop:22')).authorities;
  await join(t, r1, 'attic', { role: 'proxy' });
  await join(t, r1, 'cellar', { role: 'proxy', leaf: 'office' });
  await makeToken(r1.registry, { role: 'proxy', leaf: 'shop' });
  const { certificate: cert, trust: ca, key, accessToken } = await r1.logIn('ada');
  for (const request of [
    { at: '20000', to: 'web.shop:80' },
    { at: '20001', to: 'web.office:80' },
    { at: HOST, to: '', key: { name: 'guest', ttlSeconds: 0 } },
  ]) {
    const answer = await r1.send(PUBLISH_PATH, signRequest(PUBLISH_PATH, { ca, cert, key }, JSON.stringify(request)));
    assert.equal(answer.status, 200, JSON.stringify(answer));
  }
  const command = { action: 'request', target: 'db.shop', duration: '1h', reason: 'work' };
  const requested = await r1.send(ACCESS_REQUESTS_PATH, { accessToken, command });
  assert.equal(requested.status, 200, JSON.stringify(requested));
  await r1.call(
    AdminService.putOpenIdClient,
    admin.PutOpenIdClientRequest.fromPartial({ host: HOST, redirectUris: ['/a'] }),
  );
  const claims = [{ claim: 'sub', patterns: ['system:serviceaccount:shop:xylem'] }];
  const rule = {
    ...workload.WorkloadRule.decode(new Uint8Array()),
    name: 'pods',
    issuer: 'https://ci.invalid',
    claims,
  };
  await r1.call(WorkloadService.putWorkloadRule, { rule: { ...rule, leaf: 'shop' }, replace: false });
  const pin = { host: HOST, target: 'web.shop:443', fingerprint: `sha256:${'0'.repeat(64)}` };
  await r1.registry.services.appPins.pin(pin, 'p1');

  /** Joins another machine as `shop`, and names what it finds of the earlier site and app. */
  async function listInherited(at: BenchRegistry): Promise<string[]> {
    const { store, activePolicy, joinTokens, openIdClients, appPins, workloadRules } = at.registry.services;
    const newcomer = await join(t, at, 'newcomer');
    const isActive = async (identity) =>
      (await store.read(identityKey(identity), decodeIdentity)).record.revoked === undefined;
    const places = [...activePolicy.rules.published.keys()];
    const requests = await at.send(ACCESS_REQUESTS_PATH, { accessToken, command: { action: 'list' } });
    assert.ok((await isActive('proxy/cellar')) && places.includes('20001'), 'the neighbour is unharmed');
    const found = {
      machine: await isActive('leaf/shop/agent/nas'),
      'site proxy': await isActive('proxy/attic'),
      'site proxy token': (await joinTokens.list()).some(({ role }) => role === 'proxy'),
      'SSH key': (await requestSshCertificate(newcomer, 'web.shop:22')).authorities[0] === sshKey,
      labels: activePolicy.rules.policy.siteLabels.has('shop'),
      'workload rule': (await workloadRules.list()).length > 0,
      request: requests.requests.some(({ status }) => status === 'pending'),
      port: places.includes('20000'),
      'share key': places.some((each) => each.includes(HOST)),
      'OpenID client': (await openIdClients.find(HOST)) !== undefined,
      pin: appPins.list().length > 0,
    };
    return Object.keys(found).filter((name) => found[name]);
  }
  return { ...bench, listInherited };
}

/** These belong to the app, which is in the policy. A pin refuses the new site's certificate. */
const OF_APP = ['OpenID client', 'pin'];
/** These stay for a replacement, until the site is removed as a whole. */
const SETUP = ['labels', 'workload rule'];
const OF_SITE = ['site proxy', 'site proxy token', 'SSH key', ...SETUP, 'request', 'port'];

for (const [way, giveUp, expected] of [
  ['a preview', ({ r1 }) => remove(r1, '', true), ['machine', ...OF_SITE, 'share key', ...OF_APP]],
  ['the removal of the site', ({ r1 }) => remove(r1), OF_APP],
  ['the removal of its last machine', ({ r1 }) => remove(r1, 'nas'), [...SETUP, ...OF_APP]],
  [
    'the removal and return of its last machine',
    ({ r1 }, t) => remove(r1, 'nas').then(() => join(t, r1, 'nas')),
    ['machine', 'SSH key', ...SETUP, 'port', 'share key', ...OF_APP],
  ],
  [
    'the removal of its last machine while another has a token',
    async ({ r1 }) => {
      await removeAwaited(r1);
    },
    [...OF_SITE, 'share key', ...OF_APP],
  ],
  ['the end of that token', async ({ r1 }) => (await removeAwaited(r1))(), [...SETUP, ...OF_APP]],
  [
    'the end of that token, just before a new one is created',
    async ({ r1 }) => {
      await removeAwaited(r1);
      await remove(r1, 'spare');
      await r1.call(
        AdminService.addToken,
        admin.AddTokenRequest.fromPartial({ role: admin.Role.ROLE_AGENT, leaf: 'shop', name: 'newcomer' }),
      );
    },
    [...SETUP, ...OF_APP],
  ],
  [
    'the end of that token, and the return of the machine',
    async ({ r1 }, t) => join(t, await (await removeAwaited(r1))(), 'nas'),
    ['machine', 'SSH key', ...SETUP, 'port', 'share key', ...OF_APP],
  ],
  [
    'the use of that token, and the revocation of the new machine',
    async ({ r1 }, t) => {
      const revokeToken = await removeAwaited(r1);
      await join(t, r1, 'other');
      await sweep(r1);
      await r1.registry.services.identities.revoke('leaf/shop/agent/other', 'stolen', 'ada');
      await revokeToken();
    },
    [...OF_SITE, 'share key', ...OF_APP],
  ],
  [
    'a restore, which loses that token',
    async ({ r1, stop, restore, logs }) => {
      const backup = await r1.takeBackup();
      await removeAwaited(r1);
      await stop();
      const restored = await restore(backup, [logs]);
      await sweep(restored);
      return restored;
    },
    [...SETUP, ...OF_APP],
  ],
  [
    'the removal of one of two machines',
    ({ r1 }, t) => join(t, r1, 'spare').then(() => remove(r1, 'nas')),
    [...OF_SITE, 'share key', ...OF_APP],
  ],
  [
    'a rename to another site',
    ({ r1 }, t) =>
      join(t, r1, 'nas', { leaf: 'store', renamedFrom: 'leaf/shop/agent/nas' }).then(() => remove(r1, 'nas')),
    [...SETUP, ...OF_APP],
  ],
  [
    'the expiry of its ephemeral device',
    async ({ r1 }, t) => {
      const { store } = r1.registry.services;
      const names = { id: 'd', token: '', key: '', leaf: 'shop', agent: 'nas', address: '', replacementBy: '' };
      const facts = { state: 'joined', isShared: false, isReflashed: false, hardware: [], requestedAtMs: 0 };
      const value = JSON.stringify({ ...names, ...facts, ephemeralMs: 1 });
      t.mock.method(Absences.prototype, 'exceeds', () => true);
      await store.commit({ compares: [], steps: [{ type: 'put', key: fleetDeviceKey('d'), value, lease: 0n }] });
      await eventually(() => isRevoked(store, 'leaf/shop/agent/nas'));
    },
    // Its SSH servers are gone with it, and a record of each such site would never expire.
    ['SSH key', 'workload rule', ...OF_APP],
  ],
  [
    'a removal that a restore replays',
    async ({ r1, stop, restore, logs }) => {
      const backup = await r1.takeBackup();
      await remove(r1);
      await stop();
      return restore(backup, [logs]);
    },
    OF_APP,
  ],
  [
    'the removal of the app, which is then added again',
    async ({ r1 }) => {
      await setPolicy(r1, policy('{}'));
      await eventually(() => r1.registry.services.appPins.list().length === 0);
      await setPolicy(r1, policy());
    },
    ['machine', ...OF_SITE],
  ],
])
  test(`what a newcomer inherits after ${String(way)}`, async (t) => {
    const shop = await openShop(t);
    const result = await giveUp(shop, t);
    assert.deepEqual(await shop.listInherited(result?.registry === undefined ? shop.r1 : result), expected);
  });

test('a site proxy is revoked if it joined before an earlier release removed its site', async (t) => {
  const { r1 } = await openRestoreBench(t, STORES[0]);
  const { services } = r1.registry;
  await join(t, r1, 'attic', { role: 'proxy' });
  const { issuedAtMs } = services.store.mirror.decode(identityKey('proxy/attic'), decodeIdentity);
  for (const [afterMs, expected] of [
    [-60_000, false],
    [0, false],
    [2_000, true],
  ]) {
    const put = { type: 'put', key: removedSiteKey('shop'), value: String(issuedAtMs + afterMs), lease: 0n };
    await services.store.commit({ compares: [], steps: [put] });
    await eventually(services.store.mirror.trackOwnWrites());
    await revokeOutlivedSiteProxies(services, 'registry/r1');
    assert.equal(await isRevoked(services.store, 'proxy/attic'), expected, String(afterMs));
  }
});

test('a device of a fleet cannot take the name of a site that has only a site proxy so far', async (t) => {
  const { r1 } = await openRestoreBench(t, STORES[0]);
  const isFree = () => r1.registry.services.fleet.names.isFree({ leaf: 'shop', agent: 'a1', isShared: false });
  await join(t, r1, 'attic', { role: 'proxy' });
  const { store } = r1.registry.services;
  const steps = (await store.list(TOKENS_PREFIX, String)).map(({ key }) => ({ type: 'delete', key }));
  await store.commit({ compares: [], steps });
  await eventually(store.mirror.trackOwnWrites());
  assert.equal(await isFree(), false);
  await remove(r1);
  await eventually(isFree);
});

test('a removal and its preview name what ends with the site', async (t) => {
  const { r1 } = await openShop(t);
  for (const checkOnly of [true, false]) {
    const { siteProxies, unpublished, workloadRules, published } = await remove(r1, '', checkOnly);
    assert.deepEqual([siteProxies, unpublished, workloadRules], [['attic'], ['20000', HOST], ['pods']]);
    assert.equal(published.length > 0, checkOnly);
  }
});
