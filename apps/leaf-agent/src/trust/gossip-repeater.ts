import { applyStatementPatch } from '@xylem/pki/statements';
import type { tunnel } from '@xylem/wire';

/** The interval at which root proxies repeat gossip to older agents. Discovery's timeouts allow for it. */
export const REPEAT_INTERVAL_MS = 45_000;

/** Repeats a member list locally for as long as the tunnel is open, because the root proxy sends the list only once. */
export class GossipRepeater {
  readonly #repeat: (request: tunnel.DiscoveryRequest) => void;
  #last: tunnel.DiscoveryRequest | undefined;
  #timer: NodeJS.Timeout | undefined;

  /** @param repeat Must verify the list each time, because its statement expires. */
  constructor(repeat: (request: tunnel.DiscoveryRequest) => void) {
    this.#repeat = repeat;
  }

  keep(request: tunnel.DiscoveryRequest): void {
    this.stop();
    this.#last = request;
    if (request.isSentOnce === true) this.#timer = setInterval(() => this.#repeat(request), REPEAT_INTERVAL_MS).unref();
  }

  /**
   * Returns the last list with the patches applied to its statements. A statement is empty if its patch does not apply.
   */
  renew({ revision, statement, placementStatement }: tunnel.GossipRenewal): tunnel.DiscoveryRequest {
    const last = this.#last ?? { revision: 0n, proxies: [], statement: '' };
    const request = {
      ...last,
      traceparent: undefined,
      revision,
      statement: (statement && applyStatementPatch(last.statement, statement)) ?? '',
      placementStatement:
        placementStatement && (applyStatementPatch(last.placementStatement ?? '', placementStatement) ?? ''),
    };
    this.keep(request);
    return request;
  }

  stop(): void {
    clearInterval(this.#timer);
  }
}
