import assert from 'node:assert/strict';
import { PassThrough, Readable } from 'node:stream';
import { text } from 'node:stream/consumers';
import { test } from 'node:test';
import { ReplayableBody } from './replayable-body.ts';

test('a replay has every chunk, also one for which the first attempt was waiting', async () => {
  const source = new PassThrough({ objectMode: true });
  const body = new ReplayableBody({ chunks: source });
  const first = assert.rejects(text(body.chunks), /sent again/);
  source.write('a');
  await new Promise(setImmediate);
  body.rewind();
  source.write('b');
  source.end('c');
  await first;
  assert.equal(await text(body.chunks), 'abc');
});

test('only the start of a body is kept', async () => {
  for (const [bytes, expected] of [
    [262_144, true],
    [262_145, false],
  ]) {
    const body = new ReplayableBody({ chunks: Readable.from([Buffer.alloc(bytes)]) });
    assert.deepEqual([(await text(body.chunks)).length, body.isReplayable], [bytes, expected]);
  }
});
