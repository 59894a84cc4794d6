import assert from 'node:assert/strict';
import { text } from 'node:stream/consumers';
import { test } from 'node:test';
import { setImmediate as nextTurn } from 'node:timers/promises';
import { createDuplexPair } from './duplex-pair.ts';

test('each direction of a pair ends by itself', async () => {
  const [near, far] = createDuplexPair();
  near.write('one, ');
  near.end('two');
  assert.equal(await text(far.iterator({ destroyOnReturn: false })), 'one, two');
  far.end('three');
  assert.equal(await text(near), 'three');
});

for (const error of [new Error('reset'), undefined]) {
  test(`a side that is destroyed ${error ? 'with' : 'without'} an error frees what the other has not read`, async () => {
    const [near, far] = createDuplexPair();
    for (let count = 0; count < 16; count += 1) near.write(Buffer.alloc(65_536));
    await nextTurn();
    assert.deepEqual([near.writableLength, far.readableLength], [16 * 65_536, 65_536]);
    near.on('error', () => undefined).destroy(error);
    await nextTurn();
    assert.deepEqual([near.writableLength, far.destroyed, far.readableLength], [0, error !== undefined, 65_536]);
  });
}
