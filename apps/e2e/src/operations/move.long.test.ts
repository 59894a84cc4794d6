import assert from 'node:assert/strict';
import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import { createServer } from 'node:net';
import { join } from 'node:path';
import { test } from 'node:test';
import { Machine, setConfigKeys } from '@xylem/e2e-kit/machine';
import { xylemCommand } from '@xylem/harness';
import { findRelease, freeAddress, shippedReleaseCommand } from '@xylem/testkit';
import { eventually, LONG_WAIT } from '@xylem/testkit/eventually';

const portOf = (address: string) => address.split(':')[1] ?? '';

test('machines and logins follow a server to another port', async (t) => {
  const machine = new Machine(t);
  const dir = join(machine.home, 'server');
  const admin = (...args: string[]) => machine.run([...args, '--admin-dir', join(dir, 'admin')]);
  const untilListed = (pattern: RegExp) => eventually(() => admin('addresses', 'ls'), pattern, LONG_WAIT);
  const restart = async (...flags: string[]) => {
    await server.stop();
    server = machine.start(['server', '--dir', dir, ...flags]);
    return server.until(/more machines/);
  };
  // The server is upgraded and moved in one step.
  machine.program = await shippedReleaseCommand(findRelease('0.8'));
  let server = await machine.server(dir);
  const first = /reachable at ([\d.:]+)/.exec(server.text())?.[1] ?? '';
  await machine.agent(dir, 'old');
  machine.program = xylemCommand();
  const agent = await machine.agent(dir, 'new');
  await (
    await machine.agent(dir, 'fixed', ['--no-start'])
  ).exited;
  const config = (name: string) => join(machine.home, name, 'leaf-agent.yaml');
  setConfigKeys(config('fixed'), { learnAddresses: false, ops: { listen: await freeAddress() } });
  machine.start(['leaf-agent', '--config', config('fixed')]);
  for (const name of ['old', 'new']) await machine.waitUntilReachable(name);
  const configured = readFileSync(config('new'), 'utf8');
  const second = await freeAddress();

  await t.test('the earlier port stays open, and the machines that need it are listed', async () => {
    assert.match(await restart('--port', portOf(second)), new RegExp(`port ${portOf(first)} stays open`));
    await agent.until(/root.address_changed/);
    await untilListed(/current +2\n.*earlier +1\n[^]*fixed: .*turned off learning/);
    for (const name of ['old', 'new', 'fixed']) await machine.waitUntilReachable(name);
    // A login learns an address only while it is current, and only from a list of nodes, which a dial does not fetch.
    assert.match(await machine.run(['ls']), /^0 /);
    const refusal = await machine.run(['server', '--dir', dir, '--close-port', portOf(first)]);
    assert.match(refusal, /^1 .*still need port \d+:\n +berlin\/fixed.*\nnothing was changed/);
    assert.match(await admin('addresses', 'rm', first), /^1 .*still need/);
    assert.match(await admin('addresses', 'rm', second), /is the address of this server/);
    assert.match(await admin('addresses', 'add', '0.0.0.0'), /^2 .*cannot connect to 0.0.0.0/);
    assert.match(await machine.run(['server', '--dir', dir, '--close-port', portOf(second)]), /^2 .*is the main port/);
    const [, internal] = /^listen: .*:(\d+)/m.exec(readFileSync(join(dir, 'registry.yaml'), 'utf8'));
    assert.match(await machine.run(['server', '--dir', dir, '--keep-port', internal]), /^2 .*uses internally/);
  });

  await t.test('A249: an address at which another service answers strands nobody and reveals nothing', async () => {
    const wrong = `127.0.0.2:${portOf(await freeAddress())}`;
    const service = createServer((socket) => socket.on('error', () => undefined).end('private banner\r\n'));
    t.after(() => service.close());
    const probed = once(service.listen(Number(portOf(wrong)), '127.0.0.2'), 'connection');
    setConfigKeys(join(dir, 'registry.yaml'), { root: wrong });
    await restart();
    await probed;
    await machine.waitUntilReachable('new');
    await untilListed(new RegExp(`berlin/new: uses ${second}; it knows ${wrong}, but has not connected there\n`));
    assert.match(await machine.run(['ls']), /^0 /);
  });

  await t.test('once the port is closed, a login works and doctor says how to get the others back', async () => {
    await restart('--address', second, '--close-port', portOf(first), '--force');
    await machine.waitUntilReachable('new');
    assert.match(await machine.run(['login', '--password-file', join(machine.home, 'password')]), /^0 /);
    assert.match(await machine.run(['ls', '--root', first]), /^69 /);
    assert.equal(readFileSync(config('new'), 'utf8'), configured);
    const pattern = /berlin\/fixed .*closed port \d+; to open it again, run: xylem server (.*)/;
    const [, remedy = ''] = await eventually(() => admin('doctor'), pattern, LONG_WAIT);
    machine.program = ['env', `XYLEM_ADMIN_DIR=${join(dir, 'admin')}`, ...xylemCommand()];
    assert.match(await machine.run(['doctor']), pattern, 'with a login on the server');
    machine.program = xylemCommand();
    await restart(...remedy.split(' '));
    await machine.waitUntilReachable('fixed');
    await untilListed(new RegExp(`have not followed:[^]*fixed: uses ${first}`));
  });

  await t.test('release 0.8 serves both ports after a rollback', async () => {
    machine.program = await shippedReleaseCommand(findRelease('0.8'));
    await restart();
    for (const name of ['fixed', 'new']) await machine.waitUntilReachable(name);
  });
});
