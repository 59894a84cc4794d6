import assert from 'node:assert/strict';
import { once } from 'node:events';
import { createServer } from 'node:net';
import type { AddressInfo } from 'node:net';
import { test } from 'node:test';
import type { TestContext } from 'node:test';
import { findRelease, freeAddress, releaseCommand } from '@xylem/testkit';
import { startPingedRoute } from './pinged-route.ts';

const POLICY = `rules:
  - { name: all, allow: [everyone], leaves: ['*'], nodes: ['echo', 'shell', 'closed', 'shop'] }
  - { name: recorded, record: [everyone], leaves: ['*'], nodes: ['shell:22', 'shell:2222'] }
`;
const LEGS = {
  client: 'client -> root proxy p1',
  relay: 'root proxy p1 -> root proxy p2',
  agent: 'root proxy p2 -> agent berlin/a1',
};

/** Starts servers that never speak, and returns the agent's options for nodes that lead to them. */
async function startNodes(t: TestContext) {
  const seen = { connections: 0, bytes: 0 };
  // Each node has its own server, because a record rule also covers the other names of its server.
  const at = async (...ports: readonly number[]) => {
    const server = createServer((socket) => {
      seen.connections += 1;
      socket.on('data', (chunk) => (seen.bytes += chunk.length)).on('error', () => undefined);
    });
    await once(server.listen(0, '127.0.0.1').unref(), 'listening');
    t.after(() => server.close());
    return ports.map((port) => ({ port, address: `127.0.0.1:${(server.address() as AddressInfo).port}` }));
  };
  const nodes = [
    { name: 'echo', ports: await at(7, 8) },
    { name: 'secret', ports: await at(7) },
    { name: 'shell', ports: await at(22, 2222) },
    { name: 'shop', ports: await at(3306) },
    { name: 'closed', ports: [{ port: 7, address: await freeAddress() }] },
  ];
  return { seen, agent: { config: { nodes } } };
}

for (const [kind, options] of [
  ['forwards the dial', { tunnelsPerAgent: 1 }],
  ["relays the agent's lanes", {}],
] as const)
  test(`xylem ping names each delayed leg where a second root proxy ${kind}`, async (t) => {
    const { client, peers, uplink, findSlowest } = await startPingedRoute(t, options);
    assert.equal(await findSlowest([client]), LEGS.client);
    assert.equal(await findSlowest(peers), LEGS.relay);
    assert.equal(await findSlowest([uplink]), LEGS.agent);
  });

test('xylem ping follows the rules, sends the node nothing, and explains each failure', async (t) => {
  const { seen, agent } = await startNodes(t);
  const route = await startPingedRoute(t, { policy: POLICY, tunnelsPerAgent: 1, agent });
  const fails = async (args: string, status: number, message: RegExp): Promise<void> => {
    const result = await route.ping(...args.split(' '));
    assert.deepEqual([result.status, result.out], [status, ''], result.err);
    assert.match(result.err, message);
  };
  const { target, answered, legs } = JSON.parse((await route.ping('echo', '-c', '2', '--json')).out);
  assert.deepEqual([target, answered], ['echo.berlin:7', 2]);
  assert.deepEqual(
    legs.map(({ to, samples }: { to: { name: string }; samples: number }) => `${to.name} ${samples}`),
    ['p1 2', 'p2 2', 'berlin/a1 2', 'echo.berlin 2'],
  );
  // An SSH session would have sent the node an identification string, to read its host key.
  for (const node of ['shell.berlin', 'shell.berlin:2222']) assert.ok(await route.findSlowest([], node));
  await fails('secret.berlin:7', 77, /not accessible to you/);
  assert.match((await route.ping('shop', '-c', '1')).out, /node shop.berlin was not measured, because MySQL/);
  assert.deepEqual(seen, { connections: 4, bytes: 0 });
  await fails('closed.berlin', 69, /refused the connection/);
  await fails('echo.berlin:9', 68, /was not found/);
  await fails('echo.berlin:7/udp', 2, /UDP has no handshake/);
  await fails('echo -c 0', 2, /invalid --count/);
  route.agent.kill('SIGTERM');
  await route.agent.exited;
  await fails('echo.berlin:7', 69, /cannot be reached/);
});

test('with release 0.8 on the route, xylem ping says what it cannot tell apart', async (t) => {
  const earlier = await releaseCommand(findRelease('0.8'));
  const { seen, agent } = await startNodes(t);
  const { peers, ping, findSlowest } = await startPingedRoute(t, {
    policy: POLICY,
    tunnelsPerAgent: 1,
    agent: { ...agent, xylem: earlier },
    programs: { p1: earlier },
  });
  assert.equal(await findSlowest(peers), `${LEGS.relay} -> agent berlin/a1`);
  assert.match((await ping('-c', '1', 'echo')).out, /includes any relay[^]*includes the agent's own checks/);
  const { status, out } = await ping('-c', '1', 'shell');
  assert.match(out, /node shell.berlin was not measured/);
  assert.deepEqual([status, seen.connections], [69, 2]);
});
