import assert from 'node:assert/strict';
import { once } from 'node:events';
import { existsSync, mkdtempSync, rmSync, statSync, utimesSync, writeFileSync } from 'node:fs';
import { connect } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'node:test';
import type { TestContext } from 'node:test';
import { SocketParker } from '@xylem/net/node-internals';
import { eventually } from '@xylem/testkit/eventually';
import { startTestNode } from '../testing/agent.ts';
import { ParkedMarker } from './parked-marker.ts';
import { SupervisorSocket } from './supervisor-socket.ts';

const ENV = { PATH: '/usr/bin:/bin' };

function setUp(t: TestContext) {
  const directory = mkdtempSync(join(tmpdir(), 'xylem-handover-'));
  t.after(() => rmSync(directory, { recursive: true }));
  const config = join(directory, 'agent.yaml');
  writeFileSync(config, JSON.stringify({ identity: { dir: directory }, upgrade: { enabled: true } }));
  const installed = [process.execPath, join(import.meta.dirname, '../main.ts')];
  const options = { identityDirectory: directory, installed, flags: ['--config', config], env: ENV, warn() {} };
  return { directory, socket: new SupervisorSocket(options) };
}

test('only a build that has announced itself is asked to hand over', async (t) => {
  const { directory, socket } = setUp(t);
  assert.equal(statSync(join(directory, 'handover')).mode & 0o777, 0o700);
  const old = socket.spawn('/bin/sh', ['-c', 'read line; exit 0'], ENV);
  const able = socket.spawn('/bin/sh', ['-c', 'trap "exit 7" USR2; echo >&4; while :; do sleep 0.05; done'], ENV);
  await once(able.stdio[4], 'data');
  assert.deepEqual([socket.askToHandOver(old), socket.askToHandOver(able)], [false, true]);
  old.stdin.end();
  assert.deepEqual(await Promise.all([once(old, 'exit'), once(able, 'exit')]), [
    [0, null],
    [7, null],
  ]);
});

test('A154: the supervisor resets the connections that an older build does not collect', async (t) => {
  const { directory, socket } = setUp(t);
  const listen = 'require("node:net").createServer().listen({ fd: 3 }, () => process.exit())';
  await once(socket.spawn(process.execPath, ['-e', listen], ENV), 'exit');
  const node = await startTestNode();
  t.after(() => node.close());
  const toNode = connect(Number(node.address.split(':')[1]), '127.0.0.1');
  const [atNode] = await Promise.all([node.accepted(), once(toNode, 'connect')]);
  const parker = await SocketParker.open(join(directory, 'handover', 'socket'), 1);
  assert.ok(parker.park(toNode));
  await parker.finish([]);
  new ParkedMarker(directory).set();
  utimesSync(join(directory, 'parked'), 1, 1);
  t.mock.timers.enable({ apis: ['setTimeout'] });
  const old = socket.spawn('/bin/sh', ['-c', 'read line'], ENV);
  t.after(() => old.stdin.end());
  t.mock.timers.tick(10_000);
  t.mock.timers.reset();
  assert.equal((await once(atNode.resume(), 'error'))[0].code, 'ECONNRESET');
  await eventually(() => !existsSync(join(directory, 'parked')));
});
