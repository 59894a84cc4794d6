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
  rule('db-recorded', 'record', 'db'),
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

for (const [name, needs, change] of CASES)
  test(`editing the folded text gives the same comments and layout as editing the whole: ${name}`, () => {
    const edit = (text: string): string => change(new YamlText(text)).keepCommentsOf(new YamlText(text)).text;
    for (const text of [TEXT, TEXT.replaceAll('\n', '\r\n')]) {
      const folded = foldPolicyText(text, (_, entry) => needs(entry));
      assert.doesNotMatch(folded.text, /name: x/);
      assert.equal(folded.unfold(edit(folded.text)), edit(text));
    }
  });
