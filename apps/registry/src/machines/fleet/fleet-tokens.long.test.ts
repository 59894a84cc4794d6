/** Tests fleet tokens through the admin API and the enrolment listener of real registries. */
import assert from 'node:assert/strict';
import { copyFileSync, mkdirSync, readdirSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import type { TestContext } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import type { RecordStore } from '@xylem/store';
import { EnrolmentError, joinFleet, renewIdentity } from '@xylem/api';
import { TOKENS_PREFIX, parseJoinToken, readDeviceFile, readIdentityDirectory } from '@xylem/pki';
import type { JoinToken } from '@xylem/pki';
import { WAIT_MS } from '@xylem/testkit/deadlines';
import { AdminService, admin } from '@xylem/wire/admin';
import { expandSiteTemplate } from './names.ts';
import { DOMAIN, adminChannel, enrol, getEnrolmentAddresses, makeToken } from '../../testing/enrolment.ts';
import { createTempDir, embedded, openTestEtcdStore, startRegistryWithCa } from '../../testing/world.ts';

const PAGE = { pageSize: 0, pageToken: '' };
const { DEVICE_DECISION_APPROVE, DEVICE_DECISION_DENY, DEVICE_DECISION_REPLACE } = admin.DeviceDecision;
const REFUSED = { code: 'token-refused' };
const PENDING = { code: 'approval-pending' };

async function startFleet(t: TestContext, store?: RecordStore, id = 'r1') {
  const dataDir = await createTempDir(t);
  const registry = await startRegistryWithCa(t, id, store ?? (await embedded(t)), { dataDir });
  const channel = adminChannel(t, registry, dataDir);
  const addresses = getEnrolmentAddresses(registry);
  const defaults = { leaf: 'kiosk-{hostname}', shared: false, maxUses: 10, ttlSeconds: 3_600, sources: [], labels: [] };
  return {
    registry,
    channel,
    addresses,
    async addToken(change: Partial<admin.AddFleetTokenRequest> = {}): Promise<JoinToken> {
      const request = { ...defaults, requireApproval: false, ephemeralSeconds: 0, ...change };
      const token = parseJoinToken((await channel.unary(AdminService.addFleetToken, request, WAIT_MS)).token);
      assert.ok(token !== undefined);
      return token;
    },
    /** Joins the device whose disk is `disk`. It rejects instead of waiting for approval. */
    async join(token: JoinToken, disk: string, name = disk, hardware = disk): Promise<string> {
      const onRetry = (error: EnrolmentError): void => {
        if (error.code === 'approval-pending') throw error;
      };
      const device = { directory: join(dataDir, disk), name, hardware: [hardware.padEnd(22, '_')] };
      return (await joinFleet({ ...device, addresses, domain: DOMAIN, token, onRetry })).facts.identity;
    },
    disk: (disk: string) => join(dataDir, disk),
    tokens: async () => (await channel.unary(AdminService.listTokens, PAGE, WAIT_MS)).tokens,
    devices: async (pendingOnly: boolean) =>
      (await channel.unary(AdminService.listDevices, { ...PAGE, pendingOnly }, WAIT_MS)).devices,
    labels: async () => (await channel.unary(AdminService.listLabels, PAGE, WAIT_MS)).sites,
    decide: (device: admin.Device | undefined, decision: admin.DeviceDecision) =>
      channel.unary(AdminService.decideDevice, { id: device?.id ?? '', decision }, WAIT_MS),
  };
}

test('A81: a fleet token is refused past its uses, after its expiry or removal, and from other networks', async (t) => {
  const fleet = await startFleet(t);
  const brief = await fleet.addToken({ ttlSeconds: 1 });
  const briefEnded = sleep(1_100);
  const token = await fleet.addToken({ maxUses: 2, labels: ['env=prod'] });
  assert.equal(await fleet.join(token, 'a'), 'leaf/kiosk-a/agent/a');
  assert.equal(await fleet.join(token, 'b'), 'leaf/kiosk-b/agent/b');
  await assert.rejects(fleet.join(token, 'c'), REFUSED);
  const labels = (await fleet.labels()).map((site) => `${site.leaf} ${site.labels.join()}`);
  assert.deepEqual(labels, ['kiosk-a env=prod', 'kiosk-b env=prod']);
  await briefEnded;
  await assert.rejects(fleet.join(brief, 'c'), REFUSED);
  const [listed, ...others] = await fleet.tokens();
  assert.deepEqual([listed?.fleet?.uses, listed?.fleet?.maxUses, others], [2, 2, []]);
  await assert.rejects(fleet.join(await fleet.addToken({ sources: ['192.0.2.0/24'] }), 'c'), {
    code: 'token-mismatch',
  });
  const removed = await fleet.addToken();
  for (const { fingerprint } of await fleet.tokens())
    assert.ok((await fleet.channel.unary(AdminService.removeToken, { fingerprint }, WAIT_MS)).removed);
  await assert.rejects(fleet.join(removed, 'c'), REFUSED);
  assert.equal((await renewIdentity(fleet.disk('a'), fleet.addresses)).facts.generation, 2);
});

test('A82: of 100 devices that race for the last use at two registries, exactly one joins', async (t) => {
  const store = await openTestEtcdStore(t);
  const [first, second] = [await startFleet(t, store, 'r1'), await startFleet(t, store, 'r2')];
  const token = await first.addToken({ maxUses: 2 });
  await first.join(token, 'early');
  const race = Array.from({ length: 100 }, (_, index) => (index % 2 === 0 ? first : second).join(token, `d${index}`));
  const outcomes = (await Promise.allSettled(race)).map((result) =>
    result.status === 'rejected' && result.reason instanceof EnrolmentError ? result.reason.code : result.status,
  );
  assert.deepEqual(outcomes.toSorted(), ['fulfilled', ...Array.from({ length: 99 }, () => 'token-refused')]);
  assert.equal((await second.tokens())[0]?.fleet?.uses, 2);
  assert.equal((await second.devices(false)).length, 2);
  // Older registries look for tokens only under this prefix.
  assert.deepEqual(await first.registry.authority.store.list(TOKENS_PREFIX, String), []);
});

test("A83: a token holder cannot take over another device's site, or an existing or reserved site", async (t) => {
  const fleet = await startFleet(t);
  const { channel, registry } = fleet;
  const berlin = await enrol(t, registry, await makeToken(registry));
  await makeToken(registry, { leaf: 'invited' });
  await channel.unary(AdminService.updateLabels, { leaf: 'labelled', node: '', set: ['a=b'], remove: [] }, WAIT_MS);
  const yaml = "rules: [{ name: r, allow: [everyone], leaves: [planned], nodes: ['*'] }]";
  await channel.unary(AdminService.setPolicy, { yaml, expectedVersion: 0n, checkOnly: false }, WAIT_MS);
  const token = await fleet.addToken({ leaf: '{hostname}', maxUses: 20 });
  await fleet.join(token, 'first', 'retired');
  await channel.unary(AdminService.removeSite, { leaf: 'retired', agent: '', checkOnly: false }, WAIT_MS);
  for (const name of ['berlin', 'invited', 'labelled', 'planned', 'retired'])
    assert.match(await fleet.join(token, name), new RegExp(`^leaf/${name}-[0-9a-f]{6}/agent/${name}$`));
  await renewIdentity(berlin.directory, fleet.addresses);

  const twins = await Promise.all(['a', 'b', 'c', 'd'].map((disk) => fleet.join(token, disk, 'pi')));
  assert.equal(new Set(twins).size, 4);
  assert.equal(twins.filter((identity) => identity === 'leaf/pi/agent/pi').length, 1);
  await assert.rejects(enrol(t, registry, token, { role: 'agent', leaf: 'berlin', name: 'a2' }), {
    code: 'token-mismatch',
  });
  await assert.rejects(enrol(t, registry, token, { role: 'proxy', name: 'p9' }), { code: 'invalid' });
  assert.equal((await fleet.tokens()).at(-1)?.fleet?.uses, 10);
});

test('overlapping retries of one device spend one use and are never refused', async (t) => {
  const fleet = await startFleet(t);
  const token = await fleet.addToken({ maxUses: 1 });
  const identities = await Promise.all(Array.from({ length: 6 }, () => fleet.join(token, 'a')));
  assert.deepEqual([...new Set(identities)], ['leaf/kiosk-a/agent/a']);
});

test('a device waits for approval without spending further uses, and a denied device is refused', async (t) => {
  const fleet = await startFleet(t);
  const token = await fleet.addToken({ requireApproval: true, maxUses: 2 });
  for (const disk of ['a', 'a', 'b', 'a']) await assert.rejects(fleet.join(token, disk), PENDING);
  const [a, b] = (await fleet.devices(true)).toSorted((x, y) => x.leaf.localeCompare(y.leaf));
  assert.deepEqual([a?.leaf, a?.address, a?.nameTaken, b?.leaf], ['kiosk-a', '127.0.0.1', false, 'kiosk-b']);
  for (const disk of ['retry', 'clone']) {
    mkdirSync(fleet.disk(disk), { mode: 0o700 });
    copyFileSync(join(fleet.disk('a'), 'next-key.pem'), join(fleet.disk(disk), 'next-key.pem'));
  }
  await fleet.decide(a, DEVICE_DECISION_APPROVE);
  await fleet.decide(b, DEVICE_DECISION_DENY);
  await assert.rejects(fleet.join(token, 'clone'), /another machine has already presented this key/);
  assert.equal(await fleet.join(token, 'a'), 'leaf/kiosk-a/agent/a');
  assert.equal(await fleet.join(token, 'retry', 'a', 'a'), 'leaf/kiosk-a/agent/a', 'a lost response is repeated');
  await assert.rejects(fleet.join(token, 'b'), { code: 'denied' });
  await assert.rejects(fleet.decide(a, DEVICE_DECISION_DENY), /has already joined/);
  await assert.rejects(fleet.decide(undefined, DEVICE_DECISION_APPROVE), /not found/);
  assert.deepEqual(await fleet.devices(true), []);
});

test('a re-flashed device regains its site and labels only when an administrator approves the replacement', async (t) => {
  const fleet = await startFleet(t);
  const token = await fleet.addToken({ labels: ['env=prod'] });
  await fleet.join(token, 'old', 'a', 'board');
  const change = { leaf: 'kiosk-a', node: '', set: ['env=test'], remove: [] };
  await fleet.channel.unary(AdminService.updateLabels, change, WAIT_MS);
  await assert.rejects(fleet.join(token, 'new', 'a', 'board'), /its hardware has already joined site kiosk-a/);
  await renewIdentity(fleet.disk('old'), fleet.addresses);
  const [device] = await fleet.devices(true);
  assert.deepEqual([device?.reflashed, device?.nameTaken], [true, true]);
  await fleet.decide(device, DEVICE_DECISION_REPLACE);
  assert.equal(await fleet.join(token, 'new', 'a', 'board'), 'leaf/kiosk-a/agent/a');
  await assert.rejects(renewIdentity(fleet.disk('old'), fleet.addresses), { code: 'revoked' });
  await renewIdentity(fleet.disk('new'), fleet.addresses);
  assert.deepEqual((await fleet.labels())[0]?.labels, ['env=test']);
  assert.deepEqual(
    (await fleet.devices(false)).map(({ id }) => id),
    [device?.id],
  );
});

test('a shared token adds agents to one site, never under a taken name, and is removed with the site', async (t) => {
  const fleet = await startFleet(t);
  const token = await fleet.addToken({ leaf: 'berlin', shared: true });
  const older = await enrol(t, fleet.registry, token, { role: 'agent', leaf: 'berlin', name: 'pod-0' });
  assert.equal(older.stored.facts.identity, 'leaf/berlin/agent/pod-0');
  await assert.rejects(enrol(t, fleet.registry, token, { role: 'agent', name: 'pod-0' }), { code: 'name-taken' });
  assert.match(await fleet.join(token, 'pod-0'), /^leaf\/berlin\/agent\/pod-0-[0-9a-f]{6}$/);
  await fleet.channel.unary(AdminService.removeSite, { leaf: 'berlin', agent: '', checkOnly: false }, WAIT_MS);
  await assert.rejects(fleet.join(token, 'pod-1'), REFUSED);
});

test('invalid fleet tokens are not created', async (t) => {
  const fleet = await startFleet(t);
  const cases: readonly (readonly [Partial<admin.AddFleetTokenRequest>, RegExp])[] = [
    [{ leaf: 'berlin' }, /all devices would join the site berlin.*--shared/],
    [{ leaf: 'a-{serial}' }, /invalid site template "a-{serial}"/],
    [{ leaf: `${'a'.repeat(60)}{id}` }, /invalid site template/],
    [{ shared: true }, /invalid shared site name/],
    [{ maxUses: 0 }, /invalid number of uses 0/],
    [{ ttlSeconds: 400 * 86_400 }, /366 days/],
    [{ labels: ['env'] }, /label/],
  ];
  for (const [change, message] of cases) await assert.rejects(fleet.addToken(change), message);
  assert.deepEqual(await fleet.tokens(), []);
});

test('a long host name is shortened so that the rest of the template survives', () => {
  const hostname = `${'h'.repeat(56)}-suffix`;
  assert.equal(expandSiteTemplate('{hostname}-kiosk', hostname, ''), `${'h'.repeat(56)}-kiosk`);
});

test('a suspected clone keeps the old identity until it has joined, and then keeps none of its keys', async (t) => {
  const fleet = await startFleet(t);
  const [spent, disk] = [await fleet.addToken({ maxUses: 2 }), fleet.disk('a')];
  await fleet.join(spent, 'a');
  await fleet.join(spent, 'b');
  const readDisk = () => [readIdentityDirectory(disk), readDeviceFile(disk)];
  const original = readDisk();
  await assert.rejects(fleet.join(spent, 'a', 'moved', 'other'), REFUSED);
  assert.deepEqual(readDisk(), original);

  const token = await fleet.addToken({ requireApproval: true });
  await assert.rejects(fleet.join(token, 'a', 'moved', 'other'), PENDING);
  await assert.rejects(fleet.join(token, 'a', 'moved', 'other'), PENDING);
  assert.deepEqual(readDisk(), original);
  const [pending, ...others] = await fleet.devices(true);
  assert.deepEqual(others, []);
  await fleet.decide(pending, DEVICE_DECISION_APPROVE);
  assert.equal(await fleet.join(token, 'a', 'moved', 'other'), 'leaf/kiosk-moved/agent/moved');
  assert.equal(readDeviceFile(disk)?.identity, 'leaf/kiosk-moved/agent/moved');
  assert.equal(readdirSync(disk).filter((name) => /^(?:v\d|clone-|next-key)/.test(name)).length, 1);
});
