/** Every release of the support window works with this checkout, in every combination of client and services. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { EVENT } from '@xylem/service';
import { shippedReleaseCommand } from '@xylem/testkit';
import { xylemCommand, ECHO_PORT } from '@xylem/harness';
import type { Command } from '@xylem/harness';
import { JoinedDeployment } from '@xylem/e2e-kit/joined-deployment';
import { AGENT_RELEASES, SERVER_RELEASES } from '@xylem/e2e-kit/supported-releases';
import { WAIT_MS } from '@xylem/testkit/deadlines';

const HOUR_MS = 3_600_000;
const VERSIONS = ['released', 'current'] as const;
type Version = (typeof VERSIONS)[number];

/** Each agent has a site of its own. */
const AGENTS = new Map<string, Command>([['current', xylemCommand()]]);
for (const release of AGENT_RELEASES)
  AGENTS.set(`v${release.name.replaceAll('.', '-')}`, await shippedReleaseCommand(release));

const COMBINATIONS = VERSIONS.flatMap((client) =>
  VERSIONS.flatMap((proxy) => [...AGENTS.keys()].map((agent) => ({ client, proxy, agent }))),
);

for (const release of SERVER_RELEASES) {
  test(`client, root proxy and registry can each be ${release.name} or current, with every supported agent`, async (context) => {
    const programs: Readonly<Record<Version, Command>> = {
      released: await shippedReleaseCommand(release),
      current: xylemCommand(),
    };
    const started = performance.now();
    const proxies = { released: '', current: '' };
    const deployment = await JoinedDeployment.create({ certificateTtlMs: HOUR_MS });
    const { recorder } = deployment;
    const happened = (event: string, service: string, times: number, since = 0): Promise<true> => {
      const look = (): true | undefined => recorder.events(event, service, since).length >= times || undefined;
      return recorder.until(`${service}: ${event} ${times} times`, look, WAIT_MS);
    };
    /** Sends a line through every combination and reports those that did not echo it. */
    const assertForwarded = async (registry: Version): Promise<void> => {
      const failed: string[] = [];
      for (const { client, proxy, agent } of COMBINATIONS) {
        deployment.program = programs[client];
        const args = ['connect', `echo.${agent}:${ECHO_PORT}`, '--identity-dir', deployment.userDir];
        const line = `client ${client}, root proxy ${proxy}, agent ${agent}, registry ${registry}`;
        const { out, err } = await deployment.xylem([...args, '--root', proxies[proxy]], line);
        if (out !== line) failed.push(`${line}: ${err}`);
      }
      assert.deepEqual(failed, []);
    };

    try {
      deployment.program = programs.released;
      const registry = await deployment.startRegistry();
      for (const version of VERSIONS) {
        deployment.program = programs[version];
        proxies[version] = (await deployment.startProxy(version)).addresses.public;
      }
      for (const [site, program] of AGENTS) {
        // An agent reaches the root proxy of its own age through the other.
        const root = site === 'current' ? proxies.released : proxies.current;
        deployment.program = program;
        await deployment.joinAgent(site, 'a1', root);
        await deployment.startAgent(site, 'a1', root);
      }
      for (const site of AGENTS.keys()) await happened(EVENT.claimRecorded, `${site}/a1`, VERSIONS.length);
      await assertForwarded('released');

      await registry.stop(WAIT_MS);
      const since = performance.now();
      deployment.program = programs.current;
      await deployment.startRegistry();
      for (const version of VERSIONS) await happened(EVENT.registryConnected, version, 1, since);
      await deployment.logInAgain([]);
      await assertForwarded('current');
      const seconds = Math.round((performance.now() - started) / 1_000);
      context.diagnostic(`${2 * COMBINATIONS.length} combinations worked in ${seconds} s`);
    } finally {
      await deployment.close();
    }
  });
}
