import assert from 'node:assert/strict';
import { test } from 'node:test';
import { foldPolicyText, readPolicy } from '@xylem/policy';
import { YamlText } from '@xylem/service/yaml-text';
import { admin } from '@xylem/wire/admin';
import { matchEntriesOfApp, putApp, removeApp } from '../apps/app-edits.ts';
import { grantAccess, mayBeRevoked, revokeAccess } from './rule-edits.ts';

const rule = (name: string, effect = 'allow', site = name): string =>
  `  - name: ${name} # about ${name}\n    ${effect}: [ann]\n    sites: [${site}]\n    nodes: [web]\n\n  # after ${name}\n`;
const APPS = ['a', 'B', 'c', 'd'].map((name) => `  ${name}.example.com: web.berlin:80 # about ${name}\n`).join('');
const RULES = [
  rule('first'),
  rule('ann-berlin'),
  rule('db'),
  rule('x'),
  rule('y'),
  rule('db-recorded', 'record', 'db'),
  rule('z'),
  rule('last'),
];
const TEXT = `# top\napps:\n${APPS}rules:\n${RULES.join('')}admins: [ann]\n`;
const read = readPolicy(TEXT);
const { policy } = read.ok ? read : assert.fail();

type Case = readonly [name: string, needs: (entry: unknown) => boolean, change: (text: YamlText) => YamlText];

const grant = admin.PolicyGrant.fromPartial({ subject: 'ann', sites: ['berlin'], nodes: ['db'], record: true });
const app = admin.PutAppRequest.fromPartial({ host: 'b.example.com', upstream: 'web.tokyo:80', openTo: ['ann'] });
const CASES: readonly Case[] = [
  ['a grant whose name is taken', () => false, (text) => grantAccess(text, policy, grant)],
  ...['first', 'db', 'last'].map((name): Case => {
    const revoke = { subject: 'ann', rule: name };
    return [`revoking ${name}`, (entry) => mayBeRevoked(entry, revoke), (text) => revokeAccess(text, policy, revoke)];
  }),
  ['a changed app', matchEntriesOfApp(app.host), (text) => putApp(text, app)],
  ['a removed app', matchEntriesOfApp(app.host), (text) => removeApp(text, app.host)],
];

function editWhole(text: string, change: Case[2]): string {
  return change(new YamlText(text)).keepCommentsOf(new YamlText(text)).text;
}

function editFolded(text: string, [, needs, change]: Case): string {
  const folded = foldPolicyText(text, (_, entry) => needs(entry));
  return folded.unfold(editWhole(folded.text, change));
}

for (const each of CASES) {
  const [name, needs, change] = each;
  test(`editing the folded text gives the same comments and layout as editing the whole: ${name}`, () => {
    // Many editors save a file without a final line break.
    const endsWithRule = `apps:\n${APPS}rules:\n${RULES.join('')}`.replace('\n\n  # after last\n', '');
    const endsWithApp = `rules:\n${RULES.join('')}apps:\n${APPS.replace(/ +[cd]\..*\n/g, '').trimEnd()}`;
    for (const text of [TEXT, endsWithRule, endsWithApp].flatMap((one) => [one, one.replaceAll('\n', '\r\n')])) {
      assert.doesNotMatch(foldPolicyText(text, (_, entry) => needs(entry)).text, /name: x/);
      assert.equal(editFolded(text, each), editWhole(text, change));
    }
  });
}

test('removing an app never adds the comment after it to the block scalar before it', () => {
  const header = '    requestHeaders:\n      X-Key: >-\n        secret\n';
  const first = `  a.example.com:\n    upstream: web.berlin:80\n${header}`;
  const text = `apps:\n${first}  b.example.com: web.berlin:81\n        # note\n  c.example.com: web.berlin:82\n`;
  assert.throws(() => editFolded(text, CASES.at(-1) ?? assert.fail()), /would also change other entries/);
});
