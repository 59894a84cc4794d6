/** Finds the events of a period, by paging through the audit log from its newest event. */
import { createCopyFilter } from './filter.ts';
import type { AuditQuery } from './filter.ts';
import type { SessionSource } from './session-search.ts';

type EventSource = Pick<SessionSource, 'search' | 'onProblem'>;

/**
 * Yields the matching lines page by page, newest first. A page may be empty, and the last page is returned instead of
 * yielded. Events that occurred in the period, but that an agent delivered after it, come first.
 */
export async function* searchEvents(
  source: EventSource,
  query: AuditQuery,
  enough: number,
): AsyncGenerator<string[], string[]> {
  const isFirstCopy = createCopyFilter();
  async function* read(part: AuditQuery): AsyncGenerator<string[], string[]> {
    for (let { beforeMs } = part; ;) {
      const { lines, sinceMs, silent } = await source.search({ ...part, beforeMs, enough });
      for (const problem of silent) source.onProblem(problem);
      const found = lines.filter((text) => isFirstCopy(text));
      if (sinceMs <= part.afterMs) return found;
      yield found;
      beforeMs = sinceMs;
    }
  }
  if (query.beforeMs > 0n)
    yield yield* read({ ...query, occurredAfterMs: query.afterMs, afterMs: query.beforeMs, beforeMs: 0n });
  return yield* read(query);
}

/** Describes how far a search has come, given the `sinceMs` of its latest page. */
export function describeSearchProgress(sinceMs: bigint, formatTime = formatUtcMinute): string {
  if (sinceMs === 0n || sinceMs > Date.now()) return 'searching the audit log';
  return `searched the audit log back to ${formatTime(Number(sinceMs))}`;
}

function formatUtcMinute(ms: number): string {
  return `${new Date(ms).toISOString().slice(0, 16).replace('T', ' ')} UTC`;
}
