import assert from 'node:assert/strict';
import { test } from 'node:test';
import { parseRedirectUris } from './redirect-uris.ts';

const parse = (...uris) => parseRedirectUris(uris, 'https://wiki.example:8443');

test("addresses are kept as written, and a path is one at the app's URL", () => {
  const exact = [
    'https://pve.example:8006',
    'https://a.example/x?y=1',
    'app.immich:///oauth-callback',
    'http://127.0.0.1:8/x',
  ];
  assert.deepEqual(parse(...exact, '/callback', '/callback'), [...exact, 'https://wiki.example:8443/callback']);
  assert.deepEqual(parse('//other.example/x'), ['https://wiki.example:8443//other.example/x']);
});

test('an address that could run a script, leak a code or match loosely is refused', () => {
  for (const [uri, cause] of [
    ['javascript:alert(1)', /must begin with/],
    ['data:text/html,x', /must begin with/],
    ['http://wiki.example/x', /must begin with/],
    ['http://localhost.example/x', /must begin with/],
    ['wiki.example:8443/callback', /must begin with/],
    ['https:wiki.example', /must begin with/],
    ['https://*.example/x', /must be exact/],
    ['https://wiki.example/#x', /must be exact/],
    ['https://wiki.example@other.example/', /must be exact/],
    ['https://wiki.example\\@other.example/', /write a URL/],
    ['callback', /write a URL/],
    ['https://wiki.example/a b', /write a URL/],
    [`/${'x'.repeat(512)}`, /write a URL/],
  ])
    assert.throws(() => parse(uri), cause, uri);
  assert.throws(() => parse(), /needs 1 to 16/);
  assert.throws(() => parse(...Array.from({ length: 17 }, (_, index) => `/${index}`)), /needs 1 to 16/);
});
