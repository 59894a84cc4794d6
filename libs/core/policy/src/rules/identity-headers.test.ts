import assert from 'node:assert/strict';
import { test } from 'node:test';
import { diffPolicyAccess } from '../diff/diff-access.ts';
import { readNewPolicy } from '../file/read-policy.ts';
import { indexIdentityHeaders } from './identity-headers.ts';

const read = (rules, apps) => readNewPolicy(JSON.stringify({ apps, rules })).policy ?? assert.fail('invalid policy');

test('plain identity headers need a closed upstream or their own key, and a review lists each change', () => {
  const at = (keys) => ({ upstream: 'web.home:80', ...keys });
  const before = read([], { 'a.test': at() });
  for (const [rules, apps, kind, change] of [
    [[], { 'a.test': at() }, 'signed', undefined],
    [[{ name: 'r', deny: ['everyone'], apps: ['a.test'] }], { 'a.test': at() }, 'signed', undefined],
    [[], { 'a.test': at({ plainIdentityHeaders: false }) }, 'signed', undefined],
    [[], { 'a.test': at(), 'b.test': at({ upstream: 'web.home:81', exclusive: true }) }, 'signed', undefined],
    [[], { 'a.test': at({ exclusive: true }) }, 'plain', 'restriction'],
    [[], { 'a.test': at(), 'b.test': at({ exclusive: true }) }, 'plain', 'restriction'],
    [[], { 'a.test': at({ exclusive: true, plainIdentityHeaders: true }) }, 'plain', 'restriction'],
    [[], { 'a.test': at({ plainIdentityHeaders: true }) }, 'forgeable', 'protection-removed'],
  ]) {
    const after = read(rules, apps);
    const listRisks = (...policies) =>
      diffPolicyAccess(policies, new Map(), 0)
        .changes.filter(({ access }) => access === 'app a.test')
        .map(({ risk }) => risk);
    const what = JSON.stringify(apps);
    assert.equal(indexIdentityHeaders(after.apps).get('a.test'), kind, what);
    assert.deepEqual(listRisks(before, after), change ? [change] : [], what);
    assert.deepEqual(listRisks(after, before), change ? ['conditions'] : [], what);
    assert.deepEqual(listRisks(read([], {}), after), kind === 'forgeable' ? [change] : [], what);
  }
});
