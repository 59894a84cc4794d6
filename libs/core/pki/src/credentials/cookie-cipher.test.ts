import assert from 'node:assert/strict';
import { test } from 'node:test';
import { CookieCipher } from './cookie-cipher.ts';

test('a value with a stray character does not decrypt, whatever its length', () => {
  const cipher = new CookieCipher(Buffer.alloc(32, 'k'));
  for (const text of ['a', 'ab', 'abc']) {
    const sealed = cipher.encrypt(text, 'test');
    assert.equal(cipher.decrypt(sealed, 'test'), text);
    for (const stray of ['x', '=', ' ']) assert.equal(cipher.decrypt(sealed + stray, 'test'), undefined);
  }
});
