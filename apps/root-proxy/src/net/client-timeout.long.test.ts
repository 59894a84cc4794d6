import assert from 'node:assert/strict';
import { execFile } from 'node:child_process';
import { once } from 'node:events';
import { connect } from 'node:net';
import type { Socket } from 'node:net';
import { test } from 'node:test';
import type { TestContext } from 'node:test';
import { fileURLToPath } from 'node:url';
import { promisify } from 'node:util';
import { eventually, PROMPTLY } from '@xylem/testkit/eventually';
import ssh2 from 'ssh2';
import { LaneEnd } from '../testing/lane-end.ts';
import { laneTo, buildOpenMessage, dialForOutcome, signed } from '../testing/user-channel.ts';
import { claimedBy, World } from '../testing/world.ts';

const PLENTY = { dialsPerSecond: 100, dialBurst: 100, connections: 100 };

async function start(t: TestContext, clientTimeoutMs: number) {
  const world = await World.create();
  t.after(() => world.close());
  const atNode: Socket[] = [];
  await world.node('web', (socket) => void atNode.push(socket.on('error', () => undefined).resume()));
  const p1 = await world.proxy('p1', { limits: { perUser: PLENTY, perLeaf: PLENTY, clientTimeoutMs } });
  await world.agent('berlin', 'a1');
  await eventually('p1 is claimed', () => claimedBy(p1, 'a1'));
  return { world, p1, atNode };
}

test('clients that stop acknowledging are reset at the node, and a slow reader is not', async () => {
  const script = fileURLToPath(import.meta.resolve('../testing/vanishing-clients.ts'));
  const { stdout } = await promisify(execFile)('unshare', ['--map-root-user', '--net', process.execPath, script]);
  const expected = { 'slow reader': 'open', 'HTTP CONNECT': 'ECONNRESET', 'lane without heartbeats': 'ECONNRESET' };
  assert.deepEqual(JSON.parse(stdout), expected);
});

test('a client whose heartbeats stop is reset at the node, but one that never sent any stays connected', async (t) => {
  const { world, p1, atNode } = await start(t, 5_000);
  const own = await world.credentials.material({ kind: 'user', user: 'alice' });
  const open = async (sendsHeartbeats: boolean): Promise<LaneEnd> => {
    const lane = await laneTo(t, p1.ports.public, own);
    if (sendsHeartbeats) lane.beat();
    await dialForOutcome(lane, buildOpenMessage(signed(own, 'p1')));
    return new LaneEnd(lane);
  };
  await open(false);
  const alive = await open(true);
  const beats = setInterval(() => alive.lane.beat(), 100);
  t.after(() => clearInterval(beats));
  assert.equal(await (await open(true)).over, 'timeout');
  await eventually('the node sees the reset', () => atNode[2]?.errored ?? undefined, PROMPTLY);
  assert.deepEqual(
    atNode.map(({ destroyed }) => destroyed),
    [false, false, true],
  );
});

test('an SSH client that stops answering keepalives is reset at the node', async (t) => {
  const { world, p1, atNode } = await start(t, 2_000);
  const port = p1.ports.public;
  const headers = { authorization: `Bearer ${world.token('alice')}` };
  const answer = await fetch(`http://127.0.0.1:${port}/api/link`, { method: 'POST', headers });
  const { link } = (await answer.json()) as { readonly link: string };
  const sock = connect({ host: '127.0.0.1', port, allowHalfOpen: true });
  t.after(() => sock.destroy());
  const client = new ssh2.Client().on('error', () => undefined);
  client.on('keyboard-interactive', (_name, _text, _language, _prompts, finish) => finish([link]));
  await once(client.connect({ sock, username: 'jump', tryKeyboard: true }), 'ready');
  await promisify(client.forwardOut.bind(client))('', 0, 'web.berlin', 80);
  // Simulate a load balancer, which keeps acknowledging TCP data although the client is unresponsive.
  sock.removeAllListeners('data');
  await eventually('the node sees the reset', () => atNode[0]?.errored ?? undefined);
});
