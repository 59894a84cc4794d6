/**
 * Tests sealed lanes in a deployment of real processes. A relay between the client and the root proxy stands in for a
 * compromised root proxy, because it has the same access to the ciphertext.
 */
import assert from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { randomBytes } from 'node:crypto';
import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import { connect, createServer } from 'node:net';
import type { AddressInfo, Socket } from 'node:net';
import { join } from 'node:path';
import { after, before, test } from 'node:test';
import type { TestContext } from 'node:test';
import { setTimeout as delay } from 'node:timers/promises';
import { ControlLane, LANE_PROTOCOL, Lane, TlsServer, findTicket, openLane, openSealedLane } from '@xylem/connection';
import { DOMAIN, ECHO_PORT, EchoConnection, childEnvironment } from '@xylem/harness';
import type { Service } from '@xylem/harness';
import { peek, peekClientHello } from '@xylem/net';
import { EVENT } from '@xylem/service';
import { memoryTlsSource, readIdentityDirectory } from '@xylem/pki';
import type { TlsSource } from '@xylem/pki';
import { VerifiedCertificateCache, createSignedDialRequest } from '@xylem/pki/statements';
import { WAIT_MS } from '@xylem/testkit/deadlines';
import { carry } from '@xylem/wire';
import { JoinedDeployment } from '@xylem/e2e-kit/joined-deployment';
import type { JoinedProxy, XylemResult } from '@xylem/e2e-kit/joined-deployment';
import { childMemoryContains } from '@xylem/e2e-kit/process-memory';

const VAULT = { leaf: 'berlin', node: 'vault', port: ECHO_PORT };
const SEALED = `vault.berlin:${ECHO_PORT}`;
const CONNECTION_LIMIT = 8;
const POLICY = `
rules:
  - { name: all, allow: [everyone], leaves: ['*'], nodes: ['*'] }
  - { name: private, seal: [everyone], leaves: [berlin], nodes: [vault] }
`;

let deployment: JoinedDeployment;
let p1: JoinedProxy;
let agent: Service;

before(async () => {
  const proxyKeys = { limits: { perUser: { connections: CONNECTION_LIMIT } } };
  deployment = await JoinedDeployment.create({
    certificateTtlMs: 3_600_000,
    policy: POLICY,
    isAudited: true,
    proxyKeys,
  });
  await deployment.startRegistry();
  p1 = await deployment.startProxy('p1');
  const root = p1.addresses.public;
  await Promise.all(['berlin', 'mallory'].map((leaf) => deployment.joinAgent(leaf, 'a1', root)));
  const nodes = [{ name: 'vault', port: ECHO_PORT, address: deployment.echoAddress }];
  agent = await deployment.startAgent('berlin', 'a1', root, { nodes });
  const claimed = () => deployment.recorder.events(EVENT.claimRecorded, 'berlin/a1')[0];
  await deployment.recorder.until('the claim', claimed, WAIT_MS);
});
after(() => deployment.close());

function identity(directory: string): TlsSource {
  return memoryTlsSource(readIdentityDirectory(directory).material);
}

function xylem(args: readonly string[], root = p1.addresses.public, input = ''): Promise<XylemResult> {
  return deployment.xylem([...args, '--identity-dir', deployment.userDir, '--root', root], input);
}

/** Starts `xylem forward` and returns a function that opens a connection through it. */
async function forward(t: TestContext): Promise<() => Socket> {
  const [program, ...first] = deployment.program;
  const args = ['forward', SEALED, '--identity-dir', deployment.userDir, '--root', p1.addresses.public];
  const env = { ...childEnvironment(), HOME: deployment.directory };
  const child = spawn(program, [...first, ...args], { env, stdio: ['ignore', 'pipe', 'ignore'] });
  t.after(async () => {
    child.kill('SIGINT');
    await once(child, 'exit');
  });
  const port = Number(/:(\d+)\n/.exec(String(await once(child.stdout, 'data')))?.[1]);
  return () => connect({ host: '127.0.0.1', port, allowHalfOpen: true }).on('error', () => undefined);
}

async function echo(socket: Socket, text = 'hello'): Promise<Socket> {
  socket.write(text);
  assert.equal(String(await once(socket, 'data')), text);
  return socket;
}

async function listen(t: TestContext, serve: (socket: Socket) => unknown): Promise<string> {
  const server = createServer((socket) => void serve(socket.on('error', () => undefined))).listen(0, '127.0.0.1');
  t.after(() => void server.close());
  await once(server, 'listening');
  return `127.0.0.1:${(server.address() as AddressInfo).port}`;
}

function connectToProxy(client: Socket): Socket {
  const proxy = connect(Number(p1.addresses.public.split(':')[1]), '127.0.0.1').on('error', () => client.destroy());
  client.on('close', () => proxy.destroy());
  return proxy;
}

/** Relays to the root proxy, but hands the first connection with a ticket to `attack`. */
function intercept(t: TestContext, attack: (client: Socket) => unknown): Promise<string> {
  let hasAttacked = false;
  return listen(t, async (client) => {
    const first = await peek(client, { deadlineMs: WAIT_MS, maxBytes: 16_384 }, (bytes) => {
      const hello = peekClientHello(bytes);
      return hello.kind === 'hello' ? { kind: 'seen', value: findTicket(hello.protocols) } : { kind: 'more' };
    });
    if (hasAttacked || first.kind !== 'seen' || first.value === undefined)
      return client.pipe(connectToProxy(client)).pipe(client);
    hasAttacked = true;
    return attack(client);
  });
}

/** Requests a sealed lane as the user, and resolves with its ticket and the end of its control lane. */
async function requestTicket(t: TestContext): Promise<{ ticket: string; lost: Promise<string> }> {
  const tls = identity(deployment.userDir);
  const { lane } = await openLane({ address: p1.addresses.public, tls, serverName: DOMAIN });
  t.after(() => lane.reset('cancelled', ''));
  const userRequest = createSignedDialRequest(tls.current(), DOMAIN, 'p1', VAULT);
  assert.ok(typeof userRequest !== 'string');
  const value = { ...carry.Open.fromPartial({ target: VAULT }), userRequest, seal: { reusable: true } };
  lane.send({ $case: 'open', value });
  const answer = await lane.next(WAIT_MS);
  assert.ok(answer?.$case === 'outcome' && answer.value.sealed === true);
  const [ticket, lost] = [Promise.withResolvers<string>(), Promise.withResolvers<string>()];
  new ControlLane(lane).start({
    received: (message) => message.$case === 'ticket' && ticket.resolve(message.value),
    ended: () => lost.resolve('ended'),
    lost: (_reason, detail) => lost.resolve(detail),
  });
  return { ticket: await ticket.promise, lost: lost.promise };
}

function present(ticket: string, directory = deployment.userDir): ReturnType<typeof openSealedLane> {
  const certificates = new VerifiedCertificateCache({ domain: DOMAIN, eku: 'client' }, 1);
  const route = { address: p1.addresses.public, serverName: `p1.${DOMAIN}`, timeoutMs: WAIT_MS };
  return openSealedLane({ ...route, tls: identity(directory), ticket, certificates, leaf: 'berlin' });
}

test("a marker sent through xylem forward is in the agent's memory and nowhere in the root proxy's", async (t) => {
  const marker = randomBytes(24).toString('hex');
  await echo((await forward(t))(), marker);
  assert.equal(childMemoryContains(agent.pid, Buffer.from(marker)), true);
  assert.equal(childMemoryContains(p1.service.pid, Buffer.from(marker)), false);
});

test('each connection on a reused sealed lane is audited, listed and can be killed', async (t) => {
  const open = await forward(t);
  const since = performance.now();
  const closed = (count: number) => () => deployment.recorder.events(EVENT.connectionClosed, 'p1', since)[count - 1];
  for (const count of [1, 2, 3]) {
    (await echo(open(), 'x'.repeat(count))).end();
    const { fields } = await deployment.recorder.until('the close', closed(count), WAIT_MS);
    assert.deepEqual([fields['kind'], fields['upBytes'], fields['downBytes']], ['clean', count, count]);
  }
  const socket = await echo(open());
  const [, id = ''] = /^(\w{8}) .* end to end \(sealed\)$/m.exec((await xylem(['top'])).out) ?? [];
  const [[error], killed] = await Promise.all([once(socket, 'error'), xylem(['kill', id])]);
  assert.equal(killed.status, 0, killed.err);
  assert.match(String(error), /ECONNRESET/);
  assert.match(readFileSync(join(deployment.directory, 'p1.audit'), 'utf8'), new RegExp(`${id}.*"sealed":true`));
});

test('sealed connections count against the limit, and idle lanes give way', async (t) => {
  const open = await forward(t);
  const sockets = await Promise.all(Array.from({ length: CONNECTION_LIMIT }, () => echo(open())));
  await assert.rejects(echo(open()), /ECONNRESET/);
  await Promise.all(sockets.map((socket) => once(socket.end().resume(), 'close')));
  assert.equal((await xylem(['connect', `echo.berlin:${ECHO_PORT}`], undefined, 'hello')).out, 'hello');
});

const TAMPERINGS: Readonly<Record<string, (chunk: Buffer, to: Socket, from: Socket) => unknown>> = {
  alters: (chunk, to) => to.write(chunk.map((byte, at) => (at === chunk.length >> 1 ? byte ^ 1 : byte))),
  replays: (chunk, to) => to.write(Buffer.concat([chunk, chunk])),
  truncates: (chunk, to) => to.end(chunk.subarray(0, chunk.length >> 1)),
  misroutes: (chunk, _to, from) => from.write(chunk),
};
for (const [name, tamper] of Object.entries(TAMPERINGS)) {
  test(`A59: a root proxy that ${name} ciphertext breaks the lane, and the data arrives intact on another`, async (t) => {
    const text = randomBytes(100_000).toString('hex');
    const seen: Buffer[] = [];
    let hasTampered = false;
    const root = await intercept(t, (client) => {
      const proxy = connectToProxy(client);
      client.pipe(proxy);
      proxy.on('end', () => client.end());
      proxy.on('data', (chunk: Buffer) => {
        seen.push(chunk);
        if (hasTampered || proxy.bytesRead < 50_000) return void client.write(chunk);
        hasTampered = true;
        tamper(chunk, client, proxy);
      });
    });
    const since = performance.now();
    const { status, out, err } = await xylem(['connect', SEALED], root, text);
    assert.deepEqual([status, out === text, hasTampered], [0, true, true], err);
    assert.equal(Buffer.concat(seen).includes(text.slice(0, 32)), false);
    const resumed = () => deployment.recorder.events(EVENT.connectionOpened, 'p1', since)[1];
    await deployment.recorder.until('the resume on a second lane', resumed, WAIT_MS);
  });
}

test("A60: a root proxy that presents another leaf cluster's agent receives nothing", async (t) => {
  const server = new TlsServer(identity(deployment.agentDirectory('mallory', 'a1')), [LANE_PROTOCOL], WAIT_MS);
  let received = 0;
  const root = await intercept(t, async (client) => {
    const accepted = await server.accept(client, 'client').catch(() => undefined);
    accepted?.socket.on('data', (chunk: Buffer) => (received += chunk.length));
  });
  const { status, err } = await xylem(['connect', SEALED], root, 'secret');
  assert.match(err, /not an agent of site berlin: it is .*mallory/);
  assert.deepEqual([status === 0, received], [false, 0]);
});

test('A61: a seal rule refuses a client that cannot seal', async () => {
  await assert.rejects(EchoConnection.open(p1.addresses.public, SEALED), /403/);
});

test('A62: a ticket works once', async (t) => {
  const { ticket } = await requestTicket(t);
  const { lane, agent: name } = await present(ticket);
  t.after(() => lane.close());
  assert.equal(name, 'a1');
  await assert.rejects(present(ticket));
  await assert.rejects(present(randomBytes(16).toString('hex')));
  assert.ok(lane.isOpen);
});

test('A62: a ticket is useless to another user', async (t) => {
  const { ticket, lost } = await requestTicket(t);
  const { lane } = await present(ticket, deployment.adminDir);
  const answer = lane.next(WAIT_MS);
  lane.send({ $case: 'open', value: carry.Open.fromPartial({ target: VAULT }) });
  assert.match(await lost, /handshake of the sealed lane failed/);
  lane.close();
  assert.notEqual((await answer)?.$case, 'outcome');
});

test('A62: a ticket expires', async (t) => {
  const { ticket, lost } = await requestTicket(t);
  assert.match(await lost, /not presented in time|handshake of the sealed lane failed/);
  await assert.rejects(present(ticket));
});

test('A63: a peer that never reads is held back, and other connections continue', async (t) => {
  const open = await forward(t);
  const stalled = open().pause();
  const chunk = Buffer.alloc(1_048_576);
  const write = (): Promise<boolean> => new Promise((resolve) => stalled.write(chunk, () => resolve(true)));
  let megabytes = 0;
  while (await Promise.race([write(), delay(1_500, false)]))
    assert.ok((megabytes += 1) < 200, 'it was never held back');
  await echo(open());
  assert.equal(stalled.destroyed, false);
  stalled.resetAndDestroy();
});

test('A61: a root proxy that ignores the request for a sealed lane receives nothing, also without a seal rule', async (t) => {
  const server = new TlsServer(identity(join(deployment.directory, 'p1')), [LANE_PROTOCOL], WAIT_MS);
  const lanes: Lane[] = [];
  const replies: Promise<unknown>[] = [];
  const root = await listen(t, async (client) => {
    const accepted = await server.accept(client, 'client').catch(() => undefined);
    // The connection that the client opened for the sealed lane stays unused.
    if (accepted === undefined) return;
    const lane = new Lane(accepted.socket);
    lanes.push(lane);
    await lane.next(WAIT_MS);
    lane.send({ $case: 'outcome', value: { code: carry.OutcomeCode.OUTCOME_CODE_CONNECTED, detail: '', via: ['a1'] } });
    replies.push(lane.next(WAIT_MS).then((message) => message?.$case));
  });
  t.after(() => lanes.forEach((lane) => lane.close()));
  const target = `spare.berlin:${ECHO_PORT}`;
  const refusal = /offers no end-to-end encryption .* no data was sent; upgrade the agent of site berlin/;
  const { status, err } = await xylem(['connect', target], root, 'secret');
  assert.match(err, refusal);
  assert.equal(status, 77);
  assert.deepEqual(await Promise.all(replies), ['reset']);
});
