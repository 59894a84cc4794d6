/** Tests that a machine which is pruned or removed is left in no record and no list. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { TestContext } from 'node:test';
import { joinFleet, renewIdentity } from '@xylem/api';
import { AUTHORITY_PREFIX, identityKey, inventoryKey, parseJoinToken } from '@xylem/pki';
import { WAIT_MS } from '@xylem/testkit/deadlines';
import { eventually } from '@xylem/testkit/eventually';
import { AdminService, admin } from '@xylem/wire/admin';
import { readAgentPage } from '../../machines/inventory/inventory-listing.ts';
import { RegistryInventory } from '../../machines/inventory/inventory.ts';
import { DOMAIN, adminChannel, enrol, getEnrolmentAddresses, makeToken } from '../../testing/enrolment.ts';
import { createTempDir, embedded, startRegistryWithCa } from '../../testing/world.ts';
import { pruneExpiredIdentities } from './prune-identities.ts';

const DAY_MS = 86_400_000;
const PAGE = { pageSize: 0, pageToken: '' };
const AGENT = 'leaf/berlin/agent/a1';
const REPORT = { leaf: 'berlin', agent: 'a1', nodes: [], absentMs: 0n, lastProxy: '', detail: '' };

async function startRegistry(t: TestContext) {
  const dataDir = await createTempDir(t);
  const registry = await startRegistryWithCa(t, 'r1', await embedded(t), { dataDir });
  const channel = adminChannel(t, registry, dataDir);
  const { store } = registry.authority;
  return {
    registry,
    channel,
    store,
    async connectAgent(): Promise<void> {
      await enrol(t, registry, await makeToken(registry));
      await eventually(() => store.mirror.get(identityKey(AGENT)) !== undefined);
      await new RegistryInventory(store).report('p1', [REPORT]);
    },
    keysOf: async (name: string) =>
      (await store.list(AUTHORITY_PREFIX, String)).map(({ key }) => key).filter((key) => key.includes(name)),
    identities: async () => (await channel.unary(AdminService.listIdentities, PAGE, WAIT_MS)).identities,
    devices: async () =>
      (await channel.unary(AdminService.listDevices, { ...PAGE, pendingOnly: false }, WAIT_MS)).devices,
  };
}

for (const absenceDays of [0, 30, 365]) {
  test(`with an absence of ${absenceDays} days, an agent stays listed for two more years, and then leaves no record`, async (t) => {
    const { store, connectAgent, keysOf } = await startRegistry(t);
    await connectAgent();
    const pruneAfter = (days: number) =>
      pruneExpiredIdentities(store, Date.now() + (absenceDays + days) * DAY_MS, absenceDays * DAY_MS);
    await pruneAfter(730);
    assert.deepEqual(await keysOf('berlin'), [identityKey(AGENT), inventoryKey(AGENT)]);
    await pruneAfter(732);
    assert.deepEqual(await keysOf('berlin'), []);
  });
}

test('an agent whose certificate has expired is listed with a cause, even if no disconnect was reported', async (t) => {
  const { store, connectAgent } = await startRegistry(t);
  await connectAgent();
  await eventually(() => store.mirror.get(inventoryKey(AGENT)) !== undefined);
  assert.equal(readAgentPage(store.mirror, {}).agents[0]?.detail, '');
  const laterMs = Date.now() + 31 * DAY_MS;
  const clock = t.mock.method(Date, 'now', () => laterMs);
  const [agent] = readAgentPage(store.mirror, {}).agents;
  clock.mock.restore();
  assert.match(agent.detail, /has not renewed/);
  assert.equal(Math.round(Number(agent.absentMs) / DAY_MS), 31);
});

test('an inventory entry without an identity is not listed', async (t) => {
  const { store, connectAgent } = await startRegistry(t);
  await connectAgent();
  await store.commit({ compares: [], steps: [{ type: 'delete', key: identityKey(AGENT) }] });
  await eventually(() => store.mirror.get(identityKey(AGENT)) === undefined);
  assert.deepEqual(readAgentPage(store.mirror, {}).agents, []);
});

test('a root proxy that is removed from the list stays revoked', async (t) => {
  const { registry, channel, identities } = await startRegistry(t);
  const { directory } = await enrol(t, registry, await makeToken(registry, { role: 'proxy', leaf: '' }), {
    role: 'proxy',
    name: 'p1',
  });
  await channel.unary(AdminService.revoke, { identity: 'proxy/p1', reason: '', unlist: true }, WAIT_MS);
  assert.deepEqual(await identities(), []);
  await assert.rejects(renewIdentity(directory, getEnrolmentAddresses(registry)), { code: 'revoked' });
});

test('a waiting or revoked device can be removed from the list, but not one that has access', async (t) => {
  const { registry, channel, devices, identities } = await startRegistry(t);
  const terms = { leaf: 'kiosk-{hostname}', maxUses: 5, ttlSeconds: 600, requireApproval: true };
  const added = await channel.unary(AdminService.addFleetToken, admin.AddFleetTokenRequest.fromPartial(terms), WAIT_MS);
  const token = parseJoinToken(added.token) ?? assert.fail();
  const device = { directory: `${await createTempDir(t)}/id`, name: 'a', hardware: [], domain: DOMAIN, token };
  const join = () =>
    joinFleet({ ...device, addresses: getEnrolmentAddresses(registry), onRetry: (error) => assert.fail(error) });
  const decide = async (decision: admin.DeviceDecision) =>
    channel.unary(AdminService.decideDevice, { id: (await devices())[0]?.id ?? '', decision }, WAIT_MS);
  const { DEVICE_DECISION_APPROVE, DEVICE_DECISION_REMOVE } = admin.DeviceDecision;
  await assert.rejects(join(), { code: 'approval-pending' });
  await decide(DEVICE_DECISION_REMOVE);
  assert.deepEqual(await devices(), []);

  await assert.rejects(join(), { code: 'approval-pending' });
  await decide(DEVICE_DECISION_APPROVE);
  await join();
  await assert.rejects(decide(DEVICE_DECISION_REMOVE), /has already joined.*machines rm/);
  await channel.unary(AdminService.removeSite, { leaf: 'kiosk-a', agent: '', checkOnly: false }, WAIT_MS);
  await decide(DEVICE_DECISION_REMOVE);
  await eventually(async () => (await devices()).length === 0);
  assert.deepEqual(await identities(), []);
});
