import assert from 'node:assert/strict';
import { spawnSync } from 'node:child_process';
import { rmSync } from 'node:fs';
import { test } from 'node:test';
import { fakeClockWrapper } from './fake-clock.ts';

const DAY_MS = 86_400_000;
const LINUX_ONLY = { skip: process.platform !== 'linux' && 'needs /dev/shm' };

test('a program starts with a shifted clock although a killed process left a semaphore for its PID', LINUX_ONLY, () => {
  const command = [...fakeClockWrapper('+3d'), process.execPath, '--print', 'String(Date.now())'];
  const script = 'touch /dev/shm/sem.faketime_sem_$$ /dev/shm/faketime_shm_$$; exec "$@"';
  const { pid, status, stdout, stderr } = spawnSync('sh', ['-c', script, 'sh', ...command], { encoding: 'utf8' });
  for (const name of ['faketime_shm', 'sem.faketime_sem']) rmSync(`/dev/shm/${name}_${pid}`, { force: true });
  assert.equal(status, 0, stderr);
  assert.equal(Math.round((Number(stdout) - Date.now()) / DAY_MS), 3);
});

test('the wrapped program is the child itself, so signals reach it', () => {
  const [program, ...args] = [...fakeClockWrapper('-70'), process.execPath, '--print', 'String(process.pid)'];
  const { pid, stdout } = spawnSync(program, args, { encoding: 'utf8' });
  assert.equal(Number(stdout), pid);
});
