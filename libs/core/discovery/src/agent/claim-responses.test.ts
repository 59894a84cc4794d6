import assert from 'node:assert/strict';
import { test } from 'node:test';
import { createAgentContext } from '../testing/agent-context.ts';
import { ClaimResponseHandler } from './claim-responses.ts';

test('a grant counts unless its root proxy is draining, or has been replaced by a newer registration', () => {
  // The tunnel starts at registration 5. A digit is the registration in a claim record.
  for (const [kind, known, script, expected] of [
    ['claiming', { fence: 5n, incarnation: 5n }, 'granted', 'claimed'],
    ['claiming', { fence: 6n }, 'granted prove', 'claiming'],
    ['claiming', { incarnation: 6n }, 'granted prove', 'claiming'],
    ['claiming', { fence: 6n }, 'granted 6 prove', 'claimed'],
    ['claiming', { fence: 6n }, '0 granted', 'claimed'],
    ['claiming', {}, '7 6 granted', 'claiming'],
    ['claiming', {}, 'prove', 'claiming'],
    ['claiming', {}, 'held prove', 'standby'],
    ['standby', { fence: 6n }, 'granted', 'claimed'],
    ['retiring', {}, 'granted held', 'retiring'],
  ]) {
    const agent = createAgentContext({ p: { kind, tunnel: 't', granted: false } });
    const [entry, tunnel] = [Object.assign(agent.pool.get('p'), known, { attempts: 3 }), agent.pool.tunnels.get('t')];
    const handler = new ClaimResponseHandler(agent, agent.planner);
    for (const step of script.split(' ')) {
      if (step === 'granted') handler.granted(tunnel, 0);
      else if (step === 'held') handler.held(tunnel, 'a2');
      else if (step === 'prove') handler.prove(entry, tunnel, 0);
      else handler.recorded(tunnel, 9n, BigInt(step), 0);
    }
    assert.deepEqual(
      [entry.phase.kind, entry.attempts, entry.directAttempt],
      [expected, expected === kind ? 3 : 0, undefined],
      script,
    );
    assert.deepEqual(agent.membership.records(0), /\d/.test(script) ? ['p'] : [], script);
  }
});

test('a grant ends the backoff of probes, and on a relayed tunnel schedules one direct attempt', (t) => {
  const agent = createAgentContext({ p: { kind: 'claiming', tunnel: 't' } });
  const answered = t.mock.method(agent.planner, 'answered');
  const [first, second] = [0, 1_000].map((now) => {
    new ClaimResponseHandler(agent, agent.planner).granted({ ...agent.pool.tunnels.get('t'), via: 'q' }, now);
    return agent.pool.get('p').directAttempt.at;
  });
  assert.deepEqual([second, answered.mock.callCount()], [first, 2]);
});
