import assert from 'node:assert/strict';
import { test } from 'node:test';
import { GrpcChannel } from '@xylem/grpc';
import type { Identity } from '@xylem/pki';
import { TunnelService } from '@xylem/wire';
import { DOMAIN } from '../testing/credentials.ts';
import { ScriptedAgent } from '../testing/scripted-agent.ts';
import { World } from '../testing/world.ts';

test('only an agent may probe, once at a time, for a limited time and on a connection of its own', async (t) => {
  const world = await World.create();
  t.after(() => world.close());
  const p1 = await world.proxy('p1');
  const probe = async (idleMs: number, identity: Identity = { kind: 'agent', leaf: 'berlin', agent: 'a1' }) => {
    const tls = await world.credentials.source(identity);
    const channel = new GrpcChannel({ address: `127.0.0.1:${p1.ports.public}`, tls, serverName: DOMAIN });
    t.after(() => channel.close());
    return (await channel.unary(TunnelService.probeIdle, { idleMs }, 30_000)).isComplete;
  };
  await assert.rejects(probe(1, { kind: 'user', user: 'alice' }), { code: 7 });
  await assert.rejects(probe(2 ** 32 - 1), /the limit is 295000/);
  const replaced = [probe(295_000), probe(295_000)];
  assert.deepEqual(await Promise.race(replaced), false);
  assert.deepEqual(await probe(1), true);
  assert.deepEqual(await Promise.all(replaced), [false, false]);
  const { channel } = await ScriptedAgent.attach(world, p1, 'berlin', 'a1');
  t.after(() => channel.close());
  await assert.rejects(channel.unary(TunnelService.probeIdle, { idleMs: 1 }, 30_000), /this connection is in use/);
});
