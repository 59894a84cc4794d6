/** Tests that a revocation outlives the credentials that it covers, whatever the settings and release that issued them. */
import assert from 'node:assert/strict';
import { describe, it, test } from 'node:test';
import type { TestContext } from 'node:test';
import { readSnapshot } from '@xylem/store';
import type { RecordStore } from '@xylem/store';
import {
  createCsr,
  decodeRevocation,
  encodeRecord,
  generatePrivateKey,
  identityKey,
  revocationKey,
  userKey,
} from '@xylem/pki';
import { renewIdentity, LOGIN_PATH, LOGOUT_PATH } from '@xylem/api';
import type { IdentityRecord } from '@xylem/pki';
import { CLOCK_TOLERANCE_MS } from '@xylem/pki/statements';
import { WAIT_MS } from '@xylem/testkit/deadlines';
import { eventually } from '@xylem/testkit/eventually';
import { AdminService, WorkloadService } from '@xylem/wire/admin';
import { MAX_AGENT_REVOCATIONS, selectAgentRevocations } from './agent-revocations.ts';
import { pruneExpiredIdentities } from './prune-identities.ts';
import { RevocationKeeper } from './revocation-keeper.ts';
import { openRegistryStore } from '../../store/registry-store.ts';
import { adminChannel, enrol, getEnrolmentAddresses, makeToken } from '../../testing/enrolment.ts';
import { post, sendRaw } from '../../testing/raw-enrolment.ts';
import { writeRawRecords } from '../../testing/records.ts';
import { STORES, createTempDir, embedded, startRegistryWithCa } from '../../testing/world.ts';

const DAY_MS = 86_400_000;
const PASSWORD = 'correct horse';
const LONG = { certificateTtlMs: 20 * DAY_MS, userTtlMs: 20 * DAY_MS, absenceMs: 365 * DAY_MS };
const SHORT = { certificateTtlMs: 60_000, userTtlMs: 60_000, absenceMs: 0 };

async function startRegistry(t: TestContext, id: string, store: RecordStore, authority: typeof LONG) {
  const dataDir = await createTempDir(t);
  const passwordCost = { N: 1_024, r: 8, p: 1 };
  const registry = await startRegistryWithCa(t, id, store, { dataDir, authority }, { passwordCost });
  const channel = adminChannel(t, registry, dataDir);
  const send = async (path: string, body: object) =>
    JSON.parse((await sendRaw(registry, post(path, JSON.stringify(body)))).body);
  const putUser = (name: string, change = {}) =>
    channel.unary(
      AdminService.putUser,
      { name, groups: [], password: PASSWORD, disabled: false, replace: true, keepGroups: true, ...change },
      WAIT_MS,
    );
  const logIn = (user: string) =>
    send(LOGIN_PATH, { user, password: PASSWORD, request: createCsr(generatePrivateKey()).request });
  return { registry, channel, send, putUser, logIn };
}

/** Returns how long the store keeps a revocation, once it has the form that this release writes. */
async function readRetentionMs(store: RecordStore, identity: string): Promise<number> {
  return eventually(`the revocation of ${identity} to be rewritten`, async () => {
    const found = (await readSnapshot(store)).records.find(({ key }) => key.startsWith(revocationKey(identity)));
    assert.ok(found !== undefined, `${identity} is not revoked`);
    return decodeRevocation(found.value)?.untilMs !== undefined && (found.ttlMs ?? Infinity);
  });
}

function legacyIdentity(identity: string, issuedAtMs: number, change: Partial<IdentityRecord> = {}): [string, string] {
  const fields = { generation: 1, key: 'k', previousKey: '', root: 'r', trust: 1, address: '', revoked: undefined };
  const record = { ...fields, identity, issuedAtMs, notAfterMs: issuedAtMs + 3_600_000, ...change };
  return [identityKey(identity), encodeRecord(record)];
}

for (const kind of STORES) {
  describe(`revocations in the ${kind.name}`, () => {
    it('A113: outlive credentials that a registry with longer lifetimes issued', async (t) => {
      const store = await kind.open(t);
      const long = await startRegistry(t, 'r1', store, LONG);
      const { registry, channel, putUser, logIn } = await startRegistry(t, 'r2', store, SHORT);
      for (const user of ['disabled', 'removed', 'changed', 'revoked']) {
        await putUser(user);
        await long.logIn(user);
        await logIn(user);
      }
      for (const name of ['a1', 'a2', 'p1']) {
        const role = name === 'p1' ? 'proxy' : 'agent';
        const token = await makeToken(long.registry, { role, leaf: role === 'agent' ? 'berlin' : '' });
        const { directory } = await enrol(t, long.registry, token, { role, name });
        await renewIdentity(directory, getEnrolmentAddresses(registry));
      }
      await channel.unary(WorkloadService.addServiceAccount, { name: 'ci', groups: [] }, WAIT_MS);
      const { key } = await channel.unary(WorkloadService.addApiKey, { account: 'ci', ttlSeconds: 0 }, WAIT_MS);

      await putUser('disabled', { password: '', disabled: true });
      await putUser('changed', { password: 'another password' });
      await channel.unary(AdminService.removeUser, { name: 'removed' }, WAIT_MS);
      await channel.unary(WorkloadService.revokeApiKey, { id: key?.id ?? '' }, WAIT_MS);
      const byName = ['user/revoked', 'proxy/p1', 'leaf/berlin/agent/a1', 'leaf/unknown/agent/a1'];
      for (const identity of byName) await channel.unary(AdminService.revoke, { identity, reason: '' }, WAIT_MS);
      await channel.unary(AdminService.removeSite, { leaf: 'berlin', agent: '', checkOnly: false }, WAIT_MS);

      const others = ['user/disabled', 'user/removed', 'user/changed', 'user/ci', 'leaf/berlin/agent/a2'];
      for (const identity of [...byName, ...others])
        assert.ok((await readRetentionMs(store, identity)) > 20 * DAY_MS, identity);
    });

    it('A113: of an earlier release are extended, and recreated if they have expired', async (t) => {
      const store = await kind.open(t);
      const first = await startRegistry(t, 'r1', store, SHORT);
      await first.putUser('bob');
      await first.logIn('bob');
      const atMs = Date.now() - 2 * DAY_MS;
      const disabled = { name: 'alice', groups: [], disabled: true, changedBy: '', changedAtMs: atMs };
      await writeRawRecords(
        store,
        new Map([
          [userKey('alice'), JSON.stringify(disabled)],
          legacyIdentity('user/removed', atMs),
          legacyIdentity('proxy/p1', atMs, { revoked: { atMs, reason: '' } }),
          legacyIdentity('proxy/long-ago', atMs - 40 * DAY_MS, { revoked: { atMs, reason: '' } }),
        ]),
      );
      const value = encodeRecord({ identity: 'user/carol', beforeMs: Date.now(), reason: '' });
      const put = { type: 'putFor', key: revocationKey('user/carol'), value, ttlMs: 60_000 } as const;
      await first.registry.authority.store.commit({ compares: [], steps: [put] });
      await startRegistry(t, 'r2', store, SHORT);

      const revoked = ['proxy/p1', 'user/alice', 'user/carol', 'user/removed'];
      for (const identity of revoked) assert.ok((await readRetentionMs(store, identity)) > 27 * DAY_MS, identity);
      const stored = (await readSnapshot(store)).records.flatMap((each) => decodeRevocation(each.value) ?? []);
      assert.deepEqual(
        stored.map(({ identity }) => identity),
        revoked,
      );
    });
  });
}

test("an agent's revocation ends soon after its certificates do", async (t) => {
  const store = await embedded(t);
  const { registry, channel } = await startRegistry(t, 'r1', store, SHORT);
  await enrol(t, registry, await makeToken(registry));
  await channel.unary(AdminService.revoke, { identity: 'leaf/berlin/agent/a1', reason: '' }, WAIT_MS);
  assert.ok((await readRetentionMs(store, 'leaf/berlin/agent/a1')) < 600_000);
});

test('A113: with an external CA, a revocation never expires', async (t) => {
  const store = await embedded(t);
  const records = openRegistryStore(store, () => undefined);
  const keeper = new RevocationKeeper({ store: records, onError() {} });
  t.after(() => (keeper.close(), records.close()));
  const value = encodeRecord({ identity: 'proxy/p1', beforeMs: Date.now(), reason: '' });
  const put = { type: 'putFor', key: revocationKey('proxy/p1'), value, ttlMs: 60_000 } as const;
  await records.commit({ compares: [], steps: [put] });
  records.mirror.start();
  assert.equal(await readRetentionMs(store, 'proxy/p1'), Infinity);
});

test('A113: a logout lasts for as long as verifiers accept the expired token', async (t) => {
  const store = await embedded(t);
  const { send, putUser, logIn } = await startRegistry(t, 'r1', store, SHORT);
  await putUser('alice');
  await send(LOGOUT_PATH, { accessToken: (await logIn('alice')).accessToken });
  assert.ok((await readRetentionMs(store, 'login/')) > SHORT.userTtlMs + CLOCK_TOLERANCE_MS);
});

test('A114: raising absenceMs does not let an agent renew after its revoked record was deleted', async (t) => {
  const store = await embedded(t);
  const issuedAtMs = Date.now() - 40 * DAY_MS;
  const revoked = { atMs: issuedAtMs, reason: '' };
  const { authority } = (await startRegistry(t, 'r1', store, LONG)).registry;
  const renew = (agent: string, atMs: number) => {
    const identity = { kind: 'agent', leaf: 'berlin', agent } as const;
    const presented = { identity, key: 'k', issuedAtMs: atMs, notAfterMs: atMs + 3_600_000 };
    return authority.enrolments.renew(presented, 1, createCsr(generatePrivateKey()).request, '');
  };
  await writeRawRecords(store, new Map([legacyIdentity('leaf/berlin/agent/a1', issuedAtMs, { revoked })]));
  await assert.rejects(renew('a1', issuedAtMs), { code: 'revoked' });
  assert.equal(await pruneExpiredIdentities(authority.store, Date.now(), 0), 1);
  await assert.rejects(renew('a1', issuedAtMs), { code: 'absent' });

  await writeRawRecords(store, new Map([legacyIdentity('leaf/berlin/agent/offline', issuedAtMs)]));
  assert.equal((await renew('offline', issuedAtMs)).generation, 2);
  assert.equal((await renew('joined-after-backup', Date.now() - 7_200_000)).generation, 2);
});

test("A115: one user's logouts displace no other revocation from the agents' list", () => {
  const revocation = (identity: string, beforeMs: number): [string, string] => [
    revocationKey(identity),
    encodeRecord({ identity, beforeMs, reason: '', untilMs: Date.now() + DAY_MS }),
  ];
  const flood = Array.from({ length: MAX_AGENT_REVOCATIONS }, (_, at) => revocation(`login/${at}-eve`, 100 + at));
  const kept = ['proxy/p1', 'user/alice', 'login/0-bob'];
  const records = new Map([...flood, ...kept.map((identity) => revocation(identity, 1))]);
  const revoked = selectAgentRevocations([...records.values()], 0);
  assert.ok(revoked.size <= MAX_AGENT_REVOCATIONS);
  for (const identity of kept) assert.equal(revoked.get(identity), 1);
});
