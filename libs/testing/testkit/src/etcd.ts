import { spawn, spawnSync } from 'node:child_process';
import type { ChildProcess } from 'node:child_process';
import { closeSync, openSync, readFileSync } from 'node:fs';
import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { WAIT_MS } from './deadlines.ts';
import { freePorts } from './ports.ts';
import { guardChild, programPath, waitForExit, waitStopped } from './process.ts';

/** Settings of one etcd process. */
export interface EtcdProcessOptions {
  /** Defaults to 10 for a single etcd and 50 for a cluster. */
  readonly heartbeatIntervalMs?: number;
  /** Defaults to 100 for a single etcd and 500 for a cluster, so that a busy machine does not lose its leader. */
  readonly electionTimeoutMs?: number;
  /** Whether to fsync before responding, as in production. Defaults to false, which makes tests faster. */
  readonly durable?: boolean;
  /** Additional command-line flags, such as `--quota-backend-bytes=16777216`. */
  readonly flags?: readonly string[];
  /** Paths of the PEM files for serving clients and peers over TLS. Defaults to plaintext. */
  readonly tls?: {
    readonly ca: string;
    readonly cert: string;
    readonly key: string;
    readonly requireClientCertificate: boolean;
  };
  /** How long to wait for /health to succeed at startup. Defaults to 15,000. */
  readonly startTimeoutMs?: number;
}

/** A real etcd on 127.0.0.1 with a temporary data directory. It is killed when this process exits for any reason. */
export interface EtcdProcess {
  /** Client URL, such as `http://127.0.0.1:40001`. It does not change after `restart()`. */
  readonly endpoint: string;
  /** The endpoint as host:port. */
  readonly address: string;
  readonly port: number;
  /** Data directory. It can be copied or replaced while etcd is not running. */
  readonly dataDir: string;
  /** Sends SIGKILL and waits for the process to exit. It is safe to call more than once. */
  kill(): Promise<void>;
  /** Sends SIGSTOP. Connections stay open, but etcd stops responding. */
  stop(): void;
  /** Sends SIGCONT. */
  resume(): void;
  /** Kills etcd if it is running, restarts it with the same data and port, and waits until it is ready. */
  restart(): Promise<void>;
  /** Kills etcd and removes its directory. It is safe to call more than once. */
  dispose(): Promise<void>;
}

export interface EtcdCluster {
  readonly endpoints: readonly string[];
  readonly members: readonly EtcdProcess[];
  dispose(): Promise<void>;
}

const DEBIAN_PACKAGE = { etcd: 'etcd-server', etcdctl: 'etcd-client' } as const;
const DEFAULTS = { durable: false, flags: [], startTimeoutMs: 15_000 };
const START_ATTEMPTS = 5;
const HEALTH_ATTEMPT_MS = 500;
const HEALTH_PAUSE_MS = 15;
const LOG_TAIL_LINES = 8;

/** Another process took a port between choosing and binding it. */
class PortTakenError extends Error {}

interface MemberPlan {
  readonly name: string;
  readonly dir: string;
  readonly port: number;
  readonly peerPort: number;
  readonly healthPort: number;
  readonly initialCluster: string;
  readonly options: Settings;
}

type Settings = Required<Omit<EtcdProcessOptions, 'tls'>> & Pick<EtcdProcessOptions, 'tls'>;

/** Starts one etcd and waits until it is healthy. On failure, rejects with the end of its log. */
export async function startEtcd(options: EtcdProcessOptions = {}): Promise<EtcdProcess> {
  const cluster = await startWithRetry(1, { heartbeatIntervalMs: 10, electionTimeoutMs: 100, ...options });
  const [member] = cluster;
  if (member === undefined) throw new Error('no etcd was started');
  return member;
}

/** Starts a cluster of `size` members and waits until each of them has a leader. */
export async function startEtcdCluster(size: number, options: EtcdProcessOptions = {}): Promise<EtcdCluster> {
  const members = await startWithRetry(size, { heartbeatIntervalMs: 50, electionTimeoutMs: 500, ...options });
  return {
    members,
    endpoints: members.map((member) => member.endpoint),
    dispose: async () => {
      await Promise.all(members.map((member) => member.dispose()));
    },
  };
}

async function startWithRetry(size: number, options: EtcdProcessOptions): Promise<readonly EtcdProcess[]> {
  const settings = { heartbeatIntervalMs: 10, electionTimeoutMs: 100, ...DEFAULTS, ...options };
  for (let attempt = 1; ; attempt += 1) {
    const members = (await planMembers(size, settings)).map((plan) => new Member(plan));
    try {
      await Promise.all(members.map((member) => member.restart()));
      return members;
    } catch (error) {
      await Promise.all(members.map((member) => member.dispose()));
      if (!(error instanceof PortTakenError) || attempt === START_ATTEMPTS) throw error;
    }
  }
}

async function planMembers(size: number, options: Settings): Promise<readonly MemberPlan[]> {
  const ports = await freePorts(3 * size);
  const drafts = [];
  for (let index = 0; index < size; index += 1) {
    const [port, peerPort, healthPort] = ports.slice(3 * index);
    if (port === undefined || peerPort === undefined || healthPort === undefined)
      throw new Error('not enough free ports');
    const dir = await mkdtemp(join(tmpdir(), 'xylem-etcd-'));
    drafts.push({ name: `e${index + 1}`, dir, port, peerPort, healthPort, options });
  }
  const initialCluster = drafts.map((draft) => `${draft.name}=${formatUrl(options, draft.peerPort)}`).join(',');
  return drafts.map((draft) => ({ ...draft, initialCluster }));
}

class Member implements EtcdProcess {
  readonly endpoint: string;
  readonly address: string;
  readonly port: number;
  readonly dataDir: string;
  readonly #plan: MemberPlan;
  readonly #logPath: string;
  #child: ChildProcess | undefined;

  constructor(plan: MemberPlan) {
    this.#plan = plan;
    this.#logPath = join(plan.dir, 'etcd.log');
    this.port = plan.port;
    this.address = `127.0.0.1:${plan.port}`;
    this.endpoint = formatUrl(plan.options, plan.port);
    this.dataDir = join(plan.dir, 'data');
  }

  async kill(): Promise<void> {
    const child = this.#child;
    this.#child = undefined;
    if (child === undefined) return;
    child.kill('SIGKILL');
    await waitForExit(child);
  }

  stop(): void {
    const pid = this.#child?.pid;
    if (pid === undefined) return;
    this.#child?.kill('SIGSTOP');
    waitStopped(pid);
  }

  resume(): void {
    this.#child?.kill('SIGCONT');
  }

  async restart(): Promise<void> {
    await this.kill();
    const program = programPath('etcd', DEBIAN_PACKAGE.etcd);
    const log = openSync(this.#logPath, 'w');
    try {
      const child = spawn(program, flags(this.#plan, program), { stdio: ['ignore', log, log], cwd: this.#plan.dir });
      guardChild(child, this.#plan.dir);
      this.#child = child;
      await this.#ready(child);
    } finally {
      closeSync(log);
    }
  }

  async dispose(): Promise<void> {
    await this.kill();
    await rm(this.#plan.dir, { recursive: true, force: true });
  }

  async #ready(child: ChildProcess): Promise<void> {
    const deadline = performance.now() + this.#plan.options.startTimeoutMs;
    while (performance.now() < deadline) {
      if (child.exitCode !== null || child.signalCode !== null) throw this.#failure('etcd exited during startup');
      if (await healthy(this.#plan.healthPort)) return;
      await new Promise((resolve) => setTimeout(resolve, HEALTH_PAUSE_MS));
    }
    throw this.#failure(`etcd at ${this.endpoint} was not ready within ${this.#plan.options.startTimeoutMs} ms`);
  }

  #failure(what: string): Error {
    const log = readFileSync(this.#logPath, 'utf8').trimEnd();
    const text = `${what}; end of its log:\n${log.split('\n').slice(-LOG_TAIL_LINES).join('\n')}`;
    return log.includes('address already in use') ? new PortTakenError(text) : new Error(text);
  }
}

async function healthy(port: number): Promise<boolean> {
  try {
    const response = await fetch(`http://127.0.0.1:${port}/health`, { signal: AbortSignal.timeout(HEALTH_ATTEMPT_MS) });
    return (await response.text()).includes('"health":"true"');
  } catch {
    return false;
  }
}

function formatUrl({ tls }: Settings, port: number): string {
  return `${tls === undefined ? 'http' : 'https'}://127.0.0.1:${port}`;
}

function flags(plan: MemberPlan, program: string): readonly string[] {
  const { tls } = plan.options;
  const [clientUrl, peerUrl] = [plan.port, plan.peerPort].map((port) => formatUrl(plan.options, port));
  const tlsFlags = [
    ...(tls === undefined ? [] : [`cert-file=${tls.cert}`, `key-file=${tls.key}`]),
    ...(tls?.requireClientCertificate === true ? ['client-cert-auth', `trusted-ca-file=${tls.ca}`] : []),
  ];
  return [
    `--name=${plan.name}`,
    `--data-dir=${join(plan.dir, 'data')}`,
    `--listen-client-urls=${clientUrl}`,
    `--advertise-client-urls=${clientUrl}`,
    `--listen-peer-urls=${peerUrl}`,
    `--initial-advertise-peer-urls=${peerUrl}`,
    `--initial-cluster=${plan.initialCluster}`,
    `--listen-metrics-urls=http://127.0.0.1:${plan.healthPort}`,
    // The port for peers also answers clients.
    ...tlsFlags.flatMap((flag) => [`--${flag}`, `--peer-${flag}`]),
    `--heartbeat-interval=${plan.options.heartbeatIntervalMs}`,
    `--election-timeout=${plan.options.electionTimeoutMs}`,
    ...(!plan.options.durable && supportsNoFsync(program) ? ['--unsafe-no-fsync'] : []),
    ...plan.options.flags,
  ];
}

let noFsync: boolean | undefined;

/** Reports whether etcd supports disabling fsync. The flag was added in a 3.4 patch and is missing from the help. */
function supportsNoFsync(program: string): boolean {
  noFsync ??= spawnSync(program, ['--unsafe-no-fsync', '--version'], { stdio: 'ignore' }).status === 0;
  return noFsync;
}

/** The output and exit status of an etcdctl command. */
export interface EtcdctlResult {
  readonly stdout: string;
  readonly stderr: string;
  /** Exit status, or 124 if the command timed out. */
  readonly code: number;
}

const TIMED_OUT = 124;

/** Runs real etcdctl (API 3) against a URL or host:port, with `stdin` as its whole input, for at most 10 s. */
export async function etcdctl(endpoint: string, args: readonly string[], stdin = ''): Promise<EtcdctlResult> {
  const child = startEtcdctl(endpoint, args);
  let stdout = '';
  let stderr = '';
  child.stdout.setEncoding('utf8').on('data', (text: string) => (stdout += text));
  child.stderr.setEncoding('utf8').on('data', (text: string) => (stderr += text));
  child.stdin.on('error', () => undefined); // etcdctl may exit without reading its input.
  child.stdin.end(stdin);
  let timedOut = false;
  const timer = setTimeout(() => {
    timedOut = true;
    child.kill('SIGKILL');
  }, WAIT_MS);
  const code = await new Promise<number | null>((resolve, reject) => {
    child.once('error', reject);
    child.once('close', resolve);
  });
  clearTimeout(timer);
  return { stdout, stderr, code: timedOut ? TIMED_OUT : (code ?? 1) };
}

/** This prefix is stripped because etcdctl 3.4 can send it in `:authority`, which only Go servers accept. */
const PLAINTEXT = 'http://';

/** Starts a long-running etcdctl command, such as a watch. It runs until it is killed or this process exits. */
export function startEtcdctl(endpoint: string, args: readonly string[]) {
  const program = programPath('etcdctl', DEBIAN_PACKAGE.etcdctl);
  const address = endpoint.replaceAll(PLAINTEXT, '');
  const child = spawn(program, [`--endpoints=${address}`, ...args], {
    stdio: ['pipe', 'pipe', 'pipe'],
    env: { ...process.env, ETCDCTL_API: '3' },
  });
  guardChild(child);
  return child;
}
