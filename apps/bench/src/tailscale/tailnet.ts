/** A private Tailscale network: the user and the hub in the benchmark's network namespace, and two sites in their own. */
import { mkdirSync } from 'node:fs';
import { networkInterfaces } from 'node:os';
import { join } from 'node:path';
import type { Rig, Service } from '@xylem/harness';
import { createNamespace } from '../namespace.ts';
import { retryUntilReady, runCommand, waitUntilAccepting } from '../run.ts';
import type { BenchCommand, BenchRun } from '../run.ts';
import { TAILSCALE_VERSION, findMissingPrerequisite, tailscalePath } from './build.ts';

interface Daemon {
  readonly service: Service;
  /** The `tailscale` command for this daemon. */
  readonly cli: BenchCommand;
  /** Address within the tailnet. */
  readonly host: string;
}

export interface TailnetSite extends Daemon {
  readonly path: 'direct' | 'relayed';
  /** Prefix that runs a command at the site. */
  readonly launcher: BenchCommand;
}

export interface Tailnet {
  readonly user: Daemon;
  readonly relay: Service;
  readonly sites: readonly TailnetSite[];
}

const HUB = '10.77.0.1';
/** A direct path can send a few packets through the relay, such as a WireGuard handshake. */
const MIN_PATH_PERCENT = 99;
/** Connects site number $1 to the namespace of process $2. Neither has a default route. */
const LINK = `ip link set lo up
ip link add eth0 up type veth peer name site$1 netns $2
nsenter --target=$2 --net sh -ec "ip address add 10.77.$1.1/24 dev site$1; ip link set site$1 up"
ip address add 10.77.$1.2/24 dev eth0
ip route add ${HUB} via 10.77.$1.1`;
/** Hides this machine's resolver, system bus, Tailscale state and environment. */
const ISOLATE = `for path in /run /var/lib /etc; do mount -n -t tmpfs tmpfs $path; done
cd "$0"; exec setpriv --pdeathsig KILL env -i PATH="$PATH" HOME="$0" TS_DISABLE_PORTMAPPER=1 "$@"`;

/** Starts the tailnet, or reports the missing prerequisite and resolves with undefined. */
export async function startTailnet({ rig, report }: BenchRun): Promise<Tailnet | undefined> {
  if (Object.keys(networkInterfaces()).join() !== 'lo') throw new Error('Tailscale needs a private network namespace');
  const missing = findMissingPrerequisite();
  report.version('tailscale', missing === undefined ? TAILSCALE_VERSION : undefined);
  if (missing !== undefined) {
    const reason = `Tailscale was not measured, because it needs ${missing}.`;
    console.error(reason);
    report.about(reason);
    return undefined;
  }
  await runCommand(['sh', '-ec', `ip link set lo mtu 1500; ip address add ${HUB} dev lo`]);
  const certificate = ['-certmode=manual', '-certdir=.', `-hostname=${HUB}`];
  const derper = [tailscalePath('derper'), '-c=derper.json', `-a=${HUB}:443`, '-http-port=-1', '-mesh-psk-file='];
  const relay = runIsolated(rig, 'derper', [...derper, ...certificate]);
  await waitUntilAccepting({ host: HUB, port: 443 }, relay);
  await waitUntilAccepting({ host: HUB, port: 80 }, runIsolated(rig, 'control', [tailscalePath('control'), HUB]));
  const sites: TailnetSite[] = [];
  for (const path of ['direct', 'relayed'] as const) {
    const launcher = await createNamespace(rig, `site-${path}`, '--net', LINK, `${sites.length + 1}`, `${process.pid}`);
    const prefix = [`TS_DEBUG_ALWAYS_USE_DERP=${path === 'relayed'}`, ...launcher];
    sites.push({ path, launcher, ...(await startDaemon(rig, `tailscale-${path}`, prefix)) });
  }
  const user = await startDaemon(rig, 'tailscale-user', []);
  for (const { path, host, service } of sites) {
    const ping: BenchCommand = [...user.cli, 'ping', '--timeout=1s', `--until-direct=${path === 'direct'}`, host];
    await retryUntilReady([user.service, service], () => runCommand(ping));
  }
  report.about(
    "Tailscale uses TUN devices, `cmd/derper` with TLS and its test coordination server, without netfilter rules or DNS. One client reaches two sites, each in a network namespace behind a veth pair. UDP is disabled at the relayed site. Xylem and the client's link to the relay use loopback. Every link has an MTU of 1,500, and there is no route out.",
    `A run with traffic fails unless each site's counters show that at least ${MIN_PATH_PERCENT} % of its bytes took the stated path.`,
  );
  return { user, relay, sites };
}

/** Rejects unless the site's traffic so far took the path that it is meant to measure. */
export async function assertPathTaken({ path, cli }: TailnetSite): Promise<void> {
  const metrics = await runCommand([...cli, 'metrics', 'print']);
  const sumBytes = (label: string): number =>
    [
      ...metrics.matchAll(new RegExp(`^tailscaled_(?:in|out)bound_bytes_total\\{path="${label}\\w*"\\} (\\S+)`, 'gm')),
    ].reduce((sum, [, bytes]) => sum + Number(bytes), 0);
  const [taken, total] = [sumBytes(path === 'direct' ? 'direct' : 'derp'), sumBytes('')];
  const summary = `${taken} of the ${total} bytes of Tailscale's ${path} site took that path`;
  if (total === 0 || taken * 100 < total * MIN_PATH_PERCENT) throw new Error(`only ${summary}`);
  console.error(summary);
}

async function startDaemon(rig: Rig, name: string, prefix: readonly string[]): Promise<Daemon> {
  const socket = `--socket=${join(rig.directory, name, 'socket')}`;
  const flags = ['--no-logs-no-support', `--statedir=${join(rig.directory, name)}`, socket];
  const service = runIsolated(rig, name, [...prefix, tailscalePath('tailscaled'), ...flags]);
  const cli: BenchCommand = [tailscalePath('tailscale'), socket];
  const settings = [`--login-server=http://${HUB}`, `--hostname=${name}`, '--accept-dns=false', '--netfilter-mode=off'];
  await retryUntilReady([service], () => runCommand([...cli, 'up', '--timeout=15s', ...settings]));
  return { service, cli, host: (await runCommand([...cli, 'ip', '-4'])).trim() };
}

function runIsolated(rig: Rig, name: string, command: readonly string[]): Service {
  const home = join(rig.directory, name);
  mkdirSync(home);
  return rig.run(name, 'unshare', ['--mount', 'sh', '-ec', ISOLATE, home, ...command]);
}
