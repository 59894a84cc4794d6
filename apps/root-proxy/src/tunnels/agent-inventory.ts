import type { Target } from '@xylem/base';
import { formatHostPort, isPrivateAddress, withDeadline } from '@xylem/net';
import { access } from '@xylem/wire/access';
import { RegistryService } from '@xylem/wire/registry';
import type { registry as wire } from '@xylem/wire/registry';
import { now } from '@xylem/proxy/clock';
import { extractHost, isLoopback } from '@xylem/proxy/net/clients';
import type { RegistryChannel } from '../registry/registry-channel.ts';
import type { AcceptedHello } from './hello.ts';
import { isShareSite } from '@xylem/policy';
import type { AgentOffer } from '@xylem/policy';
import { InventoryCopy } from './inventory-copy.ts';
import type { TunnelEnd } from '../telemetry/events.ts';
import type { Tunnel } from './tunnel.ts';

export interface AgentInventoryDeps {
  readonly link: Pick<RegistryChannel, 'unary'> & { readonly isSiteProxy?: boolean };
  /** Whether an agent has a tunnel here. */
  readonly isAttached: (leaf: string, agent: string) => boolean;
}

interface PendingReport {
  readonly hello: Pick<AcceptedHello, 'leaf' | 'agent' | 'nodes' | 'addresses' | 'root' | 'isOfferDeferred'> &
    Pick<access.KnownAgent, 'presence' | 'version' | 'installation'>;
  /** When and why the agent disconnected, or undefined if this report is about a new connection. */
  readonly left: { readonly at: number; readonly why: string } | undefined;
}

/** Reports are delayed this long, so that an agent that reconnects quickly causes no write to the store. */
const REPORT_MS = 5_000;
/** A connection is reported sooner, because a registry can wait only briefly for a new node that a request names. */
const ARRIVAL_REPORT_MS = 3_000;
const MAX_REPORTED = 500;
/**
 * No more agents are added to a report once it exceeds this size, to stay within the registry's `maxValues` limit on
 * requests.
 */
const MAX_REPORT_BYTES = 128 * 1_024;
const MAX_DUE = 20_000;
/** Timeout of the registry query that explains failed dials, and the time for which its result is cached. */
const LOOKUP_MS = 1_000;
const NOT_RENEWED = 'it has not renewed its certificate since';

/** The close causes that suggest that the agent is offline, with their descriptions. */
const DEPARTURES: ReadonlyMap<string, string> = new Map([
  ['goodbye', 'the agent was stopped'],
  ['lost', 'the connection was lost'],
  ['silent', 'the agent stopped responding'],
]);

function keyOf({ leaf, agent }: { readonly leaf: string; readonly agent: string }): string {
  return `${leaf}/${agent}`;
}

/**
 * Adds to a tunnel's hello where the tunnel came from, and the local port on which it arrived. If the agent reports no
 * addresses, that port is the only evidence of which one it uses.
 */
export function describeArrival({ hello, peer, connection: { port = 0, socket } }: Tunnel): PendingReport['hello'] {
  const unmapped = (address = ''): string => address.replace(/^::ffff:/, '');
  const host = unmapped(extractHost(peer.address.replace(/ via .*/, '')));
  const isOwn = isLoopback(host) || host === unmapped(socket.localAddress);
  const distance = isOwn ? 0 : isPrivateAddress(formatHostPort({ host, port })) ? 1 : 2;
  const acceptsUpgrades = hello.upgrade?.obstacle === '';
  // Only an agent that accepts upgrades can run another executable than the installed one.
  const installedVersion = acceptsUpgrades ? (hello.upgrade?.installedVersion ?? '') : hello.software;
  return {
    ...hello,
    version: hello.software,
    installation: { installedVersion, capabilities: hello.capabilities?.names ?? [], acceptsUpgrades },
    root: { configured: '', inUse: '', known: [], learns: false, ...hello.root, acceptedPort: port },
    presence: { distance, isMetered: hello.metered === true, wasStopped: false },
  };
}

/** Tells the registry when agents connect and disconnect, and fetches the list of known agents. */
export class AgentInventory {
  readonly #deps: AgentInventoryDeps;
  readonly #startedAt = now();
  readonly #pending = new Map<string, PendingReport>();
  readonly #copy: InventoryCopy;
  /** The recent queries of `findOffline`, by leaf cluster. */
  readonly #lookups = new Map<string, Promise<unknown>>();
  /** The connected agents that `reportAgain` has yet to report. */
  #backlog: Iterator<PendingReport['hello']> | undefined;
  #timer: NodeJS.Timeout | undefined;

  constructor(deps: AgentInventoryDeps) {
    this.#deps = deps;
    this.#copy = new InventoryCopy(deps.link);
  }

  agentConnected(hello: PendingReport['hello']): void {
    this.#add({ hello, left: undefined });
  }

  agentDisconnected(hello: PendingReport['hello'], { cause, detail }: TunnelEnd): void {
    const why = DEPARTURES.get(cause);
    if (why === undefined || (cause === 'goodbye' && detail !== 'leaving')) return;
    const presence = hello.presence && { ...hello.presence, wasStopped: cause === 'goodbye' };
    this.#add({ hello: { ...hello, presence }, left: { at: now(), why } });
  }

  /** Reports agents that have stayed connected, because a restore has returned their entries to the backup's state. */
  reportAgain(connected: Iterator<PendingReport['hello']>): void {
    this.#backlog = connected;
    this.#addFromBacklog();
  }

  /**
   * Fetches the known agents from the registry. Falls back to earlier responses if no registry is reachable.
   *
   * @param leaf The leaf cluster whose agents are listed, or empty for all.
   * @param waitMs Limits the time for all pages together, whereas `deadlineMs` applies to the first.
   */
  async describe(
    deadlineMs: number,
    leaf = '',
    waitMs?: number,
  ): Promise<{
    readonly answer: wire.DescribeResponse | undefined;
    readonly agents: readonly access.KnownAgent[];
  }> {
    const update = this.#copy.update(leaf, deadlineMs).catch(() => undefined);
    const answer = await (waitMs === undefined ? update : withDeadline(update, waitMs));
    return { answer, agents: this.#copy.list(leaf).map((each) => this.#newest(each)) };
  }

  /** Returns what the agents of a leaf cluster had reported at the last `describe`. */
  listOffers(leaf: string): readonly AgentOffer[] {
    return this.#copy.listOffers(leaf);
  }

  /** Returns the apps' upstreams to which an agent could not connect, as of the last `describe`. */
  listFailedAppChecks(leaf: string, agent: string): ReturnType<InventoryCopy['listFailedAppChecks']> {
    return this.#copy.listFailedAppChecks(leaf, agent);
  }

  /**
   * Finds an agent that has no tunnel here and whose last known nodes include the target. `hasLeft` tells whether a
   * root proxy saw the agent disconnect.
   */
  async findOffline({ leaf, node, port }: Target): Promise<{ agent: string; hasLeft: boolean } | undefined> {
    if (isShareSite(leaf)) return undefined;
    if (!this.#lookups.has(leaf)) {
      this.#lookups.set(
        leaf,
        this.#copy.update(leaf, LOOKUP_MS).catch(() => undefined),
      );
      setTimeout(() => this.#lookups.delete(leaf), LOOKUP_MS).unref();
    }
    await this.#lookups.get(leaf);
    const absent = this.#copy
      .list(leaf)
      .filter(({ agent }) => !this.#deps.isAttached(leaf, agent))
      .filter(({ nodes }) => nodes.some(({ name, ports }) => name === node && (port === 0 || ports.includes(port))))
      .map(({ agent, detail }) => ({
        agent,
        hasLeft: detail !== '' || this.#pending.get(keyOf({ leaf, agent }))?.left !== undefined,
      }));
    return absent.find(({ hasLeft }) => hasLeft) ?? absent[0];
  }

  close(): void {
    clearTimeout(this.#timer);
    this.#pending.clear();
    this.#backlog = undefined;
  }

  /** Leaves half of the next report for agents that connect or change meanwhile. */
  #addFromBacklog(): void {
    while (this.#backlog !== undefined && this.#pending.size < MAX_REPORTED / 2) {
      const next = this.#backlog.next();
      if (next.done === true) this.#backlog = undefined;
      else this.agentConnected(next.value);
    }
  }

  #add(due: PendingReport): void {
    // Do not report an agent before its node list arrives. The empty list would overwrite the stored nodes, on which
    // registries base decisions about certificates and accounts.
    if (due.hello.isOfferDeferred === true) return;
    // A tunnel to a site proxy does not make an agent count as connected.
    if (this.#deps.link.isSiteProxy === true) return;
    if (isShareSite(due.hello.leaf)) return;
    const key = keyOf(due.hello);
    if (this.#pending.size >= MAX_DUE && !this.#pending.has(key)) return;
    this.#pending.set(key, due);
    this.#timer ??= setTimeout(() => void this.#report(), due.left ? REPORT_MS : ARRIVAL_REPORT_MS).unref();
  }

  async #report(): Promise<void> {
    const batch = new Map<string, PendingReport>();
    const agents: access.KnownAgent[] = [];
    let bytes = 0;
    for (const [key, due] of this.#pending) {
      if (batch.size === MAX_REPORTED || bytes > MAX_REPORT_BYTES) break;
      batch.set(key, due);
      const agent = this.#message(due);
      if (agent === undefined) continue;
      agents.push(agent);
      bytes += access.KnownAgent.encode(agent).finish().length;
    }
    let delayMs = REPORT_MS;
    try {
      if (agents.length > 0) await this.#deps.link.unary(RegistryService.reportAgents, { agents });
      for (const agent of agents) if (agent.detail !== '') this.#copy.recordDisconnect(agent);
      for (const [key, due] of batch) if (this.#pending.get(key) === due) this.#pending.delete(key);
      // If the size limit cut the batch short, send the next batch sooner, to maintain a rate of MAX_REPORTED agents
      // per interval.
      if (bytes > MAX_REPORT_BYTES) delayMs *= batch.size / MAX_REPORTED;
    } catch {
      // The registry or its store is unavailable. The next report retries.
    }
    this.#addFromBacklog();
    this.#timer = this.#pending.size === 0 ? undefined : setTimeout(() => void this.#report(), delayMs).unref();
  }

  /**
   * Updates a registry entry with a disconnect that has not been reported yet. If no root proxy observed the
   * disconnect, the registry knows only the connect time, so the offline duration is capped at this root proxy's
   * uptime.
   */
  #newest(known: access.KnownAgent): access.KnownAgent {
    const due = this.#pending.get(keyOf(known));
    const seen = due?.left && this.#message(due);
    if (seen) return { ...known, absentMs: seen.absentMs, detail: seen.detail };
    if (known.lastProxy === '' || known.detail !== '') return known;
    // Expiry changes no record, so the registry does not send the agent again.
    if (known.notAfterMs && known.notAfterMs <= Date.now()) return { ...known, detail: NOT_RENEWED };
    const upMs = BigInt(Math.max(1, Math.round(now() - this.#startedAt)));
    if (upMs >= known.absentMs) return known;
    return { ...known, absentMs: upMs, detail: 'no root proxy observed the disconnect' };
  }

  #message({
    hello: { leaf, agent, nodes, addresses, root, presence, version, installation },
    left,
  }: PendingReport): access.KnownAgent | undefined {
    if (left !== undefined && this.#deps.isAttached(leaf, agent)) return undefined;
    return {
      leaf,
      agent,
      nodes: [...nodes],
      ...(addresses && { addresses }),
      ...(root && { root }),
      ...(presence && { presence }),
      ...(installation && { version, installation }),
      absentMs: left === undefined ? 0n : BigInt(Math.max(1, Math.round(now() - left.at))),
      lastProxy: '',
      detail: left?.why ?? '',
    };
  }
}
