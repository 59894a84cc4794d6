/** Tests which connections the HAProxy configurations of deploy/ and of the manual close when a health check fails. */
import assert from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempDisposableSync, writeFileSync } from 'node:fs';
import { createServer as createHttpServer } from 'node:http';
import { createServer } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'node:test';
import { connect } from 'node:tls';
import { freeAddress, programPath } from '@xylem/testkit';
import { eventually } from '@xylem/testkit/eventually';
import { SHIPPED_HAPROXY } from './shipped-haproxy.ts';

/** The ALPN names of each kind of connection. */
const KINDS = {
  tunnel: ['h2', 'xylem-tunnel'],
  'gRPC client': ['h2'],
  lane: ['xylem-lane'],
  browser: ['h2', 'http/1.1'],
};

/** Starts HAProxy in front of a stand-in for a root proxy, and opens a connection of each kind. */
async function openConnections(t, config) {
  const health = { status: 200, failed: 0 };
  const ops = createHttpServer((_, response) => {
    if (health.status !== 200) health.failed += 1;
    if (health.status !== undefined) response.writeHead(health.status).end();
  });
  const proxy = createServer((socket) => socket.on('error', () => undefined).resume());
  for (const server of [ops, proxy]) await once(server.listen(0, '127.0.0.1'), 'listening');
  const directory = mkdtempDisposableSync(join(tmpdir(), 'xylem-haproxy-'));
  const [address, file] = [await freeAddress(), join(directory.path, 'haproxy.cfg')];
  const local = config
    .replaceAll(/^ +(bind :2\d{4}|server p[2-9]|server-template|user|group).*\n/gm, '')
    .replace(/maxconn \d+/, 'maxconn 100')
    .replace('bind :7200', `bind ${address}`)
    .replace('port 9101 inter 1s', `port ${ops.address().port} inter 300ms`)
    .replaceAll(/server p1 .*/g, `server p1 127.0.0.1:${proxy.address().port}`);
  writeFileSync(file, local);
  const haproxy = spawn(programPath('haproxy', 'haproxy'), ['-db', '-f', file]);
  let log = '';
  haproxy.stderr.on('data', (data) => (log += data));
  t.after(() => {
    haproxy.kill('SIGKILL');
    for (const server of [ops, proxy]) server.close();
    directory.remove();
  });
  await once(ops, 'request');
  const closed = [];
  for (const [kind, ALPNProtocols] of Object.entries(KINDS)) {
    const socket = connect({ host: '127.0.0.1', port: Number(address.split(':')[1]), ALPNProtocols });
    socket.on('error', () => undefined).on('close', () => closed.push(kind));
    await once(proxy, 'connection');
  }
  return { health, closed, readLog: () => log };
}

for (const [name, config] of Object.entries(SHIPPED_HAPROXY))
  test(`${name} closes nothing after a 503, and only tunnels when a root proxy stops answering`, async (t) => {
    const { health, closed, readLog } = await openConnections(t, config);
    health.status = 503;
    await eventually(readLog, /tunnels\/p1 is stopping/);
    await eventually('more failed checks than either backend allows', () => health.failed > 10);
    assert.deepEqual(closed, []);

    health.status = undefined;
    await eventually('the tunnel is closed', () => closed.length > 0);
    const { failed } = health;
    await eventually('a further check', () => health.failed > failed);
    assert.deepEqual(closed, ['tunnel']);
  });
