import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { SERIES_LIMIT, createMetrics } from './metrics.ts';
import type { Metrics } from './metrics.ts';
import { ATTRIBUTE, EVENT, METRIC, SPAN } from './names.ts';

function made(): Metrics {
  return createMetrics({ service_name: 'xylem-test', service_instance_id: 'i1' });
}

function lines(metrics: Metrics, prefix: string): string[] {
  return metrics
    .render()
    .split('\n')
    .filter((line) => line.startsWith(prefix));
}

describe('metrics', () => {
  it('renders counters and observed values as Prometheus text', () => {
    const metrics = made();
    const dials = metrics.counterBy(METRIC.dials, ['connected', 'refused']);
    dials.add('connected');
    dials.add('connected', 2);
    metrics.counter(METRIC.rootProxiesLost).add();
    metrics.observe(METRIC.openConnections, () => 4);
    metrics.observe(METRIC.tunnels, () => [
      { labels: { leaf: 'berlin', state: 'claimed' }, value: 2 },
      { labels: { leaf: 'berlin', state: 'standby' }, value: 1 },
    ]);
    const text = metrics.render();
    for (const line of [
      '# TYPE xylem_dials_total counter',
      '# HELP xylem_dials_total Dials at the root proxy where their users came in.',
      'xylem_dials_total{outcome="connected"} 3',
      'xylem_dials_total{outcome="refused"} 0',
      'xylem_root_proxies_lost_total 1',
      '# TYPE xylem_connections gauge',
      'xylem_connections 4',
      'xylem_tunnels{leaf="berlin",state="claimed"} 2',
      'xylem_tunnels{leaf="berlin",state="standby"} 1',
      'target_info{service_name="xylem-test",service_instance_id="i1"} 1',
    ]) {
      assert.ok(text.split('\n').includes(line), `${line}\n--- in ---\n${text}`);
    }
  });

  it('renders histograms in seconds', () => {
    const metrics = made();
    metrics.histogram(METRIC.dialSeconds).record(0.03);
    assert.deepEqual(
      lines(metrics, 'xylem_dial_seconds_bucket').filter((line) => /"(0.025|0.05|30|\+Inf)"/.test(line)),
      ['0.025"} 0', '0.05"} 1', '30"} 1', '+Inf"} 1'].map((end) => `xylem_dial_seconds_bucket{le="${end}`),
    );
    assert.deepEqual(lines(metrics, 'xylem_dial_seconds_count'), ['xylem_dial_seconds_count 1']);
  });

  it('A28: counts series past the bound together under other', () => {
    const metrics = made();
    metrics.observe(METRIC.claims, () =>
      Array.from({ length: 3 * SERIES_LIMIT }, (_, i) => ({ labels: { leaf: `l${i}` }, value: 1 })),
    );
    const shown = lines(metrics, 'xylem_claims{');
    assert.equal(shown.length, SERIES_LIMIT + 1);
    assert.equal(shown.at(-1), `xylem_claims{leaf="other"} ${2 * SERIES_LIMIT}`);
  });

  it('A24: escapes label values', () => {
    const metrics = made();
    metrics.observe(METRIC.claims, () => [{ labels: { leaf: 'a"b\\c\nd' }, value: 1 }]);
    assert.deepEqual(lines(metrics, 'xylem_claims{'), ['xylem_claims{leaf="a\\"b\\\\c\\nd"} 1']);
  });
});

describe('names', () => {
  it('are unique and of one form', () => {
    for (const names of [
      Object.values(SPAN),
      Object.values(ATTRIBUTE),
      Object.values(EVENT),
      Object.values(METRIC).map(({ name }) => name),
    ]) {
      assert.equal(new Set(names).size, names.length);
      for (const name of names) assert.match(name, /^[a-z]+(?:[._][a-z]+)*$/);
    }
  });
});
