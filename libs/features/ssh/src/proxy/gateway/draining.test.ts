/** Tests that the SSH gateway and the web terminal deliver all data, however slowly the client or the node reads. */
import assert from 'node:assert/strict';
import { generateKeyPairSync, randomBytes } from 'node:crypto';
import { once } from 'node:events';
import type { Socket } from 'node:net';
import type { Readable } from 'node:stream';
import { buffer } from 'node:stream/consumers';
import { afterEach, beforeEach, test } from 'node:test';
import type { TestContext } from 'node:test';
import { promisify } from 'node:util';
import { eventually, PROMPTLY } from '@xylem/testkit/eventually';
import ssh2 from 'ssh2';
import { WebSocket } from 'ws';
import { claimedBy, World } from '@xylem/root-proxy/testing/world';
import type { WorldProxy } from '@xylem/root-proxy/testing/world';

const { privateKey } = generateKeyPairSync('ec', { namedCurve: 'P-256' });
const hostKeys = [privateKey.export({ type: 'sec1', format: 'pem' })];

let world: World;
let p1: WorldProxy;
let run: (channel: ssh2.ServerChannel, connection: ssh2.Connection) => void;
let serveRaw: ((socket: Socket) => void) | undefined;

beforeEach(async () => {
  world = await World.create();
  serveRaw = undefined;
  await world.node('web', (socket) => {
    if (serveRaw !== undefined) return serveRaw(socket);
    socket.once('end', () => socket.end());
    new ssh2.Server({ hostKeys }, (client) => {
      client.on('error', () => undefined);
      client.on('authentication', (asked) => asked.accept());
      client.on('session', (accept) => {
        const session = accept().on('pty', (allow) => allow());
        session.on('exec', (start) => run(start(), client)).on('shell', (start) => run(start(), client));
      });
    }).injectSocket(socket);
  });
  p1 = await world.proxy('p1');
  await world.agent('berlin', 'a1');
  await eventually('the root proxy is claimed', () => claimedBy(p1, 'a1'));
});
afterEach(() => world.close());

async function logIn(t: TestContext): Promise<ssh2.Client> {
  const port = p1.ports.public;
  const headers = { authorization: `Bearer ${world.token('alice')}` };
  const answer = await fetch(`http://127.0.0.1:${port}/api/link`, { method: 'POST', headers });
  const { link } = (await answer.json()) as { readonly link: string };
  const client = new ssh2.Client().on('error', () => undefined);
  t.after(() => client.destroy());
  client.on('keyboard-interactive', (_name, _text, _language, _prompts, finish) => finish([link]));
  client.connect({ host: '127.0.0.1', port, username: 'any@web.berlin:80', tryKeyboard: true });
  await once(client, 'ready');
  return client;
}

function exec(client: ssh2.Client): Promise<ssh2.ClientChannel> {
  return promisify<string, ssh2.ClientChannel>(client.exec.bind(client))('any');
}

/** Runs a command whose output is not read until `isReady` resolves. */
async function readLate(client: ssh2.Client, isReady: Promise<unknown>): Promise<readonly unknown[]> {
  const channel = await exec(client);
  const socket = (Reflect.get(client, '_sock') as Socket).pause();
  const read = Promise.all([buffer(channel), buffer(channel.stderr), once(channel, 'close')]);
  await isReady;
  socket.resume();
  return read;
}

const [OUT, ERR] = [randomBytes(200_000), randomBytes(500_000)];

function printAndExit(channel: ssh2.ServerChannel): void {
  channel.resume().write(OUT);
  channel.stderr.write(ERR);
  channel.exit(3);
  channel.end();
}

test('a slow reader gets all of stdout and stderr, once, and the exit status', async (t) => {
  const printed = new Promise((resolve) => (run = (channel) => resolve(printAndExit(channel))));
  assert.ok(isWhole(await readLate(await logIn(t), printed)));
});

test('a slow reader gets all output of a node that has disconnected since', async (t) => {
  run = (channel, connection) => {
    printAndExit(channel);
    setImmediate(() => connection.end());
  };
  const client = await logIn(t);
  const ended = once(client, 'close');
  const nodeGone = eventually('the node has disconnected', () => p1.status().dials.openConnections === 0, PROMPTLY);
  assert.ok(isWhole(await readLate(client, nodeGone)));
  await ended;
});

function isWhole([out, err, exit]: readonly unknown[]): boolean {
  assert.deepEqual([(out as Buffer).length, (err as Buffer).length, exit], [OUT.length, ERR.length, [3]]);
  return OUT.equals(out as Buffer) && ERR.equals(err as Buffer);
}

test('input reaches a slow command although the client has closed the session', async (t) => {
  const started = new Promise<Readable>((resolve) => (run = resolve));
  const [channel, atNode] = [await exec(await logIn(t)), await started];
  // This fits into the node's window, so it can be sent while the command reads nothing.
  const input = randomBytes(2_000_000);
  channel.resume().end(input);
  await once(channel, 'finish');
  channel.close();
  await once(channel, 'close');
  assert.equal((await buffer(atNode)).length, input.length);
});

test('a forwarded port keeps carrying the upload after the node has half-closed', async (t) => {
  const client = await logIn(t);
  const accepted = new Promise<Socket>((resolve) => (serveRaw = resolve));
  const channel = await promisify(client.forwardOut.bind(client))('', 0, 'web.berlin', 80);
  const atNode = (await accepted).end('bye');
  await once(channel.resume(), 'end');
  const closed = once(channel, 'close');
  channel.end(ERR);
  assert.equal((await buffer(atNode)).length, ERR.length);
  await closed;
  await eventually('only the login is left', () => p1.status().dials.openConnections === 1, PROMPTLY);
});

test('a browser that is behind gets all output of a node that has disconnected', async () => {
  const output = Buffer.alloc(1_800_000, 'x');
  run = (channel, connection) => channel.write(output, () => connection.end());
  const headers = { authorization: `Bearer ${world.token('alice')}` };
  const socket = new WebSocket(`ws://127.0.0.1:${p1.ports.public}/terminals/open/web.berlin:80`, { headers });
  let bytes = 0;
  // The browser never acknowledges output, so the root proxy buffers everything beyond 1 MiB.
  socket.on('message', (data: Buffer, isBinary) => (bytes += isBinary ? data.length : 0));
  await once(socket, 'open');
  socket.send(JSON.stringify({ kind: 'start', login: 'any', columns: 80, rows: 24 }));
  await once(socket, 'close');
  assert.equal(bytes, output.length);
});
