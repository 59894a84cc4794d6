import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { TestContext } from 'node:test';
import { ACCESS_REQUESTS_PATH } from '@xylem/api';
import { identityKey, inventoryKey, userKey } from '@xylem/pki';
import { readSnapshot } from '@xylem/store';
import { eventually } from '@xylem/testkit/eventually';
import { AdminService, WorkloadService, admin, fetchAllPages, workload } from '@xylem/wire/admin';
import { openResourceBench } from '../../testing/resource-bench.ts';
import { openRestoreBench } from '../../testing/restore-bench.ts';
import { PASSWORD, changeRecords, openUserBench, readAsOldRegistry } from '../../testing/user-bench.ts';
import { STORES, embedded } from '../../testing/world.ts';
import { HISTORY_LOG_PREFIX, decodeHistoryEntry } from './history-records.ts';

const POLICY = `admins: [alice]
apps:
  wiki.example.com: { upstream: 'http://web.berlin:80', requestHeaders: { Authorization: upstream-secret } }
rules:
  - { name: staging, allow: [group:dev], labels: { env: staging }, logins: [deploy] }
  - { name: on-call, allow: [group:dev], labels: { env: prod }, logins: [deploy, root], mfa: 1h, requestable: { approvers: [alice], maxDuration: 4h } }
  - { name: deployments, allow: [ci, group:ops], labels: { env: prod }, logins: [deploy], publish: [8080] }
  - { name: recorded, record: [everyone], labels: { env: prod } }
`;

type Call = Awaited<ReturnType<typeof openUserBench>>['call'];

async function fetchReport(call: Call, request: Partial<admin.GetAccessReportRequest> = {}) {
  const pages = await fetchAllPages((page) =>
    call(AdminService.getAccessReport, admin.GetAccessReportRequest.fromPartial({ ...page, ...request })),
  );
  const rows = pages.flatMap((page) => page.rows);
  const lines = rows.map(
    ({ kind, rule, users, targets }) =>
      `${kind} ${rule} ${users.map(({ name }) => name).join()} ${targets.map(({ site }) => site).join()}`,
  );
  return { summary: pages.find(({ summary }) => summary)?.summary ?? assert.fail('no summary'), rows, lines };
}

/** Returns a time that is later than every change so far, and earlier than the next. */
async function mark(): Promise<string> {
  const atMs = Date.now() + 1;
  await eventually(() => Date.now() > atMs);
  return new Date(atMs).toISOString();
}

/** Returns the records of an agent that offers the node `db`. */
function describeAgent(leaf: string): Record<string, object> {
  const [identity, atMs, nodes] = [`leaf/${leaf}/agent/a1`, Date.now(), [{ name: 'db', ports: [22] }]];
  const certificate = { generation: 1, key: '', previousKey: '', root: '', trust: 0 };
  return {
    [identityKey(identity)]: { identity, ...certificate, issuedAtMs: atMs, notAfterMs: atMs + 3_600_000 },
    [inventoryKey(identity)]: { leaf, agent: 'a1', nodes, seenAtMs: atMs, proxy: 'p1', detail: '' },
  };
}

async function openBench(t: TestContext) {
  const store = await embedded(t);
  const bench = await openUserBench(t, store);
  const { call, putUser } = bench;
  assert.deepEqual((await bench.setPolicy(POLICY)).problems, []);
  await putUser('alice');
  await putUser('bob', { password: PASSWORD, groups: ['dev'] });
  await call(WorkloadService.addServiceAccount, workload.AddServiceAccountRequest.fromPartial({ name: 'ci' }));
  const label = (leaf: string, env: string) =>
    call(AdminService.updateLabels, admin.UpdateLabelsRequest.fromPartial({ leaf, set: [`env=${env}`] }));
  await Promise.all([label('berlin', 'prod'), label('tokyo', 'prod'), label('oslo', 'staging')]);
  for (const leaf of ['berlin', 'tokyo']) await changeRecords(store, describeAgent(leaf));
  const report = (request: Partial<admin.GetAccessReportRequest> = {}) =>
    fetchReport(call, { labels: ['env=prod'], ...request });
  const until = (lines: readonly string[]) => eventually(async () => (await report()).lines.join() === lines.join());
  await until(USUAL);
  await eventually(async () => (await report()).rows[0].targets.every(({ node }) => node === 'db'));
  return { ...bench, store, label, report, until };
}

const USUAL = ['standing deployments ci berlin,tokyo', 'requestable on-call bob berlin,tokyo'];

test('access reports', async (t) => {
  const { call, send, logIn, putUser, store, label, report, until } = await openBench(t);
  const tokens = { alice: (await logIn('alice')).accessToken, bob: (await logIn('bob')).accessToken };
  const as = async (user: 'alice' | 'bob', command: object) => {
    const answer = await send(ACCESS_REQUESTS_PATH, { accessToken: tokens[user], command });
    return answer.requests?.[0] ?? assert.fail(JSON.stringify(answer));
  };
  const start = await mark();

  await t.test('standing and requestable access are listed apart, with accounts and conditions', async () => {
    const { rows, summary } = await report();
    assert.equal(rows[0].users[0].kind, 'service-account');
    assert.deepEqual(
      [rows[1].accounts, rows[1].approvers, rows[1].maxDuration, rows[1].users[0].via, rows[1].scope],
      [['deploy', 'root'], ['user:alice'], '4h', ['group:dev'], 'env=prod'],
    );
    assert.deepEqual(
      rows[1].conditions.map(({ kind, maxAge, ports }) => `${kind} ${maxAge} ${ports.join()}`),
      ['mfa 1h ', 'recorded  22'],
    );
    assert.deepEqual(
      summary.administrators.map(({ name }) => name),
      ['alice'],
    );
    assert.deepEqual((await report({ labels: [], user: 'Bob' })).lines, ['standing staging bob oslo', USUAL[1]]);
    assert.deepEqual((await report({ target: 'db.tokyo:22', user: 'ci' })).lines, ['standing deployments ci tokyo']);
  });

  await t.test('A190: access that was granted and withdrawn within a period is in its report', async () => {
    const asked = { action: 'request', targets: ['db.berlin', 'db.tokyo'], duration: '20m', reason: 'restore' };
    const { id } = await as('bob', asked);
    const { expiresAt } = await as('alice', { action: 'approve', id });
    const temporary = 'temporary on-call bob berlin,tokyo';
    await until([USUAL[0], temporary, USUAL[1]]);
    const during = await mark();
    await as('alice', { action: 'revoke', id });
    await putUser('eve', { password: PASSWORD, groups: ['ops'] });
    await until(['standing deployments ci,eve berlin,tokyo', USUAL[1]]);
    await mark();
    await call(AdminService.removeUser, { name: 'eve' });
    await until(USUAL);
    await mark();
    await label('oslo', 'prod');
    await until(USUAL.map((line) => line.replace(',', ',oslo,')));
    await mark();
    await label('oslo', 'staging');
    await until(USUAL);

    const { lines, rows, summary } = await report({ since: start });
    assert.deepEqual(lines.toSorted(), [
      'requestable on-call bob berlin,oslo,tokyo',
      'standing deployments ci oslo',
      'standing deployments ci,eve berlin,tokyo',
      temporary,
    ]);
    assert.ok(summary.isComplete);
    const row = rows.find(({ kind }) => kind === 'temporary') ?? assert.fail('no temporary row');
    assert.deepEqual([row.request, row.approvedBy, row.reason], [id, 'alice', 'restore']);
    assert.equal(Date.parse(row.expiresAt), Date.parse(expiresAt));
    assert.ok(Date.parse(row.since) < Date.parse(during) && Date.parse(during) < Date.parse(row.until));
    assert.deepEqual((await report({ at: during })).lines, [USUAL[0], temporary, USUAL[1]]);
    assert.deepEqual((await report({ at: start })).lines, USUAL);
  });

  await t.test('a request for labels covers the machines that have them, and so does its extension', async () => {
    const { id } = await as('bob', { action: 'request', labels: ['env=prod'], duration: '20m', reason: 'incident' });
    await as('alice', { action: 'approve', id });
    const extension = await as('bob', { action: 'extend', id, duration: '1h' });
    await as('alice', { action: 'approve', id: extension.id });
    const temporary = 'temporary on-call bob berlin,tokyo';
    await until([USUAL[0], temporary, temporary, USUAL[1]]);
    // Only the original request is revoked, not its extension.
    const { records } = await readSnapshot(store);
    const { key, value } = records.find((each) => each.key.endsWith(`/access-requests/${id}`)) ?? assert.fail(id);
    await changeRecords(store, { [key]: { ...JSON.parse(value), status: 'revoked' } });
    await until(USUAL);
  });

  await t.test('an expired sign-on is a condition, and a disabled user has no access', async () => {
    const bob = await readAsOldRegistry(store, 'bob');
    const untilMs = Date.now() + 200;
    const external = { issuer: 'https://id.example', subject: 'b', groups: ['ops'], untilMs, complete: true };
    await changeRecords(store, { [userKey('bob')]: { ...bob, external } });
    const describe = async () =>
      (await report({ user: 'bob' })).rows.map(({ rule, conditions }) => `${rule} ${conditions[0].kind}`);
    await eventually(async () => (await describe()).join() === 'deployments sign-on,on-call mfa');
    const before = await mark();
    await changeRecords(store, { [userKey('bob')]: { ...bob, disabled: true } });
    await until([USUAL[0]]);
    assert.equal((await report({ user: 'bob' })).summary.notices[0].code, 'no-such-user');
    assert.equal((await report({ user: 'bob', at: before })).rows[0].users[0].kind, 'single-sign-on');
  });

  await t.test('a published service is listed while the policy permits it', async () => {
    const published = [80, 22].map((port) => ({ at: '8080', leaf: 'berlin', node: 'web', port, sinceMs: 1 }));
    await changeRecords(store, { [userKey('ci')]: { ...(await readAsOldRegistry(store, 'ci')), published } });
    await until([USUAL[0], 'published deployments ci berlin']);
    assert.deepEqual((await report()).rows[1].ports, ['80']);
  });

  await t.test('an earlier policy decides the past, also after its own history has dropped it', async () => {
    const before = await mark();
    for (let version = 1n; version < 23n; version += 1n)
      await changePolicy(call, `rules: [{ name: r${version}, allow: [alice], labels: { env: prod } }]`, version);
    assert.equal((await report({ at: before })).lines[0], USUAL[0]);
    assert.deepEqual((await report()).lines, ['standing r22 alice berlin,tokyo']);
  });

  await t.test('A191: the history holds no credentials', async () => {
    const entries = (await readSnapshot(store)).records.filter(({ key }) => key.startsWith(HISTORY_LOG_PREFIX));
    const text = JSON.stringify(await Promise.all(entries.map(({ value }) => decodeHistoryEntry(value))));
    assert.match(text, /Authorization/);
    assert.doesNotMatch(text, /upstream-secret|salt|hash/);
  });

  await t.test('a time before the history is refused, and a period that starts before it says so', async () => {
    await assert.rejects(
      report({ at: '2020-01-01T00:00:00Z' }),
      /the access history starts at 20.*earlier access is not known/,
    );
    const { summary } = await report({ since: '2020-01-01T00:00:00Z' });
    assert.deepEqual(
      [summary.isComplete, summary.notices[0].code, summary.since],
      // The history is as old as the deployment, so it lacks nothing.
      [true, 'before-history', summary.historySince],
    );
  });

  await t.test('invalid input is refused with its cause', async () => {
    await assert.rejects(report({ at: '2999-01-01T00:00:00Z' }), /in the future/);
    await assert.rejects(report({ at: 'yesterday' }), /invalid time in "at"/);
    await assert.rejects(report({ since: start, until: start }), /not after its start/);
    await assert.rejects(report({ labels: [''] }), /empty label selector/);
    await assert.rejects(report({ target: 'a b' }), /a site name alone/);
    await assert.rejects(report({ pageToken: 'x' }), /invalid page token/);
    assert.equal((await report({ labels: ['env=prdo'] })).summary.notices[0].code, 'no-such-target');
  });
});

function changePolicy(call: Call, yaml: string, expectedVersion: bigint): Promise<unknown> {
  return call(AdminService.setPolicy, { yaml, expectedVersion, checkOnly: false });
}

test('policy check says which accounts are temporary', async (t) => {
  const { call, setPolicy } = await openUserBench(t, await embedded(t));
  await setPolicy(`rules:
  - { name: always, allow: [bob], sites: [berlin], nodes: [db], logins: [deploy] }
  - { name: today, allow: [bob], sites: [berlin], nodes: [db, web], logins: [root, '{user}'], until: '2999-01-01T00:00Z' }`);
  const check = (node: string) =>
    call(AdminService.checkPolicy, { user: 'bob', leaf: 'berlin', node, port: 22, groups: [] });
  const [db, web, end] = [await check('db'), await check('web'), '2999-01-01T00:00:00Z'];
  assert.deepEqual([db.logins, db.loginExpiries, db.expiresAt], [['bob', 'deploy', 'root'], [end, '', end], undefined]);
  assert.equal(web.expiresAt, end);
});

test('another replica continues a report, and a restore keeps the history but reports what it lost', async (t) => {
  const bench = await openRestoreBench(t, STORES[0]);
  const { r1, r2 } = bench;
  await r1.putUser('bob');
  await changePolicy(
    r1.call,
    `rules: [${['a', 'b'].map((name) => `{ name: ${name}, allow: [bob], labels: { env: prod } }`).join()}]`,
    0n,
  );
  await r1.call(
    AdminService.updateLabels,
    admin.UpdateLabelsRequest.fromPartial({ leaf: 'berlin', set: ['env=prod'] }),
  );
  for (const { call } of [r1, r2]) await eventually(async () => (await fetchReport(call)).rows.length === 2);
  const at = await mark();
  const request = admin.GetAccessReportRequest.fromPartial({ pageSize: 1 });
  const first = await r1.call(AdminService.getAccessReport, request);
  const second = await r2.call(AdminService.getAccessReport, { ...request, pageToken: first.nextPageToken });
  assert.deepEqual(
    [...first.rows, ...second.rows].map(({ rule }) => rule),
    ['a', 'b'],
  );
  assert.ok((await fetchReport(r1.call, { since: at })).summary.isComplete);

  const backup = await r1.takeBackup();
  const lost = await mark();
  await bench.stop();
  const r3 = await bench.restore(backup, []);
  assert.equal((await fetchReport(r3.call, { at })).rows.length, 2);
  const { summary } = await fetchReport(r3.call, { at: lost });
  assert.deepEqual([summary.isComplete, summary.notices[0].code], [false, 'history-gap']);
});

test("a report on one user lists the apps that receive the user's identity, now and in the past", async (t) => {
  const { call, apply } = await openResourceBench(t, await embedded(t));
  const policy = `apps: { wiki.test: 'web.berlin:80', git.test: 'web.berlin:80', plain.test: 'web.berlin:80' }
rules:
  - { name: wiki, allow: [bob, carol], apps: [wiki.test, plain.test] }
  - { name: port, allow: [group:dev], sites: [berlin], nodes: ['web:80'] }
  - { name: blocked, deny: [carol], sites: [berlin], nodes: [web] }
`;
  const users =
    '---\n[{ kind: User, name: bob }, { kind: User, name: carol }, { kind: User, name: dave, groups: [dev] }]\n';
  const clients = ['wiki.test', 'git.test'].map(
    (name) => `---\n{ kind: OpenIdClient, name: ${name}, redirectUris: [/cb] }\n`,
  );
  const list = async (request) =>
    (await fetchReport(call, request)).rows
      .flatMap(({ kind, rule, app }) => (kind === 'openid' ? `${rule} ${app}` : []))
      .sort();
  await apply(policy + users);
  const before = await mark();
  await apply(policy + users + clients.join(''));
  for (const [request, expected] of [
    [{ user: 'bob' }, ['wiki wiki.test']],
    [{ user: 'carol' }, []],
    [{ user: 'dave' }, ['port git.test', 'port wiki.test']],
    [{ user: 'dave', target: 'db.berlin' }, []],
    [{ user: 'dave', target: 'oslo' }, []],
    [{}, []],
  ])
    assert.deepEqual(await list(request), expected, JSON.stringify(request));
  const during = await mark();
  await apply(policy + users, { prune: true });
  assert.deepEqual(await list({ user: 'bob' }), []);
  assert.deepEqual(await list({ user: 'bob', at: during }), ['wiki wiki.test']);
  assert.deepEqual(await list({ user: 'bob', at: before }), []);
});
