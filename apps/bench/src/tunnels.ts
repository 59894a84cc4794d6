/** Starts the tunnels under test. */
import { spawnSync } from 'node:child_process';
import { join } from 'node:path';
import { EVENT } from '@xylem/service';
import { DeploymentFiles, ECHO_PORT } from '@xylem/harness';
import type { Rig, Service } from '@xylem/harness';
import { readReleases, shippedReleaseCommand } from '@xylem/testkit';
import { TUNNEL_CATALOG, TUNNEL_PATHS } from './catalog.ts';
import type { TunnelEntry } from './catalog.ts';
import { LoadConnection, timeDial } from './load.ts';
import type { ClientEndpoint } from './load.ts';
import { OTHER_TUNNELS } from './other-tunnels.ts';
import type { TunnelCommands } from './other-tunnels.ts';
import { READY_MS, freePort, portOfAddress, retryUntilReady, startListening, xylemVersion } from './run.ts';
import type { BenchCommand, BenchRun } from './run.ts';
import { assertConnectionsSealed, userCommand } from './sealing.ts';

/** A running tunnel, which connects the user to the node. */
export interface BenchTunnel extends StartedTunnel {
  readonly name: string;
  /** Title of the results table for the tunnel's path. */
  readonly table: string;
}

interface StartedTunnel {
  readonly endpoint: ClientEndpoint;
  /** The processes that forward data, indexed by role: `server`, `agent` and, on some paths, `client`. */
  readonly processes: Readonly<Record<string, Service>>;
  readonly registry?: Service;
}

export interface TunnelTarget {
  /** Port of the node. */
  readonly node: number;
  /** Address for the connections between each agent and its server. Defaults to 127.0.0.1. */
  readonly linkHost?: string;
  /** Checks that a connection reaches the node. Defaults to a dial to processes/node.ts. */
  readonly probe?: (endpoint: ClientEndpoint) => Promise<unknown>;
}

const NODE = `echo.berlin:${ECHO_PORT}`;

/** Starts the named tunnels and reports those that are not installed. No two tunnels share a process. */
export async function startTunnels(
  run: BenchRun,
  names: readonly string[],
  { node, linkHost = '127.0.0.1', probe = timeDial }: TunnelTarget,
): Promise<readonly BenchTunnel[]> {
  const tunnels: BenchTunnel[] = [];
  for (const name of names) {
    const entry = TUNNEL_CATALOG[name];
    if (entry === undefined) {
      throw new Error(`unknown tunnel "${name}"; choose from ${Object.keys(TUNNEL_CATALOG).join(', ')}`);
    }
    const other = OTHER_TUNNELS[name];
    const release = entry.isRelease ? readReleases().at(-1) : undefined;
    const version = other === undefined ? (release?.name ?? xylemVersion()) : readVersion(other.programs);
    run.report.version(name, version);
    if (version === undefined) continue;
    let started: StartedTunnel;
    if (other === undefined) {
      const xylem = release && (await shippedReleaseCommand(release));
      started = await startXylem(await run.createRig({ xylem }), entry, node, linkHost);
    } else {
      const [tunnel, users, spare] = await Promise.all([freePort(run.rig), freePort(run.rig), freePort(run.rig)]);
      const files = new DeploymentFiles(join(run.rig.directory, name));
      const commands = await other.commands({ tunnel, users, spare, node, linkHost, files });
      started = { endpoint: { port: users }, processes: await startProcesses(run.rig, name, commands, tunnel) };
    }
    await retryUntilReady(Object.values(started.processes), () => probe(started.endpoint));
    tunnels.push({ name, table: TUNNEL_PATHS[entry.path], ...started });
  }
  return tunnels;
}

/** Starts a deployment with the default limits. */
async function startXylem(
  rig: Rig,
  { path, transport }: TunnelEntry,
  node: number,
  linkHost: string,
): Promise<StartedTunnel> {
  const registry = await rig.startRegistry();
  const { service: server, addresses } = await rig.startProxy('p1');
  const root = `${linkHost}:${portOfAddress(addresses.public)}`;
  const agent = await rig.startAgent('berlin', 'a1', { root, transport, echo: `127.0.0.1:${node}` });
  const claimed = (): unknown => rig.recorder.events(EVENT.claimRecorded, agent.name)[0];
  await rig.recorder.until(`${agent.name} has its claim`, claimed, READY_MS);
  if (path === 'published') {
    return { endpoint: { port: await rig.publish(NODE) }, processes: { server, agent }, registry };
  }
  const port = await freePort(rig);
  const flags = transport === undefined ? [] : ['--transport', transport];
  const forward = userCommand(rig, addresses.public, 'forward', ...flags, `${port}:${NODE}`);
  const client = await startListening(rig, 'forward', forward, port);
  const connection = await LoadConnection.open({ port });
  await retryUntilReady([client], () => assertConnectionsSealed(rig, addresses.public, 1));
  connection.close();
  return { endpoint: { port }, processes: { server, agent, client }, registry };
}

async function startProcesses(
  rig: Rig,
  name: string,
  { listener, ...commands }: TunnelCommands,
  tunnelPort: number,
): Promise<Record<string, Service>> {
  const first = listener ?? 'server';
  const listening = await startListening(rig, `${name}-${first}`, commands[first], tunnelPort);
  const entries = Object.entries(commands).map(([role, [program, ...args]]): [string, Service] => [
    role,
    role === first ? listening : rig.run(`${name}-${role}`, program, args),
  ]);
  return Object.fromEntries(entries);
}

/** Returns the version of the first program, or undefined if any of the programs is not installed. */
export function readVersion(programs: readonly BenchCommand[]): string | undefined {
  const results = programs.map(([program, ...args]) => spawnSync(program, args, { encoding: 'utf8' }));
  if (results.some(({ error }) => error !== undefined)) return undefined;
  const text = results.map(({ stdout, stderr }) => stdout + stderr).join('\n');
  return /(?<![\d:.])\d+\.\d+[\w.]*/.exec(text)?.[0] ?? '(unknown version)';
}
