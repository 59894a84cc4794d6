import assert from 'node:assert/strict';
import { test } from 'node:test';
import { NodeList } from './list.ts';
import { machineFingerprint } from './machine.ts';

const ID = '0123456789abcdef0123456789abcdef';

test('fingerprints differ by machine ID and host name, and do not reveal the ID', () => {
  const own = machineFingerprint(() => ID, 'web1');
  assert.equal(
    machineFingerprint(() => ID, 'web1'),
    own,
  );
  assert.notEqual(
    machineFingerprint(() => ID, 'web2'),
    own,
  );
  assert.notEqual(
    machineFingerprint(() => '', 'web1'),
    own,
  );
  assert.match(own, /^[\w-]{16}$/);
});

test('only local nodes are advertised with the machine fingerprint', () => {
  const nodes = [
    { name: 'db', ports: [{ port: 5432, address: '10.0.0.5:5432' }] },
    { name: 'web', ports: [{ port: 22, address: '127.0.0.1:22' }] },
  ];
  const offered = new NodeList(nodes, 'this').offered;
  assert.deepEqual(
    offered.map(({ name, machine }) => [name, machine]),
    [
      ['db', ''],
      ['web', 'this'],
    ],
  );
});
