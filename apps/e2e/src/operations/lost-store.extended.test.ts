/** An operator who has typed only what the tutorial shows loses the store, and does what the server's error says. */
import assert from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { copyFileSync, readdirSync, renameSync, rmSync, statSync, truncateSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import type { TestContext } from 'node:test';
import { fakeClockWrapper } from '@xylem/testkit';
import { WAIT_MS } from '@xylem/testkit/deadlines';
import { eventually } from '@xylem/testkit/eventually';
import { Machine } from '@xylem/e2e-kit/machine';

/**
 * Returns a command prefix for an ordinary user in a private network, so that the server can have its default ports and
 * directory. The node's service runs there too.
 */
async function isolate(t: TestContext, nodePort: number): Promise<readonly string[]> {
  const serve = `net.createServer((socket) => socket.on('error', () => {}).end('hello')).listen(${nodePort}, () => console.log())`;
  const script = ['sh', '-c', 'ip link set lo up && exec "$@"', 'sh', process.execPath, '--eval', serve];
  const holder = spawn('unshare', ['--map-root-user', '--net', ...script], { stdio: ['ignore', 'pipe', 'inherit'] });
  t.after(() => holder.kill());
  await once(holder.stdout, 'data', { signal: AbortSignal.timeout(WAIT_MS) });
  const enter = ['nsenter', `--target=${holder.pid}`, '--user', '--net', '--preserve-credentials'];
  return [...enter, 'unshare', '--map-user=nobody', '--map-group=65534'];
}

test('after three days, the command in the error recovers a lost store, and nothing withdrawn returns', async (t) => {
  const machine = new Machine(t);
  const isolation = await isolate(t, await eventually(() => machine.nodePort, { retryErrors: true }));
  machine.wrapper = isolation;
  const dir = join(machine.home, '.local/state/xylem/server');
  const run = (...args: string[]): Promise<string> => machine.run(args);
  const administer = async (...args: string[]): Promise<string> => {
    const output = await run(...args);
    assert.match(output, /^0 /);
    return output;
  };
  const startServer = async (...flags: string[]) => {
    const started = machine.start(['server', ...flags]);
    await started.until(/more machines/);
    return started;
  };

  let server = await startServer('--address', '127.0.0.1', '--site', 'berlin', '--user', 'root');
  const login = /xylem (login .*)/.exec(server.text())?.[1]?.split(' ') ?? [];
  const logIn = () => machine.run([...login, '--password-file', join(dir, 'first-password')]);
  const agent = await machine.agent(dir, 'web');
  for (const name of ['bob', 'carol']) await administer('users', 'add', name, '--no-password', '--group', 'team');
  await administer('policy', 'role', 'bob', 'admin');
  await administer('policy', 'grant', 'bob', '--site', 'berlin', '--node', 'web', '--login', 'root');
  await administer('service-accounts', 'add', 'ci');
  await administer('api-keys', 'add', 'ci');
  await agent.until(/the agent is ready/);
  await agent.stop();
  const readAccess = async () => {
    const [policy, users, keys, asRoot] = await Promise.all([
      administer('policy', 'get'),
      administer('users', 'ls', '--json'),
      administer('api-keys', 'ls', '--json'),
      run('policy', 'check', 'bob', 'root@web.berlin'),
    ]);
    const names = JSON.parse(users.slice(2)).users.map(({ name }) => name);
    const keyIds = JSON.parse(keys.slice(2)).keys.map(({ id }) => id);
    return { policy, names, keyIds, bobIsRoot: asRoot.startsWith('0 ') };
  };

  // Timers ignore the shifted clock, so the server starts again on each day.
  for (const day of [1, 2, 3]) {
    await server.stop();
    machine.wrapper = [...isolation, ...fakeClockWrapper(`+${day}d`)];
    server = await startServer();
    await eventually(() => readdirSync(join(dir, 'backups')).filter((name) => name.endsWith('.backup')).length > day);
  }
  const before = await readAccess();
  assert.ok(before.bobIsRoot);
  await administer('policy', 'role', 'bob', 'none');
  await administer('policy', 'revoke', 'bob', /name: (bob\S*)/.exec(before.policy)?.[1] ?? assert.fail(before.policy));
  await administer('users', 'rm', 'carol');
  await administer('api-keys', 'rm', before.keyIds[0]);
  const latest = await readAccess();
  assert.doesNotMatch(latest.policy, /bob/);
  assert.deepEqual([latest.names.includes('carol'), latest.keyIds, latest.bobIsRoot], [false, [], false]);

  const store = join(dir, 'store.db');
  const recover = async (cause: RegExp): Promise<void> => {
    const error = await run('server');
    assert.match(error, cause);
    const command = /restore the newest backup: xylem (.*)/.exec(error)?.[1]?.split(' ') ?? assert.fail(error);
    assert.equal(command.at(-1), join(dir, 'backups', readdirSync(join(dir, 'backups')).toSorted().at(-1)));
    const output = await machine.run(command);
    assert.match(output, /^0 restored the backup.*next, start the server/s);
    assert.doesNotMatch(output, /UNDECIDED|not restored|may lack events/);
    server = await startServer();
    assert.deepEqual(await readAccess(), latest);
  };
  await server.stop();
  rmSync(store);
  await recover(/^1 .*refusing to create a new CA/s);
  assert.match(await logIn(), /^0 /);
  machine.start(['leaf-agent', '--config', join(machine.home, 'web', 'leaf-agent.yaml')]);
  await machine.waitUntilReachable('web');

  await server.stop();
  truncateSync(store, statSync(store).size / 2);
  await recover(/^1 .*store\.db is damaged/s);

  // Without its log, the server holds an old copy of the store, and the tutorial's command must still start it.
  await server.stop();
  copyFileSync(store, `${store}-copy`);
  server = await startServer();
  await administer('users', 'disable', 'bob');
  await server.stop();
  renameSync(`${store}-copy`, store);
  rmSync(join(dir, 'registry.audit'));
  server = await startServer('--address', '127.0.0.1', '--site', 'berlin', '--user', 'root');
  assert.match(server.text(), /no join token was created for the site berlin: .*the store was rolled back/);
});
