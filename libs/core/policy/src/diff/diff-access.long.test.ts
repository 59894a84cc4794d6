import assert from 'node:assert/strict';
import { test } from 'node:test';
import { readPolicy } from '../file/read-policy.ts';
import { evaluatePolicy } from '../rules/decide.ts';
import type { Policy } from '../rules/types.ts';
import { diffPolicyAccess } from './diff-access.ts';

const USERS = new Map([
  ['alice', ['ops']],
  ['bob', ['ops']],
  ['carol', []],
]);

function parse(text: string): Policy {
  const outcome = readPolicy(text);
  assert.ok(outcome.ok, JSON.stringify(outcome));
  return outcome.policy;
}

function rules(...bodies: readonly string[]): string {
  return `rules: [${bodies.map((body, index) => `{ name: r${index}, ${body} }`).join(', ')}]\n`;
}

function diff(before: string, after: string): readonly string[] {
  return diffPolicyAccess([parse(before), parse(after)], USERS, Date.now()).changes.map(
    ({ subject, users, kind, access, conditions }) =>
      `${subject}${users.length > 0 ? ` (${users.join()})` : ''} ${kind} ${access}${conditions && `: ${conditions}`}`,
  );
}

const ALL = "allow: [everyone], leaves: ['*'], nodes: ['*']";
const WEB = "allow: [carol], leaves: [oslo], nodes: ['web:22']";

test('renaming, reordering and splitting rules changes nothing', () => {
  const port = (ports: string): string => `allow: [bob], leaves: [oslo], nodes: ['db:${ports}']`;
  assert.deepEqual(diff(rules(WEB, port('1-9')), rules(port('1-4'), port('5-9'), WEB)), []);
});

test('lists only the members of a group whose access changes', () => {
  const db = (who: string): string => `allow: [${who}], leaves: [oslo], nodes: ['db:5432']`;
  assert.deepEqual(diff(rules(db('alice')), rules(db('group:ops'))), ['group:ops (bob) gains db.oslo port 5432']);
});

test('follows changes of group membership and of administrators', () => {
  const policy = (member: string, admins: string): string =>
    `groups: { dba: [${member}] }\nadmins: [${admins}]\n${rules("allow: [group:dba], leaves: [oslo], nodes: ['db:1']")}`;
  assert.deepEqual(diff(policy('alice', 'group:dba'), policy('carol', 'group:dba')), [
    'user:alice loses administrator rights',
    'user:carol gains administrator rights',
    'user:carol gains db.oslo port 1',
    'user:alice loses db.oslo port 1',
  ]);
  assert.deepEqual(diff(policy('alice', 'alice'), policy('alice', 'group:ops')), [
    'group:ops (bob) gains administrator rights',
  ]);
});

test('deny rules appear as exceptions, and only where something was allowed', () => {
  const deny = "deny: [everyone], leaves: ['*'], nodes: [vault, 'db:5432']";
  assert.deepEqual(diff(rules(deny), rules(deny, ALL)), [
    'everyone (alice,bob,carol) gains *.* (except db.*, vault.*) all ports as {user}',
    'everyone (alice,bob,carol) gains db.* all ports except 5432 as {user}',
  ]);
  const allow = "allow: [carol], leaves: [oslo], nodes: ['db-*:53/udp']";
  assert.deepEqual(diff(rules(allow), rules(allow, "deny: [everyone], leaves: ['*'], nodes: ['*prod']")), [
    'user:carol loses db-*prod.oslo port 53/udp',
  ]);
});

test('distinguishes a login from the connection', () => {
  assert.deepEqual(diff(rules(WEB), rules(`${WEB}, logins: [root]`)), [
    'user:carol gains SSH login root on web.oslo port 22',
    'user:carol loses SSH login {user} on web.oslo port 22',
  ]);
});

test('reports changed conditions', () => {
  const target = 'web.oslo port 22 as {user}';
  const requestable = `${WEB}, requestable: { approvers: [group:ops], maxDuration: 4h }`;
  const until = 'until: 2999-01-01T00:00:00Z';
  assert.deepEqual(diff(rules(), rules(requestable)), [
    `user:carol gains ${target}: on request for up to 4h, approved by group:ops`,
  ]);
  assert.deepEqual(diff(rules(WEB), rules(WEB, requestable)), []);
  assert.deepEqual(diff(rules(WEB), rules(`${WEB}, ${until}`)), [
    `user:carol changes ${target}: until 2999-01-01T00:00:00Z`,
  ]);
  assert.deepEqual(diff(rules(WEB), rules(`${WEB}, until: 2001-01-01T00:00:00Z`)), [`user:carol loses ${target}`]);
  assert.deepEqual(diff(rules(WEB), rules(WEB, `${WEB.replace('allow', 'deny')}, ${until}`)), [
    `user:carol loses ${target}: denied until 2999-01-01T00:00:00Z`,
  ]);
  assert.deepEqual(diff(rules(WEB), rules(WEB, WEB.replace('allow', 'record'))), [
    `user:carol changes ${target}: recorded (allowed channels: terminal)`,
  ]);
});

test('reports the removal of a seal rule', () => {
  assert.deepEqual(diff(rules(ALL, WEB.replace('allow', 'seal')), rules(ALL)), [
    'user:carol changes web.oslo port 22 as {user}: no longer requires end-to-end encryption',
  ]);
});

test('reports second factor requirements, which other allow rules do not lift', () => {
  assert.deepEqual(diff(rules(ALL), rules(ALL, `${WEB}, mfa: 10m`)), [
    'user:carol changes web.oslo port 22 as {user}: requires a second factor within the last 10m',
  ]);
  assert.deepEqual(diff(rules(), `requireMfa: [group:ops]\n${rules()}`), [
    'group:ops (alice,bob) changes logging in: a second factor is now required',
  ]);
});

test('names only the conditions that change, and lists the most dangerous change first', () => {
  const on = (node, more = '') => `${WEB.replace('web', node)}${more}`;
  const recorded = on('d').replace('allow', 'record');
  const before = rules(on('a', ', publish: [20000]'), on('d', ', mfa: 1h'), recorded);
  assert.deepEqual(diff(before, rules(on('b'), on('c', ', logins: [root]'), on('d', ', mfa: 1h'))), [
    'user:carol changes d.oslo port 22 as {user}: no longer recorded',
    'user:carol gains c.oslo port 22 as root',
    'user:carol gains b.oslo port 22 as {user}',
    'user:carol loses a.oslo port 22 as {user}',
  ]);
});

test('harmless changes do not crowd out a dangerous one', () => {
  const many = Array.from({ length: 600 }, (_, index) => `allow: [a${index}], leaves: [oslo], nodes: [db]`);
  assert.equal(diff(rules(...many), rules(`${WEB}, logins: [root]`))[0], 'user:carol gains web.oslo port 22 as root');
});

test('does not say that a removed user needs no second factor', () => {
  const policy = parse(`requireMfa: [everyone]\n${rules()}`);
  assert.deepEqual(diffPolicyAccess([policy, policy], USERS, 0, new Map()).changes, []);
});

test('never misses a change that the policy evaluator sees', () => {
  let seed = 1;
  const pick = (...choices: readonly string[]): string =>
    choices[(seed = (seed * 48_271) % 2_147_483_647) % choices.length] ?? '';
  const rule = (): string =>
    `${pick('allow', 'allow', 'deny')}: [${pick('everyone', 'group:ops', 'alice')}], leaves: ['${pick('*', 'a*', '*b', 'ab')}'], nodes: ['${pick('*', 'a*', '*b', 'b')}${pick('', ':1', ':1-2')}']`;
  const names = ['b', 'ab', 'acb', 'ac', 'cb', 'c'];
  const dials = names.flatMap((leaf) => names.flatMap((node) => [1, 2, 3].map((port) => ({ leaf, node, port }))));
  for (let round = 0; round < 200; round += 1) {
    const shared = [rule(), rule()];
    const texts = [rules(...shared, rule()), rules(...shared, rule())] as const;
    const policies = [parse(texts[0]), parse(texts[1])] as const;
    const { changes } = diffPolicyAccess(policies, USERS, 0);
    const expected = dials.flatMap((dial) => {
      const [before, after] = policies.map(
        (each) => evaluatePolicy(each, { ...dial, user: 'alice', groups: ['ops'] }).allowed,
      );
      return before === after ? [] : [after === true ? 'gains' : 'loses'];
    });
    const found = changes.filter(({ subject, users }) => subject === 'user:alice' || users.includes('alice'));
    assert.deepEqual(new Set(found.map(({ kind }) => kind)), new Set(expected), texts.join(''));
  }
});

test('is bounded for large deployments, and says what it left out', () => {
  const users = new Map(Array.from({ length: 10_000 }, (_, index) => [`u${index}`, ['ops']]));
  const empty = parse(rules());
  const [everyone, ...others] = diffPolicyAccess([empty, parse(rules(ALL))], users, 0).changes;
  assert.deepEqual([everyone?.users.length, everyone?.userCount, others], [10, 10_000, []]);
  const many = (count: number, who: (index: number) => string): Policy =>
    parse(
      rules(...Array.from({ length: count }, (_, index) => `allow: [${who(index)}], leaves: [s${index}], nodes: [db]`)),
    );
  const listed = diffPolicyAccess([empty, many(600, (index) => `u${index}`)], users, 0);
  assert.deepEqual([listed.changes.length, listed.omitted, listed.incomplete], [500, 100, false]);
  assert.equal(diffPolicyAccess([empty, many(2_500, () => 'everyone')], users, 0).incomplete, true);
});
