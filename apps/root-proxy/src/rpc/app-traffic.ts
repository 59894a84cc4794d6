import type { access } from '@xylem/wire/access';
import { PeerService } from '@xylem/wire/peer';
import type { peer } from '@xylem/wire/peer';
import { summarizeCounts } from '../telemetry/recent-requests.ts';
import { gatherFromProxies } from './gather.ts';
import type { OtherProxies } from './gather.ts';

interface Observer {
  listRecent(): readonly peer.AppRequestCounts[];
  isKnown(app: string): boolean;
}

/** Sums the apps' recent requests across all root proxies. Each request is counted by the proxy that served it. */
export class AppTraffic {
  readonly #observer: Observer;
  readonly #others: OtherProxies;

  constructor(observer: Observer, others: OtherProxies) {
    this.#observer = observer;
    this.#others = others;
  }

  own({ app }: access.GetAppTrafficRequest): peer.CountAppRequestsResponse {
    return { apps: this.#observer.listRecent().filter((counts) => app === '' || counts.app === app) };
  }

  async summarize(request: access.GetAppTrafficRequest): Promise<access.GetAppTrafficResponse> {
    const { answers, gaps } = await gatherFromProxies(this.#others, PeerService.countAppRequests, request);
    const counts = [this.own(request), ...answers].flatMap(({ apps }) => apps);
    return {
      apps: summarizeCounts(counts.filter(({ app }) => this.#observer.isKnown(app))),
      ...(gaps !== '' && { omission: `${gaps}, so some requests may be missing` }),
    };
  }
}
