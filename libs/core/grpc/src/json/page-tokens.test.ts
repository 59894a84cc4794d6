import assert from 'node:assert/strict';
import { test } from 'node:test';
import { decodePageToken, encodePageToken } from './page-tokens.ts';

test('a page token gives back its position, and the last page has none', () => {
  for (const position of ['', 'zoë@example.com', '~returns-', '1 a/b'])
    assert.equal(decodePageToken('ListUsers', encodePageToken('ListUsers', position)), position);
  assert.equal(encodePageToken('ListUsers', ''), '');
});

test('a page token that is invented, cut short or from another list is refused', () => {
  const token = encodePageToken('ListUsers', 'carol');
  for (const wrong of [
    'carol',
    token.slice(0, -1),
    token.slice(0, 8),
    `${token}=`,
    encodePageToken('ListTokens', 'carol'),
  ])
    assert.throws(() => decodePageToken('ListUsers', wrong), { code: 'invalid' }, wrong);
});
