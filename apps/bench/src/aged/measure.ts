/** Measures the work that could grow with a deployment's history, through the real commands. */
import assert from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdirSync, rmSync, statSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { childEnvironment } from '@xylem/harness';
import type { ProxyInstance, Rig, Service } from '@xylem/harness';
import { startSshd } from '@xylem/testkit';
import type { SshdProcess } from '@xylem/testkit';
import { eventually } from '@xylem/testkit/eventually';
import { fillStore } from '../fill-store.ts';
import { runXylem } from '../registry/commands.ts';
import { READY_MS, retryUntilReady, xylemVersion } from '../run.ts';
import type { BenchRun } from '../run.ts';
import { userCommand } from '../sealing.ts';
import { readInputMib, readUsage } from '../usage.ts';
import { AuditHistory, DAY_MS, MIB, buildPolicy, buildUsers, copyRecordings } from './history.ts';
import { indexPath, scaleHistory, userName, writeRecording } from './history.ts';
import type { HistorySize } from './history.ts';

interface Scene {
  readonly rig: Rig;
  readonly size: HistorySize;
  readonly record: (row: string, value: number) => void;
}

const TABLE = 'A deployment after a year';
const NODE = 'web.berlin';
const EXPORT_DAYS = 30;
const SEARCH_TIMEOUT_MS = 600_000;
const IDLE_CPU_SECONDS = 0.035;
const MAX_SETTLING_SECONDS = 120;

export async function benchAged(run: BenchRun): Promise<void> {
  run.report.version('xylem', xylemVersion());
  run.report.about(
    'Size 10 has 2 GiB of audit log and 50,000 recordings on one root proxy, and 2,000 users, 1,000 rules and 500 apps in the embedded store of one registry.',
    'The files are generated and in the page cache. The first start has no cache of the recordings, as after an upgrade.',
    'Times include the start of the CLI. The time of a first session counts from the readiness of the root proxy, and includes the return of the agent.',
  );
  const sshd = await startSshd();
  try {
    for (const size of run.options.sizes) await measureSize(run, sshd, size);
  } finally {
    await sshd.dispose();
  }
}

async function measureSize(run: BenchRun, sshd: SshdProcess, scale: number): Promise<void> {
  const size = scaleHistory(scale);
  const directory = join(run.rig.directory, `size-${scale}`);
  const [auditFile, recordings] = [join(directory, 'audit'), join(directory, 'recordings')];
  mkdirSync(recordings, { recursive: true });
  const rig = await run.createRig({
    policy: buildPolicy(size),
    hasAuditFiles: true,
    proxy: { audit: { file: auditFile }, recordings: { dir: recordings } },
  });
  const record: Scene['record'] = (row, value) => run.report.record(TABLE, row, `size ${scale}`, value);
  const scene = { rig, size, record };
  const audit = new AuditHistory(size);
  const eventBytes = audit.write(auditFile);
  const root = await prepare(scene, sshd, recordings);

  const registry = await measure(scene, 'starting the registry', () => rig.startRegistry());
  await waitUntilIdle(registry);
  record('CPU seconds, registry, from its start until idle', readUsage(registry.pid).cpuSeconds);
  const nodes = [{ name: 'web', ports: [{ port: 22, address: sshd.address }] }];
  const startAgent = (): Promise<Service> => rig.startAgent('berlin', 'a1', { root, config: { nodes } });
  const [firstProxy, firstAgent] = await measureStart(scene, 'first start', startAgent);
  for (const service of [firstAgent, firstProxy.service]) await service.stop(READY_MS);
  const [proxy, agent] = await measureStart(scene, 'restart', startAgent);
  for (let round = 0; round < run.options.rounds; round += 1)
    await measure(scene, 'a later recorded session', () => runXylem(rig, proxy, 'ssh', NODE, 'true'));
  const admin = ['--admin-dir', join(rig.directory, 'registry', 'admin'), '--registry', rig.registryAddress];
  await measure(scene, 'backup', () =>
    runXylem(rig, proxy, 'backup', '--unencrypted', ...admin, join(directory, 'backup')),
  );
  record('resident MiB, registry, peak', readUsage(registry.pid).peakMib);
  await measureSearches(scene, proxy, audit, eventBytes);
  record('resident MiB, root proxy, peak', readUsage(proxy.service.pid).peakMib);
  for (const service of [agent, proxy.service, registry]) await service.stop(READY_MS);
  rmSync(directory, { recursive: true });
}

/** Runs the deployment once, adds the users and recordings, and returns the address of the stopped root proxy. */
async function prepare({ rig, size }: Scene, sshd: SshdProcess, recordings: string): Promise<string> {
  const id = writeRecording(recordings, 0, size);
  const registry = await rig.startRegistry();
  const proxy = await rig.startProxy('p1');
  await retryUntilReady([registry], async () =>
    writeFileSync(join(sshd.directory, 'authorities'), await runXylem(rig, proxy, 'ssh-authority', NODE)),
  );
  await eventually(() => statSync(indexPath(recordings, id), { throwIfNoEntry: false }) !== undefined);
  for (const service of [proxy.service, registry]) await service.stop(READY_MS);
  rmSync(join(recordings, 'index', 'summaries.jsonl'), { force: true });
  copyRecordings(recordings, id, size);
  await fillStore(rig, buildUsers(size));
  return proxy.addresses.public;
}

async function measureStart(
  scene: Scene,
  name: string,
  startAgent: () => Promise<Service>,
): Promise<readonly [ProxyInstance, Service]> {
  const { rig, record } = scene;
  const agent = await startAgent();
  const proxy = await measure(scene, `starting the root proxy, ${name}`, () => rig.startProxy('p1'));
  await measure(scene, `the first recorded session, ${name}`, () =>
    retryUntilReady([agent], () => runXylem(rig, proxy, 'ssh', NODE, 'true')),
  );
  await waitUntilIdle(proxy.service);
  record(`CPU seconds, root proxy, from its ${name} until idle`, readUsage(proxy.service.pid).cpuSeconds);
  return [proxy, agent];
}

/** Each search must return exactly the generated events. */
async function measureSearches(
  scene: Scene,
  proxy: ProxyInstance,
  audit: AuditHistory,
  eventBytes: number,
): Promise<void> {
  const { rig, record } = scene;
  const selectDays = (agoDays: number, days: number): readonly [events: number, ...flags: string[]] => {
    const since = new Date(Date.now() - agoDays * DAY_MS);
    const until = new Date(since.getTime() + days * DAY_MS);
    const events = audit.countBetween(since.getTime(), until.getTime());
    return [events, '--since', since.toISOString(), '--until', until.toISOString()];
  };
  const exported = selectDays(200, EXPORT_DAYS);
  const searches: Record<string, readonly [events: number, ...flags: string[]]> = {
    'first audit search, one day': selectDays(300, 1),
    'audit search, another day': selectDays(100, 1),
    'audit search, one user in the whole year': [audit.countOfUser(7), '--user', userName(7), '--limit', '0'],
    [`audit export, ${EXPORT_DAYS} days`]: exported,
  };
  for (const [name, [events, ...flags]] of Object.entries(searches)) {
    const before = readInputMib(proxy.service.pid);
    const lines = await measure(scene, name, () => countLines(rig, proxy, 'audit', '--csv', ...flags));
    assert.equal(lines - 1, events, `the number of events in the ${name}`);
    record(`MiB of log, read for the ${name}`, readInputMib(proxy.service.pid) - before);
  }
  record(`MiB of log, in those ${EXPORT_DAYS} days`, (exported[0] * eventBytes) / MIB);
}

async function countLines(rig: Rig, proxy: ProxyInstance, ...words: readonly string[]): Promise<number> {
  const [program, ...args] = userCommand(rig, proxy.addresses.public, ...words);
  const options = { env: childEnvironment(), timeout: SEARCH_TIMEOUT_MS };
  const child = spawn(program, args, { ...options, stdio: ['ignore', 'pipe', 'inherit'] });
  let lines = 0;
  child.stdout.setEncoding('latin1').on('data', (text: string) => (lines += text.split('\n').length - 1));
  assert.deepEqual(await once(child, 'close'), [0, null], `xylem ${words.join(' ')}`);
  return lines;
}

async function measure<Result>({ record }: Scene, name: string, work: () => Promise<Result>): Promise<Result> {
  const startedAt = performance.now();
  const result = await work();
  record(`seconds, ${name}`, (performance.now() - startedAt) / 1_000);
  return result;
}

/** Waits for a second in which the service uses almost no CPU time. */
async function waitUntilIdle({ name, pid }: Service): Promise<void> {
  for (let seconds = 0; seconds < MAX_SETTLING_SECONDS; seconds += 1) {
    const before = readUsage(pid).cpuSeconds;
    await delay(1_000);
    if (readUsage(pid).cpuSeconds - before < IDLE_CPU_SECONDS) return;
  }
  throw new Error(`${name} is still busy after ${MAX_SETTLING_SECONDS} s`);
}
