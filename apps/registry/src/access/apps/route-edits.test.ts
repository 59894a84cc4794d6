import assert from 'node:assert/strict';
import { test } from 'node:test';
import { YamlText } from '@xylem/service/yaml-text';
import { putApp } from './app-edits.ts';

const HOST = 'shop.example.com';
const POLICY = `apps:
  ${HOST}:
    upstream: front.berlin:80
    routes:
      /api: api.berlin:80 # the shop's API
      /media: { upstream: 'https://media.tokyo', ca: system }
`;
const MEDIA = { upstream: 'https://media.tokyo', ca: 'system' };

function edit(changes, text = POLICY) {
  const options = changes.map(([name, ...values]) => ({ name, values }));
  return putApp(new YamlText(text), { host: HOST, upstream: '', options, allow: [], openTo: [], disallow: [] });
}

for (const [changes, routes] of [
  [[['/v2', 'b.c:1']], { '/api': 'api.berlin:80', '/media': MEDIA, '/v2': 'b.c:1' }],
  [[['/media', 'https://b.c']], { '/api': 'api.berlin:80', '/media': { ...MEDIA, upstream: 'https://b.c' } }],
  [[['/api']], { '/media': MEDIA }],
  [[['/media'], ['/media', 'b.c:1']], { '/api': 'api.berlin:80', '/media': 'b.c:1' }],
  [[['/api'], ['/media']], undefined],
  [[['routes']], undefined],
  [[['routes'], ['/v2', 'b.c:1']], { '/v2': 'b.c:1' }],
])
  test(`the options ${JSON.stringify(changes)} change only those routes`, () =>
    assert.deepEqual(edit(changes).get(['apps', HOST, 'routes']), routes));

test('an edit keeps comments, and turns a plain upstream into a mapping', () => {
  assert.match(edit([['/media']]).text, /# the shop's API/);
  assert.deepEqual(edit([['/a', 'b.c:1']], `apps: { ${HOST}: 'front.berlin:80' }`).get(['apps', HOST]), {
    upstream: 'front.berlin:80',
    routes: { '/a': 'b.c:1' },
  });
});

for (const [changes, problem] of [
  [[['/nope']], /has no route "\/nope"/],
  [
    [
      ['/a', 'b.c:1'],
      ['/a', 'b.c:2'],
    ],
    /given more than once/,
  ],
  [[['/a/', 'b.c:1']], /invalid route "\/a\/"/],
  [[['/a', 'localhost:3000']], /names no node and site/],
])
  test(`the options ${JSON.stringify(changes)} are refused`, () => assert.throws(() => edit(changes), problem));
