import assert from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { test } from 'node:test';
import { childEnvironment } from '@xylem/harness';
import { RunningDemo, programOutput } from '@xylem/e2e-kit/running-demo';
import { WAIT_MS } from '@xylem/testkit/deadlines';

test('xylem top shows xylem ssh as encrypted end to end after it has resumed', async (t) => {
  const demo = await RunningDemo.start();
  t.after(() => demo.stop());
  const { xylem } = demo.deployment;
  const ssh = spawn(xylem, ['ssh', '-F', '/dev/null', 'web.berlin', 'cat'], {
    env: childEnvironment(),
    stdio: ['pipe', 'pipe', 'inherit'],
  });
  t.after(() => ssh.kill());
  const echoAndList = async (): Promise<string> => {
    ssh.stdin.write('x');
    await once(ssh.stdout, 'data', { signal: AbortSignal.timeout(WAIT_MS) });
    const [connection] = JSON.parse(await programOutput(xylem, ['top', '--json', '--allow-partial'])).connections;
    assert.partialDeepStrictEqual(connection, { sealed: false, endToEndSsh: true });
    return connection.proxy;
  };
  const first = await echoAndList();
  const { service } = demo.proxy(first);
  service.kill('SIGKILL');
  await service.exited;
  assert.notEqual(await echoAndList(), first);
  ssh.stdin.end();
  await once(ssh, 'close');
});
