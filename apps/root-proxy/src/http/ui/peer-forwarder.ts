import { request as askHttp } from 'node:http';
import type { ClientRequest, IncomingMessage, ServerResponse } from 'node:http';
import type { Duplex } from 'node:stream';
import { pipeline } from 'node:stream/promises';
import { KeptConnections } from '@xylem/connection';
import { RateQuota } from '@xylem/base';
import { hasBody } from '../apps/headers.ts';
import type { PeerPool } from '../../peers/peers.ts';
import { joinStreams } from '../../net/tcp-listener.ts';
import { enforceRateLimit } from '../respond.ts';
import { HttpStatusError } from '../../net/http-error.ts';

/** Another root proxy of the same cluster answers within milliseconds, or is gone. */
const CONNECT_MS = 3_000;
/** What the page of another root proxy looks at. All else is the browser's own connection, or a stranger's play with this one. */
const PASSED_ON = /^(?:host|origin|cookie|authorization|accept-encoding|(?:if-)?range|sec-websocket-.*)$/;
/** Connections to other root proxies for the browsers of one network, which may be an office: each takes a handshake of TLS there and here. */
const LANES = { perSecond: 50, burst: 100 } as const;
const MAX_NETWORKS = 10_000;

/** What another root proxy is asked for. */
export interface ForwardingTarget {
  readonly proxy: string;
  readonly url: string;
  /** Of a user who signed in here; undefined: the other one may know who asks. */
  readonly token: string | undefined;
}

/** Hands requests on to the root proxy that knows the answer: over a lane for each connection of a browser, as plain HTTP within the lane's TLS. */
export class PeerHttpForwarder {
  readonly #peers: Pick<PeerPool, 'takeLane'>;
  readonly #lanes = new RateQuota(LANES, MAX_NETWORKS);
  readonly #connections = new KeptConnections();

  constructor(peers: Pick<PeerPool, 'takeLane'>) {
    this.#peers = peers;
  }

  /** Rejects with Refused when the root proxy cannot be reached. */
  async serve(
    aim: ForwardingTarget,
    request: IncomingMessage,
    response: ServerResponse,
    source: string,
  ): Promise<void> {
    // Without an end, a body would be taken for the next request on this lane.
    const asked = this.#ask(aim, request, source, hasBody(request) ? { 'transfer-encoding': 'chunked' } : {});
    response.once('close', () => asked.destroy());
    const answer = await new Promise<IncomingMessage>((resolve, reject) => {
      asked.once('response', resolve);
      asked.on('error', (error) => reject(error instanceof HttpStatusError ? error : gone(aim.proxy, 'went away')));
      // Its end without an answer is an error of `asked`.
      pipeline(request, asked).catch(() => asked.destroy());
    });
    const { connection: _ofLane, 'keep-alive': _alsoOfLane, ...headers } = answer.headers;
    // What is left of a body that was not read would be taken for the next request.
    response.writeHead(answer.statusCode ?? 502, { ...headers, ...(request.complete ? {} : { connection: 'close' }) });
    await pipeline(answer, response);
  }

  upgrade(aim: ForwardingTarget, request: IncomingMessage, socket: Duplex, head: Buffer, source: string): void {
    const asked = this.#ask(aim, request, source, { connection: 'Upgrade', upgrade: 'websocket' });
    socket.once('close', () => asked.destroy());
    asked.on('error', () => socket.destroy());
    asked.once('response', () => socket.destroy());
    asked.once('upgrade', (answer, far: Duplex, farHead: Buffer) => {
      const lines = Object.entries(answer.headers).map(([name, value]) => `${name}: ${String(value)}\r\n`);
      socket.write(`HTTP/1.1 101 Switching Protocols\r\n${lines.join('')}\r\n`);
      socket.write(farHead);
      far.write(head);
      joinStreams(socket, far);
    });
    asked.end();
  }

  #ask(
    { proxy, url, token }: ForwardingTarget,
    { method, headers: all }: IncomingMessage,
    source: string,
    own: Readonly<Record<string, string>>,
  ): ClientRequest {
    const passed = Object.fromEntries(Object.entries(all).filter(([name]) => PASSED_ON.test(name)));
    const headers = { ...passed, ...(token === undefined ? {} : { authorization: `Bearer ${token}` }), ...own };
    const way = { name: `${proxy} ${source}`, dial: () => this.#reach(proxy, source) };
    const options = { agent: this.#connections, way, method, path: url, headers, setHost: false };
    const asked = askHttp(options);
    // A released lane is paused.
    asked.once('socket', (stream) => process.nextTick(() => stream.resume()));
    return asked;
  }

  async #reach(proxy: string, source: string): Promise<Duplex> {
    enforceRateLimit(this.#lanes, source);
    const lane = await this.#peers.takeLane(proxy, CONNECT_MS);
    if (lane === undefined) throw gone(proxy, 'cannot be reached');
    lane.send({ $case: 'relay', value: { source, lane: false, page: true } });
    return lane.release();
  }
}

/** The page then signs its user on elsewhere, when this was the one that knew the user. */
function gone(proxy: string, detail: string): HttpStatusError {
  return new HttpStatusError(502, `Root proxy ${proxy} ${detail}.`, { 'Xylem-Gone': proxy });
}
