import { createServer } from 'node:net';
import type { Server, Socket } from 'node:net';
import type { AgentConfig } from '@xylem/agent/config';
import { serviceDiscoverySchema } from '@xylem/agent/config-keys/discover';
import { start } from '../app.ts';
import type { AgentOverrides, RunningAgent } from '../app.ts';
import { DOMAIN, Mailbox } from './root.ts';
import type { TestIdentity } from './root.ts';

/** The parsed log lines of an agent. */
class LogLines {
  readonly lines: Record<string, unknown>[] = [];
  readonly #waiting: { readonly matches: (line: Record<string, unknown>) => boolean; readonly resolve: () => void }[] =
    [];

  write(text: string): void {
    const line: unknown = JSON.parse(text);
    if (typeof line !== 'object' || line === null) return;
    const record: Record<string, unknown> = { ...line };
    this.lines.push(record);
    for (const { matches, resolve } of this.#waiting) if (matches(record)) resolve();
  }

  /** Resolves when a line with all these fields has been logged. */
  has(fields: Readonly<Record<string, unknown>>): Promise<void> {
    const matches = (line: Record<string, unknown>): boolean =>
      Object.entries(fields).every(([key, value]) => line[key] === value);
    if (this.lines.some(matches)) return Promise.resolve();
    return new Promise((resolve) => this.#waiting.push({ matches, resolve }));
  }
}

export interface TestAgent {
  readonly agent: RunningAgent;
  readonly config: AgentConfig;
  readonly log: LogLines;
}

export interface TestAgentOptions {
  readonly identity: TestIdentity;
  readonly rootPort: number;
  readonly nodes?: AgentConfig['nodes'];
  readonly changes?: Partial<AgentConfig>;
  readonly overrides?: AgentOverrides;
}

/** Starts agent `berlin/a1` in this process. */
export async function startTestAgent(options: TestAgentOptions): Promise<TestAgent> {
  const log = new LogLines();
  const config: AgentConfig = {
    domain: DOMAIN,
    identity: { dir: options.identity.directory },
    ops: { listen: '127.0.0.1:0' },
    log: { level: 'debug' },
    audit: { required: false },
    telemetry: {},
    leaf: 'berlin',
    agent: 'a1',
    root: `127.0.0.1:${options.rootPort}`,
    nodes: options.nodes ?? [{ name: 'web', ports: [{ port: 80, address: '127.0.0.1:9' }] }],
    appCheckIntervalMs: 0,
    networks: [],
    databases: [],
    discover: serviceDiscoverySchema.parse({}),
    kubernetes: { serviceAccountDir: '' },
    drain: { deadlineMs: 300 },
    transport: 'auto',
    learnAddresses: true,
    metered: false,
    upgrade: { enabled: false, sessionDeadlineMs: 0 },
    maxConnectionsPerTunnel: 900,
    sshAccounts: { onMissing: 'ignore', onUserRemoved: 'keep', authoritiesFile: '' },
    ...options.changes,
  };
  const agent = await start(config, { logDestination: log, ...options.overrides });
  return { agent, config, log };
}

/** A fake node on loopback that exposes its accepted sockets. */
export interface TestNode {
  readonly address: string;
  readonly connections: number;
  accepted(): Promise<Socket>;
  close(): Promise<void>;
}

export async function startTestNode(): Promise<TestNode> {
  const accepted = new Mailbox<Socket>();
  const sockets = new Set<Socket>();
  let connections = 0;
  const server: Server = createServer({ allowHalfOpen: true }, (socket) => {
    connections += 1;
    sockets.add(socket);
    socket.on('error', () => {});
    accepted.put(socket);
  });
  await new Promise<void>((resolve) => server.listen(0, '127.0.0.1', resolve));
  const bound = server.address();
  if (bound === null || typeof bound === 'string') throw new Error('the node does not listen');
  return {
    address: `127.0.0.1:${bound.port}`,
    get connections() {
      return connections;
    },
    accepted: () => accepted.take('a connection at the node'),
    close: () => {
      for (const socket of sockets) socket.destroy();
      return new Promise((resolve) => server.close(() => resolve()));
    },
  };
}
