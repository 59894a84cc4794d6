import assert from 'node:assert/strict';
import { test } from 'node:test';
import * as fc from 'fast-check';
import { MAX_ANSWER_BYTES } from '@xylem/wire';
import { access } from '@xylem/wire/access';
import { truncateAgents, truncateStatuses } from './response-size.ts';

function tunnelOf(agent: number, nodes: number, entries: number): access.TunnelStatus {
  return {
    leaf: `leaf-${agent}`,
    agent: `agent-${agent}`,
    state: 'claimed',
    token: 1n << 50n,
    via: '',
    ageMs: 1_000n,
    openConnections: 0,
    nodes: Array.from({ length: nodes }, (_, n) => ({ name: `node-${n}`, ports: [22, 80], machine: '' })),
    pool: {
      entries: Array.from({ length: entries }, (_, n) => ({
        proxy: `p${n}`,
        state: 'backoff',
        why: 'w'.repeat(128),
        via: '',
      })),
      dialsTotal: 0n,
    },
    clockAheadMs: -1n,
    notAfterMs: 1n << 41n,
  };
}

function statusOf(id: string, tunnels: number, nodes: number, entries: number): access.ProxyStatus {
  return {
    proxy: { id, incarnation: 1n, state: 1 },
    answered: true,
    problems: [],
    detail: '',
    tunnels: Array.from({ length: tunnels }, (_, agent) => tunnelOf(agent, nodes, entries)),
    openConnections: 0,
    registryConnected: true,
    clockMs: 1n << 41n,
    notAfterMs: 1n << 41n,
  };
}

function sizeOf(proxies: access.ProxyStatus[], absent: access.KnownAgent[] = []): number {
  const revision = 1n;
  const answer = access.GetStatusResponse.fromPartial({ answeredBy: 'p1', revision, registryConnected: true });
  return access.GetStatusResponse.encode({ ...answer, proxies, absent }).finish().length;
}

test('a response that fits is not changed', () => {
  const statuses = [statusOf('p1', 3, 2, 4), statusOf('p2', 3, 2, 4)];
  assert.deepEqual(truncateStatuses(statuses), statuses);
});

test('truncates thousands of long agent reports without dropping data of a smaller root proxy', () => {
  const small = statusOf('p2', 3, 2, 4);
  const fitted = truncateStatuses([statusOf('p1', 200, 50, 1_000), small]);
  const away = { agent: 'a1', nodes: [], lastProxy: 'p1', detail: 'the connection broke' };
  const agents = Array.from({ length: 20_000 }, (_, n) => ({
    ...away,
    leaf: `leaf-${n}`,
    absentMs: BigInt(20_000 - n),
  }));
  const { absent, omission } = truncateAgents(agents);
  assert.match(omission, /are not listed/);
  assert.equal(truncateAgents(absent).omission, undefined);
  assert.equal(absent[0]?.leaf, 'leaf-19999', 'those that left last');
  assert.ok(sizeOf(fitted, absent) <= MAX_ANSWER_BYTES);
  assert.deepEqual(fitted[1], small);
  assert.equal(fitted[0]?.tunnels.length, 200, 'tunnels and nodes are more to the point than pools');
  assert.equal(fitted[0]?.tunnels[0]?.nodes.length, 50);
  assert.match(fitted[0]?.detail ?? '', /the agents' connection details are not shown/);
});

test('the response always fits, however large the input is', async () => {
  const status = fc.record({
    tunnels: fc.nat(60),
    nodes: fc.nat(20),
    entries: fc.nat(20),
  });
  await fc.assert(
    fc.property(fc.array(status, { maxLength: 5 }), fc.integer({ min: 5_000, max: 60_000 }), (all, budget) => {
      const statuses = all.map(({ tunnels, nodes, entries }, n) => statusOf(`p${n}`, tunnels, nodes, entries));
      assert.ok(sizeOf(truncateStatuses(statuses, budget)) <= budget + 200 * (statuses.length + 1));
    }),
    { numRuns: 50 },
  );
});
