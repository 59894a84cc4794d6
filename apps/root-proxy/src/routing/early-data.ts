/** Sends and forwards early data, and recovers dials whose route was lost after early data had been sent. */
import { formatTarget } from '@xylem/base';
import { BoundedMap } from '@xylem/base/bounded-map';
import type { Target } from '@xylem/base';
import { recoverDial, sendEarlyData } from '@xylem/connection';
import type { EarlyDataSource, Lane } from '@xylem/connection';
import type { carry } from '@xylem/wire';
import { OpenConnection, requestResume } from './open-connection.ts';
import type { ConnectionOwner, RoutedDialResult } from './open-connection.ts';
import type { LaneRoute } from './select-route.ts';
import type { EarlyDataRecipient, EarlyDataSender, RouterDialRequest } from '@xylem/proxy/routing/types';

/** Size of the recipient cache. After a cache miss, a dial sends no early data and needs one more round trip. */
const MAX_RECIPIENTS = 10_000;
const MAX_NAME_LENGTH = 64;

/** Remembers which agent last answered for each route and target, provided that the agent accepts early data. */
export class EarlyDataRecipients {
  readonly #latest = new BoundedMap<string, EarlyDataRecipient>(MAX_RECIPIENTS);

  find(route: LaneRoute, target: Target): EarlyDataRecipient | undefined {
    return this.#latest.get(keyOf(route, target));
  }

  update(route: LaneRoute, target: Target, response: carry.Outcome | undefined): void {
    const token = response?.earlyDataToken?.slice(0, MAX_NAME_LENGTH);
    const agent = route.kind === 'tunnel' ? route.tunnel.hello.agent : response?.via.at(-1)?.slice(0, MAX_NAME_LENGTH);
    this.#latest.set(keyOf(route, target), token === undefined || agent === undefined ? undefined : { token, agent });
  }
}

function keyOf(route: LaneRoute, target: Target): string {
  return `${route.kind === 'tunnel' ? route.tunnel.id : route.proxy} ${formatTarget(target)}`;
}

/** The early data of a connection that terminates on this root proxy. */
export class ClientEarlyData implements EarlyDataSender {
  sentTo: EarlyDataRecipient | undefined;
  readonly #source: EarlyDataSource;

  constructor(source: EarlyDataSource) {
    this.#source = source;
  }

  start(lane: Lane, recipient: EarlyDataRecipient | undefined): (() => void) | undefined {
    this.sentTo = undefined;
    if (recipient === undefined) return undefined;
    const stop = sendEarlyData(lane, recipient.token, this.#source);
    return () => void (this.sentTo = stop() ? recipient : undefined);
  }
}

/**
 * Forwards the early data of a peer or client. The sender, not this root proxy, decides whether to retry a lost dial.
 */
export function forwardEarlyData(from: Lane): EarlyDataSender {
  return {
    sentTo: undefined,
    start: (lane) => {
      from.watchEarlyData((value) => lane.send({ $case: 'earlyData', value }));
      return () => from.watchEarlyData(undefined);
    },
  };
}

/**
 * Recovers a dial whose route was lost. Resolves with the dial's result, or with undefined if no early data was
 * delivered and the dial may be repeated.
 */
export async function recoverRoutedDial(
  router: ConnectionOwner,
  request: RouterDialRequest,
  { token, agent }: EarlyDataRecipient,
  timeoutMs: number,
): Promise<RoutedDialResult | undefined> {
  const id = request.userRequest.signature?.nonce ?? Buffer.alloc(0);
  const recovery = await recoverDial<{ kind: 'connected'; connection: OpenConnection }>(
    token,
    async (attempt) => {
      const connection = await requestResume(router, { request, agent }, id, { attempt, receivedBytes: 0 });
      return connection instanceof OpenConnection ? { kind: 'connected', connection } : connection;
    },
    timeoutMs,
  );
  if (recovery.kind === 'undelivered') return undefined;
  if (recovery.kind === 'unknown') return { outcome: 'tunnel-lost', detail: recovery.detail, via: [agent] };
  recovery.connection.isRecovered = true;
  return { outcome: 'connected', connection: recovery.connection, via: [agent] };
}
