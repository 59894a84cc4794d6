import assert from 'node:assert/strict';
import { test } from 'node:test';
import { encodeDistributedPolicy, readPolicy } from '@xylem/policy';
import { DialAuthorizer } from '@xylem/proxy/auth/authorizer';
import { withRequestableNodes } from './requestable-nodes.ts';

const REQUESTABLE = 'requestable: { approvers: [carol], maxDuration: 1h }';
const { policy } = readPolicy(`rules:
  - { name: always, allow: [alice], sites: [berlin], nodes: ['web:80'] }
  - { name: on-call, allow: [alice], sites: [berlin], nodes: [web, vault], ${REQUESTABLE} }
  - { name: databases, allow: [bob], sites: [berlin], nodes: [db], ${REQUESTABLE} }
  - { name: frozen, deny: [everyone], sites: [berlin], nodes: [vault] }
`);

test('A189: lists only the ports that the user could reach after an approval', () => {
  const authorizer = new DialAuthorizer((problem) => assert.fail(problem));
  const texts = { rules: encodeDistributedPolicy(policy) };
  authorizer.update({ ...texts, revision: 1n, policyVersion: 1n, groups: [], published: [] });
  const nodes = ['web', 'vault', 'db'].map((name) => ({ name, ports: [22, 80] }));
  const empty = { leaves: [], absent: [], rootProxies: [] };
  const list = (user: string) =>
    withRequestableNodes(
      empty,
      { ...empty, leaves: [{ leaf: 'berlin', nodes }] },
      user,
      authorizer,
    ).requestable.nodes.map(({ name, ports, rules }) => `${name}:${ports.join()} ${rules.join()}`);
  assert.deepEqual(['alice', 'bob', 'eve'].map(list), [['web:22 on-call'], ['db:22,80 databases'], []]);
});

test('says which ports are temporary, and lists an extension in place of its request', () => {
  const [first, extended] = [Date.now() + 3_600_000, Date.now() + 7_200_000];
  const until = (ms: number): string => `sites: [berlin], until: '${new Date(ms).toISOString()}'`;
  const { rules } = readPolicy(`rules:
  - { name: always, allow: [alice], sites: [berlin], nodes: ['web:80'] }
  - { name: visit, allow: [alice], nodes: [db], ${until(first)} }
  - { name: approved-0123456789, allow: [alice], nodes: [web], ${until(first)} }
  - { name: approved-abcdefabcd, allow: [alice], nodes: [web], ${until(extended)} }
`).policy;
  const approved = rules.map((rule) => ({ ...rule, name: rule.name.replace('approved-', 'request-') }));
  const authorizer = new DialAuthorizer((problem) => assert.fail(problem));
  const texts = { rules: encodeDistributedPolicy({ ...policy, rules: approved }) };
  const approvedRequests = [
    { id: 'abcdefabcd', originalId: '0123456789', rule: 'on-call', reason: '', approvedBy: '' },
  ];
  authorizer.update({ ...texts, revision: 1n, policyVersion: 1n, groups: [], published: [], approvedRequests });
  const nodes = ['web', 'db'].map((name) => ({ name, ports: [22, 80] }));
  const listed = { leaves: [{ leaf: 'berlin', nodes }], absent: [], rootProxies: [] };
  const { requestable } = withRequestableNodes(listed, listed, 'alice', authorizer);
  assert.deepEqual(requestable.approved, [{ request: 'abcdefabcd', untilMs: BigInt(extended) }]);
  assert.deepEqual(requestable.expiring, [
    { leaf: 'berlin', node: 'web', ports: [22], untilMs: BigInt(extended) },
    { leaf: 'berlin', node: 'db', ports: [22, 80], untilMs: BigInt(first) },
  ]);
});

test('says when an account or a network ends, unless another rule continues it', () => {
  const until = "allow: [alice], sites: [berlin], until: '2130-01-31T10:00:00Z'";
  const { policy: expiring } = readPolicy(`rules:
  - { name: always, allow: [alice], sites: [berlin], nodes: [web], networks: [10.1.0.0/24], logins: [deploy] }
  - { name: visit, nodes: [web, db], networks: [10.0.0.0/8], logins: [deploy, root], ${until} }
`);
  const authorizer = new DialAuthorizer((problem) => assert.fail(problem));
  const texts = { rules: encodeDistributedPolicy(expiring) };
  authorizer.update({ ...texts, revision: 1n, policyVersion: 1n, groups: [], published: [] });
  const nodes = ['web', 'db'].map((name) => ({ name, ports: [22] }));
  const networks = { entries: ['10.1.0.0/24', '10.2.0.0/24'].map((pattern) => ({ pattern, ports: ['22'] })) };
  const listed = { leaves: [{ leaf: 'berlin', nodes, networks }], absent: [], rootProxies: [] };
  const end = { leaf: 'berlin', untilMs: BigInt(Date.parse('2130-01-31T10:00:00Z')) };
  const { requestable } = withRequestableNodes(listed, listed, 'alice', authorizer);
  assert.deepEqual(requestable.expiringPrivileges, [{ ...end, node: 'web', privilege: 'root' }]);
  assert.deepEqual(requestable.expiringNetworks, [{ ...end, pattern: '10.2.0.0/24' }]);
  const delegated = withRequestableNodes(listed, undefined, 'alice', authorizer).requestable;
  assert.deepEqual([delegated.expiring, delegated.expiringPrivileges], [[{ ...end, node: 'db', ports: [22] }], []]);
});

test('counts the requests that wait for an approver, except their own', () => {
  const authorizer = new DialAuthorizer((problem) => assert.fail(problem));
  const texts = { rules: encodeDistributedPolicy(policy) };
  const pendingRequests = ['alice', 'carol'].map((user) => ({ user, rules: ['on-call'] }));
  authorizer.update({ ...texts, revision: 1n, policyVersion: 1n, groups: [], published: [], pendingRequests });
  assert.equal(authorizer.overview.countWaitingRequests('carol'), 1);
  assert.equal(authorizer.overview.countWaitingRequests('bob'), undefined);
});

test('lists only the apps that the user could open after an approval', () => {
  const { policy: withApp } = readPolicy(`apps: { git.test: 'web.berlin:80' }
rules:
  - { name: ask, allow: [alice, bob, eve], apps: [git.test], ${REQUESTABLE} }
  - { name: a-port, allow: [alice, dan], sites: [berlin], nodes: [web], ${REQUESTABLE} }
  - { name: always, allow: [bob], apps: [git.test] }
  - { name: never, deny: [eve], sites: [berlin], nodes: [web] }
`);
  const authorizer = new DialAuthorizer((problem) => assert.fail(problem));
  const texts = { rules: encodeDistributedPolicy(withApp) };
  authorizer.update({ ...texts, revision: 1n, policyVersion: 1n, groups: [], published: [] });
  const list = (user: string, leaf = 'berlin', isDelegated = false) => {
    const listed = { leaves: [{ leaf, nodes: [] }], absent: [], rootProxies: [] };
    return withRequestableNodes(listed, isDelegated ? undefined : listed, user, authorizer).requestable.apps;
  };
  assert.deepEqual(list('alice'), [{ host: 'git.test', rule: 'ask', maxDurationMs: 3_600_000n }]);
  for (const args of [['bob'], ['eve'], ['dan'], ['frank'], ['alice', 'oslo'], ['alice', 'berlin', true]])
    assert.deepEqual(list(...args), [], args.join());
});
