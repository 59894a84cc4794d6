import assert from 'node:assert/strict';
import { test } from 'node:test';
import { decodeDistributedPolicy, encodeDistributedPolicy, evaluatePolicy, readPolicy } from '@xylem/policy';
import { withoutExpiredRestrictions } from './temporary-rules.ts';
import { UnconfirmedGroups, withUnconfirmedGroups } from './unconfirmed-groups.ts';

const UNTIL_MS = Date.UTC(2099, 0);

for (const keys of ['deny: [group:ops]', 'allow: [group:ops], mfa: 5m'])
  test(`an app rule with ${keys} closes the port to an unconfirmed member, until it ends`, () => {
    const { policy } = readPolicy(`apps: { a.test: 'web.home:80' }
rules:
  - { name: all, allow: [everyone], sites: ['*'], nodes: ['*'] }
  - { name: app, ${keys}, apps: [a.test], until: '2099-01-01T00:00:00Z' }`);
    const decide = (lapsed, nowMs) => {
      const external = { groups: lapsed, untilMs: 1, complete: true };
      const groups = new UnconfirmedGroups(policy).of({ name: 'bob', groups: [], external }, nowMs);
      const rules = withoutExpiredRestrictions(withUnconfirmedGroups(policy).rules, nowMs);
      const sent = decodeDistributedPolicy(encodeDistributedPolicy({ ...policy, rules }));
      return evaluatePolicy(sent, { user: 'bob', groups, leaf: 'home', node: 'web', port: 80, nowMs }).rule;
    };
    assert.deepEqual(
      [decide(['ops'], UNTIL_MS - 1), decide(['web'], UNTIL_MS - 1), decide(['ops'], UNTIL_MS)],
      ['port.app', 'all', 'all'],
    );
  });
