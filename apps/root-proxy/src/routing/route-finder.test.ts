import assert from 'node:assert/strict';
import { test } from 'node:test';
import { setImmediate as nextTurn } from 'node:timers/promises';
import { now } from '@xylem/proxy/clock';
import { WithdrawnNodes } from '../tunnels/withdrawn-nodes.ts';
import { RouteFinder } from './route-finder.ts';

const CONNECTED = { outcome: 'connected', detail: '' };

/**
 * A `slow` peer answers only those who wait longer than a second, and a `frozen` one never does. An `empty` peer is
 * slow and lacks the site, and the agent connects to a `next` peer after the first search.
 */
function createPeer(kind) {
  let questions = 0;
  return {
    kind,
    isSilent: kind === 'frozen' || kind === 'lost',
    isConnected: kind !== 'lost',
    wasLostWithin: () => false,
    async unary(_method, _request, withinMs) {
      await nextTurn();
      const isPatient = withinMs > 1_000;
      if (kind === 'frozen' && isPatient) await new Promise(() => undefined);
      if (kind !== 'healthy' && kind !== 'next' && !isPatient) throw new Error('timed out');
      const has = kind === 'next' ? (questions += 1) > 1 : kind !== 'empty';
      return { isKnown: true, isConnected: has, isOffered: has, isReady: has };
    },
  };
}

for (const [name, { kinds, holders, selected = [], resume, timeoutMs = 600_000 }, expected] of [
  ['waits for its only route', { kinds: 'slow', holders: 'p0' }, 'connected p0'],
  ['takes another route first', { kinds: 'frozen healthy', holders: 'p0' }, 'connected p1'],
  [
    'does not spend its time on a frozen peer beside a slow one',
    { kinds: 'frozen slow', holders: 'p0 p1' },
    'connected p1',
  ],
  ['follows an agent that leaves a frozen peer', { kinds: 'frozen next', holders: 'p0' }, 'connected p1'],
  [
    'waits for any slow peer if claims are not broadcast',
    { kinds: 'empty slow', holders: 'p0', selected: ['p0'] },
    'connected p1',
  ],
  ['waits for no peer that is known to have no claim', { kinds: 'frozen', holders: '' }, 'no-such-leaf'],
  ['stops waiting once a slow peer denies having the site', { kinds: 'empty', holders: 'p0' }, 'no-such-leaf'],
  ['does not wait for a lost peer', { kinds: 'lost', holders: 'p0' }, 'no-such-leaf'],
  [
    'does not wait if it is a resume',
    { kinds: 'frozen', holders: 'p0', selected: ['p0'], resume: { agent: 'a1' } },
    'no-such-leaf',
  ],
  [
    'times out at a frozen peer, and does not call the site offline',
    { kinds: 'frozen', holders: 'p0', timeoutMs: 1_100 },
    'timed-out',
  ],
] as const) {
  test(`a dial ${name}`, async () => {
    const peers = new Map(kinds.split(' ').map((kind, index) => [`p${index}`, createPeer(kind)]));
    const view = {
      holdersOf: () => (holders.match(/\S+/g) ?? []).map((proxy) => ({ proxy, isReady: true })),
      selectedFor: () => selected,
    };
    const deps = {
      tunnels: new Map(),
      runner: { link: { view: () => view } },
      peers: { get: (proxy) => peers.get(proxy), names: () => [...peers.keys()] },
    };
    const sendOpenRequest = async (_pending, { proxy, isLastResort }) => {
      const { kind } = peers.get(proxy);
      assert.ok(!(kind === 'frozen' && isLastResort), 'a frozen peer got all of the time');
      return kind === 'healthy' || kind === 'next' || (kind === 'slow' && isLastResort) ? CONNECTED : undefined;
    };
    const request = { leaf: 'berlin', node: 'web', port: 80, hops: 0, user: 'ada', resume };
    const pending = { request, deadline: now() + timeoutMs, isOver: false };
    const { outcome } = await new RouteFinder('self', deps, { sendOpenRequest }).route(pending, timeoutMs);
    assert.equal(`${outcome} ${pending.route.proxy ?? ''}`.trim(), expected);
  });
}

const DEPARTED = { hello: { leaf: 'berlin', nodes: [{ name: 'web', ports: [80] }] } };

for (const [
  name,
  { ageMs = 60_000, leftMs, goneMs, node = 'web', absent, isKnown = true, answer, resume, isStarting },
  waits,
] of [
  ['an agent that has just left', { leftMs: 4_999 }, true],
  ['an agent that left a while ago', { leftMs: 5_000 }, false],
  ['a node that the agent did not offer', { leftMs: 0, node: 'db' }, false],
  ['an agent that has just left, if it is a resume', { leftMs: 0, resume: { agent: 'a1' } }, false],
  ['a node that was just withdrawn', { goneMs: 4_999 }, true],
  ['a node that was withdrawn a while ago', { goneMs: 5_000 }, false],
  ['a missing port of a node that has stayed', { goneMs: 0, node: 'db' }, false],
  ['an agent that has just left a peer', { answer: { isExpected: true } }, true],
  ['a share that has just started', { isKnown: false, isStarting: true }, true],
  ['a site that no peer expects', { answer: {} }, false],
  ['an agent that was connected before the start', { ageMs: 0, isKnown: false, absent: { hasLeft: false } }, true],
  ['an agent that left before the start', { ageMs: 0, absent: { hasLeft: true } }, false],
  ['an agent that has not come since the start', { ageMs: 10_000, absent: { hasLeft: false } }, false],
  ['a known site just after the start', { ageMs: 0 }, true],
  ['an unknown site just after the start', { ageMs: 0, isKnown: false }, false],
] as const) {
  test(`a dial ${waits ? 'waits' : 'does not wait'} for ${name}`, async (t) => {
    let [clockMs, searches] = [0, 0];
    t.mock.method(performance, 'now', () => clockMs);
    const unary = async () => {
      // The second search ends the dial's time.
      if ((searches += 1) === 2) clockMs += 60_000;
      return { isKnown, ...answer };
    };
    const peer = { isSilent: false, wasLostWithin: () => false, unary };
    const deps = {
      tunnels: new Map(),
      runner: { link: { view: () => undefined } },
      peers: { get: () => peer, names: () => ['p0'] },
      findOffline: async () => absent,
      isStarting: () => isStarting,
    };
    const finder = new RouteFinder('self', deps, {});
    clockMs = ageMs;
    if (goneMs !== undefined) {
      const [withdrawn, nodes] = [new WithdrawnNodes(), [{ name: 'db', ports: [5432] }]];
      withdrawn.note([...DEPARTED.hello.nodes, ...nodes], nodes);
      deps.tunnels.set('berlin', [{ hello: { nodes }, withdrawn }]);
      clockMs += goneMs;
    }
    if (leftMs !== undefined) {
      t.mock.timers.enable({ apis: ['setTimeout'] });
      finder.expectBack(DEPARTED);
      t.mock.timers.tick(leftMs);
      t.mock.timers.reset();
    }
    const alive = setInterval(() => undefined, 1_000);
    t.after(() => clearInterval(alive));
    await finder.route(
      { request: { leaf: 'berlin', node, port: 80, hops: 0, user: 'ada', userRequest: {}, resume } },
      600_000,
    );
    assert.equal(searches, waits ? 2 : 1);
  });
}
