/** Lets the root CA expire, and follows "Replace an expired root" in docs/operate/ca-rotation.md. */
import assert from 'node:assert/strict';
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import type { TestContext } from 'node:test';
import { Machine, etcdStoreConfig, fetchOpsEndpoint } from '@xylem/e2e-kit/machine';
import { fakeClockWrapper, freeAddress, startEtcd } from '@xylem/testkit';
import { WAIT_MS } from '@xylem/testkit/deadlines';
import { eventually, LONG_WAIT } from '@xylem/testkit/eventually';
import { stringify } from 'yaml';

const EXPIRED = /the root CA expired at 20\d\d-/;
const REPLACE = ['ca', 'rotate', '--replace-expired', '--timeout-ms', String(WAIT_MS)];

function createMachine(t: TestContext): { machine: Machine; setClock: (offset: string) => void } {
  const machine = new Machine(t);
  const file = join(machine.home, 'clock');
  const setClock = (offset: string): void => writeFileSync(file, offset);
  setClock('+0');
  machine.wrapper = fakeClockWrapper({ file });
  return { machine, setClock };
}

/** Does what the replacement tells the owner of the agent `web` and the user alice to do. */
async function returnAgentAndUser(machine: Machine, dir: string, replaced: string): Promise<void> {
  const token = await machine.run([
    'tokens',
    'add',
    '--site',
    'berlin',
    '--name',
    'web',
    '--admin-dir',
    join(dir, 'admin'),
  ]);
  const input = /xylem-join\S+/.exec(token)?.[0] ?? assert.fail(token);
  const directory = join(machine.home, 'web');
  assert.match(await machine.run(['join', '--name', 'web', '--dir', directory, '--no-start'], { input }), /^0 joined/m);
  machine.start(['leaf-agent', '--config', join(directory, 'leaf-agent.yaml')]);
  const login = /xylem (login --replace .*)/.exec(replaced)?.[1]?.split(' ') ?? assert.fail(replaced);
  assert.match(await machine.run([...login, '--password-file', join(machine.home, 'password')]), /^0 /);
  await machine.waitUntilReachable('web');
}

for (const isRestarted of [false, true]) {
  test(`a server that ${isRestarted ? 'starts after' : 'runs until'} its CA's expiry names the cause and recovers`, async (t) => {
    const { machine, setClock } = createMachine(t);
    const dir = join(machine.home, 'server');
    const admin = (...args: string[]) => machine.run([...args, '--admin-dir', join(dir, 'admin')]);
    let server = await machine.server(dir);
    let agent = await machine.agent(dir, 'web');
    await machine.waitUntilReachable('web');
    const sshKey = await admin('ssh-authority', 'web.berlin');
    assert.match(await admin(...REPLACE), /^1 .*has not expired/);

    if (isRestarted) await Promise.all([agent.stop(), server.stop()]);
    else {
      setClock('+3480d');
      await eventually(() => admin('doctor'), /root certificate is valid until .*xylem ca rotate/, LONG_WAIT);
      assert.match(
        await fetchOpsEndpoint(join(dir, 'registry.yaml'), '/metrics'),
        /^xylem_ca_expiry_seconds 146\d{5}\b/m,
      );
    }
    setClock('+3660d');
    if (isRestarted) {
      const unanswered = await admin('ca', 'rotate', '--replace-expired', '--timeout-ms', '1');
      assert.match(unanswered, /^69 .*has not replaced the root CA; check that xylem server/);
      server = machine.start(['server', '--dir', dir]);
      agent = machine.start(['leaf-agent', '--config', join(machine.home, 'web', 'leaf-agent.yaml')]);
    }
    await server.until(/authority\.expired.*--replace-expired/);
    await agent.until(EXPIRED);
    for (const command of [['ca', 'rotate'], ['backup', '--unencrypted', join(machine.home, 'backup')], ['doctor']]) {
      const output = await admin(...command);
      assert.match(output, /the root CA expired at .*xylem ca rotate --replace-expired/);
    }
    for (const command of ['ls', 'doctor']) assert.match(await machine.run([command]), EXPIRED);
    if (!isRestarted) assert.match(await machine.logIn(), EXPIRED);

    const replaced = await admin(...REPLACE);
    assert.match(replaced, /^0 the expired root CA is replaced/);
    await server.until(/root proxy p1 .* has joined again/);
    assert.match(await admin('ca', 'status'), /leaf\/berlin\/agent\/web .* stranded/);
    await agent.stop();
    await returnAgentAndUser(machine, dir, replaced);
    assert.equal(await admin('ssh-authority', 'web.berlin'), sshKey);
    assert.match(await admin('backup', '--unencrypted', join(machine.home, 'backup')), /^0 /);
  });
}

test('one registry replaces the CA of a cluster that expired during a rotation', async (t) => {
  const { machine, setClock } = createMachine(t);
  const etcd = await startEtcd();
  t.after(() => etcd.dispose());
  const root = await freeAddress();
  const configure = async (id: string, keys: object): Promise<string> =>
    machine.secret(`${id}.yaml`, stringify({ id, ops: { listen: await freeAddress() }, ...keys }));
  const [registries, enrol]: [string[], string[]] = [[], []];
  const running = [];
  for (const id of ['r1', 'r2']) {
    const [listen, enrolAt] = [await freeAddress(), await freeAddress()];
    const keys = {
      root,
      listen,
      enrol: { listen: enrolAt },
      dataDir: join(machine.home, id),
      ...etcdStoreConfig(etcd.endpoint),
    };
    const file = await configure(id, keys);
    const registry = machine.start(['registry', '--config', file]);
    await registry.until(/service\.started/);
    writeFileSync(join(machine.home, id, 'registry.yaml'), readFileSync(file));
    running.push(registry);
    registries.push(listen);
    enrol.push(enrolAt);
  }
  const admin = (id: string, ...args: string[]) =>
    machine.run([...args, '--admin-dir', join(machine.home, id, 'admin')]);
  const identity = { dir: join(machine.home, 'p1'), tokenFile: join(machine.home, 'token'), enrol };
  const config = await configure('p1', { registries, listen: root, peer: { listen: await freeAddress() }, identity });
  const startProxy = async () => {
    const added = await admin('r2', 'tokens', 'add', '--role', 'proxy', '--name', 'p1');
    machine.secret('token', /xylem-join\S+/.exec(added)?.[0] ?? assert.fail(added));
    const proxy = machine.start(['root-proxy', '--config', config]);
    const isReady = () => fetchOpsEndpoint(config, '/readyz').catch(String);
    await eventually(isReady, /^200/, LONG_WAIT);
    return proxy;
  };
  const proxy = await startProxy();
  await admin(
    'r1',
    'policy',
    'set',
    machine.secret('policy.yaml', "rules: [{ name: all, allow: [alice], sites: ['*'], nodes: ['*'] }]"),
  );
  const password = ['--password-file', machine.secret('password', 'a long enough password')];
  const login = /xylem (login .*)/.exec(await admin('r1', 'users', 'add', 'alice', ...password))?.[1]?.split(' ') ?? [];
  assert.match(await machine.run([...login, ...password]), /^0 /);
  const agent = await machine.agent(join(machine.home, 'r1'), 'web');
  await machine.waitUntilReachable('web');
  assert.match(await admin('r1', 'ca', 'rotate'), /^0 now trusted/);

  setClock('+3660d');
  for (const registry of running) await registry.until(/authority\.expired/);
  for (const service of [proxy, agent]) await service.until(EXPIRED);
  const replaced = await admin('r1', ...REPLACE);
  await eventually(() => admin('r2', 'ca', 'status'), /^0 .*: steady[^]*proxy\/p1 .* stranded/, LONG_WAIT);
  await Promise.all([proxy.stop(), agent.stop()]);
  await startProxy();
  await returnAgentAndUser(machine, join(machine.home, 'r2'), replaced);
});
