import { setTimeout as delay } from 'node:timers/promises';

/** Measures tunnels in turn so that each has an idle period while the others are measured. */
export class Turns<Tunnel> {
  readonly #tunnels: readonly Tunnel[];
  readonly #restMs: number;
  readonly #usedAt = new Map<Tunnel, number>();

  constructor(tunnels: readonly Tunnel[], restMs: number) {
    this.#tunnels = tunnels;
    this.#restMs = restMs;
    for (const tunnel of tunnels) this.#usedAt.set(tunnel, performance.now());
  }

  /** Measures each tunnel once it has been idle for `restMs`. */
  async each(measure: (tunnel: Tunnel) => Promise<void> | void, restMs = this.#restMs): Promise<void> {
    for (const tunnel of this.#tunnels) {
      const idleMs = performance.now() - (this.#usedAt.get(tunnel) ?? 0);
      await delay(Math.max(0, restMs - idleMs));
      await measure(tunnel);
      this.#usedAt.set(tunnel, performance.now());
    }
  }
}
