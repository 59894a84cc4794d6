import { spawnSync } from 'node:child_process';
import { generateKeyPairSync } from 'node:crypto';
import { join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { fileURLToPath } from 'node:url';
import { EVENT } from '@xylem/service';
import { findTools, Files, ECHO_PORT, REPOSITORY, prepareSshd } from '@xylem/harness';
import type { Rig, Service } from '@xylem/harness';
import type { Report } from './report.ts';
import { LoadConnection } from './load.ts';
import type { Entrance } from './load.ts';

export interface BenchOptions {
  readonly only: readonly string[];
  readonly rounds: number;
  readonly restMs: number;
  readonly mib: number;
  readonly dials: number;
  readonly agents: number;
  readonly seconds: number;
}

/** What a bench works with. The rig ends every process that was started through it. */
export interface BenchRun {
  readonly rig: Rig;
  readonly options: BenchOptions;
  readonly report: Report;
}

/** One way from the user to the node. */
export interface Tunnel {
  readonly name: string;
  readonly entrance: Entrance;
  /** Root proxy, sshd, frps, ... */
  readonly server: number;
  /** Leaf agent, ssh, frpc, ... */
  readonly client: number;
  readonly registry?: number;
}

/** Ports of 127.0.0.1. */
interface Ends {
  /** Where the server takes its client. */
  readonly tunnel: number;
  /** Where the server takes users. */
  readonly users: number;
  readonly node: number;
}

export type Command = readonly [program: string, ...args: readonly string[]];

interface Rival {
  /** Each prints its version. The rival takes part when all are there. */
  readonly programs: readonly Command[];
  /** The server starts first. */
  readonly commands: (ends: Ends, files: Files) => Promise<{ readonly server: Command; readonly client: Command }>;
}

const NODE = `echo.berlin:${ECHO_PORT}`;
/** The bench dials as fast as the root proxy answers. These limits keep quotas out of the figures. */
const PLENTY = (): object => ({ dialsPerSecond: 10_000, dialBurst: 10_000 });
export const PROXY_SETTINGS = { limits: { perUser: PLENTY(), perLeaf: PLENTY() } };
const READY_MS = 30_000;
const POLL_MS = 50;

const tools = findTools();

const RIVALS: Readonly<Record<string, Rival>> = {
  ssh: {
    programs: [
      [tools.sshd ?? 'sshd', '-V'],
      [tools.ssh ?? 'ssh', '-V'],
    ],
    commands: async ({ tunnel, users, node }, files) => {
      const sshd = await prepareSshd(tools, files.part('ssh'), files, `127.0.0.1:${tunnel}`);
      if (sshd === undefined) throw new Error('ssh-keygen is missing');
      const checks = ['StrictHostKeyChecking=no', 'UserKnownHostsFile=/dev/null', 'ExitOnForwardFailure=yes'];
      const options = [
        '-F',
        'none',
        '-i',
        sshd.userKey,
        '-p',
        `${tunnel}`,
        ...checks.flatMap((option) => ['-o', option]),
      ];
      const forward = `127.0.0.1:${users}:127.0.0.1:${node}`;
      return {
        server: [sshd.sshd, '-D', '-e', '-f', sshd.configFile],
        client: [tools.ssh ?? 'ssh', '-N', '-R', forward, ...options, '127.0.0.1'],
      };
    },
  },
  frp: {
    programs: [
      ['frps', '--version'],
      ['frpc', '--version'],
    ],
    commands: async ({ tunnel, users, node }, files) => {
      const server = [`bindAddr = "127.0.0.1"`, `proxyBindAddr = "127.0.0.1"`, `bindPort = ${tunnel}`];
      const client = [`serverAddr = "127.0.0.1"`, `serverPort = ${tunnel}`];
      const proxy = ['[[proxies]]', 'name = "node"', 'type = "tcp"', `localPort = ${node}`, `remotePort = ${users}`];
      return {
        server: ['frps', '-c', files.writeText('frps.toml', server.join('\n'))],
        client: ['frpc', '-c', files.writeText('frpc.toml', [...client, ...proxy].join('\n'))],
      };
    },
  },
  rathole: {
    programs: [['rathole', '--version']],
    commands: async ({ tunnel, users, node }, files) => {
      const { d: secret = '', x: open = '' } = generateKeyPairSync('x25519').privateKey.export({ format: 'jwk' });
      const config = (role: string, address: string, key: string, service: string): string =>
        files.writeText(
          `rathole-${role}.toml`,
          `[${role}]\n${address} = "127.0.0.1:${tunnel}"\ndefault_token = "bench"\n` +
            `[${role}.transport]\ntype = "noise"\n[${role}.transport.noise]\n${key}\n[${role}.services.node]\n${service}\n`,
        );
      const base64 = (text: string): string => Buffer.from(text, 'base64url').toString('base64');
      const taken = `bind_addr = "127.0.0.1:${users}"`;
      const offered = `local_addr = "127.0.0.1:${node}"`;
      return {
        server: [
          'rathole',
          '--server',
          config('server', 'bind_addr', `local_private_key = "${base64(secret)}"`, taken),
        ],
        client: [
          'rathole',
          '--client',
          config('client', 'remote_addr', `remote_public_key = "${base64(open)}"`, offered),
        ],
      };
    },
  },
  chisel: {
    programs: [['chisel', '--version']],
    commands: async ({ tunnel, users, node }) => ({
      server: ['chisel', 'server', '--reverse', '--host', '127.0.0.1', '--port', `${tunnel}`],
      client: ['chisel', 'client', `http://127.0.0.1:${tunnel}`, `R:127.0.0.1:${users}:127.0.0.1:${node}`],
    }),
  },
  // Not a tunnel but what two hops cost at least in Node, unencrypted. The second hop is the one that listens first.
  relay: {
    programs: [[process.execPath, '--version']],
    commands: async ({ tunnel, users, node }) => ({
      server: relayCommand(tunnel, node),
      client: relayCommand(users, tunnel),
    }),
  },
};

export const TUNNELS = ['xylem', ...Object.keys(RIVALS)];

/** Starts processes/node.ts; resolves with its port. */
export async function startNode(rig: Rig): Promise<number> {
  const port = await freePort(rig);
  await startListening(
    rig,
    'node',
    [process.execPath, fileURLToPath(new URL('./processes/node.ts', import.meta.url)), `${port}`],
    port,
  );
  return port;
}

/** Starts the named tunnels to one port of this machine; says which are missing. */
export async function startTunnels(
  { rig, report }: BenchRun,
  node: number,
  names: readonly string[],
): Promise<readonly Tunnel[]> {
  const files = new Files(join(rig.folder, 'rivals'));
  const tunnels: Tunnel[] = [];
  for (const name of names) {
    if (!TUNNELS.includes(name)) throw new Error(`There is no tunnel "${name}", only ${TUNNELS.join(', ')}.`);
    const rival = RIVALS[name];
    const version = rival === undefined ? ownVersion() : versionOf(rival.programs);
    report.version(name, version);
    if (version === undefined) continue;
    tunnels.push(await (rival === undefined ? startXylem(rig, node) : startRival(rig, files, name, rival, node)));
  }
  return tunnels;
}

/** @param asked What the relay asks a front door for, and the file with the user's access token. */
export function relayCommand(listen: number, to: number, asked: readonly string[] = []): Command {
  const program = fileURLToPath(new URL('./processes/relay.ts', import.meta.url));
  return [process.execPath, program, `${listen}`, `${to}`, ...asked];
}

async function startXylem(rig: Rig, node: number): Promise<Tunnel> {
  const registry = await rig.startRegistry();
  const proxy = await rig.startProxy('p1');
  const agent = await rig.startAgent('berlin', 'a1', { root: proxy.addresses.public, echo: `127.0.0.1:${node}` });
  // Waits without a connection: the memory of processes that have carried none is measured first.
  const claimed = (): unknown => rig.recorder.events(EVENT.claimRecorded, agent.name)[0];
  await rig.recorder.until(`${agent.name} has its claim`, claimed, READY_MS);
  const entrance = { port: await rig.publish(NODE) };
  return { name: 'xylem', entrance, server: proxy.service.pid, client: agent.pid, registry: registry.pid };
}

async function startRival(rig: Rig, files: Files, name: string, rival: Rival, node: number): Promise<Tunnel> {
  const ends = { tunnel: await freePort(rig), users: await freePort(rig), node };
  const commands = await rival.commands(ends, files);
  const server = await startListening(rig, `${name}-server`, commands.server, ends.tunnel);
  const client = await startListening(rig, `${name}-client`, commands.client, ends.users);
  return { name, entrance: { port: ends.users }, server: server.pid, client: client.pid };
}

/** Resolves once the port takes connections. */
export async function startListening(rig: Rig, name: string, command: Command, port: number): Promise<Service> {
  const [program, ...args] = command;
  const service = rig.run(name, program, args);
  await reached({ port }, service);
  return service;
}

/** Resolves once connections of users are answered; rejects when the service has ended, or after some time. */
export async function reached(entrance: Entrance, service: Service): Promise<void> {
  const deadline = performance.now() + READY_MS;
  for (;;) {
    if (service.exit !== undefined) throw service.failure('ended before it was ready:');
    try {
      (await LoadConnection.open(entrance)).close();
      return;
    } catch (error) {
      if (performance.now() > deadline) throw new Error(`${service.name} is not ready`, { cause: error });
      await delay(POLL_MS);
    }
  }
}

export async function freePort(rig: Rig): Promise<number> {
  return portOf(await rig.freeAddress());
}

function portOf(address: string): number {
  return Number(address.slice(address.lastIndexOf(':') + 1));
}

/** undefined: a program is missing. */
function versionOf(programs: readonly Command[]): string | undefined {
  const answers = programs.map(([program, ...args]) => spawnSync(program, args, { encoding: 'utf8' }));
  if (answers.some(({ error }) => error !== undefined)) return undefined;
  const text = answers.map(({ stdout, stderr }) => stdout + stderr).join('\n');
  return /(?<![\d:.])\d+\.\d+[\w.]*/.exec(text)?.[0] ?? 'of unknown version';
}

export function ownVersion(): string {
  const { status, stdout } = spawnSync('git', ['describe', '--always', '--dirty'], {
    cwd: REPOSITORY,
    encoding: 'utf8',
  });
  return status === 0 ? stdout.trim() : 'without a commit';
}
