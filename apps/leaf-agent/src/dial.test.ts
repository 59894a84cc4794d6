import assert from 'node:assert/strict';
import { once } from 'node:events';
import { after, afterEach, before, beforeEach, describe, test } from 'node:test';
import type { Lane } from '@xylem/connection';
import { eventually } from '@xylem/testkit/eventually';
import { carry } from '@xylem/wire';
import { text } from 'node:stream/consumers';
import { startTestAgent, startTestNode } from './testing/agent.ts';
import type { TestAgent, TestNode } from './testing/agent.ts';
import { makeIdentity, promptly, startScriptedRoot, attachTestUser } from './testing/root.ts';
import type { Answer, PendingDial, ScriptedRoot, ScriptedTunnel, TestIdentity } from './testing/root.ts';

const { OutcomeCode, Reason } = carry;
const CONNECTED = OutcomeCode.OUTCOME_CODE_CONNECTED;
/** This test needs a drain deadline that outlasts a TLS handshake on a busy machine. */
const IN_FLIGHT = 'serves a dial that was in flight when shutdown began';

describe('serving dials', () => {
  let identity: TestIdentity;
  let root: ScriptedRoot;
  let node: TestNode;
  let agent: TestAgent;
  let tunnel: ScriptedTunnel;

  before(async () => {
    identity = await makeIdentity('berlin', 'a1');
  });
  after(() => identity.remove());
  beforeEach(async (t) => {
    root = await startScriptedRoot(identity.authority);
    node = await startTestNode();
    agent = await startTestAgent({
      identity,
      rootPort: root.port,
      changes: { maxConnectionsPerTunnel: 2, ...(t.name === IN_FLIGHT && { drain: { deadlineMs: 30_000 } }) },
      overrides: { resolve: (host) => resolve(host) },
      nodes: [
        { name: 'echo', ports: [{ port: 7, address: node.address }] },
        { name: 'closed', ports: [{ port: 1, address: '127.0.0.1:1' }] },
        { name: 'slow', ports: [{ port: 80, address: 'slow.example:80' }] },
        {
          name: 'named',
          ports: [
            { port: 80, address: 'rebind.example:80' },
            { port: 81, address: 'missing.example:81' },
          ],
        },
      ],
    });
    tunnel = await root.attached();
    tunnel.accept();
    tunnel.send({ $case: 'claimRecorded', value: { token: 12n, incarnation: 7n } });
    await promptly(agent.log.has({ event: 'claim.recorded' }), 'the claim');
  });
  afterEach(async () => {
    await agent.agent.stop();
    await root.close();
    await node.close();
  });

  let lookups: string[] = [];
  const resolve = async (host: string): Promise<readonly string[]> => {
    lookups.push(host);
    if (host === 'slow.example') return new Promise(() => {});
    if (host === 'rebind.example') return ['0.0.0.0'];
    throw Object.assign(new Error('not found'), { code: 'ENOTFOUND' });
  };

  const dial = (target: { node: string; port: number; leaf?: string }, changes: Partial<PendingDial> = {}) =>
    tunnel.dial({ target: { leaf: 'berlin', ...target }, timeoutMs: 1_000, token: 12n, ...changes });
  type Asked = Parameters<typeof dial>;

  const connect = async (...asked: Asked): Promise<Answer> => {
    const answer = await dial(...asked);
    assert.equal(answer.code, CONNECTED, answer.detail);
    return answer;
  };

  const failure = async (...asked: Asked): Promise<Answer> => {
    const answer = await dial(...asked);
    assert.notEqual(answer.code, CONNECTED);
    return answer;
  };

  test('connects once and reports success with the agent name', async () => {
    const { via } = await connect({ node: 'echo', port: 7 });
    assert.deepEqual(via, ['a1']);
    assert.equal(node.connections, 1);
  });

  test('resolves port 0 to the only port of a node', async () => {
    await connect({ node: 'echo', port: 0 });
    const several = await failure({ node: 'named', port: 0 });
    assert.equal(several.code, OutcomeCode.OUTCOME_CODE_INVALID);
    assert.match(several.detail, /specify a port for node .*, one of: 80, 81/);
  });

  for (const [what, target, code] of [
    ['a node that refuses', { node: 'closed', port: 1 }, OutcomeCode.OUTCOME_CODE_REFUSED],
    ['a node that it does not list', { node: 'secret', port: 22 }, OutcomeCode.OUTCOME_CODE_NO_SUCH_NODE],
    ['a port that it does not list', { node: 'echo', port: 8 }, OutcomeCode.OUTCOME_CODE_NO_SUCH_NODE],
    ['a name that leads to a forbidden address', { node: 'named', port: 80 }, OutcomeCode.OUTCOME_CODE_DENIED],
    ['a name that does not exist', { node: 'named', port: 81 }, OutcomeCode.OUTCOME_CODE_UNREACHABLE],
    ['another leaf cluster', { node: 'echo', port: 7, leaf: 'tokyo' }, OutcomeCode.OUTCOME_CODE_DENIED],
  ] as const) {
    test(`returns the specific outcome for ${what}`, async () => {
      lookups = [];
      const result = await failure(target);
      assert.equal(result.code, code);
      assert.notEqual(result.detail, '');
      assert.equal(/\d+\.\d+\.\d+\.\d+/.test(result.detail), false, 'no address of the leaf cluster leaves it');
      assert.equal(lookups.length <= 1, true);
      assert.equal(node.connections, 0);
    });
  }

  test('times out within the requested timeout', async () => {
    const { code } = await failure({ node: 'slow', port: 80 }, { timeoutMs: 100 });
    assert.equal(code, OutcomeCode.OUTCOME_CODE_TIMED_OUT);
  });

  test('ends a dial in progress as soon as its node leaves or moves, but not when another node does', async () => {
    const { nodes } = agent.config;
    const moved = { name: 'slow', ports: [{ port: 80, address: node.address }] };
    for (const [next, expected] of [
      [nodes.filter(({ name }) => name !== 'slow'), OutcomeCode.OUTCOME_CODE_NO_SUCH_NODE],
      [nodes.map((each) => (each.name === 'slow' ? moved : each)), OutcomeCode.OUTCOME_CODE_NO_SUCH_NODE],
      [nodes.filter(({ name }) => name !== 'echo'), OutcomeCode.OUTCOME_CODE_TIMED_OUT],
    ] as const) {
      agent.agent.reconfigure({ kind: 'loaded', exitOnStdinEnd: false, config: agent.config });
      lookups = [];
      const timeoutMs = expected === OutcomeCode.OUTCOME_CODE_TIMED_OUT ? 1_000 : 20_000;
      const answer = failure({ node: 'slow', port: 80 }, { timeoutMs });
      await eventually(() => lookups.includes('slow.example'));
      agent.agent.reconfigure({ kind: 'loaded', exitOnStdinEnd: false, config: { ...agent.config, nodes: next } });
      const { code, detail } = await promptly(answer, 'the answer');
      assert.equal(code, expected, detail);
    }
  });

  test('serves an unregistered root proxy until another with the same name registers', async () => {
    const unregistered = { incarnation: 0n, token: 0n };
    await connect({ node: 'echo', port: 7 }, unregistered);
    await connect({ node: 'echo', port: 7 }, { incarnation: 8n, token: 20n });
    const stale = await failure({ node: 'echo', port: 7 }, unregistered);
    assert.equal(stale.code, OutcomeCode.OUTCOME_CODE_TUNNEL_LOST);
    assert.match(stale.detail, /unregistered instance of root proxy p1 is stale; it was superseded by 8/);
  });

  test('rejects stale incarnations and tokens, and accepts newer ones', async () => {
    const stale = await failure({ node: 'echo', port: 7 }, { incarnation: 6n, token: 11n });
    assert.equal(stale.code, OutcomeCode.OUTCOME_CODE_TUNNEL_LOST);
    assert.match(stale.detail, /registration 6 of root proxy p1 is stale; it was superseded by 7/);
    const old = await failure({ node: 'echo', port: 7 }, { token: 11n });
    assert.match(old.detail, /fencing token 11 of root proxy p1 is stale; it was superseded by 12/);
    assert.equal(node.connections, 0);
    await connect({ node: 'echo', port: 7 }, { token: 0n });
    await connect({ node: 'echo', port: 7 }, { incarnation: 8n, token: 20n });
  });

  test('limits the number of connections per tunnel', async () => {
    await connect({ node: 'echo', port: 7 });
    await connect({ node: 'echo', port: 7 });
    const third = await failure({ node: 'echo', port: 7 });
    assert.equal(third.code, OutcomeCode.OUTCOME_CODE_OVERLOADED);
    assert.match(third.detail, /limit of 2 connections/);
  });

  test('cancels a dial and closes its node connection when the lane closes', async () => {
    const target = { leaf: 'berlin', node: 'slow', port: 80 };
    const lane = await tunnel.ask({ target, timeoutMs: 20_000, token: 12n, connection: 'given-up' });
    lane.close();
    const gone = agent.log.has({ event: 'connection.refused', connection: 'given-up', outcome: 'cancelled' });
    await promptly(gone, 'the end of the dial');
    await connect({ node: 'echo', port: 7 });
  });

  test('forwards both directions with half-close, and reuses the lane', async () => {
    const lanes = new Set<Lane>();
    for (const answer of ['answer', 'second']) {
      const { lane } = await connect({ node: 'echo', port: 7 });
      lanes.add(lane);
      const atNode = await node.accepted();
      const { user, carried } = attachTestUser(lane);
      user.end('question');
      atNode.resume();
      await promptly(once(atNode, 'end'), 'FIN at the node');
      atNode.end(answer);
      assert.equal(await promptly(text(user), 'the answer'), answer);
      const end = await promptly(carried.closed, 'the end');
      assert.deepEqual([end.kind, end.upBytes, end.downBytes], ['clean', 8, 6]);
    }
    assert.equal(lanes.size, 1);
  });

  test(IN_FLIGHT, async () => {
    const stopped = agent.agent.stop();
    const { lane } = await connect({ node: 'echo', port: 7 });
    lane.reset('cancelled', '');
    await promptly(stopped, 'the agent to stop');
  });

  test('resets open connections at the drain deadline', async () => {
    const { lane } = await connect({ node: 'echo', port: 7 });
    const atNode = await node.accepted();
    const { carried } = attachTestUser(lane);
    const reset = once(atNode, 'error');
    await agent.agent.stop();
    assert.equal((await promptly(carried.closed, 'the end')).reason, 'shutdown');
    assert.equal((await promptly(reset, 'the reset'))[0].code, 'ECONNRESET');
  });

  test('logs the reason in a GOODBYE', async () => {
    tunnel.send({ $case: 'goodbye', value: { reason: Reason.REASON_SHUTDOWN, detail: 'it stops' } });
    await promptly(
      agent.log.has({ event: 'tunnel.closed', graceful: true, reason: 'draining: it stops' }),
      'the goodbye',
    );
  });
});
