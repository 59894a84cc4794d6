import assert from 'node:assert/strict';
import { once } from 'node:events';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { connect, createServer } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import { test } from 'node:test';
import { freeAddress } from '@xylem/testkit';
import { eventually } from '@xylem/testkit/eventually';
import { runCommand, runXylem } from './testing/run.ts';
import { ServiceProcesses } from './testing/services.ts';

const POLICY = "rules:\n  - { name: staff, allow: [everyone], leaves: [berlin], nodes: ['*'] }\n";
const portOf = (address: string): number => Number(address.split(':')[1]);

test('grants.requireSigned allows dials that the client signs and refuses access tokens', async (t) => {
  const tempDir = mkdtempSync(join(tmpdir(), 'xylem-require-signed-'));
  const services = new ServiceProcesses(tempDir);
  const node = createServer((socket) => socket.on('error', () => undefined).end('hello'));
  t.after(async () => {
    node.close();
    await services.stop();
    rmSync(tempDir, { recursive: true, force: true });
  });
  const [listen, enrol, root] = [await freeAddress(), await freeAddress(), await freeAddress()];
  const address = await freeAddress();
  await once(node.listen(portOf(address), '127.0.0.1'), 'listening');
  const file = (name: string, content: string): string => {
    writeFileSync(join(tempDir, name), content, { mode: 0o600 });
    return join(tempDir, name);
  };
  const xylem = (...args: string[]) => runXylem(args, { HOME: tempDir });
  const administer = async (...args: string[]): Promise<string> =>
    (await runCommand([...args, '--admin-dir', join(tempDir, 'r1', 'admin'), '--registry', listen])).out;
  const identity = async (name: string, ...flags: string[]): Promise<object> => {
    const tokenFile = file(`${name}.token`, await administer('tokens', 'add', ...flags));
    return { dir: join(tempDir, name), tokenFile, enrol: [enrol] };
  };
  await services.start('registry', {
    id: 'r1',
    listen,
    enrol: { listen: enrol },
    store: { kind: 'embedded', dataDir: join(tempDir, 'r1') },
    policy: { file: file('policy.yaml', POLICY) },
    grants: { requireSigned: true },
  });
  // Everyone connects through an old key's port, which is loaded as an entry of `extraListen`.
  const ports = { listen: await freeAddress(), access: { listen: root }, peer: { listen: await freeAddress() } };
  const proxy = { id: 'p1', registries: [listen], ...ports };
  await services.start('root-proxy', { ...proxy, identity: await identity('p1', '--role', 'proxy') });
  const agent = { leaf: 'berlin', agent: 'a1', root, nodes: [{ name: 'web', ports: [{ port: 80, address }] }] };
  await services.start('leaf-agent', { ...agent, identity: await identity('a1', '--leaf', 'berlin') });
  const password = ['--password-file', file('password', 'correct horse\n')];
  const [pin = ''] = /sha256:\w+/.exec(await administer('users', 'add', 'alice', ...password)) ?? [];
  assert.equal((await xylem('login', '--root', root, '--user', 'alice', '--pin', pin, ...password)).status, 0);

  const isReachable = async (): Promise<boolean> => (await xylem('connect', 'web.berlin:80')).out === 'hello';
  await eventually('a signed dial', isReachable);
  const token = (await xylem('login', '--print-token')).out.trim();
  const socket = connect(portOf(root), '127.0.0.1');
  socket.write(`CONNECT web.berlin:80 HTTP/1.1\r\nHost: web.berlin:80\r\nProxy-Authorization: Bearer ${token}\r\n\r\n`);
  assert.match(await text(socket), /^HTTP\/1\.1 407 .*grants\.requireSigned/s);
});
