import { learnNames } from '../../client/root-proxy-client.ts';
import type { ClientConfig } from '../../client/config.ts';
import { knownNames } from '../../client/name-cache.ts';

/** An unknown name does not ask the root cluster again sooner. */
const FRESH_MS = 10_000;

/** The leaf clusters with nodes for this user. */
export class Leaves {
  readonly #config: ClientConfig;
  #names: ReadonlySet<string>;
  #asking: Promise<void> | undefined;
  #askedAt = -Infinity;

  constructor(config: ClientConfig) {
    this.#config = config;
    this.#names = leavesOf(knownNames(config.identityDir).nodes);
  }

  /** As the root cluster said last. */
  get known(): ReadonlySet<string> {
    return this.#names;
  }

  async has(leaf: string): Promise<boolean> {
    return this.#names.has(leaf) || (await this.all()).has(leaf);
  }

  /** As the root cluster says now, or said last when it does not answer. */
  async all(): Promise<ReadonlySet<string>> {
    if (performance.now() - this.#askedAt > FRESH_MS) this.#asking ??= this.#ask();
    await this.#asking;
    return this.#names;
  }

  async #ask(): Promise<void> {
    const names = await learnNames(this.#config).catch(() => undefined);
    if (names !== undefined) this.#names = leavesOf(names.nodes);
    this.#askedAt = performance.now();
    this.#asking = undefined;
  }
}

function leavesOf(nodes: readonly string[]): ReadonlySet<string> {
  return new Set(nodes.map((name) => name.split('.')[1] ?? '').toSorted());
}
