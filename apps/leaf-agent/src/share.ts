/** The agent inside `xylem share`. It offers one local port, has no features and no ops port, and writes no file. */
import { AGENT_CONFIG } from '@xylem/agent/config';
import { connectNode } from '@xylem/agent/nodes/connect';
import { createMetrics, NOOP_TRACING } from '@xylem/service';
import type { Log } from '@xylem/service';
import type { tunnel } from '@xylem/wire';
import { createAgent } from './components.ts';
import type { AgentCredentials } from './components.ts';
import type { DiscoveryAgent } from './discovery/agent.ts';
import type { Outbound } from './outbound.ts';

export interface ShareAgentOptions extends Outbound {
  readonly names: { readonly leaf: string; readonly agent: string; readonly node: string };
  readonly host: string;
  readonly port: number;
  readonly root: string;
  readonly domain: string;
  /** Stands in for the agent's directory. It need not exist. */
  readonly directory: string;
  readonly tls: AgentCredentials;
  /** Called when `state` may have changed. */
  readonly onChange: () => void;
  readonly onRequests: (log: tunnel.RequestLog) => void;
}

/** `partial` means that some root proxies cannot serve the share yet. */
export type ShareAgentState = 'offline' | 'partial' | 'online';

/** `connectNode` tries both 127.0.0.1 and ::1 for this name, whatever DNS says. */
const LOOPBACK = 'localhost';
const PROBE_TIMEOUT_MS = 1_000;
/** Someone waits at the terminal, so the agent retries sooner than a service does. */
const DISCOVERY = { backoffMaxMs: 2_000 } as const;
const ignore = (): void => undefined;

export class ShareAgent {
  /** The detail of the agent's last warning, which usually says why it has no tunnel. */
  lastProblem: string | undefined;
  readonly #agent: DiscoveryAgent;
  readonly #isListedInPolicy: () => boolean;

  constructor({ names, host, port, root, domain, directory, tls, proxy, transport, ...events }: ShareAgentOptions) {
    const { leaf, agent, node } = names;
    const config = AGENT_CONFIG.schema.parse({
      leaf,
      agent,
      root,
      domain,
      identity: { dir: directory },
      ops: { listen: '127.0.0.1:0' },
      nodes: [{ name: node, ports: [{ port, address: `${LOOPBACK}:${port}` }] }],
    });
    const warn: Log['warn'] = (_, { detail } = {}) => {
      if (typeof detail === 'string') this.lastProblem = detail;
    };
    const log: Log = { debug: ignore, info: ignore, warn, error: warn, child: () => log };
    const telemetry = { log, tracing: NOOP_TRACING, metrics: createMetrics({}), shutdown: () => Promise.resolve() };
    const services = { telemetry, audit: { record: ignore, healthy: true }, proxy, transport };
    const components = createAgent(config, { discovery: DISCOVERY, shareHost: host }, services, tls);
    const { policy } = components;
    this.#isListedInPolicy = () => policy.current()?.policy.shares?.get(leaf)?.host === host;
    this.#agent = components.agent;
    this.#agent.onSettled = events.onChange;
    this.#agent.requestsLogged = events.onRequests;
    policy.onUpdate(events.onChange);
  }

  start(): void {
    this.#agent.start();
  }

  get state(): ShareAgentState {
    const { claimed, entries, revision } = this.#agent.status();
    if (claimed === 0 || !this.#isListedInPolicy()) return 'offline';
    const isSeeking = entries.some(({ state }) => state === 'seeking' || state === 'backoff');
    return isSeeking || revision === undefined ? 'partial' : 'online';
  }

  /** Closes the tunnels and their connections at once. */
  stop(): Promise<void> {
    return this.#agent.leave(0);
  }
}

/** Whether a program listens on the port, at either loopback address. One that is too busy to accept counts. */
export async function isListening(port: number): Promise<boolean> {
  const signal = AbortSignal.timeout(PROBE_TIMEOUT_MS);
  const result = await connectNode({ address: { host: LOOPBACK, port }, timeoutMs: PROBE_TIMEOUT_MS, signal });
  if (result.kind === 'connected') result.socket.destroy();
  // The outcome is `refused` even if only one address refused and the other ran out of time.
  return result.kind === 'connected' || result.outcome === 'timed-out' || signal.aborted;
}
