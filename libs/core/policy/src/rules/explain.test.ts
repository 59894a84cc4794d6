import assert from 'node:assert/strict';
import { test } from 'node:test';
import { udpPort } from '@xylem/base';
import { ALICE_AT_WEB, buildPolicy, ON_REQUEST, onTarget } from '../testing/rules.ts';
import { evaluatePolicy } from './decide.ts';
import { formatDenial } from './explain.ts';

const RECORD = { effect: 'record', ...onTarget('*', 22, 443, udpPort(53)) };
const READER = { databaseRoles: ['reader'] };
const DATABASE = { isDatabase: true };
const PROD = { labels: [{ key: 'env', values: ['prod'] }] };
const BOB = { subjects: [{ kind: 'user', user: 'bob' }] };
const app = (port: number) => ({ targets: [], apps: [{ host: 'wiki.example', leaf: 'berlin', node: 'web', port }] });
/** Returns the same rule under several names, of which the first in order is listed in the middle. */
const thrice = (rule: object) => ['b', 'a', 'c'].map((name) => ({ ...rule, name }));

function checkReasons(rows) {
  for (const [rules, query, reason] of rows)
    assert.match(evaluatePolicy(buildPolicy(rules), { ...ALICE_AT_WEB, ...query }).reason, reason);
}

test('an allowed dial is explained with the most specific subject, and with what is recorded', () => {
  const subjects = [{ kind: 'everyone' }, ...['b', 'a', 'c'].map((group) => ({ kind: 'group', group }))];
  const cluster = { node: 'xylem-kubernetes', port: 443 };
  checkReasons([
    [[{ subjects }], { groups: ['a', 'b', 'c'] }, /^rule r0 allows group:a to reach web.berlin:22$/],
    [[READER, RECORD], DATABASE, /rule r1 records statements/],
    [[onTarget(cluster.node), RECORD], cluster, /rule r1 records kubectl exec and attach/],
    [[{}, RECORD], { port: udpPort(53) }, /take this port out of the rule$/],
    [[{ effect: 'deny' }], {}, /^rule r0 denies user:alice access to web.berlin:22$/],
  ]);
});

test('a denial names the rule that expired last, or that lacks only labels or database roles', () => {
  checkReasons([
    [[{ untilMs: 1 }, { untilMs: 3 }, { untilMs: 2 }], { nowMs: 3 }, /^rule r1 has expired/],
    [thrice({ untilMs: 1 }), { nowMs: 1 }, /^rule a has expired/],
    [thrice(PROD), {}, /^rule a applies to user:alice only on nodes with env=prod, but web.berlin has no trusted/],
    [[{ ...PROD, untilMs: 1 }], { nowMs: 1 }, /^no rule allows alice /],
    [[{ ...PROD, ...BOB }], {}, /^no rule allows alice /],
    [thrice({}), DATABASE, /is a database, so access requires a rule with databaseRoles, and rule a has none$/],
    [[{ untilMs: 1 }], { ...DATABASE, nowMs: 1 }, /^no rule allows alice /],
    [[READER], {}, /^rule r0 has databaseRoles .* no agent offers web.berlin as a database$/],
    [[RECORD], {}, /^the policy has no allow rules/],
  ]);
});

test('any other denial names the closest allow rule for that kind of node, and how it differs', () => {
  checkReasons([
    [[BOB, onTarget('web', 80), onTarget('db')], {}, /^rule r1 .* but only port 80 of web, not port 22$/],
    [thrice(onTarget('web', { from: 80, to: 89 })), {}, /^rule a .* only ports 80-89 of web/],
    [[READER, onTarget('web', 1, 2, 3, 4)], {}, /^rule r1 .* only ports 1, 2, 3, 4 of web/],
    [[{ ...READER, ...onTarget('db') }, onTarget('www')], DATABASE, /^rule r0 .* but only db, not web$/],
    [[{ ...READER, ...onTarget('db') }], {}, /^no rule allows alice /],
    [[BOB], { groups: ['b', 'a'] }, /only to user:bob, not to alice \(a, b\)$/],
    [[{}], { node: '10-1-0-5' }, /only the nodes web, not 10-1-0-5; .* list it under "networks"/],
    [[{}], { node: '10-1-0-5', isListedNode: true }, /only web, not 10-1-0-5$/],
    [[{ targets: [{ node: 'web' }, { node: '*.corp' }] }], { node: '10-1-0-5' }, /not 10-1-0-5$/],
    [[app(22)], {}, /only the app wiki.example, not web.berlin:22$/],
    [[app(80)], {}, /^no rule allows alice /],
    [[{ ...app(22), effect: 'deny' }], {}, /^the policy has no allow rules/],
  ]);
});

test('a user who is refused is told what the rules require, and of which target', () => {
  const seal = { effect: 'seal' };
  for (const [rules, changes, message] of [
    [[READER], DATABASE, /^sealed lane required: web.berlin is a database/],
    [[READER, RECORD], DATABASE, /requires recording .* this connection is not recorded; connect again$/],
    [[READER, RECORD, seal], DATABASE, /rule r2 requires end-to-end encryption; ask an administrator/],
    [[{}, RECORD, seal], {}, /only xylem ssh and kubectl can do both/],
    [[{}, RECORD], { app: 'wiki.example' }, /^sessions on web.berlin:22 are recorded/],
    [[ON_REQUEST], { app: 'wiki.example' }, /^web.berlin:22 requires approval/],
    [[{ ...app(22), ...ON_REQUEST }], { app: 'wiki.example' }, /^wiki.example requires approval/],
  ] as const) {
    const query = { ...ALICE_AT_WEB, ...changes };
    assert.match(formatDenial(evaluatePolicy(buildPolicy(rules), query), query), message);
  }
});

test('a user learns if a denial is due only to unconfirmed groups', () => {
  const subjects = ['contractors', 'unconfirmed:@all'].map((group) => ({ kind: 'group', group }));
  const policy = buildPolicy([{}, { effect: 'deny', subjects }]);
  for (const [groups, message] of [
    [['unconfirmed:@all'], /had no groups claim; sign on again/],
    [['unconfirmed:@all', 'contractors'], /an administrator can change the rule$/],
  ]) {
    const query = { ...ALICE_AT_WEB, groups };
    assert.match(formatDenial(evaluatePolicy(policy, query), query), message);
  }
});
