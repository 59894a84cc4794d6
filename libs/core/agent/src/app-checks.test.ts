import assert from 'node:assert/strict';
import { generateKeyPairSync } from 'node:crypto';
import { once } from 'node:events';
import { mkdtempSync, rmSync } from 'node:fs';
import { createServer as createHttpsServer } from 'node:https';
import { connect, createServer } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'node:test';
import { createSelfSignedWebCertificate } from '@xylem/pki';
import { freeAddress } from '@xylem/testkit';
import { NetworkGate } from './networks/gate.ts';
import { checkApps } from './app-checks.ts';
import { NodeList } from './nodes/list.ts';

test('only dead apps that the agent may reach are reported, and only when that changes', async (t) => {
  const live = createServer((socket) => socket.resume()).listen(0, '127.0.0.1');
  await once(live, 'listening');
  t.after(() => live.close());
  const dead = await freeAddress();
  const deadPort = Number(dead.split(':')[1]);
  const node = (name, address) => ({ name, ports: [{ port: 80, address }] });
  const nodes = new NodeList(
    [node('live', `127.0.0.1:${live.address().port}`), node('dead', dead), node('closed', dead)],
    '',
  );
  let changes = 0;
  nodes.onChanged = () => (changes += 1);
  const resolve = async (name) => [name === 'inside.lan' ? '127.0.0.1' : '127.0.0.2'];
  const network = { subnets: ['127.0.0.1/32'], dnsSuffixes: ['*.lan'], ports: [{ from: 1, to: 65_535 }] };
  const checkedUpstreams = [
    ...['live', 'dead', 'closed', 'unknown'].map((name) => ({ node: name, port: 80 })),
    ...['inside.lan', 'outside.lan'].map((name) => ({ node: name, port: deadPort })),
  ];
  const deps = {
    policy: { latest: () => ({ leaf: 'home', policy: { rules: [], groups: new Map(), checkedUpstreams } }) },
    nodes,
    networks: new NetworkGate([network], { nodes, resolve, opsPort: 0 }),
    owner: { describeNodes: () => (name) => (name === 'closed' ? 'closed' : undefined) },
    resolve,
  };
  await checkApps(deps, t.signal);
  await checkApps(deps, t.signal);
  assert.deepEqual(nodes.reportAddresses(0).failedAppChecks.checks, [
    { node: 'dead', port: 80, outcome: 'refused' },
    { node: 'inside.lan', port: deadPort, outcome: 'refused' },
  ]);
  assert.equal(changes, 1);
  checkedUpstreams.length = 1;
  await checkApps(deps, t.signal);
  assert.deepEqual([nodes.reportAddresses(0).failedAppChecks, changes], [undefined, 2]);
});

/** Checks one app at `address`, and returns the outcome if the check failed. */
async function checkOne(t, address, serverName) {
  const nodes = new NodeList([{ name: 'app', ports: [{ port: 80, address }] }], '');
  const policy = { rules: [], groups: new Map(), checkedUpstreams: [{ node: 'app', port: 80, serverName }] };
  const [networks, owner] = [new NetworkGate([], { nodes, opsPort: 0 }), { describeNodes: () => () => undefined }];
  await checkApps({ policy: { latest: () => ({ leaf: 'home', policy }) }, nodes, networks, owner }, t.signal);
  return nodes.failedAppChecks[0]?.outcome;
}

const LINUX = { skip: process.platform !== 'linux' && 'needs the socket tables of Linux' };

test("an app on the agent's machine is checked without a connection", LINUX, async (t) => {
  const directory = mkdtempSync(join(tmpdir(), 'xylem-checks-'));
  t.after(() => rmSync(directory, { recursive: true }));
  const path = join(directory, 'app.sock');
  for (const [listen, host, outcome] of [
    [{ host: '127.0.0.1' }, '127.0.0.1'],
    [{ host: '127.0.0.1' }, 'localhost'],
    [{ host: '127.0.0.2' }, '127.0.0.1', 'refused'],
    [{ host: '0.0.0.0' }, '127.0.0.2'],
    [{}, '127.0.0.1'],
    [{ host: '::', ipv6Only: true }, '127.0.0.1', 'refused'],
    [{ host: '::', ipv6Only: true }, '[::1]'],
    [{ path }],
  ]) {
    const server = createServer((socket) => socket.end(`${(server.accepted += 1)}`));
    server.accepted = 0;
    await once(server.listen(listen.path ?? { ...listen, port: 0 }), 'listening');
    const { port } = server.address();
    const address = listen.path === undefined ? `${host as string}:${port}` : `unix:${path}`;
    const found = await checkOne(t, address);
    const own = connect(listen.path ?? { port, host: listen.host ?? '127.0.0.1' });
    const [number] = await once(own, 'data');
    await once(server.close(), 'close');
    assert.deepEqual([found, String(number), await checkOne(t, address)], [outcome, '1', 'refused'], address);
  }
});

test('the check of an HTTPS app completes its handshake, and passes even if the handshake fails', async (t) => {
  const key = generateKeyPairSync('ec', { namedCurve: 'P-256' }).privateKey.export({ type: 'pkcs8', format: 'pem' });
  const cert = await createSelfSignedWebCertificate(['app.test'], key, Date.now());
  const [secure, plain] = [createHttpsServer({ key, cert }), createServer((socket) => socket.resume().end('no TLS'))];
  for (const server of [secure, plain]) {
    await once(server.listen(0, '127.0.0.1'), 'listening');
    t.after(() => server.close());
  }
  const events = [];
  secure.on('secureConnection', ({ servername }) => events.push(servername));
  secure.on('tlsClientError', ({ code }) => events.push(code));
  // No interface has the mapped address, so the check takes it for another machine.
  const check = (server) => checkOne(t, `[::ffff:127.0.0.1]:${server.address().port}`, 'app.test');
  assert.deepEqual([await check(secure), await check(plain), events], [undefined, undefined, ['app.test']]);
});
