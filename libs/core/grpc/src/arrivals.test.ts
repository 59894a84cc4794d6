// @test-alone: it mocks a timer that the whole process shares.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { ArrivalWatch } from './arrivals.ts';

test('reports the bytes of an unfinished message and bulk data, but neither a keepalive nor silence', (t) => {
  t.mock.timers.enable({ apis: ['setInterval'] });
  const socket = { bytesRead: 9_000 };
  const reports: string[] = [];
  const watch = new ArrivalWatch(socket, {
    receivedOther: () => reports.push('alive'),
    receivedBulk: () => reports.push('bulk'),
  });
  const arrive = (bytes: number, isWholeMessage: boolean): string[] => {
    socket.bytesRead += bytes;
    if (isWholeMessage) watch.messageReceived();
    t.mock.timers.tick(2_000);
    return reports.splice(0);
  };
  assert.deepEqual(arrive(0, false), []);
  assert.deepEqual(arrive(30, true), []);
  assert.deepEqual(arrive(30, false), ['alive']);
  assert.deepEqual(arrive(0, false), []);
  assert.deepEqual(arrive(4_096, false), ['alive', 'bulk']);
  assert.deepEqual(arrive(4_096, true), ['bulk']);
  watch.stop();
  assert.deepEqual(arrive(4_096, false), []);
});
