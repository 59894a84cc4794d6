import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { access } from '@xylem/wire/access';
import type { tunnel } from '@xylem/wire';
import { buildMatrix } from './matrix.ts';
import { formatApproximateDuration } from './format.ts';
import { renderMatrix } from './render.ts';

const NOTHING = access.TunnelStatus.fromPartial({});

function proxy(
  id: string,
  tunnels: readonly Partial<access.TunnelStatus>[],
  more: { answered?: boolean; detail?: string; state?: 1 | 2 } = {},
): access.ProxyStatus {
  const { answered = true, detail = '', state = 1 } = more;
  const info = { id, incarnation: 7n, state };
  const status = access.ProxyStatus.fromPartial({ proxy: info, answered, detail, registryConnected: true });
  return { ...status, tunnels: tunnels.map((entry) => ({ ...NOTHING, ...entry })) };
}

function statusOf(...proxies: access.ProxyStatus[]): access.GetStatusResponse {
  const revision = 9n;
  return { ...access.GetStatusResponse.fromPartial({ answeredBy: 'p1', registryConnected: true, revision }), proxies };
}

function pool(id: string, state: string, why: string): tunnel.PoolReport {
  return { dialsTotal: 5n, entries: [{ proxy: id, state, why, via: '' }] };
}

describe('matrix', () => {
  it('misses only the root proxies that an agent with a tunnel limit is dialling', () => {
    const placed = { leaf: 'berlin', agent: 'a1', state: 'claimed', tunnelLimit: 2, pool: pool('p2', 'backoff', '') };
    const [berlin] = buildMatrix(statusOf(proxy('p1', [placed]), proxy('p2', []), proxy('p3', []))).leaves;
    assert.deepEqual(berlin?.unclaimed, ['p2']);
    assert.equal(berlin.agents[0]?.cells[2]?.state, 'unused');
  });

  it('counts the tunnels of a spare, but not what the spare reports about a root proxy without one', () => {
    const spare = { leaf: 'berlin', agent: 'a2', state: 'standby', pool: pool('p2', 'standby', '') };
    assert.equal(buildMatrix(statusOf(proxy('p1', [spare]), proxy('p2', [spare]))).complete, true);
    assert.deepEqual(buildMatrix(statusOf(proxy('p1', [spare]), proxy('p2', []))).leaves[0]?.unclaimed, ['p2']);
  });

  it('joins tunnels of all proxies with the pools of the agents', () => {
    const matrix = buildMatrix(
      statusOf(
        proxy('p10', [{ leaf: 'tokyo', agent: 'a1', state: 'claimed' }]),
        proxy('p2', [
          {
            leaf: 'berlin',
            agent: 'a1',
            state: 'claimed',
            via: 'p10',
            openConnections: 2,
            pool: pool('p10', 'backoff', 'refused, next dial in 2 s'),
          },
          { leaf: 'berlin', agent: 'a2', state: 'standby' },
          { leaf: 'tokyo', agent: 'a1', state: 'provisional' },
        ]),
      ),
    );
    assert.deepEqual(
      matrix.proxies.map((column) => column.proxy),
      ['p2', 'p10'],
    );
    assert.deepEqual(
      matrix.leaves.map(({ leaf, unclaimed }) => [leaf, unclaimed]),
      [
        ['berlin', ['p10']],
        ['tokyo', []],
      ],
    );
    assert.equal(matrix.complete, false);
    assert.deepEqual(renderMatrix(matrix, { color: false }), [
      '        p2                 p10',
      'berlin',
      '  a1    active via p10 +2  backoff',
      '  a2    spare              -',
      'tokyo',
      '  a1    provisional        active',
      '',
      'berlin is not connected to p10: a1 reports "refused, next dial in 2 s"; a2 has not discovered it',
    ]);
  });

  it('reports offline agents, agents that never connected, and conflicting nodes', () => {
    const away = { nodes: [], absentMs: 10_800_000n, lastProxy: 'p2', detail: 'the connection broke' };
    const nodes = (...ports: number[]) => [{ name: 'web', ports, machine: '' }];
    const present = proxy('p1', [
      { leaf: 'berlin', agent: 'a1', state: 'claimed', nodes: nodes(80) },
      { leaf: 'berlin', agent: 'a2', state: 'standby', nodes: nodes(443, 80) },
    ]);
    const absent = [
      { ...away, leaf: 'tokyo', agent: 'a1' },
      { ...away, leaf: 'berlin', agent: 'a3', detail: '' },
      { ...away, leaf: 'oslo', agent: 'a1', lastProxy: '' },
    ];
    const matrix = buildMatrix({ ...statusOf(present), absent });
    assert.deepEqual(renderMatrix(matrix, { color: false }).slice(-4), [
      'berlin/a3: OFFLINE for 3 h, last seen at p2',
      'oslo: NEVER CONNECTED: agent a1 joined 3 h ago; it is not running or cannot reach the root cluster',
      'tokyo: OFFLINE for 3 h, last seen at p2: the connection broke',
      'web.berlin: a1 lists 80, a2 lists 80 443',
    ]);
  });

  it('distinguishes two machines that share a node name from one machine with two agents', () => {
    const own = (agent: string, machine: string): Partial<access.TunnelStatus> => {
      return { leaf: 'berlin', agent, state: 'claimed', nodes: [{ name: 'web', ports: [22], machine }] };
    };
    const conflictsOf = (...tunnels: Partial<access.TunnelStatus>[]) =>
      buildMatrix(statusOf(proxy('p1', tunnels))).conflicts.map(({ text }) => text);
    assert.deepEqual(conflictsOf(own('a1', 'x'), own('a2', 'x'), own('a3', '')), []);
    assert.deepEqual(conflictsOf(own('a1', 'x'), own('a2', 'y'), own('a3', '')), [
      'a1 and a2 point this node at localhost on different machines',
    ]);
  });

  it('is complete when every live proxy is held by every leaf cluster', () => {
    const matrix = buildMatrix(
      statusOf(
        proxy('p1', [
          { leaf: 'berlin', agent: 'a1', state: 'claimed' },
          { leaf: 'berlin', agent: 'a1', state: 'standby' },
        ]),
        proxy('p2', [], { state: 2 }),
      ),
    );
    assert.equal(matrix.complete, true);
    assert.match(
      renderMatrix(matrix, { color: false }).join('\n'),
      /p2 \(draining\)[^]*every site is connected to every live root proxy$/,
    );
  });

  it('reports unresponsive root proxies and explains an empty site list', () => {
    const matrix = buildMatrix(statusOf(proxy('p1', []), proxy('p2', [], { answered: false, detail: 'deadline' })));
    assert.equal(matrix.complete, false);
    const text = renderMatrix(matrix, { color: false }).join('\n');
    assert.match(
      text,
      /p2: deadline\nno sites available: no agent has joined, or the policy does not grant you access to any node$/,
    );
  });

  it('escapes control characters in names and reasons', () => {
    const evil = '\u001b]52;c;AA\u0007\u202e\n';
    const matrix = buildMatrix(
      statusOf(
        proxy(evil, [{ leaf: evil, agent: evil, state: 'claimed', via: evil }]),
        proxy('p2', [], { answered: false, detail: evil }),
      ),
    );
    assert.match(renderMatrix(matrix, { color: false }).join(''), /^[\x20-\x7e]*$/);
  });

  it('ignores states of a later version', () => {
    const [row] = buildMatrix(statusOf(proxy('p1', [{ leaf: 'l', agent: 'a', state: 'constructor' }]))).leaves;
    assert.equal(row?.agents[0]?.cells[0]?.state, 'unknown');
  });
});

describe('duration', () => {
  it('is formatted compactly at every magnitude', () => {
    assert.deepEqual([0.4, 12, 3_400, 42_000, 300_000, 4e7, 9e8].map(formatApproximateDuration), [
      '0 ms',
      '12 ms',
      '3.4 s',
      '42 s',
      '5 min',
      '11 h',
      '10 d',
    ]);
  });
});
