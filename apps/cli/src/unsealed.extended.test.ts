/** Every way in which the CLI reaches a node, through a root proxy that ignores the request for a sealed lane. */
import assert from 'node:assert/strict';
import { createSocket } from 'node:dgram';
import { once } from 'node:events';
import { mkdirSync, mkdtempSync, readFileSync, renameSync, rmSync, writeFileSync } from 'node:fs';
import { connect, createServer } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import { after, afterEach, test } from 'node:test';
import type { TestContext } from 'node:test';
import { connect as connectTls } from 'node:tls';
import { udpPort } from '@xylem/base';
import { KUBERNETES_NODE, KUBERNETES_PORT } from '@xylem/policy';
import { eventually } from '@xylem/testkit/eventually';
import { access } from '@xylem/wire/access';
import { FakeRootProxy } from './testing/root-proxy.ts';
import { runXylem, startXylem } from './testing/run.ts';

const REFUSAL = /offers no end-to-end encryption .* no data was sent; upgrade the agent of site berlin/;
const home = mkdtempSync(join(tmpdir(), 'xylem-unsealed-'));
const profile = join(home, '.config', 'xylem');
const env = { HOME: home, XDG_RUNTIME_DIR: home };
let received = '';
const node = createServer((socket) => socket.on('error', ignore).on('data', (bytes) => (received += bytes)));
await once(node.listen(0, '127.0.0.1'), 'listening');
const proxy = await FakeRootProxy.start();
proxy.ignoresSeal = true;
const nodes = [
  { name: 'web', ports: [80, udpPort(53)] },
  { name: 'orders', ports: [5432], databaseProtocol: 'postgres' },
  { name: KUBERNETES_NODE, ports: [KUBERNETES_PORT] },
];
proxy.nodes = access.ListNodesResponse.fromPartial({ leaves: [{ leaf: 'berlin', nodes }] });
for (const { name } of nodes) proxy.answers.set(`${name}.berlin`, { port: node.address().port });
mkdirSync(join(home, '.config'));
renameSync(await proxy.identity(home, { kind: 'user', user: 'ann' }), profile);
writeFileSync(join(profile, 'client.yaml'), `root: ['${proxy.address}']\n`);

afterEach(() => assert.equal(received, ''));
after(async () => {
  await proxy.close();
  node.close();
  rmSync(home, { recursive: true });
});

function ignore(): void {}

/** Starts a command, and returns a function that waits for a match in its output. */
function start(t: TestContext, ...args: string[]): (pattern: RegExp) => Promise<RegExpExecArray> {
  const child = startXylem(args, env);
  t.after(() => (child.kill('SIGINT'), once(child, 'exit')));
  let output = '';
  for (const stream of [child.stdout, child.stderr]) stream.on('data', (bytes) => (output += bytes));
  return async (pattern) => {
    await eventually(String(pattern), () => pattern.test(output));
    return pattern.exec(output);
  };
}

function send(port: number, bytes: string | Buffer): Promise<string> {
  const socket = connect(port, '127.0.0.1');
  socket.write(bytes);
  return text(socket).catch((error) => error.code);
}

for (const args of [
  ['connect', 'web.berlin:80'],
  ['db', 'connect', 'orders.berlin', '--client', 'true'],
])
  test(args.slice(0, 2).join(' '), async () => {
    const { status, err } = await runXylem(args, env, 'secret');
    assert.match(err, REFUSAL);
    assert.equal(status, 77);
  });

test('forward', async (t) => {
  const until = start(t, 'forward', 'web.berlin:80');
  const [, port] = await until(/127\.0\.0\.1:(\d+)\s/);
  assert.equal(await send(Number(port), 'secret'), 'ECONNRESET');
  await until(REFUSAL);
});

test('forward of UDP', async (t) => {
  const until = start(t, 'forward', 'web.berlin:53/udp');
  const [, port] = await until(/127\.0\.0\.1:(\d+)\//);
  const sender = createSocket('udp4');
  t.after(() => sender.close());
  sender.send('secret', Number(port), '127.0.0.1');
  await until(REFUSAL);
});

test('proxy, with CONNECT and with a plain request', async (t) => {
  const [, port] = await start(t, 'proxy', '--port', '0')(/127\.0\.0\.1:(\d+)\s/);
  for (const line of ['CONNECT web.berlin:80', 'GET http://web.berlin/secret'])
    assert.match(
      await send(Number(port), `${line} HTTP/1.1\r\nHost: web.berlin\r\nConnection: close\r\n\r\n`),
      REFUSAL,
    );
});

test('up, with a saved forward', async (t) => {
  const { port } = JSON.parse((await runXylem(['forward', '--save', '--json', 'web.berlin:80'], env)).out);
  const until = start(t, 'up', '--foreground');
  await eventually('the listener', async () => (await send(port, 'secret')) === 'ECONNRESET');
  await until(REFUSAL);
});

test("kubectl's helper", async (t) => {
  assert.equal((await runXylem(['kubeconfig', 'berlin'], env)).status, 0);
  const { port, cert, key } = JSON.parse(readFileSync(join(profile, 'kubernetes', 'berlin.json'), 'utf8'));
  start(t, 'kubernetes-helper', 'berlin');
  await eventually('the refusal', async () => {
    const socket = connectTls({ host: '127.0.0.1', port, cert, key, ca: cert });
    socket.write('GET /secret HTTP/1.1\r\nHost: kubernetes\r\n\r\n');
    return REFUSAL.test(await text(socket).catch(String));
  });
});
