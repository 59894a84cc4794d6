import assert from 'node:assert/strict';
import { test } from 'node:test';
import { GrantBench } from '@xylem/agent/testing/grants';
import { decodeState, encodeState } from './state.ts';
import type { HandoverState, ParkedConnection } from './state.ts';

const NODES = [{ name: 'web', ports: [{ port: 22, address: '10.0.0.1:22' }] }];
const COUNTERS = { leftMs: 9, sentBytes: 99, hasSentEnd: true, receivedBytes: 7, hasReceivedEnd: false, attempt: 3 };

function parked(id: string, unacked: string, unwritten: string, open?: ParkedConnection['open']): ParkedConnection {
  const resumable = { ...COUNTERS, id, owner: 'user/alice', isFlushed: false, unacked: [Buffer.from(unacked)] };
  return { resumable, unwritten: [Buffer.from(unwritten)], open };
}

function encode(...connections: readonly ParkedConnection[]): Buffer {
  const dials = { floorMs: 1, seen: [['\u0000\u00ff', 2, 'alice ']] } as const;
  const state: HandoverState = { agent: 'berlin/a1', parkedAtMs: 1, dials, closing: [4], connections };
  return Buffer.concat([...encodeState(state)]);
}

/** Opens a connection under `rules`, and returns an agent that has its grant from the encoded state, under `later`. */
async function restoreGrant(rules: (bench: GrantBench) => readonly object[], later: readonly object[]) {
  const [before, after] = [new GrantBench(NODES), new GrantBench(NODES)];
  await before.sign({ rules: rules(before) });
  const issued = await before.issue({ node: 'web', port: 22, requester: { proxy: 'p1', mfaAtMs: 5 } });
  assert.ok(issued.kind === 'granted');
  before.grants.hold('c', issued, { isSsh: () => true, cut: (detail) => assert.fail(detail) });
  const grant = before.grants.snapshot('c');
  const open = { socket: 1, isSsh: true, grant, identity: { fields: { port: 22 }, upBytes: 1, downBytes: 2 } };
  const [decoded] = decodeState(encode(parked('c', 'a', 'b', open))).connections;
  assert.deepEqual(decoded.open, open);
  await after.sign({ rules: later, cutOpenConnections: false });
  const cuts: string[] = [];
  after.grants.restore('c', decoded.open.grant, { isSsh: () => true, cut: (detail) => cuts.push(detail) });
  return cuts.join();
}

test('a grant keeps its privileges and their expiry, so temporary access that ended meanwhile is closed', async () => {
  const deploy = { nodes: ['web'], logins: ['deploy'] };
  const temporary = (bench: GrantBench): object => ({ nodes: ['web'], logins: ['root'], until: bench.after(60_000) });
  assert.equal(await restoreGrant(() => [deploy], []), '');
  assert.match(await restoreGrant((bench) => [temporary(bench)], []), /^temporary access to web.berlin:22 ended/);
  assert.match(await restoreGrant((bench) => [deploy, temporary(bench)], [deploy]), /as root ended/);
});

test('a state that is cut off loses only the connections with the most data', () => {
  const [large, small] = [parked('large', 'down down', 'up up'), parked('small', 'down', 'up')];
  const bytes = encode(large, small);
  assert.partialDeepStrictEqual(decodeState(bytes), { connections: [small, large], lost: 0, closing: [4] });
  assert.deepEqual(decodeState(bytes.subarray(0, -1)).connections, [small]);
  assert.equal(decodeState(bytes.subarray(0, -1)).lost, 1);
  for (const length of [0, 7, 20]) assert.throws(() => decodeState(bytes.subarray(0, length)), /did not finish/);
});

test('unknown fields are ignored, and a malformed state is refused without being quoted', () => {
  const change = (from: string, to: string): Buffer =>
    Buffer.from(
      encode(parked('c', 'a', 'b'))
        .toString('latin1')
        .replace(from, to),
      'latin1',
    );
  const future = { ...parked('c', 'a', 'b'), resumable: { ...parked('c', 'a', 'b').resumable, newField: 1 } };
  assert.deepEqual(decodeState(encode(future)).connections, [parked('c', 'a', 'b')]);
  assert.throws(() => decodeState(change('"sentBytes":99', '"sentBytes":-9')), /at "connections.0.sentBytes"$/);
  assert.throws(() => decodeState(change('{"agent"', '["agent"')), /malformed at ""$/);
});
