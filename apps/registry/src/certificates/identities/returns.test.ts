import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { TestContext } from 'node:test';
import { createCsr, csrKeyFingerprint, encodeRecord, generatePrivateKey, identityKey } from '@xylem/pki';
import { WAIT_MS } from '@xylem/testkit/deadlines';
import { eventually } from '@xylem/testkit/eventually';
import { AdminService, admin, fetchAllPages } from '@xylem/wire/admin';
import { planWrite } from '../../store/transaction.ts';
import { adminChannel, enrol, makeToken } from '../../testing/enrolment.ts';
import { createTempDir, embedded, startRegistryWithCa } from '../../testing/world.ts';
import { pruneExpiredIdentities } from './prune-identities.ts';
import { RETURNS_PREFIX, RETURN_TTL_MS, decodeReturn, returnKey } from './return-records.ts';
import { MAX_RETURNING_MACHINES } from './returns.ts';

const HOUR_MS = 3_600_000;
const DAY_MS = 24 * HOUR_MS;
const PENDING = { code: 'approval-pending', status: 503 };
const { DEVICE_DECISION_APPROVE, DEVICE_DECISION_DENY } = admin.DeviceDecision;

const newRequest = (): string => createCsr(generatePrivateKey()).request;

async function startRegistry(t: TestContext) {
  const dataDir = await createTempDir(t);
  const registry = await startRegistryWithCa(t, 'r1', await embedded(t), { dataDir });
  const channel = adminChannel(t, registry, dataDir);
  const { store, enrolments } = registry.authority;
  const put = async (key: string, value: string): Promise<void> => {
    await store.commit({ compares: [], steps: [{ type: 'put', key, value, lease: 0n }] });
    await eventually(() => store.mirror.get(key) === value);
  };
  return {
    registry,
    channel,
    store,
    put,
    /** Records a machine that last renewed `days` ago, and returns a function that renews its certificate. */
    async leave(name: string, days: number, record: object = {}) {
      const [kind, first = '', , agent = ''] = name.split('/');
      const identity = kind === 'leaf' ? { kind: 'agent', leaf: first, agent } : { kind: 'proxy', proxy: first };
      const issuedAtMs = Date.now() - days * DAY_MS;
      const certificate = { key: 'old', issuedAtMs, notAfterMs: issuedAtMs + HOUR_MS };
      const rest = { generation: 7, previousKey: 'older', root: '', trust: 1, address: '', revoked: undefined };
      await put(identityKey(name), encodeRecord({ identity: name, ...certificate, ...rest, ...record }));
      const own = newRequest();
      return (request = own, presented: object = {}) =>
        enrolments.renew({ identity, ...certificate, ...presented }, 7, request, '192.0.2.7');
    },
    async devices(pendingOnly = true, pageSize = 0): Promise<admin.Device[]> {
      const pages = await fetchAllPages(({ pageToken }) =>
        channel.unary(AdminService.listDevices, { pageSize, pageToken, pendingOnly }, WAIT_MS),
      );
      return pages.flatMap((page) => page.devices);
    },
    decide: (device: admin.Device | undefined, decision = DEVICE_DECISION_APPROVE) =>
      channel.unary(AdminService.decideDevice, { id: device?.id ?? '', decision }, WAIT_MS),
  };
}

test('an agent and a root proxy that were away for a year wait for approval, and then keep their names', async (t) => {
  const world = await startRegistry(t);
  const agent = await world.leave('leaf/berlin/agent/a1', 365);
  const proxy = await world.leave('proxy/p1', 31);
  assert.equal(await pruneExpiredIdentities(world.store, Date.now(), 30 * DAY_MS), 0);
  for (const renew of [agent, agent, proxy]) await assert.rejects(renew(), PENDING);
  const devices = await world.devices(true, 1);
  assert.deepEqual(
    devices.map(({ id, leaf, agent: name, address, returning }) => [
      id.replace(/[0-9a-f]{12}$/, 'ID'),
      `${leaf}/${name}`,
      address,
      Math.round(Number(returning?.awayMs) / DAY_MS),
    ]),
    [
      ['ID', 'berlin/a1', '192.0.2.7', 365],
      ['proxy-ID', '/p1', '192.0.2.7', 31],
    ],
  );
  for (const device of devices) await world.decide(device);
  const renewed = await agent();
  assert.deepEqual([renewed.identity, renewed.generation], ['leaf/berlin/agent/a1', 8]);
  assert.equal((await agent()).generation, 8, 'a lost response is repeated');
  assert.equal((await proxy()).identity, 'proxy/p1');
  assert.deepEqual(await world.store.list(RETURNS_PREFIX, String), []);
  const audited = world.registry.lines.flatMap((line) => /"kind":"((?:device|identity)\.\w+)"/.exec(line)?.[1] ?? []);
  assert.deepEqual(audited.filter((kind) => kind !== 'identity.renewed').sort(), [
    ...['device.approved', 'device.approved', 'device.requested', 'device.requested'],
    ...['identity.joined', 'identity.joined'],
  ]);
});

test('A165: a revoked, removed, replaced or unknown key is never offered for approval', async (t) => {
  const world = await startRegistry(t);
  const revoked = await world.leave('leaf/berlin/agent/a1', 30.5, {
    revoked: { atMs: 1, reason: '' },
    latestExpiryMs: 1,
  });
  await assert.rejects(revoked(), { code: 'revoked' });
  await pruneExpiredIdentities(world.store, Date.now(), 0);
  await assert.rejects(revoked(), { code: 'absent' });
  const removed = await world.leave('leaf/oslo/agent/a1', 40);
  await world.channel.unary(AdminService.removeSite, { leaf: 'oslo', agent: '', checkOnly: false }, WAIT_MS);
  await assert.rejects(removed(), { code: 'revoked' });
  const replaced = await world.leave('leaf/rome/agent/a1', 40, { previousKey: '' });
  await assert.rejects(replaced(newRequest(), { key: 'older', issuedAtMs: 1 }), { code: 'replaced' });
  const foundAfterRestore = await world.leave('leaf/kyiv/agent/a1', 40, { generation: 0, key: '', issuedAtMs: 0 });
  await assert.rejects(foundAfterRestore(), { code: 'absent' });
  assert.deepEqual(await world.devices(false), []);
});

test('A166: an approval is void once the machine is removed, its name is taken, or a week has passed', async (t) => {
  const world = await startRegistry(t);
  const [removed, displaced, late] = [
    await world.leave('leaf/oslo/agent/a1', 40),
    await world.leave('leaf/berlin/agent/a1', 40),
    await world.leave('leaf/rome/agent/a1', 40),
  ];
  for (const renew of [removed, displaced, late]) await assert.rejects(renew(), PENDING);
  const devices = await world.devices();
  for (const device of devices) await world.decide(device);

  await world.channel.unary(AdminService.removeSite, { leaf: 'oslo', agent: 'a1', checkOnly: false }, WAIT_MS);
  await assert.rejects(removed(), { code: 'revoked' });
  await enrol(t, world.registry, await makeToken(world.registry));
  await assert.rejects(displaced(), { code: 'replaced' });
  const { key, record } = await world.store.read(returnKey('leaf/rome/agent/a1'), decodeReturn);
  const requests = record?.requests.map((each) => ({ ...each, expiresAtMs: each.expiresAtMs - RETURN_TTL_MS }));
  await world.put(key, JSON.stringify({ ...record, requests }));
  assert.deepEqual(await world.devices(false), []);
  for (const device of devices) await assert.rejects(world.decide(device), /not found/);
  await assert.rejects(late(), PENDING);
});

test('A167: a copy of the old key cannot use the approval of the real machine, and both are marked', async (t) => {
  const world = await startRegistry(t);
  const renew = await world.leave('leaf/berlin/agent/a1', 40);
  const copy = newRequest();
  await assert.rejects(renew(), PENDING);
  const [real] = await world.devices();
  await world.decide(real);
  await assert.rejects(renew(copy), PENDING);
  assert.deepEqual(
    (await world.devices(false)).map(({ returning }) => returning?.keyCopied),
    [true, true],
  );
  await world.decide((await world.devices())[0], DEVICE_DECISION_DENY);
  await assert.rejects(renew(copy), { code: 'denied' });
  await renew();
  await assert.rejects(renew(copy), PENDING);
});

test('A168: repeating a renewal whose response was lost long ago needs approval too', async (t) => {
  const world = await startRegistry(t);
  const request = newRequest();
  const renew = await world.leave('leaf/berlin/agent/a1', 40, {
    key: await csrKeyFingerprint(request),
    previousKey: 'old',
  });
  await assert.rejects(renew(request), PENDING);
  await world.decide((await world.devices())[0]);
  assert.equal((await renew(request)).generation, 7);
});

test('A169: neither one key nor many can grow the queue without bound, or keep a root proxy out of it', async (t) => {
  const world = await startRegistry(t);
  const renew = await world.leave('leaf/berlin/agent/a1', 40);
  for (let count = 0; count < 3; count += 1) await assert.rejects(renew(newRequest()), PENDING);
  await assert.rejects(renew(newRequest()), { code: 'too-many' });
  await Promise.all(
    Array.from({ length: MAX_RETURNING_MACHINES - 1 }, (_, at) =>
      world.store.commit(
        planWrite({ key: returnKey(`leaf/s${at}/agent/a1`), record: undefined, modRevision: 0n, lease: 0n }, '{}'),
      ),
    ),
  );
  await assert.rejects((await world.leave('leaf/oslo/agent/a1', 40))(), { code: 'too-many', status: 429 });
  await assert.rejects((await world.leave('proxy/p1', 40))(), PENDING);
});
