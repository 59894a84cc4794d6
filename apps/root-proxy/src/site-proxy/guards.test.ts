import assert from 'node:assert/strict';
import { join } from 'node:path';
import { after, before, test } from 'node:test';
import { joinByToken } from '@xylem/api';
import { GrpcChannel } from '@xylem/grpc';
import { parseFullJoinToken } from '@xylem/pki';
import { PROMPT_MS, WAIT_MS } from '@xylem/testkit/deadlines';
import { eventually } from '@xylem/testkit/eventually';
import { carry } from '@xylem/wire';
import { RegistryService } from '@xylem/wire/registry';
import { Administrator } from '../testing/administrator.ts';
import { alwaysFirstBackend } from '../testing/balancer.ts';
import { DOMAIN } from '../testing/credentials.ts';
import { buildOpenMessage, laneTo } from '../testing/user-channel.ts';
import { World, claimedBy } from '../testing/world.ts';

const ATTIC = { kind: 'proxy', proxy: 'attic' } as const;
let world, p1, attic;

before(async () => {
  world = await World.create(alwaysFirstBackend);
  p1 = await world.proxy('p1');
  const administrator = await Administrator.of(world);
  const { token } = parseFullJoinToken(await administrator.addSiteProxyToken('home'));
  administrator.close();
  const addresses = [{ host: '127.0.0.1', port: world.registry.enrolPort }];
  const as = { role: 'proxy', name: 'attic' } as const;
  await joinByToken({ directory: join(world.tempDir, 'joined'), addresses, domain: DOMAIN, token, as });
  attic = await world.proxy('attic', { siteProxy: { root: `127.0.0.1:${p1.ports.public}` } });
  await world.echoNode('web');
  await world.agent('home', 'nas');
  await eventually("the site's own agent", () => claimedBy(attic, 'nas'));
});
after(() => world.close());

test('A287: a site proxy accepts no certificate but those of the agents of its site', async (t) => {
  const countRefusals = () => attic.log.filter(({ detail }) => /only the agents of its site/.test(detail)).length;
  for (const unauthorized of [
    { kind: 'agent', leaf: 'office', agent: 'nas' },
    { kind: 'user', user: 'alice' },
    { kind: 'proxy', proxy: 'p1' },
  ]) {
    const earlier = countRefusals();
    const own = await world.credentials.material(unauthorized);
    await laneTo(t, attic.ports.public, own, `attic.${DOMAIN}`).catch(() => undefined);
    await eventually(`the refusal of the ${unauthorized.kind}`, () => countRefusals() > earlier, {
      timeoutMs: PROMPT_MS,
    });
  }
});

test("A288: a site proxy's key can neither forward a dial nor relay a client at the public port", async (t) => {
  const own = await world.credentials.material(ATTIC);
  const relay = { $case: 'relay', value: { source: '192.0.2.7:4711', lane: false, page: true } } as const;
  for (const message of [buildOpenMessage(undefined, { user: 'alice', hops: 1 }), relay]) {
    const lane = await laneTo(t, p1.ports.public, own);
    lane.send(message);
    const { value } = (await lane.next(PROMPT_MS)) ?? {};
    assert.equal(value?.reason, carry.Reason.REASON_DENIED);
    assert.match(value.detail, /may open a lane only on the peer port/);
  }
});

test('A289: only a site proxy reaches a registry through the public port, and only for its own methods', async (t) => {
  const call = async (identity, method) => {
    const tls = await world.credentials.source(identity);
    const channel = new GrpcChannel({ address: `127.0.0.1:${p1.ports.public}`, tls, serverName: `enrol.${DOMAIN}` });
    t.after(() => channel.close());
    return channel.unary(method, {}, WAIT_MS);
  };
  await call(ATTIC, RegistryService.getRevocationList);
  await assert.rejects(call(ATTIC, RegistryService.listMeshChanges), /UNIMPLEMENTED|not implement/);
  await assert.rejects(call({ kind: 'proxy', proxy: 'p1' }, RegistryService.getRevocationList), /not bound to a site/);
});
