/** Two registries, two root proxies behind HAProxy and two agents change their release one at a time, under load. */
import assert from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { join } from 'node:path';
import { test } from 'node:test';
import { setTimeout as delay } from 'node:timers/promises';
import { errorMessage } from '@xylem/base';
import { JoinedDeployment } from '@xylem/e2e-kit/joined-deployment';
import { fetchOpsEndpoint } from '@xylem/e2e-kit/machine';
import { childEnvironment, xylemCommand } from '@xylem/harness';
import type { Command } from '@xylem/harness';
import { findRelease, freeAddress, shippedReleaseCommand, startHaproxy } from '@xylem/testkit';
import { LONG_WAIT_MS, WAIT_MS } from '@xylem/testkit/deadlines';
import { eventually, LONG_WAIT } from '@xylem/testkit/eventually';
import { AccessFixture } from './access-fixture.ts';
import { listExpectedDecisions } from './access-policy.ts';

const [PROXIES, AGENTS] = [
  ['p1', 'p2'],
  ['a1', 'a2'],
];
/** In the order of an upgrade. */
const SERVICES = [
  ...['r1', 'r2'].map((name) => ({ name, app: 'registry' })),
  ...PROXIES.map((name) => ({ name, app: 'root-proxy' })),
  ...AGENTS.map((agent) => ({ name: `berlin/${agent}`, app: 'leaf-agent' })),
];
const PAUSE_MS = 50;

test('a rolling upgrade from 0.8 and a rollback fail no dial and change no decision', async (t) => {
  const [released, current] = [await shippedReleaseCommand(findRelease('0.8')), xylemCommand()];
  const servers = await Promise.all(PROXIES.map(async (name) => ({ name, address: await freeAddress() })));
  const balancer = await startHaproxy({ mode: 'roundrobin', servers });
  t.after(() => balancer.dispose());
  const root = balancer.address;
  const registry = { keys: { root, policy: undefined }, env: {} };
  const deployment = await JoinedDeployment.create({ certificateTtlMs: 3_600_000, isAudited: true, registry });
  t.after(() => deployment.close());
  const { adminDir, registryAddress, recorder } = deployment;
  const fixture = await AccessFixture.create(t, released, { root, registry: registryAddress, adminDir });

  const awaitReady = (name: string) => {
    const config = join(deployment.directory, `${name.replace('/', '-')}.yaml`);
    return eventually(() => fetchOpsEndpoint(config, '/readyz').catch(String), /^200 /, LONG_WAIT);
  };
  /** Waits until each of these agents has a tunnel to each of these root proxies. */
  const awaitTunnels = async (proxies: readonly string[], agents: readonly string[], since: number): Promise<void> => {
    for (const proxy of proxies)
      for (const agent of agents) {
        const find = () =>
          recorder.events('tunnel.attached', proxy, since).find(({ fields }) => fields['agent'] === agent);
        await recorder.until(`the tunnel of ${agent} to ${proxy}`, find, LONG_WAIT_MS);
      }
  };
  deployment.program = released;
  await deployment.startRegistry();
  const registries = [registryAddress, await deployment.startReplica('r2')];
  const checked = [];
  for (const { name, address } of servers)
    checked.push({
      name,
      address,
      ops: (await deployment.startProxy(name, address, {}, { registries })).addresses.ops,
    });
  await balancer.setServers(checked);
  for (const agent of AGENTS) {
    await deployment.joinAgent('berlin', agent, root);
    await deployment.startAgent('berlin', agent, root, { nodes: fixture.nodes });
  }
  await awaitTunnels(PROXIES, AGENTS, 0);

  const replace = async ({ name, app }: (typeof SERVICES)[number]): Promise<void> => {
    await deployment.services.findLast((each) => each.name === name)?.stop(LONG_WAIT_MS);
    const since = performance.now();
    deployment.startFromFile(name, app);
    await awaitReady(name);
    if (app === 'root-proxy') await awaitTunnels([name], AGENTS, since);
    if (app === 'leaf-agent') await awaitTunnels(PROXIES, [name.replace('berlin/', '')], since);
    await eventually(async () => (await balancer.healthy()).size === PROXIES.length, LONG_WAIT);
  };

  /** The release that runs writes the data of `round`, and its client makes the load. */
  const moveTo = async (program: Command, services: typeof SERVICES, round: number): Promise<void> => {
    await fixture.write(round);
    const before = await fixture.readDecisions();
    assert.partialDeepStrictEqual(before, listExpectedDecisions(round));
    const [file, ...first] = fixture.program;
    const forward = spawn(file, [...first, 'forward', 'web.berlin:80', ...fixture.userFlags(`anna${round}`)], {
      env: childEnvironment(),
      stdio: ['ignore', 'pipe', 'inherit'],
    });
    t.after(() => forward.kill('SIGKILL'));
    const url = `http://${/127\.0\.0\.1:\d+/.exec(String(await once(forward.stdout, 'data')))?.[0]}`;
    const failures: string[] = [];
    let [count, step, isLoaded] = [0, '', true];
    // The kernel resets the connections that are queued when a root proxy closes its port, so the client tries again.
    const openPhotos = (user: string): Promise<number> =>
      fixture.openApp(user, 'photos.apps.test').catch((error: NodeJS.ErrnoException) => {
        if (error.code !== 'ECONNRESET' || !PROXIES.includes(step)) throw error;
        return fixture.openApp(user, 'photos.apps.test');
      });
    const dials = {
      forward: async () =>
        assert.equal(await (await fetch(url, { signal: AbortSignal.timeout(WAIT_MS) })).text(), 'web'),
      app: async () => assert.equal(await openPhotos(`anna${round}`), 200),
      denied: async () => assert.notEqual(await openPhotos(`boss${round}`), 200),
    };
    const load = Object.entries(dials).map(async ([kind, dial]) => {
      for (; isLoaded; count += 1, await delay(PAUSE_MS))
        await dial().catch((error: unknown) => failures.push(`${kind} during ${step}: ${errorMessage(error)}`));
    });
    try {
      deployment.program = fixture.program = program;
      for (const [index, service] of services.entries()) {
        step = service.name;
        await replace(service);
        // Here the two services of one kind run different releases.
        if (index % 2 === 0) assert.partialDeepStrictEqual(before, await fixture.readConnections(), `after ${step}`);
      }
    } finally {
      isLoaded = false;
      await Promise.all(load);
      forward.kill();
    }
    assert.deepEqual(failures, []);
    // The release shows the policy without the one key that it does not know.
    const policy = String(before['policy']).replaceAll('plainIdentityHeaders: true', '');
    assert.deepEqual(await fixture.readDecisions(), { ...before, policy });
    t.diagnostic(`${count} dials worked, and ${Object.keys(before).length} decisions are the same`);
  };
  await moveTo(current, SERVICES, 1);
  await moveTo(released, SERVICES.toReversed(), 2);
});
