import assert from 'node:assert/strict';
import { hostname } from 'node:os';
import { after, before, test } from 'node:test';
import { status as Status } from '@grpc/grpc-js';
import { GrpcChannel } from '@xylem/grpc';
import { WAIT_MS } from '@xylem/testkit/deadlines';
import { eventually } from '@xylem/testkit/eventually';
import { MAX_ANSWER_BYTES } from '@xylem/wire';
import { access, AccessService } from '@xylem/wire/access';
import { MachineDirectory } from './machines.ts';
import { DOMAIN } from '../testing/credentials.ts';
import { LaneEnd } from '../testing/lane-end.ts';
import { ScriptedAgent } from '../testing/scripted-agent.ts';
import { laneTo, buildOpenMessage, dialForOutcome, signed } from '../testing/user-channel.ts';
import { claimedBy, World } from '../testing/world.ts';
import type { WorldProxy } from '../testing/world.ts';
import { MachineHistory } from '../tunnels/machine-history.ts';

const POLICY = `admins: [root]
rules:
  - { name: web, allow: [ada, bob], leaves: [berlin], nodes: [web] }
  - { name: no-bob, deny: [bob], leaves: ['*'], nodes: ['*'] }
`;
const BERLIN = { leaf: 'berlin', agent: 'a1' };

let world: World;
let proxies: readonly [WorldProxy, WorldProxy];
let root: GrpcChannel;
let ada: GrpcChannel;
let old: ScriptedAgent;

async function channelOf(user: string): Promise<GrpcChannel> {
  const tls = await world.credentials.source({ kind: 'user', user });
  const channel = new GrpcChannel({ address: `127.0.0.1:${proxies[0].ports.public}`, tls, serverName: DOMAIN });
  await channel.connect();
  return channel;
}

before(async () => {
  world = await World.create(undefined, POLICY);
  await world.echoNode('web');
  await world.echoNode('db');
  proxies = [await world.proxy('p1'), await world.proxy('p2')];
  await world.agent('berlin', 'a1');
  await eventually('both are claimed', () => proxies.every((proxy) => claimedBy(proxy, 'a1')));
  await eventually('peers know each other', () => proxies.every((proxy) => proxy.status().peers.length === 1));
  old = await ScriptedAgent.attach(world, proxies[1], 'tokyo', 'old');
  [root, ada] = [await channelOf('root'), await channelOf('ada')];
});
after(async () => {
  for (const channel of [root, ada, old.channel]) channel.close();
  await world.close();
});

test('lists each machine once, and only with the nodes that the user may dial', async () => {
  const list = async (channel: GrpcChannel) =>
    (await channel.unary(AccessService.listMachines, {}, WAIT_MS)).machines.map(
      ({ leaf, claims, nodes }) =>
        `${leaf} ${claims.join()} ${nodes
          .map(({ name }) => name)
          .toSorted()
          .join()}`,
    );
  assert.deepEqual(await list(root), ['berlin 0,1 db,web', 'tokyo 1 web']);
  assert.deepEqual(await list(ada), ['berlin 0,1 web']);
});

test('reports the traffic of open and closed connections at each root proxy', async (t) => {
  const material = await world.credentials.material({ kind: 'user', user: 'ada' });
  for (const [index, word] of ['hello', 'still open'].entries()) {
    const lane = await laneTo(t, proxies[index]?.ports.public ?? 0, material);
    await dialForOutcome(lane, buildOpenMessage(signed(material, `p${index + 1}`)));
    const end = new LaneEnd(lane);
    end.say(word);
    await end.waitToReceive(word);
    if (index > 0) continue;
    end.end();
    await end.over;
  }
  const { reports } = await root.unary(AccessService.getMachine, BERLIN, WAIT_MS);
  const totals = reports.map(({ samples }) =>
    samples.reduce((total, { upBytes, downBytes }) => total + upBytes + downBytes, 0n),
  );
  assert.deepEqual(totals, [10n, 20n]);
});

test('shows the host name and addresses only to administrators', async () => {
  const [full] = (await root.unary(AccessService.getMachine, BERLIN, WAIT_MS)).reports;
  assert.equal(full?.host?.name, hostname());
  const { reports } = await ada.unary(AccessService.getMachine, BERLIN, WAIT_MS);
  for (const { host } of reports) assert.deepEqual([host?.name, host?.os, host?.addresses], ['', full.host.os, []]);
});

test('describes an agent that reports nothing about its host', async () => {
  const request = { leaf: 'tokyo', agent: 'old' };
  const { reports } = await root.unary(AccessService.getMachine, request, WAIT_MS);
  assert.deepEqual(
    reports.map(({ software, host, tunnels }) => [software, host, tunnels.map(({ state }) => state)]),
    [
      ['', undefined, []],
      ['test', undefined, ['claimed']],
    ],
  );
});

test('answers alike for a hidden machine and for one that does not exist', async () => {
  for (const leaf of ['tokyo', 'nowhere', '']) {
    await assert.rejects(ada.unary(AccessService.getMachine, { leaf, agent: 'old' }, WAIT_MS), {
      code: Status.NOT_FOUND,
      message: /the machine does not exist, or you do not have access to it/,
    });
  }
});

test('tells administrators, and only them, who can reach a machine', async () => {
  const check = (channel: GrpcChannel, users: string[]) =>
    channel.unary(AccessService.checkMachineAccess, { ...BERLIN, users }, WAIT_MS);
  const { users } = await check(root, ['ada', 'bob', 'root']);
  assert.deepEqual(
    users.map(({ user, nodes }) => [user, nodes.map(({ name }) => name)]),
    [['ada', ['web']]],
  );
  await assert.rejects(check(ada, ['ada']), { code: Status.PERMISSION_DENIED, reason: 'role' });
  const tooMany = Array.from({ length: 201 }, () => 'ada');
  await assert.rejects(check(root, tooMany), { code: Status.INVALID_ARGUMENT });
});

test('10,000 sites at five root proxies fit in one response and are collected once for all callers', async (t) => {
  const nodes = ['web', 'db', 'cache'].map((name) => ({ name, ports: [22, 443], machine: 'f'.repeat(32) }));
  const tunnels = Array.from({ length: 10_000 }, (_, index) =>
    access.TunnelStatus.fromPartial({ leaf: `store-${index}`, agent: 'gateway', state: 'claimed', nodes }),
  );
  const status = { ...access.ProxyStatus.fromPartial({ answered: true }), tunnels };
  const fleet = t.mock.fn(() => Promise.resolve({ proxies: Array.from({ length: 5 }, () => status), absent: [] }));
  const directory = new MachineDirectory({
    proxy: 'p1',
    overview: { fleet },
    leaves: new Map(),
    history: new MachineHistory(),
    dials: { reportTraffic: () => undefined },
    peers: { names: () => [], get: () => undefined },
    authorizer: {
      isAdmin: () => false,
      mayAudit: () => false,
      mayList: () => true,
      labels: undefined,
      overview: { allowedNetworks: () => [] },
    },
  });
  t.after(() => directory.close());
  const [list] = await Promise.all([directory.list('ada'), directory.list('bob')]);
  assert.deepEqual([list.machines.length, list.leftOut, fleet.mock.callCount()], [10_000, 0, 1]);
  assert.ok(access.ListMachinesResponse.encode(list).finish().length < MAX_ANSWER_BYTES / 4);
});
