import assert from 'node:assert/strict';
import { after, before, describe, test } from 'node:test';
import { publicationLoginId } from '@xylem/api';
import { GrpcChannel } from '@xylem/grpc';
import { APP_RULES, CAPABILITIES, RULE_REQUIREMENTS } from '@xylem/policy';
import { EVENT } from '@xylem/service';
import { WAIT_MS } from '@xylem/testkit/deadlines';
import { eventually } from '@xylem/testkit/eventually';
import { AccessService } from '@xylem/wire/access';
import { Administrator } from '../testing/administrator.ts';
import { DOMAIN } from '../testing/credentials.ts';
import { OPEN_POLICY } from '../testing/policies.ts';
import { ScriptedAgent } from '../testing/scripted-agent.ts';
import { buildOpenMessage, dialForOutcome, laneTo, signed } from '../testing/user-channel.ts';
import { claimedBy, connectThrough, WITHOUT_TUNNELS, World } from '../testing/world.ts';
import type { WorldProxy } from '../testing/world.ts';
import { findAgentRefusal } from './unsupported-agents.ts';

const AGENTS = {
  supported: { names: CAPABILITIES },
  unsupported: { names: CAPABILITIES.filter((name) => name !== APP_RULES) },
  'without rules': undefined,
};
const SESSION = { who: { $case: 'session' } };

for (const [what, request, expected] of [
  ["an administrator's SSH", {}, 'supported,unsupported'],
  ["an administrator's xylem ssh", { port: 2_200, userRequest: { wantsHostKey: true } }, 'supported,unsupported'],
  ["an administrator's web terminal", { userRequest: { ...SESSION, wantsHostKey: true } }, 'supported,unsupported'],
  ["an administrator's resumed connection", { port: 2_200, resume: { agent: 'a1' } }, 'supported,unsupported'],
  ["an administrator's forward", { port: 80 }, 'supported'],
  ['an ordinary user', { user: 'alice' }, 'supported'],
  ["an administrator's delegated login", { delegation: { name: 'bot' } }, 'supported'],
  ["a visitor of an administrator's publication", { login: publicationLoginId('8080') }, 'supported'],
  ['an administrator in a web app', { userRequest: { ...SESSION, app: 'wiki.test' } }, 'supported'],
] as const)
  test(`${what} is served by these agents: ${expected}`, () => {
    const dial = { user: 'ada', port: 22, userRequest: {}, ...request };
    const isServing = ([, capabilities]) =>
      !findAgentRefusal({ leaf: 'berlin', agent: 'a1', capabilities }, dial, { isAdmin: (user) => user === 'ada' });
    assert.equal(
      Object.entries(AGENTS)
        .filter(isServing)
        .map(([name]) => name)
        .join(),
      expected,
    );
  });

describe('a deployment with an unsupported agent', () => {
  const OLD = {
    software: '0.6.0',
    capabilities: { names: [RULE_REQUIREMENTS] },
    nodes: [{ name: 'web', ports: [22, 80], machine: '' }],
  };
  const APPS = "apps: { old.test: 'web.rome:80', offline.test: 'wiki.rome:80' }";
  let world: World;
  let holder: WorldProxy;
  let entry: WorldProxy;

  const attachOld = async (t, leaf: string): Promise<ScriptedAgent> => {
    const old = await ScriptedAgent.attach(world, holder, leaf, 'old', OLD);
    t.after(() => old.channel.close());
    return old;
  };

  before(async () => {
    world = await World.create(undefined, `admins: [ada]\n${APPS}${OPEN_POLICY}`);
    await world.echoNode('web');
    [holder, entry] = [await world.proxy('p1'), await world.proxy('p2', WITHOUT_TUNNELS)];
    await eventually('the policy is known', () => (entry.status().policyVersion ?? 0) > 0);
  });
  after(() => world.close());

  test('an ordinary user is refused at every root proxy, with the cause and the remedy', async (t) => {
    await attachOld(t, 'berlin');
    const own = (await world.credentials.source({ kind: 'user', user: 'alice' })).current();
    const target = { leaf: 'berlin', node: 'web', port: 80 };
    for (const proxy of [holder, entry])
      for (const more of [{}, { seal: { reusable: true } }])
        await eventually(async () => {
          const open = buildOpenMessage(signed(own, proxy.id, target), { target, ...more });
          const { denialReason, detail } = await dialForOutcome(await laneTo(t, proxy.ports.public, own), open);
          return `${denialReason}: ${detail}`;
        }, /^agent-too-old: agent berlin\/old is older than .*; an administrator must upgrade it over SSH/);
  });

  test('only administrators are shown its nodes, nobody its apps, and the root proxy warns once', async (t) => {
    (await attachOld(t, 'rome')).channel.close();
    await eventually('the tunnel has closed', () => holder.status().root.tunnels.every(({ leaf }) => leaf !== 'rome'));
    await attachOld(t, 'rome');
    for (const [user, count] of [
      ['ada', 1],
      ['alice', 0],
    ] as const) {
      const tls = await world.credentials.source({ kind: 'user', user });
      const channel = new GrpcChannel({ address: `127.0.0.1:${holder.ports.public}`, tls, serverName: DOMAIN });
      t.after(() => channel.close());
      const { leaves, apps } = await channel.unary(AccessService.listNodes, { leaf: '' }, WAIT_MS);
      assert.equal(apps?.entries.map(({ host }) => host).join(), 'offline.test');
      const lists = [
        leaves,
        (await channel.unary(AccessService.listMachines, {}, WAIT_MS)).machines,
        (await channel.unary(AccessService.getStatus, {}, WAIT_MS)).proxies.flatMap(({ tunnels }) => tunnels),
      ];
      for (const list of lists) assert.equal(list.filter(({ leaf }) => leaf === 'rome').length, count, user);
    }
    const warnings = holder.log.filter(({ event }) => event === EVENT.agentsUnsupported);
    assert.equal(warnings.filter(({ detail }) => String(detail).includes('rome/old')).length, 1);
  });

  test('an ordinary user is served by the standby, although the unsupported agent holds the claim', async (t) => {
    await attachOld(t, 'lima');
    await world.agent('lima', 'new');
    await eventually('a standby', () => holder.status().root.tunnels.some(({ agent }) => agent === 'new'));
    for (const proxy of [holder, entry]) {
      const { client, head } = await connectThrough(proxy, 'web.lima:80');
      client.socket.destroy();
      assert.match(head, / 200 /);
    }
  });

  test('an ordinary user is served by an agent at another root proxy', async (t) => {
    await attachOld(t, 'oslo');
    const other = await world.proxy('p3');
    const current = await ScriptedAgent.attach(world, other, 'oslo', 'remote');
    t.after(() => current.channel.close());
    await eventually('the claim', () => claimedBy(other, 'remote'));
    void (async () => {
      for (;;) current.connects(await current.asked());
    })().catch(() => undefined);
    for (const proxy of [holder, entry])
      await eventually(async () => {
        const { client, head } = await connectThrough(proxy, 'web.oslo:80');
        client.socket.destroy();
        return head;
      }, / 200 /);
  });

  test("an administrator's SSH is carried until the user is no longer an administrator", async (t) => {
    const old = await attachOld(t, 'tokyo');
    void old.asked().then((dial) => old.connects(dial));
    const forward = await connectThrough(holder, 'web.tokyo:80', holder.token('ada'));
    forward.client.socket.destroy();
    assert.match(forward.head, / 403 /);
    const { client, head } = await connectThrough(holder, 'web.tokyo:22', holder.token('ada'));
    assert.match(head, / 200 /);
    const administrator = await Administrator.of(world);
    t.after(() => administrator.close());
    await administrator.setPolicy(`admins: [bob]${OPEN_POLICY}`);
    await eventually('the connection is closed', () => client.socket.destroyed || client.socket.readableEnded);
  });
});
