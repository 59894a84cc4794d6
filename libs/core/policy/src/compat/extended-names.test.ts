import assert from 'node:assert/strict';
import { test } from 'node:test';
import { decodeDistributedPolicy, encodeDistributedPolicy } from '../file/distribution.ts';
import { applyTextEdits, withoutExtendedNameRules } from './portable-text.ts';
import { readNewPolicy } from '../file/read-policy.ts';
import { decodeSiteLabels } from '../labels/site-labels.ts';
import { CAPABILITIES, EXTENDED_NAMES } from '../rules/capabilities.ts';
import { evaluatePolicy } from '../rules/decide.ts';
import { selectBasicLabels, usesExtendedNames, withoutExtendedNames } from './extended-names.ts';
import type { Policy } from '../rules/types.ts';

const TEXT = `apps: { app.example.com: 'web.berlin.:80' }
rules:
  - { name: corp, allow: [alice, bob, carol], sites: ['*'], networks: ['*.corp'] }
  - name: shop
    deny: [bob]
    sites: ['*']
    networks: [SHOP_db_1.corp.]
  - { name: edge, deny: [carol], labels: { k8s.io/edge: '' }, nodes: ['*'] }
  - { name: owner, allow: [dave], labels: { Owner: '*@example.com' }, networks: ['*.corp'] }
`;
const labels = ['env=prod', 'k8s.io/edge=', 'owner=a@example.com'];
const siteLabels = new Map([['berlin', decodeSiteLabels({ leaf: 'berlin', labels, nodes: [] })]]);

function read(text: string): Policy {
  const result = readNewPolicy(text);
  assert.ok(result.ok, JSON.stringify(result));
  return result.policy;
}

function listAllowed(policy: Policy | undefined, node: string): readonly string[] {
  assert.ok(policy);
  return ['alice', 'bob', 'carol', 'dave'].filter(
    (user) => evaluatePolicy({ ...policy, siteLabels }, { user, groups: [], leaf: 'berlin', node, port: 80 }).allowed,
  );
}

test('rules select by extended labels and DNS names', () => {
  const policy = decodeDistributedPolicy(encodeDistributedPolicy(read(TEXT)));
  assert.deepEqual(listAllowed(policy, 'shop_db_1.corp'), ['alice', 'dave']);
  assert.deepEqual(listAllowed(policy, 'wiki.corp'), ['alice', 'bob', 'dave']);
});

test('every form for older readers keeps the other rules and allows nothing more', () => {
  const older = CAPABILITIES.filter((name) => name !== EXTENDED_NAMES);
  const { yaml, undo } = withoutExtendedNameRules(TEXT);
  assert.equal(applyTextEdits(yaml, undo), TEXT);
  assert.match(yaml, /web\.berlin:80/);
  const distributed = decodeDistributedPolicy(encodeDistributedPolicy(read(TEXT)), older);
  for (const policy of [distributed, withoutExtendedNames(read(TEXT)), read(yaml)]) {
    assert.equal(policy?.rules.some(usesExtendedNames), false);
    assert.deepEqual(listAllowed(policy, 'wiki.corp'), ['alice']);
  }
});

test('an older root proxy gets the labels that it can read, unless it would then miss a restriction', () => {
  const select = (effect: string, owner: string) =>
    selectBasicLabels(
      siteLabels,
      read(`rules: [{ name: r, ${effect}: [bob], labels: { owner: '${owner}' }, nodes: [web] }]`).rules,
    );
  assert.deepEqual(select('deny', 'b*')?.get('berlin')?.labels, { env: 'prod' });
  assert.deepEqual(select('allow', 'a*')?.get('berlin')?.labels, { env: 'prod' });
  assert.equal(select('deny', 'a*'), undefined);
});
