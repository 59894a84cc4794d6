import assert from 'node:assert/strict';
import { test } from 'node:test';
import { carry } from '@xylem/wire';
import type { tunnel as wire } from '@xylem/wire';
import { checkAgentHello } from './hello.ts';

const IDENTITY = { kind: 'agent', leaf: 'berlin', agent: 'a1' } as const;
const { Reason } = carry;

function hello(changes: Partial<wire.AgentHello> = {}): wire.AgentHello {
  return {
    minVersion: 1,
    maxVersion: 2,
    leaf: 'berlin',
    agent: 'a1',
    instanceNonce: 'nonce-1',
    tunnelId: 't1',
    replacesTunnelId: '',
    wantedProxy: 'p1',
    nodes: [{ name: 'web', ports: [80, 443], machine: '' }],
    software: 'test',
    traceparent: '',
    clockMs: 0n,
    ...changes,
  };
}

test('accepts a hello that matches the certificate', () => {
  const check = checkAgentHello(hello({ replacesTunnelId: 't0' }), IDENTITY, 'p1');
  assert.ok(check.ok);
  assert.deepEqual(check.hello.nodes, [{ name: 'web', ports: [80, 443], machine: '' }]);
  assert.equal(check.hello.tunnel, 'berlin/a1/nonce-1/t1');
  assert.equal(check.hello.replaces, 'berlin/a1/nonce-1/t0');
});

test('qualifies tunnel IDs so that they are unique across agents', () => {
  const other = checkAgentHello(hello({ agent: 'a2' }), { ...IDENTITY, agent: 'a2' }, 'p1');
  const own = checkAgentHello(hello(), IDENTITY, 'p1');
  assert.ok(other.ok && own.ok && other.hello.tunnel !== own.hello.tunnel);
});

test('chooses the highest protocol version that both sides support', () => {
  const check = checkAgentHello(hello({ minVersion: 1, maxVersion: 9 }), IDENTITY, 'p1');
  assert.ok(check.ok && check.hello.version === 2);
});

const refused: readonly (readonly [string, Partial<wire.AgentHello>, carry.Reason, RegExp])[] = [
  ['only later versions', { minVersion: 3, maxVersion: 4 }, Reason.REASON_VERSION, /agent supports 3 to 4/],
  ['an old protocol', { maxVersion: 1 }, Reason.REASON_VERSION, /no common protocol version/],
  ['no version', { minVersion: 0, maxVersion: 0 }, Reason.REASON_VERSION, /agent supports 0 to 0/],
  ['another leaf', { leaf: 'tokyo' }, Reason.REASON_DENIED, /agent berlin\/a1.*"tokyo"/],
  ['another agent', { agent: 'a2' }, Reason.REASON_DENIED, /"a2"/],
  ['control characters for a leaf', { leaf: 'x\n{"level":1}' }, Reason.REASON_DENIED, /\\n/],
  ['an empty nonce', { instanceNonce: '' }, Reason.REASON_PROTOCOL_ERROR, /instance_nonce/],
  ['a tunnel id with a slash', { tunnelId: 'a/b' }, Reason.REASON_PROTOCOL_ERROR, /tunnel_id/],
  ['a tunnel that replaces itself', { replacesTunnelId: 't1' }, Reason.REASON_PROTOCOL_ERROR, /itself/],
  [
    'another proxy wanted',
    { wantedProxy: 'p2' },
    Reason.REASON_PROTOCOL_ERROR,
    /"p2" was requested, but this is root proxy p1/,
  ],
  [
    'a node that is no label',
    { nodes: [{ name: 'Web', ports: [80], machine: '' }] },
    Reason.REASON_PROTOCOL_ERROR,
    /"Web"/,
  ],
  [
    'a node twice',
    {
      nodes: [
        { name: 'web', ports: [80], machine: '' },
        { name: 'web', ports: [81], machine: '' },
      ],
    },
    Reason.REASON_PROTOCOL_ERROR,
    /twice/,
  ],
  ['port 0', { nodes: [{ name: 'web', ports: [0], machine: '' }] }, Reason.REASON_PROTOCOL_ERROR, /port 0/],
  ['port 65536', { nodes: [{ name: 'web', ports: [65_536], machine: '' }] }, Reason.REASON_PROTOCOL_ERROR, /65536/],
  [
    'a node without ports',
    { nodes: [{ name: 'web', ports: [], machine: '' }] },
    Reason.REASON_PROTOCOL_ERROR,
    /0 ports/,
  ],
  [
    'too many nodes',
    { nodes: Array.from({ length: 4_097 }, (_, index) => ({ name: `n${index}`, ports: [1], machine: '' })) },
    Reason.REASON_PROTOCOL_ERROR,
    /4097/,
  ],
];

for (const [what, changes, reason, detail] of refused) {
  test(`A2: rejects a hello with ${what}`, () => {
    const check = checkAgentHello(hello(changes), IDENTITY, 'p1');
    assert.ok(!check.ok);
    assert.equal(check.refusal.reason, reason);
    assert.match(check.refusal.detail, detail);
    assert.doesNotMatch(check.refusal.detail, /\n/);
  });
}

test('keeps a host name in any script, and replaces what a terminal would interpret', () => {
  const readName = (name: string): string | undefined => {
    const check = checkAgentHello(hello({ host: { name, os: '', addresses: [] } }), IDENTITY, 'p1');
    return check.ok ? check.hello.host?.name : undefined;
  };
  for (const name of ['Kasse-München-2', 'Dana’s MacBook Pro', 'Касса-1']) assert.equal(readName(name), name);
  assert.equal(readName('a\u001b[2J\u009b\u202e\u2028\nb'), 'a?[2J????b');
  assert.equal(readName(`${'a'.repeat(127)}😀`), `${'a'.repeat(127)}?`);
});
