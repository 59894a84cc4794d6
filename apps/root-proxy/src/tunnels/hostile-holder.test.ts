import assert from 'node:assert/strict';
import { after, before, test } from 'node:test';
import { eventually } from '@xylem/testkit/eventually';
import { carry } from '@xylem/wire';
import { ScriptedAgent } from '../testing/scripted-agent.ts';
import type { ScriptedDial } from '../testing/scripted-agent.ts';
import { laneTo, buildOpenMessage, dialForOutcome, signed } from '../testing/user-channel.ts';
import { connectThrough, World } from '../testing/world.ts';
import type { WorldProxy } from '../testing/world.ts';

/**
 * Tests agents that hold a claim and answer every PING but ignore dials. Such an agent must not block users'
 * connections.
 */

let world: World;
let p1: WorldProxy;

before(async () => {
  world = await World.create();
  await world.echoNode('web');
  p1 = await world.proxy('p1', { overrides: { dialTimeoutMs: 2_000 } });
});
after(() => world.close());

const BLACK_HOLES: readonly (readonly [leaf: string, what: string, manner: (dial: ScriptedDial) => void])[] = [
  ['berlin', 'says nothing on its lanes', () => undefined],
  ['oslo', 'closes each lane', ({ lane }) => lane.close()],
  ['tokyo', 'opens no lane', () => undefined],
];

for (const [leaf, what, manner] of BLACK_HOLES) {
  test(`A14: one dial detects a claim holder that ${what}, and later dials go to the standby`, async () => {
    const blackHole = await ScriptedAgent.attach(world, p1, leaf, 'a1');
    blackHole.opensLanes = what !== 'opens no lane';
    void (async () => {
      for (;;) manner(await blackHole.asked());
    })().catch(() => undefined);
    await world.agent(leaf, 'a2');
    await eventually('another agent stands by', () =>
      p1
        .status()
        .root.tunnels.some(({ agent, state, leaf: own }) => own === leaf && agent === 'a2' && state === 'standby'),
    );
    const first = await connectThrough(p1, `web.${leaf}:80`);
    first.client.socket.destroy();
    for (let round = 0; round < 3; round += 1) {
      const { client, head } = await connectThrough(p1, `web.${leaf}:80`);
      assert.match(head, / 200 /);
      client.socket.destroy();
    }
    blackHole.channel.close();
  });
}

for (const [leaf, what] of [
  ['rome', 'leaves no time for an answer'],
  ['lima', 'is as long as a message may be'],
] as const) {
  test(`A14: a dial that ${what} does not divert other users from the claim holder`, async (t) => {
    const holder = await ScriptedAgent.attach(world, p1, leaf, 'a1');
    t.after(() => holder.channel.close());
    await world.agent(leaf, 'a2');
    await eventually('both agents', () => p1.status().root.tunnels.filter((each) => each.leaf === leaf).length === 2);
    void (async () => {
      for (;;) {
        const dial = await holder.asked();
        if (dial.open.timeoutMs > 1) holder.refuses(dial, 'refused', '');
      }
    })().catch(() => undefined);
    const own = (await world.credentials.source({ kind: 'user', user: 'alice' })).current();
    const target = { leaf, node: 'web', port: 80 };
    const request = signed(own, 'p1', target);
    const usedBytes = carry.Frame.encode({ kind: buildOpenMessage(request, { target }) }).finish().length;
    const resume = { connection: Buffer.alloc(65_500 - usedBytes), agent: 'a1', attempt: 1, receivedBytes: 0n };
    const changes = leaf === 'rome' ? { target, timeoutMs: 1 } : { target, resume };
    await dialForOutcome(await laneTo(t, p1.ports.public, own), buildOpenMessage(request, changes));
    const { client, head } = await connectThrough(p1, `web.${leaf}:80`);
    client.socket.destroy();
    assert.doesNotMatch(head, / 200 /, 'the agent that stands by has answered');
  });
}
