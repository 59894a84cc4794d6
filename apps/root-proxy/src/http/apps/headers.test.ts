import assert from 'node:assert/strict';
import { test } from 'node:test';
import { markPrivate } from './caching.ts';
import { removeProxyFields } from './headers.ts';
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
    assert.deepEqual(Object.fromEntries(listIdentityHeaders('carol', assertion)), {
      'Xylem-User': 'carol',
      'Xylem-Assertion': assertion,
      ...expected,
    });
  }
});
