import { CLOCK_TOLERANCE_MS } from '@xylem/pki/statements';
import { onClockJump } from '@xylem/platform';
import { now } from '@xylem/proxy/clock';
import { readClaims } from './statement-claims.ts';

interface FetchedStatement {
  readonly statement: string;
  readonly validMs: number;
  /** The statement's age on arrival. An older statement is renewed sooner. */
  readonly ageMs?: number | undefined;
}

export interface StatementCacheDeps {
  /** Requests a statement from the current registry. Rejects with an Error. */
  readonly fetchStatement: (key: string, deadlineMs: number) => Promise<FetchedStatement>;
  /**
   * Requests the statements of several keys, in order. If it rejects or its list is too short, the missing statements are requested with `fetchStatement`.
   */
  readonly fetchBatch?: (keys: readonly string[], deadlineMs: number) => Promise<readonly FetchedStatement[]>;
  /** Called when a new statement arrives. */
  readonly renewed: (key: string, statement: string) => void;
  /** Called with a one-line message for the log when a request fails. */
  readonly onProblem: (key: string, detail: string) => void;
}

interface CacheEntry {
  statement: string;
  /** Expiry time, or 0 if there is no statement yet. */
  until: number;
  /** Time of the next renewal. */
  due: number;
  /** The time after which renewals stop. */
  wantedUntil: number;
  /** The request in flight. Never rejects. */
  fetching: Promise<void> | undefined;
  /** Whether the entry was invalidated while a request was in flight. */
  stale: boolean;
  /** Set when a batch did not return the statement. It is then requested alone until that succeeds. */
  isAlone: boolean;
  /** The last error and its time. */
  problem: { readonly error: Error; readonly at: number } | undefined;
}

type Batch = readonly (readonly [key: string, held: CacheEntry])[];

/** Request timeout. A healthy registry responds in 1 to 5 ms, but a frozen or partitioned one never does. */
export const FETCH_TIMEOUT_MS = 2_000;
const RETRY_MS = 10_000;
/** Errors are cached this long, so that not every dial has to wait for an unresponsive registry. */
const PAUSE_MS = 1_000;
/** Minimum renewal interval, which keeps short-lived statements from being requested continuously. */
const MIN_RENEWAL_MS = 1_000;
/** A statement is renewed after a third of its lifetime, which leaves time for retries. */
const RENEWALS = 3;
/** Maximum concurrent requests. A policy change can make all entries due at the same time. */
const MAX_CONCURRENT_FETCHES = 8;
/** Maximum statements per request. A request costs a registry several times as much as a signature. */
const MAX_STATEMENT_BATCH = 64;
const TICK_MS = 1_000;
/** How long requests are collected into a batch when many agents attach at once. */
const GATHER_MS = 50;

/** Caches registry-signed statements. A statement is fetched on first use and renewed well before it expires. */
export class StatementCache {
  readonly #deps: StatementCacheDeps;
  readonly #entries = new Map<string, CacheEntry>();
  readonly #timer: NodeJS.Timeout;
  readonly #stopWatchingClock = onClockJump((forwardMs) => this.#clockJumped(forwardMs));
  /** Keys that are due for renewal, oldest first. */
  readonly #queue = new Set<string>();
  #fetchesInFlight = 0;
  #gathering: NodeJS.Timeout | undefined;

  constructor(ports: StatementCacheDeps) {
    this.#deps = ports;
    this.#timer = setInterval(() => this.#findDue(), TICK_MS).unref();
  }

  /** Starts or stops renewing the statement for a key. */
  keep(key: string, isWanted: boolean): void {
    this.#want(key, isWanted ? Number.POSITIVE_INFINITY : 0);
    if (!isWanted) return;
    this.#queue.add(key);
    this.#gathering ??= setTimeout(() => this.#fetchNext(), GATHER_MS).unref();
  }

  /**
   * Returns the cached statement or fetches one. Rejects with the registry's error.
   *
   * @param wantedMs How long to keep renewing the statement.
   */
  async obtain(key: string, wantedMs: number): Promise<string> {
    const held = this.#want(key, now() + wantedMs);
    const isPausing = held.problem !== undefined && now() - held.problem.at < PAUSE_MS;
    if (now() >= held.until && !isPausing) await (held.fetching ?? this.#fetch([[key, held]]));
    if (now() < held.until) return held.statement;
    throw held.problem?.error ?? new Error('the registry returned no valid signed policy or user session');
  }

  /** Drops a statement that has become invalid, unless it was already replaced. The next `obtain` fetches another. */
  discard(key: string, statement: string): void {
    if (this.#entries.get(key)?.statement === statement) this.#entries.delete(key);
  }

  discardAll(isOutdated: (key: string, statement: string) => boolean): void {
    for (const [key, { statement }] of this.#entries) if (isOutdated(key, statement)) this.#entries.delete(key);
  }

  /** Requests all missing statements, and repeats the requests in flight. Call it when a registry becomes reachable. */
  fill(): void {
    this.renewAll((key) => this.get(key) === undefined || this.#entries.get(key)?.fetching !== undefined);
  }

  /** Renews every statement whose key passes the filter. The old ones stay in use until the new ones arrive. */
  renewAll(isAffected: (key: string) => boolean = () => true): void {
    for (const [key, held] of this.#entries) {
      // An entry whose last renewal failed may still lack an earlier change, so it is renewed even if unaffected.
      if (held.problem === undefined && !isAffected(key)) continue;
      held.due = 0;
      held.stale = held.fetching !== undefined;
    }
    this.#findDue();
  }

  /** Like `renewAll`, for one key. */
  renew(key: string): void {
    const held = this.#entries.get(key);
    if (held === undefined) return;
    held.due = 0;
    held.stale = held.fetching !== undefined;
    this.#queue.add(key);
    this.#gathering ??= setTimeout(() => this.#fetchNext(), GATHER_MS).unref();
  }

  /** Returns the cached statement, or undefined if there is no valid one. */
  get(key: string): string | undefined {
    const held = this.#entries.get(key);
    return held !== undefined && now() < held.until ? held.statement : undefined;
  }

  /** Whether the statement is waiting to be renewed, for example after a change. */
  isDue(key: string): boolean {
    return (this.#entries.get(key)?.due ?? 0) <= now();
  }

  /** Returns the time until the earliest expiry among the statements in use, assuming no further renewals. */
  validForMs(): number {
    const wanted = [...this.#entries.values()].filter(({ wantedUntil }) => now() < wantedUntil);
    return wanted.length === 0 ? 0 : Math.max(0, Math.min(...wanted.map(({ until }) => until)) - now());
  }

  close(): void {
    clearInterval(this.#timer);
    this.#stopWatchingClock();
    clearTimeout(this.#gathering);
    this.#entries.clear();
  }

  /**
   * Renews all statements after a jump of the wall clock. They expire by that clock, so a forward jump is also
   * subtracted from their remaining lifetimes.
   */
  #clockJumped(forwardMs: number): void {
    for (const held of this.#entries.values()) held.until -= Math.max(0, forwardMs);
    this.renewAll();
  }

  #want(key: string, until: number): CacheEntry {
    const known = this.#entries.get(key);
    const fresh = { statement: '', until: 0, due: 0, fetching: undefined, stale: false, problem: undefined };
    const held: CacheEntry = known ?? { ...fresh, wantedUntil: until, isAlone: false };
    held.wantedUntil = until;
    if (known === undefined) this.#entries.set(key, held);
    return held;
  }

  /** Queues the entries that are due and evicts expired ones. Runs every second and after a global change. */
  #findDue(): void {
    const at = now();
    for (const [key, held] of this.#entries) {
      const isWanted = at < held.wantedUntil;
      if (!isWanted && held.fetching === undefined && held.until <= at) this.#entries.delete(key);
      if (isWanted && held.due <= at) this.#queue.add(key);
    }
    this.#fetchNext();
  }

  #fetchNext(): void {
    clearTimeout(this.#gathering);
    this.#gathering = undefined;
    while (this.#queue.size > 0 && this.#fetchesInFlight < MAX_CONCURRENT_FETCHES) {
      const batch = this.#takeDue();
      if (batch.length > 0) void this.#fetch(batch);
    }
  }

  /** Takes the entries for one request from the queue. */
  #takeDue(): Batch {
    const batch: Batch[number][] = [];
    for (const key of this.#queue) {
      this.#queue.delete(key);
      const held = this.#entries.get(key);
      if (held === undefined || held.fetching !== undefined || now() >= held.wantedUntil || now() < held.due) continue;
      if (held.isAlone || this.#deps.fetchBatch === undefined) {
        for (const [other] of batch) this.#queue.add(other);
        return [[key, held]];
      }
      if (batch.push([key, held]) === MAX_STATEMENT_BATCH) break;
    }
    return batch;
  }

  #fetch(batch: Batch): Promise<void> {
    this.#fetchesInFlight += 1;
    const fetching = this.#answer(batch).finally(() => {
      for (const [key, held] of batch) {
        held.fetching = undefined;
        if (held.stale) held.due = 0;
        if (held.due <= now()) this.#queue.add(key);
        held.stale = false;
      }
      this.#fetchesInFlight -= 1;
      if (this.#gathering === undefined) this.#fetchNext();
    });
    for (const [, held] of batch) held.fetching = fetching;
    return fetching;
  }

  async #answer(batch: Batch): Promise<void> {
    const { fetchStatement, fetchBatch } = this.#deps;
    const [keys, requestedAt] = [batch.map(([key]) => key), now()];
    const answers = keys.length > 1 ? await fetchBatch?.(keys, FETCH_TIMEOUT_MS).catch(() => []) : undefined;
    const updates = batch.map(async ([key, held], index) => {
      const answer = answers?.[index];
      if (answers !== undefined && answer === undefined) held.isAlone = true;
      else await this.#update(key, held, requestedAt, () => answer ?? fetchStatement(key, FETCH_TIMEOUT_MS));
    });
    await Promise.all(updates);
  }

  async #update(
    key: string,
    held: CacheEntry,
    requestedAt: number,
    fetch: () => FetchedStatement | Promise<FetchedStatement>,
  ): Promise<void> {
    try {
      const { statement, validMs, ageMs = 0 } = await fetch();
      held.until = requestedAt + validMs;
      held.due = now() + Math.max(MIN_RENEWAL_MS, (validMs + ageMs) / RENEWALS - ageMs);
      // The statement's timestamps disagree with the local clock. Retry soon, because polling is the only way to learn
      // that a registry's clock has been corrected.
      if (isUntimely(statement)) held.due = Math.min(held.due, now() + RETRY_MS);
      held.statement = statement;
      held.problem = undefined;
      held.isAlone = false;
      this.#deps.renewed(key, statement);
    } catch (cause) {
      const error = cause instanceof Error ? cause : new Error(String(cause));
      held.problem = { error, at: now() };
      held.due = now() + RETRY_MS;
      this.#deps.onProblem(key, error.message);
    }
  }
}

function isUntimely(statement: string): boolean {
  const { iat, exp } = readClaims(statement);
  return Math.max(Number(iat) * 1_000 - Date.now(), Date.now() - Number(exp) * 1_000) > CLOCK_TOLERANCE_MS;
}
