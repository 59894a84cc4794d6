import assert from 'node:assert/strict';
import { test } from 'node:test';
import { status } from '@grpc/grpc-js';
import { GrpcChannel } from '@xylem/grpc';
import { eventually } from '@xylem/testkit/eventually';
import { AccessService } from '@xylem/wire/access';
import { Administrator } from '../testing/administrator.ts';
import { DOMAIN } from '../testing/credentials.ts';
import { OPEN_POLICY } from '../testing/policies.ts';
import { World } from '../testing/world.ts';

test('a watch follows members and claims, within the role and the login of its user', async (t) => {
  const world = await World.create(undefined, `auditors: [bob]\n${OPEN_POLICY}`);
  t.after(() => world.close());
  const admin = await Administrator.of(world);
  t.after(() => admin.close());
  const p1 = await world.proxy('p1');
  await eventually('the policy has arrived', () => (p1.status().policyVersion ?? 0) > 0);
  const watch = async (user) => {
    const tls = await world.credentials.source({ kind: 'user', user });
    const channel = new GrpcChannel({ address: `127.0.0.1:${p1.ports.public}`, tls, serverName: DOMAIN });
    t.after(() => channel.close());
    await channel.connect();
    const [stream, seen] = [channel.stream(AccessService.watchMembership), []];
    stream.send({});
    stream.end();
    const first = Promise.withResolvers();
    void (async () => {
      for await (const { proxies, claims, registryConnected } of stream) {
        if (!registryConnected) seen.push('outdated');
        else
          seen.push(
            [...proxies.map(({ id }) => id), ...claims.map((c) => `${c.leaf}/${c.agent}@${c.proxy}`)].join(' '),
          );
        first.resolve();
      }
    })();
    const shows = (text) => eventually(`${user} sees ${text}`, () => seen.at(-1) === text);
    return { stream, seen, first: first.promise, shows };
  };
  const [user, auditor] = [await watch('alice'), await watch('bob')];
  await Promise.all([user.shows('p1'), auditor.shows('p1')]);

  await world.agent('berlin', 'a1');
  await auditor.shows('p1 berlin/a1@p1');
  await world.proxy('p2');
  await Promise.all([user.shows('p1 p2'), auditor.shows('p1 p2 berlin/a1@p1 berlin/a1@p2')]);
  assert.deepEqual(user.seen, ['p1', 'p1 p2'], 'a user learns of no claim');

  await admin.setPolicy(OPEN_POLICY);
  await auditor.shows('p1 p2');

  await admin.revoke('user/bob');
  assert.partialDeepStrictEqual(await auditor.stream.closed, { code: status.UNAUTHENTICATED });

  const others = await Promise.all(Array.from({ length: 7 }, () => watch('alice')));
  await Promise.all(others.map(({ shows }) => shows('p1 p2')));
  assert.partialDeepStrictEqual(await (await watch('alice')).stream.closed, { code: status.RESOURCE_EXHAUSTED });
  others[0].stream.cancel('enough');
  await eventually('a closed watch makes room', async () => {
    const { stream, first } = await watch('alice');
    return Promise.race([first.then(() => true), stream.closed.then(() => false)]);
  });

  await world.registry.stop();
  await user.shows('outdated');
  await p1.stop();
  const end = await user.stream.closed;
  assert.deepEqual([end.code, /draining/.test(end.detail)], [status.UNAVAILABLE, true]);
});
