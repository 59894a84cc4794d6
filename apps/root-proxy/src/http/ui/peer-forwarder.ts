import { request as askHttp } from 'node:http';
import type { ClientRequest, IncomingMessage, ServerResponse } from 'node:http';
import type { Duplex } from 'node:stream';
import { pipeline } from 'node:stream/promises';
import { HttpConnectionPool } from '@xylem/connection';
import { joinTunnel } from '@xylem/http-proxy';
import { RateQuota } from '@xylem/base';
import type { PeerPool } from '../../peers/peers.ts';
import { enforceRateLimit } from '@xylem/proxy/http/respond';
import { HttpStatusError, UnansweredRequestError } from '@xylem/proxy/http/http-error';

/** Connect timeout. A healthy peer responds within milliseconds. */
const CONNECT_MS = 3_000;
/** The request headers that are forwarded. All others are hop-by-hop or untrusted. */
const PASSED_ON = /^(?:host|origin|cookie|authorization|accept-encoding|(?:if-)?range|sec-websocket-.*)$/;
/** Rate limit on new peer connections per client network. Each costs a TLS handshake on both root proxies. */
const LANES = { perSecond: 50, burst: 100 } as const;
const MAX_NETWORKS = 10_000;

export interface ForwardingTarget {
  readonly proxy: string;
  readonly url: string;
  /** The access token of a user who signed in here. If undefined, the peer authenticates the request. */
  readonly token: string | undefined;
}

/** Forwards web UI requests to another root proxy as plain HTTP, over one lane per browser connection. */
export class PeerHttpForwarder {
  readonly #peers: Pick<PeerPool, 'takeLane'>;
  readonly #lanes = new RateQuota(LANES, MAX_NETWORKS);
  readonly #connections = new HttpConnectionPool();

  constructor(peers: Pick<PeerPool, 'takeLane'>) {
    this.#peers = peers;
  }

  /** Forwards a request. Rejects with HttpStatusError if the root proxy is unreachable. */
  async serve(
    destination: ForwardingTarget,
    request: IncomingMessage,
    response: ServerResponse,
    source: string,
  ): Promise<void> {
    // The body must be delimited, or the peer would parse it as the next request on this lane.
    const outgoing = this.#sendRequest(
      destination,
      request,
      source,
      hasBody(request) ? { 'transfer-encoding': 'chunked' } : {},
    );
    response.once('close', () => outgoing.destroy());
    const answer = await new Promise<IncomingMessage>((resolve, reject) => {
      outgoing.once('response', resolve);
      outgoing.on('error', (error) =>
        reject(
          error instanceof HttpStatusError ? error : gone(destination.proxy, 'disconnected', UnansweredRequestError),
        ),
      );
      // If the lane closes before a response, the outgoing request emits an error.
      pipeline(request, outgoing).catch(() => outgoing.destroy());
    });
    const { connection: _ofLane, 'keep-alive': _alsoOfLane, ...headers } = answer.headers;
    // Close the connection if the body is unread, or the rest would be parsed as the next request.
    response.writeHead(answer.statusCode ?? 502, { ...headers, ...(request.complete ? {} : { connection: 'close' }) });
    await pipeline(answer, response);
  }

  upgrade(destination: ForwardingTarget, request: IncomingMessage, socket: Duplex, head: Buffer, source: string): void {
    const outgoing = this.#sendRequest(destination, request, source, { connection: 'Upgrade', upgrade: 'websocket' });
    socket.once('close', () => outgoing.destroy());
    outgoing.on('error', () => socket.destroy());
    outgoing.once('response', () => socket.destroy());
    outgoing.once('upgrade', (answer, far: Duplex, farHead: Buffer) => {
      const lines = Object.entries(answer.headers).map(([name, value]) => `${name}: ${String(value)}\r\n`);
      socket.write(`HTTP/1.1 101 Switching Protocols\r\n${lines.join('')}\r\n`);
      socket.write(farHead);
      far.write(head);
      joinTunnel(socket, far);
    });
    outgoing.end();
  }

  #sendRequest(
    { proxy, url, token }: ForwardingTarget,
    { method, headers: all }: IncomingMessage,
    source: string,
    own: Readonly<Record<string, string>>,
  ): ClientRequest {
    const passed = Object.fromEntries(Object.entries(all).filter(([name]) => PASSED_ON.test(name)));
    const headers = { ...passed, ...(token === undefined ? {} : { authorization: `Bearer ${token}` }), ...own };
    const route = { name: `${proxy} ${source}`, dial: () => this.#reach(proxy, source) };
    const options = { agent: this.#connections, route, method, path: url, headers, setHost: false };
    const outgoing = askHttp(options);
    // The lane's stream is paused when it is handed over, so resume it.
    outgoing.once('socket', (stream) => process.nextTick(() => stream.resume()));
    return outgoing;
  }

  async #reach(proxy: string, source: string): Promise<Duplex> {
    enforceRateLimit(this.#lanes, source);
    const lane = await this.#peers.takeLane(proxy, CONNECT_MS);
    if (lane === undefined) throw gone(proxy, 'cannot be reached');
    lane.send({ $case: 'relay', value: { source, lane: false, page: true } });
    return lane.release();
  }
}

/**
 * Builds the error for an unreachable peer. If the user signed in on that peer, the error makes the web UI sign in
 * again on another root proxy.
 */
function gone(proxy: string, detail: string, Refusal = HttpStatusError): HttpStatusError {
  return new Refusal(502, `Root proxy ${proxy} ${detail}.`, { 'Xylem-Gone': proxy });
}

function hasBody({ headers }: Pick<IncomingMessage, 'headers'>): boolean {
  return 'content-length' in headers || 'transfer-encoding' in headers;
}
