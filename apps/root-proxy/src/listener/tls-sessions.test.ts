import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { TestContext } from 'node:test';
import { Lane, LANE_PROTOCOL, openMutualTls } from '@xylem/connection';
import { GrpcChannel } from '@xylem/grpc';
import { memoryTlsSource } from '@xylem/pki';
import { eventually } from '@xylem/testkit/eventually';
import { AccessService } from '@xylem/wire/access';
import { RevocationChecker } from '../auth/revocation-checker.ts';
import { Administrator } from '../testing/administrator.ts';
import { DOMAIN } from '../testing/credentials.ts';
import { World } from '../testing/world.ts';

const AGENT = 'leaf/berlin/agent/a1';

/** Starts a root proxy, and connects with an agent's certificate so that the next connection resumes. */
async function connectOnce(t: TestContext) {
  const world = await World.create();
  t.after(() => world.close());
  const tls = memoryTlsSource(await world.credentials.material({ kind: 'agent', leaf: 'berlin', agent: 'a1' }));
  const proxy = await world.proxy('p1');
  const route = { address: `127.0.0.1:${proxy.ports.public}`, serverName: DOMAIN, tls };
  const first = new GrpcChannel(route);
  t.after(() => first.close());
  await first.connect();
  return { world, proxy, route, first };
}

test('a revoked agent is refused on a resumed session, for lanes and for gRPC', async (t) => {
  const { world, proxy, route, first } = await connectOnce(t);
  const admin = await Administrator.of(world);
  await admin.revoke(AGENT).finally(() => admin.close());
  await first.lost;
  const { socket } = await openMutualTls(route, LANE_PROTOCOL);
  assert.equal(socket.isSessionReused(), true);
  const lane = new Lane(socket);
  t.after(() => lane.close());
  const denied = await eventually('the refusal', () => proxy.log.find((line) => line['kind'] === 'request.denied'));
  assert.equal(denied['actor'], AGENT);
  assert.match(JSON.stringify(denied), /"cause":"revoked"/);
  const channel = new GrpcChannel(route);
  t.after(() => channel.close());
  await assert.rejects(channel.unary(AccessService.getStatus, {}, 5_000), /was revoked/);
});

test('a client recognizes a revoked or distrusted root proxy on a resumed session', async (t) => {
  const { route } = await connectOnce(t);
  const { socket, peer } = await openMutualTls(route, LANE_PROTOCOL);
  assert.equal(socket.isSessionReused(), true);
  socket.destroy();
  const checker = new RevocationChecker('p2', DOMAIN, { record: () => undefined });
  assert.equal(checker.refusal(peer), undefined);
  checker.update({ revision: 1n, revocations: [], distrustedRoots: route.tls.current().ca });
  assert.equal(checker.isDistrusted(peer), true);
  checker.update({
    revision: 2n,
    revocations: [{ identity: 'proxy/p1', beforeMs: BigInt(Date.now() + 1_000), reason: '' }],
  });
  assert.equal(checker.refusal(peer)?.reason, 'revoked');
});
