import { spawn } from 'node:child_process';
import type { ChildProcess } from 'node:child_process';
import { closeSync, openSync, readFileSync, writeFileSync } from 'node:fs';
import { mkdtemp, rm } from 'node:fs/promises';
import { connect } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import { WAIT_MS } from './deadlines.ts';
import { freePorts } from './ports.ts';
import { guardChild, programPath, waitForExit } from './process.ts';

/**
 * Load balancing algorithm. `first` picks the first healthy server and `source` hashes the client address. `sni`
 * routes `<server>.<domain>` to that server and uses round robin for other names.
 */
export type HaproxyMode = 'roundrobin' | 'leastconn' | 'source' | 'first' | 'sni';

export interface HaproxyServer {
  /** Server name. In `sni` mode, it is matched against the first label of the TLS server name. */
  readonly name: string;
  /** Backend address, as host:port. */
  readonly address: string;
  /** Address for `GET /readyz` health checks, as host:port. Defaults to a TCP connection check. */
  readonly ops?: string;
  /** Whether the server is used only while all others are down. */
  readonly isBackup?: boolean;
}

export interface HaproxyOptions {
  readonly mode: HaproxyMode;
  /** Required in `sni` mode. */
  readonly domain?: string;
  /** Local source address for backend connections. Setting it also enables the PROXY protocol. */
  readonly source?: string;
  readonly servers: readonly HaproxyServer[];
  /** Default 4,096. HAProxy needs twice as many file descriptors. */
  readonly maxConnections?: number;
}

/** A real HAProxy on 127.0.0.1 in TCP mode. It is killed when this process exits for any reason. */
export interface HaproxyProcess {
  /** Listening address, as host:port. It does not change after `setServers()`. */
  readonly address: string;
  /** Reloads gracefully. A new worker accepts new connections, and the old one keeps serving open ones. */
  setServers(servers: readonly HaproxyServer[]): Promise<void>;
  /** Kills HAProxy, which drops every connection, and starts it again on the same address. */
  restart(): Promise<void>;
  /** Returns the number of connections to each server since the last reload, keyed by server name. */
  sessions(): Promise<ReadonlyMap<string, number>>;
  /** Returns the names of the servers that pass their health checks. */
  healthy(): Promise<ReadonlySet<string>>;
  /** Kills the master and workers, which drops every connection. It is safe to call more than once. */
  dispose(): Promise<void>;
}

const DEBIAN_PACKAGE = 'haproxy';
const POLL_MS = 20;
const COMMAND_TIMEOUT_MS = 2_000;
const LOG_TAIL_LINES = 8;

/** Starts HAProxy and waits until it accepts connections. On failure, rejects with the end of its log. */
export async function startHaproxy(options: HaproxyOptions): Promise<HaproxyProcess> {
  const dir = await mkdtemp(join(tmpdir(), 'xylem-haproxy-'));
  const [port] = await freePorts(1);
  if (port === undefined) throw new Error('no free port');
  const haproxy = new Haproxy(dir, port, options);
  try {
    await haproxy.start(options.servers);
    return haproxy;
  } catch (error) {
    await haproxy.dispose();
    throw error;
  }
}

class Haproxy implements HaproxyProcess {
  readonly address: string;
  readonly #dir: string;
  readonly #options: HaproxyOptions;
  #child: ChildProcess | undefined;
  #worker = '';

  constructor(dir: string, port: number, options: HaproxyOptions) {
    this.#dir = dir;
    this.address = `127.0.0.1:${port}`;
    this.#options = options;
  }

  async start(servers: readonly HaproxyServer[]): Promise<void> {
    this.#write(servers);
    const log = openSync(this.#path('log'), 'w');
    try {
      // Use a separate process group so that old workers can be killed together with the master.
      const args = ['-W', '-S', this.#path('master'), '-f', this.#path('haproxy.cfg')];
      const child = spawn(programPath('haproxy', DEBIAN_PACKAGE), args, {
        stdio: ['ignore', log, log],
        detached: true,
      });
      this.#child = child;
      guardChild(child, this.#dir, 'group');
    } finally {
      closeSync(log);
    }
    await this.#newWorker();
    await this.#until('the master did not respond', async () =>
      (await this.#sendCommand('master', 'show proc')).includes('worker'),
    );
  }

  async setServers(servers: readonly HaproxyServer[]): Promise<void> {
    this.#write(servers);
    // A newly started master can miss SIGUSR2, so use the socket. The master closes it without responding.
    await this.#sendCommand('master', 'reload').catch(() => '');
    await this.#newWorker();
  }

  async restart(): Promise<void> {
    await this.#kill();
    await this.start(this.#options.servers);
  }

  async sessions(): Promise<ReadonlyMap<string, number>> {
    const sums = new Map<string, number>();
    for (const { svname = '', stot } of await this.#servers()) sums.set(svname, (sums.get(svname) ?? 0) + Number(stot));
    return sums;
  }

  async healthy(): Promise<ReadonlySet<string>> {
    const up = (await this.#servers()).filter(({ status }) => status?.startsWith('UP') === true);
    return new Set(up.map(({ svname = '' }) => svname));
  }

  /** Returns the statistics rows, each keyed by column name. */
  async #servers(): Promise<readonly Readonly<Record<string, string>>[]> {
    const [header = '', ...rows] = (await this.#sendCommand('stats', 'show stat')).split('\n');
    const columns = header.replace(/^# /, '').split(',');
    return rows
      .map((row) => Object.fromEntries(row.split(',').map((cell, index) => [columns[index] ?? '', cell])))
      .filter(({ svname = '' }) => !['', 'FRONTEND', 'BACKEND'].includes(svname));
  }

  async dispose(): Promise<void> {
    await this.#kill();
    await rm(this.#dir, { recursive: true, force: true });
  }

  async #kill(): Promise<void> {
    const child = this.#child;
    this.#child = undefined;
    if (child?.pid === undefined) return;
    killGroup(child.pid);
    await waitForExit(child);
  }

  #write(servers: readonly HaproxyServer[]): void {
    writeFileSync(this.#path('haproxy.cfg'), configuration(this.address, this.#path('stats'), this.#options, servers));
  }

  /** Waits until a new worker responds on the statistics socket, which means that it is accepting connections. */
  async #newWorker(): Promise<void> {
    await this.#until('the configuration was not loaded', async () => {
      const pid = /^Pid: (\d+)$/m.exec(await this.#sendCommand('stats', 'show info'))?.[1];
      if (pid === undefined || pid === this.#worker) return false;
      this.#worker = pid;
      return true;
    });
  }

  async #until(problem: string, reached: () => Promise<boolean>): Promise<void> {
    const deadline = performance.now() + WAIT_MS;
    while (performance.now() < deadline) {
      if (this.#child === undefined || this.#child.exitCode !== null) throw this.#failure('HAProxy exited');
      if (await reached().catch(() => false)) return;
      await new Promise((resolve) => setTimeout(resolve, POLL_MS));
    }
    throw this.#failure(`HAProxy at ${this.address}: ${problem} within ${WAIT_MS} ms`);
  }

  async #sendCommand(socketName: 'stats' | 'master', command: string): Promise<string> {
    const socket = connect(this.#path(socketName));
    socket.setTimeout(COMMAND_TIMEOUT_MS, () => socket.destroy(new Error('HAProxy did not respond')));
    // Half-close the socket, or the master would wait for more commands.
    socket.end(`${command}\n`);
    return text(socket);
  }

  #path(name: string): string {
    return join(this.#dir, name);
  }

  #failure(what: string): Error {
    const lines = readFileSync(this.#path('log'), 'utf8').trimEnd().split('\n');
    return new Error(`${what}; end of its log:\n${lines.slice(-LOG_TAIL_LINES).join('\n')}`);
  }
}

function killGroup(pid: number): void {
  try {
    process.kill(-pid, 'SIGKILL');
  } catch {
    // The process has already exited.
  }
}

const HEAD = `global
  maxconn MAXCONN
  stats socket 'STATS' mode 600 level admin expose-fd listeners
defaults
  mode tcp
  timeout connect 2s
  timeout client 60s
  timeout server 60s
  timeout tunnel 1h
  retries 3
  option redispatch 1
`;

/** Builds the configuration. Health checks remove a dead server as quickly as in a real deployment. */
function configuration(
  address: string,
  stats: string,
  { mode, domain, source, maxConnections = 4_096 }: HaproxyOptions,
  servers: readonly HaproxyServer[],
): string {
  const proxied = source === undefined ? '' : ` source ${source} send-proxy-v2`;
  const lines = servers.map(({ name, address: to, ops, isBackup }) => {
    const health = ops === undefined ? '' : ` addr ${ops.replace(':', ' port ')}`;
    return `server ${name} ${to} check${health} inter 1s fastinter 200ms fall 2 rise 1${proxied}${isBackup === true ? ' backup' : ''}`;
  });
  const hasHttpChecks = servers.some(({ ops }) => ops !== undefined);
  const checks = hasHttpChecks ? ['option httpchk GET /readyz', 'timeout check 1s'] : [];
  const frontend = ['frontend public', `bind ${address}`, 'default_backend any'];
  const backends = [['backend any', `balance ${mode === 'sni' ? 'roundrobin' : mode}`, ...checks, ...lines]];
  if (mode === 'sni') {
    if (domain === undefined) throw new Error('sni mode requires a domain');
    frontend.push('tcp-request inspect-delay 5s', 'tcp-request content accept if { req.ssl_hello_type 1 }');
    for (const [index, { name }] of servers.entries()) {
      frontend.push(`use_backend only_${name} if { req.ssl_sni -i ${name}.${domain} }`);
      backends.push([`backend only_${name}`, ...checks, ...lines.slice(index, index + 1)]);
    }
  }
  const sections = [frontend, ...backends].map(([title = '', ...rest]) => `${title}\n  ${rest.join('\n  ')}\n`);
  const head = HEAD.replace('MAXCONN', `${maxConnections}`).replace('STATS', stats);
  return [head, ...sections].join('\n');
}
