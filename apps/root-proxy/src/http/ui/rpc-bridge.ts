import { setTimeout as sleep } from 'node:timers/promises';
import { status as Status } from '@grpc/grpc-js';
import { StatusError } from '@xylem/grpc';
import type { MethodBinding } from '@xylem/grpc';
import type { StreamPeer } from '@xylem/connection';
import { identityUri } from '@xylem/pki';
import { AccessService } from '@xylem/wire/access';
import type { registry as wire } from '@xylem/wire/registry';
import type { WebSocket } from 'ws';
import type { UserPrincipal } from '@xylem/proxy/auth/principal';
import { HttpStatusError } from '@xylem/proxy/http/http-error';
import type { RegistryChannel } from '../../registry/registry-channel.ts';

export interface BrowserRpcBridgeDeps {
  readonly domain: string;
  readonly link: Pick<RegistryChannel, 'viewVersion' | 'waitForViewChange'>;
  /** Looks up a method of the public port. */
  readonly findMethod: (path: string) => MethodBinding | undefined;
  /** Forwards an AdminService call to a registry, which authorises it. Rejects with a StatusError. */
  readonly administer: (request: wire.AdministerRequest) => Promise<wire.AdministerResponse>;
}

type AuthenticatedCaller = Pick<UserPrincipal, 'user' | 'source'> & { readonly notAfterMs?: number };

/** The registry decides which methods of these services the web UI may call. */
const ADMIN = /^\/xylem\.admin\.v1\.(?:Admin|Resource|User|Workload)Service\//;

/** Interval between updates. Large responses are sent less often, to stay near 100 KB/s per browser. */
const LIVE_MS = 1_000;
const LIVE_BYTES_PER_MS = 100;
/** The mesh is updated this soon after its last update, if the members or the claims have changed. */
const CHANGED_MESH_MS = 250;
/** Maximum subscriptions per user. Each visible window has its own. */
const MAX_LIVE = 32;
/** A browser with this much unread data is considered disconnected. */
const MAX_WAITING_BYTES = 4_194_304;

/** Exposes the unary gRPC methods to browsers, with the same messages and authorisation as for the CLI. */
export class BrowserRpcBridge {
  readonly #domain: string;
  readonly #link: BrowserRpcBridgeDeps['link'];
  readonly #findMethod: BrowserRpcBridgeDeps['findMethod'];
  readonly #administer: BrowserRpcBridgeDeps['administer'];
  /** Number of subscriptions per user. */
  readonly #live = new Map<string, number>();

  constructor({ domain, link, findMethod, administer }: BrowserRpcBridgeDeps) {
    this.#link = link;
    this.#administer = administer;
    this.#domain = domain;
    this.#findMethod = findMethod;
  }

  /** Calls the method at `path` (`/package.Service/Method`). Rejects with a StatusError. */
  async call(path: string, request: Buffer, principal: UserPrincipal): Promise<Buffer> {
    if (ADMIN.test(path)) {
      const { response } = await this.#administer({ accessToken: principal.token, method: path, request });
      return Buffer.from(response);
    }
    return this.callAs(principal, path, request);
  }

  /** Calls one of the root proxy's own methods for a user who has been authenticated. Rejects with a StatusError. */
  async callAs(caller: AuthenticatedCaller, path: string, request: Buffer): Promise<Buffer> {
    const method = this.#findMethod(path);
    if (method?.call === undefined) throw new StatusError(Status.UNIMPLEMENTED, 'unknown method');
    return method.call(request, { peer: this.#peerOf(caller), metadata: () => undefined });
  }

  /**
   * Calls a method repeatedly with an empty request and sends each response until the browser disconnects. Rejects if
   * `call` or `again` does, or with HttpStatusError if the user has too many subscriptions.
   *
   * @param again Authenticates the user again before each response.
   */
  async repeat(path: string, socket: WebSocket, again: () => Promise<UserPrincipal>): Promise<void> {
    const closed = new AbortController();
    socket.once('close', () => closed.abort());
    const { user } = await again();
    const open = this.#live.get(user) ?? 0;
    if (open >= MAX_LIVE) throw new HttpStatusError(429, 'The web UI is open in too many windows. Close some of them.');
    this.#live.set(user, open + 1);
    try {
      while (socket.readyState === socket.OPEN) {
        const { viewVersion } = this.#link;
        const answer = await this.call(path, Buffer.alloc(0), await again());
        if (socket.bufferedAmount > MAX_WAITING_BYTES) return socket.terminate();
        socket.send(answer);
        const soonestMs = path === AccessService.getStatus.path ? CHANGED_MESH_MS : LIVE_MS;
        await this.#pause(Math.max(soonestMs, answer.length / LIVE_BYTES_PER_MS), viewVersion, closed.signal);
      }
    } finally {
      const left = (this.#live.get(user) ?? 1) - 1;
      if (left > 0) this.#live.set(user, left);
      else this.#live.delete(user);
    }
  }

  /** Waits for `minMs`, and then until the view has changed or `LIVE_MS` have passed, unless `signal` aborts. */
  async #pause(minMs: number, viewVersion: number, signal: AbortSignal): Promise<void> {
    const due = new AbortController();
    const timer = setTimeout(() => due.abort(), LIVE_MS);
    await sleep(minMs, undefined, { signal })
      .then(() => this.#link.waitForViewChange(viewVersion, due.signal))
      .catch(() => undefined);
    clearTimeout(timer);
  }

  /** Presents a user to the handlers as a certificate-authenticated peer with the same identity. */
  #peerOf({ user, source, notAfterMs }: AuthenticatedCaller): StreamPeer {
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
