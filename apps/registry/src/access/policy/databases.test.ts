import assert from 'node:assert/strict';
import { test } from 'node:test';
import { ACCESS_REQUESTS_PATH } from '@xylem/api';
import { identityKey, inventoryKey } from '@xylem/pki';
import { encodeDistributedPolicy, decodeDistributedPolicy, evaluatePolicy, readPolicy } from '@xylem/policy';
import { eventually } from '@xylem/testkit/eventually';
import { AdminService, admin, fetchAllPages } from '@xylem/wire/admin';
import { PASSWORD, changeRecords, openUserBench } from '../../testing/user-bench.ts';
import { embedded } from '../../testing/world.ts';
import { withUnconfirmedGroups } from './unconfirmed-groups.ts';

const POLICY = `admins: [alice]
rules:
  - { name: nodes, allow: [everyone], sites: [berlin], nodes: ['*'] }
  - { name: read, allow: [group:dev], sites: [berlin], nodes: ['*:5432'], databaseRoles: [reader], mfa: 1h }
  - { name: root, allow: [bob], labels: { env: prod }, logins: [root], requestable: { approvers: [alice], maxDuration: 1h } }
  - { name: write, allow: [bob], labels: { env: prod }, databaseRoles: [writer], databases: [shop], requestable: { approvers: [alice], maxDuration: 1h } }
  - { name: log, record: [everyone], sites: [berlin], nodes: [orders], parameters: true }
`;

test('checks, requests and reports tell a database from other nodes', async (t) => {
  const store = await embedded(t);
  const { call, send, logIn, putUser, setPolicy } = await openUserBench(t, store);
  assert.deepEqual((await setPolicy(POLICY)).problems, []);
  await putUser('alice');
  await putUser('bob', { password: PASSWORD, groups: ['dev'] });
  await call(AdminService.updateLabels, admin.UpdateLabelsRequest.fromPartial({ leaf: 'berlin', set: ['env=prod'] }));
  const [identity, atMs] = ['leaf/berlin/agent/a1', Date.now()];
  const nodes = [
    { name: 'web', ports: [22] },
    { name: 'orders', ports: [5_432], databaseProtocol: 'postgres' },
  ];
  const certificate = { generation: 1, key: '', previousKey: '', root: '', trust: 0 };
  await changeRecords(store, {
    [identityKey(identity)]: { identity, ...certificate, issuedAtMs: atMs, notAfterMs: atMs + 3_600_000 },
    [inventoryKey(identity)]: { leaf: 'berlin', agent: 'a1', nodes, seenAtMs: atMs, proxy: 'p1', detail: '' },
  });
  const check = (user: string) =>
    call(AdminService.checkPolicy, { user, leaf: 'berlin', node: 'orders', port: 22, isDefaultPort: true, groups: [] });
  await eventually(async () => {
    const { rule, labels } = await check('bob');
    return rule === 'read' && labels?.pairs.length === 1;
  });
  assert.match((await check('alice')).reason, /^orders.berlin is a database/);

  const tokens = { alice: (await logIn('alice')).accessToken, bob: (await logIn('bob')).accessToken };
  const as = async (user: 'alice' | 'bob', command: object) => {
    const answer = await send(ACCESS_REQUESTS_PATH, { accessToken: tokens[user], command });
    return answer.requests?.[0] ?? assert.fail(JSON.stringify(answer));
  };
  const asked = { action: 'request', duration: '20m', reason: 'repair' };
  const wide = await as('bob', { ...asked, labels: ['env=prod'] });
  assert.deepEqual([wide.rules, wide.coverage.nodeCount], [['root', 'write'], 2]);
  const { id, coverage } = await as('bob', { ...asked, target: 'orders.berlin' });
  assert.deepEqual([coverage.nodeCount, coverage.accounts, coverage.databaseRoles], [1, [], ['writer in shop']]);
  await as('alice', { action: 'approve', id });
  const { database, logins } = await check('bob');
  assert.deepEqual([database.port, logins], [5_432, []]);
  assert.deepEqual(
    database.roles.map((each) => `${each.role} ${each.database} ${each.expiresAt !== undefined}`),
    ['reader * false', 'writer shop true'],
  );

  const report = async (): Promise<admin.AccessReportRow[]> => {
    const pages = await fetchAllPages((page) =>
      call(AdminService.getAccessReport, admin.GetAccessReportRequest.fromPartial(page)),
    );
    return pages.flatMap((page) => page.rows);
  };
  await eventually(async () => (await report()).some(({ kind }) => kind === 'temporary'));
  assert.deepEqual(
    (await report()).map((row) =>
      [
        row.kind,
        row.targets.map(({ node }) => node),
        row.accounts,
        row.databaseRoles,
        row.databases,
        row.conditions.map(({ kind }) => kind).sort(),
      ].join('|'),
    ),
    [
      'standing|web|{user}|||',
      'standing|orders||reader||mfa,recorded,sealed',
      'temporary|orders||writer|shop|mfa,recorded,sealed',
      'requestable|web|root|||',
      'requestable|orders||writer|shop|mfa,recorded,sealed',
    ],
  );
});

test('an unconfirmed member of a database rule with mfa is denied only the databases', () => {
  const distributed = encodeDistributedPolicy(withUnconfirmedGroups(readPolicy(POLICY).policy));
  const query = { user: 'eve', groups: ['unconfirmed:read'], leaf: 'berlin', node: 'db', port: 5_432, nowMs: 0 };
  const received = decodeDistributedPolicy(distributed);
  const { allowed, rule } = evaluatePolicy(received, { ...query, isDatabase: true });
  assert.deepEqual([allowed, rule], [false, 'read.sign-on-expired']);
  assert.equal(evaluatePolicy(received, query).rule, 'nodes');
});
