import assert from 'node:assert/strict';
import { test } from 'node:test';
import { setImmediate as nextTurn } from 'node:timers/promises';
import { KeptChannel } from './kept-channel.ts';

function createKept() {
  const channels = [];
  const kept = new KeptChannel(() => {
    const { promise: lost, resolve: lose } = Promise.withResolvers();
    const channel = { id: channels.length, lost, lose, isClosed: false, connect: async () => undefined };
    channels.push(Object.assign(channel, { close: () => (channel.isClosed = true) }));
    return channel;
  });
  const ask = async () => (await kept.call(async (channel) => (await channel.answer?.()) ?? channel)).id;
  return { kept, channels, ask };
}

for (const [event, cause, expected, isClosed] of [
  ['nothing', () => undefined, 0, false],
  ['a GOAWAY', ({ first }) => first.lose(), 1, false],
  ['a failed call', ({ first }) => (first.answer = () => Promise.reject(new Error('reset'))), 1, true],
  ['a call without an answer', ({ first }) => (first.answer = () => new Promise(() => undefined)), 1, true],
  ['a network change', ({ kept }) => kept.close(), 1, true],
  ['five idle minutes', ({ timers }) => timers.tick(300_000), 1, true],
])
  test(`after ${event as string}, calls use connection ${expected as number}`, async ({ mock: { timers } }) => {
    timers.enable({ apis: ['setTimeout'] });
    const { kept, channels, ask } = createKept();
    assert.deepEqual(await Promise.all([ask(), ask()]), [0, 0]);
    cause({ kept, first: channels[0], timers });
    await nextTurn();
    const answers = Promise.all([ask(), ask()]);
    await nextTurn();
    timers.tick(1_000);
    assert.deepEqual(await answers, [expected, expected]);
    assert.deepEqual([channels.length, channels[0].isClosed], [expected + 1, isClosed]);
  });

test('a call that fails on a new connection is not repeated', async () => {
  const { kept, channels } = createKept();
  await assert.rejects(
    kept.call(() => Promise.reject(new Error('refused'))),
    /refused/,
  );
  assert.equal(channels.length, 1);
});
