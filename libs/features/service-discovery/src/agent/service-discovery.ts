/** Merges discovered services with the agent's configured nodes, and watches for changes. Import this module lazily. */
import { setTimeout as delay } from 'node:timers/promises';
import { locateDockerSocket } from '@xylem/agent/config-keys/discover';
import type { ServiceDiscoverySettings } from '@xylem/agent/config-keys/discover';
import { checkListLimits } from '@xylem/agent/config-keys/nodes';
import { KubernetesApiClient } from './api-client.ts';
import { MAX_NETWORK_LIST_BYTES } from '@xylem/agent/networks/schema';
import type { ListedNode } from '@xylem/agent/nodes/list';
import { errorMessage, nextBackoffMs } from '@xylem/base';
import { runsInContainer } from '@xylem/platform';
import { EVENT } from '@xylem/service';
import type { Telemetry } from '@xylem/service';
import { excludeOpsPort } from './candidate.ts';
import type { CandidateListener, ServiceCandidate } from './candidate.ts';
import { followDockerContainers } from './docker-containers.ts';
import { followKubernetesServices } from './kubernetes-services.ts';

export interface ServiceDiscoveryOptions {
  readonly settings: ServiceDiscoverySettings;
  readonly kubernetes: { readonly server?: string | undefined; readonly serviceAccountDir: string };
  readonly configured: readonly ListedNode[];
  /** The port of `ops.listen`, which no discovered service may expose. */
  readonly opsPort: number;
  readonly log: Pick<Telemetry['log'], 'info' | 'warn'>;
  /** Receives the configured and the discovered nodes whenever they change, or a source starts or stops answering. */
  readonly offer: (nodes: readonly ListedNode[]) => void;
}

interface DiscoverySource {
  readonly name: string;
  readonly remedy: string;
  /**
   * Whether to keep the last known services while the source fails. False for Docker, which may give a stopped
   * container's address to another container.
   */
  readonly keepsServices: boolean;
  readonly follow: (onChange: CandidateListener) => Promise<void>;
}

const RETRY = { minMs: 500, maxMs: 15_000 } as const;
/** Changes within this time are offered together, because each offer goes to every root proxy. */
const BATCH_MS = 100;
const MAX_SEEN = 65_536;

export class ServiceDiscovery {
  readonly #options: ServiceDiscoveryOptions;
  readonly #stopped = new AbortController();
  readonly #candidates = new Map<string, readonly ServiceCandidate[]>();
  /**
   * Maps each unavailable source to the node names that it last reported, or to undefined if it has never responded.
   */
  readonly #silent = new Map<string, ReadonlySet<string> | undefined>();
  /**
   * Names of the nodes that were offered before every source had responded. They cannot belong to a source that has
   * never responded.
   */
  readonly #seen = new Set<string>();
  #configured: readonly ListedNode[];
  #offered = '';
  /** The values of `#silent` when the nodes were last merged. */
  #awaited: readonly (ReadonlySet<string> | undefined)[] = [];
  /** The problems that have been logged and still exist. */
  #problems: ReadonlySet<string> = new Set();
  #timer: NodeJS.Timeout | undefined;

  /** Starts following the enabled sources. A source that fails is logged and retried. */
  constructor(options: ServiceDiscoveryOptions) {
    this.#options = options;
    this.#configured = options.configured;
    const sources = listSources(options, this.#stopped.signal);
    for (const { name } of sources) this.#silent.set(name, undefined);
    this.merge(options.configured);
    for (const source of sources) void this.#run(source);
  }

  /** Whether a source that is failing, or has not answered yet, may still have a service of this name. */
  mayReturn(name: string): boolean {
    return this.#awaited.some((names) => names?.has(name) ?? !this.#seen.has(name));
  }

  /** Replaces the configured nodes, and returns them together with the discovered ones. */
  merge(configured: readonly ListedNode[]): readonly ListedNode[] {
    this.#configured = configured;
    const candidates = [...this.#candidates.values()]
      .flat()
      .map((candidate) => excludeOpsPort(candidate, this.#options.opsPort))
      .sort((a, b) => a.createdAtMs - b.createdAtMs || (a.source < b.source ? -1 : 1));
    const { nodes, problems } = selectNodes(configured, candidates);
    for (const [source, detail] of problems) {
      if (!this.#problems.has(source + detail))
        this.#options.log.warn(EVENT.serviceDiscoverySkipped, { source, detail });
    }
    this.#problems = new Set(problems.map(([source, detail]) => source + detail));
    this.#offered = JSON.stringify([nodes, [...this.#silent.keys()]]);
    this.#awaited = [...this.#silent.values()];
    if (this.#awaited.includes(undefined) && this.#seen.size < MAX_SEEN)
      for (const { name } of nodes) this.#seen.add(name);
    return nodes;
  }

  stop(): void {
    this.#stopped.abort();
    clearTimeout(this.#timer);
  }

  async #run({ name, remedy, keepsServices, follow }: DiscoverySource): Promise<void> {
    const { signal } = this.#stopped;
    let retryMs: number = RETRY.minMs;
    let failure: string | undefined;
    const onChange: CandidateListener = (candidates) => {
      if (failure !== undefined) this.#options.log.info(EVENT.serviceDiscoveryRecovered, { source: name });
      [failure, retryMs] = [undefined, RETRY.minMs];
      this.#silent.delete(name);
      this.#update(name, candidates);
    };
    while (!signal.aborted) {
      await follow(onChange).catch((error: unknown) => {
        if (signal.aborted) return;
        const detail = `${errorMessage(error)}; ${remedy}`;
        if (detail !== failure) this.#options.log.warn(EVENT.serviceDiscoveryFailed, { source: name, detail });
        failure = detail;
        if (keepsServices || this.#silent.has(name)) return;
        const last = (this.#candidates.get(name) ?? []).flatMap((each) => ('node' in each ? each.node.name : []));
        this.#silent.set(name, new Set(last));
        this.#update(name, []);
      });
      await delay(retryMs, undefined, { signal }).catch(() => undefined);
      retryMs = nextBackoffMs(retryMs, RETRY);
    }
  }

  #update(source: string, candidates: readonly ServiceCandidate[]): void {
    if (this.#stopped.signal.aborted) return;
    this.#candidates.set(source, candidates);
    this.#timer ??= setTimeout(() => {
      this.#timer = undefined;
      const before = this.#offered;
      const nodes = this.merge(this.#configured);
      if (this.#offered !== before) this.#options.offer(nodes);
    }, BATCH_MS);
  }
}

function listSources({ settings, kubernetes }: ServiceDiscoveryOptions, signal: AbortSignal): DiscoverySource[] {
  const { docker, kubernetes: services } = settings;
  const sources: DiscoverySource[] = [];
  if (docker.enabled) {
    sources.push({
      name: 'docker',
      remedy: 'check that the engine is running and that the agent may open discover.docker.socket',
      keepsServices: false,
      follow: (onChange) => {
        const socket = locateDockerSocket(docker.socket, runsInContainer());
        return followDockerContainers({ ...docker, socket }, onChange, signal);
      },
    });
  }
  if (!services.enabled || kubernetes.server === undefined) return sources;
  const client = new KubernetesApiClient({ ...kubernetes, server: kubernetes.server });
  const namespaces = services.namespaces.includes('*') ? ['*'] : [...new Set(services.namespaces)];
  for (const namespace of namespaces.length === 0 ? [undefined] : namespaces) {
    sources.push({
      name: namespace === undefined ? 'kubernetes' : `kubernetes/${namespace}`,
      remedy: 'check that the API server is reachable and that the service account may list and watch Services',
      keepsServices: true,
      follow: async (onChange) =>
        followKubernetesServices(client, namespace ?? (await client.readNamespace()), onChange, signal),
    });
  }
  return sources;
}

/** Adds candidates to the configured nodes in order, unless their name is taken or the list is full. */
function selectNodes(
  configured: readonly ListedNode[],
  candidates: readonly ServiceCandidate[],
): {
  readonly nodes: readonly ListedNode[];
  readonly problems: readonly (readonly [source: string, detail: string])[];
} {
  const owners = new Map(configured.map(({ name }) => [name, "a node in the agent's configuration"]));
  const problems: (readonly [string, string])[] = [];
  const added: { readonly source: string; readonly node: ListedNode }[] = [];
  for (const candidate of candidates) {
    const { source } = candidate;
    if ('problem' in candidate) {
      problems.push([source, candidate.problem]);
    } else if (owners.has(candidate.node.name)) {
      const { name } = candidate.node;
      problems.push([source, `the node name ${name} is taken by ${owners.get(name)}; choose another name`]);
    } else {
      owners.set(candidate.node.name, source);
      added.push(candidate);
    }
  }
  const listWith = (count: number): ListedNode[] => [...configured, ...added.slice(0, count).map(({ node }) => node)];
  // Binary search for the longest list within the limits, because root proxies reject an agent whose node list is too
  // long.
  let [fits, exceeds] = [0, added.length + 1];
  for (let count = added.length; exceeds - fits > 1; count = Math.floor((fits + exceeds) / 2)) {
    if (checkListLimits(listWith(count), MAX_NETWORK_LIST_BYTES) === undefined) fits = count;
    else exceeds = count;
  }
  for (const { source } of added.slice(fits))
    problems.push([source, "the agent's node list is full; spread the services over several agents"]);
  return { nodes: listWith(fits), problems };
}
