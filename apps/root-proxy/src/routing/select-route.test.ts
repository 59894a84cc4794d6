import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { ClaimingProxy } from '@xylem/discovery';
import type { Tunnel } from '../tunnels/tunnel.ts';
import { selectRoute } from './select-route.ts';
import type { RouteCandidates, RouteAttempts } from './select-route.ts';

const NODES = [
  { name: 'web', ports: [80] },
  { name: 'db', ports: [5432, 5433] },
];
const WEB = { leaf: 'berlin', node: 'web', port: 80, hops: 0 };

/** Creates a fake tunnel with the fields that routing uses. */
function tunnel(agent: string, changes: Partial<Tunnel> = {}, nodes = NODES): Tunnel {
  return {
    hello: { agent, nodes },
    hasClaim: true,
    isDraining: false,
    isUnresponsive: false,
    uses: 0,
    ...changes,
  } as unknown as Tunnel;
}

function holder(proxy: string, isReady = true): ClaimingProxy {
  return { proxy, isReady };
}

/** Returns the selected agent or peer, or the reason why there is no route. */
function route(
  {
    tunnels = [],
    others = [],
    isKnown = true,
    isIsolated = false,
    findRefusal,
  }: Partial<RouteCandidates> & { readonly others?: readonly ClaimingProxy[] },
  changes: Partial<Parameters<typeof selectRoute>[0]> = {},
  tried: RouteAttempts = { peers: new Set(), unlisted: undefined },
): string {
  const found = selectRoute(
    { ...WEB, ...changes },
    { tunnels, holders: () => others, isKnown, isIsolated, findRefusal },
    tried,
  );
  if (found.kind === 'none') return found.outcome;
  return found.kind === 'tunnel' ? `${found.tunnel.hello.agent}:${found.port}` : found.proxy;
}

test('an isolated root proxy uses its own tunnel only if no peer can take the dial', () => {
  const isolated = { tunnels: [tunnel('a1')], isIsolated: true };
  assert.equal(route({ ...isolated, others: [holder('p2')] }), 'p2');
  assert.equal(route({ ...isolated, others: [holder('p2')] }, { hops: 1 }), 'a1:80');
  assert.equal(route({ ...isolated, others: [holder('p2', false)] }), 'a1:80');
  assert.equal(route(isolated), 'a1:80');
});

test('prefers the agent with the claim, then the one with the fewest connections', () => {
  const [holds, standsBy] = [tunnel('a1', { uses: 7 }), tunnel('a2', { hasClaim: false })];
  assert.equal(route({ tunnels: [standsBy, holds], others: [holder('p2')] }), 'a1:80');
  assert.equal(route({ tunnels: [holds, tunnel('a3', { uses: 6 })] }), 'a3:80');
  assert.equal(route({ tunnels: [tunnel('a1', { uses: 10_000 })], others: [holder('p2')] }), 'overloaded');
});

test('agents of one leaf cluster may offer different nodes', () => {
  const mail = tunnel('a2', { hasClaim: false }, [{ name: 'mail', ports: [25] }]);
  assert.equal(route({ tunnels: [tunnel('a1'), mail] }, { node: 'mail', port: 25 }), 'a2:25');
});

test('A57: an agent that offers a node named after another connected agent receives none of its dials', () => {
  const thief = tunnel('a1', {}, [{ name: 'web', ports: [80, 443] }]);
  const own = [{ name: 'web', ports: [80] }];
  const web = tunnel('web', { hasClaim: false, uses: 9 }, own);
  assert.equal(route({ tunnels: [thief, web] }), 'web:80');
  assert.equal(route({ tunnels: [thief, web] }, { port: 443 }), 'no-such-node');
  assert.equal(route({ tunnels: [thief, tunnel('web', { isUnresponsive: true }, own)] }), 'web:80');
  assert.equal(route({ tunnels: [thief, tunnel('web', {}, [])] }), 'a1:80', 'it offers no such node');
});

test('an agent that must not serve the dial is passed over, and named only if nothing else offers the target', () => {
  const findRefusal = ({ hello }) => (hello.agent === 'a2' ? undefined : { reason: 'agent-too-old', detail: '' });
  const [old, lastResort] = [tunnel('a1'), tunnel('a2', { hasClaim: false, isDraining: true })];
  const refused = { kind: 'none', outcome: 'denied', detail: '' };
  for (const [what, around, expected, changes, tried] of [
    ['alone', { tunnels: [old] }, 'denied'],
    ['beside any other agent', { tunnels: [old, lastResort] }, 'a2:80'],
    ['beside an agent without the node', { tunnels: [old, tunnel('a2', {}, [])] }, 'denied'],
    ['beside a peer', { tunnels: [old], others: [holder('p2', false)] }, 'p2'],
    ['without the port', { tunnels: [old] }, 'no-such-node', { port: 81 }],
    ['in a resume', { tunnels: [old, lastResort] }, 'denied', { resume: { agent: 'a1' } }],
    ['if the node is named after it', { tunnels: [tunnel('web'), tunnel('a2')] }, 'denied'],
    ['at a peer', { tunnels: [tunnel('a2', {}, [])] }, 'denied', {}, { peers: new Set(), refused }],
  ])
    assert.equal(route({ ...around, findRefusal }, changes, tried), expected, what);
});

test('uses a draining tunnel or peer only if no other route exists', () => {
  const draining = tunnel('a1', { isDraining: true });
  assert.equal(route({ tunnels: [draining, tunnel('a2', { uses: 9 })] }), 'a2:80');
  assert.equal(route({ tunnels: [draining], others: [holder('p2')] }), 'p2');
  assert.equal(route({ tunnels: [draining], others: [holder('p2', false)] }), 'a1:80');
  assert.equal(route({ others: [holder('p2', false)] }), 'p2');
});

test('ranks an agent that ignored a dial last', () => {
  const mute = tunnel('a1', { isUnresponsive: true });
  assert.equal(route({ tunnels: [mute, tunnel('a2', { hasClaim: false })] }), 'a2:80');
  assert.equal(route({ tunnels: [mute] }), 'a1:80');
});

test("port 0 selects a node's only port, and is an error if the node has several", () => {
  const around = { tunnels: [tunnel('a1')] };
  assert.equal(route(around, { port: 0 }), 'a1:80');
  assert.equal(route(around, { node: 'db', port: 0 }), 'invalid');
  assert.equal(route(around, { port: 81 }), 'no-such-node');
  assert.equal(route(around, { node: 'mail' }), 'no-such-node');
});

test('never forwards a dial that came from a peer, and never tries the same peer twice', () => {
  const around = { others: [holder('p2')] };
  assert.equal(route(around), 'p2');
  assert.equal(route(around, { hops: 1 }), 'leaf-offline');
  assert.equal(route(around, {}, { peers: new Set(['p2']), unlisted: undefined }), 'leaf-offline');
  assert.equal(route({ isKnown: false }), 'no-such-leaf');
});

test('stops searching for a node after three peers report that it does not exist', () => {
  const others = ['p2', 'p3', 'p4', 'p5'].map((proxy) => holder(proxy));
  const unlisted = { kind: 'none', outcome: 'no-such-node', detail: 'only web' } as const;
  assert.equal(route({ others }, {}, { peers: new Set(['p2', 'p3']), unlisted }).startsWith('p'), true);
  assert.equal(route({ others }, {}, { peers: new Set(['p2', 'p3', 'p4']), unlisted }), 'no-such-node');
});

test('resumes a connection only at the agent that holds it', () => {
  const resume = { connection: Buffer.alloc(0), agent: 'a2', attempt: 1, receivedBytes: 0n };
  assert.equal(route({ tunnels: [tunnel('a1'), tunnel('a2', { uses: 9 })] }, { resume }), 'a2:80');
  assert.equal(route({ tunnels: [tunnel('a1')] }, { resume }), 'leaf-offline');
});

test('prefers the shortest path, and balances among paths of nearly the same length', () => {
  const far = tunnel('far', { roundTripMs: 80 });
  const near = tunnel('near', { roundTripMs: 10, uses: 9 });
  assert.equal(route({ tunnels: [far, near] }), 'near:80');
  assert.equal(route({ tunnels: [far, near, tunnel('idle', { roundTripMs: 13 })] }), 'idle:80');
  assert.equal(route({ tunnels: [far, tunnel('full', { roundTripMs: 10, uses: 10_000 })] }), 'far:80');
  const others = [90, 20, 50].map((pathMs) => ({ ...holder(`p${pathMs}`), pathMs }));
  assert.equal(route({ others }), 'p20');
  assert.equal(route({ others }, {}, { peers: new Set(['p20']), unlisted: undefined }), 'p50');
});
