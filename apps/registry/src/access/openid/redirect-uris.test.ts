import assert from 'node:assert/strict';
import { test } from 'node:test';
import { Issuers } from './issuers.ts';
import { parseRedirectUris, resolveRedirect } from './redirect-uris.ts';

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

test("http:// at the app's own host is registered as https://", () => {
  assert.deepEqual(parse('http://wiki.example:8443/x', '/x', 'http://wiki.example:443/y'), [
    'https://wiki.example:8443/x',
    'https://wiki.example/y',
  ]);
});

test('the browser goes only to a registered address, by https, and at a port that the server has', () => {
  const addresses = { roots: {}, earlier: ['root.example:7200'], retired: ['root.example:7100'] };
  const issuers = new Issuers('root.example:443', addresses);
  const [WIKI, PHONE, LOOPBACK] = ['https://wiki.example', 'app.immich:///cb', 'http://127.0.0.1:8/cb'];
  const redirectUris = [
    `${WIKI}:7100/cb`,
    `${WIKI}:9/own`,
    'https://b.example:7200/cb',
    `${WIKI}:7200`,
    PHONE,
    LOOPBACK,
  ];
  for (const [asked, expected] of [
    [`${WIKI}/cb`, `${WIKI}/cb`],
    [`${WIKI}:7200/cb`, `${WIKI}:7200/cb`],
    [`${WIKI}:7100/cb`, `${WIKI}/cb`],
    [WIKI, WIKI],
    ['http://wiki.example/cb', `${WIKI}/cb`],
    ['http://wiki.example:443/cb', `${WIKI}/cb`],
    ['http://wiki.example:7200/cb', `${WIKI}:7200/cb`],
    ['http://b.example:7200/cb', 'https://b.example:7200/cb'],
    [`${WIKI}:9/own`, `${WIKI}:9/own`],
    [PHONE, PHONE],
    [LOOPBACK, LOOPBACK],
    [`${WIKI}/own`, undefined],
    [`${WIKI}:9/cb`, undefined],
    [`${WIKI}/cb/`, undefined],
    [`${WIKI}/cb?x`, undefined],
    [`${WIKI}/`, undefined],
    [`${WIKI}@b.example/cb`, undefined],
    [`${WIKI}.b.example/cb`, undefined],
    ['https://b.example/cb', undefined],
    ['http://127.0.0.1:9/cb', undefined],
    ['', undefined],
  ])
    assert.equal(resolveRedirect(asked, { host: 'wiki.example', redirectUris }, issuers), expected, asked);
});

test('an address that could run a script, leak a code or match loosely is refused', () => {
  for (const [uri, cause] of [
    ['javascript:alert(1)', /must begin with/],
    ['data:text/html,x', /must begin with/],
    ['http://other.example/x', /must begin with/],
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
