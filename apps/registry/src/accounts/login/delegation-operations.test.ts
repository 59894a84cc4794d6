import assert from 'node:assert/strict';
import { test } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import { DELEGATIONS_PATH } from '@xylem/api';
import {
  createCsr,
  delegationRevocationName,
  generatePrivateKey,
  identityKey,
  inventoryKey,
  putRevocation,
  signRequest,
} from '@xylem/pki';
import { eventually } from '@xylem/testkit/eventually';
import { AdminService, admin } from '@xylem/wire/admin';
import { writeRawRecords } from '../../testing/records.ts';
import { openRestoreBench } from '../../testing/restore-bench.ts';
import { changeRecords } from '../../testing/user-bench.ts';
import { STORES } from '../../testing/world.ts';

async function openBench(t) {
  const store = await STORES[0].open(t);
  const { r1 } = await openRestoreBench(
    t,
    { ...STORES[0], open: async () => store },
    { maxUnexpiredDelegations: 1_000 },
  );
  const yaml = "rules: [{ name: all, allow: [everyone], sites: ['*'], nodes: ['*'] }]";
  await r1.call(AdminService.setPolicy, admin.SetPolicyRequest.fromPartial({ yaml }));
  const { request } = createCsr(generatePrivateKey());
  const logIn = async (user: string, target = { node: 'web', port: 22 }) => {
    await r1.putUser(user);
    const { certificate: cert, key } = await r1.logIn(user);
    const create = {
      name: 'script',
      durationMs: 3_600_000,
      scope: [{ leaf: 'berlin', ...target }],
      request,
    };
    const body = signRequest(DELEGATIONS_PATH, { cert, key }, JSON.stringify({ create }));
    return () => r1.send(DELEGATIONS_PATH, body);
  };
  const list = (fields: object) =>
    r1.call(AdminService.listDelegations, admin.ListDelegationsRequest.fromPartial(fields));
  return { r1, store, logIn, list };
}

test('an administrator lists the delegated logins of all users in pages, and revokes one', async (t) => {
  const { r1, logIn, list } = await openBench(t);
  for (const user of ['alice', 'bob']) assert.equal((await (await logIn(user))()).status, 200);
  const {
    delegations: [first],
    nextPageToken: pageToken,
  } = await list({ pageSize: 1 });
  assert.partialDeepStrictEqual(first.targets, [{ target: 'web.berlin:22', privileges: ['alice'], databases: [] }]);
  assert.deepEqual(await list({ pageToken }), await list({ user: 'bob' }));
  assert.equal((await r1.call(AdminService.revokeDelegation, { ...first, user: 'bob' })).revoked, false);
  assert.equal((await r1.call(AdminService.revokeDelegation, first)).revoked, true);
  assert.deepEqual(
    (await list({})).delegations.map(({ user }) => user),
    ['bob'],
  );
});

test('a node that is reported just after the request is delegated with its own port', async (t) => {
  const { store, logIn, list } = await openBench(t);
  const [identity, atMs] = ['leaf/berlin/agent/a1', Date.now()];
  const certificate = { generation: 1, key: '', previousKey: '', root: '', trust: 0, issuedAtMs: atMs };
  await changeRecords(store, { [identityKey(identity)]: { identity, ...certificate, notAfterMs: atMs + 3_600_000 } });
  const response = (await logIn('alice', { node: 'cache', port: 0 }))();
  await Promise.race([response, sleep(500)]);
  const nodes = [{ name: 'cache', ports: [6_379] }];
  await changeRecords(store, {
    [inventoryKey(identity)]: { leaf: 'berlin', agent: 'a1', nodes, seenAtMs: atMs, proxy: 'p1', detail: '' },
  });
  assert.equal((await response).status, 200);
  assert.equal((await list({})).delegations[0].targets[0].target, 'cache.berlin:6379');
});

test('concurrent requests do not exceed the limit of a user', async (t) => {
  const { logIn, list } = await openBench(t);
  const delegate = await logIn('alice');
  for (let count = 0; count < 39; count += 1)
    await eventually('a delegated login', async () => (await delegate()).status === 200);
  const granted = (await Promise.all(Array.from({ length: 6 }, delegate))).filter(({ status }) => status === 200);
  assert.ok(granted.length <= 1);
  assert.equal((await list({})).delegations.length, 39 + granted.length);
});

test('revoked delegated logins count against their user until they expire', async (t) => {
  const { logIn, store } = await openBench(t);
  const [alice, bob] = [await logIn('alice'), await logIn('bob')];
  const revocations = Array.from({ length: 1_000 }, (_, index) => {
    const identity = delegationRevocationName('alice', String(1e11 + index));
    return putRevocation({ identity, beforeMs: Date.now(), reason: 'ended' }, Date.now());
  });
  await writeRawRecords(store, new Map(revocations.map(({ key, value }) => [key, value])));
  await eventually(async () => JSON.stringify(await alice()), /including revoked ones/);
  assert.equal((await bob()).status, 200);
});
