import assert from 'node:assert/strict';
import { test } from 'node:test';
import { EMPTY_FORM, listNodes, listPlaces, listPorts, toGrant } from './grant-form.ts';

const SITES = [
  {
    name: 'berlin',
    labels: ['env=prod'],
    nodes: [
      { name: 'web', ports: [80, 2222] },
      { name: 'pg', ports: [5432], databaseProtocol: 'postgres' },
    ],
  },
  {
    name: 'tokyo',
    labels: [],
    nodes: [
      { name: 'nas', ports: [22], labels: ['role=nas'] },
      { name: '10.0.0.0/8', ports: [], networkPorts: ['22'] },
    ],
  },
];
const values = (options) => options.map(([value]) => value).join(' ');

test('offers sites, then labels', () => assert.equal(values(listPlaces(SITES)), 'berlin tokyo env=prod role=nas *'));

for (const [place, node, nodes, ports] of [
  ['berlin', 'web', 'web *', '80 2222 *'],
  ['env=prod', '*', 'web *', '22 80 2222 *'],
  ['role=nas', 'nas', 'nas *', '22 *'],
  ['*', '', 'web nas *', '22 *'],
])
  test(`offers ${nodes} and ${ports} for ${node} at ${place}`, () => {
    const form = { ...EMPTY_FORM, place, node };
    assert.deepEqual([values(listNodes(SITES, form)), values(listPorts(SITES, form))], [nodes, ports]);
  });

test('asks for what was chosen, until the end of the local day', () => {
  const grant = toGrant({ ...EMPTY_FORM, place: 'env=prod', node: '*', logins: 'a, b', lastDay: '2030-01-31' });
  assert.deepEqual([grant.sites, grant.labels, grant.nodes, grant.logins], [[], ['env=prod'], ['*:22'], ['a', 'b']]);
  assert.equal(Date.parse(grant.until), new Date(2030, 0, 31, 23, 59, 59).getTime());
  const { sites, nodes, until } = toGrant({ ...EMPTY_FORM, place: 'berlin', node: 'web', port: '*' });
  assert.deepEqual([sites, nodes, until], [['berlin'], ['web'], '']);
  assert.throws(() => toGrant({ ...EMPTY_FORM, lastDay: '20300-01-31' }), /a year of four digits/);
});
