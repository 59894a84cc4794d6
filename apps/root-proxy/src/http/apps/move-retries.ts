import { BoundedMap } from '@xylem/base/bounded-map';
import type { HeaderList } from '@xylem/http-proxy';
import { respellDestination } from './headers.ts';
import type { AppRequest } from './types.ts';

const MAX_HOSTS = 1_000;

/**
 * Decides whether to repeat a COPY or MOVE with the other `Destination`. If an app accepts the first spelling, a 502 may
 * come from a proxy in front of it, after the move was made. Some servers delete the destination of a repeated move.
 */
export class MoveRetries {
  readonly #acceptsFirst = new BoundedMap<string, true>(MAX_HOSTS);

  editRetry(sent: HeaderList, status: number, request: AppRequest): HeaderList | undefined {
    const { host, exchange } = request;
    if (exchange.method !== 'COPY' && exchange.method !== 'MOVE') return undefined;
    if (status < 300) this.#acceptsFirst.set(host, true);
    const headers = respellDestination(sent, status, request);
    if (headers === undefined || this.#acceptsFirst.get(host) !== true) return headers;
    // Another server may have taken the app's place, so the next refusal is repeated.
    this.#acceptsFirst.delete(host);
    return undefined;
  }
}
