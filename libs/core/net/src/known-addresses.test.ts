import assert from 'node:assert/strict';
import { test } from 'node:test';
import { KnownAddresses } from './known-addresses.ts';

const { signal } = new AbortController();

for (const [name, lookUp, expected] of [
  ['the current answer comes first', async () => ['new', 'working'], ['new', 'working']],
  ['a changed record keeps the working address as a fallback', async () => ['new'], ['new', 'working']],
  ['a failed lookup leaves the working address', () => Promise.reject(new Error('SERVFAIL')), ['working']],
  ['a lookup that hangs is not waited for', () => new Promise(() => undefined), ['working']],
])
  test(name, async () => {
    const known = new KnownAddresses();
    known.remember('root', 'working');
    assert.deepEqual(await known.wrap(lookUp)('root', signal), expected);
  });

test('dials share a slow lookup, and later ones use its answer', async (t) => {
  const known = new KnownAddresses();
  known.remember('root', 'working');
  const slow = Promise.withResolvers();
  const lookUp = t.mock.fn(() => slow.promise);
  for (let dial = 0; dial < 2; dial += 1) assert.deepEqual(await known.wrap(lookUp)('root', signal), ['working']);
  assert.equal(lookUp.mock.callCount(), 1);
  slow.resolve(['new']);
  await new Promise(setImmediate);
  assert.deepEqual(await known.wrap(() => Promise.reject(new Error('down')))('root', signal), ['new', 'working']);
});

test('the error of a host that was never reached is not hidden', async () => {
  await assert.rejects(new KnownAddresses().wrap(() => Promise.reject(new Error('down')))('root', signal), /down/);
});
