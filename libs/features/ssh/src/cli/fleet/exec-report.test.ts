import assert from 'node:assert/strict';
import { test } from 'node:test';
import { RECORDING_NOTICE } from '@xylem/recordings';
import { ExecReport } from './exec-report.ts';

/** Reports nodes that each wrote `stderr` and exited with `status`. */
function report(hosts: readonly string[], stderr: string, status: number) {
  const printed = { out: '', notes: '' };
  const terminal = { out: (text: string) => (printed.out += text), note: (text: string) => (printed.notes += text) };
  const exec = new ExecReport(hosts, true, terminal);
  for (const host of hosts) {
    exec.start(host);
    exec.output(host, 'stderr', stderr);
    exec.finish(host, { kind: 'exited', status });
  }
  exec.summarize();
  return { results: JSON.parse(printed.out).results, notes: printed.notes };
}

test("the notice of a recording is shown once, and is not a command's output", () => {
  const { results, notes } = report(['a.berlin', 'b.berlin'], `${RECORDING_NOTICE}warning\n`, 0);
  assert.deepEqual([results[0].stderr, results[1].stderr], ['warning\n', 'warning\n']);
  assert.equal(notes, `${RECORDING_NOTICE}[1/2] a.berlin: ok\n[2/2] b.berlin: ok\n`);
});

test('the notice of a recording is not the cause of a failure', () => {
  const { results } = report(['a.berlin'], `${RECORDING_NOTICE}Connection to a.berlin closed by remote host.\r\n`, 255);
  assert.equal(results[0].error, 'Connection to a.berlin closed by remote host.');
});

test("an agent's reason for a disconnect is the cause of the failure", () => {
  const stderr =
    'Received disconnect from UNKNOWN port 65535:11: xylem: no certificate\r\nDisconnected from UNKNOWN port 65535\r\n';
  assert.equal(report(['a.berlin'], stderr, 255).results[0].error, 'no certificate');
});
