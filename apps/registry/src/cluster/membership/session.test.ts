import assert from 'node:assert/strict';
import { test } from 'node:test';
import { tunnel } from '@xylem/wire';
import { registry as wire } from '@xylem/wire/registry';
import { withoutPrograms } from '@xylem/testkit/skips';
import type { ProxyClient } from '../../testing/proxy-client.ts';
import { embedded, openTestEtcdStore, createRegistryFixture, STORES } from '../../testing/world.ts';

const fixture = await createRegistryFixture();
const { RefusalCode, AcquireCode, ReleaseCode } = wire;

/** Resolves when the claim appears in, or disappears from, the session's view. */
function sees(proxy: ProxyClient, key: string, there: boolean): Promise<true> {
  return proxy.until(`${key} ${there ? 'in' : 'out of'} the view`, () =>
    proxy.view().claims.has(key) === there ? true : undefined,
  );
}

for (const store of STORES) {
  const options = { skip: store.name === 'etcd' && withoutPrograms('etcd') };
  test(`${store.name}: a root proxy registers, claims, releases and leaves`, options, async (t) => {
    const registry = await fixture.registry(t, 'r1', await store.open(t));
    await registry.ready();
    const proxy = await fixture.proxy(t, registry, 'p1', 'one');
    const welcome = await proxy.welcome();
    const view = await proxy.next('view');
    assert.deepEqual(
      view.members.map((member) => [member.proxy?.id, member.proxy?.incarnation]),
      [['p1', welcome.incarnation]],
    );

    const sequence = proxy.heartbeat();
    await proxy.next('heartbeatAck', (value) => value.sequence === sequence);

    const first = await proxy.acquire('berlin', 'a1', 'n1');
    assert.equal(first.code, AcquireCode.ACQUIRE_CODE_GRANTED);
    assert.ok(first.token > welcome.incarnation);
    const repeated = await proxy.acquire('berlin', 'a1', 'n1');
    assert.deepEqual(
      [repeated.code, repeated.token],
      [AcquireCode.ACQUIRE_CODE_GRANTED, first.token],
      'the same grant is ours',
    );
    const held = await proxy.acquire('berlin', 'a2', 'n2');
    assert.deepEqual(
      [held.code, held.holder?.agent, held.holder?.token],
      [AcquireCode.ACQUIRE_CODE_HELD, 'a1', first.token],
    );

    assert.equal((await proxy.release('berlin', first.token)).code, ReleaseCode.RELEASE_CODE_DONE);
    const second = await proxy.acquire('berlin', 'a2', 'n3');
    assert.ok(second.token > first.token);
    assert.equal((await proxy.release('berlin', first.token)).code, ReleaseCode.RELEASE_CODE_DONE, 'a late release');
    await sees(proxy, 'berlin/p1', true);
    assert.equal(proxy.view().claims.get('berlin/p1')?.token, second.token, 'the current claim is unaffected');

    proxy.send({ $case: 'leave', value: {} });
    await proxy.next('left');
    assert.equal((await proxy.closed).kind, 'ended');
    const next = await fixture.proxy(t, registry, 'p2', 'two');
    const after = await next.next('view');
    assert.deepEqual(
      [after.members.map((member) => member.proxy?.id), after.claims],
      [['p2'], []],
      'nothing is left of it',
    );
  });

  test(
    `${store.name}: a second instance with the same name is rejected, and the first is unaffected`,
    options,
    async (t) => {
      const records = await store.open(t);
      const r1 = await fixture.registry(t, 'r1', records);
      await r1.ready();
      const r2 = await fixture.registry(t, 'r2', records);
      await r2.ready();
      const first = await fixture.proxy(t, r1, 'p1', 'one');
      const welcome = await first.welcome();
      for (const registry of [r1, r2]) {
        const second = await fixture.proxy(t, registry, 'p1', 'two');
        const refused = await second.next('refused');
        assert.equal(refused.code, RefusalCode.REFUSAL_CODE_DUPLICATE_ID);
        assert.match(
          refused.detail,
          /proxy p1 is already registered by a live instance at 127\.0\.0\.1:\d+ \(nonce one\), connected to registry r1 since 20/,
        );
        assert.equal((await second.closed).kind, 'ended');
      }
      const claim = await first.acquire('berlin', 'a1');
      assert.ok(claim.token > welcome.incarnation);
    },
  );

  test(
    `${store.name}: a restarted root proxy immediately gets a new incarnation at any replica, without its old claims`,
    options,
    async (t) => {
      const records = await store.open(t);
      const r1 = await fixture.registry(t, 'r1', records);
      await r1.ready();
      const r2 = await fixture.registry(t, 'r2', records);
      await r2.ready();
      const watcher = await fixture.proxy(t, r2, 'p9', 'watcher');
      let incarnation = 0n;
      const took: number[] = [];
      for (let life = 0; life < 6; life += 1) {
        const startedAt = performance.now();
        const proxy = await fixture.proxy(t, life % 2 === 0 ? r1 : r2, 'p1', `life-${life}`);
        const welcome = await proxy.welcome();
        took.push(Math.round(performance.now() - startedAt));
        assert.ok(welcome.incarnation > incarnation);
        incarnation = welcome.incarnation;
        assert.deepEqual((await proxy.next('view')).claims, [], 'the claims went with the old incarnation');
        await proxy.acquire('berlin', 'a1');
        await watcher.until('its claim elsewhere', () =>
          watcher.view().claims.get('berlin/p1')?.incarnation === incarnation ? true : undefined,
        );
        proxy.kill();
      }
      t.diagnostic(`from dialling to welcome, ms: ${took.join(' ')}`);
    },
  );

  test(`${store.name}: an instance can resume at another replica, which closes its old stream`, options, async (t) => {
    const records = await store.open(t);
    const r1 = await fixture.registry(t, 'r1', records);
    await r1.ready();
    const r2 = await fixture.registry(t, 'r2', records);
    await r2.ready();
    const here = await fixture.proxy(t, r1, 'p1', 'one');
    const { incarnation } = await here.welcome();
    const { token } = await here.acquire('berlin', 'a1', 'n1');
    const there = await fixture.proxy(t, r2, 'p1', 'one', { incarnation });
    const welcome = await there.welcome();
    assert.deepEqual([welcome.registry, welcome.incarnation], ['r2', incarnation]);
    assert.equal((await there.acquire('berlin', 'a1', 'n1')).token, token, 'the claim is still ours');
    const end = await here.closed;
    assert.equal(end.kind === 'failed' && end.code, 10, JSON.stringify(end));
    assert.equal(
      here.received.some((kind) => kind.$case === 'evicted' || kind.$case === 'refused'),
      false,
    );
    const back = await fixture.proxy(t, r2, 'p1', 'one', { incarnation });
    assert.equal((await back.welcome()).incarnation, incarnation, 'and again at the same replica');
    assert.equal((await there.closed).kind, 'failed');
  });

  test(`${store.name}: draining is visible to all members and survives a change of replica`, options, async (t) => {
    const records = await store.open(t);
    const r1 = await fixture.registry(t, 'r1', records);
    await r1.ready();
    const r2 = await fixture.registry(t, 'r2', records);
    await r2.ready();
    const other = await fixture.proxy(t, r2, 'p2', 'two');
    await other.next('view');
    const proxy = await fixture.proxy(t, r1, 'p1', 'one');
    const { incarnation } = await proxy.welcome();
    proxy.send({ $case: 'drain', value: {} });
    assert.equal((await proxy.next('drainResult')).recorded, true);
    const isDraining = (client: ProxyClient): true | undefined =>
      client.view().members.get('p1')?.proxy?.state === tunnel.ProxyState.PROXY_STATE_DRAINING || undefined;
    await other.until('the drain', () => isDraining(other));
    const moved = await fixture.proxy(t, r2, 'p1', 'one', { incarnation });
    assert.equal((await moved.welcome()).incarnation, incarnation);
    await moved.next('view');
    assert.ok(isDraining(moved));
  });

  test(
    `${store.name}: root proxies fail over from a killed replica without losing a claim`,
    { ...options },
    async (t) => {
      const records = await store.open(t);
      const keeper = await fixture.registry(t, 'r1', records);
      await keeper.ready();
      const victim = await fixture.registry(t, 'r2', records);
      await victim.ready();
      const proxy = await fixture.proxy(t, victim, 'p1', 'one');
      const { incarnation } = await proxy.welcome();
      const { token } = await proxy.acquire('berlin', 'a1', 'n1');
      await victim.kill();
      await proxy.closed;
      const startedAt = performance.now();
      const moved = await fixture.proxy(t, keeper, 'p1', 'one', { incarnation });
      assert.equal((await moved.welcome()).incarnation, incarnation);
      t.diagnostic(`welcomed again after ${Math.round(performance.now() - startedAt)} ms`);
      const view = await moved.next('view');
      assert.deepEqual(
        view.claims.map((claim) => [claim.leaf, claim.token]),
        [['berlin', token]],
      );
      assert.equal((await moved.release('berlin', token)).code, ReleaseCode.RELEASE_CODE_DONE);
    },
  );
}

test(
  'a registry that shuts down redirects its root proxies and leaves their leases intact',
  { skip: withoutPrograms('etcd') },
  async (t) => {
    const records = await openTestEtcdStore(t);
    const r1 = await fixture.registry(t, 'r1', records);
    await r1.ready();
    const r2 = await fixture.registry(t, 'r2', records);
    await r2.ready();
    const proxy = await fixture.proxy(t, r1, 'p1', 'one');
    const { incarnation } = await proxy.welcome();
    const { token } = await proxy.acquire('berlin', 'a1', 'n1');
    const stopped = r1.stop();
    const refused = await proxy.next('refused');
    assert.deepEqual(
      [refused.code, refused.detail],
      [RefusalCode.REFUSAL_CODE_SHUTDOWN, 'registry r1 is shutting down; try another registry'],
    );
    assert.equal((await proxy.closed).kind, 'ended');
    const moved = await fixture.proxy(t, r2, 'p1', 'one', { incarnation });
    assert.equal((await moved.welcome()).incarnation, incarnation);
    assert.equal((await moved.acquire('berlin', 'a1', 'n1')).token, token);
    await stopped;
  },
);

test('errors name the field of a malformed request and the identity of an unauthorized one', async (t) => {
  const registry = await fixture.registry(t, 'r1', await embedded(t));
  await registry.ready();
  const cases: readonly [Partial<wire.ProxyHello>, wire.RefusalCode, RegExp][] = [
    [
      { minVersion: 7, maxVersion: 9 },
      RefusalCode.REFUSAL_CODE_VERSION,
      /supports protocol version 1, but the root proxy supports 7 to 9/,
    ],
    [{ proxy: 'P 1' }, RefusalCode.REFUSAL_CODE_INVALID, /invalid root proxy name "P 1"/],
    [{ proxy: 'p2' }, RefusalCode.REFUSAL_CODE_DENIED, /registered as p2, but its certificate is for p1/],
    [{ instanceNonce: '' }, RefusalCode.REFUSAL_CODE_INVALID, /instance_nonce/],
    [{ peerAddress: 'nowhere' }, RefusalCode.REFUSAL_CODE_INVALID, /peer_address "nowhere": expected host:port/],
    [{ tunnelAddress: 'h:99999' }, RefusalCode.REFUSAL_CODE_INVALID, /tunnel_address "h:99999"/],
    [
      { software: 'x\n{"level":"fatal"}' },
      RefusalCode.REFUSAL_CODE_INVALID,
      /software: expected at most 128 printable/,
    ],
  ];
  for (const [hello, code, detail] of cases) {
    const proxy = await fixture.proxy(t, registry, 'p1', 'one', hello);
    const refused = await proxy.next('refused');
    assert.equal(refused.code, code, refused.detail);
    assert.match(refused.detail, detail);
    assert.equal((await proxy.closed).kind, 'ended');
  }
  const early = await fixture.proxy(t, registry, 'p1', 'one', { proxy: 'p1' });
  early.send({ $case: 'hello', value: { ...wire.ProxyHello.fromPartial({}), proxy: 'p1' } });
  assert.match((await early.next('refused')).detail, /unexpected second hello/);
  const proxy = await fixture.proxy(t, registry, 'p1', 'three');
  await proxy.welcome();
  proxy.send({
    $case: 'acquire',
    value: { request: 1n, leaf: '../p2', agent: 'a', nonce: 'n', traceparent: '' },
  });
  assert.match((await proxy.next('refused')).detail, /claim: invalid leaf cluster name "\.\.\/p2"/);
});

test('A3: agents, users and other registries cannot open a session', async (t) => {
  const registry = await fixture.registry(t, 'r1', await embedded(t));
  await registry.ready();
  for (const identity of [
    { kind: 'agent', leaf: 'berlin', agent: 'a1' },
    { kind: 'user', user: 'admin@r1' },
    { kind: 'registry', registry: 'r2' },
  ] as const) {
    const client = await fixture.client(t, registry, identity);
    const refused = await client.next('refused');
    assert.equal(refused.code, RefusalCode.REFUSAL_CODE_DENIED);
    assert.match(
      refused.detail,
      new RegExp(`${identity.kind} .* may not call .*Session: the method is restricted to root proxies`),
    );
  }
  assert.equal(registry.status().members, 0);
});
