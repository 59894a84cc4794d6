/** Sessions that end in the agent, such as kubectl's, end with a restart. */
import assert from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { duplexPair } from 'node:stream';
import { test } from 'node:test';
import type { TestContext } from 'node:test';
import { setTimeout as delay } from 'node:timers/promises';
import { GrantBench } from '@xylem/agent/testing/grants';
import { DialReplayCache } from '@xylem/agent/trust/dial-authenticator';
import { ResumableConnections, SocketEndpoint } from '@xylem/connection';
import { bindWithoutAccepting } from '@xylem/net/node-internals';
import { startTelemetry } from '@xylem/service';
import { DialTelemetry } from '../telemetry/dial-telemetry.ts';
import { SiteObserver } from '../telemetry/site-observer.ts';
import { OpenConnections } from '../tunnel/open-connections.ts';
import { AgentHandover } from './handover.ts';
import { Predecessors } from './predecessors.ts';
import { Retirement } from './retirement.ts';

/** Returns an agent's handover after it has collected, and one open session. */
async function setUp(t: TestContext, recordingsFinished = () => Promise.resolve()) {
  const identityDirectory = mkdtempSync(join(tmpdir(), 'xylem-handover-'));
  const socket = bindWithoutAccepting(join(identityDirectory, 'socket'));
  const holder = spawn('cat', { stdio: ['pipe', 'ignore', 'ignore', socket.fd] });
  const settings = { service: 'leaf-agent', instance: 'a1', version: '1', logLevel: 'error' } as const;
  const telemetry = await startTelemetry(settings);
  t.after(async () => {
    holder.stdin.end();
    await Promise.all([once(holder, 'exit'), telemetry.shutdown()]);
    rmSync(identityDirectory, { recursive: true });
  });
  const [bench, resumable] = [new GrantBench([]), new ResumableConnections()];
  const { grants, policy } = bench;
  const connections = new OpenConnections(grants, resumable);
  const site = new SiteObserver(identityDirectory, bench.owner, telemetry.log);
  const processes = {
    retirement: new Retirement(identityDirectory, bench),
    predecessors: new Predecessors(identityDirectory, bench),
  };
  const tables = {
    grants,
    resumable,
    connections,
    ...processes,
    telemetry: new DialTelemetry(telemetry, { record() {} }, site),
  };
  const dials = new DialReplayCache({ now: Date.now, wallNow: Date.now });
  const own = { agent: 'a1', deployment: () => ({ domain: 'test', roots: [] }), isRemoved: () => false };
  const parts = { tables, policy, dials, telemetry, recordingsFinished };
  const handover = AgentHandover.open({ socket, identityDirectory, ...own, ...parts });
  await bench.sign({ rules: [] });
  assert.ok(await handover.admitsDials());
  const endpoint = (): SocketEndpoint => new SocketEndpoint(duplexPair()[0]);
  const observer = tables.telemetry.restore({ fields: {}, upBytes: 0, downBytes: 0 });
  const ends = { user: resumable.begin('c', 'alice', endpoint()), node: endpoint() };
  const { carried } = connections.start(
    { id: 'c', owner: 'alice', ...ends, observer, endsInAgent: true },
    { name: 'alice', isAnonymous: false },
  );
  return { handover, carried };
}

test('the agent keeps serving until the last session that ends in it has closed', async (t) => {
  const { handover, carried } = await setUp(t);
  const closeTunnels = t.mock.fn();
  const parked = handover.park(3_600_000, closeTunnels);
  await delay(200);
  assert.equal(closeTunnels.mock.callCount(), 0);
  carried.abort('cancelled', '');
  assert.ok(await parked);
  assert.equal(closeTunnels.mock.callCount(), 1);
});

test('a session that is still open at the deadline is reset', async (t) => {
  const { handover, carried } = await setUp(t);
  assert.ok(await handover.park(100, () => undefined));
  assert.equal((await carried.closed).reason, 'shutdown');
});

test('the tunnels stay open until the last recording is stored', async (t) => {
  const order: string[] = [];
  const { handover, carried } = await setUp(t, () => delay(100).then(() => void order.push('stored')));
  carried.abort('cancelled', '');
  assert.ok(await handover.park(3_600_000, () => order.push('closed')));
  assert.deepEqual(order, ['stored', 'closed']);
});
