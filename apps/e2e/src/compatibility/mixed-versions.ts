/** Every release from 0.2 on works with this checkout, in every combination of client and services. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { EVENT } from '@xylem/service';
import { shippedReleaseCommand } from '@xylem/testkit';
import type { Release } from '@xylem/testkit';
import { xylemCommand, ECHO_PORT } from '@xylem/harness';
import type { Command } from '@xylem/harness';
import { JoinedDeployment } from '@xylem/e2e-kit/joined-deployment';
import { WAIT_MS } from '@xylem/testkit/deadlines';

const HOUR_MS = 3_600_000;
const VERSIONS = ['released', 'current'] as const;
type Version = (typeof VERSIONS)[number];

const COMBINATIONS = VERSIONS.flatMap((client) =>
  VERSIONS.flatMap((proxy) => VERSIONS.map((agent) => ({ client, proxy, agent }))),
);

export function testMixedVersions(release: Release): void {
  test(`client, root proxy, agent and registry can each be ${release.name} or current`, async (context) => {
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
        // The current client needs a sealed lane, which 0.2 lacks.
        const isRefused = release.name === '0.2' && client === 'current' && [proxy, agent].includes('released');
        const isExpected = isRefused ? out === '' && err.includes('offers no end-to-end encryption') : out === line;
        if (!isExpected) failed.push(`${line}: ${err}`);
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
      for (const version of VERSIONS) {
        // An agent reaches the root proxy of its own version through the other.
        const root = version === 'released' ? proxies.current : proxies.released;
        deployment.program = programs[version];
        await deployment.joinAgent(version, 'a1', root);
        await deployment.startAgent(version, 'a1', root);
      }
      for (const version of VERSIONS) await happened(EVENT.claimRecorded, `${version}/a1`, VERSIONS.length);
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
