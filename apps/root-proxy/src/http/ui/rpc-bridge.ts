import { status as Status } from '@grpc/grpc-js';
import { StatusError } from '@xylem/grpc';
import type { MethodBinding } from '@xylem/grpc';
import type { StreamPeer } from '@xylem/connection';
import { identityUri } from '@xylem/trust/pki';
import type { registry as wire } from '@xylem/wire/registry';
import type { WebSocket } from 'ws';
import type { UserPrincipal } from '../../auth/principal.ts';
import { HttpStatusError } from '../../net/http-error.ts';

export interface BrowserRpcBridgeDeps {
  readonly domain: string;
  /** What this root proxy serves to users; found by their paths. */
  readonly methods: readonly MethodBinding[];
  /** Hands a call of AdminService on to a registry, which decides about the user. Rejects with a StatusError. */
  readonly administer: (request: wire.AdministerRequest) => Promise<wire.AdministerResponse>;
}

const ADMIN = '/xylem.admin.v1.AdminService/';

/** Between two answers; a long one is sent more seldom, so that one browser gets some 100 KB/s at most. */
const LIVE_MS = 1_000;
const LIVE_BYTES_PER_MS = 100;
/** Of one user: windows that can be seen. */
const MAX_LIVE = 32;
/** A browser that takes nothing for so long is gone. */
const MAX_WAITING_BYTES = 4_194_304;

/** Lets browsers call the unary methods that `xylem` calls by gRPC: the same messages, and the same rules about users. */
export class BrowserRpcBridge {
  readonly #domain: string;
  readonly #methods: ReadonlyMap<string, MethodBinding>;
  readonly #administer: BrowserRpcBridgeDeps['administer'];
  /** How many browsers of each user hear of what changes. */
  readonly #live = new Map<string, number>();

  constructor({ domain, methods, administer }: BrowserRpcBridgeDeps) {
    this.#administer = administer;
    this.#domain = domain;
    this.#methods = new Map(methods.map((method) => [method.path, method]));
  }

  /** Rejects with a StatusError. @param path `/package.Service/Method` */
  async call(path: string, request: Buffer, principal: UserPrincipal): Promise<Buffer> {
    if (path.startsWith(ADMIN)) {
      const { response } = await this.#administer({ accessToken: principal.token, method: path, request });
      return Buffer.from(response);
    }
    const method = this.#methods.get(path);
    if (method?.call === undefined)
      throw new StatusError(Status.UNIMPLEMENTED, 'this root proxy serves no such method');
    return method.call(request, { peer: this.#peerOf(principal), metadata: () => undefined });
  }

  /**
   * Sends the answer to an empty request again and again, until the browser goes away. Rejects as `call`, or as `again`, and with Refused for a user who
   * has too many of these.
   *
   * @param again Whether the user still counts: asked before each answer.
   */
  async repeat(path: string, socket: WebSocket, again: () => Promise<UserPrincipal>): Promise<void> {
    const closed = Promise.withResolvers<void>();
    socket.once('close', () => closed.resolve());
    const { user } = await again();
    const open = this.#live.get(user) ?? 0;
    if (open >= MAX_LIVE) throw new HttpStatusError(429, 'Too many windows show this page. Close some of them.');
    this.#live.set(user, open + 1);
    try {
      while (socket.readyState === socket.OPEN) {
        const answer = await this.call(path, Buffer.alloc(0), await again());
        if (socket.bufferedAmount > MAX_WAITING_BYTES) return socket.terminate();
        socket.send(answer);
        const pause = Promise.withResolvers<void>();
        const timer = setTimeout(pause.resolve, Math.max(LIVE_MS, answer.length / LIVE_BYTES_PER_MS));
        await Promise.race([pause.promise, closed.promise]);
        clearTimeout(timer);
      }
    } finally {
      const left = (this.#live.get(user) ?? 1) - 1;
      if (left > 0) this.#live.set(user, left);
      else this.#live.delete(user);
    }
  }

  /** A user who shows a token passes as one who shows a certificate: both say who it is, and nothing more. */
  #peerOf({ user, source, notAfterMs }: UserPrincipal): StreamPeer {
    return {
      address: source,
      uris: [identityUri({ kind: 'user', user }, this.#domain)],
      notAfterMs,
      notBeforeMs: undefined,
      certificate: undefined,
      onEnding: () => () => undefined,
    };
  }
}
