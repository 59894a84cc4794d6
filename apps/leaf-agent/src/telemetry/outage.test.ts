import assert from 'node:assert/strict';
import { test } from 'node:test';
import { startTelemetry } from '@xylem/service';
import { OutageLogger } from './discovery-observer.ts';

test('logs an outage with a remedy on the 1st, 10th and 100th failure, and logs recovery at every log level', async () => {
  const lines: string[] = [];
  const logDestination = { write: (line: string) => void lines.push(line) };
  const options = {
    service: 'leaf-agent',
    instance: 'berlin/a1',
    version: '0',
    logLevel: 'warn',
    logDestination,
  } as const;
  const outage = new OutageLogger((await startTelemetry(options)).log, () => 'root.example:7200');
  outage.over();
  outage.over();
  for (let count = 0; count < 150; count += 1) outage.dialFailed('unreachable', 'connection refused');
  outage.over();
  const said = lines.map((line) => JSON.parse(line));
  assert.deepEqual(
    said.map(({ event, attempts }) => [event, attempts]),
    [
      ['root.reached', undefined],
      ['root.unreachable', 1],
      ['root.unreachable', 10],
      ['root.unreachable', 100],
      ['root.reached', 150],
    ],
  );
  assert.equal(said[1].level, 'error');
  assert.match(said[1].remedy, /firewall allows its port/);
  outage.dialFailed('handshake', "the certificate has expired; is this machine's clock right? (tls)", {
    reason: 'bad-certificate',
    hint: "is this machine's clock right?",
  });
  assert.equal(JSON.parse(lines.at(-1) ?? '').remedy, undefined, 'one remedy is enough');
  const before = lines.length;
  for (let count = 0; count < 3; count += 1)
    outage.dialFailed('timeout', 'lost', { reason: 'packet-size', hint: 'MTU?' });
  assert.equal(lines.length, before + 1, 'lost packets are logged as soon as they are found, and only once');
});
