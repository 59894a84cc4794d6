import { DEFAULT_REGISTRY_CONFIG, RegistryRunner } from '@xylem/discovery';
import type { RegistryHost, SessionRequest } from '@xylem/discovery';
import type { Host } from './host.ts';
import type { SimulatedSocket } from './network.ts';
import type { CoreFactories } from './cores.ts';
import type { StoreModel } from './store-model.ts';

/** The parts of the simulated deployment that this process uses. */
interface RegistryEnvironment {
  readonly cores: CoreFactories;
  readonly store: StoreModel;
}

/** A simulated registry: the production RegistryRunner on a simulated store and simulated streams. */
export class RegistryProcess {
  readonly host: Host;
  readonly #world: RegistryEnvironment;
  #runner: RegistryRunner | undefined;

  constructor(world: RegistryEnvironment, host: Host) {
    this.#world = world;
    this.host = host;
  }

  start(): void {
    const { host } = this;
    host.start();
    const config = {
      ...DEFAULT_REGISTRY_CONFIG,
      registry: host.name,
      boot: host.life,
      storeName: 'the simulated store',
    };
    this.#runner = new RegistryRunner(this.#world.cores.registry(config, host), host, {
      store: this.#connectStore(),
      request: (operation, timeoutMs, reply) => this.#world.store.request(host, operation, timeoutMs, reply),
      attest: () => '',
      report: (report) =>
        host.note(
          JSON.stringify(report, (_key, value: unknown) => (typeof value === 'bigint' ? String(value) : value)),
        ),
      ready: () => host.note('is ready'),
    });
    this.#runner.start();
  }

  /** Kills the process. The network closes its connections separately. */
  crash(): void {
    this.#runner?.stop();
    this.#runner = undefined;
    this.host.crash();
  }

  /** Accepts a session stream from an authenticated root proxy. */
  accept(end: SimulatedSocket, proxy: string, site?: string): void {
    const runner = this.#runner;
    if (runner === undefined) return;
    const peer = { identity: { kind: 'proxy', proxy, site }, address: `${proxy}:1`, since: 'now' } as const;
    const session = runner.open(peer, {
      send: (message) => {
        end.send(message);
        return true;
      },
      close: (reason) => {
        this.host.note(`ends the session of ${proxy}: ${reason}`);
        end.close();
        // Report the close asynchronously, as a real stream would.
        this.host.after(0, () => runner.closed(session));
      },
    });
    end.listen({
      onMessage: (message) => runner.received(session, message as SessionRequest),
      onEnd: () => runner.closed(session),
    });
  }

  #connectStore(): RegistryHost['store'] {
    const { host } = this;
    const { store } = this.#world;
    let closeWatch: (() => void) | undefined;
    return {
      keepAlive: (lease) => {
        const sentAt = host.now();
        store.keepAlive(host, lease, (ttlMs) => this.#runner?.feed({ type: 'leaseKeptAlive', lease, sentAt, ttlMs }));
      },
      openWatch: (watch, fromRevision) => {
        closeWatch = store.watch(host, watch, fromRevision, (event) => this.#runner?.feed(event));
      },
      closeWatch: () => closeWatch?.(),
      close: () => closeWatch?.(),
    };
  }
}
