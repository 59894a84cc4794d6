import assert from 'node:assert/strict';
import { spawnSync } from 'node:child_process';
import { test } from 'node:test';

const PROGRAM = `import { honourNohup, nextSignal } from '${import.meta.dirname}/signals.ts';
honourNohup();
setTimeout(() => undefined, 60_000);
nextSignal().then((signal) => { console.log(signal); process.exit(); });
process.once('SIGHUP', () => setImmediate(() => process.kill(process.pid))).kill(process.pid, 'SIGHUP');`;

for (const [shell, script, signal] of [
  ['bash', '"$@"; true', 'SIGHUP'],
  ['bash', 'nohup "$@"; true', 'SIGTERM'],
  ['dash', '"$@" 0>/dev/null; true', 'SIGTERM'],
  ['dash', 'trap "" HUP; "$@"; true', 'SIGTERM'],
])
  test(`a command that ${shell} starts as ${script} waits until ${signal}`, () => {
    const args = ['-c', script, shell, process.execPath, '--input-type=module', '-e', PROGRAM];
    assert.equal(spawnSync(shell, args, { env: { PATH: process.env.PATH }, encoding: 'utf8' }).stdout, `${signal}\n`);
  });
