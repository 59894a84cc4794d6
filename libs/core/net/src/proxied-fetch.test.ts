// @test-alone: it changes the CAs that its process trusts.
import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { once } from 'node:events';
import { createServer } from 'node:http';
import type { RequestListener, Server } from 'node:http';
import { createSecureServer } from 'node:http2';
import { createServer as createHttpsServer } from 'node:https';
import { connect } from 'node:net';
import type { AddressInfo } from 'node:net';
import { test } from 'node:test';
import type { TestContext } from 'node:test';
import { getCACertificates, setDefaultCACertificates } from 'node:tls';
import { readHostPort } from './host-port.ts';
import { createProxiedFetch } from './proxied-fetch.ts';

const request = 'req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -keyout - -subj /CN=test -addext';
const pem = execFileSync('openssl', [...request.split(' '), 'subjectAltName=IP:127.0.0.1,IP:::1'], {
  encoding: 'utf8',
  stdio: ['ignore', 'pipe', 'ignore'],
});
const certificate = pem.slice(pem.indexOf('-----BEGIN CERTIFICATE'));
const TLS = { key: pem, cert: certificate };
setDefaultCACertificates([...getCACertificates(), certificate]);
const CREDENTIALS = `Basic ${btoa('bob:p@ss')}`;

async function listen(t: TestContext, server: Server, host = '127.0.0.1'): Promise<string> {
  await once(server.listen(0, host), 'listening');
  t.after(() => server.close().closeAllConnections());
  return `${host === '::1' ? '[::1]' : host}:${(server.address() as AddressInfo).port}`;
}

const origin: RequestListener = ({ url, headers }, response) => {
  response.setHeader('connection', 'close').end(`origin ${url} ${headers['proxy-authorization'] ?? 'no credentials'}`);
};

/** Starts a proxy that requires credentials for CONNECT, and records each request. It answers plain HTTP itself. */
async function startProxy(t: TestContext, server: Server, host?: string): Promise<{ address: string; log: string[] }> {
  const log: string[] = [];
  server.on('request', ({ url, headers }, response) => response.end(`proxy ${url} ${headers['proxy-authorization']}`));
  server.on('connect', ({ url = '', headers }, socket) => {
    const isAllowed = headers['proxy-authorization'] === CREDENTIALS;
    log.push(`${isAllowed ? 200 : 407} ${url}`);
    socket.on('error', () => undefined).write(`HTTP/1.1 ${isAllowed ? 200 : 407} Status\r\n\r\n`);
    if (isAllowed) socket.pipe(connect(readHostPort(url)).on('error', () => undefined)).pipe(socket);
    else socket.end();
  });
  return { address: await listen(t, server, host), log };
}

const get = (url: string, env: Record<string, string>): Promise<string> =>
  createProxiedFetch({ env })(url).then(
    (response) => response.text(),
    (error: Error) => String(error.cause),
  );

test('HTTPS is tunnelled through a plain or a TLS proxy, and the origin never sees its credentials', async (t) => {
  const target = await listen(t, createHttpsServer(TLS, origin), '::1');
  for (const [scheme, server] of Object.entries({ http: createServer(), https: createHttpsServer(TLS) })) {
    const { address, log } = await startProxy(t, server, '::1');
    const env = { HTTPS_PROXY: `${scheme}://bob:p%40ss@${address}` };
    assert.equal(await get(`https://${target}/a`, env), 'origin /a no credentials');
    assert.equal(await get(`https://${target}/b`, { ...env, NO_PROXY: '::1' }), 'origin /b no credentials');
    assert.deepEqual(log, [`200 ${target}`]);
  }
});

test('the password in an https:// proxy URL is never sent without TLS', async (t) => {
  const target = await listen(t, createHttpsServer(TLS, origin));
  const { address, log } = await startProxy(t, createServer());
  const refusal = await get(`https://${target}/`, { HTTPS_PROXY: `https://bob:p%40ss@${address}` });
  assert.match(refusal, new RegExp(`without TLS, so none was sent; .* write http://user:password@${address}`));
  assert.deepEqual(log, [`407 ${target}`]);
  assert.match(
    await get(`https://${target}/`, { HTTPS_PROXY: `https://${address}` }),
    /requires a user name and password/,
  );
});

test('a plain proxy that is written as https:// works if it needs no password', async (t) => {
  const target = await listen(t, createHttpsServer(TLS, origin));
  const open = createServer().on('connect', ({ headers }, socket) => {
    socket.on('error', () => undefined).write(`HTTP/1.1 ${headers['proxy-authorization'] ? 403 : 200} Status\r\n\r\n`);
    socket.pipe(connect(readHostPort(target)).on('error', () => undefined)).pipe(socket);
  });
  const env = { HTTPS_PROXY: `https://bob:p%40ss@${await listen(t, open)}` };
  assert.equal(await get(`https://${target}/`, env), 'origin / no credentials');
});

test('the remedy for a wrong password keeps the scheme of a TLS proxy', async (t) => {
  const target = await listen(t, createHttpsServer(TLS, origin));
  const { address } = await startProxy(t, createHttpsServer(TLS));
  const refusal = await get(`https://${target}/`, { HTTPS_PROXY: `https://bob:wrong@${address}` });
  assert.match(refusal, /rejected the user name or password; set HTTPS_PROXY=https:\/\//);
});

test('plain HTTP is sent with an absolute URL, and each redirect chooses its own route', async (t) => {
  const { address } = await startProxy(t, createServer());
  const final = await listen(t, createServer(origin), '::1');
  const location = `http://${final}/next?a=1`;
  const first = await listen(
    t,
    createServer((_, response) => response.writeHead(302, { location }).end()),
  );
  const env = { http_proxy: `bob:p%40ss@${address}`, no_proxy: '127.0.0.0/8' };
  assert.equal(await get(`http://${first}/`, env), `proxy ${location} ${CREDENTIALS}`);
  assert.equal(await get(`http://${first}/`, {}), 'origin /next?a=1 no credentials');
});

test('plain HTTP reaches a TLS proxy as HTTP/1.1, even if the proxy prefers HTTP/2', async (t) => {
  const proxy = createSecureServer({ ...TLS, allowHTTP1: true }, ({ url, httpVersion }, response) =>
    response.setHeader('connection', 'close').end(`${url} ${httpVersion}`),
  );
  await once(proxy.listen(0, '127.0.0.1'), 'listening');
  t.after(() => proxy.close());
  const env = { http_proxy: `https://127.0.0.1:${proxy.address().port}` };
  assert.equal(await get('http://idp.invalid/a', env), 'http://idp.invalid/a 1.1');
});

test('an invalid variable is named, and an untrusted server is refused', async (t) => {
  const url = `https://${await listen(t, createHttpsServer(TLS, origin))}/`;
  assert.match(await get(url, { all_proxy: 'ftp://proxy' }), /all_proxy: invalid HTTP proxy URL/);
  const fetchWithOtherCa = createProxiedFetch({ env: {}, ca: getCACertificates('bundled')[0] });
  await assert.rejects(fetchWithOtherCa(url), ({ cause }: Error) => /not signed by a trusted CA/.test(String(cause)));
});

test('a request that follows no redirects may use a port that browsers block', async (t) => {
  const proxy = await listen(
    t,
    createServer(({ url, headers }, response) => response.end(`${url} ${headers.host}`)),
  );
  const response = await createProxiedFetch({ env: { http_proxy: proxy } })('http://idp.invalid:10080/a', {
    redirect: 'manual',
  });
  assert.equal(await response.text(), 'http://idp.invalid:10080/a idp.invalid:10080');
});

test('a 407 for plain HTTP names the authentication scheme, and the variable for plain HTTP', async (t) => {
  const url = `http://${await listen(t, createServer(origin))}/`;
  for (const [schemes, message] of [
    [['Negotiate', 'NTLM'], /requires Negotiate or NTLM authentication, .* set http_proxy to a local proxy/],
    [['Basic realm="corp"'], /rejected the user name or password; set http_proxy=http:/],
  ] as const) {
    const proxy = createServer((_, response) => response.writeHead(407, { 'proxy-authenticate': [...schemes] }).end());
    assert.match(await get(url, { http_proxy: `bob:wrong@${await listen(t, proxy)}` }), message);
  }
});
