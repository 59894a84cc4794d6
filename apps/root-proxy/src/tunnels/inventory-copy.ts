import type { AgentOffer } from '@xylem/policy';
import type { tunnel } from '@xylem/wire';
import type { access } from '@xylem/wire/access';
import { RegistryService } from '@xylem/wire/registry';
import type { registry as wire } from '@xylem/wire/registry';
import { now } from '@xylem/proxy/clock';
import type { RegistryChannel } from '../registry/registry-channel.ts';

const PAGE_SIZE = 1_000;
/** Timeout of each page after the first, which has shown that the registry responds. */
const NEXT_PAGE_MS = 5_000;
const MIN_CLOCK_JUMP_MS = 5_000;

interface Entry {
  readonly known: access.KnownAgent;
  /** Kept apart from `known`, which is shown to users. */
  readonly addresses: tunnel.AddressReport | undefined;
  /** The time to which `known.absentMs` refers. */
  readonly at: number;
}

/** Agents by name. A revoked agent has no entry but keeps its name, as it does in the store. */
type Site = Map<string, Entry | undefined>;
type Sites = Map<string, Site>;

/**
 * This root proxy's copy of the inventory, which also serves while no registry is reachable. It is updated on demand,
 * either for one leaf cluster or with the changes of all.
 */
export class InventoryCopy {
  readonly #link: Pick<RegistryChannel, 'unary'>;
  /** The running updates by leaf cluster. Concurrent callers share one. */
  readonly #updates = new Map<string, Promise<wire.DescribeResponse>>();
  #sites: Sites = new Map();
  /** The store revision up to which the copy has the changes of all leaf clusters. */
  #revision = 0n;
  /** The wall clock minus the monotonic clock at the last request. */
  #clockOffsetMs = 0;

  constructor(link: Pick<RegistryChannel, 'unary'>) {
    this.#link = link;
  }

  /**
   * Fetches the agents of a leaf cluster, or of all if `leaf` is empty. Resolves with the registry's first response.
   * Rejects with a StatusError.
   */
  update(leaf: string, deadlineMs: number): Promise<wire.DescribeResponse> {
    const update = this.#updates.get(leaf) ?? this.#fetch(leaf, deadlineMs).finally(() => this.#updates.delete(leaf));
    this.#updates.set(leaf, update);
    return update;
  }

  /** Returns the agents of a leaf cluster, or of all if `leaf` is empty. */
  list(leaf: string): access.KnownAgent[] {
    const agents: access.KnownAgent[] = [];
    const time = now();
    for (const site of leaf === '' ? this.#sites.values() : [this.#sites.get(leaf)]) {
      for (const entry of site?.values() ?? [])
        if (entry)
          agents.push({ ...entry.known, absentMs: entry.known.absentMs + BigInt(Math.round(time - entry.at)) });
    }
    return agents;
  }

  listOffers(leaf: string): readonly AgentOffer[] {
    const entries = [...(this.#sites.get(leaf)?.values() ?? [])];
    return entries.flatMap((entry) => (entry ? { nodes: entry.known.nodes, addresses: entry.addresses } : []));
  }

  listFailedAppChecks(leaf: string, agent: string): readonly tunnel.FailedAppCheck[] {
    return this.#sites.get(leaf)?.get(agent)?.addresses?.failedAppChecks?.checks ?? [];
  }

  /** Adds a disconnect that this root proxy has reported. */
  recordDisconnect({ leaf, agent, absentMs, detail }: access.KnownAgent): void {
    const site = this.#sites.get(leaf);
    const entry = site?.get(agent);
    if (entry !== undefined) site?.set(agent, { ...entry, known: { ...entry.known, absentMs, detail }, at: now() });
  }

  async #fetch(leaf: string, deadlineMs: number): Promise<wire.DescribeResponse> {
    // Entries age by the monotonic clock, which misses a suspension of this host and a correction of the wall clock.
    const offsetMs = Date.now() - now();
    if (Math.abs(offsetMs - this.#clockOffsetMs) >= MIN_CLOCK_JUMP_MS) this.#revision = 0n;
    this.#clockOffsetMs = offsetMs;
    const changedAfter = leaf === '' ? this.#revision : 0n;
    const request = { leaf, changedAfter, pageSize: PAGE_SIZE, includesAddresses: true };
    const first = await this.#link.unary(RegistryService.describe, request, deadlineMs);
    // A complete list replaces its part of the copy only when all of it has arrived.
    const isComplete = changedAfter === 0n;
    const received: Sites = isComplete ? new Map() : this.#sites;
    let last = first;
    for (;;) {
      addPage(received, last);
      const pageToken = last.page?.nextPageToken ?? '';
      if (pageToken === '') break;
      last = await this.#link.unary(RegistryService.describe, { ...request, pageToken }, NEXT_PAGE_MS);
    }
    const { revision = 0n } = first.page ?? {};
    if (leaf !== '') this.#replaceSite(leaf, received.get(leaf), revision);
    else if (isComplete) [this.#sites, this.#revision] = [received, revision];
    else {
      // Changes do not include deleted records. The copy has every addition, so it is too large if one was deleted.
      const size = [...this.#sites.values()].reduce((sum, site) => sum + site.size, 0);
      const isValid = revision >= changedAfter && size <= (last.page?.total ?? 0);
      this.#revision = isValid ? revision : 0n;
      if (!isValid) return this.#fetch('', NEXT_PAGE_MS);
    }
    return first;
  }

  #replaceSite(leaf: string, site: Site | undefined, revision: bigint): void {
    if (site === undefined) this.#sites.delete(leaf);
    else this.#sites.set(leaf, site);
    // A registry that lags may have undone changes, which must then be fetched again.
    if (revision < this.#revision) this.#revision = revision;
  }
}

function addPage(sites: Sites, { agents, page }: wire.DescribeResponse): void {
  const set = (leaf: string, agent: string, entry: Entry | undefined): void =>
    void sites.set(leaf, (sites.get(leaf) ?? new Map<string, Entry | undefined>()).set(agent, entry));
  const at = now();
  for (const { storedAddresses: addresses, ...known } of agents) set(known.leaf, known.agent, { known, addresses, at });
  for (const [, leaf = '', , agent = ''] of page?.revoked.map((name) => name.split('/')) ?? [])
    set(leaf, agent, undefined);
}
