/** Runs the API page's gRPC client in Python against the demo deployment. */
import assert from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { mkdirSync, readFileSync, symlinkSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { programOutput, RunningDemo } from '@xylem/e2e-kit/running-demo';
import { REPOSITORY } from '@xylem/harness';
import { findDownload } from '@xylem/testkit';
import { eventually } from '@xylem/testkit/eventually';

const python = join(await findDownload('pip:grpcio-tools==1.86.1'), 'python');
const [, section] = readFileSync(join(REPOSITORY, 'docs/reference/api.md'), 'utf8').split('over gRPC\n');

test("the manual's Python client lists the nodes, fetches a page, and sees a root proxy join", async (t) => {
  const demo = await RunningDemo.start();
  t.after(() => demo.stop());
  const { deployment, directory } = demo;
  const home = join(directory, 'python');
  mkdirSync(join(home, '.config'), { recursive: true });
  symlinkSync(deployment.user.path, join(home, '.config', 'xylem'));
  symlinkSync(join(REPOSITORY, 'proto'), join(home, 'proto'));
  await programOutput('bash', ['-ec', `cd "$0"; "$1" ${/^python (.*)/m.exec(section)[1]}`, home, python]);

  const client = /```python\n([^]*?)```/.exec(section)[1].replace('xylem.example.com:443', deployment.balancerAddress);
  const child = spawn(python, ['-c', client], { cwd: home, env: { HOME: home } });
  t.after(() => child.kill());
  let text = '';
  for (const stream of [child.stdout, child.stderr]) stream.on('data', (chunk) => (text += chunk));
  const prints = (expected) => eventually(String(expected), () => expected.test(text), { describe: () => text });
  await prints(/members: p1 p2 p3\n/);
  assert.match(text, /^berlin .*web[^]*Hello from node web of leaf cluster berlin/);
  await deployment.startProxy('p4');
  await prints(/members: p1 p2 p3 p4\n/);
});
