/** Evaluates shipped alerts with promtool, because real services take minutes or weeks to trigger them. */
import assert from 'node:assert/strict';
import { spawnSync } from 'node:child_process';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'node:test';
import type { TestContext } from 'node:test';
import { REPOSITORY } from '@xylem/harness';
import { programPath } from '@xylem/testkit';
import { stringify } from 'yaml';

const DAY_S = 86_400;

function series(name: string, value: number): object {
  return { series: name, values: `${value}+0x10` };
}

function certificate(instance: string, daysLeft: number, lifetimeDays: number): readonly object[] {
  return [
    series(`xylem_web_certificate_expiry_seconds{instance="${instance}"}`, daysLeft * DAY_S),
    series(`xylem_web_certificate_lifetime_seconds{instance="${instance}"}`, lifetimeDays * DAY_S),
  ];
}

function expectAlert(alertname: string, labels: object, summary: string): object {
  return { eval_time: '10m', alertname, exp_alerts: [{ exp_labels: labels, exp_annotations: { summary } }] };
}

function check(t: TestContext, scenario: object): void {
  const directory = mkdtempSync(join(tmpdir(), 'xylem-alerts-'));
  t.after(() => rmSync(directory, { recursive: true, force: true }));
  const [file, rules] = [join(directory, 'test.yml'), join(REPOSITORY, 'deploy/observability/alerts/xylem.yml')];
  writeFileSync(file, stringify({ rule_files: [rules], tests: [scenario] }));
  const result = spawnSync(programPath('promtool', 'prometheus'), ['test', 'rules', file], { encoding: 'utf8' });
  assert.equal(result.status, 0, `${result.stdout}${result.stderr}`);
}

test('alerts fire for an overdue web certificate and for repeated ACME failures, and for nothing else', (t) => {
  const scenario = {
    interval: '1m',
    input_series: [
      ...certificate('overdue', 13, 90),
      ...certificate('due', 29, 90),
      ...certificate('short-lived', 3, 6),
      series('xylem_acme_consecutive_failures{name="gone.test"}', 3),
      series('xylem_acme_consecutive_failures{name="new.test"}', 1),
    ],
    alert_rule_test: [
      expectAlert(
        'XylemWebCertificateExpiring',
        { instance: 'overdue', severity: 'critical' },
        'The certificate for browsers at overdue has 13d 0h 0m 0s left and has not been renewed.',
      ),
      expectAlert(
        'XylemAcmeFailing',
        { name: 'gone.test', severity: 'warning' },
        'ACME orders for gone.test failed 3 times in a row.',
      ),
    ],
  };
  check(t, scenario);
});

const LOST = 'xylem_root_proxies_lost_total';
const MISSING = 'xylem_root_proxy_missing{proxy="p2"}';
const PROXIES = 'xylem_root_proxies';

/** Each case has one sample a minute, and names the alerts that fire after ten minutes. */
const CASES: readonly (readonly [string, Readonly<Record<string, string>>, readonly string[]])[] = [
  ['a graceful scale-down', { [PROXIES]: '3x4 2x5', [LOST]: '0x10' }, []],
  [
    'a graceful scale-down after a crash and a restart',
    { [PROXIES]: '3 3 2 3 3 2x5', [LOST]: '0 0 1x8', [MISSING]: '_ _ 1 stale' },
    [],
  ],
  ['a killed root proxy', { [PROXIES]: '3x4 2x5', [LOST]: '0x4 1x5', [MISSING]: '_x5 1x5' }, ['XylemRootProxyLost']],
  ['a killed root proxy that was revoked', { [PROXIES]: '3x4 2x5', [LOST]: '0x4 1x5', [MISSING]: '_x5 1 1 stale' }, []],
  ['a dead registry', { 'xylem_registry_down{address="r2"}': '_x5 1x5' }, ['XylemRegistryDown']],
  ['a dead etcd member', { 'xylem_store_member_down{address="r2"}': '_x5 1x5' }, ['XylemStoreMemberDown']],
  ['a CA with 181 days left', { xylem_ca_expiry_seconds: `${181 * DAY_S}x10` }, []],
  ['a CA with 179 days left', { xylem_ca_expiry_seconds: `${179 * DAY_S}x10` }, ['XylemCaExpiring']],
  ['an expired CA', { xylem_ca_expiry_seconds: '-60x10' }, ['XylemCaExpiring']],
];

for (const [name, inputs, firing] of CASES) {
  test(`${name} fires ${firing.join(', ') || 'no alert'}`, (t) => {
    const expr = 'count by (alertname) (ALERTS{alertstate="firing"})';
    const samples = firing.map((alert) => ({ labels: `{alertname="${alert}"}`, value: 1 }));
    check(t, {
      interval: '1m',
      input_series: Object.entries(inputs).map(([metric, values]) => ({ series: metric, values })),
      promql_expr_test: [{ expr, eval_time: '10m', exp_samples: samples }],
    });
  });
}

test('the alert for a lost root proxy names it', (t) => {
  const summary = 'Root proxy p2 disconnected without a graceful shutdown and has not returned.';
  check(t, {
    interval: '1m',
    input_series: [{ series: MISSING, values: '1x10' }],
    alert_rule_test: [expectAlert('XylemRootProxyLost', { proxy: 'p2', severity: 'critical' }, summary)],
  });
});
