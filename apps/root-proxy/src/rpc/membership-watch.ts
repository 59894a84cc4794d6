/** Streams the membership and the claims, as this root proxy's registry reports them. */
import { setTimeout as sleep } from 'node:timers/promises';
import { status } from '@grpc/grpc-js';
import type { ServerDuplexStream } from '@grpc/grpc-js';
import { CountQuota, compareText } from '@xylem/base';
import type { StreamPeer } from '@xylem/connection';
import { StatusError } from '@xylem/grpc';
import type { DialAuthorizer } from '@xylem/proxy/auth/authorizer';
import { duplexOperation } from '@xylem/proxy/operations/operation';
import type { Operation } from '@xylem/proxy/operations/operation';
import { AccessService, access } from '@xylem/wire/access';
import type { RegistryChannel } from '../registry/registry-channel.ts';
import { proxyToWire } from '../tunnels/tunnel.ts';

const MAX_WATCHES_PER_USER = 8;
/** Keeps a message below the 4 MiB that clients accept, even with the longest names. */
const MAX_WATCHED_CLAIMS = 15_000;
/** Changes within this time after a message share the next one. */
const MIN_PAUSE_MS = 100;
const PAUSE_MS_PER_CLAIM = 0.2;

type WatchCall = ServerDuplexStream<access.WatchMembershipRequest, access.WatchMembershipResponse>;

export interface MembershipWatchDeps {
  readonly proxy: string;
  readonly link: Pick<RegistryChannel, 'view' | 'viewVersion' | 'silence' | 'waitForViewChange'>;
  readonly authorizer: Pick<DialAuthorizer, 'mayAudit'>;
}

export class MembershipWatches {
  readonly #deps: MembershipWatchDeps;
  readonly #quota = new CountQuota(MAX_WATCHES_PER_USER);
  readonly #draining = new AbortController();
  /** Shared by the auditors' watches, because sorting a large deployment's claims is slow. */
  #sorted: { readonly version: number; readonly claims: access.WatchedClaim[]; readonly omitted: number } | undefined;

  constructor(deps: MembershipWatchDeps) {
    this.#deps = deps;
  }

  /** Resolves when the client cancels the call, or its connection closes. Rejects with a StatusError. */
  async serve(call: WatchCall, user: string, peer: Pick<StreamPeer, 'onEnding'>): Promise<void> {
    if (this.#quota.acquire(user).kind === 'refused') {
      const detail = `you already have ${MAX_WATCHES_PER_USER} watches at this root proxy; close one`;
      throw new StatusError(status.RESOURCE_EXHAUSTED, detail);
    }
    const ended = new AbortController();
    call.once('cancelled', () => ended.abort());
    const stopListening = peer.onEnding((detail) => ended.abort(new StatusError(status.UNAUTHENTICATED, detail)));
    const signal = AbortSignal.any([ended.signal, this.#draining.signal]);
    try {
      await this.#sendChanges(call, user, signal);
    } catch (error) {
      if (!signal.aborted) throw error;
      if (signal.reason instanceof StatusError) throw signal.reason;
    } finally {
      stopListening();
      this.#quota.release(user);
    }
  }

  /** Ends every watch. */
  drain(): void {
    this.#draining.abort(
      new StatusError(status.UNAVAILABLE, 'the root proxy is draining; watch again to reach another one'),
    );
  }

  async #sendChanges(call: WatchCall, user: string, signal: AbortSignal): Promise<never> {
    const { link } = this.#deps;
    let sent: Buffer = Buffer.alloc(0);
    for (;;) {
      // A slow reader gets the latest state instead of a backlog.
      while (call.writableLength > 0) await sleep(MIN_PAUSE_MS, undefined, { signal });
      signal.throwIfAborted();
      const [version, message] = [link.viewVersion, this.#describe(user)];
      // Many revisions change nothing that this user sees.
      const content = Buffer.from(access.WatchMembershipResponse.encode({ ...message, revision: 0n }).finish());
      if (!content.equals(sent)) call.write(message);
      sent = content;
      const pauseMs = PAUSE_MS_PER_CLAIM * (message.claims.length + message.omittedClaims);
      await sleep(Math.max(MIN_PAUSE_MS, pauseMs), undefined, { signal });
      await link.waitForViewChange(version, signal);
    }
  }

  #describe(user: string): access.WatchMembershipResponse {
    const { proxy: answeredBy, link, authorizer } = this.#deps;
    const view = link.view();
    const { claims, omitted } = authorizer.mayAudit(user) ? this.#sortClaims() : { claims: [], omitted: 0 };
    return {
      answeredBy,
      revision: view?.revision ?? 0n,
      proxies: view?.members().map(({ record }) => proxyToWire(record)) ?? [],
      claims,
      omittedClaims: omitted,
      registryConnected: link.silence().reason === undefined,
    };
  }

  #sortClaims(): { readonly claims: access.WatchedClaim[]; readonly omitted: number } {
    const { link } = this.#deps;
    if (this.#sorted?.version === link.viewVersion) return this.#sorted;
    const all = link.view()?.allClaims() ?? [];
    const claims = all
      .toSorted((a, b) => compareText(a.leaf, b.leaf) || compareText(a.proxy, b.proxy))
      .slice(0, MAX_WATCHED_CLAIMS)
      .map(({ leaf, proxy, agent, token }) => ({ leaf, proxy, agent, token }));
    this.#sorted = { version: link.viewVersion, claims, omitted: all.length - claims.length };
    return this.#sorted;
  }
}

export const WATCH_MEMBERSHIP: Operation<{ readonly watches: MembershipWatches }> = duplexOperation(
  AccessService.watchMembership,
  { caller: 'user', handle: (call, { watches, caller, peer }) => watches.serve(call, caller.user, peer) },
);
