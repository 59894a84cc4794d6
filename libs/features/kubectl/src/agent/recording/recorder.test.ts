/** Tests record rules for kubectl against a mock API server, whose side of each session the test writes. */
import assert from 'node:assert/strict';
import { createHash } from 'node:crypto';
import { EventEmitter, once } from 'node:events';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { createServer } from 'node:https';
import type { AddressInfo } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { duplexPair } from 'node:stream';
import type { Duplex } from 'node:stream';
import { after, test } from 'node:test';
import { constants, deflateSync } from 'node:zlib';
import { createAuthority, GrantBench } from '@xylem/agent/testing/grants';
import type { AuditEntry } from '@xylem/audit';
import { Connection, SocketEndpoint } from '@xylem/connection';
import { StatusError } from '@xylem/grpc';
import { encodeWebSocketFrame } from '@xylem/net';
import { createLoopbackCertificate } from '@xylem/pki';
import { KUBERNETES_NODE } from '@xylem/policy';
import { assembleRecording } from '@xylem/recordings';
import { KubectlGateway } from '../gateway.ts';
import { SPDY_DICTIONARY } from './spdy-dictionary.ts';
import { encodeStreamHeaders } from './spdy.ts';

const directory = mkdtempSync(join(tmpdir(), 'xylem-kubectl-'));
const certificate = await createLoopbackCertificate();
writeFileSync(join(directory, 'ca.crt'), certificate.cert);
writeFileSync(join(directory, 'token'), 'agent-token\n');
const issuer = await createAuthority();
const { cert, ca, key } = await issuer.issue({ kind: 'agent', leaf: 'berlin', agent: 'a1' }, 3_600_000);

/** Collects what a stream receives. */
function watch(stream: Duplex) {
  const seen = { text: '' };
  stream.on('error', () => undefined).on('data', (chunk: Buffer) => (seen.text += chunk.toString('latin1')));
  const until = async (expected: RegExp): Promise<string> => {
    while (!expected.test(seen.text)) await once(stream, 'data');
    return seen.text;
  };
  const closed = new Promise((resolve) => stream.once('end', resolve).once('close', resolve));
  return { seen, until, closed, write: (...parts: Buffer[]) => stream.write(Buffer.concat(parts)) };
}

const reached: { url: string; headers: Record<string, unknown>; peer?: ReturnType<typeof watch> }[] = [];
const api = createServer(certificate, ({ url = '', headers }, response) => {
  reached.push({ url, headers });
  response.end('done\n');
});
api.on('upgrade', ({ url = '', headers }, socket) => {
  reached.push({ url, headers, peer: watch(socket.once('end', () => socket.destroy())) });
  const name = headers.upgrade === 'websocket' ? 'sec-websocket-protocol' : 'x-stream-protocol-version';
  const protocol = `${name}: ${String(headers[name]).split(',')[0]}`;
  socket.write(`HTTP/1.1 101 Switching\r\nConnection: Upgrade\r\nUpgrade: ${headers.upgrade}\r\n${protocol}\r\n\r\n`);
});
await once(api.listen(0, '127.0.0.1'), 'listening');
const { port } = api.address() as AddressInfo;
after(() => {
  api.close().closeAllConnections();
  rmSync(directory, { recursive: true });
});

const POD = '/api/v1/namespaces/shop/pods/web';
const SHELL = `${POD}/exec?command=sh&container=app&stdin=true&stdout=true&tty=true`;
const COMMAND = `${POD}/exec?command=sh&command=-c&command=a+b&stdin=1&stdout=1&stderr=1`;
const websocket = (protocols = 'v5.channel.k8s.io') =>
  `Connection: Upgrade\r\nUpgrade: websocket\r\nSec-WebSocket-Protocol: ${protocols}\r\n`;
const SPDY = 'Connection: Upgrade\r\nUpgrade: SPDY/3.1\r\nX-Stream-Protocol-Version: v4.channel.k8s.io\r\n';
const EXIT_3 = '{"status":"Failure","details":{"causes":[{"reason":"ExitCode","message":"3"}]}}';
const ALL = ['terminal', 'command', 'forward'];
const RECIPIENT = 'age1ql3z7hjy54pw3hyww5ayyfg7zqgvc7w3j2elw8zmrj2kg5sfn9aqmcac8p';

const message = (channel: number, text: string, isMasked = false) =>
  encodeWebSocketFrame(2, [Buffer.of(channel), Buffer.from(text)], isMasked);

function spdyFrame(id: number, payload: Buffer | string): Buffer {
  const head = Buffer.alloc(8);
  head.writeUInt32BE(id);
  head.writeUInt32BE(payload.length, 4);
  return Buffer.concat([head, Buffer.from(payload)]);
}

/** Opens streams 1, 3 and so on. Later header blocks are stored blocks of the zlib stream that the first began. */
function openSpdyStreams(...names: Parameters<typeof encodeStreamHeaders>[0][]): Buffer[] {
  return names.map((name, index) => {
    const headers = encodeStreamHeaders(name);
    const block =
      index === 0
        ? deflateSync(headers, { dictionary: SPDY_DICTIONARY, finishFlush: constants.Z_SYNC_FLUSH })
        : Buffer.concat([Buffer.of(0, headers.length, 0, ~headers.length, 255), headers]);
    return spdyFrame(0x80_03_00_01, Buffer.concat([Buffer.of(0, 0, 0, 2 * index + 1), Buffer.alloc(6), block]));
  });
}

async function createAgent(channels?: readonly string[], more: object = {}) {
  const bench = new GrantBench([
    { name: KUBERNETES_NODE, ports: [{ port: 443, address: `127.0.0.1:${port}` }], isCluster: true },
  ]);
  const sign = (admitted: readonly string[] | undefined, { rules = [], ...rest } = {}) => {
    const record = { record: ['everyone'], nodes: [`${KUBERNETES_NODE}:443`], channels: admitted };
    // The rule for SSH admits only terminals, which must not restrict kubectl.
    return bench.sign({
      rules: [{ kubernetesGroups: ['view'] }, record, { record: ['alice'], nodes: ['*'] }, ...rules],
      ...rest,
    });
  };
  await sign(channels, more);
  const audited: AuditEntry[] = [];
  const refusals: string[] = [];
  const store = Object.assign(new EventEmitter(), { before: (): unknown => undefined, text: '', isFinished: false });
  const upload = async (_method: unknown, batch: { segments: Buffer[]; isLast: boolean }) => {
    store.emit('offered');
    await store.before();
    store.text += batch.segments.join('');
    store.isFinished = batch.isLast;
    store.emit('stored');
    return {};
  };
  const tunnels = [{ proxy: 'p1', channel: { upload } }];
  const gateway = new KubectlGateway(
    { impersonate: true, server: `https://127.0.0.1:${port}`, serviceAccountDir: directory },
    {
      ...{ policy: bench.policy, audit: { record: (entry) => void audited.push(entry) } },
      ...{ tunnels: () => tunnels, own: () => ({ cert, ca, key: key.reveal() }), onProblem: () => undefined },
      onRelayRefused: ({ detail }) => void refusals.push(detail),
    },
  );
  const issue = (dial = {}) => bench.issue({ node: KUBERNETES_NODE, port: 443, isOnSealedLane: true, ...dial });
  const send = async (target: string, headers = '', method = 'GET', dial = {}) => {
    const issued = await issue(dial);
    assert.ok(issued.kind === 'granted');
    const opened = await gateway.open(issued, 'c1', 'p1');
    assert.ok(opened.kind === 'connected');
    const [near, far] = duplexPair();
    const connection = new Connection(new SocketEndpoint(far), opened.side);
    after(() => connection.abort('cancelled', ''));
    const client = watch(near);
    const before = reached.length;
    near.write(`${method} ${target} HTTP/1.1\r\nHost: client\r\n${headers}\r\n`);
    const response = await client.until(/^HTTP\/1.1 101[^]*\r\n\r\n|\r\n\r\n[^]*\n/);
    return { client, response, server: reached[before]?.peer, request: reached[before] };
  };
  const play = async () => {
    while (!store.isFinished) await once(store, 'stored');
    const id = String(audited.at(-1)?.details?.['recording']);
    const options = { id, domain: 'xylem.internal', trust: issuer.ca, identities: [] };
    const { events, problems, header } = await assembleRecording([`{"version":2}\n${store.text}`], options);
    assert.deepEqual(problems, []);
    return { header, text: events.map(([, code, data]) => `${code} ${data}`).join('\n') };
  };
  return { sign, issue, send, play, store, audited, refusals };
}

for (const protocol of ['v4.channel.k8s.io', 'v5.channel.k8s.io'])
  test(`a terminal over ${protocol} is recorded without its input, under the ID in the audit event`, async () => {
    const { send, play } = await createAgent();
    const { client, server } = await send(SHELL, websocket(protocol));
    client.write(message(4, '{"Width":101,', true), message(4, '"Height":31}\n', true), message(0, 'secret', true));
    await server.until(/^[^]{53}/);
    server.write(message(1, ''), message(1, 'hello'), message(3, EXIT_3));
    assert.match(await client.until(/ExitCode/), /xylem: this session is recorded\r\n[^]{3}hello/);
    client.write(Buffer.of(0x83, 0));
    const { header, text } = await play();
    assert.deepEqual([header.user, header.login], ['alice', 'shop/web/app']);
    assert.match(text, /o \$ kubectl exec -n shop web -c app -i -t -- sh\r\n\nr 101x31\no hello\n[^]*"status":3}$/);
    assert.doesNotMatch(text, /secret|inputBytes/);
  });

test('a command over SPDY is recorded with the size and hash of its input', async () => {
  const { send, play } = await createAgent(['command']);
  const { client, server } = await send(COMMAND, `${SPDY}User-Agent: kubectl.exe/v1.33.0 (windows/amd64)\r\n`, 'POST');
  client.write(...openSpdyStreams('error', 'stdin', 'stdout', 'stderr'), spdyFrame(3, 'secret'));
  await server.until(/secret/);
  server.write(spdyFrame(0x80_03_00_02, Buffer.of(0, 0, 0, 7)), spdyFrame(5, 'private'), spdyFrame(1, EXIT_3));
  assert.ok((await client.until(/ExitCode/)).includes(spdyFrame(7, 'xylem: this session is recorded\n').toString()));
  client.write(spdyFrame(9, ''));
  const { text } = await play();
  const hash = createHash('sha256').update('secret').digest('hex');
  assert.match(text, /-i -- sh -c 'a b'[^]*exit status 3, input 6 bytes, output 7 bytes/);
  assert.ok(!text.includes(hash), 'a reader could test guesses at the input');
  assert.doesNotMatch(text, /secret|private/);
});

test("a client library's command is recorded without a notice on standard error", async () => {
  for (const agent of ['', 'User-Agent: OpenAPI-Generator/33.1.0/python\r\n']) {
    const { send, play } = await createAgent(['command']);
    const { client, server, response } = await send(COMMAND, websocket() + agent);
    const frames = [message(1, 'archive'), message(3, EXIT_3)];
    server.write(...frames);
    assert.equal(await client.until(/ExitCode.*}}/), response + Buffer.concat(frames).toString('latin1'));
    client.write(Buffer.of(0x83, 0));
    assert.match((await play()).text, /exit status 3, .*output 7 bytes/);
  }
});

test('a command that is not UTF-8 is run and recorded as it was sent', async () => {
  const agent = await createAgent(ALL);
  const target = `${POD}/exec?command=rm&command=caf%E9+%C3%A9%25&stdout=true`;
  const { request, server } = await agent.send(target, websocket());
  assert.equal(request?.url, target);
  server?.write(Buffer.of(0xff, 0xff));
  const sent = Buffer.from("$ kubectl exec -n shop web -- rm 'caf\xe9 \xc3\xa9%'\r\n", 'latin1');
  const { text } = await agent.play();
  assert.ok(text.includes(`rm 'caf\\xe9 é%'\r\n\nx-bytes ${sent.toString('base64')}`), text);
});

test('channels decides what is admitted, and a refusal names it', async () => {
  const { send, audited } = await createAgent();
  assert.match((await send(`${POD}/log`)).response, /done/);
  assert.match((await send('/api/v1/namespaces/nodes/pods/proxy')).response, /done/);
  assert.match((await send(COMMAND, SPDY)).response, /^HTTP\/1.1 403[^]*with -it.*channels: \[terminal, command\]/);
  for (const [target, headers] of [
    [`${POD}/portforward`, SPDY],
    [`${POD}/proxy/`, ''],
    ['/api/v1/namespaces/shop/services/https:web:443/proxy/a', websocket()],
    ['/api/v1/nodes/n1/proxy/metrics', ''],
    ['/apis/example.com/v1/clusters/edge/proxy/api', ''],
  ]) {
    assert.match((await send(target, headers)).response, /channels: \[terminal, forward\]/);
    assert.equal(audited.at(-1)?.outcome, 'denied');
    assert.ok((await (await createAgent(ALL)).send(target, headers)).request, target);
  }
});

test('A200: no other path, spelling or protocol runs a command unrecorded', async () => {
  const { send, audited } = await createAgent(ALL);
  for (const [target, headers = websocket(), method = 'GET'] of [
    ['/api/v1/nodes/n1/proxy/exec/shop/web/app?command=sh'],
    ['/api/v1/nodes/n1/proxy/run/shop/web/app?cmd=id', '', 'POST'],
    ['/api/v1/nodes/n1/%70roxy/pods/%2e%2e/run/shop/web/app', ''],
    ['/api/v1/proxy/nodes/n1/run/shop/web/app', '', 'POST'],
    ['/clusters/a/api/v1/nodes/n1%2Fproxy/run/shop/web/app', '', 'POST'],
    [`/clusters/a${POD}/exec`],
    [`/${POD}/exec`],
    [`${POD}/proxy/../exec`],
    [`${POD}/exec%`],
    [`${POD}/exec/more`],
    ['/apis/subresources.example.com/v1/namespaces/shop/machines/a/console'],
    ['/api', 'Connection: Upgrade\r\nUpgrade: h2c\r\n'],
    [SHELL, ''],
    [SHELL, websocket('v4.base64.channel.k8s.io, channel.k8s.io')],
    [SHELL, SPDY.replace('SPDY/3.1', 'SPDY/3.1, websocket')],
  ]) {
    const { response, request } = await send(target, headers, method);
    assert.match(response, /^HTTP\/1.1 403/, target);
    assert.equal(request, undefined);
  }
  const offered = `${websocket('base64.channel.k8s.io, v4.channel.k8s.io')}Sec-WebSocket-Extensions: permessage-deflate\r\n`;
  const asSsh = { userRequest: { wantsHostKey: true }, recorded: true };
  for (const [target, forwarded] of [
    [`${POD}%2F%65xec/?command=a;b&tty=no&tty=false`, `${POD}/exec?command=a%3Bb&tty=true`],
    [`${POD}/attach?container=debugger-1&tty=FALSE`, `${POD}/attach?container=debugger-1`],
  ]) {
    const { request } = await send(target, offered, 'GET', asSsh);
    const { 'sec-websocket-protocol': protocol, 'sec-websocket-extensions': extensions } = request.headers;
    assert.deepEqual([request.url, protocol, extensions], [forwarded, 'v4.channel.k8s.io', undefined]);
    assert.match(String(audited.at(-1)?.details?.['recording']), /^\d{8}T/);
  }
});

test('A201: a frame that the API server could read differently closes the session before it is forwarded', async () => {
  const { send, refusals } = await createAgent();
  const fragment = message(0, 'a', true).fill(2, 0, 1);
  const compressed = message(0, 'a', true).fill(0xc2, 0, 1);
  const [error, repeated] = openSpdyStreams('error', 'error');
  const longPing = spdyFrame(0x80_03_00_06, Buffer.concat([Buffer.alloc(4), spdyFrame(3, 'hidden')]));
  for (const [headers, valid, invalid] of [
    ...[fragment, compressed, message(0, 'unmasked'), message(4, '{}', true)].map((one) => [
      websocket(),
      Buffer.alloc(0),
      one,
    ]),
    ...[repeated, longPing, spdyFrame(0x80_03_00_08, 'headers'), spdyFrame(3, 'a')].map((one) => [SPDY, error, one]),
  ]) {
    const { client, server } = await send(SHELL, headers);
    client.write(valid, invalid);
    await Promise.all([client.closed, server.closed]);
    assert.ok(server.seen.text.length <= valid.length);
    assert.match(refusals.splice(0).join(), /^this session cannot be recorded: a /);
  }
});

test('A202: a session does not start without its recording, and pauses and closes when that stalls', async (t) => {
  // The recorder buffers less if storing was slow, as it is on a busy machine.
  const now = performance.now();
  t.mock.method(performance, 'now', () => now);
  const { send, store } = await createAgent();
  const refusal = new StatusError(9, 'the disk is full');
  store.before = () => Promise.reject(refusal);
  const refused = await send(SHELL, websocket());
  assert.match(refused.response, /^HTTP\/1.1 403[^]*must be recorded.*the disk is full/);
  assert.equal(refused.request, undefined);

  store.before = () => undefined;
  const { client, server } = await send(SHELL, websocket());
  const stalled = Promise.withResolvers();
  store.before = () => stalled.promise;
  // A control character takes six bytes in the recording, so the first 18 of these frames fill its buffer of 1 MiB.
  server.write(...Array.from({ length: 40 }, (_, index) => message(1, `${'\x01'.repeat(10_000)}<${index}>`)));
  await client.until(/<16>/);
  client.write(encodeWebSocketFrame(9, [], true));
  await server.until(/./s);
  stalled.reject(refusal);
  await Promise.all([client.closed, server.closed]);
  assert.doesNotMatch(client.seen.text, /<18>/);
});

test('withdrawing a channel closes its sessions and forwards', async () => {
  const { send, sign, play } = await createAgent(ALL);
  const [forward, shell] = [await send(`${POD}/portforward`, SPDY), await send(SHELL, websocket())];
  await sign(['command']);
  await Promise.all([shell.client.closed, shell.server.closed, forward.client.closed]);
  assert.match(shell.client.seen.text, /"message":"xylem: .*does not admit terminals/);
  assert.match((await play()).text, /does not admit terminals/);
});

test('recordings are encrypted to the recipients, which only a seal rule makes necessary', async () => {
  const rules = [{ seal: ['alice'], nodes: ['*'] }];
  assert.match((await (await createAgent(ALL, { rules })).issue()).detail, /recordings\.recipients/);
  const { send, store } = await createAgent(ALL, { rules, recordings: { recipients: [RECIPIENT] } });
  await send(SHELL, websocket());
  assert.match(store.text, /shop/);
  assert.doesNotMatch(store.text, /kubectl exec/);
});
