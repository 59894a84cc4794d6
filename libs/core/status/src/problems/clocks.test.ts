import assert from 'node:assert/strict';
import { test } from 'node:test';
import { access } from '@xylem/wire/access';
import { checkClocks } from './clocks.ts';

const NOW_MS = 1_800_000_000_000n;

/** Offsets are seconds ahead of root proxy p1. With `peer`, the agent is connected to a second root proxy. */
function report({ client = 0, registry = 0, agent = 0, peer = NaN, measuredAgo = 1 }): string {
  const ms = (seconds: number): bigint => BigInt(seconds * 1_000);
  const proxyAt = (id: string, offset: number, hasAgent: boolean) => ({
    proxy: { id },
    answered: true,
    clockMs: NOW_MS + ms(offset),
    tunnels: hasAgent
      ? [{ leaf: 'berlin', agent: 'a1', clockAheadMs: ms(agent - offset), clockAgeMs: ms(measuredAgo) }]
      : [],
  });
  const status = access.GetStatusResponse.fromPartial({
    answeredBy: 'p1',
    clockMs: NOW_MS,
    control: { registry: 'r1', clockAheadMs: ms(registry) },
    proxies: Number.isNaN(peer) ? [proxyAt('p1', 0, true)] : [proxyAt('p1', 0, false), proxyAt('p2', peer, true)],
  });
  return checkClocks(status, client * 1_000)
    .map(({ state, text }) => `${state} ${text}`)
    .join('\n');
}

test('clocks agree only if every pair is within 10 s', () => {
  assert.equal(report({ client: 4, agent: -4 }), 'ok 4 agree within 10 s');
  assert.match(report({ client: 8, agent: -8 }), /^warn this machine is 16 s ahead of agent berlin\/a1;/);
});

test('two clocks that are each within a minute of the root proxy can still be too far apart', () => {
  assert.match(
    report({ client: 40, agent: -40 }),
    /^fail this machine is .* ahead of agent berlin\/a1 \(limit: 60 s\)/,
  );
  assert.match(report({ registry: 40, agent: -40 }), /^fail registry r1 is .* ahead of agent berlin\/a1 .* policy/);
});

test('a check fails at the limit that the services enforce, which depends on the direction', () => {
  const states = (offsets: Parameters<typeof report>[0]): string => report(offsets).slice(0, 4);
  assert.deepEqual(
    [59, 61, -89, -91].map((client) => states({ client })),
    ['warn', 'fail', 'warn', 'fail'],
  );
  assert.deepEqual(
    [59, 61, -600, -700].map((registry) => states({ registry })),
    ['warn', 'fail', 'warn', 'fail'],
  );
  assert.match(
    report({ client: 70, agent: 70, registry: 70 }),
    /^fail registry r1 is .* ahead of root proxy p1 [^\n]*$/,
  );
});

test("an agent at another root proxy is compared through that root proxy's clock", () => {
  assert.match(report({ peer: -70, agent: -70 }), /^fail this machine is .* ahead of agent berlin\/a1/);
  assert.match(report({ peer: 70 }), /^fail root proxy p2 is .* ahead of agent berlin\/a1 [^\n]*$/);
});

test('an old measurement is not counted as agreement', () => {
  assert.match(
    report({ measuredAgo: 7_200 }),
    /^ok 3 agree within 10 s; not checked: agent berlin\/a1 \(measured 2 h ago/,
  );
});

test('the root proxy that answers is blamed if most other clocks agree', () => {
  assert.match(report({ client: -30, registry: -30, agent: -30 }), /^warn root proxy p1 is 30 s ahead of [^\n]*$/);
});
