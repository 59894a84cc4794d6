import { status } from '@grpc/grpc-js';
import { errorMessage } from '@xylem/base';
import { StatusError } from '@xylem/grpc';
import { parseLabelSelector } from '@xylem/policy/labels';
import type { Bucket } from '@xylem/net/s3';
import { mergeAuditResults, searchAudit, searchAuditBucket } from '@xylem/audit';
import { PeerService } from '@xylem/wire/peer';
import type { access } from '@xylem/wire/access';
import { RegistryService } from '@xylem/wire/registry';
import type { PeerPool } from '../peers/peers.ts';
import type { RegistryChannel } from '../registry/registry-channel.ts';

export interface ClusterAuditSearchDeps {
  readonly proxy: string;
  /** Path of the audit file, or undefined if this root proxy has none. */
  readonly file: string | undefined;
  /** The bucket to which services upload their audit logs, if there is one. */
  readonly bucket: Bucket | undefined;
  readonly link: Pick<RegistryChannel, 'unary'>;
  readonly peers: PeerPool;
}

type SearchRequest = access.SearchAuditRequest;
type Answer = access.SearchAuditResponse;

/** Timeout for one service, which reads up to 64 MiB. */
const SERVICE_MS = 5_000;
/** Timeout for a peer, which also queries its registry. */
const PEER_MS = 6_000;

/** Searches the audit files of all root proxies and their registries, and the bucket, and merges the results. */
export class ClusterAuditSearch {
  readonly #deps: ClusterAuditSearchDeps;

  constructor(deps: ClusterAuditSearchDeps) {
    this.#deps = deps;
  }

  /** Searches this root proxy and its registry. Never rejects. */
  async own(searchRequest: SearchRequest): Promise<Answer> {
    const { proxy, file, link } = this.#deps;
    const here = searchAudit(proxy, file, searchRequest);
    if (searchRequest.sessionsOnly === true) return orSilent(proxy, here);
    const registry = link.unary(RegistryService.searchAudit, searchRequest, SERVICE_MS);
    const answers = [orSilent(proxy, here), orSilent(`the registry of ${proxy}`, registry)];
    return mergeAuditResults(await Promise.all(answers), searchRequest.enough);
  }

  /** Searches the whole cluster. Rejects only if the request is invalid. */
  async search(searchRequest: SearchRequest): Promise<Answer> {
    try {
      if (searchRequest.labels) parseLabelSelector([searchRequest.labels]);
    } catch (error) {
      throw new StatusError(status.INVALID_ARGUMENT, errorMessage(error));
    }
    const { peers, bucket } = this.#deps;
    const others = peers.names().flatMap((name) => {
      const answer = peers.get(name)?.unary(PeerService.searchAudit, searchRequest, PEER_MS);
      return answer === undefined ? [] : [orSilent(name, answer)];
    });
    const archived = bucket === undefined ? [] : [searchAuditBucket(bucket, searchRequest)];
    return mergeAuditResults(
      await Promise.all([this.own(searchRequest), ...others, ...archived]),
      searchRequest.enough,
    );
  }
}

async function orSilent(name: string, answer: Promise<Answer>): Promise<Answer> {
  return answer.catch((error: unknown) => {
    const why = errorMessage(error);
    return { lines: [], sinceMs: 0n, silent: [`${name} did not respond: ${why}`] };
  });
}
