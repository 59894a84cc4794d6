import assert from 'node:assert/strict';
import { test } from 'node:test';
import { setImmediate } from 'node:timers/promises';
import { PooledConnectionWatch } from './pooled-watch.ts';

const [OLD, NEW] = ['10.0.0.1', '10.0.0.2'];

/**
 * Watches a connection that awaits an answer and an idle one to the same server, for 70 s. `row` gives the kernel's state
 * of the first by the second. Returns the second of each event.
 */
async function watch(t, { host = 'app.lan', remote = OLD, answer = [OLD], row, isMetered, isAnswering }) {
  t.mock.timers.enable({ apis: ['setTimeout', 'Date'] });
  t.mock.method(performance, 'now', Date.now);
  const [seen, counts] = [{}, { lookups: 0, reads: 0 }];
  const note = (event) => (seen[event] ??= Date.now() / 1_000);
  const resolve = async () => {
    counts.lookups += 1;
    if (answer instanceof Error) throw answer;
    return answer;
  };
  const findRow = async () => {
    counts.reads += 1;
    return row && { queuedBytes: 100, unanswered: row(Date.now() / 1_000) };
  };
  const pooled = new PooledConnectionWatch({ resolve, isMetered, findRow });
  const socket = { remoteAddress: remote, bytesRead: 0, bytesWritten: 100, setKeepAlive: () => note('probed') };
  const [busy, idle] = [Promise.withResolvers(), Promise.withResolvers()];
  const abort = () => busy.resolve(note('reset'));
  pooled.add({ closed: busy.promise, awaitsAnswer: true, retire() {}, abort }, socket, { host });
  pooled.add({ closed: idle.promise, awaitsAnswer: false, retire: () => note('retired') }, socket, { host });
  for (let second = 1; second <= 80; second += 1) {
    if (second === 71) for (const { resolve: close } of [busy, idle]) close();
    if (isAnswering) socket.bytesRead += 1;
    await setImmediate();
    t.mock.timers.tick(1_000);
    await setImmediate();
  }
  return { seen, ...counts };
}

const silent = (second) => Math.floor(Math.log2(5 * second));

for (const [name, setting, seen, lookups, reads] of [
  ['a name that still has the address', { answer: [NEW, OLD] }, {}, 14, 1],
  ['another spelling of the address', { remote: 'fd00::1', answer: ['FD00:0::1'] }, {}, 14, 1],
  ['a name that has moved', { answer: [NEW] }, { retired: 5, probed: 5 }, 1, 1],
  ['a move at a metered agent', { answer: [NEW], isMetered: true }, { retired: 60, probed: 60 }, 1, 1],
  ['a failed lookup', { answer: new Error('timeout') }, {}, 14, 1],
  ['an IP address', { host: OLD, answer: [NEW] }, {}, 0, 1],
  ['a server that acknowledges nothing', { row: silent }, { retired: 11, reset: 11 }, 14, 10],
  ['the same after a move', { row: silent, answer: [NEW] }, { retired: 5, probed: 5, reset: 6 }, 1, 5],
  ['a server that does not read', { row: () => 0 }, {}, 14, 69],
  ['a probe that is always on its way', { row: () => 1 }, {}, 14, 69],
  ['a lossy link', { row: (second) => 2 + (second % 5) }, {}, 14, 69],
  ['a server that keeps answering', { row: silent, isAnswering: true }, {}, 14, 0],
])
  test(`the watch of pooled connections judges ${name as string}`, async (t) => {
    assert.deepEqual(await watch(t, setting), { seen, lookups, reads });
  });
