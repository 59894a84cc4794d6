import assert from 'node:assert/strict';
import { test } from 'node:test';
import { ALICE_AT_WEB, buildPolicy } from '../testing/rules.ts';
import { findScopeDenial, narrowRules, summarizeDelegatedTarget } from './delegation.ts';
import { evaluateGrant } from './grant.ts';
import { KUBERNETES_NODE } from './kubernetes.ts';

test('an HTTP target is shown without SSH accounts', () => {
  const show = (node: string, port: number) =>
    summarizeDelegatedTarget({ leaf: 'berlin', node, port, privileges: ['ops'] });
  assert.equal(show('web', 80), 'web.berlin:80');
  assert.equal(summarizeDelegatedTarget({ leaf: 'berlin', node: 'web', port: 22, privileges: [] }), 'web.berlin:22');
  assert.equal(show('web', 2222), 'web.berlin:2222 as ops');
  assert.equal(show(KUBERNETES_NODE, 443), `${KUBERNETES_NODE}.berlin:443 as ops`);
});

const SCOPE = { leaf: 'berlin', node: 'web', port: 22, privileges: ['ops', 'reader'] };
const KNOWN_LOGINS = { userLogins: new Map([['alice', ['ops']]]) };

test('a delegated login gets only what both the rule and its scope name', () => {
  const reader = { databaseRoles: ['reader'] };
  const both = { databaseRoles: ['reader', 'writer'] };
  for (const [rule, scope, expected] of [
    [{ logins: ['root', 'reader'] }, {}, { logins: ['reader'] }],
    [{ logins: ['root'] }, {}, { logins: [] }],
    [{}, {}, { logins: ['ops'] }],
    [{}, { privileges: ['alice'] }, { logins: ['alice'] }],
    [{ forbidsDelegation: true }, {}, undefined],
    [{ kubernetesGroups: ['admins', 'ops'] }, {}, { kubernetesGroups: ['ops'] }],
    [{ databaseRoles: ['writer'] }, {}, undefined],
    [{ ...both, databaseSessionRole: 'writer' }, {}, reader],
    [{ ...both, databaseSessionRole: 'reader' }, {}, { ...reader, databaseSessionRole: 'reader' }],
    [{ ...both, databases: ['s*'] }, {}, { ...reader, databases: ['s*'] }],
    [{ ...both, databases: ['s*'] }, { databases: ['shop', 'hr', 's*'] }, { ...reader, databases: ['shop'] }],
    [{ ...both, databases: ['s*'] }, { databases: ['hr'] }, undefined],
  ]) {
    const rules = narrowRules(KNOWN_LOGINS, 'alice', [rule], { ...SCOPE, ...scope });
    assert.deepEqual(rules, expected ? [expected] : [], JSON.stringify([rule, scope]));
  }
});

test('a delegated login reaches only its targets, for as long as a rule that may be delegated lasts', () => {
  for (const [rules, scope, expected, logins = KNOWN_LOGINS] of [
    [[{}], {}, /^until Infinity$/],
    [[{ untilMs: 5 }, { untilMs: 7 }, { forbidsDelegation: true }], {}, /^until 7$/],
    [[{}], { port: 80 }, /reaches only web.berlin:80/],
    [[{}], { node: 'db' }, /reaches only db.berlin:22/],
    [[{}], { leaf: 'tokyo' }, /reaches only web.tokyo:22/],
    [[{}, { effect: 'deny' }], {}, /rule r1/],
    [[{ forbidsDelegation: true }], {}, /no rule that may be delegated/],
    [[{}], {}, /cannot accept delegated logins/, {}],
  ] as const) {
    const request = { ...ALICE_AT_WEB, aliases: [], delegation: { scope: [{ ...SCOPE, ...scope }] } };
    const grant = evaluateGrant(buildPolicy(rules, logins), request, 0);
    assert.match(grant.isWithdrawn ? grant.detail : `until ${grant.untilMs}`, expected);
  }
  assert.equal(findScopeDenial(undefined, SCOPE), undefined);
});
