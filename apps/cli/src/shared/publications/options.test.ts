import assert from 'node:assert/strict';
import { test } from 'node:test';
import { appendSource, explainPrivateSources } from './options.ts';

test('a limit to a private network gets a note', () => {
  for (const sources of [undefined, ['any'], ['203.0.113.0/24', '2001:db8::/32'], ['127.0.0.2']])
    assert.equal(explainPrivateSources(sources), '');
  assert.match(explainPrivateSources(['203.0.113.7', '192.168.1.0/24']), /192\.168\.1\.0\/24 is a private network/);
});

test('a malformed --source is a usage error', () => {
  assert.deepEqual(appendSource('192.0.2.7', appendSource('::1')), ['::1', '192.0.2.7']);
  for (const [text, earlier] of [['home.example'], ['192.0.2.7/24'], ['::1', ['any']]])
    assert.throws(() => appendSource(text, earlier), { status: 2, message: /^invalid source/ });
});
