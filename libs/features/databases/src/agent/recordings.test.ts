import assert from 'node:assert/strict';
import { test } from 'node:test';
import { listStatements } from '@xylem/recordings/view';
import { createStatementLog } from '../statements/log.ts';
import { DatabaseRecordings } from './recordings.ts';

function start() {
  const [events, { promise: failed, resolve: fail }] = [[], Promise.withResolvers()];
  const statements = (output, record) => events.push([0, 'o', output], [0, 'x-statements', `[${record}]`]);
  const recorder = {
    events,
    statements,
    failed,
    fail,
    finished: failed,
    bytes: 0,
    isEnded: false,
    drained() {},
    end: () => (recorder.isEnded = true),
  };
  return recorder;
}

/** Alice has used up her separate recordings. */
function open(t) {
  t.mock.timers.enable({ apis: ['setTimeout'] });
  const recordings = new DatabaseRecordings({ start }, { deliver() {} });
  const failures = [];
  const join = (user = 'alice', login = 'shop') =>
    recordings.join({ user, login }, 'p1', (message) => failures.push(message));
  for (let count = 0; count < 100; count++) {
    const joined = join();
    joined.leave();
    assert.deepEqual([joined.connection, joined.recording.isEnded], [undefined, true]);
  }
  return { join, failures };
}

test('many connections of one account share a recording, which says whose each statement is', (t) => {
  const { join } = open(t);
  const [first, second] = [join(), join()];
  assert.notEqual(join('alice', 'archive').id, first.id);
  assert.equal(join('bob').connection, undefined);
  const logs = [first, second].map((each) => createStatementLog(each, { protocol: 'postgres' }));
  const texts = logs.map((log) => log.openText());
  for (const [index, text] of texts.entries()) text.write(Buffer.from(`select ${index + 1}`));
  for (const index of [1, 0]) logs[index].start(texts[index].end());
  assert.deepEqual(
    listStatements(first.recording.events).map(({ connection, text }) => [connection, text]),
    [
      [2, 'select 2'],
      [1, 'select 1'],
    ],
  );
  first.leave();
  t.mock.timers.tick(900_000);
  assert.deepEqual([first.recording.isEnded, join().id === first.id], [false, false]);
  second.leave();
  assert.equal(first.recording.isEnded, true);
});

test('a shared recording that fails closes all of its connections, and takes no more', async (t) => {
  const { join, failures } = open(t);
  const [{ id, recording }] = [join(), join()];
  recording.fail('full');
  await recording.failed;
  assert.deepEqual([failures, join().id === id], [['full', 'full'], false]);
});
