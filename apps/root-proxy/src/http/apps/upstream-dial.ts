import type { Duplex } from 'node:stream';
import { MAX_EARLY_DATA_BYTES, createDuplexPair } from '@xylem/connection';
import { ForwardingError, UpstreamDialError } from '@xylem/http-proxy';
import type { UpstreamTransport } from '@xylem/http-proxy';
import { removeRouteAliases } from '@xylem/policy';
import { now } from '@xylem/proxy/clock';
import { NotConnectedError, carryOnPair } from '@xylem/proxy/routing/in-process';
import type { RouterDialRequest } from '@xylem/proxy/routing/types';
import type { carry } from '@xylem/wire';
import { ClientEarlyData } from '../../routing/early-data.ts';
import type { OpenConnection } from '../../routing/open-connection.ts';
import type { DialRouter } from '../../routing/router.ts';
import { tunnelLostError } from './failures.ts';

/** How long early data waits for a request's body, which browsers send just after its head. */
const GATHER_MS = 2;

/**
 * Opens a connection to an app. It resolves as soon as a lane can take early data, so that the first request, or the
 * TLS ClientHello, travels with the dial. A failure is an UpstreamDialError around a NotConnectedError.
 */
export function dialUpstream(
  dials: Pick<DialRouter, 'dial' | 'setPooled'>,
  order: Omit<RouterDialRequest, 'hops' | 'timeoutMs'>,
  onGranted: (grant: carry.Grant | undefined) => void,
): Promise<UpstreamTransport> {
  const [near, stream] = createDuplexPair();
  const { promise, resolve, reject } = Promise.withResolvers<UpstreamTransport>();
  let open: OpenConnection | undefined;
  let connectedAt: number | undefined;
  let onEvicted: (() => void) | undefined;
  const outage = new AbortController();
  const transport: UpstreamTransport = {
    stream,
    outage: outage.signal,
    connectedAt: () => connectedAt,
    mayStayIdle: () => open?.lane.isOpen === true && open.tunnel?.allowsIdle === true,
    isRetired: () => outage.signal.aborted || open?.isRetired === true,
    setIdle: (isIdle) => {
      onEvicted = isIdle ? () => stream.destroy() : undefined;
      if (open !== undefined) dials.setPooled(open, onEvicted);
    },
  };
  const earlyData = new ClientEarlyData((send) => {
    resolve(transport);
    return gatherEarlyData(near, send);
  });
  // The reader of the stream finds its error in `errored`.
  for (const end of [near, stream]) end.on('error', () => undefined);
  void dials.dial({ ...order, earlyData, hops: 0, timeoutMs: 0 }).answer.then((answer) => {
    if (answer.outcome !== 'connected') {
      const cause = new NotConnectedError(answer.outcome, removeRouteAliases(answer.detail), answer.reason);
      const error = new UpstreamDialError(cause, answer.outcome === 'refused' || answer.outcome === 'timed-out');
      stream.destroy(error);
      return reject(error);
    }
    open = answer.connection;
    connectedAt = now();
    open.onOutage = (detail) => outage.abort(tunnelLostError(detail));
    onGranted(open.dial.grant);
    const onDenied = (_detail: string, reason: string): void => {
      if (reason === 'denied') stream.destroy(new ForwardingError('tunnel-lost', 'access to the app has ended'));
    };
    carryOnPair([near, stream], open, undefined, tunnelLostError, onDenied);
    dials.setPooled(open, onEvicted);
    resolve(transport);
  });
  return promise;
}

/** Passes a copy of the stream's first writes to `send`. Returns a function that stops waiting for them. */
function gatherEarlyData(stream: Duplex, send: (bytes: Buffer) => void): () => void {
  let gathered = Buffer.alloc(0);
  let timer: NodeJS.Timeout | undefined;
  const stop = (): void => {
    clearTimeout(timer);
    stream.off('data', read).pause();
    if (gathered.length > 0 && !stream.readableEnded) stream.unshift(gathered);
    gathered = Buffer.alloc(0);
  };
  const flush = (): void => {
    send(gathered.subarray(0, MAX_EARLY_DATA_BYTES));
    stop();
  };
  const read = (chunk: Buffer): void => {
    gathered = Buffer.concat([gathered, chunk]);
    if (gathered.length >= MAX_EARLY_DATA_BYTES) flush();
    else timer ??= setTimeout(flush, GATHER_MS);
  };
  stream.on('data', read).resume();
  return stop;
}
