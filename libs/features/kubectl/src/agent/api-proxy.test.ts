/** Tests the impersonating proxy against a mock API server that records what it receives. */
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { createServer } from 'node:https';
import type { AddressInfo } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { duplexPair } from 'node:stream';
import { after, test } from 'node:test';
import { configProblems } from '@xylem/agent/testing/config';
import { GrantBench } from '@xylem/agent/testing/grants';
import { Connection, SocketEndpoint } from '@xylem/connection';
import type { AuditEntry } from '@xylem/audit';
import { createLoopbackCertificate } from '@xylem/pki';
import { KUBERNETES_NODE } from '@xylem/policy';
import { KubectlGateway } from './gateway.ts';

const directory = mkdtempSync(join(tmpdir(), 'xylem-kubectl-'));
const certificate = await createLoopbackCertificate();
writeFileSync(join(directory, 'ca.crt'), certificate.cert);
writeFileSync(join(directory, 'token'), 'agent-token\n');

/** The headers and trailers of each request, as alternating names and values. */
const received: string[][] = [];
const api = createServer(certificate, (request, response) => {
  request.resume().once('end', () => {
    received.push([...request.rawHeaders, ...request.rawTrailers]);
    response.writeHead(request.url === '/secrets' ? 403 : 200, { 'Audit-Id': 'a-1', 'Seen-Target': request.url });
    if (request.url?.includes('watch') === true) response.write('event');
    else response.end('done');
  });
});
api.on('upgrade', (request, socket) => {
  received.push(request.rawHeaders);
  socket.on('error', () => undefined);
  socket.write('HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n\r\n');
  socket.pipe(socket);
});
await once(api.listen(0, '127.0.0.1'), 'listening');
const { port } = api.address() as AddressInfo;
after(() => {
  api.close().closeAllConnections();
  rmSync(directory, { recursive: true });
});

const NO_RECORDING = { tunnels: () => [], own: () => assert.fail(), onProblem: () => assert.fail() };
const VIEW = { kubernetesGroups: ['view'] };
const HEAD = 'HTTP/1.1\r\nHost: client\r\n';
const IDENTITY = [
  'Authorization',
  'Bearer agent-token',
  'Impersonate-User',
  'xylem:alice',
  'Impersonate-Group',
  'view',
];

function createAgent(rules: readonly object[], settings: object = {}) {
  const ports = [{ port: 443, address: `127.0.0.1:${port}` }];
  const bench = new GrantBench([{ name: KUBERNETES_NODE, ports, isCluster: true }]);
  const audited: AuditEntry[] = [];
  const gateway = new KubectlGateway(
    { impersonate: true, server: `https://127.0.0.1:${port}`, serviceAccountDir: directory, ...settings },
    { ...NO_RECORDING, policy: bench.policy, audit: { record: (entry) => void audited.push(entry) } },
  );
  const open = async (isOnSealedLane = true) => {
    await bench.sign({ rules });
    const issued = await bench.issue({ node: KUBERNETES_NODE, port: 443, isOnSealedLane });
    return { issued, opened: issued.kind === 'granted' ? await gateway.open(issued, 'c1', 'p1') : issued };
  };
  const connect = async () => {
    const { issued, opened } = await open();
    assert.ok(issued.kind === 'granted' && opened.kind === 'connected');
    const [near, far] = duplexPair();
    const connection = new Connection(new SocketEndpoint(far), opened.side);
    bench.grants.hold('c1', issued, { isSsh: () => false, cut: (detail) => connection.abort('denied', detail) });
    after(() => connection.abort('cancelled', ''));
    let text = '';
    near.on('error', () => undefined).on('data', (chunk: Buffer) => (text += chunk.toString('latin1')));
    /** Sends bytes, and returns the response once it matches. */
    const send = async (request: string, expected: RegExp): Promise<string> => {
      text = '';
      near.write(request, 'latin1');
      while (!expected.test(text)) await once(near, 'data');
      return text;
    };
    return { send, closed: connection.closed };
  };
  return { bench, audited, open, connect };
}

function lastReceived(): readonly string[] {
  const fields = received.at(-1) ?? [];
  return fields.filter(
    (_, index) => !/^(?:connection|upgrade|transfer-encoding|host)$/i.test(fields[index & ~1] ?? ''),
  );
}

test("A87: a user's own credentials and identity headers never reach the API server", async () => {
  const { send } = await createAgent([VIEW]).connect();
  const forged = 'authorization: Bearer x\r\nAUTHORIZATION: Bearer y\r\nX-Remote-User: root\r\nX-Remote-Extra-A: b\r\n';
  await send(`GET /api ${HEAD}${forged}Connection: Impersonate-User, Impersonate-Group\r\n\r\n`, /done/);
  assert.deepEqual(lastReceived(), IDENTITY);
  await send(`POST /api ${HEAD}Transfer-Encoding: chunked\r\n\r\n1\r\nx\r\n0\r\nImpersonate-Group: a\r\n\r\n`, /done/);
  assert.deepEqual(lastReceived(), IDENTITY);
  const protocols = 'Sec-WebSocket-Protocol: base64url.bearer.authorization.k8s.io.eA, v5.channel.k8s.io\r\n';
  await send(`GET /exec ${HEAD}Connection: Upgrade\r\nUpgrade: websocket\r\n${protocols}\r\n`, /101/);
  assert.deepEqual(lastReceived(), ['Sec-WebSocket-Protocol', 'v5.channel.k8s.io', ...IDENTITY]);
});

test('A87: a request with an impersonation header is refused and audited', async () => {
  const { connect, audited } = createAgent([VIEW]);
  const { send } = await connect();
  const before = received.length;
  for (const name of ['Impersonate-User', 'impersonate-group', 'IMPERSONATE-UID', 'Impersonate-Extra-Scopes'])
    assert.match(await send(`GET /api ${HEAD}${name}: x\r\n\r\n`, /remove --as/), /^HTTP\/1.1 403/);
  assert.match(await send(`GET https://other.invalid/api ${HEAD}\r\n`, /must be a path/), /^HTTP\/1.1 400/);
  assert.equal(received.length, before);
  assert.deepEqual(
    audited.map(({ outcome }) => outcome),
    ['denied', 'denied', 'denied', 'denied', 'failed'],
  );
});

test('A88: the agent refuses a wildcard rule, an unsealed lane, a missing second factor and a system name', async () => {
  const outcomes = await Promise.all([
    createAgent([{ nodes: ['*'] }]).open(),
    createAgent([VIEW]).open(false),
    createAgent([VIEW, { kubernetesGroups: ['admin'], mfa: '10m' }]).open(),
    createAgent([VIEW], { userPrefix: 'system:serviceaccount:default:' }).open(),
    createAgent([VIEW], { impersonate: false }).open(),
  ]);
  assert.deepEqual(
    outcomes.map(({ opened }) =>
      opened.kind === 'failed' ? opened.outcome : opened.kind === 'refused' && opened.reason,
    ),
    ['policy', 'seal-required', 'mfa-required', 'denied', 'denied'],
  );
});

test('after a 101 response, bytes pass unparsed', async () => {
  const { connect, audited } = createAgent([VIEW]);
  const { send } = await connect();
  await send(`GET /exec?command=sh ${HEAD}Connection: Upgrade\r\nUpgrade: websocket\r\n\r\n`, /101[^]*\r\n\r\n/);
  const bytes = `\x00\xffGET / ${HEAD}Impersonate-User: x\r\n\r\nend`;
  assert.equal(await send(bytes, /end/), bytes);
  assert.deepEqual(
    audited.map(({ details }) => [details?.['query'], details?.['status']]),
    [['command=sh', 101]],
  );
});

test('each request is audited, and a watch as soon as it starts', async () => {
  const { connect, audited } = createAgent([VIEW]);
  const { send } = await connect();
  await send(`DELETE /secrets ${HEAD}\r\n`, /done/);
  await send(`GET /pods?watch=1 ${HEAD}\r\n`, /event/);
  const common = { kind: 'kubernetes.request', actor: 'user/alice', subject: 'xylem-kubernetes.berlin' };
  const details = { connection: 'c1', kubernetesUser: 'xylem:alice', kubernetesGroups: 'view', auditId: 'a-1' };
  assert.deepEqual(audited, [
    { ...common, outcome: 'denied', details: { ...details, method: 'DELETE', path: '/secrets', status: 403 } },
    {
      ...common,
      outcome: 'done',
      details: { ...details, method: 'GET', path: '/pods', query: 'watch=1', status: 200 },
    },
  ]);
});

test('losing a group ends a watch, whether the group was removed or expired', async () => {
  for (const expires of [false, true]) {
    const { connect, bench } = createAgent([VIEW, { kubernetesGroups: ['admin'], until: '2030-01-01T00:00:00Z' }]);
    const { send, closed } = await connect();
    await send(`GET /pods?watch=1 ${HEAD}\r\n`, /event/);
    if (expires) bench.clock.offsetMs = Date.UTC(2031, 0) - bench.startMs;
    else await bench.sign({ rules: [{ kubernetesGroups: ['admin'] }] });
    assert.notEqual((await closed).kind, 'clean');
  }
});

test('an open connection gains no group, and cannot use a lost one even without cutOpenConnections', async () => {
  const { connect, bench } = createAgent([VIEW]);
  const { send } = await connect();
  await bench.sign({ rules: [VIEW, { kubernetesGroups: ['admin'], mfa: '10m' }] });
  await send(`GET /api ${HEAD}\r\n`, /done/);
  assert.deepEqual(lastReceived(), IDENTITY);
  await bench.sign({ rules: [{ kubernetesGroups: ['other'] }], cutOpenConnections: false });
  assert.match(await send(`GET /api ${HEAD}\r\n`, /has changed/), /^HTTP\/1.1 403/);
});

test('the token is not sent to a server with another certificate', async () => {
  const other = mkdtempSync(join(directory, 'other-'));
  writeFileSync(join(other, 'ca.crt'), (await createLoopbackCertificate()).cert);
  writeFileSync(join(other, 'token'), 'agent-token');
  const { send } = await createAgent([VIEW], { serviceAccountDir: other }).connect();
  assert.match(await send(`GET /api ${HEAD}\r\n`, /not signed by a trusted CA/), /^HTTP\/1.1 502/);
});

test('the kubernetes section is validated', () => {
  const base = 'leaf: berlin\nagent: a1\nroot: root.example.com:7200\nidentity: { dir: /nowhere }\n';
  const problems = (yaml: string): string => JSON.stringify(configProblems([], base + yaml));
  const valid = 'kubernetes: { impersonate: true, server: "https://api.invalid" }\n';
  assert.equal(problems(valid), '[]');
  assert.match(problems('kubernetes: { impersonate: true }'), /needs kubernetes.server/);
  assert.match(problems(valid.replace('}', ', userPrefix: "system:node:" }')), /reserves the prefix/);
  assert.match(problems(`${valid}nodes: [{ name: xylem-kubernetes, ports: [{ port: 1, address: a }] }]`), /rename/);
});

test('requests stay under the path of kubernetes.server', async () => {
  const agent = createAgent([VIEW], { server: `https://127.0.0.1:${port}/k8s/clusters/c-1/` });
  const get = async (target: string): Promise<string> =>
    (await agent.connect()).send(`GET ${target} ${HEAD}\r\n`, /done|xylem: /);
  assert.match(
    await get('/api/a..b?command=/../x'),
    /Seen-Target: \/k8s\/clusters\/c-1\/api\/a\.\.b\?command=\/\.\.\/x\r/i,
  );
  for (const target of [
    '/../c-2/api',
    '/api/%2e%2E/.%2e/c-2',
    '/..%2fc-2',
    '/%252e%252e/c-2',
    '/..;/c-2',
    '/..\\c-2',
    '/..',
  ])
    assert.match(await get(target), /^HTTP\/1.1 403[^]*out of this cluster/, target);
});
