import assert from 'node:assert/strict';
import { test } from 'node:test';
import { readPolicy } from '../file/read-policy.ts';
import { needsTicket } from './certificates.ts';
import { HostIndex } from './hosts.ts';

const at = (node: string, address: string, hostPort = 22) => ({
  ...{ node, dnsName: '', addresses: [address], isLocal: address.startsWith('127') },
  ...{ ports: [22], hostPorts: [hostPort] },
});
const REPORTS = [
  {
    hosts: [at('web', '10-9-0-5'), at('www', '10-9-0-5'), at('git', '10-9-0-5', 2222), at('db', '10-8-0-6')],
    machineAddresses: [],
  },
  { hosts: [at('one', '127-0-0-1')], machineAddresses: ['127-0-0-1', '10-7-0-1', '172-17-0-1'] },
  { hosts: [at('two', '127-0-0-1')], machineAddresses: ['127-0-0-1', '10-7-0-2', '172-17-0-1'] },
];
const NODES = ['web', 'www', 'git', 'db', 'one', 'two', 'unreported'];
const HOSTS = ['10-9-0-5', '10-8-0-6', 'web.corp'];

/** Returns the names for which alice, who may log in everywhere, gets only a ticket. `web` has `env=prod`. */
function listTickets(rule: string, hasOnlyOlderAgents = false, admin = 'alice'): string {
  const read = readPolicy(`admins: [${admin}]
rules:
  - { name: ssh, allow: [alice], sites: [berlin], nodes: ['*'], networks: [10.0.0.0/8, '*.corp'], logins: [root] }
  - { name: restriction, sites: [berlin], ${rule} }`);
  assert.ok(read.ok);
  const siteLabels = new Map([['berlin', { labels: {}, nodes: new Map([['web', { env: 'prod' }]]) }]]);
  const site = { hosts: new HostIndex(hasOnlyOlderAgents ? [] : REPORTS), nodes: NODES, hasOnlyOlderAgents };
  const query = { user: 'alice', groups: [], leaf: 'berlin', port: 22, nowMs: 0 };
  const policy = { ...read.policy, siteLabels };
  return [...NODES, ...HOSTS]
    .filter((node) => needsTicket(policy, { ...query, node, isListedNode: NODES.includes(node) }, undefined, site))
    .join(' ');
}

test('under a record rule for a subnet, no reported address earns a node a certificate', () => {
  const rule = 'record: [everyone], networks: [10.9.0.0/24], channels: [command]';
  assert.equal(listTickets(rule), `${NODES.join(' ')} 10-9-0-5 web.corp`);
  assert.equal(listTickets('record: [bob], networks: [10.9.0.0/24]'), '');
  assert.equal(listTickets(rule, true), `${NODES.join(' ')} 10-9-0-5`);
  assert.equal(listTickets('record: [everyone], nodes: [web]', true), 'web');
  assert.equal(listTickets('record: [everyone], nodes: [web]', true, 'bob'), [...NODES, ...HOSTS].join(' '));
});

test("a record rule for a node or its label covers the server's other nodes, and may cover any host", () => {
  for (const selector of ['nodes: [web]', 'labels: { env: prod }'])
    assert.equal(listTickets(`record: [everyone], ${selector}`), `web www unreported ${HOSTS.join(' ')}`);
  assert.equal(listTickets('record: [everyone], nodes: [one]'), `one unreported ${HOSTS.join(' ')}`);
  assert.equal(listTickets('record: [everyone], nodes: [unreported]'), [...NODES, ...HOSTS].join(' '));
});

test('a deny rule covers the names of its host, and those whose address is unknown', () => {
  assert.equal(listTickets('deny: [alice], networks: [10.9.0.0/24]'), 'web www git unreported 10-9-0-5 web.corp');
  assert.equal(listTickets('deny: [alice], labels: { env: prod }'), 'web 10-9-0-5 web.corp');
  assert.equal(listTickets("deny: [alice], nodes: ['web:5432']"), '');
});
