import assert from 'node:assert/strict';
import { afterEach, beforeEach, test } from 'node:test';
import { GrpcChannel, StatusError } from '@xylem/grpc';
import { eventually } from '@xylem/testkit/eventually';
import { MAX_ANSWER_BYTES } from '@xylem/wire';
import { AccessService } from '@xylem/wire/access';
import { DOMAIN } from '../testing/credentials.ts';
import { ScriptedAgent } from '../testing/scripted-agent.ts';
import type { ScriptedDial } from '../testing/scripted-agent.ts';
import { claimedBy, connectThrough, World } from '../testing/world.ts';
import type { WorldProxy } from '../testing/world.ts';

/** Tests that a malicious agent's messages cannot harm users, operators or other agents. */

let world: World;
let p1: WorldProxy;
let agent: ScriptedAgent;

beforeEach(async () => {
  world = await World.create();
  p1 = await world.proxy('p1');
  agent = await ScriptedAgent.attach(world, p1, 'berlin', 'a1');
});
afterEach(async () => {
  agent.channel.close();
  await world.close();
});

for (const [what, fail] of [
  ['says that its tunnel was lost', (dial) => agent.refuses(dial, 'tunnel-lost', 'something broke')],
  ['closes the lane', ({ lane }) => lane.close()],
  ['answers by something else', ({ lane }) => lane.send({ $case: 'end', value: { totalBytes: 0n } })],
] as const satisfies readonly (readonly [string, (dial: ScriptedDial) => void])[]) {
  test(`a dial is retried once and then fails immediately when its agent ${what}`, async () => {
    const second = connectThrough(p1, 'web.berlin:80');
    fail(await agent.asked());
    agent.connects(await agent.asked());
    assert.match((await second).head, /^HTTP\/1\.1 200 /);
    const answer = connectThrough(p1, 'web.berlin:80');
    fail(await agent.asked());
    fail(await agent.asked());
    assert.match((await answer).head, /^HTTP\/1\.1 502 .*Xylem-Outcome: tunnel-lost\r\n/s);
  });
}

test('A24: text from an agent is truncated to one printable line for users and logs', async () => {
  const answer = connectThrough(p1, 'web.berlin:80');
  const dial = await agent.asked();
  agent.refuses(dial, 'refused', `\u001b[31mred\r\nX-Evil: 1\r\n${'x'.repeat(10_000)}`);
  const { client } = await answer;
  const heard = await client.closes();
  assert.ok(heard.length < 1_000, `${heard.length} bytes`);
  assert.doesNotMatch(heard, /\u001b|\nX-Evil/);
  const line = await eventually('the log line', () => p1.log.find(({ event }) => event === 'connection.refused'));
  assert.ok(String(line['detail']).length <= 300);
});

test('an agent that ignores dials exhausts only the quota of its own leaf cluster', async () => {
  const share = { dialsPerSecond: 1_000, dialBurst: 1_000, connections: 1_000 };
  const small = await world.proxy('p2', { limits: { perUser: share, perLeaf: { ...share, connections: 2 } } });
  const silent = await ScriptedAgent.attach(world, small, 'berlin', 'a1');
  const other = await ScriptedAgent.attach(world, small, 'paris', 'b1');
  const dial = (leaf: string) => connectThrough(small, `web.${leaf}:80`);
  const unanswered = [dial('berlin'), dial('berlin')];
  for (const _ of unanswered) await silent.asked();
  const { head } = await dial('berlin');
  assert.match(head, /^HTTP\/1\.1 503 .*Xylem-Outcome: overloaded\r\n/s);
  const served = dial('paris');
  other.refuses(await other.asked(), 'refused', 'closed');
  assert.match((await served).head, /Xylem-Outcome: refused\r\n/);
  for (const { channel } of [other, silent]) channel.close();
  await Promise.allSettled(unanswered);
});

test('A54: an agent that floods control messages is rate limited, and its tunnel stays open', async () => {
  const began = performance.now();
  for (let nonce = 1n; nonce <= 20n; nonce += 1n) agent.say({ $case: 'ping', value: { nonce } });
  for (let nonce = 1n; nonce <= 20n; nonce += 1n) assert.equal((await agent.waitToReceive('pong')).value.nonce, nonce);
  assert.ok(performance.now() - began > 1_500, `all were read within ${performance.now() - began} ms`);
});

test('A23: an oversized pool report does not break the status matrix', async () => {
  const entries = Array.from({ length: 900 }, (_, n) => ({
    proxy: `p${n}`,
    state: 'backoff',
    why: 'w'.repeat(80),
    via: 'not a name!',
  }));
  const strange = { proxy: '../etc', state: 'x'.repeat(1_000), why: '', via: '' };
  agent.say({ $case: 'poolReport', value: { entries: [strange, ...entries], dialsTotal: 1n } });
  const tls = await world.credentials.source({ kind: 'user', user: 'ada' });
  const channel = new GrpcChannel({
    address: `127.0.0.1:${p1.ports.public}`,
    tls,
    serverName: DOMAIN,
    maxMessageBytes: MAX_ANSWER_BYTES,
  });
  const pool = await waitForPool(channel);
  assert.equal(pool.length, 900);
  assert.ok(pool.every(({ via, why }) => via === '' && why.length <= 128));
  channel.close();
  await eventually('the agent has its claim', () => claimedBy(p1, 'a1'));
});

async function waitForPool(channel: GrpcChannel) {
  return eventually('the report of the pool', async () => {
    const { proxies } = await channel.unary(AccessService.getStatus, {}, 2_000).catch((error: unknown) => {
      assert.ok(error instanceof StatusError);
      throw error;
    });
    const entries = proxies[0]?.tunnels[0]?.pool?.entries ?? [];
    return entries.length > 0 && entries;
  });
}
