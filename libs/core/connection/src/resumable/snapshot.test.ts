// @test-alone: all connections of a process share its buffers, memory budget and timers.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { PooledBuffer } from '../buffer-pool.ts';
import type { Endpoint, EndpointListener } from '../endpoint.ts';
import { RESUME_TIMEOUT_MS, ResumableConnections } from './resumable-connections.ts';
import type { ResumableEndpoint } from './resumable-endpoint.ts';

/** A lane or a listener that notes what it is told. */
function createRecorder(): Endpoint & EndpointListener & { readonly seen: string[] } {
  const seen: string[] = [];
  const note = (event: string) => () => void seen.push(event);
  const nothing = (): void => undefined;
  return {
    ...{ seen, start: nothing, pause: nothing, resume: nothing, drained: nothing, confirmed: nothing },
    ...{ end: note('end'), ended: note('ended'), flushed: note('flushed') },
    write: (pieces) => seen.push(pieces.join('')) > 0,
    read: (piece) => void seen.push(String(piece)),
    reset: (reason) => void seen.push(`reset ${reason}`),
    lost: (reason) => void seen.push(`lost ${reason}`),
  };
}

/** Lets `before` use a connection, and then continues it in a new table. */
function restart(before: (side: ResumableEndpoint, table: ResumableConnections) => void) {
  const clock = { now: 0 };
  const old = new ResumableConnections({ now: () => clock.now });
  const first = old.begin('c', 'alice', createRecorder());
  first.start(createRecorder());
  before(first, old);
  clock.now = 5_000;
  const [snapshot] = old.snapshot();
  old.close('the process has exited');
  const table = new ResumableConnections({ now: () => clock.now });
  const [side, listener] = [table.restore(snapshot), createRecorder()];
  if (!side.isReset) side.start(listener);
  side.repeatEnds();
  return { table, side, listener, clock, snapshot };
}

function resumeFrom(side: ResumableEndpoint, receivedBytes: number): string[] {
  const lane = createRecorder();
  side.attach(lane, receivedBytes);
  return lane.seen;
}

test('a restored connection resends what the user lacks, and reports what it has received', () => {
  const { table, side } = restart((first) => {
    first.write([Buffer.from('0123456789')], 10);
    first.confirmed(2, false);
    first.read(Buffer.from('abc'));
  });
  assert.deepEqual(table.takeOver('c', 'alice', 1), { side, receivedBytes: 3 });
  assert.deepEqual(resumeFrom(side, 4), ['456789']);
});

test('a restored connection is reset if the user asks for data that was acknowledged', () => {
  const { side, listener } = restart((first) => {
    first.write([Buffer.from('0123')], 4);
    first.confirmed(2, false);
  });
  assert.deepEqual(resumeFrom(side, 1), ['reset data-loss']);
  assert.deepEqual(listener.seen, ['lost data-loss']);
});

test('a restored connection refuses another owner and an earlier attempt', () => {
  const { table } = restart((_, old) => old.takeOver('c', 'alice', 7));
  assert.equal(table.takeOver('c', 'eve', 8), 'unknown');
  assert.equal(table.takeOver('c', 'alice', 7), 'old');
});

test('each end of a restored connection is passed on exactly once', () => {
  const { side, listener } = restart((first) => {
    first.end();
    first.confirmed(0, true);
    first.ended();
  });
  const lane = resumeFrom(side, 0);
  side.end();
  side.ended();
  assert.deepEqual(lane, ['end']);
  assert.deepEqual(listener.seen, ['ended', 'flushed']);
});

test('an abandoned lane acknowledges nothing that the snapshot lacks, and reports no reset', () => {
  const [table, lane] = [new ResumableConnections(), createRecorder()];
  const side = table.begin('c', 'alice', { ...lane, confirm: (bytes) => void lane.seen.push(`confirm ${bytes}`) });
  side.start(createRecorder());
  table.abandonLanes();
  side.read(Buffer.from('late'));
  side.confirm();
  side.reset('peer-reset', '');
  assert.deepEqual(lane.seen, []);
});

test('a restored reset still delivers the final data', () => {
  const { side } = restart((first, old) => {
    first.write([Buffer.from('bye')], 3);
    first.reset('peer-reset', '');
    old.finish('c');
  });
  assert.deepEqual(resumeFrom(side, 0), ['bye', 'reset peer-reset']);
});

test('a restart does not extend the time in which a connection can be resumed', () => {
  const { table, listener, clock } = restart((first) => first.lost('tunnel-lost', ''));
  clock.now = RESUME_TIMEOUT_MS - 1;
  table.sweep();
  assert.deepEqual(listener.seen, []);
  clock.now += 1;
  table.sweep();
  assert.deepEqual(listener.seen, ['lost timeout']);
});

test('the data of a snapshot does not return to the buffer pool', () => {
  const { snapshot } = restart((first) => {
    const pooled = new PooledBuffer(6);
    pooled.append(Buffer.from('secret'));
    first.write([pooled.contents()], 6, pooled);
    pooled.release();
  });
  new PooledBuffer(6).append(Buffer.from('others'));
  assert.equal(snapshot.unacked.join(''), 'secret');
});
