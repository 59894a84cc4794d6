import type {
  LinkEffect,
  LinkEvent,
  RegistryLink,
  RootEvent,
  Snapshot,
  SessionReply,
  SessionRequest,
} from '@xylem/control';
import type { End } from './network.ts';
import type { ProxyProcess } from './proxy-process.ts';

/** A root proxy's link to the registries: the product's `RegistryLink` with its streams simulated. */
export class ProxySession {
  readonly #proxy: ProxyProcess;
  #link: RegistryLink | undefined;
  #session: { readonly number: number; readonly end: End } | undefined;

  constructor(proxy: ProxyProcess) {
    this.#proxy = proxy;
  }

  get link(): RegistryLink | undefined {
    return this.#link;
  }

  start(): void {
    this.#session = undefined;
    const { host, world } = this.#proxy;
    this.#link = world.cores.link([...world.registries.keys()], host);
  }

  crash(): void {
    this.#link = undefined;
    this.#session = undefined;
  }

  /** Performs one effect of the link; false when there is none. */
  step(): boolean {
    const effect = this.#link?.pollEffect();
    if (effect !== undefined) this.#do(effect);
    return effect !== undefined;
  }

  timeout(): void {
    if ((this.#link?.nextTimeout() ?? Infinity) <= this.#proxy.host.now) this.tell({ type: 'timeout' });
  }

  tell(event: LinkEvent): void {
    this.#link?.handle(event, this.#proxy.host.now);
  }

  /** Asks the registry about a claim; `otherwise` is what the claim core hears when there is no session. */
  ask(request: SessionRequest, otherwise: RootEvent): void {
    const session = this.#session;
    if (session !== undefined) session.end.send(request);
    else this.#proxy.host.after(0, () => this.#proxy.toRoot(otherwise));
  }

  #handle(event: LinkEvent): void {
    this.tell(event);
    this.#proxy.perform();
  }

  #do(effect: LinkEffect): void {
    switch (effect.type) {
      case 'openSession':
        return this.#open(effect);
      case 'closeSession': {
        const session = this.#session?.number === effect.session ? this.#session : undefined;
        if (session !== undefined) this.#session = undefined;
        session?.end.close();
        return this.#proxy.host.after(0, () =>
          this.#handle({ type: 'sessionEnded', session: effect.session, detail: effect.detail }),
        );
      }
      case 'sendHeartbeat':
        return this.#request(effect.session, { type: 'heartbeat', sequence: effect.sequence });
      case 'sendDrain':
        return this.#request(effect.session, { type: 'drain' });
      case 'sendLeave':
        return this.#request(effect.session, { type: 'leave' });
      case 'reportConnected':
        this.#proxy.host.note(`is registered as incarnation ${String(effect.incarnation)}`);
        return this.#proxy.inform({ type: 'registryConnected', incarnation: effect.incarnation });
      case 'reportLost':
        this.#proxy.host.note('has no registry');
        return this.#proxy.inform({ type: 'registryLost' });
      case 'reportMembership':
        return this.#membership(effect.snapshot);
      case 'reportClaims':
        return this.#proxy.inform({ ...effect, type: 'claimsObserved' });
      case 'reportLeft':
        this.#proxy.host.note('has left');
        return this.#proxy.host.after(0, () => this.#proxy.onEnded());
    }
  }

  #membership(snapshot: Snapshot): void {
    this.#proxy.host.note(
      `knows (${snapshot.proxies.map((proxy) => proxy.id).join(',')}) as of ${String(snapshot.revision)}`,
    );
    this.#proxy.inform({ type: 'membershipChanged', snapshot });
  }

  #request(session: number, request: SessionRequest): void {
    if (this.#session?.number === session) this.#session.end.send(request);
  }

  #open(effect: Extract<LinkEffect, { type: 'openSession' }>): void {
    const { session: number } = effect;
    const ended = (detail: string): void => {
      if (this.#session?.number === number) this.#session = undefined;
      this.#handle({ type: 'sessionEnded', session: number, detail });
    };
    this.#proxy.world.openSession(
      this.#proxy,
      effect.registry,
      this.#proxy.host.bind((end) => {
        if (end === undefined) return ended('refused');
        this.#session = { number, end };
        end.listen({ onMessage: (message) => this.#answered(number, message as SessionReply), onEnd: ended });
        this.#request(number, this.#hello(effect.incarnation));
      }),
    );
  }

  #hello(incarnation: bigint): SessionRequest {
    const { id, host, nonce } = this.#proxy;
    return {
      type: 'hello',
      minVersion: 1,
      maxVersion: 1,
      proxy: id,
      instanceNonce: nonce,
      peerAddress: `${host.name}:7201`,
      tunnelAddress: `${host.name}:7200`,
      software: 'simulated',
      incarnation,
      newestRevision: this.#link?.view()?.revision ?? 0n,
    };
  }

  #answered(session: number, reply: SessionReply): void {
    if (this.#session?.number !== session) return;
    switch (reply.type) {
      case 'claimRefused':
        this.#proxy.host.note(`finds its claim recorded for ${reply.holder?.agent ?? 'nobody it was told of'}`);
        return this.#proxy.toRoot(reply);
      case 'claimRecorded':
      case 'claimUnknown':
      case 'claimReleased':
      case 'releaseUnknown':
        return this.#proxy.toRoot(reply);
      default:
        return this.#handle({ ...reply, session });
    }
  }
}
