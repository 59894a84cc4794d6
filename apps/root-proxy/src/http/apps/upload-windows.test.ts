import assert from 'node:assert/strict';
import { EventEmitter } from 'node:events';
import { test } from 'node:test';
import { memoryBudgetUsed } from '@xylem/connection';
import { UploadWindows } from './upload-windows.ts';

const MIB = 1_048_576;

for (const [name, clients, expected] of [
  ['a small request keeps the default window', [{ sent: 1_000 }], ['0.25 MiB, 0 refused']],
  ['a single upload gets the largest window', [{}], ['8 MiB, 0 refused']],
  ['a window waits for the previous change', [{ pendingSettingsAck: true }], ['0.25 MiB, 0 refused']],
  ['many uploads share the memory', [{ count: 100 }, { count: 4 }], ['0.25 MiB, 0 refused', '2 MiB, 0 refused']],
  ['stalled uploads shrink the window', [{ count: 60, held: MIB }], ['0.0625 MiB, 0 refused']],
  [
    'whoever holds the most loses uploads, although those of another are larger',
    [
      { owner: 'alice', held: 8 * MIB },
      { count: 60, held: MIB },
    ],
    ['0.0625 MiB, 0 refused', '0.0625 MiB, 5 refused'],
  ],
]) {
  test(name, (t) => {
    t.mock.timers.enable({ apis: ['setInterval', 'Date'] });
    t.mock.method(performance, 'now', Date.now);
    const [windows, streams, usedBefore] = [new UploadWindows(() => 64 * MIB), [], memoryBudgetUsed()];
    const sessions = clients.map(({ count = 1, held = 0, sent = MIB, owner = '', ...state }) => {
      const session = { ...state, socket: { bytesRead: 0 }, initialWindowSize: MIB / 4, refused: 0 };
      session.settings = (settings) => Object.assign(session, settings);
      for (let index = 0; index < count; index += 1) {
        streams.push(Object.assign(new EventEmitter(), { readableLength: held }));
        windows.add(session, { stream: streams.at(-1), exchange: { owner, refuse: () => (session.refused += 1) } });
      }
      session.socket.bytesRead = sent;
      return session;
    });
    t.mock.timers.tick(25);
    assert.deepEqual(
      sessions.map((each) => `${each.initialWindowSize / MIB} MiB, ${each.refused} refused`),
      expected,
    );
    assert.ok(memoryBudgetUsed() > usedBefore);
    for (const stream of streams) stream.emit('end');
    t.mock.timers.tick(2_000);
    assert.deepEqual([sessions[0].initialWindowSize, memoryBudgetUsed()], [MIB / 4, usedBefore]);
  });
}
