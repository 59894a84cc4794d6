import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { Machine, setConfigKeys } from '@xylem/e2e-kit/machine';
import { xylemCommand } from '@xylem/harness';
import { findRelease, freeAddress, shippedReleaseCommand } from '@xylem/testkit';
import { eventually, LONG_WAIT } from '@xylem/testkit/eventually';
import { parse } from 'yaml';
import { AccessFixture } from './access-fixture.ts';
import { listExpectedDecisions } from './access-policy.ts';

test('a server of 0.8 with a changed port makes every decision as before after an upgrade', async (t) => {
  const machine = new Machine(t);
  machine.program = await shippedReleaseCommand(findRelease('0.8'));
  const [dir, agentConfig] = [join(machine.home, 'server'), join(machine.home, 'a1', 'leaf-agent.yaml')];
  let server = await machine.server(dir);
  const { root: firstRoot, listen: registry } = parse(readFileSync(join(dir, 'registry.yaml'), 'utf8'));
  const root = await freeAddress();
  const fixture = await AccessFixture.create(t, machine.program, { root, registry, adminDir: join(dir, 'admin') });
  const nodes = fixture.nodes.flatMap(({ name, port, address }) => ['--node', `${name}:${port}=${address}`]);
  assert.equal(await (await machine.agent(dir, 'a1', [...nodes, '--no-start'])).exited, 0);
  // The agent stays at the first port, which 0.8 moves to `access.listen`.
  setConfigKeys(agentConfig, { learnAddresses: false, ops: { listen: await freeAddress() } });
  const restartServer = async (...flags: readonly string[]): Promise<void> => {
    await server.stop();
    server = machine.start(['server', '--dir', dir, ...flags]);
    await server.until(/more machines/);
  };
  const startAgent = () => machine.start(['leaf-agent', '--config', agentConfig]);
  const awaitAgent = () =>
    eventually(async () => (await fixture.openApp('anna1', 'wiki.apps.test')) === 200, LONG_WAIT);
  await restartServer('--port', root.split(':')[1] ?? '');
  const agent = startAgent();
  await fixture.write(1);
  await awaitAgent();
  const [before, connections] = [await fixture.readDecisions(), await fixture.readConnections()];
  assert.partialDeepStrictEqual(before, listExpectedDecisions(1));

  machine.program = fixture.program = xylemCommand();
  await restartServer();
  await awaitAgent();
  assert.deepEqual(await fixture.readConnections(firstRoot), connections, 'at the first port, with the agent of 0.8');
  await agent.stop();
  startAgent();
  await awaitAgent();
  assert.deepEqual(await fixture.readDecisions(), before);
  t.diagnostic(`${Object.keys(before).length} decisions are the same`);
});
