import assert from 'node:assert/strict';
import { test } from 'node:test';
import { LogRecorder } from './recorder.ts';

test('waiting for an event does not rescan the lines of other events', async () => {
  const recorder = new LogRecorder();
  const awaited = recorder.until('p1 stops', () => recorder.events('service.stopped', 'p1')[0], 10_000);
  const line = { service: 'p1', level: 'info', fields: {} };
  recorder.record({ ...line, event: 'tunnel.attached' });
  let reads = 0;
  for (const key of ['event', 'service', 'at'])
    Object.defineProperty(recorder.lines[0], key, { get: () => (reads += 1) });
  recorder.record({ ...line, service: 'p2', event: 'service.stopped' });
  recorder.record({ ...line, event: 'service.stopped' });
  assert.equal((await awaited).service, 'p1');
  assert.equal(reads, 0);
});
