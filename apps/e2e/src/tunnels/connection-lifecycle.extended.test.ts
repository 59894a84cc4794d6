/** Tests how connections close or reset, and how they resume when a process on their route is killed or frozen. */
import assert from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { createHash, randomBytes } from 'node:crypto';
import { once } from 'node:events';
import { readFileSync, readdirSync, writeFileSync } from 'node:fs';
import { createServer } from 'node:net';
import type { Socket } from 'node:net';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import { after, before, test } from 'node:test';
import { EVENT } from '@xylem/service';
import { openConnect, CLOSED_PORT, ECHO_PORT, INITIAL_PROXIES, HTTP_PORT } from '@xylem/harness';
import type { Service } from '@xylem/harness';
import { RunningDemo, programOutput, runToCompletion } from '@xylem/e2e-kit/running-demo';
import { WAIT_MS } from '@xylem/testkit/deadlines';
import { eventually } from '@xylem/testkit/eventually';

/** A root proxy drops an unresponsive agent after 10 s, or later if the root proxy itself was stalled. */
const FROZEN_AGENT_MS = 40_000;
/** The copy sends 20 MB while a root proxy is down, which is more than the buffers on the route can hold. */
const [PIECE_BYTES, PIECES] = [4_000_000, 5];
const ROUNDS = 20;
/**
 * Allowance for the descriptors of idle lanes, which stay pooled for a minute. A leak in any one way of closing a
 * connection would leave `ROUNDS` descriptors open.
 */
const SPARE_DESCRIPTORS = 15;
const SPARE_MEMORY_MB = 40;
/** Without this delay the response can be lost even on a direct connection. */
const LINGER_MS = 100;
const ECHO = `echo.berlin:${ECHO_PORT}`;
/** A port that the agent offers and that this test process serves. */
const TEST_NODE = `web.tokyo:${CLOSED_PORT}`;

let demo: RunningDemo;
let serve: (socket: Socket) => void = (socket) => socket.destroy();
const node = createServer({ allowHalfOpen: true }, (socket) => {
  socket.on('error', () => socket.destroy());
  // The client may close before it sends any data.
  socket.on('end', () => socket.end());
  serve(socket);
});

before(async () => {
  demo = await RunningDemo.start();
  const [, port = ''] = new RegExp(`"port":${CLOSED_PORT},"address":"[^"]+:(\\d+)"`).exec(configText()) ?? [];
  node.listen(Number(port), '127.0.0.1');
  await once(node, 'listening');
});
after(async () => {
  node.close();
  await demo.stop();
});

function configText(): string {
  return JSON.stringify(demo.readConfig('tokyo-a1'));
}

function service(name: string): Service {
  const found = demo.deployment.services().find((each) => each.name === name);
  assert.ok(found, `there is no ${name}`);
  return found;
}

/** Returns the open file descriptor count and resident memory of each service. */
function readResourceUsage(): ReadonlyMap<string, { readonly descriptors: number; readonly memoryMb: number }> {
  const names = ['registry', 'p1', 'p2', 'p3', 'berlin/a1', 'berlin/a2', 'tokyo/a1'];
  return new Map(
    names.map((name) => {
      const { pid } = service(name);
      const [, kilobytes = ''] = /VmRSS:\s+(\d+)/.exec(readFileSync(`/proc/${pid}/status`, 'utf8')) ?? [];
      return [name, { descriptors: readdirSync(`/proc/${pid}/fd`).length, memoryMb: Number(kilobytes) / 1_024 }];
    }),
  );
}

async function openAndSendRequest(target: string): Promise<Socket> {
  const socket = await openConnect(demo.deployment.balancerAddress, target);
  socket.on('error', () => undefined).resume();
  socket.on('end', () => socket.end());
  socket.write('GET / HTTP/1.0\r\n\r\n');
  return socket;
}

const CLOSE_SCENARIOS: Readonly<Record<string, () => Promise<Socket>>> = {
  'graceful close': async () => (await openAndSendRequest(ECHO)).end(),
  'close by the node': () => openAndSendRequest(`web.berlin:${HTTP_PORT}`),
  'reset by the node': () => openAndSendRequest(TEST_NODE),
  'reset by the client': async () => (await openAndSendRequest(ECHO)).resetAndDestroy(),
  'reset immediately after a half-close': async () => {
    const socket = (await openAndSendRequest(ECHO)).end();
    // A reset in the same tick fails with EINVAL and leaks the descriptor, which would keep this process alive.
    return socket.once('finish', () => socket.resetAndDestroy());
  },
  'close without reading the response': async () => {
    const socket = (await openAndSendRequest(ECHO)).pause();
    socket.write(Buffer.alloc(500_000), () => socket.destroy());
    return socket;
  },
};

async function runCloseScenarios(rounds: number): Promise<void> {
  for (let round = 0; round < rounds; round += 1) {
    const opened = Object.values(CLOSE_SCENARIOS).map(async (open) => {
      const socket = await open();
      // events.once() would reject on the error that precedes the close after a reset.
      if (!socket.destroyed) await new Promise((resolve) => void socket.once('close', resolve));
    });
    await Promise.all(opened);
  }
}

test('no kind of connection close, and no SSH session, leaks file descriptors or memory', async (t) => {
  serve = (socket) => void socket.once('data', () => socket.resetAndDestroy());
  const { sshConfig = '' } = demo.deployment;
  await runCloseScenarios(ROUNDS);
  const earlier = readResourceUsage();
  await runCloseScenarios(ROUNDS);
  for (let count = 0; count < 3; count += 1) await programOutput('ssh', ['-F', sshConfig, 'web.berlin', 'true']);
  const grown = () =>
    [...readResourceUsage()].filter(
      ([name, now]) => now.descriptors > (earlier.get(name)?.descriptors ?? 0) + SPARE_DESCRIPTORS,
    );
  await eventually(grown, ({ length }) => length === 0);
  for (const [name, now] of readResourceUsage()) {
    const first = earlier.get(name) ?? now;
    t.diagnostic(
      `${name}: ${first.descriptors} to ${now.descriptors} descriptors, ${first.memoryMb.toFixed(0)} to ${now.memoryMb.toFixed(0)} MB`,
    );
    assert.ok(now.memoryMb < first.memoryMb + SPARE_MEMORY_MB, name);
  }
});

test('the response always arrives when a node responds and closes before it has read the whole request', async () => {
  serve = (socket) =>
    void socket.once('data', () => {
      socket.pause().end('HTTP/1.1 413 Payload Too Large\r\nContent-Length: 4\r\nConnection: close\r\n\r\nbig\n');
      setTimeout(() => socket.destroy(), LINGER_MS);
    });
  const file = join(demo.directory, 'upload');
  writeFileSync(file, Buffer.alloc(8_000_000));
  const proxyUrl = `http://${demo.proxy('p1').addresses.public}`;
  const upload = [
    '-sS',
    '-p',
    '-K',
    demo.deployment.curlConfig,
    '-x',
    proxyUrl,
    '-H',
    'Expect:',
    '--data-binary',
    `@${file}`,
  ];
  for (let count = 0; count < 10; count += 1) {
    const { stdout, stderr } = await runToCompletion('curl', [...upload, '-w', '%{http_code}', `http://${TEST_NODE}/`]);
    assert.equal(stdout, 'big\n413', stderr);
  }
});

test('a copy over ssh loses no data while root proxies are killed one after another', async (t) => {
  const ssh = spawn('ssh', ['-F', demo.deployment.sshConfig ?? '', 'web.berlin', 'sha256sum']);
  t.after(() => ssh.kill());
  const signal = AbortSignal.timeout(WAIT_MS);
  const [printed, errors] = [text(ssh.stdout), text(ssh.stderr)];
  const hash = createHash('sha256');
  const send = async (): Promise<void> => {
    const piece = randomBytes(PIECE_BYTES);
    hash.update(piece);
    if (!ssh.stdin.write(piece)) await once(ssh.stdin, 'drain', { signal });
  };
  for (const id of INITIAL_PROXIES.slice(1)) {
    await send();
    const killed = demo.proxy(id).service;
    killed.kill('SIGKILL');
    await killed.exited;
    for (let count = 0; count < PIECES; count += 1) await send();
    await demo.deployment.startProxy(id);
  }
  ssh.stdin.end();
  assert.equal(await printed, `${hash.digest('hex')}  -\n`, await errors);
});

test('an idle SSH session resumes after its agents were frozen until the root proxies dropped them', async (t) => {
  const child = spawn('ssh', [
    '-F',
    demo.deployment.sshConfig ?? '',
    'web.berlin',
    'echo ready; read line; echo "$line"',
  ]);
  t.after(() => child.kill());
  await once(child.stdout, 'data', { signal: AbortSignal.timeout(WAIT_MS) });
  const agents = ['berlin/a1', 'berlin/a2'].map(service);
  t.after(() => agents.forEach((agent) => agent.kill('SIGCONT')));
  const since = performance.now();
  for (const agent of agents) agent.kill('SIGSTOP');
  const tunnelsClosed = (): true | undefined =>
    INITIAL_PROXIES.every((id) => demo.recorder.events(EVENT.tunnelClosed, id, since).length >= agents.length) ||
    undefined;
  await demo.recorder.until('every root proxy has closed their tunnels', tunnelsClosed, FROZEN_AGENT_MS);
  for (const agent of agents) agent.kill('SIGCONT');
  child.stdin.end('still here\n');
  assert.equal(await text(child.stdout), 'still here\n');
});
