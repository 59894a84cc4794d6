import assert from 'node:assert/strict';
import { test } from 'node:test';
import { readPolicy } from '../file/read-policy.ts';
import { diffAccess } from './diff-state.ts';

const { policy } = readPolicy(`rules:
  - { name: prod, allow: [ann], sites: [a], nodes: [b], requestable: { approvers: [group:leads], maxDuration: 1h } }
`);

for (const [before, after, expected] of [
  [[], ['leads'], 'gains approving requests under rule prod'],
  [undefined, ['leads'], 'gains approving requests under rule prod'],
  [['leads'], undefined, 'loses approving requests under rule prod'],
  [['leads'], ['leads', 'ops'], ''],
])
  test(`reviews an approver whose groups change from ${JSON.stringify(before)} to ${JSON.stringify(after)}`, () => {
    const toState = (groups) => ({ policy, users: new Map([['bob', groups]]) });
    const { changes } = diffAccess(toState(before), toState(after), 0);
    assert.equal(changes.map(({ kind, access }) => `${kind} ${access}`).join(), expected);
  });
