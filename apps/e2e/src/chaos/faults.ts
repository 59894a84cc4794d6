/** The faults of the chaos test. With at most one from each tier, a healthy path to the node always remains. */
import assert from 'node:assert/strict';
import { connect } from 'node:net';
import type { Socket } from 'node:net';
import { limitCpu } from '@xylem/testkit';
import { eventually, LONG_WAIT } from '@xylem/testkit/eventually';
import { PORTS } from './deployment.ts';
import type { Deployment, Host } from './deployment.ts';

/** Lets dials fail for this long from now. */
export type Forgive = (allowanceMs: number) => void;

export interface Fault {
  readonly name: string;
  readonly tier: 'registry' | 'proxy' | 'agent' | 'visitors' | 'operator';
  /** How long dials may fail after the fault begins or ends, if not as long as `ALLOWANCE_MS` says for its tier. */
  readonly allowanceMs?: number;
  /** Set if the fault never ends. */
  readonly isFinal?: boolean;
  /** Set if the manual says that open connections are lost. */
  readonly endsConnections?: boolean;
  /** What a warning or failure of `xylem doctor` must say, if the fault is one that it can detect. */
  readonly diagnosis?: RegExp;
  /** Set if only a connection through the load balancer can show this fault. */
  readonly isInBalancer?: boolean;
  /** A root proxy that cannot answer clients during this fault. */
  readonly silences?: Host;
  /** Replaces the usual check of `xylem status` and `xylem doctor`. */
  checkReports?(): Promise<void>;
  set(isActive: boolean, forgive: Forgive): unknown;
}

/** How long the manual lets dials fail. The paths are under docs/. */
const ALLOWANCE_MS = {
  /** L4 and L5 in internals/guarantees.md, and "One of several registries" in internals/decisions/failures.md. */
  registry: 0,
  /** "When a member freezes" in reference/connectivity.md: the liveness timeout or the lease, and a new tunnel. */
  proxy: 13_000,
  /** L13, and "an agent's lane" in internals/decisions/deadlines.md. */
  agent: 1_400,
  /** "Clock skew" in troubleshooting.md names no time beyond its limits, so this is the longest failover. */
  wrongClock: 33_000,
  visitors: 0,
  /** "Separate registries" in operate/backup-and-restore.md, and operate/upgrade.md. */
  operator: 0,
} as const;

export function findAllowanceMs(faults: readonly Fault[]): number {
  return Math.max(...faults.map(({ tier, allowanceMs }) => allowanceMs ?? ALLOWANCE_MS[tier]));
}

const CROWD = { size: 1_300, intervalMs: 15 } as const;
const THROTTLED_CORES = 0.1;
/** Minutes. The first two are within the tolerance of every signature, and the others are not. */
const CLOCK_ERRORS = [0.5, -0.5, 30, -30];

export function listFaults(deployment: Deployment): readonly Fault[] {
  const { balancer, registries, proxies, agents } = deployment;
  const others = (hosts: readonly Host[], host: Host): readonly Host[] => hosts.filter((each) => each !== host);
  return [
    ...registries.flatMap((host): Fault[] => {
      const [tier, diagnosis] = ['registry', new RegExp(`${host.address}:7100`)] as const;
      const etcd = new RegExp(`${host.address}:2379`);
      const pauseEtcd = (isActive: boolean): void => void host.daemon?.kill(isActive ? 'SIGSTOP' : 'SIGCONT');
      return [
        { tier, diagnosis, ...pause(host) },
        { tier, diagnosis, ...vanish(host) },
        { tier, ...throttle(host) },
        { tier, diagnosis: etcd, name: `pause etcd on ${host.name}`, set: pauseEtcd },
        ...partitions(host, others(registries, host)).map((each) => ({ tier, diagnosis: etcd, ...each })),
        ...CLOCK_ERRORS.slice(0, 2).map((minutes) => ({ tier, diagnosis, ...skew(host, minutes) })),
      ];
    }),
    loseQuorum(deployment),
    ...proxies.flatMap((host): Fault[] => {
      const [tier, diagnosis] = ['proxy', new RegExp(`\\b${host.name}\\b`)] as const;
      return [
        { tier, diagnosis, silences: host, ...pause(host) },
        { tier, diagnosis, ...vanish(host) },
        { tier, ...throttle(host) },
        ...partitions(host, registries).map((each) => ({ tier, diagnosis, ...each })),
        ...partitions(host, others(proxies, host))
          .slice(1)
          .map((each) => ({ tier, diagnosis: /root proxy p\d/, ...each })),
        ...partitions(host, [balancer]).map((each) => ({ tier, diagnosis, isInBalancer: true, ...each })),
        ...CLOCK_ERRORS.map((minutes) => ({
          tier,
          diagnosis,
          ...(Math.abs(minutes) > 1 && { silences: host }),
          ...skew(host, minutes),
        })),
      ];
    }),
    ...agents.flatMap((host) =>
      [
        pause(host),
        { endsConnections: true, ...vanish(host) },
        ...partitions(host, [balancer]),
        ...CLOCK_ERRORS.map((minutes) => skew(host, minutes)),
      ].map((each): Fault => ({ tier: 'agent', diagnosis: new RegExp(`berlin/${host.name}`), ...each })),
    ),
    ...agents.map((host): Fault => ({ tier: 'agent', ...throttle(host) })),
    { tier: 'visitors', diagnosis: /capacity/, ...crowd(balancer) },
  ];
}

type Effect = Pick<Fault, 'name' | 'set' | 'allowanceMs' | 'isFinal'>;

function vanish(host: Host): Effect {
  return { name: `vanish ${host.name}`, isFinal: true, set: (isActive) => isActive && host.vanish() };
}

function loseQuorum({ laptop, registries: [r1, ...lost] }: Deployment): Fault {
  return {
    name: 'lose the quorum',
    tier: 'registry',
    set: (isActive) => Promise.all(lost.map(async (host) => (isActive ? host.killDaemon() : host.startEtcd()))),
    async checkReports() {
      const blames = /12:2379 does not.*13:2379 does not/s;
      const { input } = await eventually(() => laptop.run(['doctor']), blames, LONG_WAIT);
      assert.doesNotMatch(input, /11:2379 does not|the registry at|remove it|revoke/);
      assert.match(await laptop.run(['status']), /status from p\d: (?:store unreachable|no registry)/);
      const script = "fetch('http://127.0.0.1:9100/metrics').then((response) => response.text()).then(console.log)";
      const metrics = await r1.run(['-e', script], '', r1.inNamespace([process.execPath]));
      assert.match(metrics, /^xylem_store_member_down\{address="10.0.0.12:2379"\} 1$/m);
    },
  };
}

function pause(host: Host): Effect {
  return { name: `pause ${host.name}`, set: (isActive) => host.service?.signal(isActive ? 'SIGSTOP' : 'SIGCONT') };
}

function throttle(host: Host): Effect {
  let lift: (() => void) | undefined;
  return {
    name: `throttle ${host.name}`,
    set(isActive) {
      lift?.();
      lift = isActive ? limitCpu(host.service?.pid ?? assert.fail('no service runs'), THROTTLED_CORES) : undefined;
    },
  };
}

function skew(host: Host, minutes: number): Effect {
  return {
    name: `clock of ${host.name} off by ${minutes} min`,
    allowanceMs: Math.abs(minutes) > 1 ? ALLOWANCE_MS.wrongClock : 0,
    set: (isActive) => host.setClock(isActive ? minutes / 60 : 0),
  };
}

/** Returns the two one-way partitions between a host and its peers. */
function partitions(host: Host, peers: readonly Host[]): readonly Effect[] {
  const names = peers.map(({ name }) => name).join('+');
  return [
    {
      name: `drop ${names} to ${host.name}`,
      set: (isActive) => peers.forEach((peer) => host.setDropping(peer, isActive)),
    },
    {
      name: `drop ${host.name} to ${names}`,
      set: (isActive) => peers.forEach((peer) => peer.setDropping(host, isActive)),
    },
  ];
}

/** Idle visitors of the published port keep arriving, in greater numbers than both agents admit. */
function crowd({ address }: Host): Effect {
  const visitors = new Set<Socket>();
  let timer: NodeJS.Timeout | undefined;
  const visit = (): void => {
    if (visitors.size >= CROWD.size) return;
    const socket = connect(PORTS.published, address).resume();
    visitors.add(socket.on('error', () => undefined).on('close', () => visitors.delete(socket)));
  };
  return {
    name: 'crowd',
    set(isActive) {
      clearInterval(timer);
      if (isActive) timer = setInterval(visit, CROWD.intervalMs);
      else for (const socket of visitors) socket.destroy();
    },
  };
}
