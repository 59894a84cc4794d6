/** Measures memory when idle, and how much of it is returned after a load with failures. */
import { setTimeout as delay } from 'node:timers/promises';
import { ECHO_PORT } from '@xylem/harness';
import type { Rig, Service } from '@xylem/harness';
import { EVENT } from '@xylem/service';
import { LoadConnection, timeDial } from './load.ts';
import type { ClientEndpoint } from './load.ts';
import { READY_MS, freePort, helperCommand, startListening, startNode, xylemVersion } from './run.ts';
import type { BenchRun } from './run.ts';
import { userCommand } from './sealing.ts';
import { readProportionalMib, readUsage } from './usage.ts';

const NODE = `echo.berlin:${ECHO_PORT}`;
const MIB = 1_048_576;
const CONCURRENCY = 8;
const MESSAGE = Buffer.alloc(32_768);
const STALL_MS = 1_000;
const RECOVERY_MS = 60_000;

export async function benchMemory(run: BenchRun): Promise<void> {
  const { rig, options, report } = run;
  report.version('xylem', xylemVersion());
  await rig.startRegistry();
  const { service: proxy, addresses } = await rig.startProxy('p1');
  const [echo, port] = [`127.0.0.1:${await startNode(rig)}`, await freePort(rig)];
  const { root, breakLink } = await startLink(rig, addresses.public);
  const startAgent = async (leaf: string, enabled: boolean): Promise<Service> => {
    const settings = { root, echo, ignoresStdin: true, config: { upgrade: { enabled } } };
    const agent = await rig.startAgent(leaf, 'a1', settings);
    await rig.recorder.until('the claim', () => rig.recorder.events(EVENT.claimRecorded, agent.name)[0], READY_MS);
    return agent;
  };
  const [plain, agent] = await Promise.all([startAgent('oslo', false), startAgent('berlin', true)]);
  const processes = { 'agent with upgrades': agent, 'root proxy': proxy };
  await delay(options.restMs);
  record(run, 'idle', { agent: plain, ...processes });

  const forward = userCommand(rig, addresses.public, 'forward', `${port}:${NODE}`);
  const loaded = { ...processes, 'xylem forward': await startListening(rig, 'forward', forward, port) };
  const endpoints = [{ port }, { port: await rig.publish(NODE) }];
  for (let round = 0; round < options.rounds; round += 1) await runBurst(run, endpoints, breakLink);
  record(run, 'at the end of the load', loaded);
  await delay(RECOVERY_MS);
  record(run, 'a minute later', loaded);
  report.about(
    `The load is ${options.rounds} bursts, each split between xylem forward and a published port.`,
    `A burst opens ${options.dials} connections, echoes 32 KiB on each, and transfers ${options.mib} MiB while the agent's link stalls and breaks. Each connection then echoes another 32 KiB and is closed, and one short-lived connection is opened in its place.`,
    "An agent's figures include its supervisor. PSS divides the executable's pages among the processes that share them, so use the RSS figure for an agent that is the only Xylem process on its machine.",
  );
}

/** Starts a relay at `root`. `breakLink` stalls it, and then replaces it. */
export async function startLink(rig: Rig, to: string): Promise<{ root: string; breakLink: () => Promise<void> }> {
  const port = await freePort(rig);
  const start = (): Promise<Service> => startListening(rig, 'link', helperCommand('relay', `${port}`, to), port);
  let link = await start();
  const breakLink = async (): Promise<void> => {
    link.kill('SIGSTOP');
    await delay(STALL_MS);
    link.kill('SIGKILL');
    await link.exited;
    link = await start();
  };
  return { root: `127.0.0.1:${port}`, breakLink };
}

function record({ report }: BenchRun, row: string, services: Readonly<Record<string, Service>>): void {
  for (const [column, service] of Object.entries(services)) {
    if (service.pid === undefined || service.exit !== undefined) throw service.failure('has exited:');
    report.record('Memory', `MiB RSS, ${row}`, column, readUsage(service.pid).residentMib);
    report.record('Memory', `MiB PSS, ${row}`, column, readProportionalMib(service.pid));
  }
}

async function runBurst(
  { options }: BenchRun,
  endpoints: readonly ClientEndpoint[],
  fail: () => Promise<void>,
): Promise<void> {
  const workers = endpoints.flatMap((endpoint) => Array.from({ length: CONCURRENCY }, () => endpoint));
  const groups = await Promise.all(
    workers.map(async (endpoint) => {
      const bulk = await LoadConnection.open(endpoint);
      return { endpoint, bulk, echoing: await openEchoing(endpoint, options.dials / workers.length) };
    }),
  );
  const bytes = Math.ceil((options.mib * MIB) / workers.length);
  await Promise.all([fail(), ...groups.map(({ bulk }, index) => bulk.transfer(index % 2 ? 'up' : 'down', bytes))]);
  await Promise.all(
    groups.map(async ({ endpoint, bulk, echoing }) => {
      bulk.close();
      for (const connection of echoing) await connection.echo(MESSAGE);
      for (const connection of echoing) {
        connection.close();
        await timeDial(endpoint);
      }
    }),
  );
}

async function openEchoing(endpoint: ClientEndpoint, count: number): Promise<readonly LoadConnection[]> {
  const connections: LoadConnection[] = [];
  while (connections.length < count) {
    const connection = await LoadConnection.open(endpoint);
    connection.startEcho();
    await connection.echo(MESSAGE);
    connections.push(connection);
  }
  return connections;
}
