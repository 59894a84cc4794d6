/** Tests the output of `npm start` and that it leaves no process behind. */
import assert from 'node:assert/strict';
import { spawn } from 'node:child_process';
import type { ChildProcessByStdio } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, readFileSync, readdirSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import type { Readable } from 'node:stream';
import { after, test } from 'node:test';
import { fileURLToPath } from 'node:url';
import { programOutput, runToCompletion } from '@xylem/e2e-kit/running-demo';
import { findDownload } from '@xylem/testkit';
import { eventually, LONG_WAIT } from '@xylem/testkit/eventually';

const MAIN = fileURLToPath(new URL('../../../demo/src/main.ts', import.meta.url));
const BUF = fileURLToPath(new URL('../../../../node_modules/.bin/buf', import.meta.url));
const PROTO = fileURLToPath(new URL('../../../../proto', import.meta.url));
const directory = mkdtempSync(join(tmpdir(), 'xylem-demo-e2e-'));
after(() => rmSync(directory, { recursive: true, force: true }));

type DemoProcess = ChildProcessByStdio<null, Readable, Readable>;

/** A running demo and its output so far. */
class Demo {
  readonly process: DemoProcess;
  text = '';

  constructor(stateDir: string, ...flags: string[]) {
    this.process = spawn(process.execPath, [MAIN, '--dir', stateDir, ...flags], { stdio: ['ignore', 'pipe', 'pipe'] });
    for (const stream of [this.process.stdout, this.process.stderr]) {
      stream.on('data', (chunk: Buffer) => (this.text += chunk.toString()));
    }
  }

  async waitForOutput(pattern: RegExp): Promise<string> {
    try {
      await eventually(String(pattern), () => pattern.test(this.text) || this.process.exitCode !== null, {
        ...LONG_WAIT,
        describe: () => this.text,
      });
      return pattern.exec(this.text)?.[0] ?? assert.fail(`${String(pattern)} was not printed:\n${this.text}`);
    } catch (error) {
      this.process.kill();
      throw error;
    }
  }
}

/** Returns the processes whose command line contains the directory. Zombies have an empty command line. */
function findProcesses(stateDir: string): readonly string[] {
  return readdirSync('/proc')
    .filter((name) => /^\d+$/.test(name))
    .filter((pid) => Number(pid) !== process.pid && commandLine(pid).includes(stateDir));
}

function commandLine(pid: string): string {
  try {
    return readFileSync(`/proc/${pid}/cmdline`, 'utf8');
  } catch {
    return ''; // The process has exited.
  }
}

async function waitForAllToExit(stateDir: string): Promise<void> {
  await eventually(
    () => findProcesses(stateDir),
    (running) => running.length === 0,
  );
}

/**
 * Runs the SSH gateway command that the demo printed. The known_hosts file in `stateDir` detects a changed host key.
 */
async function runPrintedSsh(demo: Demo, stateDir: string): Promise<void> {
  const [, ...args] = (await demo.waitForOutput(/ssh -i \S+ -p \d+ web\.berlin@localhost/)).split(' ');
  const hosts = ['StrictHostKeyChecking=accept-new', `UserKnownHostsFile=${join(stateDir, 'known_hosts')}`];
  const options = [...hosts, 'BatchMode=yes', 'IdentityAgent=none'].flatMap((option) => ['-o', option]);
  assert.equal(await programOutput('ssh', ['-F', 'none', ...options, ...args, 'echo in']), 'in\n');
}

/** Starts a command that runs until it is stopped. Returns a function that waits for its output to match. */
function follow(t, command: string) {
  const child = spawn('sh', ['-c', `exec env ${command}`]);
  t.after(() => child.kill());
  let text = '';
  child.stdout.on('data', (chunk) => (text += chunk));
  return (expected: RegExp) => eventually(String(expected), () => expected.test(text), { describe: () => text });
}

test('tells the story, runs the commands that it prints, and stops every process on SIGTERM', async (t) => {
  const stateDir = join(directory, 'again');
  const demo = new Demo(stateDir);
  await demo.waitForOutput(/tokyo\/a1 dialled the load balancer, reached p\d and claimed it/);
  await demo.waitForOutput(/every site is connected to every live root proxy/);
  await demo.waitForOutput(/curl -K \S+ http:\/\/web\.berlin\//);
  await runPrintedSsh(demo, stateDir);
  const path = `PATH=${await findDownload('conda:grpcurl')}:$PATH`;
  const runPrinted = async (pattern: RegExp) =>
    programOutput('sh', ['-c', `${path}; ${await demo.waitForOutput(pattern)}`]);
  assert.match(await runPrinted(/grpcurl .*ListNodes/), /"leaf": "tokyo"/);
  const frames = [...(await runPrinted(/TOKEN=.*Dial/)).matchAll(/"data": "(.*)"/g)];
  assert.match(frames.map(([, data]) => atob(data)).join(''), /Hello from node web of leaf cluster berlin/);
  const address = await demo.waitForOutput(/127\S+(?= xylem\.access)/);
  const method = `https://${address}/xylem.access.v1.AccessService/ListNodes`;
  for (const command of [
    `grpcurl -insecure ${address} list`,
    `${BUF} curl --protocol grpc --insecure --http2-prior-knowledge --schema ${PROTO} ${method}`,
  ])
    assert.match((await runToCompletion('sh', ['-c', `${path}; ${command}`])).stderr, /unauthenticated.*xylem login/is);

  const stream = follow(t, `${path} ${await demo.waitForOutput(/grpcurl .*WatchMembership/)}`);
  const table = follow(t, await demo.waitForOutput(/\S+ status --watch/));
  await Promise.all([stream(/"id": "p3"[^]*"leaf": "tokyo"/), table(/p1 +p2 +p3/)]);

  const rotation = await runPrinted(/\S+ rotate/);
  await table(/p4 +p5 +p6\n/);
  assert.match(rotation, /tokyo\/a1 ignored the late list .* A naive agent would now/);
  assert.match(rotation, /becomes \{p4 p5 p6\}[^]*download arrived whole, and one shell answered all/);
  assert.doesNotMatch(rotation, /\blost /);
  assert.match(rotation, /A new sign-in link: \S+#link=p[456]\./);
  assert.match(await runPrinted(/\S+ kill/), /tokyo\/a1 heard from p\d that p\d is gone[^]*download arrived whole/);
  assert.match(await runPrinted(/\S+ freeze/), /its lease ran out[^]*download arrived whole/);

  process.kill(Number(findProcesses(join(stateDir, 'p6'))[0]), 'SIGKILL');
  await demo.waitForOutput(/p6 was killed by SIGKILL\n/);
  await demo.waitForOutput(/p6 restarted and was ready after/);
  demo.process.kill('SIGTERM');
  await once(demo.process, 'close');
  assert.equal(demo.process.exitCode, 0);
  assert.deepEqual(findProcesses(stateDir), []);
});

test('restarts in the same directory on etcd, shows its records, and leaves no process behind when it is killed', async (t) => {
  // Reuse the directory and state of the first test.
  const stateDir = join(directory, 'again');
  const demo = new Demo(stateDir, '--etcd');
  await runPrintedSsh(demo, stateDir);
  const watch = await demo.waitForOutput(/\S*etcdctl --endpoints .* watch --prefix \S+/);
  await t.test('etcdctl shows a member and its claim', (step) =>
    follow(step, `${watch} --rev 1`)(/^\/xylem\/v1\/proxies\/p1$[^]*^\/xylem\/v1\/claims\/tokyo\/p1$/m),
  );
  const anonymous = watch.replace(/--cert .*/, 'get / --command-timeout 1s');
  assert.notEqual((await runToCompletion('sh', ['-c', anonymous])).code, 0);
  assert.ok(findProcesses(stateDir).length > 5);
  demo.process.kill('SIGKILL');
  await once(demo.process, 'close');
  await waitForAllToExit(stateDir);
});

test('rejects a directory that another demo is using, and shuts down cleanly during startup', async () => {
  const stateDir = join(directory, 'shared');
  const first = new Demo(stateDir);
  await first.waitForOutput(/Ready:/);
  const second = new Demo(stateDir);
  await once(second.process, 'close');
  assert.match(
    second.text,
    /shared is in use by another demo \(process \d+\); stop it, or choose another directory with --dir\n$/,
  );
  assert.equal(second.process.exitCode, 1);
  first.process.kill('SIGINT');
  await once(first.process, 'close');
  await waitForAllToExit(stateDir);
});
