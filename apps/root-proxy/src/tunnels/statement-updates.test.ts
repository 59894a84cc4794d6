import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { TestContext } from 'node:test';
import { setImmediate as turn } from 'node:timers/promises';
import { CAPABILITIES, RULE_REQUIREMENTS } from '@xylem/policy';
import { RegistryService } from '@xylem/wire/registry';
import { EVERY_LEAF } from '../auth/leaf-policy-changes.ts';
import { GossipSender } from './gossip-sender.ts';
import { LeafPolicyFeed } from './leaf-policies.ts';

const OLDER = { capabilities: { names: [RULE_REQUIREMENTS] } };
const jws = (claims: object): string =>
  `h.${Buffer.from(JSON.stringify(claims)).toString('base64url')}.${'A'.repeat(86)}`;

/** `take` returns the kinds of the messages since its last call. */
function createTunnel(hello: object = {}) {
  const sent: string[] = [];
  return {
    hello: { leaf: 'berlin', capabilities: { names: CAPABILITIES }, ...hello },
    uses: 0,
    send: ({ $case, value }) => sent.push(value.patch === undefined ? $case : `${$case} patch`),
    take: () => sent.splice(0).join(),
  };
}

function openFeed(t: TestContext) {
  t.mock.timers.enable({ apis: ['setTimeout'] });
  const registry = { rev: 1, rules: 'a', signed: [] as string[], signsLists: true, isUp: true };
  const unary = async (method: unknown, { leaf = 'list' }) => {
    assert.notEqual(method, RegistryService.getLeafPolicies);
    assert.ok(registry.isUp && (registry.signsLists || method === RegistryService.getLeafPolicy));
    registry.signed.push(leaf);
    return { statement: jws({ rev: String(registry.rev), rules: registry.rules }), validMs: 900_000 };
  };
  const feed = new LeafPolicyFeed({ unary }, () => undefined);
  t.after(() => feed.close());
  /** Takes a step at a new store revision, and returns what the registry signed for it. */
  const run = async (step: () => void): Promise<string> => {
    registry.rev += 1;
    step();
    t.mock.timers.tick(50);
    await turn();
    return registry.signed.splice(0).join();
  };
  const attach = async (hello?: object) => {
    const tunnel = createTunnel(hello);
    await run(() => feed.add(tunnel));
    assert.equal(tunnel.take(), 'leafPolicy');
    return tunnel;
  };
  return { registry, feed, run, attach, renew: () => run(() => feed.renewAll(EVERY_LEAF)) };
}

test('a revocation is signed once, and again only for sites with an older agent', async (t) => {
  const { feed, run, attach } = openFeed(t);
  const tunnels = [
    await attach(),
    await attach({ leaf: 'lima', metered: true }),
    await attach({ leaf: 'oslo', ...OLDER }),
  ];
  assert.equal(await run(() => feed.revocationsChanged()), 'list,oslo');
  assert.deepEqual(
    tunnels.map(({ take }) => take()),
    ['revocations', 'revocations', 'leafPolicy'],
  );
});

test('an agent that was away during a revocation learns of it before its first policy', async (t) => {
  const { feed, run, attach } = openFeed(t);
  feed.remove(await attach());
  await run(() => feed.revocationsChanged());
  const [current, older] = [createTunnel(), createTunnel(OLDER)];
  assert.equal(await run(() => feed.add(current)), '');
  assert.equal(current.take(), 'revocations,leafPolicy');
  assert.equal(await run(() => feed.add(older)), 'berlin');
  assert.equal(older.take(), 'leafPolicy');
});

test('policies carry the revocation if the registry signs no list', async (t) => {
  const { registry, feed, run, attach } = openFeed(t);
  const tunnel = await attach();
  registry.signsLists = false;
  assert.equal(await run(() => feed.revocationsChanged()), 'berlin');
  assert.equal(tunnel.take(), 'leafPolicy patch');
});

test('an idle metered agent gets changes at once, and a renewal with its next dial even without a registry', async (t) => {
  const { registry, feed, renew, attach } = openFeed(t);
  const tunnel = await attach({ metered: true });
  registry.rules = 'b';
  await renew();
  assert.equal(tunnel.take(), 'leafPolicy patch');
  await renew();
  assert.equal(tunnel.take(), '');
  registry.isUp = false;
  tunnel.uses = 1;
  for (const expected of ['leafPolicy patch', '']) {
    feed.catchUp(tunnel, false);
    assert.equal(tunnel.take(), expected);
  }
  registry.isUp = true;
  await renew();
  assert.equal(tunnel.take(), 'leafPolicy patch', 'the tunnel is in use');
  tunnel.uses = 0;
  feed.catchUp(tunnel, true);
  assert.equal(tunnel.take(), 'leafPolicy patch', 'the agent asked');
});

test('an unchanged member list is repeated only to older agents, and renewed halfway or for a new CA', (t) => {
  t.mock.timers.enable({ apis: ['Date'] });
  const [sender, current, older] = [new GossipSender(), createTunnel(), createTunnel(OLDER)];
  const sendAt = (iat: number, revision: bigint): string => {
    t.mock.timers.setTime(iat * 1_000);
    for (const tunnel of [current, older])
      sender.send(tunnel, { revision, proxies: [], statement: jws({ iat, exp: iat + 3_600 }) });
    assert.equal(older.take(), 'discoveryRequest');
    return current.take();
  };
  assert.deepEqual(
    [sendAt(0, 1n), sendAt(1_500, 1n), sendAt(1_800, 1n), sendAt(1_801, 2n)],
    ['discoveryRequest', '', 'gossipRenewed', 'gossipRenewed'],
  );
  sender.trustChanged();
  assert.deepEqual([sendAt(1_801, 2n), sendAt(1_802, 2n)], ['', 'gossipRenewed']);
});

test('a new revision of the same members and placement is a patch, which a metered agent is spared', (t) => {
  t.mock.timers.enable({ apis: ['Date'] });
  const [sender, tunnels] = [new GossipSender(), [createTunnel(), createTunnel({ metered: true })]];
  const send = (rev: number, k: number, proxies: readonly object[] = []): string[] => {
    const statement = `${jws({ iat: 0, exp: 3_600, rev })} ${jws({ rev, k })}`;
    for (const tunnel of tunnels)
      sender.send(tunnel, { revision: BigInt(rev), proxies, placement: { tunnels: k }, statement });
    return tunnels.map(({ take }) => take());
  };
  const whole = ['discoveryRequest', 'discoveryRequest'];
  assert.deepEqual(
    [send(1, 2), send(2, 2), send(3, 1), send(4, 1, [{ id: 'p1' }])],
    [whole, ['gossipRenewed', ''], whole, whole],
  );
});
