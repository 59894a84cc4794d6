import assert from 'node:assert/strict';
import { test } from 'node:test';
import { NOOP_TRACING, createMetrics } from '@xylem/service';
import { RequestObserver } from './observer.ts';

function createObserver(hosts: readonly string[] = [], tracing = NOOP_TRACING) {
  const [apps, metrics, toOwner] = [new Set(hosts), createMetrics({}), [] as string[]];
  const served = {
    apps,
    published: new Set(['www.example']),
    shares: { byHost: new Map([['demo.share.example', { leaf: 'site' }]]) },
    findApp: (host: string) => (apps.has(host) ? { key: host } : undefined),
    isVacantShare: (host: string) => host.endsWith('.share.example'),
  };
  const shareLog = { add: (_site, { path, status }) => toOwner.push(`${path} ${status}`) };
  const observer = new RequestObserver({ telemetry: { metrics, tracing }, served, shareLog });
  const request = (host: string, statuses = [200], target = '/'): void => {
    const exchange = { method: 'GET', target, headers: {} };
    const observed = observer.begin({ exchange, host, receivedAt: performance.now() });
    for (const status of statuses) exchange.onResponse?.({ status, headers: [] });
    observed.end();
  };
  const listLabels = () => metrics.render().match(/(?<=request_seconds_count\{app=")[^"]*/g) ?? [];
  return { observer, apps, toOwner, request, listLabels };
}

test('a label is a configured name, and goes away with its app', () => {
  const { apps, request, listLabels } = createObserver(['wiki.example']);
  for (const host of ['wiki.example', 'www.example', 'demo.share.example', 'gone.share.example', 'a.test', 'b.test'])
    request(host);
  assert.deepEqual(listLabels(), ['wiki.example', 'www.example', '(shares)', '(unknown)']);
  apps.clear();
  assert.deepEqual(listLabels(), ['www.example', '(shares)', '(unknown)']);
});

test('of 500 apps, 200 have series, and idle ones make room', (t) => {
  const hosts = Array.from({ length: 500 }, (_, index) => `app${index}.example`);
  const { request, listLabels } = createObserver(hosts);
  for (const host of hosts) request(host);
  assert.deepEqual(listLabels(), [...hosts.slice(0, 200), 'other']);
  const later = performance.now() + 16 * 60_000;
  t.mock.method(performance, 'now', () => later);
  request(hosts[0]);
  assert.deepEqual(listLabels(), [hosts[0], 'other']);
  request(hosts[499]);
  assert.deepEqual(listLabels(), [hosts[0], 'other', hosts[499]]);
});

test("a share's owner is told of a request once, without its query", () => {
  for (const [target, statuses, expected] of [
    ['/a?token=secret', [200], ['/a 200']],
    ['/a', [101, 502], ['/a 101']],
    ['/a', [], ['/a 0']],
    [`/${'a'.repeat(500)}`, [200], [`/${'a'.repeat(199)} 200`]],
    ['/.xylem/enter', [200], []],
    ['/.xylem/../.env', [200], ['/.xylem/../.env 200']],
    ['/.xylem/enter?a', [200], ['/.xylem/enter 200']],
    ['/.xylem/enter', [403], ['/.xylem/enter 403']],
  ] as const) {
    const { request, toOwner } = createObserver();
    request('demo.share.example', statuses, target);
    assert.deepEqual(toOwner, expected);
  }
});

test("a request that is not sampled keeps the caller's trace headers, and so the app's own sampling", () => {
  const context = (digit: string, flags: string): string => `00-${digit.repeat(32)}-${digit.repeat(16)}-${flags}`;
  const sent = [['traceparent', context('a', '01')]];
  for (const [flags, fields, expected] of [
    ['00', sent, sent],
    ['02', [], []],
    ['01', sent, [['traceparent', context('b', '01')]]],
    ['03', [], [['traceparent', context('b', '03')]]],
  ] as const) {
    const startSpan = () => ({ traceparent: context('b', flags) });
    const { observer } = createObserver([], { isEnabled: true, startSpan });
    const exchange = { method: 'GET', target: '/', headers: Object.fromEntries(fields) };
    assert.deepEqual(observer.begin({ exchange, host: 'www.example', source: '' }).propagate(fields), expected);
  }
});
