import { execFileSync, spawn } from 'node:child_process';
import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import { networkInterfaces } from 'node:os';
import type { Rig, Service } from '@xylem/harness';
import { LoadConnection, timeDial, timeEchoes } from './load.ts';
import { quantile } from './report.ts';
import { READY_MS, helperCommand, startNode } from './run.ts';
import type { BenchRun } from './run.ts';
import { startTunnels } from './tunnels.ts';
import type { BenchTunnel } from './tunnels.ts';
import { Turns } from './turns.ts';

const ROUND_TRIP_MS = 40;
/** A connection to this address arrives at the same port of 127.0.0.1, with a delay in both directions. */
export const DISTANT_HOST = '127.0.0.2';
const DEVICE = 'delay0';
/**
 * Settings for the private network namespace. The default initial receive buffer holds only two packets of this link's
 * size, which sometimes keeps Linux from growing it for many seconds.
 */
const KERNEL_SETTINGS = [
  `conf.${DEVICE}.route_localnet=1`,
  `conf.${DEVICE}.rp_filter=0`,
  'tcp_rmem=4096 4194304 33554432',
];
const WARM_DIALS = 21;
const MIB = 1_048_576;
/** Transfers are smaller than on plain loopback, because the link makes them several times slower. */
const SIZE_DIVISOR = 6;
/**
 * Creates a TUN device and runs a command with the device as file descriptor 3. This takes an ioctl (TUNSETIFF with
 * IFF_TUN and IFF_NO_PI), which Node.js cannot make.
 */
const OPEN_TUN = `$^F = 3; my $request = pack("Z16 s x22", "${DEVICE}", 0x1001);
open(TUN, "+<", "/dev/net/tun") && ioctl(TUN, 0x400454ca, $request) or die "cannot create a TUN device: $!";
exec @ARGV`;

/** Reports whether this process runs in a new network namespace, in which no interface is up yet. */
export function isInEmptyNetwork(): boolean {
  return Object.keys(networkInterfaces()).length === 0;
}

/** Runs this program again, with other arguments, in a new network namespace. */
export async function runInEmptyNetwork(args: readonly string[]): Promise<void> {
  const user = process.getuid?.() === 0 ? [] : ['--map-current-user', '--keep-caps'];
  const child = spawn('unshare', ['--net', ...user, process.execPath, process.argv[1] ?? '', ...args], {
    stdio: 'inherit',
  });
  const stop = (): void => void child.kill();
  process.once('exit', stop);
  const [code, signal] = await once(child, 'exit');
  process.off('exit', stop);
  if (code === 0) return;
  console.error(`the benchmark in the network namespace exited with ${code ?? signal}`);
  process.exitCode = 1;
}

export function enableLoopback(): void {
  ip('link set lo up');
}

/** Measures one connection through each tunnel while the agent is 40 ms of round trip away from the server. */
export async function benchDistance(run: BenchRun): Promise<void> {
  const { rig, options, report } = run;
  await startDelayedLink(rig, ROUND_TRIP_MS);
  const tunnels = await startTunnels(run, options.only, { node: await startNode(rig), linkHost: DISTANT_HOST });
  for (const { name, endpoint } of tunnels) {
    const [echoMs = 0] = await timeEchoes(endpoint, 1, 0);
    if (echoMs < ROUND_TRIP_MS) throw new Error(`${name} bypasses the delayed link: an echo took only ${echoMs} ms`);
  }
  const turns = new Turns(tunnels, options.restMs);
  const mib = Math.ceil(options.mib / SIZE_DIVISOR);
  for (let round = 0; round < options.rounds; round += 1) await turns.each((tunnel) => measure(run, tunnel, mib));
  report.about(
    `In a private network namespace, a TUN device delays every packet between the agent and the server by ${ROUND_TRIP_MS / 2} ms in each direction. It has the MTU of loopback, no loss and no bandwidth limit, and TCP receive buffers start at 4 MiB. The user is next to the server.`,
    `After at least ${options.restMs / 1_000} s of idle time, one new connection transferred ${mib} MiB twice in each direction. The "after idle" transfer includes TCP slow start. The "warm" dial is the median of the next ${WARM_DIALS}, sent back to back. Rounds: ${options.rounds}.`,
  );
}

async function measure({ report }: BenchRun, { name, table, endpoint }: BenchTunnel, mib: number): Promise<void> {
  report.record(table, `ms per dial at ${ROUND_TRIP_MS} ms RTT, after idle`, name, await timeDial(endpoint));
  const connection = await LoadConnection.open(endpoint);
  await connection.transfer('down', 1);
  for (const direction of ['up', 'down'] as const) {
    for (const state of ['after idle', 'warm']) {
      const startedAt = performance.now();
      await connection.transfer(direction, mib * MIB);
      const rate = (mib * MIB) / 1_000 / (performance.now() - startedAt);
      report.record(table, `MB/s at ${ROUND_TRIP_MS} ms RTT, 1 connection ${direction}, ${state}`, name, rate);
    }
  }
  connection.close();
  const dialsMs: number[] = [];
  while (dialsMs.length < WARM_DIALS) dialsMs.push(await timeDial(endpoint));
  report.record(table, `ms per dial at ${ROUND_TRIP_MS} ms RTT, warm`, name, quantile(dialsMs, 0.5));
}

/** Routes `DISTANT_HOST` through processes/delay.ts. Unlike netem, a TUN device is available in almost every kernel. */
export async function startDelayedLink(
  rig: Rig,
  roundTripMs: number,
  mode: 'report' | 'quiet' = 'quiet',
): Promise<Service> {
  const link = rig.run('link', 'perl', ['-e', OPEN_TUN, ...helperCommand('delay', `${roundTripMs / 2}`, mode)]);
  await rig.recorder.until('the link is ready', () => rig.recorder.events('link.ready', link.name)[0], READY_MS);
  execFileSync('sysctl', ['-qw', ...KERNEL_SETTINGS.map((setting) => `net.ipv4.${setting}`)]);
  ip(`link set ${DEVICE} mtu 65535 txqueuelen 10000 up`);
  ip(`route add ${DISTANT_HOST}/32 dev ${DEVICE} src 127.0.0.1 table local`);
  return link;
}

/** Returns the bytes that have entered the delayed link, in both directions. */
export function countLinkBytes(): number {
  const [, received] = new RegExp(`${DEVICE}: *(\\d+)`).exec(readFileSync('/proc/net/dev', 'utf8')) ?? [];
  if (received === undefined) throw new Error('the delayed link has not been started');
  return Number(received);
}

/** Gives the link another round trip, Ethernet's MTU, and a rate limit to and from one port. */
export function narrowLink(link: Service, roundTripMs: number, kbits: number, port: number): void {
  ip(`link set ${DEVICE} mtu 1500`);
  link.writeLine(`${roundTripMs / 2} ${kbits} ${port}`);
}

function ip(command: string): void {
  execFileSync('ip', command.split(' '));
}
