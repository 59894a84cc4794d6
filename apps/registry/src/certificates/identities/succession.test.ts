import assert from 'node:assert/strict';
import { createPrivateKey } from 'node:crypto';
import { test } from 'node:test';
import type { TestContext } from 'node:test';
import { joinByToken, openCredentials, renewIdentity } from '@xylem/api';
import {
  decodeIdentity,
  decodeRevocation,
  deriveP256Key,
  identityKey,
  installIdentity,
  parseJoinToken,
  planRevocation,
  revocationKey,
  writeKeyFile,
} from '@xylem/pki';
import type { StoredIdentity } from '@xylem/pki';
import { WAIT_MS } from '@xylem/testkit/deadlines';
import { eventually } from '@xylem/testkit/eventually';
import { AdminService, admin } from '@xylem/wire/admin';
import { RegistryInventory, describeKnownAgent } from '../../machines/inventory/inventory.ts';
import { planDeletion, planWrite } from '../../store/transaction.ts';
import { DOMAIN, adminChannel, enrol, getEnrolmentAddresses, makeToken } from '../../testing/enrolment.ts';
import { createTempDir, embedded, startRegistryWithCa } from '../../testing/world.ts';
import { returnKey } from './return-records.ts';
import { describeSuperseded } from './succession.ts';

const NAME = 'leaf/berlin/agent/a1';
const PENDING = { code: 'approval-pending', final: false };
const { DEVICE_DECISION_APPROVE, DEVICE_DECISION_DENY } = admin.DeviceDecision;

async function startWorld(t: TestContext, unattendedReturn = false) {
  const dataDir = await createTempDir(t);
  const registry = await startRegistryWithCa(t, 'r1', await embedded(t), { dataDir });
  const channel = adminChannel(t, registry, dataDir);
  const { store, returns } = registry.authority;
  const addresses = getEnrolmentAddresses(registry);
  const first = await enrol(t, registry, await makeToken(registry, { unattendedReturn }));
  const read = () => store.read(identityKey(NAME), decodeIdentity);
  const edit = async (change: (record) => object): Promise<void> => {
    const found = await read();
    await store.commit(planWrite(found, { ...found.record, ...change(found.record) }));
  };
  return {
    registry,
    channel,
    store,
    returns,
    addresses,
    first,
    edit,
    renew: (directory: string) => renewIdentity(directory, addresses),
    /** The delay of an unattended return is a share of the time between the recorded issue and expiry. */
    skipDelay: () => edit(({ notAfterMs }) => ({ issuedAtMs: notAfterMs })),
    async snapshot(stored = first.stored): Promise<string> {
      const directory = `${await createTempDir(t)}/identity`;
      installIdentity(directory, stored);
      return directory;
    },
    async decide(decision = DEVICE_DECISION_APPROVE): Promise<void> {
      const id = (await returns.list()).at(-1)?.id ?? '';
      await channel.unary(AdminService.decideDevice, { id, decision }, WAIT_MS);
    },
    mark: (value: boolean) =>
      channel.unary(AdminService.updateMachine, { leaf: 'berlin', agent: 'a1', unattendedReturn: value }, WAIT_MS),
    isCut: async ({ facts }: StoredIdentity) =>
      facts.issuedAtMs < ((await store.read(revocationKey(NAME), decodeRevocation)).record?.beforeMs ?? 0),
    async connect(isConnected: boolean): Promise<void> {
      const agent = {
        leaf: 'berlin',
        agent: 'a1',
        nodes: [],
        absentMs: isConnected ? 0n : 1n,
        lastProxy: '',
        detail: '',
      };
      await new RegistryInventory(store).report('p1', [agent]);
      const { record } = await read();
      await eventually(() => (describeKnownAgent(store.mirror, record).absentMs === 0n) === isConnected);
    },
  };
}

test('an approved earlier key cuts off a clone that keeps renewing, and can return again', async (t) => {
  const world = await startWorld(t);
  await world.renew(world.first.directory);
  const disk = await world.snapshot();
  await assert.rejects(world.renew(disk), PENDING);
  await world.decide(DEVICE_DECISION_DENY);
  await assert.rejects(world.renew(disk), { ...PENDING, message: /denied/ });
  await world.decide();
  const clone = await world.renew(world.first.directory);
  const returned = await world.renew(disk);
  assert.deepEqual([await world.isCut(clone), await world.isCut(returned)], [true, false]);
  await assert.rejects(world.renew(await world.snapshot()), PENDING);
});

test('A250: a copied old key does not return unattended while the machine is connected', async (t) => {
  const world = await startWorld(t, true);
  await world.renew(world.first.directory);
  const copy = await world.snapshot();
  // The machine gets time to reconnect.
  for (let count = 0; count < 2; count += 1) await assert.rejects(world.renew(copy), PENDING);
  await world.skipDelay();
  await world.connect(true);
  await assert.rejects(world.renew(copy), PENDING);
  assert.equal((await world.returns.list())[0]?.isNameConnected, true);
  await world.connect(false);
  await world.mark(false);
  await assert.rejects(world.renew(copy), PENDING);
  await world.mark(true);
  assert.equal((await world.renew(copy)).facts.generation, 3);
});

test('A251: a denied key cannot return unattended by asking anew, nor can one whose history is unknown', async (t) => {
  const world = await startWorld(t, true);
  await world.renew(world.first.directory);
  await world.skipDelay();
  await assert.rejects(world.renew(await world.snapshot()), PENDING);
  await world.decide(DEVICE_DECISION_DENY);
  const copy = await world.snapshot();
  for (let count = 0; count < 2; count += 1) await assert.rejects(world.renew(copy), PENDING);
  await world.edit(() => ({ lineage: undefined }));
  await world.mark(true);
  await assert.rejects(world.renew(copy), PENDING);
});

test('A252: a machine that was replaced on purpose is cut off, and is never offered for return', async (t) => {
  const world = await startWorld(t, true);
  const next = await enrol(t, world.registry, await makeToken(world.registry, { name: 'a1' }));
  assert.deepEqual([await world.isCut(world.first.stored), await world.isCut(next.stored)], [true, false]);
  await assert.rejects(world.renew(world.first.directory), { code: 'replaced' });
  await world.renew(next.directory);
  await world.store.commit(planDeletion(revocationKey(NAME)));
  await assert.rejects(world.renew(world.first.directory), { code: 'replaced' });
  assert.deepEqual(await world.returns.list(), []);
});

for (const [when, offsetMs, lagMs] of [
  ['at a whole second', 0, 0],
  ['within a second, and a timer fires early', 1, 8],
] as const) {
  test(`a name is revoked ${when}: the old machine is told so, and the next one can renew`, async (t) => {
    const realNow = Date.now;
    let atMs = Infinity;
    t.mock.method(Date, 'now', () => realNow() - (realNow() > atMs + 900 ? lagMs : 0));
    const { registry, store, first, renew } = await startWorld(t);
    const token = await makeToken(registry, { name: 'a1' });
    atMs = Math.ceil((realNow() + 1) / 1_000) * 1_000 + offsetMs;
    await store.commit(planRevocation(NAME, await store.read(identityKey(NAME), decodeIdentity), '', atMs, 60_000));
    const next = await enrol(t, registry, token);
    assert.equal((await renew(next.directory)).facts.generation, 3);
    await assert.rejects(renew(first.directory), { code: 'revoked' });
  });
}

test('a machine that joins again with its newest key is not cut off', async (t) => {
  const { registry, first, addresses, isCut } = await startWorld(t);
  const token = await makeToken(registry, { name: 'a1' });
  await joinByToken({
    directory: first.directory,
    addresses,
    domain: DOMAIN,
    token,
    as: { role: 'agent', name: 'a1' },
  });
  assert.equal(await isCut(first.stored), false);
});

test('a fleet token marks its devices', async (t) => {
  const { registry, channel } = await startWorld(t);
  const request = admin.AddFleetTokenRequest.fromPartial({
    leaf: 'pi-{hostname}',
    maxUses: 1,
    ttlSeconds: 60,
    unattendedReturn: true,
  });
  const { token } = await channel.unary(AdminService.addFleetToken, request, WAIT_MS);
  await enrol(t, registry, parseJoinToken(token));
  const { identities } = await channel.unary(AdminService.listIdentities, { pageSize: 0, pageToken: '' }, WAIT_MS);
  assert.deepEqual(
    identities.filter((each) => each.unattendedReturn).map((each) => each.identity),
    ['leaf/pi-a1/agent/a1'],
  );
});

test('the requests of earlier boots make room for the latest', async (t) => {
  const world = await startWorld(t);
  await world.renew(world.first.directory);
  for (let boot = 0; boot < 3; boot += 1) await assert.rejects(world.renew(await world.snapshot()), PENDING);
  const read = await world.store.read(returnKey(NAME), String);
  await world.store.commit(planWrite(read, read.record?.replaceAll(/"requestedAtMs":\d+/g, '"requestedAtMs":1')));
  await assert.rejects(world.renew(await world.snapshot()), PENDING);
  assert.equal((await world.returns.list()).length, 3);
});

test('a machine that renewed while its disk was full needs no approval after a restart', async (t) => {
  const { first, renew, snapshot, addresses, returns } = await startWorld(t);
  const { material, facts } = first.stored;
  const { d = '' } = createPrivateKey(material.key).export({ format: 'jwk' });
  const fallback = deriveP256Key(Buffer.from(d, 'base64url'), 'xylem-renewal-without-disk');
  writeKeyFile(`${first.directory}/next-key.pem`, fallback.export({ type: 'pkcs8', format: 'pem' }).toString());
  await renew(first.directory);
  const directory = await snapshot({ material, facts: { ...facts, notAfterMs: 1 } });
  const credentials = await openCredentials({
    domain: DOMAIN,
    identity: { kind: 'agent', leaf: 'berlin', agent: 'a1' },
    folder: { directory, tokenFile: undefined, addresses: () => addresses, joinCommand: '' },
    onEvent: ({ kind }) => assert.equal(kind, 'renewed'),
  });
  credentials.close();
  assert.deepEqual(await returns.list(), []);
});

test('a certificate of a retired root is offered for approval by its key, or else by its date', () => {
  const lineage = { sinceMs: 100, isComplete: true, key: 'joined', cutAtMs: 0, isUnattended: false };
  for (const [key, issuedAtMs, newestAtMs, isVerified] of [
    ['joined', 100, 200, true],
    // The registry's clock was behind at the newest renewal.
    ['joined', 100, 50, true],
    ['joined', 99, 200, undefined],
    ['other', 150, 200, false],
    ['other', 250, 200, undefined],
  ]) {
    const offer = describeSuperseded({ key, issuedAtMs, isFromRetiredRoot: true }, { issuedAtMs: newestAtMs, lineage });
    assert.equal(offer?.isVerified, isVerified, `${key} of ${issuedAtMs}, newest of ${newestAtMs}`);
  }
});
