import assert from 'node:assert/strict';
import { test } from 'node:test';
import { evaluatePolicy, isAdmin, readPolicy } from '@xylem/policy';
import { diffAccess } from '@xylem/policy/review';
import { YamlText } from '@xylem/service/yaml-text';
import { admin } from '@xylem/wire/admin';
import * as fc from 'fast-check';
import { stringify } from 'yaml';
import { applyEdit } from './access-forms.ts';

const USERS = new Map([
  ['ada', ['ops']],
  ['bob', ['ops', 'family']],
  ['eve', []],
]);
const toState = (text) => ({ policy: readPolicy(text).policy, users: USERS });

function edit(text, request) {
  const before = new YamlText(text);
  return applyEdit(before, toState(text), admin.EditPolicyRequest.fromPartial(request)).keepCommentsOf(before).text;
}

const POLICY = `admins: [ada] # the owner
rules:
  # For the team.
  - name: web
    allow:
      - group:ops
      - Eve # until May
    sites: [berlin]
    nodes: [web]
  - { name: db, allow: [bob], sites: [berlin], nodes: [db] } # by request
  - { name: ports, allow: [bob], sites: [berlin], nodes: [web], publish: ['20000'] }
`;
const web = { sites: ['berlin'], nodes: ['web'] };
const onRequest = (approvers, maxDuration) => ({
  grantOnRequest: { grant: { subject: 'eve', ...web, record: true }, approvers, maxDuration },
});

for (const [what, request, expected] of [
  ['a grant that a rule has already', { grant: { subject: 'user:eve', ...web } }, POLICY],
  ['a grant for other ports', { grant: { subject: 'eve', ...web, nodes: ['web:22'] } }, /name: eve-berlin\n.*web:22/s],
  ['values of one label', { grant: { subject: 'eve', labels: ['env=a', 'env=b'] } }, /env:\s+(\[ ?a, b|- a\s+- b)/],
  ['a recording', { grant: { subject: 'group:Équipe 1', ...web, record: true } }, /-1-berlin-recorded\n +record:/],
  [
    'a grant on request',
    onRequest(['group:ops'], '4h'),
    /requestable:\s+approvers:[\s[-]+"?group:ops.*maxDuration: "4h"/s,
  ],
  ['a subject with a comment', { revoke: { subject: 'eve', rule: 'web' } }, /group:ops\n.*# until May\n +sites/],
  ['the last subject', { revoke: { subject: 'bob', rule: 'db' } }, /^(?!.*\n +- { name: db).*# by request/s],
  ['a second administrator', { role: { subject: 'bob', role: 'admin' } }, /^admins: \[ada, "bob"\] # the owner\n/],
  ['another role', { role: { subject: 'ada', role: 'auditor' } }, /^admins: \[\] # the owner\n.*auditors:\s+- ada/s],
  ['a role that is held', { role: { subject: 'user:ada', role: 'admin' } }, POLICY],
])
  test(`edits the text for ${what as string}`, () =>
    assert[expected === POLICY ? 'equal' : 'match'](edit(POLICY, request), expected));

for (const [request, message] of [
  [{}, /exactly one of/],
  [{ ...onRequest(['ada'], '4h'), grant: { subject: 'eve', ...web } }, /exactly one of/],
  [onRequest([], '4h'), /^requestable/],
  [onRequest(['ada'], ''), /^requestable: invalid duration/],
  [onRequest(['family'], '4h'), /no user family, but there is a group/],
  [{ grant: { subject: 'family', ...web } }, /no user family, but there is a group/],
  [{ role: { subject: 'OPS', role: 'admin' } }, /no user OPS, but there is a group/],
  [{ grant: { subject: 'anonymous', ...web } }, /needs a login/],
  [{ grant: { subject: 'eve', sites: ['berlin'] } }, /both a site and a node/],
  [{ grant: { subject: 'eve', labels: ['prod'] } }, /"prod" has no value/],
  [{ grant: { subject: 'eve', ...web, until: 'soon' } }, /^until: invalid time/],
  [{ grant: { subject: 'eve', ...web, name: 'db' } }, /already named db/],
  [{ revoke: { subject: 'bob', rule: 'ports' } }, /keys that a summary does not show/],
  [{ revoke: { subject: 'bob', rule: 'web' } }, /does not list bob/],
  [{ revoke: { subject: 'bob', rule: 'wbe' } }, /no rule "wbe"/],
  [{ role: { subject: 'bob', role: 'toString' } }, /no role "toString"/],
])
  test(`refuses ${JSON.stringify(request)}`, () => assert.throws(() => edit(POLICY, request), { message }));

const grantEve = (keys) => ({ grant: { subject: 'eve', ...web, record: true, ...keys } });
const revokeEve = (rule) => ({ revoke: { subject: 'Eve', rule } });

for (const [what, edits, remaining] of [
  ['goes with its grant', [grantEve({}), revokeEve('eve-berlin')], ''],
  ['goes with a grant on request', [onRequest(['ada'], '4h'), revokeEve('eve-berlin')], ''],
  ['may be revoked after its grant', [grantEve({}), revokeEve('eve-berlin'), revokeEve('eve-berlin-recorded')], ''],
  ['can go alone', [grantEve({}), revokeEve('eve-berlin-recorded')], 'eve-berlin'],
  [
    'stays for another grant that shares it',
    [grantEve({}), grantEve({ nodes: ['web:22'] }), revokeEve('eve-berlin')],
    'eve-berlin-recorded eve-berlin-2',
  ],
  [
    'goes with the last grant that shares it',
    [grantEve({}), grantEve({ logins: ['root'] }), revokeEve('eve-berlin'), revokeEve('eve-berlin-2')],
    '',
  ],
  [
    'of other nodes stays',
    [grantEve({}), grantEve({ nodes: ['db'] }), revokeEve('eve-berlin-2')],
    'eve-berlin eve-berlin-recorded',
  ],
])
  test(`a grant's record rule ${what as string}`, () => {
    const { rules } = readPolicy(edits.reduce(edit, 'rules: []\n')).policy;
    assert.equal(rules.map(({ name }) => name).join(' '), remaining);
  });

test('a misspelt grant whose name looks like that of a record rule is not reported as revoked', () => {
  const text = edit('rules: []', grantEve({ name: 'prod-recorded', record: false }));
  assert.throws(() => edit(text, revokeEve('prd-recorded')), /has no rule "prd-recorded"/);
  assert.equal(edit(text, { revoke: { subject: 'bob', rule: 'bob-berlin-recorded' } }), text);
});

test('a record rule that no grant has added stays', () => {
  const text = edit('rules: [{ name: watch, record: [eve], sites: [berlin], nodes: [web] }]', grantEve({}));
  assert.match(edit(text, revokeEve('eve-berlin')), /record: \[eve\]/);
});

test('the comment of a rule that is removed from a list in brackets leaves the policy valid', () => {
  const rule = (name) => `  {\n    name: ${name}, # ${name}\n    allow: [bob], sites: [a], nodes: [b]\n  }`;
  const text = `{ rules: [\n${rule('first')},\n${rule('last')} # end\n] }\n`;
  const edited = edit(text, { revoke: { subject: 'bob', rule: 'last' } });
  assert.match(edited, /# removed: name: last, # last/);
  assert.equal(readPolicy(edited).policy.rules.length, 1);
});

const subject = fc.constantFrom('ada', 'user:bob', 'eve', 'group:ops', 'group:family', 'everyone');
const scope = {
  sites: fc.constantFrom(['berlin'], ['tokyo'], ['*']),
  nodes: fc.constantFrom(['web'], ['db:22'], ['*:80'], ['*']),
};
const anyRule = fc
  .tuple(
    fc.constantFrom('allow', 'allow', 'deny', 'record'),
    fc.uniqueArray(subject, { minLength: 1, maxLength: 3 }),
    fc.record(scope),
  )
  .map(([effect, subjects, where]) => ({ [effect]: subjects, ...where }));
const layout = fc.record({
  collectionStyle: fc.constantFrom('any', 'flow'),
  indent: fc.constantFrom(2, 4),
  indentSeq: fc.boolean(),
  lineWidth: fc.constantFrom(20, 200),
});
const anyPolicy = fc
  .tuple(
    fc.array(anyRule, { maxLength: 4 }),
    fc.subarray(['ada', 'group:ops']),
    layout,
    fc.iterator(fc.nat(3), { minLength: Infinity }),
    fc.constantFrom('\n', '\r\n', ''),
  )
  .map(([rules, admins, options, draws, end]) => {
    const named = rules.map((rule, index) => ({ name: `r${index}`, ...rule }));
    const lines = stringify({ admins, rules: named }, { ...options, aliasDuplicateObjects: false })
      .trimEnd()
      .split('\n');
    const commented = lines.flatMap(
      (line, at) => [[`${line} # c${at}.`], [`# c${at}.`, line]][draws.next().value] ?? line,
    );
    return commented.join(end || '\n') + end;
  });
const anyEdit = fc.oneof(
  fc.record({ grant: fc.record({ subject, ...scope, mfa: fc.constantFrom('', '1h'), record: fc.boolean() }) }),
  fc.record({ revoke: fc.record({ subject, rule: fc.constantFrom('r0', 'r1', 'r2') }) }),
  fc.record({
    role: fc.record({ subject: subject.filter((each) => each !== 'everyone'), role: fc.constantFrom('admin', 'none') }),
  }),
);

/** What each user may do, found by asking about every target. `new` stands for names that no rule has. */
function describeAccess({ policy }, user) {
  const groups = USERS.get(user);
  const targets = ['berlin', 'tokyo', 'new'].flatMap((leaf) =>
    ['web', 'db', 'new'].flatMap((node) => [22, 80, 81].map((port) => ({ leaf, node, port }))),
  );
  const decisions = targets.map((target) => evaluatePolicy(policy, { ...target, user, groups, nowMs: 0 }));
  return {
    allowed: [isAdmin(policy, user, groups), ...decisions.map(({ allowed }) => allowed)],
    conditions: decisions.map(({ allowed, mfa, recordedBy }) =>
      allowed ? `${mfa?.maxAgeMs} ${recordedBy !== undefined}` : undefined,
    ),
  };
}

test('an edit of any policy keeps its comments, and changes exactly the access that its review shows', async () => {
  const property = fc.property(anyPolicy, anyEdit, (text, request) => {
    fc.pre(readPolicy(text).ok);
    const listed = toState(text).policy.rules.find(({ name }) => name === request.revoke?.rule)?.subjects ?? [];
    const name = request.revoke?.subject.replace(/.*:/, '');
    fc.pre(!request.revoke || listed.some(({ user, group, kind }) => (user ?? group ?? kind) === name));
    const edited = edit(text, request);
    for (const comment of text.match(/# c\d+\./g) ?? []) assert.ok(edited.includes(comment), `lost ${comment}`);
    const [before, after] = [toState(text), toState(edited)];
    const { changes } = diffAccess(before, after, 0);
    const { subject: edits } = request.grant ?? request.revoke ?? request.role;
    for (const [user, groups] of USERS) {
      const [old, now] = [describeAccess(before, user), describeAccess(after, user)];
      const shown = new Set(
        changes.filter((each) => each.subject === `user:${user}` || each.users.includes(user)).map(({ kind }) => kind),
      );
      const actual = new Set([
        ...now.allowed.flatMap((is, at) => (is === old.allowed[at] ? [] : is ? 'gains' : 'loses')),
        ...now.conditions.flatMap((is, at) => (is && old.conditions[at] && is !== old.conditions[at] ? 'changes' : [])),
      ]);
      assert.deepEqual(shown, actual, `${user} in\n${edited}\n${JSON.stringify(changes)}`);
      const isNamed = [user, `user:${user}`, 'everyone', ...groups.map((group) => `group:${group}`)].includes(edits);
      assert.ok(isNamed || actual.size === 0, `${user} was not named`);
    }
  });
  await fc.assert(property, { numRuns: 500 });
});
