import assert from 'node:assert/strict';
import { test } from 'node:test';
import { eventually, LONG_WAIT } from '@xylem/testkit/eventually';
import { TestBalancer, roundRobin } from '../testing/balancer.ts';
import { World } from '../testing/world.ts';
import type { WorldProxy } from '../testing/world.ts';

async function probe({ ports }: WorldProxy) {
  const response = await fetch(`http://127.0.0.1:${ports.ops}/readyz`);
  return `${response.status} ${await response.text()}`;
}

test(
  'a root proxy without a registry is ready only if no other has one, and until its certificate expires',
  { timeout: 180_000 },
  async (t) => {
    const world = await World.create();
    const link = new TestBalancer(roundRobin);
    t.after(() => world.close().then(() => link.close()));
    link.backends = [world.registryPort];
    const [p1, p2] = [await world.proxy('p1'), await world.proxy('p2', { registryPort: await link.listen() })];
    await eventually('the peers know each other', () => p2.status().peers.length === 1);
    await eventually(() => probe(p2), /^200/);

    link.backends = [];
    link.closeAllFor();
    await eventually(() => probe(p2), /^503 .*although another root proxy can/, LONG_WAIT);
    await world.registry?.kill();
    world.registry = undefined;
    await eventually(() => probe(p2), /^200/, LONG_WAIT);
    assert.match(await probe(p1), /^200/);

    world.credentials.ttlMs = 5_000;
    await world.renew({ kind: 'proxy', proxy: 'p2' });
    await eventually(() => probe(p2), /^503 its certificate has expired/, LONG_WAIT);
  },
);
