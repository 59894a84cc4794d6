import assert from 'node:assert/strict';
import { test } from 'node:test';
import { readPolicy } from '@xylem/policy';
import { isEmailAddress } from '../../store/records/user-record.ts';
import { buildAppClaims } from './app-claims.ts';

const { policy } = readPolicy('groups: { family: [carol] }\nsharing: [{ allow: [dave], domain: share.example }]');
const external = { groups: ['staff'], untilMs: 2, email: 'sso@example.com' };
const others = [{ name: 'dave', email: 'Shared@example.com' }];

test('an app learns the ID, the email address and either all groups or their number', () => {
  for (const [user, expected] of [
    [{}, { groups: ['family'] }],
    [{ email: 'shared@example.com' }, { groups: ['family'] }],
    [
      { groups: ['ops'], external },
      { groups: ['family', 'ops', 'staff'], email: 'sso@example.com' },
    ],
    [
      { external, email: 'set@example.com' },
      { groups: ['family', 'staff'], email: 'set@example.com' },
    ],
    [{ groups: Array.from({ length: 200 }, (_, index) => `department-${index}`) }, { groups_omitted: 201 }],
  ])
    assert.deepEqual(buildAppClaims(policy, 'wiki.example', '1f', { name: 'carol', groups: [], ...user }, others, 1), {
      user_id: '1f',
      email: undefined,
      ...expected,
    });
});

test('a share learns neither groups nor the email address', () => {
  const carol = { name: 'carol', groups: ['ops'], external };
  assert.deepEqual(buildAppClaims(policy, '3000-dave-k3v7q2xa.share.example', '1f', carol, others, 1), {
    user_id: '1f',
  });
});

test('an email address is one ASCII address', () => {
  assert.ok(isEmailAddress("o'neil+git@example.com"));
  for (const text of [
    'carol',
    'a@b.example, c@d.example',
    'a@b.example\n',
    '\u212Aim@example.com',
    `${'a'.repeat(250)}@b.example`,
  ])
    assert.ok(!isEmailAddress(text), text);
});
