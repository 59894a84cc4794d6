/** How every screen loads what it shows, and keeps it current. */
import { batch, signal } from '@preact/signals';
import type { Signal } from '@preact/signals';
import type { ComponentChildren } from 'preact';
import { useEffect, useMemo } from 'preact/hooks';
import { changeCount } from '../changes.ts';
import { RequestFailedError } from '../session.ts';
import { LoadingIndicator } from './loading.tsx';
import { Problem } from './problem.tsx';

/** The pause of a query that is too costly to repeat, or whose answer cannot change. It loads once per visit. */
export const ONCE = Infinity;

const REFRESH_MS = 10_000;
/** A series of changes, as in a bulk action, causes one refresh. */
const SETTLE_MS = 100;
/** A query pauses at least this many times as long as its last request took, which bounds the load of a large list. */
const PAUSE_FACTOR = 10;
const [FORBIDDEN, NOT_FOUND] = [403, 404];

/**
 * The answer to one question, such as the list of users or one folder of one machine. The question never changes: for
 * another folder, `useQuery` makes another query, so a late answer cannot appear under the wrong name.
 */
export class Query<Value> {
  readonly value: Signal<Value | undefined> = signal(undefined);
  /** Why the latest request failed. Undefined if it succeeded. */
  readonly error = signal<unknown>(undefined);
  readonly #fetch: () => Promise<Value>;
  readonly #pauseMs: number;
  #requested = 0;
  #shown = 0;
  #watchers = 0;
  #timer = 0;
  #stop: (() => void) | undefined;

  constructor(fetchValue: () => Promise<Value>, pauseMs = REFRESH_MS) {
    this.#fetch = fetchValue;
    this.#pauseMs = pauseMs;
  }

  /** Loads the value, and discards it if a later request has been answered meanwhile. Never rejects. */
  async refresh(): Promise<void> {
    clearTimeout(this.#timer);
    const [request, startedAt] = [++this.#requested, performance.now()];
    const [outcome] = await Promise.allSettled([this.#fetch()]);
    if (request < this.#shown) return;
    this.#shown = request;
    const error: unknown = outcome.status === 'rejected' ? outcome.reason : undefined;
    const status = error instanceof RequestFailedError ? error.status : 0;
    batch(() => {
      this.error.value = error;
      if (outcome.status === 'fulfilled') this.value.value = outcome.value;
      else if (status === FORBIDDEN || status === NOT_FOUND) this.value.value = undefined;
    });
    // Repeating a refused request would ask again for a second factor that the user has just declined to give.
    if (request === this.#requested && status !== FORBIDDEN)
      this.#refreshAfter(Math.max(this.#pauseMs, PAUSE_FACTOR * (performance.now() - startedAt)));
  }

  /**
   * Loads the value now, after each change from this page, and periodically while the tab is visible. Returns a function
   * that stops this.
   */
  watch(): () => void {
    if (this.#watchers++ === 0) {
      const refreshSoon = (): void => {
        // An answer that is on its way must not postpone this refresh.
        this.#requested += 1;
        this.#refreshAfter(SETTLE_MS);
      };
      const unsubscribe = changeCount.subscribe(refreshSoon);
      document.addEventListener('visibilitychange', refreshSoon);
      this.#stop = () => {
        unsubscribe();
        document.removeEventListener('visibilitychange', refreshSoon);
        clearTimeout(this.#timer);
      };
      void this.refresh();
    }
    return () => {
      if (--this.#watchers === 0) this.#stop?.();
    };
  }

  #refreshAfter(delayMs: number): void {
    clearTimeout(this.#timer);
    if (this.#watchers > 0 && this.#pauseMs !== ONCE)
      this.#timer = window.setTimeout(() => void (document.hidden || this.refresh()), delayMs);
  }
}

/** Keeps a query that several screens share current while the calling component is mounted, and returns its value. */
export function useWatched<Value>(query: Query<Value>): Value | undefined {
  useEffect(() => query.watch(), [query]);
  return query.value.value;
}

/**
 * Returns a query that belongs to the calling component, and keeps it current.
 *
 * @param key Everything that `fetchValue` depends on. A different key starts an empty query.
 */
export function useQuery<Value>(key: readonly unknown[], fetchValue: () => Promise<Value>, pauseMs?: number) {
  const query = useMemo(() => new Query(fetchValue, pauseMs), key);
  useWatched(query);
  return query;
}

interface QueryResultProps<Value> {
  readonly query: Query<Value>;
  readonly what: string;
  readonly children: (value: Value) => ComponentChildren;
}

/** Keeps the query current, and renders its result or error. */
export function QueryResult<Value>({ query, what, children }: QueryResultProps<Value>) {
  const value = useWatched(query);
  return (
    <>
      <Problem of={query.error.value} />
      {value !== undefined && children(value)}
      {value === undefined && query.error.value === undefined && <LoadingIndicator what={what} />}
    </>
  );
}
