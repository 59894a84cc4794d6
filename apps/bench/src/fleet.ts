import { setTimeout as delay } from 'node:timers/promises';
import { GrpcChannel } from '@xylem/grpc';
import { fileTlsSource } from '@xylem/trust/pki';
import { AdminService } from '@xylem/wire/admin';
import { DOMAIN, ECHO_PORT } from '@xylem/harness';
import type { Rig, Service } from '@xylem/harness';
import { Agents } from './agents.ts';
import { LoadConnection } from './load.ts';
import type { Entrance } from './load.ts';
import { quantile } from './report.ts';
import { ownVersion, reached } from './tunnels.ts';
import type { BenchRun } from './tunnels.ts';
import { usageOf } from './usage.ts';

const TABLE = 'A fleet of leaf agents';
const KIB_PER_MIB = 1_024;
const DIAL_PAUSE_MS = 50;
const ADMINISTRATOR_MS = 10_000;
/** A change has settled once the services' total CPU usage is within this fraction of a core of the baseline. */
const QUIET_SHARE = 0.05;

/** Measures the cost of many idle leaf clusters, the cost of policy and membership changes, and reconnect time. */
export async function fleet({ rig, options, report }: BenchRun): Promise<void> {
  const { agents, restMs, seconds } = options;
  const record = (row: string, value: number): void => report.record(TABLE, row, `${agents} agents`, value);
  report.version('xylem', ownVersion());
  const registry = await rig.startRegistry();
  const p1 = await rig.startProxy('p1');
  const idleShare = async (): Promise<number> => {
    await delay(restMs);
    const idling = coreMs(p1.service);
    await delay(seconds * 1_000);
    return idling() / (seconds * 1_000);
  };
  const aloneShare = await idleShare();
  const alone = usageOf(p1.service.pid);
  const attaching = coreMs(p1.service);
  const started = await Agents.start(rig, agents);
  record('s until all have claimed the first root proxy', await started.claim(p1));
  record('core-ms of the root proxy for each agent that attaches', attaching() / agents);

  const fullShare = await idleShare();
  const full = usageOf(p1.service.pid);
  record('KiB resident for each idle agent', ((full.residentMib - alone.residentMib) * KIB_PER_MIB) / agents);
  record('% of a core for each idle agent', ((fullShare - aloneShare) * 100) / agents);

  const policy = await costOf([registry, p1.service], fullShare, () => changePolicy(rig));
  record('core-s of registry and root proxy for a change of policy', policy);

  const second = rig.startProxy('p2');
  const told = await costOf([registry, p1.service], fullShare, () => second);
  record('core-s of both to tell all agents of a second root proxy', told);

  const p2 = await second;
  const entrance = { port: Number(p2.addresses.public.split(':').at(-1)), node: `echo.berlin:${ECHO_PORT}` };
  await reached(entrance, await rig.startAgent('berlin', 'a1', { root: p2.addresses.public }));
  const users = new Users(entrance);
  p1.service.kill('SIGKILL');
  await p1.service.exited;
  await rig.startProxy('p1');
  record('s until all are back after the first was killed and replaced', await started.claim(p1));
  const { delaysMs, failures } = await users.stop();
  record('dials through the second root proxy meanwhile', delaysMs.length + failures);
  record('of these failed', failures);
  record('ms a dial, p50', quantile(delaysMs, 0.5));
  record('ms a dial, p99', quantile(delaysMs, 0.99));
  report.about(
    'Each agent is the only one of its leaf cluster and has a TLS connection of its own. It attaches, answers PINGs and comes back as any agent; a process holds up to 5,000 of them.',
    `The root proxy was observed for ${seconds} s with no agent and with all of them, each time after ${restMs / 1_000} s of rest.`,
  );
}

/** Returns a function that reports the CPU time, in milliseconds, that the service has used since this call. */
function coreMs({ pid }: Service): () => number {
  const before = usageOf(pid).cpuSeconds;
  return () => (usageOf(pid).cpuSeconds - before) * 1_000;
}

/** Returns the CPU seconds that the services spend on a change before their usage returns to the baseline. */
async function costOf(
  services: readonly Service[],
  idleShare: number,
  change: () => Promise<unknown>,
): Promise<number> {
  const used = (): number => services.reduce((sum, { pid }) => sum + usageOf(pid).cpuSeconds, 0);
  const before = used();
  await change();
  for (let last = before, seconds = 1; ; seconds += 1) {
    await delay(1_000);
    const now = used();
    if (seconds > 2 && now - last < idleShare + QUIET_SHARE) return now - before - seconds * idleShare;
    last = now;
  }
}

/** Adds a rule to the policy. */
async function changePolicy(rig: Rig): Promise<void> {
  const tls = fileTlsSource(rig.user.tls);
  const channel = new GrpcChannel({ address: rig.registryAddress, tls, serverName: `registry.${DOMAIN}` });
  try {
    await channel.connect();
    const { yaml, version } = await channel.unary(AdminService.getPolicy, { version: 0n }, ADMINISTRATOR_MS);
    const rule = "  - { name: another, allow: [everyone], leaves: ['*'], nodes: [another] }";
    const wish = { yaml: `${yaml}${rule}\n`, expectedVersion: version, checkOnly: false };
    await channel.unary(AdminService.setPolicy, wish, ADMINISTRATOR_MS);
  } finally {
    channel.close();
    tls.close();
  }
}

/** Dials a node repeatedly until stopped. */
class Users {
  readonly #delaysMs: number[] = [];
  #failures = 0;
  #stopped = false;
  readonly #done: Promise<void>;

  constructor(entrance: Entrance) {
    this.#done = this.#run(entrance);
  }

  async stop(): Promise<{ readonly delaysMs: readonly number[]; readonly failures: number }> {
    this.#stopped = true;
    await this.#done;
    return { delaysMs: this.#delaysMs, failures: this.#failures };
  }

  async #run(entrance: Entrance): Promise<void> {
    while (!this.#stopped) {
      const since = performance.now();
      try {
        (await LoadConnection.open(entrance)).close();
        this.#delaysMs.push(performance.now() - since);
      } catch {
        this.#failures += 1;
      }
      await delay(DIAL_PAUSE_MS);
    }
  }
}
