import assert from 'node:assert/strict';
import { once } from 'node:events';
import { afterEach, beforeEach, test } from 'node:test';
import type { TestContext } from 'node:test';
import { connect } from 'node:tls';
import { Lane, LANE_PROTOCOL } from '@xylem/connection';
import type { Identity } from '@xylem/pki';
import { eventually } from '@xylem/testkit/eventually';
import { carry } from '@xylem/wire';
import { alwaysFirstBackend } from '../testing/balancer.ts';
import { DOMAIN } from '../testing/credentials.ts';
import { laneTo, dialForOutcome } from '../testing/user-channel.ts';
import { World } from '../testing/world.ts';
import type { WorldProxy } from '../testing/world.ts';

const RELAY = { $case: 'relay', value: { source: '192.0.2.7:4711', lane: true, page: false } } as const;

let world: World;
let p1: WorldProxy;

beforeEach(async () => {
  world = await World.create(alwaysFirstBackend);
  p1 = await world.proxy('p1');
});
afterEach(() => world.close());

/** Opens a lane to p1, which this test relays while acting as p2. */
async function relayedLane(t: TestContext, holder: Identity): Promise<Lane> {
  const servername = `p1.${DOMAIN}`;
  const outer = await laneTo(
    t,
    p1.ports.peer,
    await world.credentials.material({ kind: 'proxy', proxy: 'p2' }),
    servername,
  );
  const own = await world.credentials.material(holder);
  outer.send(RELAY);
  const socket = connect({ socket: outer.release(), ...own, servername, ALPNProtocols: [LANE_PROTOCOL] });
  t.after(() => socket.destroy());
  await once(socket, 'secureConnect');
  return new Lane(socket);
}

test('A26: rejects a relay nested inside another relay', async (t) => {
  const lane = await relayedLane(t, { kind: 'proxy', proxy: 'p2' });
  lane.send(RELAY);
  const answer = await lane.next(10_000);
  assert.equal(answer?.$case === 'reset' && answer.value.reason, carry.Reason.REASON_DENIED);
});

test('a relayed lane fails when its relaying root proxy does, even though its own connection stays open', async (t) => {
  const p2 = await world.proxy('p2');
  await eventually('p1 is connected to p2', () => p1.log.some(({ event }) => event === 'peer.connected'));
  const lane = await relayedLane(t, { kind: 'user', user: 'alice' });
  // A response shows that p1 is serving the lane.
  await dialForOutcome(lane, RELAY);
  await p2.kill();
  const last = await lane.next(10_000);
  assert.equal(last?.$case === 'reset' && last.value.reason, carry.Reason.REASON_TUNNEL_LOST);
});
