import assert from 'node:assert/strict';
import { test } from 'node:test';
import { readPolicy } from '../file/read-policy.ts';
import { parseLabelSelector } from '../labels/selector.ts';
import { HostIndex } from '../rules/hosts.ts';
import { listAccess } from './list-access.ts';
import { listUncertainRules } from './uncertain-rules.ts';

const period = { fromMs: 0, untilMs: 1 };
const PROD = { labels: parseLabelSelector(['env=prod']) };
const { policy } = readPolicy(`rules:
  - { name: production, allow: [alice], labels: { env: prod } }
  - { name: lan, allow: [bob, guest], sites: [berlin], networks: [10.9.0.0/24] }
  - { name: real-port, allow: [carol], sites: [berlin], networks: ["10.9.0.5:2222"] }
  - { name: other-lan, allow: [dave], sites: [berlin], networks: [10.8.0.0/24] }
  - { name: names, allow: [erin], sites: [berlin], networks: ['*.corp.example'] }
  - { name: alias, allow: [frank], sites: [berlin], nodes: [sql, container] }
  - { name: guests, deny: [guest], labels: { env: prod } }`);
const host = (node, hostPort, dnsName = '') => ({
  node,
  dnsName,
  addresses: ['10-9-0-5'],
  isLocal: false,
  ports: [22],
  hostPorts: [hostPort],
});
const HOSTS = [host('db', 2_222, 'db.corp.example'), host('sql', 2_222), host('container', 2_200)];

function run(list, filter, site = {}) {
  const names = ['alice', 'bob', 'carol', 'dave', 'erin', 'frank', 'guest'];
  const users = names.map((name) => ({ period, name, kind: 'person', groups: [], logins: [], needsMfaToLogIn: false }));
  const berlin = {
    ...{ period, leaf: 'berlin', hasAllNodes: true, gateways: [['db', 'sql', 'container']] },
    labels: { leaf: 'berlin', labels: {}, nodes: new Map([['db', { env: 'prod' }]]) },
    nodes: HOSTS.map(({ node }) => ({ name: node, isCluster: false })),
    hosts: new HostIndex([{ hosts: HOSTS, machineAddresses: [] }]),
    ...site,
  };
  const steps = list({ period, policy, approved: [], users, sites: [berlin] }, filter);
  for (;;) {
    const { done, value } = steps.next();
    if (done) return value;
  }
}

const report = (filter, site) =>
  run(listAccess, filter, site)
    .flatMap(({ users, targets }) =>
      users.slice().flatMap(({ name }) => targets.map((target) => `${name} ${target.host}`)),
    )
    .sort();

test('the report of a node has everyone who reaches it by an address, a DNS name or another node', () => {
  const expected = ['alice db', 'bob 10-9-0-5', 'carol 10-9-0-5', 'erin db.corp.example', 'frank sql'];
  for (const filter of [PROD, { leaf: 'berlin', node: 'db' }, { leaf: 'berlin', node: 'db', port: 22 }])
    assert.deepEqual(report(filter), expected);
});

test('the report of an address has the users of its nodes', () => {
  const expected = ['alice db', 'bob 10-9-0-5', 'carol 10-9-0-5', 'frank container', 'frank sql'];
  assert.deepEqual(report({ leaf: 'berlin', node: '10-9-0-5' }), expected);
});

test("a node's deny rule hides nobody if an agent that does not list the node offers networks", () => {
  assert.ok(report(PROD, { gateways: [['db'], []] }).includes('guest 10-9-0-5'));
});

test('the rules that may allow a node under an unknown name are named', () => {
  assert.deepEqual(run(listUncertainRules, PROD), ['names']);
  assert.deepEqual(run(listUncertainRules, PROD, { hosts: undefined }), ['lan', 'real-port', 'other-lan', 'names']);
  assert.deepEqual(run(listUncertainRules, PROD, { hosts: undefined, gateways: [] }), []);
  assert.deepEqual(run(listUncertainRules, { leaf: 'berlin' }), []);
});
