import assert from 'node:assert/strict';
import { test } from 'node:test';
import { markPrivate } from './caching.ts';
import { buildAppRequestHeaders, buildClientResponseFields, removeProxyFields, respellDestination } from './headers.ts';
import { listIdentityHeaders } from './identity.ts';

const options = { requestHeaders: { 'X-Role': 'guest', 'Remote-User': '' } };
const app = { leaf: 'home', node: 'web', port: 80, options };

test('a client cannot send a controlled header under any spelling that an upstream folds', () => {
  const isKept = (name: string) => removeProxyFields([[name, 'alice']], { app }).length === 1;
  for (const name of ['Xylem-User', 'xylem-user-id', 'X-Forwarded-Host', 'X-Real-IP', 'X-ROLE', 'Remote-User'])
    for (const separator of "-_.!#$%&'*+^`|~")
      assert.equal(isKept(name.replaceAll('-', separator)), false, name + separator);
  for (const name of ['Xylemite', 'X_Roles', 'X.Request.Id', 'My-Xylem-User']) assert.equal(isKept(name), true, name);
});

test('a visitor reaches the app without identity headers', () => {
  const request = { app, exchange: { headers: {} }, authMethod: 'public', authority: 'tv.example', publications: [] };
  const headers = buildAppRequestHeaders([['Xylem-User', 'alice']], request, { user: '', assertion: '' });
  assert.deepEqual(
    headers.map(([name]) => name),
    ['Host', 'X-Forwarded-For', 'X-Forwarded-Host', 'X-Forwarded-Proto', 'X-Role'],
  );
});

test("the option webdav gives the upstream's scheme to the app's own URL in Destination, and to no other", () => {
  const place = { scheme: 'https', authority: 'dav.example', exchange: { headers: {} }, publications: [] };
  for (const [settings, name, value, expected = value] of [
    [{}, 'Destination', 'https://dav.example/a'],
    [{ webdav: true }, 'Destination', 'https://dav.example/a%2F?b', 'http://dav.example/a%2F?b'],
    [{ webdav: true }, 'destination', 'https://DAV.example:443/a', 'http://dav.example/a'],
    [{ webdav: true }, 'Destination', 'https://dav.example.org/a'],
    [{ webdav: true }, 'Destination', '/a'],
    [{ webdav: true }, 'Origin', 'https://dav.example'],
    [{ webdav: true, options: { trust: {} } }, 'Destination', 'https://dav.example/a'],
    [{ options: { hostHeader: 'nas' } }, 'Origin', 'https://dav.example:443', 'http://nas'],
  ]) {
    const headers = buildAppRequestHeaders([[name, value]], { ...place, app: settings }, { user: '' });
    assert.equal(new Map(headers).get(name), expected);
  }
});

test('a refused copy or rename is repeated with the other spelling of its own Destination', () => {
  const [PUBLIC, PLAIN, OTHER] = ['https://dav.example/a', 'http://dav.example/a', 'https://other.example/a'];
  for (const [method, status, destination, settings, expected] of [
    ['MOVE', 502, PUBLIC, {}, PLAIN],
    ['COPY', 400, PUBLIC, {}, PLAIN],
    ['MOVE', 502, PUBLIC, { webdav: true }, PUBLIC],
    ['MOVE', 502, PUBLIC, { options: { hostHeader: 'nas' } }, PUBLIC],
    ['MOVE', 201, PUBLIC, {}],
    ['MOVE', 500, PUBLIC, {}],
    ['POST', 502, PUBLIC, {}],
    ['MOVE', 502, OTHER, {}],
    ['MOVE', 400, '/a', {}],
    ['MOVE', 502, PUBLIC, { options: { trust: {} } }],
    ['MOVE', 400, PUBLIC, { options: { requestHeaders: { Destination: '' } } }],
  ]) {
    const exchange = { method, headers: { destination } };
    const request = { scheme: 'https', authority: 'dav.example', exchange, publications: [], app: settings };
    const sent = buildAppRequestHeaders([['Destination', destination]], request, { user: '' });
    const repeated = respellDestination(sent, status, request);
    assert.equal(repeated && new Map(repeated).get('Destination'), expected, JSON.stringify([request, status]));
  }
});

test('a browser does not store a response that varies by the user', () => {
  for (const [vary, expected] of [
    ['Xylem-User', 'private, no-store, no-transform'],
    ['Accept, xylem-assertion', 'private, no-store, no-transform'],
    ['Accept-Encoding', 'private, max-age=60, no-transform'],
  ] as const)
    assert.equal(
      new Map(
        markPrivate(
          [
            ['Cache-Control', 'max-age=60, no-transform'],
            ['Vary', vary],
          ],
          200,
        ),
      ).get('Cache-Control'),
      expected,
    );
});

test('the identity headers repeat the claims, and a comma in a name does not make a second group', () => {
  for (const [claims, expected] of [
    [{}, {}],
    [
      { user_id: '1f', email: 'c@example.com', groups: [] },
      { 'Xylem-User-Id': '1f', 'Xylem-Email': 'c@example.com', 'Xylem-Groups': '' },
    ],
    [{ groups: ['R&D', 'x,admins', '%2C'] }, { 'Xylem-Groups': 'R&D,x%2Cadmins,%252C' }],
    [{ groups_omitted: 200 }, { 'Xylem-Groups-Omitted': '200' }],
  ]) {
    const assertion = `h.${Buffer.from(JSON.stringify(claims)).toString('base64url')}.s`;
    assert.deepEqual(listIdentityHeaders('carol', assertion, {}), [['Xylem-Assertion', assertion]]);
    assert.deepEqual(Object.fromEntries(listIdentityHeaders('carol', assertion, { plainIdentityHeaders: true })), {
      'Xylem-User': 'carol',
      'Xylem-Assertion': assertion,
      ...expected,
    });
  }
});

test('a response keeps what concerns only its own host, or the domain that it was given', () => {
  const request = { authMethod: 'public', publications: [], app: { options: { cookieDomain: 'apps.example' } } };
  for (const [name, value, expected] of [
    ['Set-Cookie', 'a=1; domain = .Apps.example ; Secure', 'a=1; domain = .Apps.example ; Secure'],
    ['Set-Cookie', 'a=1; Domain=apps.example; Domain=example', 'a=1; Domain=apps.example'],
    ['Set-Cookie', 'xylem=1; Domain=apps.example'],
    ['Set-Cookie', '= xylem=1; Domain=apps.example'],
    ['Set-Cookie', '=__Host-xylem=1; Domain=apps.example'],
    ['Set-Cookie', '__Host-xylem-post=1; Domain=apps.example'],
    ['Set-Cookie', 'a=1; Domain=other.apps.example', 'a=1'],
    ['Clear-Site-Data', '"cookies", "storage"', '"storage"'],
    ['Clear-Site-Data', '"*"', '"storage"'],
    ['Clear-Site-Data', '"cookies"'],
  ])
    assert.equal(buildClientResponseFields([[name, value]], request)[0]?.[1], expected);
});

test('a lifetime survives in every spelling that browsers accept', () => {
  for (const [name, value, expected] of [
    ['Expires', 'Fri, 01 Jan 2027 00:01:00 UTC', 60],
    ['Expires', 'Fri, 01 Jan 2027 01:01:00 +0100', 60],
    ['Expires', 'Fri Jan  1 00:01:00 2027', 60],
    ['Expires', '3000', 0],
    ['Cache-Control', 'max-age=60; public', 60],
    ['Cache-Control', 'max-age=-1', -1],
  ]) {
    const headers = Object.entries({ Date: 'Fri, 01 Jan 2027 00:00:00 GMT', [name]: value });
    assert.equal(new Map(markPrivate(headers, 200)).get('Cache-Control'), `private, max-age=${expected}`, value);
  }
});
