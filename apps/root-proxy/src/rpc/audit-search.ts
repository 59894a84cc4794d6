import { status } from '@grpc/grpc-js';
import { errorMessage, explain } from '@xylem/base';
import { StatusError } from '@xylem/grpc';
import { parseLabelSelector } from '@xylem/policy/labels';
import type { Bucket } from '@xylem/net/s3';
import { MergedSearch, searchAudit, searchAuditBucket } from '@xylem/audit';
import { PeerService } from '@xylem/wire/peer';
import type { access } from '@xylem/wire/access';
import { RegistryService } from '@xylem/wire/registry';
import type { registry as wire } from '@xylem/wire/registry';
import type { CallablePeers } from '../peers/peers.ts';
import type { RegistryChannel } from '../registry/registry-channel.ts';
import type { ClusterRoster } from '../registry/roster.ts';

export interface ClusterAuditSearchDeps {
  readonly proxy: string;
  /** Path of the audit file, or undefined if this root proxy has none. */
  readonly file: string | undefined;
  /** The bucket to which services upload their audit logs, if there is one. */
  readonly bucket: Bucket | undefined;
  readonly link: Pick<RegistryChannel, 'unary' | 'isSiteProxy'>;
  readonly peers: CallablePeers;
  readonly roster: Pick<ClusterRoster, 'listAbsent' | 'openRegistries'>;
}

type SearchRequest = access.SearchAuditRequest;
type Answer = access.SearchAuditResponse;
type Source = readonly [name: string, search: () => Promise<Answer>];

/** Timeout for one service, which returns a partial page after about 3 s. */
const SERVICE_MS = 5_000;
/** Timeout for a peer, which also queries its registry. */
const PEER_MS = 6_000;
/** How long further pages of a search do without a registry that was unreachable, so that not each of them waits. */
const UNREACHABLE_MS = 30_000;

/** Searches the audit files of all root proxies and registries, and the bucket, and merges the results. */
export class ClusterAuditSearch {
  readonly #deps: ClusterAuditSearchDeps;
  readonly #own = new MergedSearch();
  readonly #all = new MergedSearch();
  readonly #unreachable = new Map<string, { readonly error: unknown; readonly untilMs: number }>();

  constructor(deps: ClusterAuditSearchDeps) {
    this.#deps = deps;
  }

  /** Searches this root proxy and its registry. Never rejects. */
  own(searchRequest: SearchRequest): Promise<Answer> {
    return this.#own.search(searchRequest, this.#listOwnSources(searchRequest));
  }

  /** Searches the whole cluster. Rejects only if the request is invalid. */
  async search(searchRequest: SearchRequest): Promise<Answer> {
    try {
      if (searchRequest.labels) parseLabelSelector([searchRequest.labels]);
    } catch (error) {
      throw new StatusError(status.INVALID_ARGUMENT, errorMessage(error));
    }
    const { peers, bucket, roster } = this.#deps;
    const {
      registries,
      replicas,
      fileGaps,
      explanations: known,
    } = await roster.listAbsent(Number(searchRequest.afterMs));
    const sources = this.#listOwnSources(searchRequest);
    const connections = roster.openRegistries();
    /** For the gap of each registry that has stopped, the time before which its events lie. */
    const gapEnds = new Map<string, number>();
    for (const registry of concernsRegistries(searchRequest) ? registries : []) {
      let isReached = false;
      const [name, search] = toSource(`registry ${registry.id}`, async () => {
        const channel = await this.#reach(registry, (each) => connections.find(each), searchRequest.beforeMs > 0n);
        isReached = true;
        return channel.unary(RegistryService.searchAudit, searchRequest, SERVICE_MS);
      });
      const noteGap = (answer: Answer): Answer => {
        for (const gap of isReached ? [] : answer.silent) gapEnds.set(gap, registry.stoppedByMs ?? Infinity);
        return answer;
      };
      sources.push([name, () => search().then(noteGap)]);
    }
    for (const name of peers.names()) {
      const peer = peers.get(name);
      if (peer !== undefined)
        sources.push(toSource(name, () => peer.unary(PeerService.searchAudit, searchRequest, PEER_MS)));
    }
    for (const { name, auditFile } of replicas)
      sources.push(
        toSource(`replica ${name}`, () => searchAudit(name, auditFile, searchRequest, bucket !== undefined)),
      );
    // The bucket has no index of late events, so finding them would download everything since the period.
    if (bucket !== undefined && searchRequest.occurredAfterMs === undefined)
      sources.push(toSource('the bucket', () => searchAuditBucket(bucket, searchRequest)));
    const page = await this.#all.search(searchRequest, sources).finally(() => connections.close());
    // A service that had stopped before the period of this page is not missing from it.
    const fromMs = Math.max(Number(page.sinceMs), Number(searchRequest.afterMs));
    const proxyGaps = page.sinceMs > 0n && fileGaps.length > 0 ? (await roster.listAbsent(fromMs)).fileGaps : fileGaps;
    const silent = [...page.silent.filter((gap) => (gapEnds.get(gap) ?? Infinity) >= fromMs), ...proxyGaps];
    const explanations = silent.map((gap) => known?.get(gap) ?? explain(gap));
    return {
      ...page,
      silent,
      ...(silent.length > 0 && { gaps: { explanations } }),
      isComplete: page.sinceMs === 0n && silent.length === 0,
    };
  }

  async #reach<Channel>(
    registry: wire.KnownRegistry,
    find: (registry: wire.KnownRegistry) => Promise<Channel>,
    isFurtherPage: boolean,
  ): Promise<Channel> {
    for (const [id, { untilMs }] of this.#unreachable) if (untilMs <= Date.now()) this.#unreachable.delete(id);
    const failure = this.#unreachable.get(registry.id);
    if (isFurtherPage && failure !== undefined) throw failure.error;
    this.#unreachable.delete(registry.id);
    return find(registry).catch((error: unknown) => {
      this.#unreachable.set(registry.id, { error, untilMs: Date.now() + UNREACHABLE_MS });
      throw error;
    });
  }

  #listOwnSources(searchRequest: SearchRequest): Source[] {
    const { proxy, file, link, bucket } = this.#deps;
    const here = toSource(proxy, () => searchAudit(proxy, file, searchRequest, bucket !== undefined));
    if (link.isSiteProxy || !concernsRegistries(searchRequest)) return [here];
    const askRegistry = (): Promise<Answer> => link.unary(RegistryService.searchAudit, searchRequest, SERVICE_MS);
    return [here, toSource(`the registry of ${proxy}`, askRegistry)];
  }
}

/** Only root proxies log sessions and the events of agents. */
function concernsRegistries({ sessionsOnly, occurredAfterMs }: SearchRequest): boolean {
  return sessionsOnly !== true && occurredAfterMs === undefined;
}

/** Returns a source that reports a failure in its answer. */
function toSource(name: string, search: () => Promise<Answer>): Source {
  const toAnswer = (error: unknown): Answer => ({
    lines: [],
    sinceMs: 0n,
    silent: [`${name} did not respond: ${errorMessage(error)}`],
  });
  return [name, () => search().catch(toAnswer)];
}
