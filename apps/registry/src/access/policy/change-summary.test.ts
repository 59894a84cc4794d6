import assert from 'node:assert/strict';
import { test } from 'node:test';
import { summarizeUserChange } from '../../accounts/users/user-change.ts';
import type { UserRecord } from '../../store/records/user-record.ts';
import { summarizeAccess, summarizePolicyChange } from './change-summary.ts';

function user(name: string, fields: Partial<UserRecord> = {}): UserRecord {
  const empty = { groups: [], sshKeys: [], passkeys: [], published: [] };
  return { name, ...empty, disabled: false, changedBy: '', changedAtMs: 0, ...fields };
}

const TEAM = Array.from({ length: 12 }, (_, index) => `u${index + 10}`);
const USERS = [
  user('bob'),
  user('carol'),
  user('dave', { disabled: true }),
  ...TEAM.map((name) => user(name, { groups: ['team'] })),
];
const NONE = 'rules: []';
const rule = (subject: string, more = ''): string =>
  `rules: [{ name: web, allow: ['${subject}'], sites: [berlin], nodes: ['web:22']${more} }]`;
const app = (secret: string): string =>
  `${NONE}\napps:\n  wiki.example.com: { upstream: 'web.berlin:80', requestHeaders: { X-Key: ${secret} } }`;

for (const [what, before, after, words, affected] of [
  ['a grant', NONE, rule('carol'), /^user:carol gains web\.berlin port 22 as \{user\}$/, ['carol']],
  ['a removal', rule('carol'), NONE, /^user:carol loses web\.berlin port 22 as \{user\}$/, ['carol']],
  ['a role', NONE, `admins: [bob]\n${NONE}`, /^user:bob gains administrator rights$/, ['bob']],
  ['a grant to a disabled user', NONE, rule('dave'), /^user:dave gains/, ['dave']],
  ['a grant to more users than it names', NONE, rule('group:team'), /^group:team \(u10, .* and 2 more\) gains/, TEAM],
  ['conditions', NONE, rule('bob', ', logins: [deploy]'), /^user:bob gains .*deploy/, ['bob']],
  ['a membership', NONE, `groups: { ops: [bob] }\n${NONE}`, /user:bob joins group ops$/, ['bob']],
  ['a redundant role', 'admins: [group:team]', 'admins: [group:team, u10]', /^no access changes$/, ['u10']],
  ['a comment', rule('carol'), `# note\n${rule('carol')}`, /^no access changes$/, []],
  ['a new app', NONE, app('s3cret'), /app wiki\.example\.com is added, for web\.berlin:80$/, []],
  ['a removed app', app('s3cret'), NONE, /app wiki\.example\.com is removed$/, []],
  ['a changed header', app('s3cret'), app('s3cret2'), /^no access changes$/, []],
  ['replacing an unreadable policy', 'future: s3cret', rule('bob'), /^user:bob gains/, ['bob']],
] as const)
  test(`the summary of ${what}`, async () => {
    const result = await summarizePolicyChange([before, after], USERS, 0);
    assert.match(result.summary?.join('; ') ?? '', words);
    assert.deepEqual(
      result.affected,
      affected.map((name) => `user/${name}`),
    );
    assert.doesNotMatch(JSON.stringify(result), /s3cret/);
  });

test('only the changed lines and their neighbours are kept', async () => {
  const text = (edge: string): string =>
    [edge, ...'abcdefg'.split(''), edge].map((line) => `# ${line}\n`).join('') + NONE;
  const { diff } = await summarizePolicyChange([text('old'), text('new')], [], 0);
  assert.equal(diff?.join('|'), `-# old|+# new| # a| # b| ...| # f| # g|-# old|+# new| ${NONE}`);
});

test('a comparison that stopped early says so, and may affect anybody', () => {
  assert.deepEqual(summarizeAccess({ changes: [], omitted: 0, incomplete: true }, new Set(['bob'])), {
    summary: ['the change is too large to list in full'],
    affected: ['user/*'],
  });
});

test('the summary of a user names each changed entry', () => {
  const external = { issuer: 'i', subject: 's', groups: ['hr'], untilMs: 0 };
  const before = user('bob', { groups: ['dev', 'all'], logins: ['root'], external });
  const after = user('bob', { groups: ['ops', 'all'], external: { ...external, withdrawnGroups: ['hr'] } });
  assert.deepEqual(summarizeUserChange(before, after, { actor: 'user/ada', subject: 'user/bob' }, ['more']), {
    summary: [
      'joins group ops',
      'leaves group dev',
      "leaves the provider's group hr",
      'loses the SSH login root',
      'more',
    ],
  });
  const unpublished = summarizeUserChange(before, before, { actor: 'user/ada', subject: 'blog.example.com' }, []);
  assert.deepEqual(unpublished, { affected: ['user/bob'] });
});
