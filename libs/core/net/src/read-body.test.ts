import assert from 'node:assert/strict';
import { Readable } from 'node:stream';
import { test } from 'node:test';
import { readBody } from './read-body.ts';

const chunks = (): Readable => Readable.from([Buffer.from('ab'), Buffer.from('cd')]);

test('a body is read whole up to the limit', async () => {
  assert.equal(String(await readBody(chunks(), 4)), 'abcd');
  assert.equal((await readBody(null, 4)).length, 0);
});

test('a body over the limit is refused and its stream destroyed', async () => {
  const stream = chunks();
  await assert.rejects(readBody(stream, 1), /longer than 1 bytes/);
  assert.ok(stream.destroyed);
  await assert.rejects(
    readBody(chunks(), 3, () => new RangeError()),
    RangeError,
  );
});
