import assert from 'node:assert/strict';
import { test } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import { observeFileCredentials } from './file-credentials.ts';
import { startTelemetry } from './telemetry.ts';

test('the event loop delay reports how long the loop was blocked since the previous scrape', async () => {
  const { metrics } = await startTelemetry({ service: 'test', instance: 't1', version: '1', logLevel: 'error' });
  const longest = (): number =>
    Number(/^process_event_loop_delay_seconds\{quantile="1"\} (.+)$/m.exec(metrics.render())?.[1]);
  assert.equal(longest(), 0);
  await sleep(120);
  await sleep(120);
  Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 400);
  await sleep(120);
  assert.ok(longest() >= 0.3);
  assert.equal(longest(), 0);
});

test('reloads of certificate files are counted by result', async () => {
  const logDestination = { write: () => undefined };
  const telemetry = await startTelemetry({
    service: 'test',
    instance: 't1',
    version: '1',
    logLevel: 'error',
    logDestination,
  });
  observeFileCredentials(telemetry, (report) => {
    report({ kind: 'reloaded', notAfterMs: 0 });
    report({ kind: 'reload-failed', detail: 'the key does not match' });
    report({ kind: 'reload-failed', detail: 'the key does not match' });
    report({ kind: 'untrusted', detail: 'unknown issuer' });
    return { notAfterMs: () => 0 };
  });
  assert.deepEqual(telemetry.metrics.render().match(/^xylem_tls_reloads_total.*/gm), [
    'xylem_tls_reloads_total{result="reloaded"} 1',
    'xylem_tls_reloads_total{result="failed"} 2',
  ]);
});

for (const [node, events] of [
  ['26.10.0', ['warn process.runtime_vulnerable']],
  ['99.0.0', []],
] as const)
  test(`a service on Node.js ${node} logs ${events.length === 0 ? 'no' : 'one'} warning at startup`, async (t) => {
    const actual = process.versions.node;
    Object.defineProperty(process.versions, 'node', { value: node });
    t.after(() => Object.defineProperty(process.versions, 'node', { value: actual }));
    const lines: { level: string; event: string }[] = [];
    const logDestination = { write: (line: string) => void lines.push(JSON.parse(line)) };
    await startTelemetry({
      service: 'test',
      instance: 't1',
      version: '1',
      logLevel: 'warn',
      logDestination,
      checksRuntime: true,
    });
    assert.deepEqual(
      lines.map(({ level, event }) => `${level} ${event}`),
      events,
    );
  });
