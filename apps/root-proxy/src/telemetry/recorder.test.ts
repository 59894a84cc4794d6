import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { AuditEntry } from '@xylem/audit';
import { startTelemetry } from '@xylem/service';
import type { Telemetry } from '@xylem/service';
import { carry } from '@xylem/wire';
import { ProxyRecorder } from './recorder.ts';

const target = { user: 'alice', leaf: 'berlin', node: 'web', port: 80 };
const userRequest = { who: undefined, signature: undefined };
const ORDER = { ...target, userRequest, source: '192.0.2.1:1', hops: 0, timeoutMs: 0, traceparent: '' };

interface Opened {
  readonly recorder: ProxyRecorder;
  readonly written: readonly AuditEntry[];
  /** The lines written to the log. */
  readonly lines: readonly string[];
  readonly metrics: Telemetry['metrics'];
}

async function opened(): Promise<Opened> {
  const written: AuditEntry[] = [];
  const lines: string[] = [];
  const commit = async (entry: AuditEntry): Promise<void> => void written.push(entry);
  const audit = {
    healthy: true,
    record: (entry: AuditEntry) => void written.push(entry),
    commit,
    close: async () => {},
  };
  const logDestination = { write: (line: string) => void lines.push(line) };
  const options = { service: 'root-proxy', instance: 'p1', version: 'test', logLevel: 'warn', logDestination } as const;
  const telemetry = await startTelemetry(options);
  return { recorder: new ProxyRecorder(telemetry, audit), written, lines, metrics: telemetry.metrics };
}

test('A52: dials rejected by quotas are counted in metrics but do not flood the audit log', async () => {
  const { recorder, written } = await opened();
  for (const outcome of ['overloaded', 'denied'] as const)
    recorder.dialAnswered(ORDER, 'c', outcome, '', { kind: 'none' }, 0);
  assert.deepEqual(
    written.map(({ kind }) => kind),
    ['dial.denied'],
  );
});

test('a failed dial to a share does not count towards the alert for failing dials', async () => {
  const { recorder, metrics } = await opened();
  for (const leaf of ['berlin', `xylem-share-${'1'.repeat(32)}`])
    recorder.dialAnswered({ ...ORDER, leaf }, 'c', 'timed-out', '', { kind: 'none' }, 0);
  assert.match(metrics.render(), /^xylem_dials_total\{outcome="timed-out"\} 1$/m);
});

test('the dials of a publication are marked as those of visitors, also when a peer forwards them', async () => {
  const { recorder, written } = await opened();
  for (const order of [ORDER, { ...ORDER, login: 'l1' }, { ...ORDER, login: 'published 20000', hops: 1 }]) {
    recorder.dialAnswered(order, 'c', 'connected', '', { kind: 'none' }, 0);
    recorder.connectionClosed(order, 'c', { kind: 'clean', detail: '', upBytes: 0, downBytes: 0 }, 0);
  }
  assert.deepEqual(
    written.map(({ isVisitor }) => isVisitor),
    [false, false, false, false, true, true],
  );
});

test('A26: a forwarded dial that the agent denies is not attributed to the user whom the peer named', async () => {
  const { recorder, written } = await opened();
  const forwarded = { ...ORDER, hops: 1, source: 'proxy/p2' };
  for (const outcome of ['denied', 'connected'] as const)
    recorder.dialAnswered(forwarded, 'c', outcome, '', { kind: 'none' }, 0);
  assert.deepEqual(
    written.map(({ actor }) => actor),
    ['proxy/p2', 'user/alice'],
  );
});

test('both events of a connection carry its grant, although the request and the labels are gone at its end', async () => {
  const { recorder, written } = await opened();
  recorder.dialContext = {
    labels: new Map([['berlin', { leaf: 'berlin', labels: { env: 'prod' }, nodes: new Map() }]]),
    approvedRequests: [{ id: 'r1', rule: 'on-call', reason: 'disk full', approvedBy: 'bob', originalId: 'r0' }],
  };
  const grant = carry.Grant.fromPartial({ rules: ['request-r1'], requests: ['r1'], session: 's1', account: 'root' });
  const order = { ...ORDER, path: 'client', seal: {}, grant };
  recorder.dialAnswered(order, 'c', 'connected', '', { kind: 'none' }, 0);
  recorder.dialContext = { labels: new Map(), approvedRequests: [] };
  recorder.connectionClosed({ ...order }, 'c', { kind: 'clean', detail: '', upBytes: 1, downBytes: 2 }, 5);
  const names = ['session', 'labels', 'account', 'requests', 'requestRule', 'requestReason', 'approvedBy', 'extends'];
  const expected = ['s1', 'env=prod', 'root', 'r1', 'on-call', 'disk full', 'bob', 'r0'];
  assert.deepEqual(
    written.map(({ details }) => names.map((name) => details?.[name])),
    [expected, expected],
  );
});

test('a reason that an extension shares with its request is logged once', async () => {
  const { recorder, written } = await opened();
  const request = { rule: 'on-call', reason: 'disk full', approvedBy: 'bob', originalId: 'r0' };
  recorder.dialContext = { labels: undefined, approvedRequests: ['r0', 'r1'].map((id) => ({ ...request, id })) };
  const grant = carry.Grant.fromPartial({ requests: ['r0', 'r1'] });
  recorder.dialAnswered({ ...ORDER, seal: {}, grant }, 'c', 'connected', '', { kind: 'none' }, 0);
  assert.equal(written[0]?.details?.['requestReason'], 'disk full');
});

test('logs an unreachable registry once, and again only after a successful session', async () => {
  const { recorder, lines } = await opened();
  const fail = (): void => {
    for (const registry of ['r1:7100', 'r2:7100', 'r1:7100']) recorder.sessionFailed(registry, 'connection refused');
  };
  fail();
  assert.equal(lines.length, 2);
  recorder.registryConnected(1n, 'r1');
  assert.equal(lines.length, 3);
  fail();
  assert.equal(lines.length, 5);
});
