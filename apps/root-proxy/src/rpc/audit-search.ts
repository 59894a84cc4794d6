import { messageOf } from '@xylem/base';
import { mergeAnswers, searchAudit } from '@xylem/trust/audit';
import { PeerService } from '@xylem/wire/peer';
import type { access } from '@xylem/wire/access';
import { RegistryService } from '@xylem/wire/registry';
import type { PeerPool } from '../peers/peers.ts';
import type { RegistryChannel } from '../registry/link.ts';

export interface ClusterAuditSearchDeps {
  readonly proxy: string;
  /** undefined: none is kept here. */
  readonly file: string | undefined;
  readonly link: Pick<RegistryChannel, 'unary'>;
  readonly peers: PeerPool;
}

type Asked = access.SearchAuditRequest;
type Answer = access.SearchAuditResponse;

/** A service reads up to 64 MiB. */
const SERVICE_MS = 5_000;
/** Another root proxy asks its registry. */
const PEER_MS = 6_000;

/** The audit files of all root proxies and their registries, as one. */
export class ClusterAuditSearch {
  readonly #deps: ClusterAuditSearchDeps;

  constructor(deps: ClusterAuditSearchDeps) {
    this.#deps = deps;
  }

  /** What this root proxy and its registry have written. Never rejects. */
  async own(asked: Asked): Promise<Answer> {
    const { proxy, file, link } = this.#deps;
    const here = searchAudit(proxy, file, asked);
    const registry = link.unary(RegistryService.searchAudit, asked, SERVICE_MS);
    const answers = [orSilent(proxy, here), orSilent(`the registry of ${proxy}`, registry)];
    return mergeAnswers(await Promise.all(answers), asked.enough);
  }

  /** Never rejects. */
  async search(asked: Asked): Promise<Answer> {
    const { peers } = this.#deps;
    const others = peers.names().flatMap((name) => {
      const answer = peers.get(name)?.unary(PeerService.searchAudit, asked, PEER_MS);
      return answer === undefined ? [] : [orSilent(name, answer)];
    });
    return mergeAnswers(await Promise.all([this.own(asked), ...others]), asked.enough);
  }
}

async function orSilent(name: string, answer: Promise<Answer>): Promise<Answer> {
  return answer.catch((error: unknown) => {
    const why = messageOf(error);
    return { lines: [], sinceMs: 0n, silent: [`${name} does not answer: ${why}`] };
  });
}
