/** With real processes: connections outlive the agent's restart. This process holds the socket, as systemd would. */
import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { createHash, hash, randomBytes } from 'node:crypto';
import { createSocket } from 'node:dgram';
import { once } from 'node:events';
import { chmodSync, readFileSync, utimesSync, writeFileSync } from 'node:fs';
import type { Socket } from 'node:net';
import { join } from 'node:path';
import { afterEach, beforeEach, test } from 'node:test';
import { setTimeout as delay } from 'node:timers/promises';
import { ConnectionCrowd, ECHO_PORT, Rig, USER, childEnvironment, xylemCommand } from '@xylem/harness';
import type { CrowdMember, ProxyInstance, RecordedLine, Service } from '@xylem/harness';
import { bindWithoutAccepting } from '@xylem/net/node-internals';
import { EVENT } from '@xylem/service';
import { findRelease, releaseCommand } from '@xylem/testkit';
import { WAIT_MS } from '@xylem/testkit/deadlines';
import { eventually } from '@xylem/testkit/eventually';

const TARGET = `echo.berlin:${ECHO_PORT}`;
const AGENT = 'berlin/a1';
const [XYLEM, ...XYLEM_ARGS] = xylemCommand();

let rig: Rig;
let proxy: ProxyInstance;
let crowd: ConnectionCrowd;
let socket: ReturnType<typeof bindWithoutAccepting>;
let agent: Service;

beforeEach(async () => {
  rig = await Rig.create({
    policy: `{ rules: [{ name: all, allow: [everyone], sites: ["*"], nodes: ["*"], publish: [1024-65535] }] }`,
  });
  await rig.startRegistry();
  proxy = await rig.startProxy('p1');
  crowd = await ConnectionCrowd.create();
  socket = bindWithoutAccepting(join(rig.directory, 'handover'));
});
afterEach(async () => {
  crowd.close();
  socket.close();
  await rig.close();
});

/** Resolves with the next event of this kind that the agent logs. */
function next(event: string, service = AGENT): Promise<RecordedLine> {
  const { length } = rig.recorder.events(event, service);
  return rig.recorder.until(event, () => rig.recorder.events(event, service)[length], WAIT_MS);
}

async function start(config: object = {}): Promise<void> {
  const root = proxy.addresses.public;
  agent = await rig.startAgent('berlin', 'a1', {
    root,
    echo: crowd.address,
    handoverSocket: socket,
    config,
    ignoresStdin: true,
  });
}

async function startFirst(config?: object): Promise<void> {
  await Promise.all([next(EVENT.claimRecorded), start(config)]);
}

async function handOver(): Promise<void> {
  agent.kill('SIGUSR2');
  assert.deepEqual(await agent.exited, { code: 0, signal: null }, agent.tail());
}

async function collect(config?: object): Promise<{ connections: unknown; reset: unknown }> {
  const [{ fields }] = await Promise.all([next(EVENT.handoverCollected), start(config)]);
  return { connections: fields['connections'], reset: fields['reset'] };
}

async function forward([program, ...args] = xylemCommand(), target = TARGET): Promise<number> {
  const port = Number((await rig.freeAddress()).split(':')[1]);
  const user = ['--root', proxy.addresses.public, '--identity-dir', rig.user.path];
  const child = rig.run(`forward-${port}`, program, [...args, 'forward', ...user, `${port}:${target}`]);
  await eventually(() => child.exit !== undefined || child.tail().includes(`:${port}`));
  return port;
}

async function worksBothWays(members: readonly CrowdMember[]): Promise<void> {
  await Promise.all(members.map((member) => crowd.send(member, 'node').then(() => crowd.send(member, 'user'))));
}

async function areReset(sockets: readonly Socket[]): Promise<void> {
  for (const [error] of await Promise.all(sockets.map((one) => once(one.resume(), 'error'))))
    assert.equal(error.code, 'ECONNRESET');
}

/** Sends random data until `stop` is aborted, and then ends. Rejects unless the same data and a clean end arrive. */
async function transfer(from: Socket, to: Socket, stop: AbortSignal, readPauseMs: number): Promise<void> {
  const [sent, received] = [createHash('sha256'), createHash('sha256')];
  const send = async (): Promise<void> => {
    while (!stop.aborted) {
      const chunk = randomBytes(1 + Math.floor(Math.random() * 200_000));
      sent.update(chunk);
      await (from.write(chunk) ? delay(5) : once(from, 'drain'));
    }
    from.end();
  };
  to.on('data', (chunk: Buffer) => {
    received.update(chunk);
    if (readPauseMs === 0 || stop.aborted) return;
    to.pause();
    setTimeout(() => to.resume(), readPauseMs);
  });
  await Promise.all([send(), once(to.resume(), 'end')]);
  assert.equal(received.digest('hex'), sent.digest('hex'));
}

for (const [kind, listen] of [
  ['xylem forward', forward],
  ['a published port', () => rig.publish(TARGET)],
] as const) {
  test(`busy, half-closed and idle connections of ${kind} outlive three restarts`, async () => {
    await startFirst();
    const members = await crowd.open(await listen(), 45);
    const [both, slowNode, slowUser, upOnly, downOnly, ...idle] = members;
    const [stop, ended] = [new AbortController(), AbortSignal.abort()];
    const up = ({ user, node }: CrowdMember, pauseMs = 0, signal = stop.signal) =>
      transfer(user, node, signal, pauseMs);
    const down = ({ user, node }: CrowdMember, pauseMs = 0, signal = stop.signal) =>
      transfer(node, user, signal, pauseMs);
    await Promise.all([down(upOnly, 0, ended), up(downOnly, 0, ended)]);
    const busy = Promise.all([up(both), down(both), up(slowNode, 50), down(slowUser, 50), up(upOnly), down(downOnly)]);
    const restart = async (): Promise<void> => {
      for (let round = 0; round < 3; round += 1) {
        await delay(1_000);
        await handOver();
        assert.deepEqual(await collect(), { connections: members.length, reset: 0 });
        // The other idle connections still wait on a standby channel at the next restart.
        await worksBothWays(idle.slice(round, round + 1));
      }
      stop.abort();
    };
    await Promise.all([busy, restart()]).finally(() => stop.abort());
    await worksBothWays(idle);
    assert.deepEqual(rig.recorder.events(EVENT.handoverFailed), []);
  });
}

test('an upload that has ended reaches a node that reads it only after the restart', async () => {
  await startFirst();
  const members = await crowd.open(await forward(), 3);
  // The sizes leave the rest of the upload in the kernel alone, or also in the agent.
  const uploads = [300_000, 1_500_000, 4_000_000].map((size) => randomBytes(size));
  for (const [index, { user, node }] of members.entries()) {
    node.end();
    user.resume().end(uploads[index]);
  }
  await once(members[0].user, 'close');
  await delay(1_500);
  await handOver();
  await collect();
  for (const [index, { node }] of members.entries())
    assert.ok(Buffer.concat(await node.toArray()).equals(uploads[index]), `upload ${index}`);
});

test('connections outlive successors that cannot start, cannot connect or are killed before they do', async () => {
  await startFirst();
  const members = await crowd.open(await forward(), 3);
  await handOver();
  await start({ ops: { listen: proxy.addresses.ops } });
  assert.equal((await agent.exited).code, 1);
  const root = await rig.freeAddress();
  for (const signal of ['SIGKILL', 'SIGUSR2'] as const) {
    await Promise.all([next(EVENT.serviceReady), start({ root })]);
    agent.kill(signal);
    await agent.exited;
  }
  assert.deepEqual(await collect(), { connections: 3, reset: 0 });
  await worksBothWays(members);
  agent.kill('SIGKILL');
  await areReset(members.map(({ node }) => node));
});

test('a supervised agent hands over, and its connections resume although another agent has the claim', async () => {
  const supervised = { upgrade: { enabled: true } };
  await startFirst(supervised);
  const members = await crowd.open(await forward(), 3);
  const other = { root: proxy.addresses.public, echo: crowd.address };
  await Promise.all([next(EVENT.claimHeld, 'berlin/a2'), rig.startAgent('berlin', 'a2', other)]);
  await Promise.all([next(EVENT.claimRecorded, 'berlin/a2'), handOver()]);
  assert.deepEqual(await collect(supervised), { connections: 3, reset: 0 });
  await worksBothWays(members);
});

for (const parent of ['a shell', 'the supervisor'])
  test(`without systemd, connections outlive an upgrade and its rollback under ${parent}`, () =>
    upgradeAndRollBack(parent === 'a shell'));

async function upgradeAndRollBack(ignoresStdin: boolean): Promise<void> {
  const options = {
    ignoresStdin,
    root: proxy.addresses.public,
    echo: crowd.address,
    config: { upgrade: { enabled: true } },
  };
  [agent] = await Promise.all([rig.startAgent('berlin', 'a1', options), next(EVENT.claimRecorded)]);
  const members = await crowd.open(await forward(), 3);
  // The build is rolled back after it has connected, because it is not the version that it was downloaded as.
  const script = `#!/bin/sh\nexec ${xylemCommand()
    .map((word) => `'${word}'`)
    .join(' ')} "$@"\n`;
  const build = { version: '99.0.0', sha256: hash('sha256', script) };
  const path = (name: string): string => join(rig.directory, 'berlin-a1', 'upgrade', name);
  writeFileSync(path(`xylem-${build.version}-${build.sha256.slice(0, 16)}`), script, { mode: 0o700 });
  const state = JSON.parse(readFileSync(path('state.json'), 'utf8'));
  const trial = { build, nonce: 'n', reconnectTimeoutMs: WAIT_MS, isStarted: false };
  writeFileSync(path('state.json'), JSON.stringify({ ...state, trial }));
  const child = Number(readFileSync(`/proc/${agent.pid}/task/${agent.pid}/children`, 'utf8'));
  assert.ok(child > 0);
  process.kill(child, 'SIGUSR2');
  for (const step of [0, 1]) {
    await rig.recorder.until('a handover', () => rig.recorder.events(EVENT.handoverCollected)[step], WAIT_MS);
    await worksBothWays(members);
  }
  assert.equal(JSON.parse(readFileSync(path('state.json'), 'utf8')).outcome.phase, 'rolled-back');
  assert.equal(readFileSync(`/proc/${agent.pid}/comm`, 'utf8') === 'sh\n', ignoresStdin);
}

test('connections of a client of the previous release outlive a restart', async () => {
  await startFirst();
  await crowd.open(await forward(await releaseCommand(findRelease('0.8'))), 2);
  await handOver();
  assert.deepEqual(await collect(), { connections: crowd.members.length, reset: 0 });
  await worksBothWays(crowd.members);
});

test('a UDP flow is closed, and later datagrams open another', async (t) => {
  const [node, user] = [createSocket('udp4'), createSocket('udp4')];
  await once(node.bind(0, '127.0.0.1'), 'listening');
  const config = { nodes: [{ name: 'dns', ports: [{ port: '53/udp', address: `127.0.0.1:${node.address().port}` }] }] };
  await startFirst(config);
  const port = await forward(xylemCommand(), 'dns.berlin:53/udp');
  const sending = setInterval(() => user.send('query', port, '127.0.0.1'), 100);
  t.after(() => [clearInterval(sending), node.close(), user.close()]);
  await once(node, 'message');
  const [{ fields }] = await Promise.all([next(EVENT.handoverParked), handOver()]);
  assert.partialDeepStrictEqual(fields, { connections: 0, closed: 1 });
  await collect(config);
  await once(node, 'message');
});

test('A150: the connections of a user who was removed during the restart are reset at both ends', async () => {
  await startFirst();
  const members = await crowd.open(await forward(), 3);
  await handOver();
  const reset = areReset(members.flatMap(({ user, node }) => [user, node]));
  const admin = ['--admin-dir', join(rig.directory, 'registry', 'admin'), '--registry', rig.registryAddress];
  execFileSync(XYLEM, [...XYLEM_ARGS, 'users', 'rm', USER, ...admin], { env: childEnvironment() });
  await Promise.all([collect(), reset]);
});

test('connections to a node that the next process does not offer are reset with the cause', async () => {
  await startFirst();
  const port = await forward();
  await crowd.open(port, 2);
  const members = [...crowd.members, ...(await crowd.open(await rig.publish(TARGET), 2))];
  await handOver();
  const reset = areReset(members.flatMap(({ user, node }) => [user, node]));
  const nodes = [{ name: 'other', ports: [{ port: ECHO_PORT, address: crowd.address }] }];
  assert.deepEqual(await collect({ nodes }), { connections: 0, reset: 4 });
  await reset;
  const log = (): string => readFileSync(join(rig.directory, `forward-${port}.log`), 'utf8');
  await eventually(() => log().includes('resum'));
  assert.match(log(), /was reset: cannot resume: this agent does not offer that node/);
});

test('A153: an agent drains instead of parking in a socket that other accounts can reach', async () => {
  chmodSync(rig.directory, 0o755);
  chmodSync(join(rig.directory, 'handover'), 0o666);
  const [{ fields }] = await Promise.all([next(EVENT.handoverFailed), startFirst({ drain: { deadlineMs: 100 } })]);
  assert.match(String(fields['detail']), /other accounts can write to/);
  const members = await crowd.open(await forward(), 1);
  await Promise.all([handOver(), areReset([members[0].user, members[0].node])]);
});

test('A154: connections that no agent collects in time are reset, also if the agent never starts', async () => {
  await startFirst();
  const members = await crowd.open(await forward(), 2);
  await handOver();
  utimesSync(join(rig.directory, 'berlin-a1', 'parked'), 1, 1);
  await Promise.all([start({ ops: { listen: proxy.addresses.ops } }), areReset(members.map(({ node }) => node))]);
});
