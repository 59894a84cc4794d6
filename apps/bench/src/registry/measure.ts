/** Measures what a stored fleet and its renewals cost a registry. */
import { readdirSync, statSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { errorMessage } from '@xylem/base';
import type { ProxyInstance, Rig, Service } from '@xylem/harness';
import { EVENT } from '@xylem/service';
import { startEtcd } from '@xylem/testkit';
import type { EtcdProcess } from '@xylem/testkit';
import { xylemVersion } from '../run.ts';
import type { BenchRun } from '../run.ts';
import { readUsage } from '../usage.ts';
import { listFleetTasks, runXylem } from './commands.ts';
import { RenewalReplay } from './replay.ts';
import { RECORDS_PER_TRANSACTION, siteName, storeFleet } from './stored-fleet.ts';

interface Scene {
  readonly rig: Rig;
  readonly proxy: ProxyInstance;
  /** The first registry gets all renewals while it responds. */
  readonly registries: [Service, Service];
  readonly replay: RenewalReplay;
  readonly record: (row: string, value: number) => void;
}

const TABLE = 'A registry with a stored fleet';
const HOUR_MS = 3_600_000;
const MIB = 1_048_576;
const PAUSE_MS = 4_000;
/** The part of the run in which there are only renewals. */
const STEADY_SHARE = 0.6;
const MAX_SETTLING_SECONDS = 60;
const LISTED_SITES = 5;

/** Returns the settings that docs/operate/large-fleets.md gives for a fleet. */
function chooseSettings(agents: number): { readonly tunnelsPerAgent: number; readonly certificateTtlMs: number } {
  return { tunnelsPerAgent: 3, certificateTtlMs: agents > 10_000 ? 12 * HOUR_MS : HOUR_MS };
}

export async function benchRegistry(run: BenchRun): Promise<void> {
  const { agents, seconds } = run.options;
  const flags = [`--max-txn-ops=${RECORDS_PER_TRANSACTION}`];
  const etcd = await startEtcd({ durable: true, heartbeatIntervalMs: 100, electionTimeoutMs: 1_000, flags });
  run.report.version('xylem', xylemVersion());
  run.report.about(
    `Two registries share one etcd. The first gets all renewals, with three tunnels per machine and certificates that last ${chooseSettings(agents).certificateTtlMs / HOUR_MS} h.`,
    'The machines are only records, without tunnels or claims. One real root proxy holds a lease and serves the commands.',
  );
  try {
    const scene = await prepare(run, etcd);
    const end = delay(seconds * 1_000);
    await runSteps(scene, {
      renewals: () => measureRenewals(scene, seconds * STEADY_SHARE),
      'listing one site': () => measureSiteListing(scene, agents),
      commands: () => measureFleetTasks(scene),
      pause: () => pauseRegistry(scene),
      restart: () => restartRegistries(scene),
      totals: () => end.then(() => recordTotals(scene, etcd)),
    });
  } finally {
    await etcd.dispose();
  }
}

async function prepare({ createRig, options: { agents }, report }: BenchRun, etcd: EtcdProcess): Promise<Scene> {
  const { tunnelsPerAgent, certificateTtlMs } = chooseSettings(agents);
  const rig = await createRig({
    etcd: [etcd.endpoint],
    registry: { tunnelsPerAgent, authority: { certificateTtlMs } },
    hasAuditFiles: true,
    registryStartMs: 120_000,
  });
  const machines = await storeFleet(etcd.endpoint, agents, certificateTtlMs);
  const registries = await Promise.all([rig.startRegistry(), rig.startReplica('r2')]);
  const proxy = await rig.startProxy('p1');
  await waitUntilIdle(registries);
  const addresses = registries.map((registry) => findAddress(rig, registry, 'port'));
  const fleet = { agents, tunnelsPerAgent, certificateTtlMs, machines, registries: addresses };
  const record = (row: string, value: number): void =>
    report.record(TABLE, row, `${agents.toLocaleString('en')} machines`, value);
  return { rig, proxy, registries, replay: await RenewalReplay.create(rig, fleet), record };
}

/** Waits for the end of the work that follows a start, such as the first sweep of the identities. */
async function waitUntilIdle(registries: readonly Service[]): Promise<void> {
  const readCpuSeconds = (): number => registries.reduce((total, { pid }) => total + readUsage(pid).cpuSeconds, 0);
  for (let seconds = 0; seconds < MAX_SETTLING_SECONDS; seconds += 2) {
    const before = readCpuSeconds();
    await delay(2_000);
    if (readCpuSeconds() - before < 0.2) return;
  }
  console.error(`the registries are still busy ${MAX_SETTLING_SECONDS} s after their start`);
}

/** Runs the steps beside the replay. A step that fails is counted, and does not end the run. */
async function runSteps({ replay, record }: Scene, steps: Record<string, () => Promise<void>>): Promise<void> {
  let failures = 0;
  replay.start();
  for (const [name, step] of Object.entries(steps)) {
    await step().catch((error: unknown) => {
      failures += 1;
      console.error(`${name} failed: ${errorMessage(error)}`);
    });
  }
  replay.close();
  record('failed steps of the benchmark', failures);
}

async function measureRenewals(scene: Scene, seconds: number): Promise<void> {
  const { rig, registries, replay, record } = scene;
  // A process measures its stalls from the first scrape onwards.
  await readStallMs(scene);
  const [startedAt, auditBytes] = [performance.now(), readAuditBytes(rig)];
  const before = registries.map(({ pid }) => readUsage(pid).cpuSeconds);
  await delay(seconds * 1_000);
  const elapsed = (performance.now() - startedAt) / 1_000;
  const shares = registries.map(({ pid }, at) => (100 * (readUsage(pid).cpuSeconds - (before[at] ?? 0))) / elapsed);
  record('failed requests, during renewals', replay.counts.failed);
  record('renewals per second, certificates', replay.counts.certificates / elapsed);
  record('renewals per second, statements', replay.counts.statements / elapsed);
  record('% of a core, the registry that renews', shares[0] ?? 0);
  record('% of a core, the other registry', shares[1] ?? 0);
  record('resident MiB, during renewals', readUsage(registries[0].pid).residentMib);
  record('MB of audit log per day', (((readAuditBytes(rig) - auditBytes) / elapsed) * 86_400) / 1e6);
  record('ms of the longest stall, during renewals', await readStallMs(scene));
}

/** Suspends the replay, whose CPU time would hide that of the listing. */
async function measureSiteListing({ rig, proxy, registries, replay, record }: Scene, agents: number): Promise<void> {
  const readCpuMs = (): number =>
    [...registries, proxy.service].reduce((total, { pid }) => total + readUsage(pid).cpuSeconds * 1_000, 0);
  replay.stop();
  try {
    // The first listing also loads code.
    await runXylem(rig, proxy, 'ls', siteName(0));
    const before = readCpuMs();
    for (let site = 1; site <= LISTED_SITES; site += 1) await runXylem(rig, proxy, 'ls', siteName(agents - site));
    record('CPU ms to list one site, registries and root proxy', (readCpuMs() - before) / LISTED_SITES);
  } finally {
    replay.start();
  }
}

async function measureFleetTasks(scene: Scene): Promise<void> {
  const { rig, proxy, registries, record } = scene;
  let failures = 0;
  for (const [name, task] of Object.entries(listFleetTasks(rig, proxy))) {
    const startedAt = performance.now();
    try {
      await task();
      record(`seconds, ${name}`, (performance.now() - startedAt) / 1_000);
    } catch (error) {
      failures += 1;
      console.error(`${name} failed after ${Math.round(performance.now() - startedAt)} ms: ${errorMessage(error)}`);
    }
    record(`ms of the longest stall, during ${name}`, await readStallMs(scene));
  }
  record('failed commands', failures);
  record('resident MiB, peak', Math.max(...registries.map(({ pid }) => readUsage(pid).peakMib)));
  record('resident MiB, peak of the root proxy', readUsage(proxy.service.pid).peakMib);
}

async function pauseRegistry({ registries: [registry] }: Scene): Promise<void> {
  registry.kill('SIGSTOP');
  await delay(PAUSE_MS);
  registry.kill('SIGCONT');
  await delay(2 * PAUSE_MS);
}

/** Restarts the registries one at a time, so that the root proxy's session moves wherever it was. */
async function restartRegistries(scene: Scene): Promise<void> {
  const { rig, registries, record } = scene;
  for (const [index, start] of [() => rig.startRegistry(), () => rig.startReplica('r2')].entries()) {
    await registries[index]?.stop(PAUSE_MS);
    const startedAt = performance.now();
    const { name } = (registries[index] = await start());
    // The event, which names the ports, can arrive after the registry is ready.
    await rig.recorder.until('a start', () => rig.recorder.events(EVENT.serviceStarted, name, startedAt)[0], PAUSE_MS);
    record('seconds, starting a registry', (performance.now() - startedAt) / 1_000);
    record('ms of the longest stall, while the other registry restarts', await readStallMs(scene));
  }
}

async function recordTotals(scene: Scene, etcd: EtcdProcess): Promise<void> {
  const { rig, replay, record } = scene;
  await delay(PAUSE_MS);
  const count = (event: string): number => rig.recorder.events(event).length;
  record('requests repeated at the other registry', replay.counts.repeated);
  record('failed requests, in the whole run', replay.counts.failed);
  record('lost leases', Math.max(count(EVENT.memberExpired), count(EVENT.memberLost)));
  record('lost watches', count(EVENT.watchRestarted));
  record("MiB of etcd's database", statSync(join(etcd.dataDir, 'member', 'snap', 'db')).size / MIB);
  record('ms of the longest stall, after a restart', await readStallMs(scene));
  for (const service of [...scene.registries, scene.proxy.service]) console.error(service.recentWarnings());
}

/** Returns the longest event loop delay of any registry since the previous call. It includes serving the metrics. */
async function readStallMs({ rig, registries }: Scene): Promise<number> {
  const stalls = registries.map(async (registry) => {
    const url = `http://${findAddress(rig, registry, 'opsPort')}/metrics`;
    const text = await (await fetch(url, { signal: AbortSignal.timeout(30_000) })).text();
    return 1_000 * Number(/^process_event_loop_delay_seconds\{quantile="1"\} (.+)$/m.exec(text)?.[1]);
  });
  return Math.max(...(await Promise.all(stalls)));
}

function findAddress({ recorder }: Rig, { name }: Service, field: 'port' | 'opsPort'): string {
  return `127.0.0.1:${Number(recorder.events(EVENT.serviceStarted, name).at(-1)?.fields[field])}`;
}

function readAuditBytes(rig: Rig): number {
  const directory = join(rig.directory, 'registry');
  const files = readdirSync(directory).filter((name) => name.startsWith('audit'));
  return files.reduce((total, name) => total + statSync(join(directory, name)).size, 0);
}
