import { DEFAULT_REGISTRY_CONFIG } from '@xylem/control';
import type {
  RegistryConfig,
  RegistryCore,
  RegistryEffect,
  RegistryEvent,
  SessionId,
  SessionRequest,
} from '@xylem/control';
import type { Host } from './host.ts';
import type { End } from './network.ts';
import type { World } from './world.ts';

/** One registry replica: the product's `RegistryCore` with its store and its sessions simulated. */
export class RegistryProcess {
  readonly host: Host;
  readonly #world: World;
  readonly #sessions = new Map<SessionId, End>();
  #core: RegistryCore | undefined;
  #closeWatch: (() => void) | undefined;
  #nextSession = 0;

  constructor(world: World, host: Host) {
    this.#world = world;
    this.host = host;
  }

  start(): void {
    this.host.start();
    this.#sessions.clear();
    const config: RegistryConfig = {
      ...DEFAULT_REGISTRY_CONFIG,
      registry: this.host.name,
      boot: this.host.life,
      storeName: 'the simulated store',
    };
    this.#core = this.#world.cores.registry(config, this.host);
    this.#perform();
  }

  /** The process dies; its connections are the network's to end. */
  crash(): void {
    this.#closeWatch?.();
    this.#closeWatch = undefined;
    this.#core = undefined;
    this.host.crash();
  }

  /** A root proxy's session stream has arrived; its certificate says who it is. */
  accept(end: End, proxy: string): void {
    const session = `s${String(this.#nextSession)}`;
    this.#nextSession += 1;
    this.#sessions.set(session, end);
    this.#handle({
      type: 'sessionOpened',
      session,
      identity: { kind: 'proxy', proxy },
      address: `${proxy}:1`,
      since: 'now',
    });
    end.listen({
      onMessage: (message) => {
        if (!this.#sessions.has(session)) return;
        this.#handle({ type: 'messageReceived', session, message: message as SessionRequest });
      },
      onEnd: () => this.#ended(session),
    });
  }

  #ended(session: SessionId): void {
    if (!this.#sessions.delete(session)) return;
    this.#handle({ type: 'sessionClosed', session });
  }

  #handle(event: RegistryEvent): void {
    this.#core?.handle(event, this.host.now);
    this.#perform();
  }

  #perform(): void {
    const core = this.#core;
    if (core === undefined) return;
    for (let effect = core.pollEffect(); effect !== undefined; effect = core.pollEffect()) this.#do(effect);
    this.host.wakeAt([core.nextTimeout()], () => this.#handle({ type: 'timeout' }));
  }

  #do(effect: RegistryEffect): void {
    switch (effect.type) {
      case 'send':
        return this.#sessions.get(effect.session)?.send(effect.message);
      case 'closeSession': {
        this.host.note(`ends session ${effect.session}: ${effect.reason}`);
        const end = this.#sessions.get(effect.session);
        end?.close();
        // The stream's end is told after this turn, as a real stream would.
        return this.host.after(0, () => this.#ended(effect.session));
      }
      case 'request': {
        const { operation } = effect;
        return this.#world.store.request(this.host, effect.request, effect.timeoutMs, (outcome) =>
          this.#handle({ type: 'storeReplied', operation, outcome }),
        );
      }
      case 'keepAlive': {
        const { lease } = effect;
        const sentAt = this.host.now;
        return this.#world.store.keepAlive(this.host, lease, (ttlMs) =>
          this.#handle({ type: 'leaseKeptAlive', lease, sentAt, ttlMs }),
        );
      }
      case 'openWatch':
        this.#closeWatch = this.#world.store.watch(this.host, effect.watch, effect.fromRevision, (news) =>
          this.#handle(news),
        );
        return;
      case 'closeWatch':
        this.#closeWatch?.();
        this.#closeWatch = undefined;
        return;
      case 'report':
        return this.host.note(
          JSON.stringify(effect.report, (_key, value: unknown) => (typeof value === 'bigint' ? String(value) : value)),
        );
    }
  }
}
