import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { TestContext } from 'node:test';
import type { StartFeature } from '@xylem/agent/feature';
import { buildSessionProof } from '@xylem/agent/testing/registry';
import { carry } from '@xylem/wire';
import { startTestAgent, startTestNode } from './testing/agent.ts';
import { makeIdentity, startScriptedRoot } from './testing/root.ts';

const { OUTCOME_CODE_CONNECTED: CONNECTED, OUTCOME_CODE_DENIED: DENIED } = carry.OutcomeCode;

/** Starts an agent with only these features, whose node `web` the policy opens to everyone. */
async function setUp(t: TestContext, features: readonly StartFeature[]) {
  const identity = await makeIdentity('berlin', 'a1');
  const [root, node] = await Promise.all([startScriptedRoot(identity.authority), startTestNode()]);
  const nodes = [{ name: 'web', ports: [{ port: 22, address: node.address }] }];
  const { agent, log } = await startTestAgent({ identity, rootPort: root.port, nodes, overrides: { features } });
  t.after(async () => {
    await agent.stop();
    await Promise.all([root.close(), node.close()]);
    identity.remove();
  });
  const tunnel = await root.attached();
  tunnel.accept();
  tunnel.send({ $case: 'claimRecorded', value: { token: 12n, incarnation: 7n } });
  await log.has({ event: 'claim.recorded' });
  const target = { leaf: 'berlin', node: 'web', port: 22 };
  const dial = (user: string, wantsHostKey: boolean) =>
    tunnel.dial(
      { target, token: 12n },
      { ...buildSessionProof(root.registry.session(), { user, ...target }), wantsHostKey },
    );
  return { agent, node, dial };
}

test('a dial whose protocol no feature serves is refused, and not forwarded as plain TCP', async (t) => {
  const { node, dial } = await setUp(t, []);
  const { code, detail } = await dial('alice', true);
  assert.deepEqual([code, detail], [DENIED, 'this build of the agent does not serve ssh connections']);
  assert.equal(node.connections, 0);
  assert.equal((await dial('alice', false)).code, CONNECTED);
});

test('a protocol receives only the granted dials of its own targets', async (t) => {
  const open = t.mock.fn(() => Promise.resolve({ kind: 'failed', outcome: 'denied', detail: 'by the protocol' }));
  const { dial } = await setUp(t, [() => ({ protocol: { name: 'ssh', takesEarlyData: false, open } })]);
  assert.match((await dial('bob', true)).detail, /signature does not match/);
  assert.equal((await dial('alice', false)).code, CONNECTED);
  assert.equal(open.mock.callCount(), 0);
  assert.equal((await dial('alice', true)).detail, 'by the protocol');
});

test('a feature is started, stopped, drained and closed in that order', async (t) => {
  const calls: string[] = [];
  const names = ['start', 'reload', 'stop', 'drain', 'finished', 'close'];
  const methods = Object.fromEntries(names.map((name) => [name, () => void calls.push(name)]));
  const { agent } = await setUp(t, [() => methods]);
  await agent.stop();
  assert.deepEqual(calls, names);
});
