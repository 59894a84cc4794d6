/**
 * A site behind a NAT, each in a network namespace of its own. The calling process must also run in a private
 * namespace, whose loopback ports the site reaches at `NatSite.ROOT_HOST`. Needs unshare, nsenter, ip, sysctl and nft.
 */
import { execFileSync } from 'node:child_process';
import { networkInterfaces } from 'node:os';
import { EVENT } from '@xylem/service';
import type { Command } from './config.ts';
import type { Rig, RigAgentOptions } from './rig.ts';

const READY_MS = 120_000;
const ECHO_PORT = 7_007;
const READY_LINE = JSON.stringify({ event: EVENT.serviceReady });
const ECHO_SERVER = `net.createServer((socket) => socket.on('error', () => {}).pipe(socket))
  .listen(${ECHO_PORT}, () => console.log('${READY_LINE}'));
process.stdin.on('end', process.exit).resume();`;
/** Packets of a forgotten flow are dropped without a reset, which is the hardest case to detect. */
const NAT_RULES = `table ip nat {
  chain outbound { type nat hook postrouting priority 100; oifname wan masquerade; }
  chain unsolicited { type filter hook input priority 0; policy drop; }
}`;
const METER_RULES = `table ip traffic {
  chain received { type filter hook input priority 0; iifname uplink counter; }
  chain sent { type filter hook output priority 0; oifname uplink counter; }
}`;

/** Returns each packet to a new TUN device after a delay. Unlike netem, such a device is in almost every kernel. */
const DELAY_LINE = `use Time::HiRes 'time'; $| = 1; my ($seconds, $request, @queue) = ($ARGV[0], pack('Z16 s x22', 'delay', 0x1001));
open(TUN, '+<', '/dev/net/tun') && ioctl(TUN, 0x400454ca, $request) or die "cannot create a TUN device: $!";
print '${READY_LINE}', "\\n"; vec(my $watched, fileno(TUN), 1) = 1; vec($watched, fileno(STDIN), 1) = 1;
while (1) {
  select(my $ready = $watched, undef, undef, @queue ? $queue[0][0] - time : undef);
  exit if vec($ready, fileno(STDIN), 1);
  if (vec($ready, fileno(TUN), 1)) { sysread(TUN, my $packet, 65536); push @queue, [time + $seconds, $packet] }
  syswrite(TUN, (shift @queue)->[1]) while @queue && $queue[0][0] <= time;
}`;

export interface SlowLink {
  readonly kilobitsPerSecond: number;
  readonly roundTripMs: number;
  /** The NAT drops a packet that would wait for longer. */
  readonly queueMs: number;
}

export class NatSite {
  static readonly ROOT_HOST = '192.0.2.1';
  static #count = 0;
  readonly name: string;
  /** The agent's name in the rig's log. */
  readonly agent: string;
  readonly #rig: Rig;
  readonly #natPid: number;
  readonly #sitePid: number;

  private constructor(rig: Rig, name: string, natPid: number, sitePid: number) {
    this.name = name;
    this.agent = `${name}/a1`;
    this.#rig = rig;
    this.#natPid = natPid;
    this.#sitePid = sitePid;
  }

  /** Creates the namespaces, which last until the rig closes. */
  static async create(rig: Rig, name: string, timeoutSeconds: number): Promise<NatSite> {
    if (NatSite.#count === 0) exposeLoopback();
    NatSite.#count += 1;
    const [link, subnet] = [`nat${NatSite.#count}`, `100.64.${NatSite.#count}`];
    const nat = await startNamespace(rig, `${name}-nat`, ['sh', '-c', `echo '${READY_LINE}'; exec cat`]);
    const site = await startNamespace(rig, `${name}-echo`, [process.execPath, '-e', ECHO_SERVER]);
    runIn(
      process.pid,
      `ip link add name ${link} type veth peer name wan netns ${nat}`,
      configureLink(link, `${subnet}.1`),
    );
    runIn(
      nat,
      `ip link add name lan type veth peer name uplink netns ${site}`,
      configureLink('wan', `${subnet}.2`),
      configureLink('lan', '10.0.0.1'),
      `ip route add default via ${subnet}.1`,
      'sysctl -qw net.ipv4.ip_forward=1',
      `nft '${NAT_RULES}'`,
    );
    runIn(
      site,
      'ip link set lo up',
      configureLink('uplink', '10.0.0.2'),
      'ip route add default via 10.0.0.1',
      `nft '${METER_RULES}'`,
    );
    const created = new NatSite(rig, name, nat, site);
    created.setIdleTimeout(timeoutSeconds);
    return created;
  }

  /** Sets how long the NAT remembers an idle flow. For an open flow, it applies from the next packet. */
  setIdleTimeout(seconds: number): void {
    runIn(this.#natPid, `sysctl -qw net.netfilter.nf_conntrack_tcp_timeout_established=${seconds}`);
  }

  /** Makes the NAT drop the packets that match an nftables expression, without a reset. */
  drop(expression: string): void {
    runIn(
      this.#natPid,
      `nft 'table ip loss { chain forwarded { type filter hook forward priority 0; ${expression} drop; }; }'`,
    );
  }

  /** Returns the local ports of the site's TCP connections to the port of `address`. */
  listPorts(address: string): readonly string[] {
    const sockets = runIn(this.#sitePid, `ss -Hnt state established dport = :${address.split(':').at(-1)}`);
    return [...sockets.matchAll(/10\.0\.0\.2:(\d+)/g)].map(([, port = '']) => port);
  }

  /** A command that runs another one in the site. */
  get launcher(): Command {
    return ['nsenter', `--target=${this.#sitePid}`, '--net'];
  }

  /** Limits the rate in each direction, and delays the packets that the site sends. Needs perl and tc. */
  async slowDown({ kilobitsPerSecond, roundTripMs, queueMs }: SlowLink): Promise<void> {
    const [program, ...args] = [...this.launcher, 'perl', '-e', DELAY_LINE, `${roundTripMs / 1_000}`] as const;
    const { name } = this.#rig.run(`${this.name}-delay`, program, args);
    const { recorder } = this.#rig;
    await recorder.until(`${name} is ready`, () => recorder.events(EVENT.serviceReady, name)[0], READY_MS);
    runIn(
      this.#sitePid,
      'sysctl -qw net.ipv4.ip_forward=1 net.ipv4.conf.delay.accept_local=1',
      'sysctl -qw net.ipv4.conf.all.rp_filter=0 net.ipv4.conf.delay.rp_filter=0',
      'ip link set dev delay gso_max_segs 1 up',
      'ip route add default dev delay src 10.0.0.2 table 7',
      'ip rule add iif lo lookup 7',
    );
    const limit = `root tbf rate ${kilobitsPerSecond}kbit burst 1600 latency ${queueMs}ms`;
    runIn(this.#natPid, `tc qdisc add dev wan ${limit}`, `tc qdisc add dev lan ${limit}`);
  }

  /** Forwards port 22 of the NAT to the site, and returns the NAT's address. */
  forwardSsh(): string {
    const rule = 'type nat hook prerouting priority -100; iifname wan tcp dport 22 dnat to 10.0.0.2;';
    runIn(this.#natPid, `nft 'table ip nat { chain inbound { ${rule} }; }'`);
    return /inet ([\d.]+)/.exec(runIn(this.#natPid, 'ip -4 address show dev wan'))?.[1] ?? '';
  }

  /** Starts the site's agent, and resolves when it holds a claim. `options.root` is a loopback address of the caller. */
  async startAgent(options: RigAgentOptions): Promise<void> {
    const { recorder } = this.#rig;
    await this.#rig.startAgent(this.name, 'a1', {
      ...options,
      root: options.root.replace('127.0.0.1', NatSite.ROOT_HOST),
      echo: `127.0.0.1:${ECHO_PORT}`,
      launcher: this.launcher,
    });
    const claimed = (): unknown => recorder.events(EVENT.claimGranted, this.agent)[0];
    await recorder.until(`${this.agent} holds a claim`, claimed, READY_MS);
  }

  /** Returns the bytes of all IP packets that the site has sent and received. */
  countBytes(): number {
    const counters = runIn(this.#sitePid, 'nft list table ip traffic').matchAll(/bytes (\d+)/g);
    return [...counters].reduce((sum, [, bytes]) => sum + Number(bytes), 0);
  }
}

function exposeLoopback(): void {
  if (Object.keys(networkInterfaces()).some((name) => name !== 'lo'))
    throw new Error("a NatSite changes its caller's firewall; run this program under unshare --net");
  const redirect = `type nat hook prerouting priority -100; ip daddr ${NatSite.ROOT_HOST} dnat to 127.0.0.1;`;
  runIn(
    process.pid,
    'sysctl -qw net.ipv4.conf.all.route_localnet=1',
    `nft 'table ip root { chain inbound { ${redirect} }; }'`,
  );
}

/** Segmentation offload is turned off, so that the headers of every packet are counted. */
function configureLink(link: string, address: string): string {
  return `ip address add ${address}/24 dev ${link}; ip link set dev ${link} gso_max_segs 1 up`;
}

async function startNamespace(rig: Rig, name: string, command: readonly string[]): Promise<number> {
  const { pid } = rig.run(name, 'unshare', ['--net', ...command]);
  await rig.recorder.until(`${name} is ready`, () => rig.recorder.events(EVENT.serviceReady, name)[0], READY_MS);
  return pid;
}

/** Runs shell commands in the network namespace of a process. */
function runIn(pid: number, ...commands: readonly string[]): string {
  const script = ['PATH="$PATH:/usr/sbin:/sbin"', ...commands].join('\n');
  return execFileSync('nsenter', [`--target=${pid}`, '--net', 'sh', '-ec', script], { encoding: 'utf8' });
}
