/**
 * Tests the commands that run without a login on a server or an agent's machine, and the shutdown of `xylem forward`.
 */
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { appendFileSync, copyFileSync, mkdirSync, readFileSync } from 'node:fs';
import { connect, createServer } from 'node:net';
import type { AddressInfo, Socket } from 'node:net';
import { join } from 'node:path';
import { test } from 'node:test';
import { Machine } from '@xylem/e2e-kit/machine';
import { eventually } from '@xylem/testkit/eventually';

test('a server and an agent are inspected and changed from their own machine', async (t) => {
  const machine = new Machine(t);
  const [serverDir, agentDir] = [join(machine.home, 'server'), join(machine.home, 'web')];
  const server = await machine.server(serverDir);
  const agent = await machine.agent(serverDir, 'web');
  await agent.until(/the agent is ready/);
  const echo = createServer((socket) => socket.on('error', () => undefined).pipe(socket)).listen(0, '127.0.0.1');
  t.after(() => echo.close());
  await once(echo, 'listening');
  const echoAddress = `127.0.0.1:${(echo.address() as AddressInfo).port}`;
  const onAgent = (...args: readonly string[]): Promise<string> => machine.run([...args, '--dir', agentDir]);
  const onServer = (...args: readonly string[]): Promise<string> => machine.run([...args, '--dir', serverDir]);
  const file = join(agentDir, 'leaf-agent.yaml');
  appendFileSync(file, '# Managed by the office team.\n');
  const original = readFileSync(file, 'utf8');

  await t.test(
    'status and doctor report the cluster, and the tunnels, certificate and nodes of the agent',
    async () => {
      assert.match(await onServer('status'), /^0 status from p1.*berlin/s);
      // The Node.js that is pinned for macOS causes a runtime warning.
      assert.match(await onServer('doctor'), /^0 (?:warn +runtime[^\n]*\n)?ok +authority.*p1 is reachable/s);
      assert.match(
        await onAgent('status'),
        /^0 ok +agent: web .*connected to 1 of 1 .*expires in .*audit.*web\.berlin/s,
      );
      const report = JSON.parse((await onAgent('doctor', '--json')).replace(/^0 /, ''));
      assert.equal(report.ok, true);
      const checks = report.findings
        .map(({ what }: { what: string }) => what)
        .filter((what: string) => what !== 'runtime');
      assert.deepEqual(checks, ['agent', 'tunnels', 'transport', 'certificate', 'audit', 'node web.berlin']);
    },
  );

  const proxyDir = join(machine.home, 'proxy');
  await t.test("status and doctor report a root proxy whose host has no registry's files", async () => {
    mkdirSync(proxyDir);
    copyFileSync(join(serverDir, 'root-proxy.yaml'), join(proxyDir, 'root-proxy.yaml'));
    const healthy = /^0 ok +root proxy: p1 is running.*ok +registry: connected.*ok +certificate.*ok +audit/s;
    for (const command of ['status', 'doctor']) assert.match(await machine.run([command, '--dir', proxyDir]), healthy);
  });

  await t.test('users add and policy get print JSON', async () => {
    const runJson = async (...args: string[]) =>
      JSON.parse((await machine.run([...args, '--json', '--admin-dir', join(serverDir, 'admin')])).replace(/^0 /, ''));
    const { name, root, pin, loginCommand } = await runJson('users', 'add', 'bob', '--no-password');
    assert.deepEqual([name, loginCommand], ['bob', `xylem login --root ${root} --oidc --pin ${pin}`]);
    const { version, yaml } = await runJson('policy', 'get');
    assert.equal(version, 1);
    assert.match(yaml, /^admins:/m);
  });

  await t.test('nodes add rejects a conflict, and applies a new node without a restart', async () => {
    assert.match(await onAgent('nodes', 'add', 'a:1=127.0.0.1:1', 'a:1=127.0.0.1:2'), /^2 .*listed twice/);
    assert.equal(readFileSync(file, 'utf8'), original);
    assert.match(await onAgent('nodes', 'add', `echo:7=${echoAddress}`), /^0 .*echo\.berlin +7 /s);
    await eventually(() => machine.run(['ls']), /echo\.berlin/);
  });

  await t.test('forward lets connections finish after SIGTERM, and reports those that it resets', async () => {
    const forward = machine.start(['forward', '--json', 'echo.berlin:7']);
    const { port } = JSON.parse(await forward.until(/\n/));
    const exchange = async (socket: Socket): Promise<void> => {
      socket.write('ping');
      assert.equal(String((await once(socket, 'data'))[0]), 'ping');
    };
    const socket = connect(port, '127.0.0.1').on('error', () => undefined);
    t.after(() => socket.destroy());
    await exchange(socket);
    const stopped = forward.stop('SIGTERM');
    await forward.until(/received SIGTERM; waiting up to 5 s for 1 open connection/);
    await exchange(socket);
    await forward.stop('SIGTERM');
    await stopped;
    assert.match(forward.text(), /received SIGTERM; reset 1 open connection\n/);
  });

  const audit = (): Promise<string> =>
    machine.run(['audit', '--sessions', '--search', 'echo', '--admin-dir', join(serverDir, 'admin')]);
  await t.test("audit lists sessions with the server's own credentials", async () => {
    await eventually(audit, /^0 .* alice +echo\.berlin:7 /s);
  });

  await t.test('nodes rm withdraws the node and restores the file', async () => {
    assert.match(await onAgent('nodes', 'rm', 'echo'), /^0 /);
    assert.equal(readFileSync(file, 'utf8'), original);
    await eventually(() => machine.run(['ls']), /^0 (?!.*echo)/s);
  });

  await t.test('doctor names a stopped server, a closed port and a stopped agent', async () => {
    await onAgent('nodes', 'add', `gone=unix:${join(machine.home, 'missing.sock')}`);
    await server.stop('SIGKILL');
    assert.match(await onServer('doctor'), /^1 fail +registry: .*is running on this machine/);
    assert.match(await machine.run(['doctor', '--dir', proxyDir]), /^1 fail +root proxy: p1 does not respond/);
    assert.match(await audit(), /^69 .*searching only this machine's files.* alice +echo\.berlin:7 /s);
    await eventually(() => onAgent('doctor'), /^1 .*fail +tunnels: .*fail +node gone\.berlin: .*ENOENT/s);
    await agent.stop('SIGKILL');
    assert.match(await onAgent('doctor'), /^1 fail +agent: .*start it: xylem leaf-agent --config/);
  });
});
