import { withDeadline } from '@xylem/net';

/**
 * The peers that have been too slow for one dial, and may still be its only route. They are asked in parallel whether
 * they have the site, so that a dead peer does not use up the time of a slow one.
 */
export class SlowPeers {
  readonly #isConnected: (proxy: string) => boolean;
  readonly #hasSite: (proxy: string) => Promise<boolean>;
  readonly #questions = new Map<string, Promise<void> | undefined>();
  readonly #answers = new Map<string, 'has-site' | 'dismissed'>();

  /** @param hasSite Asks a peer, and waits for as long as the dial may take. Never rejects. */
  constructor(isConnected: (proxy: string) => boolean, hasSite: (proxy: string) => Promise<boolean>) {
    this.#isConnected = isConnected;
    this.#hasSite = hasSite;
  }

  /** The peers that are still worth waiting for. */
  get awaited(): readonly string[] {
    const names = [...this.#questions.keys()];
    return names.filter((proxy) => this.#answers.get(proxy) !== 'dismissed' && this.#isConnected(proxy));
  }

  add(proxy: string): void {
    if (!this.#questions.has(proxy)) this.#questions.set(proxy, undefined);
  }

  /** Waits up to `waitMs` for an answer, and returns a peer that has the site. Each peer is returned at most once. */
  async take(waitMs: number): Promise<string | undefined> {
    const questions = this.awaited.map((proxy) => {
      const question = this.#questions.get(proxy) ?? this.#ask(proxy);
      this.#questions.set(proxy, question);
      return question;
    });
    if (questions.length > 0) await withDeadline(Promise.race(questions), waitMs);
    const found = this.awaited.find((proxy) => this.#answers.has(proxy));
    if (found !== undefined) this.#answers.set(found, 'dismissed');
    return found;
  }

  async #ask(proxy: string): Promise<void> {
    this.#answers.set(proxy, (await this.#hasSite(proxy)) ? 'has-site' : 'dismissed');
  }
}
