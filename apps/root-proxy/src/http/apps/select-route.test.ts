import assert from 'node:assert/strict';
import { posix } from 'node:path';
import { test } from 'node:test';
import { appSchema } from '@xylem/policy';
import * as fc from 'fast-check';
import { selectRoute } from './select-route.ts';

const app = appSchema.parse({
  upstream: 'front.berlin:80',
  routes: { '/api/admin': 'admin.berlin:80', '/api': 'api.berlin:80', '/api-docs': 'docs.tokyo:80' },
});

function select(target, ...destinations: string[]) {
  try {
    return selectRoute(app, target, destinations).node;
  } catch (error) {
    return error.status;
  }
}

for (const [expected, targets] of [
  ['front', ['/', '*', '/apiary', '/API', '/x/api', '/?next=/api', '/a%2Fb', '/a;b//c', '/.xylem/enter', '/%zz%ff']],
  ['api', ['/api', '/api/', '/api?a=/../', '/api/administrator', '/api/a%2Fb', '/api/a;v=1', '/api//a', '/api/a/../b']],
  ['admin', ['/api/admin', '/api/admin/users/a%20b']],
  ['docs', ['/api-docs', '/api-docs/.hidden']],
  [400, ['/api/../x', '/x/../api', '//api', '/%61pi', '/api%2Fa', '/api;v=1', '/api\\a', '/./api', '/api#a']],
  [400, ['/api//admin', '/api/%2e%2e/x', '/api/%252e%252e/x', '/api/..;/x', '/x/a%2Fb/../../api', '/api/admin/..']],
  [400, ['//host/api', '/\\host/api/admin']],
  [400, [`/api/${'a%2Fb;c//%2e/\\'.repeat(1_000)}`]],
])
  for (const target of targets)
    test(`${target.slice(0, 40)} selects ${String(expected)}`, () => assert.equal(select(target), expected));

for (const [destination, expected] of [
  ['https://shop.example/api/b', 'api'],
  ['/api/b', 'api'],
  ['https://shop.example/b', 502],
  ['/api/admin/b', 502],
  ['https://shop.example/api/%2e%2e/b', 400],
] as const)
  test(`a move from /api/a to ${destination} selects ${expected}`, () =>
    assert.equal(select('/api/a', destination), expected));

test('an app without routes gets every path', () => {
  const plain = appSchema.parse('front.berlin:80');
  assert.equal(selectRoute(plain, '/api/../%2e%2e//'), plain);
});

/** Reads a path by its segments, independently of the product. */
function expectedRoute(path) {
  const [, first, second] = path.split('/');
  if (first === 'api') return second === 'admin' ? 'admin' : 'api';
  return first === 'api-docs' ? 'docs' : 'front';
}

const READERS = {
  literal: (path) => path,
  browser: (path) => new URL(`http://host${path}`).pathname,
  nginx: (path) => posix.normalize(decodeURIComponent(path)),
  servlet: (path) => posix.normalize(decodeURIComponent(path.replaceAll(/;[^/]*/g, ''))),
};
const NAMES = ['api', 'admin', 'api-docs', 'apiary', 'x'];
const paths = (segments, separators) =>
  fc
    .array(fc.tuple(fc.constantFrom(...separators), fc.constantFrom(...segments)), { minLength: 1, maxLength: 6 })
    .map((parts) => `/${parts.flat().slice(1).join('')}`);

test('a path is forwarded only if every kind of server reads it as the same route', async () => {
  const segments = [...NAMES, '', '.', '..', '%2e%2e', '.%2E', '%61pi', 'api;v', '..;', 'x;a%2Fb'];
  await fc.assert(
    fc.property(paths(segments, ['/', '/', '/', '/', '%2F', '\\']), (path) => {
      const selected = select(path);
      if (selected === 400) return;
      for (const [name, read] of Object.entries(READERS)) assert.equal(expectedRoute(read(path)), selected, name);
    }),
    { seed: 120, numRuns: 20_000 },
  );
});

test('unusual characters below the routes are never refused', async () => {
  const rest = paths([...NAMES, '', 'a%20b', 'a;v=1', '.well-known'], ['/', '%2F']);
  await fc.assert(
    fc.property(paths(NAMES, ['/']), rest, (plain, path) => {
      assert.equal(select(`${plain}/x${path}`), expectedRoute(plain));
    }),
    { seed: 120, numRuns: 2_000 },
  );
});
