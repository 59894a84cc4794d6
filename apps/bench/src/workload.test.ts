import assert from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { test } from 'node:test';
import { echoLines, killChildren, runAlongside } from './workload.ts';
import type { Workload } from './workload.ts';

function shell(script: string, onEcho: () => void = () => undefined): Workload {
  const child = spawn('sh', ['-c', script], { stdio: ['pipe', 'pipe', 'inherit'] });
  return { flows: [], done: echoLines(child, 'ssh', () => false, onEcho) };
}

const NEVER = new Promise<void>(() => undefined);

test('a shell that dies is reported with its exit status, not with the broken pipe', async () => {
  const dying = shell('read -r line; exec <&-; echo "$line"; sleep 0.5; exit 255');
  await assert.rejects(runAlongside({ dying }, NEVER), /^Error: ssh exited with 255$/);
});

test('killing the workloads after a failed step does not replace its error', async () => {
  const echoed = Promise.withResolvers<void>();
  const running = shell('exec cat', echoed.resolve);
  const step = echoed.promise.then(() => Promise.reject(new Error('a connection is missing')));
  await assert.rejects(runAlongside({ running }, step).finally(killChildren), /a connection is missing/);
  await assert.rejects(running.done, /ssh exited with SIGTERM/);
});

test('a workload that finishes before the last failure is reported as finished, not as dropped', async () => {
  const workloads = { pg_dump: { flows: [], done: Promise.resolve() } };
  await assert.rejects(runAlongside(workloads, NEVER), /pg_dump finished, with all its data intact/);
});
