import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { DYNAMIC_SERIES_LIMIT, SERIES_LIMIT, createMetrics } from './metrics.ts';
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
      `# HELP xylem_dials_total ${METRIC.dials.help}`,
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
    metrics.histogram(METRIC.pingSeconds).record(0.03);
    assert.deepEqual(
      lines(metrics, 'xylem_ping_seconds_bucket').filter((line) => /"(0.025|0.05|30|\+Inf)"/.test(line)),
      ['0.025"} 0', '0.05"} 1', '30"} 1', '+Inf"} 1'].map((end) => `xylem_ping_seconds_bucket{le="${end}`),
    );
    assert.deepEqual(lines(metrics, 'xylem_ping_seconds_count'), ['xylem_ping_seconds_count 1']);
  });

  it('keeps one histogram per label value', () => {
    const metrics = made();
    const seconds = metrics.labelledHistogram(METRIC.dialSeconds, [{ outcome: 'connected' }]);
    seconds.record({ outcome: 'refused' }, 0.25);
    seconds.record({ outcome: 'refused' }, 2);
    assert.deepEqual(lines(metrics, 'xylem_dial_seconds_sum'), [
      'xylem_dial_seconds_sum{outcome="connected"} 0',
      'xylem_dial_seconds_sum{outcome="refused"} 2.25',
    ]);
    assert.equal(lines(metrics, 'xylem_dial_seconds_bucket{outcome="refused",le="1"} 1').length, 1);
  });

  it('bounds the series of a labelled counter and keeps counting the existing ones', () => {
    const metrics = made();
    const hits = metrics.labelledCounter(METRIC.balancerHits);
    for (let i = 0; i < DYNAMIC_SERIES_LIMIT + 5; i += 1) hits.add({ proxy: `p${i}` });
    hits.add({ proxy: 'p0' });
    const shown = lines(metrics, 'xylem_discovery_balancer_hits_total');
    assert.equal(shown.length, DYNAMIC_SERIES_LIMIT + 1);
    assert.equal(shown[0], 'xylem_discovery_balancer_hits_total{proxy="p0"} 2');
    assert.equal(shown.at(-1), 'xylem_discovery_balancer_hits_total{proxy="other"} 5');
  });

  it('A28: aggregates series beyond the limit under the label "other"', () => {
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
  it('are unique and follow the naming convention', () => {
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
