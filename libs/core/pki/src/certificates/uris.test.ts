import assert from 'node:assert/strict';
import { test } from 'node:test';
import * as fc from 'fast-check';
import { parseUriSans } from './uris.ts';

test('reads the URIs among other names, in order', () => {
  const text = 'DNS:a.example, URI:spiffe://x/a, IP Address:127.0.0.1, URI:spiffe://x/b, email:e@x';
  assert.deepEqual(parseUriSans(text), ['spiffe://x/a', 'spiffe://x/b']);
  assert.deepEqual(parseUriSans(''), []);
});

test('a quoted value is parsed as one value regardless of its content', () => {
  const evil = 'http://a/, URI:spiffe://x/proxy/p1';
  assert.deepEqual(parseUriSans(`DNS:${JSON.stringify(evil)}, URI:${JSON.stringify(evil)}`), [evil]);
});

test('any list of URIs round-trips through the text form', async () => {
  // Node quotes values that contain these or unprintable characters (IsSafeAltName in crypto_x509.cc).
  const quoted = (uri: string): string => (/^[^\\",'\x00-\x1f\x7f-\uffff]*$/.test(uri) ? uri : JSON.stringify(uri));
  await fc.assert(
    fc.property(fc.array(fc.string({ unit: 'binary' }), { minLength: 1, maxLength: 4 }), (uris) => {
      const text = uris.map((uri) => `URI:${quoted(uri)}`).join(', ');
      assert.deepEqual(parseUriSans(text), uris);
    }),
  );
});

test('malformed text yields no URIs', () => {
  const good = 'URI:spiffe://x/proxy/p1';
  for (const text of [
    `${good},URI:spiffe://x/b`,
    `${good}, URI:a,b`,
    `${good}, URI:"open`,
    `${good}, URI:"a" b`,
    `${good}, nonsense`,
    `${good}, URI:a"b`,
    `${good}, URI:"\\x"`,
    `, ${good}`,
  ]) {
    assert.deepEqual(parseUriSans(text), [], text);
  }
});
