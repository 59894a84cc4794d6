/** Recognizes the events that people can cause without signing in, and counts those that are not logged one by one. */
import type { AuditEntry, AuditKind } from './types.ts';

/** Refusals whose actor is an address, or a name that the client has only claimed. */
const VISITOR_KINDS: ReadonlySet<AuditKind> = new Set(['identity.refused', 'user.login-refused']);
/** The number of subjects and of client addresses that are counted, so that a flood cannot fill the memory. */
const MAX_COUNTED = 1_000;
const MAX_NAMED = 5;

export function isVisitorEntry({ isVisitor, actor, kind }: AuditEntry): boolean {
  return isVisitor === true || actor === 'anonymous' || VISITOR_KINDS.has(kind);
}

/** The reasons for which an event is only counted, as the `cause` of `log.summarized` states them. */
const SUMMARY_CAUSES = {
  disk: 'the disk is low on space',
  share: 'visitors have used their share of the log',
  rate: 'the events came too fast',
} as const;

export type SummaryCause = keyof typeof SUMMARY_CAUSES;

export class VisitorTotals {
  readonly #fromMs: number;
  #toMs: number;
  #events = 0;
  readonly #causes = new Set<string>();
  readonly #kinds = new Map<string, number>();
  readonly #subjects = new Map<string, number>();
  readonly #addresses = new Map<string, number>();

  constructor(atMs: number) {
    this.#fromMs = this.#toMs = atMs;
  }

  add({ kind, actor, subject, details }: AuditEntry, cause: SummaryCause, atMs: number): void {
    this.#toMs = atMs;
    this.#events += 1;
    this.#causes.add(SUMMARY_CAUSES[cause]);
    count(this.#kinds, kind);
    count(this.#subjects, subject);
    const address = details?.['address'] ?? details?.['source'] ?? (kind === 'identity.refused' ? actor : undefined);
    if (address !== undefined) count(this.#addresses, removePort(String(address)));
  }

  /** Returns the details of a `log.summarized` event. */
  describe(): Readonly<Record<string, string | number>> {
    return {
      events: this.#events,
      cause: [...this.#causes].join('; '),
      from: new Date(this.#fromMs).toISOString(),
      to: new Date(this.#toMs).toISOString(),
      subjects: nameMostFrequent(this.#subjects),
      addresses: nameMostFrequent(this.#addresses),
      ...Object.fromEntries(this.#kinds),
    };
  }
}

export function removePort(address: string): string {
  return address.replace(/^([\d.]+|\[.*\]):\d+$/, '$1');
}

function count(counts: Map<string, number>, key: string): void {
  if (counts.size < MAX_COUNTED || counts.has(key)) counts.set(key, (counts.get(key) ?? 0) + 1);
}

function nameMostFrequent(counts: ReadonlyMap<string, number>): string {
  const most = [...counts].sort(([, a], [, b]) => b - a).slice(0, MAX_NAMED);
  return most.map(([name, events]) => `${name}=${events}`).join(',');
}
