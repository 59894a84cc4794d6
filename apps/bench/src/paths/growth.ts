/** What administrators' commands cost the servers. */
import assert from 'node:assert/strict';
import { writeFileSync } from 'node:fs';
import { setTimeout as delay } from 'node:timers/promises';
import { EVENT } from '@xylem/service';
import { READY_MS } from '../run.ts';
import { readOwnCpuSeconds, readUsage } from '../usage.ts';
import type { Scene } from './scene.ts';
import { runAttempt } from './trial.ts';
import type { Outcome } from './trial.ts';

export interface GrowthTask {
  readonly name: string;
  readonly before?: string;
  readonly script: string;
  /** A script that prints the result, if `script` does not. */
  readonly show?: string;
  readonly expected: RegExp;
}

export interface Cost extends Outcome {
  readonly cpuMs: number;
  readonly peakMib: number;
  readonly registryStallMs: number;
  readonly proxyStallMs: number;
}

/** Lets the benchmark's deadline end a slow command, instead of the CLI's shorter one. */
const PATIENT = '--timeout 60s';
const PROBE_PAUSE_MS = 10;
/** The servers count as idle after this long with at most a fifth of a core between them. */
const IDLE_MS = 300;

export function listGrowthTasks(scene: Scene): readonly GrowthTask[] {
  const [file, folder, show] = [scene.path('edited.yaml'), scene.path('exported'), 'xylem policy get'];
  writeFileSync(file, scene.policy.replace("'web:22,443'", "'web:22,8443'"));
  const lastUser = new RegExp(`\\buser${scene.size.users - 1}\\b`);
  const showUser = (user: string): string => scene.curlApi(`/v1/users/${user}`);
  return [
    { name: 'policy set', script: `xylem policy set ${file}`, show, expected: /8443/ },
    {
      name: 'policy grant',
      script: 'xylem policy grant user7 --site site3 --node web:22 --name granted',
      show,
      expected: /granted/,
    },
    { name: 'policy revoke', script: 'xylem policy revoke user3 rule3', show, expected: /^(?![^]*\buser3\b)[^]*rule4/ },
    {
      name: 'users set --add-group',
      script: 'xylem users set user5 --add-group team1',
      show: showUser('user5'),
      expected: /"team1"/,
    },
    {
      name: 'users set --email',
      script: 'xylem users set user6 --email six@example.com',
      show: showUser('user6'),
      expected: /six@/,
    },
    { name: 'users ls', script: 'xylem users ls', expected: lastUser },
    { name: 'access report', script: 'xylem access report', expected: /\brule88\b/ },
    { name: 'export', script: 'xylem export', expected: lastUser },
    // The first apply takes the resources over, after which the other commands could not change them.
    {
      name: 'apply, unchanged',
      before: `xylem export --out ${folder} ${PATIENT}; xylem apply ${folder} ${PATIENT}`,
      script: `xylem apply ${folder}`,
      expected: /unchanged|no changes|nothing/i,
    },
  ];
}

/** Runs a task once. Its cost includes what the servers do after the command has returned. */
export async function measureCost(scene: Scene, { before, script, show, expected }: GrowthTask): Promise<Cost> {
  let cost = { cpuMs: 0, peakMib: 0, registryStallMs: 0, proxyStallMs: 0 };
  const outcome = await runAttempt(
    scene.rig.directory,
    async (trial) => {
      if (before !== undefined) await scene.shell(before);
      await waitUntilIdle(scene);
      const { pid } = scene.registry;
      // Resets the peak to the current size.
      writeFileSync(`/proc/${pid}/clear_refs`, '5');
      const [usageBefore, done] = [readUsage(pid), new AbortController()];
      trial.cleanup.defer(() => done.abort());
      const ports = scene.rig.recorder.events(EVENT.serviceStarted, scene.registry.name).at(-1)?.fields;
      const addresses = [`127.0.0.1:${Number(ports?.['opsPort'])}`, scene.proxy.addresses.ops];
      const stalls = Promise.all(addresses.map((address) => findLongestStall(address, done.signal)));
      const output = await trial.time((signal) => scene.shell(`${script} ${PATIENT}`, signal));
      await waitUntilIdle(scene);
      done.abort();
      const [[registryStallMs = 0, proxyStallMs = 0], { cpuSeconds, peakMib }] = [await stalls, readUsage(pid)];
      assert.ok(Number.isFinite(registryStallMs + proxyStallMs), 'a server has stopped answering');
      cost = { cpuMs: 1_000 * (cpuSeconds - usageBefore.cpuSeconds), peakMib, registryStallMs, proxyStallMs };
      const result = show === undefined ? output : await scene.shell(show);
      assert.ok(expected.test(result), `the result does not match ${expected}: ${result.slice(0, 500)}`);
    },
    1,
  );
  return { ...outcome, ...cost };
}

/** Resolves with the longest time that a health request took, or Infinity if one failed. */
async function findLongestStall(address: string, until: AbortSignal): Promise<number> {
  let longestMs = 0;
  try {
    while (!until.aborted) {
      const startedAt = performance.now();
      await (await fetch(`http://${address}/healthz`, { signal: AbortSignal.timeout(READY_MS) })).text();
      longestMs = Math.max(longestMs, performance.now() - startedAt);
      await delay(PROBE_PAUSE_MS);
    }
    return longestMs;
  } catch {
    return Infinity;
  }
}

async function waitUntilIdle({ registry, proxy }: Scene): Promise<void> {
  const readCpuMs = (): number => 1_000 * (readOwnCpuSeconds(registry.pid) + readOwnCpuSeconds(proxy.service.pid));
  for (let waitedMs = 0; waitedMs < READY_MS; waitedMs += IDLE_MS) {
    const beforeMs = readCpuMs();
    await delay(IDLE_MS);
    if (readCpuMs() - beforeMs <= IDLE_MS / 5) return;
  }
}
