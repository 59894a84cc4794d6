/** Tests web apps with real processes: after a restore, and with grpcurl. */
import assert from 'node:assert/strict';
import { execFile, execFileSync } from 'node:child_process';
import { once } from 'node:events';
import { readFileSync, rmSync } from 'node:fs';
import { request } from 'node:http';
import type { IncomingMessage } from 'node:http';
import { createServer as createHttp2Server } from 'node:http2';
import { createServer as createHttpsServer } from 'node:https';
import type { AddressInfo, Server } from 'node:net';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import { test } from 'node:test';
import type { TestContext } from 'node:test';
import { promisify } from 'node:util';
import { xylemCommand } from '@xylem/harness';
import { findDownload } from '@xylem/testkit';
import { eventually } from '@xylem/testkit/eventually';
import { parseDocument } from 'yaml';
import { Machine } from '@xylem/e2e-kit/machine';

const RULES = "rules:\n  - { name: all, allow: [everyone], leaves: ['*'], nodes: ['*'] }\n";

async function listen(t: TestContext, server: Server): Promise<string> {
  await once(server.listen(0, '127.0.0.1'), 'listening');
  t.after(() => server.close());
  return `127.0.0.1:${(server.address() as AddressInfo).port}`;
}

function selfSigned(): { key: string; cert: string } {
  const args = 'req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -keyout - -subj /CN=device'.split(' ');
  const key = execFileSync('openssl', args, { encoding: 'utf8', stdio: ['ignore', 'pipe', 'ignore'] });
  return { key, cert: key.slice(key.indexOf('-----BEGIN CERTIFICATE')) };
}

/** Requests an app from a root proxy, and returns the status and the body. */
async function openApp(proxy: string, app: string, token: string): Promise<string> {
  const headers = { host: `${app}.apps.example`, 'proxy-authorization': `Bearer ${token.trim()}` };
  const sent = request(`http://${proxy}/`, { headers, agent: false }).end();
  const [response] = (await once(sent, 'response')) as [IncomingMessage];
  return `${response.statusCode} ${await text(response)}`;
}

test('a certificate that was trusted on first use is still required after a restore', async (t) => {
  const machine = new Machine(t);
  const [lost, fresh, file] = ['lost', 'fresh', 'backup'].map((name) => join(machine.home, name)) as [
    string,
    string,
    string,
  ];
  const [first, second] = [selfSigned(), selfSigned()];
  const device = createHttpsServer(first, (_, response) => response.setHeader('connection', 'close').end('device'));
  const address = await listen(t, device);
  const server = await machine.server(lost);
  const root = String(parseDocument(readFileSync(join(lost, 'registry.yaml'), 'utf8')).get('root'));
  const admin = ['--admin-dir', join(lost, 'admin')];
  await machine.agent(lost, 'a1', ['--node', `pve:8006=${address}`]);
  const policy = machine.secret('policy.yaml', `apps:\n  pve.apps.example: https://pve.berlin:8006\n${RULES}`);
  assert.match(await machine.run(['policy', 'set', policy, ...admin]), /^0 /);
  const token = (await machine.run(['login', '--print-token'])).slice(2);
  await eventually(() => openApp(root, 'pve', token), /^200 device$/);
  assert.match(await machine.run(['backup', '--unencrypted', file, ...admin]), /^0 /);
  await server.stop('SIGKILL');
  rmSync(lost, { recursive: true });

  device.setSecureContext(second);
  assert.match(await machine.run(['restore', file, '--dir', fresh, '--no-replay', '--allow-partial']), /^0 restored/);
  await machine.start(['server', '--dir', fresh]).until(/more machines/);
  assert.match(await machine.logIn(), /^0 /);
  const renewed = (await machine.run(['login', '--print-token'])).slice(2);
  await machine.waitUntilReachable('a1');
  assert.match(await openApp(root, 'pve', renewed), /^502 .*certificate has changed/);
  device.setSecureContext(first);
  assert.equal(await openApp(root, 'pve', renewed), '200 device');
});

test('the grpcurl example in the documentation lists the services of an app', async (t) => {
  const programs = await findDownload('conda:grpcurl');
  const field = (number: number, value: Buffer): Buffer =>
    Buffer.concat([Buffer.of(number * 8 + 2, value.length), value]);
  // This is a ServerReflectionResponse that lists one service.
  const services = field(6, field(1, field(1, Buffer.from('shop.Orders'))));
  const api = createHttp2Server(({ stream }, response) => {
    response.setHeader('content-type', 'application/grpc');
    response.addTrailers({ 'grpc-status': '0' });
    stream.once('data', () => response.end(Buffer.concat([Buffer.of(0, 0, 0, 0, services.length), services])));
  });
  const machine = new Machine(t);
  const directory = join(machine.home, 'server');
  await machine.server(directory);
  const root = String(parseDocument(readFileSync(join(directory, 'registry.yaml'), 'utf8')).get('root'));
  await machine.agent(directory, 'a1', ['--node', `api:50051=${await listen(t, api)}`]);
  const policy = machine.secret('policy.yaml', `apps:\n  api.apps.example: api.berlin:50051\n${RULES}`);
  assert.match(await machine.run(['policy', 'set', policy, '--admin-dir', join(directory, 'admin')]), /^0 /);
  await machine.waitUntilReachable('a1');

  const page = readFileSync(new URL('../../../../docs/operate/web-apps.md', import.meta.url), 'utf8');
  // The test has neither a DNS record nor a publicly trusted certificate for the app.
  const [, command, authority, verb] =
    /^(TOKEN=.* grpcurl .*) (api\.apps\.example:\d+) (.*)/m.exec(page) ?? assert.fail();
  const example = `${command} -insecure -authority ${authority} ${root} ${verb}`;
  const script = `xylem() { ${xylemCommand()
    .map((word) => `'${word}'`)
    .join(' ')} "$@"; }; ${example}`;
  const run = (home: string) =>
    promisify(execFile)('bash', ['-c', script], { env: { PATH: `${programs}:${process.env['PATH']}`, HOME: home } });
  assert.equal((await run(machine.home)).stdout, 'shop.Orders\n');
  await assert.rejects(run(directory), /Unauthenticated/);
});
