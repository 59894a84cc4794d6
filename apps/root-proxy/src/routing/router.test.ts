import assert from 'node:assert/strict';
import { test } from 'node:test';
import { setTimeout as delay } from 'node:timers/promises';
import type { ProxyRecorder } from '../telemetry/recorder.ts';
import { outcomeToWire } from '@xylem/connection';
import type { DialOutcome, LaneMessage } from '@xylem/connection';
import { CAPABILITIES } from '@xylem/policy';
import type { Tunnel } from '../tunnels/tunnel.ts';
import { DialRouter } from './router.ts';
import type { DialRouterLimits } from './router.ts';
import type { DialRouterDeps } from './deps.ts';
import type { RouterDialRequest } from '@xylem/proxy/routing/types';
import type { DialHandle } from './router.ts';

const ORDER: Omit<RouterDialRequest, 'userRequest'> = {
  leaf: 'berlin',
  node: 'web',
  port: 80,
  user: 'ada',
  path: 'client',
  source: 'test',
  hops: 0,
  timeoutMs: 0,
  traceparent: '',
};

/** A fake lane on which a dial is sent to an agent or a peer. */
class FakeLane {
  readonly asked = Promise.withResolvers<LaneMessage>();
  readonly #answer = Promise.withResolvers<LaneMessage | undefined>();
  isClosed = false;

  send(message: LaneMessage): void {
    this.asked.resolve(message);
  }

  next(): Promise<LaneMessage | undefined> {
    return this.#answer.promise;
  }

  answer(outcome: DialOutcome, via: string[] = []): void {
    this.#answer.resolve({ $case: 'outcome', value: { code: outcomeToWire(outcome), detail: '', via } });
  }

  close(): void {
    this.isClosed = true;
    this.#answer.resolve(undefined);
  }
}

/** Creates a router with the given local tunnels and peers. Every lane that it takes is added to `lanes`. */
function start({ agents = 0, peers = [] as readonly string[], timeoutMs = 10_000 }) {
  const tunnels = Array.from({ length: agents }, (_, at) => {
    const hello = {
      leaf: 'berlin',
      agent: `a${at}`,
      nodes: [{ name: 'web', ports: [80] }],
      capabilities: { names: CAPABILITIES },
    };
    const made = {
      id: `berlin/a${at}/x/t1`,
      hello,
      connection: {},
      hasClaim: true,
      isDraining: false,
      isUnresponsive: false,
      recordDialResult: () => undefined,
      uses: 0,
    };
    return Object.assign(made, { use: (by: number) => void (made.uses += by) });
  });
  const lanes: FakeLane[] = [];
  const back: FakeLane[] = [];
  const take = () => Promise.resolve(lanes[lanes.push(new FakeLane()) - 1]);
  const deps = {
    authorizer: { refusal: () => undefined },
    sessions: { requestFor: () => undefined },
    tunnels: new Map([['berlin', new Set(tunnels)]]),
    runner: {
      markOf: () => ({ incarnation: 1n, token: 1n }),
      link: {
        view: () => ({ selectedFor: () => peers, holdersOf: () => peers.map((proxy) => ({ proxy, isReady: true })) }),
      },
    },
    peers: {
      names: () => [],
      get: () => undefined,
      takeLane: take,
      releaseLane: (_: string, lane: FakeLane) => back.push(lane),
    },
    lanePool: { take, giveBack: (_: string, lane: FakeLane) => back.push(lane) },
  };
  let places = 0;
  const enter = () => {
    places += 1;
    return { kind: 'granted', waitMs: 0, leave: () => void (places -= 1) };
  };
  const bounds = {
    defaultTimeoutMs: timeoutMs,
    quotas: { enter },
    maxOpen: 9,
  };
  const span = { traceparent: '', setAttribute: () => undefined, fail: () => undefined, end: () => undefined };
  const observer = { dialAnswered: () => undefined, connectionClosed: () => undefined };
  const dials = new DialRouter({
    self: 'p1',
    limits: bounds as unknown as DialRouterLimits,
    deps: deps as unknown as DialRouterDeps,
    tracing: { startSpan: () => span, shutdown: () => Promise.resolve() },
    recorder: observer as unknown as ProxyRecorder,
  });
  return {
    dials,
    deps,
    lanes,
    back,
    tunnels: tunnels as unknown as readonly Tunnel[],
    dial: (): DialHandle => dials.dial({ ...ORDER, userRequest: {} }),
    /** Asserts that no dial holds any resources. */
    assertFree: () => assert.deepEqual([places, tunnels.map(({ uses }) => uses)], [0, tunnels.map(() => 0)]),
  };
}

/** Resolves with the lane of the `count`th open request, once it has been sent. */
async function asked(lanes: readonly FakeLane[], count: number): Promise<FakeLane> {
  while (lanes.length < count) await new Promise(setImmediate);
  const lane = lanes[count - 1];
  assert.ok(lane !== undefined);
  await lane.asked.promise;
  return lane;
}

test('reports tunnel-lost for a dial that was already sent, and never resends it', async () => {
  const { dials, dial, lanes, tunnels, assertFree } = start({ agents: 2, peers: ['p2'] });
  const first = dial();
  (await asked(lanes, 1)).close();
  assert.equal((await first.answer).outcome, 'tunnel-lost');
  const second = dial();
  const lane = await asked(lanes, 2);
  for (const tunnel of tunnels) dials.tunnelClosed(tunnel, { graceful: false, cause: 'lost', detail: '' });
  assert.equal((await second.answer).outcome, 'tunnel-lost');
  assert.ok(lane.isClosed);
  assert.equal(lanes.length, 2);
  assertFree();
});

test('the router is not idle between the two attempts of a dial', async () => {
  const { dials, lanes } = start({ agents: 1 });
  const reauthorized = Promise.withResolvers();
  const { answer } = dials.dial({ ...ORDER, userRequest: {}, reauthorize: () => reauthorized.promise });
  const idle = dials.idle().then(() => 'idle');
  (await asked(lanes, 1)).close();
  assert.equal(await Promise.race([idle, delay(0, 'busy')]), 'busy');
  reauthorized.resolve({});
  (await asked(lanes, 2)).answer('refused');
  await Promise.all([answer, idle]);
});

test('a dial that waited for a lane carries the registration that is current when it is sent', async () => {
  const { deps, dial, lanes } = start({ agents: 1 });
  const { take } = deps.lanePool;
  deps.lanePool.take = () => {
    deps.runner.markOf = () => ({ incarnation: 7n, token: 8n });
    return take();
  };
  const handle = dial();
  const { claim } = (await (await asked(lanes, 1)).asked.promise).value;
  handle.abandon();
  assert.deepEqual([claim.incarnation, claim.token], [7n, 8n]);
});

test('tries the next peer only if the previous one did not dial the node', async () => {
  const { dial, lanes, back, assertFree } = start({ peers: ['p2', 'p3', 'p4'] });
  const { answer } = dial();
  (await asked(lanes, 1)).answer('leaf-offline');
  (await asked(lanes, 2)).answer('refused');
  assert.equal((await answer).outcome, 'refused');
  assert.deepEqual(back, lanes, 'both lanes may serve the next dial');
  const lost = dial();
  (await asked(lanes, 3)).close();
  assert.equal((await lost.answer).outcome, 'tunnel-lost');
  assert.equal(lanes.length, 3);
  assertFree();
});

test('aborts a dial at its deadline or when its user disconnects, and releases its resources', async () => {
  const { dials, dial, lanes, assertFree } = start({ agents: 1, timeoutMs: 50 });
  assert.equal((await dial().answer).outcome, 'timed-out');
  const left = dial();
  const lane = await asked(lanes, 2);
  left.abandon();
  await dials.idle();
  assert.ok(lane.isClosed);
  assertFree();
});

test('a connection can resume while the root proxy is at its connection limit', async () => {
  const { dials, dial, assertFree } = start({ agents: 1 });
  const held = Array.from({ length: 9 }, dial);
  assert.equal((await dial().answer).outcome, 'overloaded');
  const resume = { connection: Buffer.alloc(16), agent: 'a0', attempt: 1, receivedBytes: 0n };
  held.push(dials.dial({ ...ORDER, userRequest: {}, resume }));
  assert.equal(dials.pendingDials, 10);
  for (const one of held) one.abandon();
  await dials.idle();
  assertFree();
});

test('passes over an overloaded peer, but not an overloaded agent', async () => {
  const { dial, lanes, assertFree } = start({ peers: ['p2', 'p3'] });
  const first = dial();
  (await asked(lanes, 1)).answer('overloaded', ['peer']);
  (await asked(lanes, 2)).answer('leaf-offline', ['peer']);
  assert.equal((await first.answer).outcome, 'overloaded');
  const second = dial();
  (await asked(lanes, 3)).answer('overloaded', ['peer', 'a1']);
  assert.deepEqual([(await second.answer).outcome, lanes.length], ['overloaded', 3]);
  assertFree();
});

test('waits for a site that only a failed root proxy knew', async () => {
  const { dial, deps, lanes, tunnels } = start({ agents: 1, peers: ['p2'] });
  const lost = { isSilent: true, wasLostWithin: () => true, unary: () => Promise.reject(new Error('lost')) };
  Object.assign(deps.peers, { names: () => ['p2'], get: () => lost, takeLane: () => Promise.resolve(undefined) });
  deps.tunnels.clear();
  const { answer } = dial();
  assert.equal(await Promise.race([answer, delay(50, 'waiting')]), 'waiting');
  deps.tunnels.set('berlin', new Set(tunnels));
  (await asked(lanes, 1)).answer('connected');
  assert.equal((await answer).outcome, 'connected');
});
