import assert from 'node:assert/strict';
import { test } from 'node:test';
import { YamlText } from '@xylem/service/yaml-text';
import { putApp, removeApp } from './app-edits.ts';

const host = 'a.example';
const put = (text, fields) =>
  putApp(new YamlText(text), { host, upstream: '', options: [], allow: [], openTo: [], disallow: [], ...fields }).text;
const APPS =
  'apps:\n  # old.example: old.home:1\n  a.example:\n    upstream: a.home:1 # nas\n  # new.example: new.home:1\n';

test('a change of the users keeps comments and manual edits', () => {
  const [name] = /app-a-\w+/.exec(put(`${APPS}rules: []\n`, { allow: ['bob'] }));
  const text = `${APPS}rules:\n  - name: ${name}\n    sites: ['*']\n    allow:\n      - bob # son\n`;
  assert.equal(put(`${text}      - eve\n`, { allow: ['carol'], disallow: ['eve'] }), `${text}      - carol\n`);
});

test('commented-out apps outlast the last app and the next one', () => {
  const removed = removeApp(new YamlText(`${APPS}rules: []\n`), host);
  assert.deepEqual(removed.get(['apps']), {});
  for (const text of [removed.text, put(removed.text, { upstream: 'b.home:2' })]) assert.match(text, /# old.*# new/s);
});

test('an app rule is added and removed beside the rule for the port', () => {
  const bare = `${APPS}rules: []\n`;
  const both = put(bare, { openTo: ['carol'], allow: ['bob'] });
  const list = (text) =>
    new YamlText(text)
      .get(['rules'])
      .map(({ allow, apps, nodes }) => `${allow} ${apps ?? nodes}`)
      .toSorted();
  assert.deepEqual(list(both), ['bob a:1', 'carol a.example']);
  assert.deepEqual(list(put(both, { disallow: ['carol'] })), ['bob a:1']);
  assert.deepEqual(list(put(both, { disallow: ['user:Carol'] })), ['bob a:1']);
  assert.deepEqual(list(put(both, { disallow: ['bob'], openTo: ['bob'] })), ['carol,bob a.example']);
  assert.doesNotMatch(removeApp(new YamlText(both), host).text, /carol|bob/);
});

test('exclusive is written as a boolean', () => {
  const fields = { upstream: 'a.home:1', options: [{ name: 'exclusive', values: ['true'] }] };
  for (const apps of ['', APPS, 'apps:\n  a.example: a.home:1\n'])
    assert.match(put(`${apps}rules: []\n`, fields), /exclusive: true\b/);
});
