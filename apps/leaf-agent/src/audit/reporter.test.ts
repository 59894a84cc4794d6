import assert from 'node:assert/strict';
import { EventEmitter, once } from 'node:events';
import { existsSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'node:test';
import type { TestContext } from 'node:test';
import type { AuditEntry } from '@xylem/audit';
import { eventually } from '@xylem/testkit/eventually';
import type { tunnel } from '@xylem/wire';
import { AuditEventQueue } from './queue.ts';
import { AuditReporter } from './reporter.ts';
import type { ReportTunnel } from './reporter.ts';

const CREATED: AuditEntry = { kind: 'account.created', actor: 'user/ann', subject: 'ann@web.berlin', outcome: 'done' };
const REQUEST: AuditEntry = { ...CREATED, kind: 'kubernetes.request', details: { path: 'x'.repeat(250) } };

function queueFile(t: TestContext): string {
  const directory = mkdtempSync(join(tmpdir(), 'xylem-audit-queue-'));
  t.after(() => rmSync(directory, { recursive: true }));
  return join(directory, 'queue.json');
}

function drain(queue: AuditEventQueue): tunnel.AgentAuditEvent[] {
  const events: tunnel.AgentAuditEvent[] = [];
  while (!queue.isEmpty) {
    const batch = queue.peek();
    events.push(...batch);
    queue.acknowledge(batch.length);
  }
  return events;
}

function fakeTunnel(proxy: string, respond: (events: tunnel.AgentAuditEvent[]) => number): ReportTunnel {
  const upload = (_method: unknown, { events }: tunnel.StoreAuditEventsRequest): Promise<unknown> =>
    Promise.resolve({ accepted: respond(events), retryAfterMs: 0 });
  return { proxy, channel: { upload } } as ReportTunnel;
}

function startReporter(t: TestContext, file: string, tunnels: readonly ReportTunnel[]) {
  const [local, problems] = [[] as AuditEntry[], new EventEmitter()];
  const reporter = new AuditReporter({
    local: { healthy: true, record: (entry) => void local.push(entry) },
    queueFile: file,
    tunnels: () => tunnels,
    onProblem: (detail) => void problems.emit('problem', detail),
  });
  // The reporter's own timers do not keep the process alive.
  const alive = setInterval(() => undefined, 1_000);
  t.after(() => clearInterval(alive));
  return { reporter, local, problems };
}

test('a full queue reports how many events it dropped, and keeps room for events about accounts', (t) => {
  const queue = new AuditEventQueue(queueFile(t));
  for (let index = 0; index < 6_000; index += 1) queue.add(REQUEST);
  queue.add(CREATED);
  const byKind = Map.groupBy(drain(queue), ({ kind }) => kind);
  const gaps = byKind.get('agent.events-lost') ?? [];
  assert.equal(gaps.length, 1);
  const { events } = JSON.parse(gaps[0]?.details ?? '') as { events: number };
  assert.equal(events + (byKind.get('kubernetes.request')?.length ?? 0), 6_000);
  assert.equal(byKind.get('account.created')?.length, 1);
});

test('a call stays within the size limit of a gRPC message, whatever the characters', (t) => {
  const queue = new AuditEventQueue(queueFile(t));
  const details = { path: '€'.repeat(256), query: '€'.repeat(256) };
  for (let index = 0; index < 100; index += 1) queue.add({ ...REQUEST, details });
  assert.ok(
    Buffer.byteLength(
      queue
        .peek()
        .map((event) => event.details)
        .join(''),
    ) <=
      64 * 1024,
  );
});

test('a crash during an outage and a damaged file are reported as gaps', (t) => {
  const file = queueFile(t);
  const crashed = new AuditEventQueue(file);
  crashed.add(CREATED);
  crashed.save(false);
  const kinds = (): string[] => drain(new AuditEventQueue(file)).map(({ kind }) => kind);
  assert.deepEqual(kinds(), ['account.created', 'agent.events-lost']);
  writeFileSync(file, readFileSync(file).subarray(0, 40));
  assert.deepEqual(kinds(), ['agent.events-lost']);
});

test('events wait for a root proxy that accepts them, also across a restart', async (t) => {
  const file = queueFile(t);
  const failing = fakeTunnel('p1', () => {
    throw new Error('the disk is full');
  });
  const first = startReporter(t, file, [failing]);
  first.reporter.record(CREATED);
  first.reporter.record({ ...CREATED, kind: 'dial.allowed' });
  assert.deepEqual(await once(first.problems, 'problem'), ['root proxy p1 failed: the disk is full']);
  first.reporter.close();
  assert.equal(first.local.length, 2);

  const received: string[] = [];
  startReporter(t, file, [failing, fakeTunnel('p2', (events) => received.push(...events.map(({ kind }) => kind)))]);
  await eventually(() => !existsSync(file));
  assert.deepEqual(received, ['account.created']);
});

test('events that were not acknowledged are sent again with the same IDs', async (t) => {
  const calls: string[][] = [];
  const respond = (events: tunnel.AgentAuditEvent[]): number => {
    if (calls.push(events.map(({ id }) => id)) === 1) throw new Error('the tunnel was lost');
    return 1;
  };
  const { reporter } = startReporter(t, queueFile(t), [fakeTunnel('p1', respond)]);
  reporter.record(CREATED);
  reporter.record(REQUEST);
  await eventually(() => calls.length >= 3);
  assert.equal(calls[0]?.length, 2);
  assert.deepEqual(calls.slice(1), [calls[0], calls[0]?.slice(1)]);
});

test('events for which one root proxy has no room go to another', async (t) => {
  let stored = 0;
  const tunnels = [fakeTunnel('p1', () => 0), fakeTunnel('p2', ({ length }) => ((stored += length), length))];
  const { reporter } = startReporter(t, queueFile(t), tunnels);
  t.after(() => reporter.close());
  for (let index = 0; index < 250; index += 1) reporter.record(REQUEST);
  await eventually(() => String(stored), /^250$/);
});
