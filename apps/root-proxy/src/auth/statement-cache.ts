import { now } from '../clock.ts';

export interface StatementCacheDeps {
  /** Asks the registry of the present session. Rejects with an Error. */
  readonly ask: (key: string, deadlineMs: number) => Promise<{ readonly statement: string; readonly validMs: number }>;
  /** A new statement came. */
  readonly renewed: (key: string, statement: string) => void;
  /** For logs: one line on why there is none. */
  readonly onProblem: (key: string, detail: string) => void;
}

interface CacheEntry {
  statement: string;
  /** Until when it may be shown; 0 while there is none. */
  until: number;
  /** When it is to be asked for next. */
  due: number;
  /** Until when it is renewed. */
  wantedUntil: number;
  /** Resolves, never rejects, when the answer that is on its way has come. */
  asking: Promise<void> | undefined;
  /** Wanted anew before that. */
  stale: boolean;
  /** Why the last one did not come, and when. */
  problem: { readonly error: Error; readonly at: number } | undefined;
}

/** A registry takes 1 to 5 ms; one that is stopped or cut off takes for ever. */
const ASK_MS = 2_000;
const RETRY_MS = 10_000;
/** An earlier request gets the same error again, so that a stopped registry delays one dial and not all. */
const PAUSE_MS = 1_000;
/** One that is good for a few seconds only is not asked for all the time. */
const MIN_RENEWAL_MS = 1_000;
/** Asked for after a third of its life: two renewals may fail. */
const RENEWALS = 3;
/** Asked for at once; a change of the policy makes all of them due. */
const MAX_ASKING = 8;
const TICK_MS = 1_000;
/** Those of agents that come together are asked for together, which costs half. */
const GATHER_MS = 50;

/** Caches the statements that a registry signs. The first use asks for a statement, and the cache renews it long before its end. */
export class StatementCache {
  readonly #deps: StatementCacheDeps;
  readonly #entries = new Map<string, CacheEntry>();
  readonly #timer: NodeJS.Timeout;
  /** Statements that are due, the longest first. */
  readonly #queue = new Set<string>();
  #asking = 0;
  #gathering: NodeJS.Timeout | undefined;

  constructor(ports: StatementCacheDeps) {
    this.#deps = ports;
    this.#timer = setInterval(() => this.#findDue(), TICK_MS).unref();
  }

  /** Renews a statement from now on, or lets it expire. */
  keep(key: string, isWanted: boolean): void {
    this.#want(key, isWanted ? Number.POSITIVE_INFINITY : 0);
    if (!isWanted) return;
    this.#queue.add(key);
    this.#gathering ??= setTimeout(() => this.#askNext(), GATHER_MS).unref();
  }

  /**
   * What there is, or what a registry answers now. Rejects with the registry's error.
   *
   * @param wantedMs It is renewed for so long.
   */
  async obtain(key: string, wantedMs: number): Promise<string> {
    const held = this.#want(key, now() + wantedMs);
    const isPausing = held.problem !== undefined && now() - held.problem.at < PAUSE_MS;
    if (now() >= held.until && !isPausing) await (held.asking ?? this.#ask(key, held));
    if (now() < held.until) return held.statement;
    throw held.problem?.error ?? new Error('the registry gave nothing that is good');
  }

  /** Asks for missing statements, because a registry answers again. */
  fill(): void {
    for (const held of this.#entries.values()) if (held.until <= now()) held.due = 0;
    this.#findDue();
  }

  /** Asks for every statement again after a change. The old ones stay in use until the answer. */
  renewAll(): void {
    for (const held of this.#entries.values()) {
      held.due = 0;
      held.stale = held.asking !== undefined;
    }
    this.#findDue();
  }

  /** undefined: there is none that is still good. */
  get(key: string): string | undefined {
    const held = this.#entries.get(key);
    return held !== undefined && now() < held.until ? held.statement : undefined;
  }

  /** For how long there is a statement for every key that is wanted, when no registry answers from now on. */
  validForMs(): number {
    const wanted = [...this.#entries.values()].filter(({ wantedUntil }) => now() < wantedUntil);
    return wanted.length === 0 ? 0 : Math.max(0, Math.min(...wanted.map(({ until }) => until)) - now());
  }

  close(): void {
    clearInterval(this.#timer);
    clearTimeout(this.#gathering);
    this.#entries.clear();
  }

  #want(key: string, until: number): CacheEntry {
    const known = this.#entries.get(key);
    const fresh = { statement: '', until: 0, due: 0, asking: undefined, stale: false, problem: undefined };
    const held: CacheEntry = known ?? { ...fresh, wantedUntil: until };
    held.wantedUntil = until;
    if (known === undefined) this.#entries.set(key, held);
    return held;
  }

  /** Looks at all of them, once a second and after a change that concerns all. */
  #findDue(): void {
    const at = now();
    for (const [key, held] of this.#entries) {
      const isWanted = at < held.wantedUntil;
      if (!isWanted && held.asking === undefined && held.until <= at) this.#entries.delete(key);
      if (isWanted && held.due <= at) this.#queue.add(key);
    }
    this.#askNext();
  }

  #askNext(): void {
    clearTimeout(this.#gathering);
    this.#gathering = undefined;
    for (const key of this.#queue) {
      if (this.#asking >= MAX_ASKING) return;
      this.#queue.delete(key);
      const held = this.#entries.get(key);
      if (held === undefined || held.asking !== undefined) continue;
      if (now() < held.wantedUntil && held.due <= now()) void this.#ask(key, held);
    }
  }

  #ask(key: string, held: CacheEntry): Promise<void> {
    this.#asking += 1;
    held.asking = this.#answer(key, held).finally(() => {
      held.asking = undefined;
      if (held.stale) {
        held.due = 0;
        this.#queue.add(key);
      }
      held.stale = false;
      this.#asking -= 1;
      if (this.#gathering === undefined) this.#askNext();
    });
    return held.asking;
  }

  async #answer(key: string, held: CacheEntry): Promise<void> {
    const askedAt = now();
    try {
      const { statement, validMs } = await this.#deps.ask(key, ASK_MS);
      held.until = askedAt + validMs;
      held.due = now() + Math.max(MIN_RENEWAL_MS, validMs / RENEWALS);
      held.statement = statement;
      held.problem = undefined;
      this.#deps.renewed(key, statement);
    } catch (cause) {
      const error = cause instanceof Error ? cause : new Error(String(cause));
      held.problem = { error, at: now() };
      held.due = now() + RETRY_MS;
      this.#deps.onProblem(key, error.message);
    }
  }
}
