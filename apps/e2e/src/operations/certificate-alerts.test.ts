/** Evaluates the shipped certificate alerts with promtool, because a real certificate takes weeks to trigger them. */
import assert from 'node:assert/strict';
import { spawnSync } from 'node:child_process';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'node:test';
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

test('alerts fire for an overdue web certificate and for repeated ACME failures, and for nothing else', (t) => {
  const directory = mkdtempSync(join(tmpdir(), 'xylem-alerts-'));
  t.after(() => rmSync(directory, { recursive: true, force: true }));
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
  const [file, rules] = [join(directory, 'test.yml'), join(REPOSITORY, 'deploy/observability/alerts/xylem.yml')];
  writeFileSync(file, stringify({ rule_files: [rules], tests: [scenario] }));
  const result = spawnSync(programPath('promtool', 'prometheus'), ['test', 'rules', file], { encoding: 'utf8' });
  assert.equal(result.status, 0, `${result.stdout}${result.stderr}`);
});
