import assert from 'node:assert/strict';
import { execFile } from 'node:child_process';
import { once } from 'node:events';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { test } from 'node:test';
import type { TestContext } from 'node:test';
import { promisify } from 'node:util';
import { readHostPort } from './host-port.ts';
import { HttpProxy } from './http-proxy.ts';
import { proxyUrlForAddress, selectProxyVariable } from './proxy-variables.ts';

/** Starts a server that closes every connection, and counts them. */
async function counter(t: TestContext): Promise<{ address: string; connections: number }> {
  const server = createServer().listen(0, '127.0.0.1');
  await once(server, 'listening');
  t.after(() => server.close());
  const result = { address: `127.0.0.1:${(server.address() as AddressInfo).port}`, connections: 0 };
  server.on('connection', (socket) => {
    result.connections += 1;
    socket.destroy();
  });
  return result;
}

const NO_PROXY_CASES = {
  'example.test': ['example.test', 'a.b.example.test', 'EXAMPLE.test', 'example.test.', 'notexample.test', 'test'],
  '.example.test': ['example.test', 'www.example.test', 'notexample.test'],
  'Example.Test.': ['www.example.test'],
  ' a.test , b.test,,c.test': ['a.test', 'b.test', 'c.test', 'd.test'],
  '*': ['a.test', '192.0.2.1', '[2001:db8::1]'],
  '192.0.2.0/25': ['192.0.2.127', '192.0.2.128', 'a.test'],
  '10.0.0.0/8': ['10.200.3.4', '192.0.2.1'],
  '192.0.2.1': ['192.0.2.1', '192.0.2.10'],
  '2.1': ['192.0.2.1'],
  '192.0.2.0/33': ['192.0.2.0'],
  '2001:db8::1': ['[2001:db8::1]', '[2001:db8::2]'],
  'a.test,2001:db8::1': ['[2001:db8::1]', '192.0.2.1'],
  localhost: ['localhost', '127.0.0.1'],
  '': ['localhost', '127.0.0.1'],
};

test('the same proxy is chosen as by curl', async (t) => {
  const servers = { direct: await counter(t), a: await counter(t), b: await counter(t) };
  const [a, b] = [`http://${servers.a.address}`, servers.b.address];
  const compare = async (scheme: 'http' | 'https', host: string, env: Record<string, string>): Promise<void> => {
    for (const server of Object.values(servers)) server.connections = 0;
    // --connect-to sends every direct connection to this test's own server, regardless of the URL's host.
    const args = ['-q', '-g', '-m', '30', '--connect-to', `::${servers.direct.address}`, `${scheme}://${host}/`];
    await assert.rejects(promisify(execFile)('curl', args, { env: { PATH: process.env['PATH'], ...env } }));
    const used = Object.values(servers).find(({ connections }) => connections > 0);
    const variable = selectProxyVariable(scheme, readHostPort(`${host}:443`), env);
    const chosen = variable === undefined ? readHostPort(servers.direct.address) : new HttpProxy(variable.value);
    assert.equal(`${chosen.host}:${chosen.port}`, used?.address, `${scheme}://${host} with ${JSON.stringify(env)}`);
  };
  for (const [list, hosts] of Object.entries(NO_PROXY_CASES))
    for (const host of hosts) await compare('https', host, { HTTPS_PROXY: a, NO_PROXY: list });
  for (const env of [
    {},
    { https_proxy: a, HTTPS_PROXY: b },
    { https_proxy: '', HTTPS_PROXY: b },
    { HTTP_PROXY: a },
    { http_proxy: a, ALL_PROXY: b },
    { all_proxy: a, ALL_PROXY: b },
    { all_proxy: a, HTTPS_PROXY: b },
    { all_proxy: `HTTP://user:p%40ss@${b}/` },
    { all_proxy: `user:secret@${b}` },
    { all_proxy: a, no_proxy: 'b.test', NO_PROXY: 'a.test' },
    { all_proxy: a, no_proxy: '', NO_PROXY: 'a.test' },
  ])
    for (const scheme of ['http', 'https'] as const) await compare(scheme, 'a.test', env);
});

test('NO_PROXY also understands wildcards, ports, spaces, brackets and IPv6 ranges', () => {
  const direct = (address: string, list: string): boolean =>
    proxyUrlForAddress(address, { HTTPS_PROXY: 'proxy.test:80', NO_PROXY: list }) === '';
  for (const [list, excluded, proxied] of [
    ['*.example.test', 'a.example.test:443', 'example.test:443'],
    ['a.test:7200', 'a.test:7200', 'a.test:443'],
    ['a.test b.test', 'b.test:443', 'c.test:443'],
    ['[::1]:7200', '[::1]:7200', '[::1]:443'],
    ['fc00::/7', '[fd00::1]:443', '[fe00::1]:443'],
    ['2001:db8:0::1', '[2001:db8::1]:443', '[2001:db8::2]:443'],
  ] as const)
    assert.deepEqual([direct(excluded, list), direct(proxied, list)], [true, false], list);
});

test('a proxy URL keeps the port that it names, and gets the default ports otherwise', () => {
  const ports = (url: string): string[] =>
    new HttpProxy(url).endpoints.map(({ port, tls }) => `${port}${tls ? ' tls' : ''}`);
  assert.deepEqual(ports('http://proxy:80'), ['80']);
  assert.deepEqual(ports('proxy:443'), ['443']);
  assert.deepEqual(ports('http://proxy'), ['1080', '3128']);
  assert.deepEqual(ports('https://proxy'), ['443 tls', '3128']);
  assert.deepEqual(ports('https://proxy:443'), ['443 tls', '443']);
  assert.equal(new HttpProxy('http://[fd00::1]:80/').name, 'HTTP proxy [fd00::1]:80');
});

test('an invalid proxy URL is rejected without revealing its password', () => {
  for (const url of ['', 'ftp://p', 'http://u:secret%@p', 'http://u:1/secret@p', 'http://u:secret@p:99999'])
    assert.throws(() => new HttpProxy(url), /^(?!.*secret).*invalid HTTP proxy URL/, url);
  assert.throws(() => new HttpProxy('socks5h://p:1080'), /socks5h proxies are not supported/);
});
