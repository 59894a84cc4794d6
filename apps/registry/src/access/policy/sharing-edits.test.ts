import assert from 'node:assert/strict';
import { test } from 'node:test';
import { formatSubject, readPolicy } from '@xylem/policy';
import { YamlText } from '@xylem/service/yaml-text';
import { admin } from '@xylem/wire/admin';
import { applyEdit } from './access-forms.ts';

const POLICY = `sharing:
  - { allow: [group:dev, Eve], domain: a.example } # the team
  - allow: [bob]
    domain: a.example
    ways: [key, users]
  - { allow: [bob], domain: b.example, ways: [] }
rules: []
`;
const [TEAM, BOB, OTHER] = ['group:dev user:eve a.example users', 'user:bob a.example key users', 'user:bob b.example'];

function edit(text: string, sharing: Partial<admin.PolicySharing>): string {
  const state = { policy: readPolicy(text).policy, users: new Map([['bob', ['dev']]]) };
  const request = admin.EditPolicyRequest.fromPartial({ sharing: { domain: 'a.example', ...sharing } });
  return applyEdit(new YamlText(text), state, request).text;
}

function listEntries(text: string): readonly string[] {
  const { sharing } = readPolicy(text).policy;
  return sharing.map(({ subjects, domain, ways }) => [...subjects.map(formatSubject), domain, ...ways].join(' '));
}

for (const [sharing, expected] of [
  [{ subject: 'ann', ways: ['public'] }, [TEAM, BOB, OTHER, 'user:ann a.example public']],
  [{ subject: 'ann', ways: [] }, [TEAM, BOB, OTHER, 'user:ann a.example']],
  [{ subject: 'user:bob', ways: ['key'] }, [TEAM, 'user:bob a.example key', OTHER]],
  [{ subject: 'bob', ways: [] }, [TEAM, 'user:bob a.example', OTHER]],
  [{ subject: 'eve', ways: ['public'] }, ['group:dev a.example users', BOB, OTHER, 'user:eve a.example public']],
  [{ subject: 'eve', remove: true }, ['group:dev a.example users', BOB, OTHER]],
  [{ subject: 'bob', remove: true }, [TEAM, OTHER]],
])
  test(`sets ${JSON.stringify(sharing)}, and leaves other subjects and domains alone`, () =>
    assert.deepEqual(listEntries(edit(POLICY, sharing)), expected));

test('changes nothing if the subject has these ways', () => {
  assert.equal(edit(POLICY, { subject: 'eve', ways: ['users'] }), POLICY);
  assert.equal(edit(POLICY, { subject: 'bob', ways: ['users', 'key'], domain: 'A.example' }), POLICY);
});

test('the key comes with the first entry, and goes with the last', () => {
  const added = edit('rules: []\n', { subject: 'bob', ways: ['users'] });
  assert.deepEqual(listEntries(added), ['user:bob a.example users']);
  assert.equal(edit(added, { subject: 'bob', remove: true }), 'rules: []\n');
});

for (const [sharing, message] of [
  [{ subject: 'bob', ways: ['all'] }, /no way of sharing "all"/],
  [{ subject: 'bob', domain: '*.a.example' }, /invalid domain/],
  [{ subject: 'dev' }, /no user dev, but there is a group/],
  [{ subject: 'eve', domain: 'b.example', remove: true }, /does not list eve for b.example/],
])
  test(`refuses ${JSON.stringify(sharing)}`, () => assert.throws(() => edit(POLICY, sharing), { message }));
