import assert from 'node:assert/strict';
import { test } from 'node:test';
import { status } from '@grpc/grpc-js';
import { LiveConnections } from './live-connections.ts';

/** Each peer answers with its value, or times out if that is undefined. */
function createLive(answers: Record<string, object | undefined>): LiveConnections {
  const peers = {
    names: () => Object.keys(answers),
    get: (name) => ({ unary: async () => answers[name] ?? Promise.reject(new Error('deadline exceeded')) }),
  };
  const roster = { listConnectionGaps: async () => [] };
  return new LiveConnections({ proxy: 'p1', dials: { live: () => [], end: () => undefined }, peers, roster });
}

test('a list names the root proxies that did not respond', async () => {
  const p2 = { connections: [{ id: 'c1', ageMs: 1n }], leftOut: 0 };
  assert.deepEqual(await createLive({ p2 }).list(''), p2);
  assert.deepEqual(await createLive({ p2, p3: undefined }).list(''), {
    ...p2,
    omission: 'root proxy p3 did not respond, so some connections may be missing',
  });
});

test('a connection is reported as not found only if every root proxy has answered', async () => {
  const end = (answers) => createLive(answers).end({ id: 'c1', user: 'alice', any: false });
  await end({ p2: { ended: true }, p3: undefined });
  await assert.rejects(end({ p2: { ended: false } }), { code: status.NOT_FOUND });
  await assert.rejects(end({ p2: { ended: false }, p3: undefined }), { code: status.UNAVAILABLE, message: /p3/ });
});
