import assert from 'node:assert/strict';
import { join } from 'node:path';
import { test } from 'node:test';
import type { TestContext } from 'node:test';
import { GrpcChannel } from '@xylem/grpc';
import { readSnapshot } from '@xylem/store';
import { createCsr, fileTlsSource, generatePrivateKey } from '@xylem/pki';
import { ACCESS_REQUESTS_PATH, LOGIN_PATH } from '@xylem/api';
import { eventually } from '@xylem/testkit/eventually';
import { AdminService, admin } from '@xylem/wire/admin';
import { post, sendRaw } from '../../testing/raw-enrolment.ts';
import { createTempDir, embedded, startRegistryWithCa } from '../../testing/world.ts';

const PASSWORD = 'correct horse';
const GROUPS = { alice: ['dev', 'dba', 'ops'], bob: ['dba'], carol: ['dba'], dave: ['ops'], eve: [] };
const POLICY = `admins: [group:ops]
rules:
  - name: on-call
    allow: [group:dev]
    leaves: [berlin]
    nodes: ['db*:22,5432']
    requestable: { approvers: [group:dba], maxDuration: 2h }
  - { name: frozen, deny: [everyone], leaves: [berlin], nodes: [db-old] }
`;

async function openBench(t: TestContext) {
  const [dataDir, store] = [await createTempDir(t), await embedded(t)];
  const registry = await startRegistryWithCa(t, 'r1', store, { dataDir }, { passwordCost: { N: 1_024, r: 8, p: 1 } });
  const file = (name: string): string => join(dataDir, 'admin', `${name}.pem`);
  const tls = fileTlsSource({ ca: file('ca'), cert: file('cert'), key: file('key') });
  const channel = new GrpcChannel({
    address: `127.0.0.1:${registry.port}`,
    tls,
    serverName: 'registry.xylem.internal',
  });
  t.after(() => {
    channel.close();
    tls.close();
  });
  const send = async (path: string, body: object) => {
    const response = await sendRaw(registry, post(path, JSON.stringify(body)));
    return { status: response.status, ...JSON.parse(response.body) };
  };
  const tokens = new Map<string, string>();
  for (const [name, groups] of Object.entries(GROUPS)) {
    const user = { ...admin.PutUserRequest.decode(Buffer.alloc(0)), name, groups, password: PASSWORD };
    await channel.unary(AdminService.putUser, user, 20_000);
    const request = createCsr(generatePrivateKey()).request;
    tokens.set(name, (await send(LOGIN_PATH, { user: name, password: PASSWORD, request })).accessToken);
  }
  let version = 0n;
  const setPolicy = async (yaml: string): Promise<void> => {
    const request = { yaml, expectedVersion: version, checkOnly: false };
    ({ version } = await channel.unary(AdminService.setPolicy, request, 20_000));
  };
  await setPolicy(POLICY);
  const as = (user: string, command: object) => send(ACCESS_REQUESTS_PATH, { accessToken: tokens.get(user), command });
  const ask = (changes: object = {}) =>
    as('alice', { action: 'request', target: 'db.berlin', duration: '1h', reason: 'restore', ...changes });
  const check = () =>
    channel.unary(
      AdminService.checkPolicy,
      { user: 'alice', leaf: 'berlin', node: 'db', port: 22, groups: [] },
      20_000,
    );
  const removeSite = (leaf: string) =>
    channel.unary(AdminService.removeSite, { leaf, agent: '', checkOnly: false }, 20_000);
  return { store, as, ask, check, setPolicy, removeSite };
}

test('access requests', async (t) => {
  const { store, as, ask, check, setPolicy } = await openBench(t);
  const { id } = (await ask()).requests[0];

  await t.test('a list says whether the caller is an approver', async () => {
    assert.equal((await as('bob', { action: 'list' })).mayApprove, true);
    assert.equal((await as('dave', { action: 'list' })).mayApprove, false);
  });

  await t.test('a repeated request is not stored twice', async () => {
    assert.equal((await ask()).requests[0].id, id);
    assert.equal((await as('bob', { action: 'summary' })).pending, 1);
  });

  await t.test('requests beyond the rule are refused', async () => {
    for (const [changes, expected] of [
      [{ duration: '2h1s' }, /allows at most 2h$/],
      [{ target: 'db.berlin:80' }, /no rule of the policy lets you request db.berlin:80/],
      [{ target: 'db-old.berlin' }, /rule frozen denies db-old.berlin, even with an approval/],
      [{ target: '*.berlin' }, /invalid target/],
      [{ duration: 'forever' }, /invalid duration/],
      [{ reason: ' ' }, /the reason is empty/],
      [{ reason: 'x'.repeat(501) }, /longer than 500/],
      [{ reason: '\u001b[2J' }, /control characters/],
    ] as const)
      assert.match((await ask(changes)).error, expected);
  });

  await t.test('only an approver other than the requester can approve', async () => {
    // Alice is an administrator and a member of the approvers' group.
    assert.match((await as('alice', { action: 'approve', id })).error, /cannot approve your own request/);
    assert.match((await as('dave', { action: 'approve', id })).error, /only the approvers of rule on-call/);
    assert.match((await as('eve', { action: 'approve', id })).error, /no access request with that ID/);
    assert.deepEqual((await as('eve', { action: 'list' })).requests, []);
    assert.equal((await as('alice', { action: 'summary' })).pending, 0);
    assert.equal((await check()).allowed, false);
  });

  await t.test('an access token approves only within 15 minutes of its login', async (context) => {
    const later = Date.now() + 15 * 60_000;
    context.mock.method(Date, 'now', () => later);
    assert.equal((await as('bob', { action: 'approve', id })).code, 'login-too-old');
  });

  await t.test('of two concurrent approvals, one applies', async () => {
    const results = await Promise.all(['bob', 'carol'].map((user) => as(user, { action: 'approve', id })));
    const [won, lost] = results.sort((a, b) => a.status - b.status);
    assert.deepEqual([won.status, lost.status], [200, 409]);
    assert.equal(lost.error, `request ${id} was already approved by ${won.requests[0].decidedBy}`);
    const { allowed, reason } = await check();
    assert.ok(allowed && reason.endsWith(`until ${won.requests[0].expiresAt}`), reason);
    assert.ok((await readSnapshot(store)).records.some(({ key }) => key.endsWith(`access-requests/${id}`)));
  });

  await t.test('approved access is suspended while the policy does not permit it, and can be revoked', async () => {
    await setPolicy(POLICY.replace('[group:dev]', '[eve]'));
    assert.equal((await check()).allowed, false);
    assert.equal((await as('alice', { action: 'show', id })).requests[0].status, 'suspended');
    await setPolicy(POLICY);
    assert.equal((await check()).allowed, true);
    assert.equal((await as('dave', { action: 'revoke', id })).requests[0].status, 'revoked');
    assert.equal((await check()).allowed, false);
    assert.match((await as('bob', { action: 'approve', id })).error, /already revoked by dave/);
  });

  await t.test('approved access expires, and the expiry is stored', async () => {
    const short = (await ask({ duration: '1s' })).requests[0].id;
    await as('bob', { action: 'approve', id: short });
    const isStored = async (): Promise<boolean> =>
      (await readSnapshot(store)).records.some(({ key, value }) => key.endsWith(short) && value.includes('"expired"'));
    await eventually(isStored);
    assert.equal((await check()).allowed, false);
  });
});

test("the summary says when the user's own access ends, after any extension", async (t) => {
  const { as, ask } = await openBench(t);
  const listApproved = async (user: string) => (await as(user, { action: 'summary' })).approved;
  const approve = async (id: string) => {
    const { target, expiresAt } = (await as('bob', { action: 'approve', id })).requests[0];
    return { id, target, expiresAt };
  };
  const { id } = (await ask()).requests[0];
  assert.deepEqual(await listApproved('alice'), []);
  const first = await approve(id);
  assert.deepEqual([await listApproved('alice'), await listApproved('bob')], [[first], []]);
  const extension = await approve((await as('alice', { action: 'extend', id, duration: '30m' })).requests[0].id);
  assert.deepEqual(await listApproved('alice'), [extension]);
  await as('bob', { action: 'revoke', id });
  assert.deepEqual(await listApproved('alice'), []);
});

test('the requests for a removed site do not apply to a later site of that name', async (t) => {
  const { as, ask, check, removeSite } = await openBench(t);
  const ids: string[] = [];
  for (const reason of ['approved', 'pending']) ids.push((await ask({ reason })).requests[0].id);
  await as('bob', { action: 'approve', id: ids[0] });
  assert.deepEqual((await removeSite('paris')).revokedRequests, []);
  assert.equal((await check()).allowed, true);
  assert.deepEqual((await removeSite('berlin')).revokedRequests, ids.toSorted());
  assert.equal((await check()).allowed, false);
});
