import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { X509Certificate } from 'node:crypto';
import { once } from 'node:events';
import { createServer as createHttpServer, request as httpRequest } from 'node:http';
import type { IncomingHttpHeaders, IncomingMessage, OutgoingHttpHeaders, RequestListener } from 'node:http';
import { connect as connectHttp2, createSecureServer, createServer as createHttp2Server } from 'node:http2';
import { createServer as createHttpsServer } from 'node:https';
import type { AddressInfo, Server } from 'node:net';
import { text } from 'node:stream/consumers';
import { after, before, describe, test } from 'node:test';
import * as grpc from '@grpc/grpc-js';
import { GrpcChannel } from '@xylem/grpc';
import { fakeClockEnvironment, freeAddress } from '@xylem/testkit';
import type { TlsMaterial } from '@xylem/pki';
import { WAIT_MS } from '@xylem/testkit/deadlines';
import { eventually } from '@xylem/testkit/eventually';
import { AdminService } from '@xylem/wire/admin';
import { Credentials, DOMAIN } from '../../testing/credentials.ts';
import { claimedBy, World } from '../../testing/world.ts';
import type { WorldProxy } from '../../testing/world.ts';

const RULES = "rules:\n  - { name: all, allow: [alice], leaves: ['*'], nodes: ['*'] }\n";
/** The name in the certificates of the HTTPS apps. */
const SERVER_NAME = `device.${DOMAIN}`;

let world: World;
let proxy: WorldProxy;
let first: TlsMaterial;
let second: TlsMaterial;
let apps: Record<string, unknown>;
let secure: ReturnType<typeof createHttpsServer>;
let silent: Server;
let held: Server;
let heldHttp2: Server;
const servers: Server[] = [];
const grpcServer = new grpc.Server();
/** What the `raw` node sends in response to any request. It resets the connection if this is undefined. */
let rawResponse: string | undefined;

/** Responds with the request's headers, and sets the response headers that the query names. */
const mirror: RequestListener = (request, response) => {
  for (const [name, value] of new URL(request.url ?? '', 'http://app').searchParams) response.setHeader(name, value);
  response.setHeader('Connection', 'close').end(JSON.stringify(request.headers));
};

function fingerprintOf({ cert }: TlsMaterial): string {
  return `sha256:${new X509Certificate(cert).fingerprint256.replaceAll(':', '').toLowerCase()}`;
}

/** Returns a private key and a self-signed certificate that expired yesterday. */
function createExpiredCertificate(): string {
  const request = `req -x509 -days 1 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -keyout - -subj /CN=${SERVER_NAME}`;
  return execFileSync('openssl', request.split(' '), {
    env: { ...process.env, ...fakeClockEnvironment('-2d') },
    encoding: 'utf8',
    stdio: ['ignore', 'pipe', 'ignore'],
  });
}

async function addNode(name: string, server: Server): Promise<void> {
  servers.push(server);
  await once(server.listen(0, '127.0.0.1'), 'listening');
  world.nodes.set(name, (server.address() as AddressInfo).port);
}

async function setApps(changes: Record<string, unknown>): Promise<void> {
  const tls = await world.credentials.source({ kind: 'user', user: 'admin@r1' });
  const address = `127.0.0.1:${world.registryPort}`;
  const channel = new GrpcChannel({ address, tls, serverName: `registry.${DOMAIN}` });
  const version = proxy.status().policyVersion ?? 0;
  const yaml = `apps: ${JSON.stringify({ ...apps, ...changes })}\n${RULES}`;
  const request = { yaml, expectedVersion: BigInt(version), checkOnly: false };
  const { problems } = await channel.unary(AdminService.setPolicy, request, WAIT_MS).finally(() => channel.close());
  assert.deepEqual(problems, []);
  await eventually('the policy is active', () => proxy.status().policyVersion === version + 1);
}

async function get(
  app: string,
  path = '/',
  headers: OutgoingHttpHeaders = {},
  method = 'GET',
): Promise<{ status: number | undefined; headers: IncomingHttpHeaders; body: string }> {
  const own = { host: `${app}.apps.example`, 'proxy-authorization': `Bearer ${world.token('alice')}` };
  const options = { host: '127.0.0.1', port: proxy.ports.public, path, method, headers: { ...own, ...headers } };
  const request = httpRequest({ ...options, agent: false, signal: AbortSignal.timeout(WAIT_MS) }).end();
  const [response] = (await once(request, 'response')) as [IncomingMessage];
  return { status: response.statusCode, headers: response.headers, body: await text(response) };
}

/** Asserts that a request fails with a gateway error, and that the response and the log both name the cause. */
async function assertBadGateway(app: string, cause: string, message: RegExp, expected = 502): Promise<void> {
  // The services share this process, so a flood in an earlier case can end the registry's session.
  await eventually('the registry is connected', () => proxy.status().registry.state === 'connected');
  const start = proxy.log.length;
  const { status, headers, body } = await get(app);
  assert.deepEqual([status, headers['xylem-outcome']], [expected, cause], body);
  assert.match(body, message);
  const line = await eventually('the failure is logged', () =>
    proxy.log.slice(start).find((each) => each.event === 'app.request_failed' && each['app'] === `${app}.apps.example`),
  );
  assert.deepEqual([line['app'], line['user'], line['cause']], [`${app}.apps.example`, 'alice', cause]);
}

const bytes = (value: Buffer): Buffer => value;
const CHAT: grpc.MethodDefinition<Buffer, Buffer> = {
  path: '/test.Chat/Talk',
  requestStream: true,
  responseStream: true,
  requestSerialize: bytes,
  requestDeserialize: bytes,
  responseSerialize: bytes,
  responseDeserialize: bytes,
};
const cancelled = Promise.withResolvers<void>();

async function startGrpcNode(): Promise<void> {
  const talk = (call: grpc.ServerDuplexStream<Buffer, Buffer>): void => {
    const trailers = new grpc.Metadata();
    trailers.set('user', String(call.metadata.get('xylem-user')));
    call.on('data', (message: Buffer) => {
      if (message.toString() === 'wait') call.on('cancelled', () => cancelled.resolve());
      if (message.toString() === 'fail') call.emit('error', { code: grpc.status.NOT_FOUND, details: 'kein Grüß' });
      else call.write(message);
    });
    call.on('end', () => call.end(trailers));
  };
  grpcServer.addService({ talk: CHAT }, { talk });
  const port = await new Promise<number>((resolve) => {
    grpcServer.bindAsync('127.0.0.1:0', grpc.ServerCredentials.createInsecure(), (_error, bound) => resolve(bound));
  });
  world.nodes.set('grpc', port);
}

before(async () => {
  const issuer = await Credentials.create();
  first = await issuer.material({ kind: 'proxy', proxy: 'device' });
  second = await issuer.material({ kind: 'proxy', proxy: 'device' });
  const https = { upstream: 'https://secure.berlin:80' };
  const plain = { upstream: 'plain.berlin:80' };
  const pin = fingerprintOf(first);
  const expiredPem = createExpiredCertificate();
  const expired = expiredPem.slice(expiredPem.indexOf('-----BEGIN CERTIFICATE'));
  const entries = {
    first: https.upstream,
    pinned: { ...https, pin: [`sha256:${'0'.repeat(64)}`, new X509Certificate(first.cert).fingerprint256] },
    'wrong-pin': { ...https, pin: fingerprintOf(second) },
    ca: { ...https, ca: String(first.ca), serverName: SERVER_NAME },
    'wrong-name': { ...https, ca: String(first.ca) },
    'wrong-ca': { ...https, ca: 'system', serverName: SERVER_NAME },
    'not-tls': 'https://plain.berlin:80',
    plain: plain.upstream,
    options: {
      ...plain,
      hostHeader: 'device.lan:8080',
      requestHeaders: { Authorization: 'Basic abc', 'X-Forwarded-For': '' },
      responseHeaders: { 'X-Frame-Options': 'DENY', Server: '' },
      corsOrigins: ['http://ui.apps.example'],
      rewriteHosts: ['10.1.2.3:3000'],
    },
    raw: 'raw.berlin:80',
    down: 'down.berlin:80',
    grpc: { upstream: 'grpc.berlin:80', exclusive: true },
    h2c: { upstream: 'h2c.berlin:80', protocol: 'http2' },
    h2: { upstream: 'https://h2.berlin:80', protocol: 'http2' },
    'not-h2c': { ...plain, protocol: 'http2' },
    expired: { upstream: 'https://expired.berlin:80', ca: expired, serverName: SERVER_NAME },
    'old-tls': { upstream: 'https://old-tls.berlin:80', pin },
    'client-cert': { upstream: 'https://client-cert.berlin:80', pin },
    'client-cert-h2': { upstream: 'https://client-cert-h2.berlin:80', pin, protocol: 'http2' },
    silent: 'https://silent.berlin:80',
    'silent-h2c': { upstream: 'silent.berlin:80', protocol: 'http2' },
    nowhere: 'nowhere.tokyo:80',
    held: 'silent.tokyo:80',
    'held-h2c': { upstream: 'held-h2c.tokyo:80', protocol: 'http2' },
    'held-tls': { upstream: 'https://held.tokyo:80', pin },
    'not-h2': { ...https, protocol: 'http2' },
  };
  apps = Object.fromEntries(Object.entries(entries).map(([name, app]) => [`${name}.apps.example`, app]));
  world = await World.create(undefined, `apps: ${JSON.stringify(apps)}\n${RULES}`);
  secure = createHttpsServer(first, mirror);
  await addNode('secure', secure);
  await addNode('expired', createHttpsServer({ key: expiredPem, cert: expired }, mirror));
  const oldTls = { minVersion: 'TLSv1', maxVersion: 'TLSv1.1', ciphers: 'DEFAULT@SECLEVEL=0' } as const;
  await addNode('old-tls', createHttpsServer({ ...first, ...oldTls }, mirror));
  await addNode('client-cert', createHttpsServer({ ...first, requestCert: true }, mirror));
  await addNode('client-cert-h2', createSecureServer({ ...first, requestCert: true }));
  silent = await world.node('silent', (socket) => socket.resume().once('end', () => socket.destroy()));
  held = createHttpsServer(first);
  await addNode('held', held);
  heldHttp2 = createHttp2Server();
  await addNode('held-h2c', heldHttp2);
  await addNode('plain', createHttpServer(mirror));
  for (const [name, server] of Object.entries({ h2c: createHttp2Server(), h2: createSecureServer(first) })) {
    server.on('request', (request, response) => {
      if (request.url === '/reset') return void request.stream.destroy(new Error('reset'));
      response.addTrailers({ checksum: 'abc' });
      response.setHeader('seen', `${request.httpVersion} ${request.url}`);
      request.pipe(response);
    });
    await addNode(name, server);
  }
  await world.node('raw', (socket) => {
    socket.once('data', () =>
      rawResponse === undefined ? socket.resetAndDestroy() : socket.end(rawResponse, 'latin1'),
    );
  });
  world.nodes.set('down', Number((await freeAddress()).split(':')[1]));
  await startGrpcNode();
  proxy = await world.proxy('p1');
  await world.agent('berlin', 'a1');
  await eventually('the root proxy is claimed', () => claimedBy(proxy, 'a1'));
});
after(async () => {
  grpcServer.forceShutdown();
  await world.close();
  for (const server of servers) server.close();
});

describe('an HTTPS upstream', () => {
  test('is verified by a pin', async () => {
    assert.equal((await get('pinned')).status, 200);
    await assertBadGateway('wrong-pin', 'certificate-pin', new RegExp(`${fingerprintOf(first)} does not match`));
  });

  test('is verified by a CA and its name', async () => {
    assert.equal((await get('ca')).status, 200);
    await assertBadGateway('wrong-name', 'certificate-name', /not for secure\.berlin\.\nSet "serverName"/);
    await assertBadGateway('wrong-ca', 'certificate-untrusted', /not signed by a trusted CA/);
  });

  test('must speak TLS', () => assertBadGateway('not-tls', 'tls-unsupported', /upstream with http:\/\//));
});

describe('each cause of a 502 has its own message and log line', () => {
  const OK = 'HTTP/1.1 200 OK\r\n';
  const cases: readonly (readonly [string, string | undefined, RegExp])[] = [
    ['closed', '', /closed the connection without sending a response/],
    ['reset', undefined, /was reset/],
    ['not-http', 'SSH-2.0-OpenSSH\r\n', /does not speak HTTP; it sent "SSH-2.0-OpenSSH"/],
    ['tls-required', '\u0015\u0003\u0001\u0000\u0002\u0002F', /upstream with https:\/\//],
    ['http2-required', '\0\0\0\u0004\0\0\0\0\0', /protocol: http2/],
    ['invalid-status', 'HTTP/1.1 20 OK\r\n\r\n', /invalid status line: "HTTP\/1.1 20 OK"/],
    ['invalid-header', `${OK}Bad Name: secret\r\n\r\n`, /invalid header line: "Bad Name:"/],
    ['headers-too-large', `${OK}A: ${'a'.repeat(80_000)}\r\n\r\n`, /more than 73728 bytes/],
    ['invalid-length', `${OK}Content-Length: 1\r\nContent-Length: 2\r\n\r\nab`, /conflicting Content-Length: "1, 2"/],
    ['invalid-transfer-encoding', `${OK}Transfer-Encoding: gzip\r\n\r\n`, /Transfer-Encoding "gzip"/],
    ['truncated', `${OK}Content-Le`, /middle of the response headers/],
    ['unexpected-upgrade', 'HTTP/1.1 101 Switching Protocols\r\n\r\n', /did not request/],
    ['too-many-interim-responses', 'HTTP/1.1 102 Processing\r\n\r\n'.repeat(5_000), /keeps sending 1xx/],
  ];
  for (const [cause, response, message] of cases) {
    test(cause, () => {
      rawResponse = response;
      return assertBadGateway('raw', cause, message);
    });
  }

  test('refused', () => assertBadGateway('down', 'refused', /refused the connection[^]*Check that the app is running/));

  test('http2-unsupported', async () => {
    await assertBadGateway('not-h2c', 'http2-unsupported', /did not accept an HTTP\/2 connection/);
    await assertBadGateway('not-h2', 'http2-unsupported', /does not offer HTTP\/2/);
  });

  test('certificate-expired', () =>
    assertBadGateway('expired', 'certificate-expired', /valid from .* to [^]*Renew the app/));

  test('tls-handshake', async () => {
    await assertBadGateway('old-tls', 'tls-handshake', /protocol version[^]*TLS 1\.2 or later/);
  });

  test('tls-handshake, when TLS 1.3 reports a missing client certificate only after the handshake', async () => {
    for (const app of ['client-cert', 'client-cert-h2'])
      await assertBadGateway(app, 'tls-handshake', /certificate required/);
  });

  test('handshake-timeout', async () => {
    await Promise.all([
      assertBadGateway('silent', 'handshake-timeout', /TLS handshake within 15 s/, 504),
      assertBadGateway('silent-h2c', 'handshake-timeout', /HTTP\/2 handshake within 15 s/, 504),
    ]);
  });

  test('unreachable, and tunnel-lost while a request is waiting', async () => {
    world.nodes.set('nowhere', 'nowhere.invalid:80');
    const agent = await world.agent('tokyo', 't1', { resolve: () => Promise.resolve([]) });
    await eventually('the root proxy is claimed', () => claimedBy(proxy, 't1'));
    await assertBadGateway('nowhere', 'unreachable', /DNS lookup[^]*Check that the node is up/);
    const arrived = Promise.all([
      once(silent, 'connection').then(([socket]) => once(socket, 'data')),
      once(held, 'request'),
      once(heldHttp2, 'request'),
    ]);
    const failures = ['held', 'held-tls', 'held-h2c'].map((app) =>
      assertBadGateway(app, 'tunnel-lost', /tunnel to the site's agent was lost/, 503),
    );
    await Promise.all([...failures, arrived.then(() => agent.stop())]);
  });

  test('an invalid chunk aborts the response and is logged', async () => {
    rawResponse = `${OK}Transfer-Encoding: chunked\r\n\r\n2\r\nabc\r\n0\r\n\r\n`;
    await assert.rejects(get('raw'), /aborted/);
    await eventually('the failure is logged', () => proxy.log.some((line) => line['cause'] === 'invalid-chunk'));
  });
});

describe('redirects', () => {
  const redirected = async (app: string, name: string, value: string): Promise<unknown> =>
    (await get(app, `/?${new URLSearchParams({ [name]: value }).toString()}`)).headers[name];

  test('to the upstream, or with the wrong scheme or port, point at the public origin', async () => {
    const inner = ['http://plain.berlin', 'http://plain', 'https://PLAIN.apps.example:8443', '//plain.berlin:80'];
    for (const origin of [...inner, 'http://127.0.0.1', 'http://192.168.1.5:80', 'http://[fd00::5]'])
      assert.equal(
        await redirected('plain', 'location', `${origin}/a/./b?q='x'#y`),
        "http://plain.apps.example/a/./b?q='x'#y",
      );
    for (const origin of ['http://device.lan:8080', 'http://10.1.2.3:3000'])
      assert.equal(await redirected('options', 'content-location', `${origin}/a`), 'http://options.apps.example/a');
    assert.equal(
      await redirected('plain', 'refresh', "5; URL='http://plain.berlin/a'"),
      "5; URL='http://plain.apps.example/a'",
    );
  });

  test('to anywhere else stay unchanged', async () => {
    const others = ['/a/../b', 'https://login.example/?next=http://plain.berlin/', 'http://127.0.0.1:49152/callback'];
    for (const url of [
      ...others,
      'http://plain.berlin@other.example/',
      'http://plain.berlin.example/',
      'app://plain.berlin/',
    ])
      assert.equal(await redirected('plain', 'location', url), url);
  });
});

describe('app options', () => {
  test('set the Host header and extra headers', async () => {
    const sent = {
      origin: 'http://options.apps.example',
      referer: 'http://options.apps.example/a',
      authorization: 'own',
    };
    const { headers, body } = await get('options', '/?server=device', sent);
    const seen = JSON.parse(body) as IncomingHttpHeaders;
    assert.deepEqual(
      [seen.host, seen.origin, seen.referer, seen.authorization, seen['x-forwarded-for'], seen['x-forwarded-host']],
      [
        'device.lan:8080',
        'http://device.lan:8080',
        'http://device.lan:8080/a',
        'Basic abc',
        undefined,
        'options.apps.example',
      ],
    );
    assert.deepEqual([headers['x-frame-options'], headers['server']], ['DENY', undefined]);
  });

  test('allow the listed CORS origins, and answer their preflights without a login', async () => {
    const origin = 'http://ui.apps.example';
    const preflight = { 'proxy-authorization': '', 'access-control-request-method': 'PUT' };
    const { status, headers } = await get('options', '/', { ...preflight, origin }, 'OPTIONS');
    assert.deepEqual([status, headers['access-control-allow-methods']], [204, 'PUT']);
    assert.equal((await get('options', '/', { ...preflight, origin: 'http://other.example' }, 'OPTIONS')).status, 401);
    const allowed = (await get('options', '/', { origin })).headers;
    assert.deepEqual(
      [allowed['access-control-allow-origin'], allowed['access-control-allow-credentials'], allowed.vary],
      [origin, 'true', 'Origin'],
    );
    const other = await get('options', '/', { origin: 'http://other.example' });
    assert.equal(other.headers['access-control-allow-origin'], undefined);
  });

  test('A45: an upgrade to h2c is not offered to the app, because it would allow forged headers', async () => {
    const { body } = await get('plain', '/', {
      connection: 'Upgrade, HTTP2-Settings',
      upgrade: 'h2c',
      'http2-settings': '',
    });
    assert.doesNotMatch(body, /h2c|http2-settings/);
    assert.match(body, /"xylem-assertion":/);
  });
});

describe('HTTP/2', () => {
  test('an HTTP/1.1 client reaches an HTTP/2 upstream, with and without TLS', async () => {
    for (const app of ['h2c', 'h2']) assert.equal((await get(app, '/a/./b')).headers['seen'], '2.0 /a/./b');
    assert.equal((await get('h2c', '/reset')).headers['xylem-outcome'], 'http2-reset');
  });

  test('an HTTP/2 client reaches both kinds of upstream, but not the web UI', async (t) => {
    const tls = { servername: 'h2.apps.example', rejectUnauthorized: false, ALPNProtocols: ['h2', 'http/1.1'] };
    const session = connectHttp2(`https://127.0.0.1:${proxy.ports.public}`, tls);
    t.after(() => session.destroy());
    const post = async (authority: string, body: string) => {
      const own = { 'proxy-authorization': `Bearer ${world.token('alice')}`, cookie: ['a=1', 'b=2'] };
      const stream = session.request({ ':method': 'POST', ':path': '/', ':authority': authority, ...own }).end(body);
      let trailers: IncomingHttpHeaders = {};
      stream.once('trailers', (received: IncomingHttpHeaders) => (trailers = received));
      const [headers] = (await once(stream, 'response')) as [IncomingHttpHeaders];
      return { status: headers[':status'], body: await text(stream), checksum: trailers['checksum'] };
    };
    const large = 'x'.repeat(3_000_000);
    assert.deepEqual(await post('h2.apps.example', large), { status: 200, body: large, checksum: 'abc' });
    assert.match((await post('plain.apps.example', 'a')).body, /"host":"plain.apps.example","cookie":"a=1; b=2"/);
    assert.equal((await post('127.0.0.1', '')).status, 421);
  });

  for (const transport of ['TLS', 'plain loopback']) {
    test(`a gRPC client streams in both directions over ${transport}`, async (t) => {
      const ca = Buffer.from((await world.credentials.material({ kind: 'proxy', proxy: 'p1' })).ca);
      const credentials =
        transport === 'TLS'
          ? grpc.credentials.createSsl(ca, null, null, { checkServerIdentity: () => undefined })
          : grpc.credentials.createInsecure();
      const names = {
        'grpc.ssl_target_name_override': 'grpc.apps.example',
        'grpc.default_authority': 'grpc.apps.example',
      };
      const client = new grpc.Client(`127.0.0.1:${proxy.ports.public}`, credentials, {
        ...names,
        'grpc.enable_http_proxy': 0,
      });
      t.after(() => client.close());
      const start = (user?: string) => {
        const metadata = new grpc.Metadata();
        if (user !== undefined) metadata.set('xylem-authorization', `Bearer ${world.token(user)}`);
        const call = client.makeBidiStreamRequest(CHAT.path, bytes, bytes, metadata).on('error', () => undefined);
        return {
          call: call.resume(),
          status: new Promise<grpc.StatusObject>((resolve) => call.once('status', resolve)),
        };
      };
      const talk = start('alice');
      for (const message of [Buffer.from('hello'), Buffer.alloc(2_000_000, 'x')]) {
        talk.call.write(message);
        assert.ok(message.equals((await once(talk.call, 'data'))[0]));
      }
      talk.call.end();
      const done = await talk.status;
      assert.deepEqual([done.code, done.metadata.get('user')], [grpc.status.OK, ['alice']]);

      const failing = start('alice');
      failing.call.write(Buffer.from('fail'));
      assert.partialDeepStrictEqual(await failing.status, { code: grpc.status.NOT_FOUND, details: 'kein Grüß' });

      const waiting = start('alice');
      waiting.call.write(Buffer.from('wait'));
      await once(waiting.call, 'data');
      waiting.call.cancel();
      await cancelled.promise;

      const anonymous = await start().status;
      assert.equal(anonymous.code, grpc.status.UNAUTHENTICATED);
      assert.match(anonymous.details, /Xylem-Authorization: Bearer/);
      assert.equal((await start('bob').status).code, grpc.status.PERMISSION_DENIED);
    });
  }
});

describe('trust on first use', () => {
  test('survives a registry restart, holds on every root proxy, and ends when the policy says so', async () => {
    assert.equal((await get('first')).status, 200);
    secure.setSecureContext(second);
    const changed = new RegExp(
      `it was ${fingerprintOf(first)} on first use and is now ${fingerprintOf(second)}[^]*"pin"`,
    );
    await assertBadGateway('first', 'certificate-changed', changed);

    await proxy.stop();
    await world.registry?.kill();
    await world.startRegistry();
    proxy = await world.proxy('p2');
    await eventually('the new root proxy is claimed', () => claimedBy(proxy, 'a1'), { timeoutMs: 3 * WAIT_MS });
    await assertBadGateway('first', 'certificate-changed', changed);

    await setApps({ 'first.apps.example': { upstream: 'https://secure.berlin:80', pin: fingerprintOf(second) } });
    assert.equal((await get('first')).status, 200);
    await setApps({});
    assert.equal((await get('first')).status, 200);
    secure.setSecureContext(first);
    await assertBadGateway('first', 'certificate-changed', new RegExp(`it was ${fingerprintOf(second)}`));
  });
});
