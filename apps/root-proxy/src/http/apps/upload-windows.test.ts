import assert from 'node:assert/strict';
import { EventEmitter } from 'node:events';
import { test } from 'node:test';
import { memoryBudgetUsed } from '@xylem/connection';
import { UploadWindows } from './upload-windows.ts';

const MIB = 1_048_576;

for (const [name, clients, expected, waitMs = 50] of [
  ['a small request keeps the default window', [{ sent: 1_000 }], ['0.25 MiB, 0 refused']],
  ['a single upload gets the largest window', [{}], ['8 MiB, 0 refused']],
  ['so does an upload of unknown length', [{ request: { headers: {} } }], ['8 MiB, 0 refused']],
  ['a window waits for the previous change', [{ pendingSettingsAck: true }], ['0.25 MiB, 0 refused']],
  ['many uploads share the memory', [{ count: 100 }, { count: 4 }], ['0.25 MiB, 0 refused', '2 MiB, 0 refused']],
  ['stalled uploads shrink the window', [{ count: 60, held: MIB }], ['0.0625 MiB, 0 refused']],
  [
    'whoever holds the most loses uploads, although those of another are larger',
    [
      { request: { owner: 'alice' }, held: 8 * MIB },
      { count: 60, held: MIB },
    ],
    ['0.0625 MiB, 0 refused', '0.0625 MiB, 5 refused'],
  ],
  [
    'a window does not shrink while data may be queued',
    [{ count: 60, held: MIB, state: { localWindowSize: 1 } }],
    ['0.25 MiB, 0 refused'],
  ],
  [
    'among unidentified requests, the longest queue loses',
    [
      { count: 60, held: MIB, request: { owner: undefined } },
      { held: 8 * MIB, request: { owner: undefined } },
    ],
    ['0.0625 MiB, 5 refused', '0.0625 MiB, 0 refused'],
  ],
  ['unsent responses count', [{ count: 65, unsent: MIB, request: { body: undefined } }], ['0.25 MiB, 2 refused'], 250],
  [
    'headers count, even before a timer runs',
    [{ count: 64, request: { body: undefined, fields: [['a', 'b'.repeat(MIB)]] } }],
    ['0.25 MiB, 1 refused'],
    0,
  ],
]) {
  test(name, (t) => {
    t.mock.timers.enable({ apis: ['setTimeout', 'Date'] });
    t.mock.method(performance, 'now', Date.now);
    const [windows, streams, usedBefore] = [new UploadWindows(() => 64 * MIB), [], memoryBudgetUsed()];
    const sessions = clients.map(({ count = 1, held = 0, unsent = 0, sent = MIB, request, ...state }) => {
      const session = {
        state: { localWindowSize: 0 },
        setLocalWindowSize() {},
        ...state,
        initialWindowSize: MIB / 4,
        refused: 0,
      };
      session.settings = (settings) => Object.assign(session, settings);
      const exchange = {
        owner: '',
        fields: [],
        headers: { 'content-length': sent },
        body: {},
        refuse: () => (session.refused += 1),
        ...request,
      };
      for (let index = 0; index < count; index += 1) {
        streams.push(Object.assign(new EventEmitter(), { readableLength: held, writableLength: unsent }));
        windows.add(session, { stream: streams.at(-1), exchange });
      }
      return session;
    });
    for (let ms = 0; ms < waitMs; ms += 25) t.mock.timers.tick(25);
    assert.deepEqual(
      sessions.map((each) => `${each.initialWindowSize / MIB} MiB, ${each.refused} refused`),
      expected,
    );
    assert.ok(memoryBudgetUsed() > usedBefore);
    for (const stream of streams) stream.emit('close');
    t.mock.timers.tick(2_000);
    assert.equal(memoryBudgetUsed(), usedBefore);
  });
}

for (const [name, count, expected] of [
  ['an upload whose window fits is checked four times a second', 1, 4],
  ['uploads whose windows exceed the free memory are checked 40 times a second', 20, 40],
]) {
  test(name, (t) => {
    t.mock.timers.enable({ apis: ['setTimeout'] });
    const limitBytes = t.mock.fn(() => MIB);
    const windows = new UploadWindows(limitBytes);
    const session = { state: { localWindowSize: 0 }, setLocalWindowSize() {}, settings() {} };
    const stream = Object.assign(new EventEmitter().setMaxListeners(count), { readableLength: 0, writableLength: 0 });
    for (let index = 0; index < count; index += 1)
      windows.add(session, { stream, exchange: { fields: [], headers: {}, body: {} } });
    limitBytes.mock.resetCalls();
    for (let ms = 0; ms < 1_000; ms += 25) t.mock.timers.tick(25);
    assert.equal(limitBytes.mock.callCount(), expected);
    stream.emit('close');
    t.mock.timers.tick(2_000);
  });
}
