/** Counts the refusals that a program provokes by retrying, such as the agent of a removed machine. */
import { truncateDetails, truncateText } from './line.ts';
import type { AuditEntry, AuditKind } from './types.ts';
import { removePort } from './visitors.ts';

/** Refused logins and dials are not among them: each is an attempt of its own, which alerts and rate limits count. */
const RETRIED_KINDS: ReadonlySet<AuditKind> = new Set([
  'request.denied',
  'identity.refused',
  'identity.rivals',
  'gossip.refused',
  'scim.refused',
]);
/** The time that one count covers. It doubles, and a refusal is forgotten after the longest time without a repeat. */
const REPEAT_INTERVAL = { minMs: 60_000, maxMs: 3_600_000 } as const;
/** Further refusals are logged one by one. */
const MAX_DISTINCT_REFUSALS = 10_000;

interface Repeats {
  readonly first: AuditEntry;
  count: number;
  fromMs: number;
  toMs: number;
  timer?: NodeJS.Timeout;
}

/** Lets the first of identical refusals pass, and reports the others as one event with `repeats`, `from` and `to`. */
export class RepeatedRefusals {
  readonly #write: (entry: AuditEntry) => void;
  readonly #known = new Map<string, Repeats>();
  /** A restore stops trusting revisions if an event lacks one, or has an older one than the lines before it. */
  #revision: number | undefined;

  constructor(write: (entry: AuditEntry) => void) {
    this.#write = write;
  }

  /** Must be called with every entry of the log. */
  follow({ revision }: AuditEntry): void {
    this.#revision = revision ?? this.#revision;
  }

  /** Returns true if the entry was counted, and so must not be written. */
  absorbs(entry: AuditEntry): boolean {
    if (!RETRIED_KINDS.has(entry.kind)) return false;
    const first = withoutPorts(entry);
    const key = JSON.stringify([first.kind, first.actor, first.subject, first.details]);
    const repeats = this.#known.get(key);
    if (repeats === undefined) {
      if (this.#known.size < MAX_DISTINCT_REFUSALS)
        this.#watch(key, { first, count: 0, fromMs: 0, toMs: 0 }, REPEAT_INTERVAL.minMs);
      return false;
    }
    repeats.toMs = Date.now();
    if (repeats.count++ === 0) repeats.fromMs = repeats.toMs;
    return true;
  }

  /** Reports the remaining counts. */
  close(): void {
    for (const repeats of this.#known.values()) {
      clearTimeout(repeats.timer);
      this.#report(repeats);
    }
    this.#known.clear();
  }

  #watch(key: string, repeats: Repeats, intervalMs: number): void {
    const { maxMs } = REPEAT_INTERVAL;
    this.#known.set(key, repeats);
    repeats.timer = setTimeout(() => {
      if (repeats.count === 0 && intervalMs === maxMs) this.#known.delete(key);
      else this.#watch(key, repeats, Math.min(maxMs, 2 * intervalMs));
      this.#report(repeats);
    }, intervalMs).unref();
  }

  #report(repeats: Repeats): void {
    const { first, count, fromMs, toMs } = repeats;
    if (count === 0) return;
    repeats.count = 0;
    const period = { from: new Date(fromMs).toISOString(), to: new Date(toMs).toISOString() };
    this.#write({ ...first, details: { ...first.details, repeats: count, ...period }, revision: this.#revision });
  }
}

/** Each attempt comes from another port of the client's address. */
function withoutPorts(entry: AuditEntry): AuditEntry {
  const details = truncateDetails(entry.details ?? {});
  for (const name of ['source', 'address', 'older'])
    if (typeof details[name] === 'string') details[name] = removePort(details[name]);
  return { ...entry, actor: removePort(truncateText(entry.actor)), subject: truncateText(entry.subject), details };
}
