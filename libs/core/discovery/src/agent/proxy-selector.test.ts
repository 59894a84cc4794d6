import assert from 'node:assert/strict';
import { test } from 'node:test';
import { rankProxies } from '../shared/placement.ts';
import { createAgentContext } from '../testing/agent-context.ts';
import { ProxySelector } from './proxy-selector.ts';

const MEMBERS = ['a', 'b', 'c'].map((id) => ({ id, incarnation: 1n, state: 'ready', zone: 0 }));
const [FIRST, SECOND, THIRD] = rankProxies('berlin', MEMBERS, 3);

/** Returns an agent that is limited to one tunnel. `update` returns the root proxies that stay in its pool. */
function createAgent(kinds: Record<string, string>, config = {}) {
  const phases = Object.entries(kinds).map(([id, kind]) => [
    id,
    { kind, ...(/claim|standby|retiring/.test(kind) && { tunnel: id }) },
  ]);
  const agent = createAgentContext(Object.fromEntries(phases), config);
  const gossip = (revision: bigint, proxies: typeof MEMBERS, tunnels = 1) =>
    agent.membership.receive({ revision, proxies, placement: { tunnels, zones: proxies.map(() => 0) } }, 0);
  gossip(1n, MEMBERS);
  const selector = new ProxySelector(agent, agent.planner);
  const update = (now: number) => {
    selector.update(now);
    return [FIRST, SECOND, THIRD, 'unlisted'].filter((id) => agent.pool.get(id));
  };
  return { ...agent, gossip, update };
}

test('a substitute is selected only while the preferred root proxy fails or leaves', () => {
  for (const [kind, history, hasSubstitute] of [
    ['backoff', { attempts: 1 }, false],
    ['backoff', { attempts: 2 }, true],
    ['backoff', { attempts: 9, wasRefused: true }, false],
    ['backoff', { attempts: 10, wasRefused: true }, true],
    ['retiring', {}, true],
    ['retired', {}, true],
    ['gone', {}, true],
  ]) {
    const { pool, update } = createAgent({ [FIRST]: kind });
    Object.assign(pool.get(FIRST), history);
    assert.deepEqual(update(0), hasSubstitute ? [FIRST, SECOND] : [FIRST], JSON.stringify([kind, history]));
  }
});

test('the selection follows the membership, and dials to other root proxies stop', () => {
  const { update, gossip, planner, effects } = createAgent({
    [SECOND]: 'seeking',
    [THIRD]: 'backoff',
    unlisted: 'claiming',
  });
  assert.deepEqual(update(0), [FIRST, 'unlisted']);
  planner.pump(0);
  gossip(
    2n,
    MEMBERS.filter(({ id }) => id === THIRD),
  );
  assert.deepEqual([update(0), effects.at(-1).type], [[THIRD, 'unlisted'], 'cancelDial']);
  gossip(3n, MEMBERS, 2);
  assert.deepEqual(update(0), [FIRST, SECOND, 'unlisted']);
  assert.deepEqual(createAgent({}, { singleTunnel: true }).update(0), []);
  assert.deepEqual(createAgent({}).update(1e6), [], 'expired membership adds nothing');
  assert.deepEqual(createAgent({ [FIRST]: 'seeking' }).update(1e6), [FIRST], 'expired membership removes nothing');
});

test('only answered tunnels beyond the limit are closed, after an overlap, and non-members first', () => {
  for (const [kinds, closed] of [
    [{ [FIRST]: 'claiming', [SECOND]: 'claimed' }, undefined],
    [{ [FIRST]: 'standby', [SECOND]: 'claimed', unlisted: 'claiming' }, SECOND],
    [{ [FIRST]: 'seeking', [SECOND]: 'claimed', unlisted: 'standby' }, 'unlisted'],
  ]) {
    const { update, effects, deadlines } = createAgent(kinds);
    const all = Object.keys(kinds);
    assert.deepEqual([update(0), update(4_999), deadlines.get('surplus')], [all, all, closed && 5_000]);
    assert.deepEqual(
      update(5_000),
      all.filter((id) => id !== closed),
    );
    const effect = { type: 'closeTunnel', tunnel: closed, reason: 'surplus', deadline: 5_000 + 24 * 86_400_000 };
    assert.deepEqual(effects, closed ? [effect] : []);
  }
});
