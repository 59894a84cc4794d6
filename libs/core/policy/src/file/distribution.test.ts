import assert from 'node:assert/strict';
import { test } from 'node:test';
import { CAPABILITIES } from '../rules/capabilities.ts';
import { evaluatePolicy } from '../rules/decide.ts';
import { permitsConnection } from '../rules/explain.ts';
import { decodeDistributedPolicy, encodeDistributedPolicy } from './distribution.ts';
import { readPolicy } from './read-policy.ts';

const read = readPolicy(`
admins: [alice]
groups: { 'R&D': ["o'neil", bob] }
apps: { wiki.example: 'wiki.berlin:3000' }
rules:
  - { name: all, allow: [everyone], leaves: ['*'], nodes: ['*'], publish: [8080] }
  - { name: root, allow: [bob], leaves: [berlin], nodes: ['db:22'], logins: [root], mfa: 10m, until: 2099-01-01T00:00:00Z }
  - { name: ask, allow: ['group:R&D'], labels: { env: prod }, requestable: { approvers: [alice], maxDuration: 1h } }
  - { name: private, seal: [bob], leaves: [berlin], nodes: [vault] }
  - { name: lab, allow: [bob], leaves: [berlin], networks: ['10.1.0.0/16:22', '[fd00::5]', '*.lab'] }
  - { name: no-dmz, deny: [bob], leaves: [oslo], networks: [10.2.0.0/16] }
  - { name: watched, record: [bob], leaves: [paris], nodes: [web] }
  - { name: kubectl, allow: [bob], leaves: [berlin], kubernetesGroups: [view] }
`);
assert.ok(read.ok);
const { policy } = read;
const text = encodeDistributedPolicy(policy);

test('every key of a rule survives distribution', () => {
  const decoded = decodeDistributedPolicy(text);
  assert.ok(decoded);
  assert.deepEqual(decoded, policy);
  const requires = JSON.parse(text).rules.map((rule) => rule.requires?.join() ?? '');
  assert.deepEqual(requires, [
    '',
    'until,mfa',
    'requestable,labels',
    'seal',
    'networks',
    'networks',
    '',
    'kubernetes-groups',
  ]);
});

test('a reader that lacks a capability allows nothing that the full policy refuses', () => {
  for (const lacking of CAPABILITIES) {
    const reduced = decodeDistributedPolicy(
      text,
      CAPABILITIES.filter((name) => name !== lacking),
    );
    assert.ok(reduced);
    for (const leaf of ['berlin', 'oslo', 'paris']) {
      for (const node of ['db', 'vault', 'web', '10-1-0-5', '10-2-0-5']) {
        const query = { user: 'bob', groups: [], leaf, node, port: 22, nowMs: 0 };
        const [full, partial] = [evaluatePolicy(policy, query), evaluatePolicy(reduced, query)];
        if (!permitsConnection(partial, false)) continue;
        assert.ok(permitsConnection(full, false), `${lacking} ${node}.${leaf}`);
        assert.deepEqual(partial.mfa, full.mfa);
      }
    }
  }
});

test('a rule of a later release is denied or ignored as it says, and the other rules still apply', () => {
  const later = { subjects: ['user:bob'], leaves: ['berlin'], requires: ['device-trust'], devices: ['managed'] };
  const plain = JSON.parse(text);
  plain.rules.push({ ...later, name: 'a', effect: 'attest', nodes: ['web'], otherwise: 'deny' });
  plain.rules.push({ ...later, name: 'b', effect: 'allow', networks: ['10.3.0.0/16'], otherwise: 'ignore' });
  const decoded = decodeDistributedPolicy(JSON.stringify(plain));
  assert.ok(decoded);
  const allows = (node: string) =>
    evaluatePolicy(decoded, { user: 'bob', groups: [], leaf: 'berlin', node, port: 80, nowMs: 0 }).allowed;
  assert.deepEqual(['web', '10-3-0-1', 'wiki'].map(allows), [false, false, true]);
  plain.rules.push({ ...later, name: 'c', effect: 'allow', nodes: ['web'], requires: [] });
  assert.equal(decodeDistributedPolicy(JSON.stringify(plain)), undefined, 'an unknown key must be announced');
});
