/** Restored copies that run beside their original. */
import assert from 'node:assert/strict';
import { join } from 'node:path';
import { test } from 'node:test';
import type { TestContext } from 'node:test';
import { Machine, setConfigKeys } from '@xylem/e2e-kit/machine';
import { xylemCommand } from '@xylem/harness';
import { findRelease, freeAddress, shippedReleaseCommand } from '@xylem/testkit';
import { eventually, LONG_WAIT } from '@xylem/testkit/eventually';

const earlier = await shippedReleaseCommand(findRelease('0.8'));

async function deploy(t: TestContext) {
  const machine = new Machine(t);
  const [dir, copy] = [join(machine.home, 'server'), join(machine.home, 'copy')];
  const server = await machine.server(dir);
  const password = ['--password-file', join(machine.home, 'password')];
  const admin = (...args: string[]) => machine.run([...args, '--admin-dir', join(dir, 'admin')]);
  const start = async (directory: string, ...flags: string[]) => {
    const running = machine.start(['server', '--dir', directory, ...flags]);
    await running.until(/more machines/);
    return running;
  };
  /** Restores a backup, and gives the copy the private ports that another host would have free. */
  const restore = async () => {
    assert.match(await admin('backup', '--unencrypted', 'backup'), /^0 /);
    const output = await machine.run(['restore', '--dir', copy, 'backup']);
    const free = async () => ({ listen: await freeAddress() });
    const { listen } = await free();
    setConfigKeys(join(copy, 'registry.yaml'), { listen, enrol: await free(), ops: await free() });
    const proxy = { ...(await free()), registries: [listen], peer: await free(), ops: await free() };
    setConfigKeys(join(copy, 'root-proxy.yaml'), proxy);
    return output;
  };
  const logInToCopy = async (profile: string, root: string) => {
    const pin = /sha256:\w+/.exec(server.text())[0];
    const login = ['login', '--profile', profile, '--root', root, '--pin', pin, '--user', 'alice', ...password];
    assert.match(await machine.run(login), /^0 /);
    assert.match(await machine.run(['ls', '--profile', profile]), /^0 /);
  };
  const removeBob = (profile: string) => machine.run(['--profile', profile, 'users', 'rm', 'bob', '--yes']);
  assert.match(await admin('users', 'add', 'bob', ...password), /^0 /);
  return { machine, dir, copy, server, admin, start, restore, logInToCopy, removeBob };
}

test('a login to a stopped copy does not reach the original, even with release 0.8', async (t) => {
  const { machine, copy, admin, start, restore, logInToCopy, removeBob } = await deploy(t);
  assert.match(await restore(), /^0 .*warning: the original still answers at/s);
  const address = await freeAddress();
  const running = await start(copy, '--address', address);
  assert.match(running.text(), /warning: .*the original still answers at/);
  assert.match(await machine.run(['doctor', '--admin-dir', join(copy, 'admin')]), /warn.*the original still answers/);
  await logInToCopy('new', address);
  machine.program = earlier;
  await logInToCopy('old', address);
  await running.stop();
  assert.match(await removeBob('old'), /^69 /);
  machine.program = xylemCommand();
  assert.match(await removeBob('new'), /^69 /);
  assert.match(await admin('users', 'ls'), /bob/);
});

test('a login to a copy does not reach an original that the copy has never seen', async (t) => {
  const { machine, dir, copy, server, admin, start, restore, logInToCopy, removeBob } = await deploy(t);
  await restore();
  await server.stop();
  const address = await freeAddress();
  const running = await start(copy, '--address', address);
  assert.doesNotMatch(running.text(), /still answers/);
  await logInToCopy('new', address);
  await logInToCopy('default', address);
  await running.stop();
  await start(dir);
  for (const profile of ['new', 'default']) assert.match(await removeBob(profile), /^69 /);
  assert.match(await admin('users', 'ls'), /bob/);
  assert.match(await machine.logIn(), /^0 /);
});

test('a rehearsed move takes no machine, and the real one takes agents and logins along', async (t) => {
  const { machine, dir, copy, server, admin, start, restore, removeBob } = await deploy(t);
  machine.program = earlier;
  const agent = await machine.agent(dir, 'old');
  machine.program = xylemCommand();
  await machine.waitUntilReachable('old');
  const address = await freeAddress();
  assert.match(await admin('addresses', 'add', address), /^0 /);
  await eventually(() => admin('addresses', 'ls'), /every machine has followed/, LONG_WAIT);
  await machine.run(['ls']);
  await restore();
  const moved = await start(copy, '--address', address);
  assert.match(moved.text(), /warning: .*so the copy refuses connections from agents/);
  const onCopy = (...words: string[]) => machine.run([...words, '--admin-dir', join(copy, 'admin')]);
  for (const command of [['login', '--password-file', join(machine.home, 'password')], ['ls']])
    for (const transport of ['auto', 'direct', 'websocket'])
      assert.match(
        await machine.run([...command, '--root', address, '--transport', transport]),
        /^69 .*restored copy on hold.*stop the original and restart the copy/s,
      );
  await server.stop();
  await agent.until(/root.unreachable/);
  assert.match(await removeBob('default'), /^69 /);
  const restarted = await start(dir);
  await machine.waitUntilReachable('old');
  assert.doesNotMatch(agent.text(), /root.address_changed/);
  assert.match(await onCopy('users', 'ls'), /^0 .*bob/s);

  await restarted.stop();
  await eventually(() => agent.text(), /root.address_changed/, LONG_WAIT);
  assert.doesNotMatch(await onCopy('doctor'), /still answers/);
  assert.match(await removeBob('default'), new RegExp(`^0 .*warning: using ${address}, because`, 's'));
  assert.match(await machine.run(['whoami']), new RegExp(`root cluster +${address}\n`));
  await machine.waitUntilReachable('old');
});

test('a server that does not listen on the announced port says so, with a remedy that works', async (t) => {
  const { machine, dir, copy, server, admin, start, restore } = await deploy(t);
  await machine.agent(dir, 'web');
  await machine.waitUntilReachable('web');
  await admin('addresses', 'add', await freeAddress());
  await eventually(() => admin('addresses', 'ls'), /every machine has followed/, LONG_WAIT);
  await machine.run(['ls']);
  await restore();
  await server.stop();
  const wrong = await start(copy, '--address', await freeAddress());
  const warning = /is announced, but the server does not listen on port \d+; .*run: xylem server (--port \d+)/;
  assert.match(wrong.text(), warning);
  const onCopy = ['--admin-dir', join(copy, 'admin')];
  assert.match(await machine.run(['addresses', 'ls', ...onCopy]), /berlin\/web: .*must listen on port/);
  const report = await machine.run(['doctor', ...onCopy]);
  await wrong.stop();
  await start(copy, ...(warning.exec(report) ?? assert.fail(report))[1].split(' '));
  await machine.waitUntilReachable('web');
});

test("a drill at an announced address does not take the original's agents", async (t) => {
  const { machine, dir, server, admin, start } = await deploy(t);
  const agent = await machine.agent(dir, 'web');
  await machine.waitUntilReachable('web');
  const address = await freeAddress();
  await admin('addresses', 'add', address);
  await eventually(() => admin('addresses', 'ls'), /every machine has followed/, LONG_WAIT);
  await admin('backup', '--unencrypted', 'backup');
  const args = ['restore', '--drill', '--address', address, 'backup'];
  const drill = machine.start(args);
  await drill.until(/to end the drill/);
  assert.match(await machine.run(args), /^2 .*holds an earlier drill/);
  assert.match(await machine.run([...args, '--force']), /^1 .*stop that drill first/);
  const onDrill = (...words: string[]) => machine.run([...words, '--admin-dir', 'xylem-drill/admin']);
  await server.stop();
  await agent.until(/root.unreachable/);
  assert.match(await machine.run(['ls']), /^69 /);
  assert.match(await onDrill('machines', 'ls'), /web.*offline/);
  const report = await onDrill('doctor');
  assert.match(report, /^0 .*this is a restore drill/s);
  assert.doesNotMatch(report, /--keep-port|cannot follow/);
  assert.match(await onDrill('ca', 'status'), /xylem tokens add --admin-dir xylem-drill\/admin /);
  await start(dir);
  await machine.waitUntilReachable('web');
  assert.doesNotMatch(agent.text(), /root.address_changed/);
  await onDrill('backup', '--unencrypted', 'drill.backup');
  assert.match(await machine.run(['restore', '--dir', 'other', 'drill.backup']), /^2 .*is a backup of a drill/);
  await drill.stop();
  await machine.start([...args, '--force']).until(/to end the drill/);
});
