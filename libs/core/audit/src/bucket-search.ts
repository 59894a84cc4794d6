import { errorMessage } from '@xylem/base';
import { coveringSegments, mapConcurrently } from '@xylem/net/s3';
import type { Bucket } from '@xylem/net/s3';
import type { access } from '@xylem/wire/access';
import { auditLineTime, createAuditMatcher, UNLABELLED_EVENTS } from './filter.ts';
import { mergeAuditResults } from './search.ts';
import { AUDIT_PREFIX, decodeSegment, HOUR_MS, parseSegmentKey } from './segment.ts';

/**
 * A search returns partial results after this much time or this many bytes. The next search continues where it stopped.
 */
const BUDGET_MS = 2_000;
const BUDGET_BYTES = 64 * 1024 * 1024;
const TIMEOUT_MS = 8_000;
const CONCURRENCY = 16;
/** Limit on the segments listed for one hour. It is enough for about 130 services that each upload every 5 s. */
const MAX_SEGMENTS_PER_HOUR = 100_000;

/** The text of one segment, and the timestamp back to which the search is complete once this segment has been read. */
interface SearchStep {
  readonly text: string;
  readonly completeFromMs: number;
}

/**
 * Searches the audit logs that all services have uploaded, newest line first. Failures are listed in the response's
 * `silent` field.
 */
export async function searchAuditBucket(
  bucket: Bucket,
  request: access.SearchAuditRequest,
): Promise<access.SearchAuditResponse> {
  const silent: string[] = [];
  const matches = createAuditMatcher(
    request,
    () => silent.includes(UNLABELLED_EVENTS) || silent.push(UNLABELLED_EVENTS),
  );
  const period = { afterMs: Number(request.afterMs), beforeMs: Number(request.beforeMs) || Infinity };
  const stopAt = performance.now() + BUDGET_MS;
  const finished = new AbortController();
  const timer = setTimeout(() => finished.abort(), TIMEOUT_MS);
  const found = new Map<string, number>();
  let [sinceMs, scanned] = [0, 0];
  try {
    for await (const { text, completeFromMs } of readBackwards(bucket, period, silent, finished.signal)) {
      for (const line of text.split('\n')) if (matches(line)) found.set(line, auditLineTime(line));
      scanned += text.length;
      if (completeFromMs >= period.beforeMs || completeFromMs <= period.afterMs) continue;
      const complete = found.size < request.enough ? [] : [...found.values()].filter((ms) => ms >= completeFromMs);
      if (complete.length < request.enough && scanned < BUDGET_BYTES && performance.now() < stopAt) continue;
      sinceMs = completeFromMs;
      break;
    }
  } catch (error) {
    silent.push(errorMessage(error));
  } finally {
    clearTimeout(timer);
    finished.abort();
  }
  return mergeAuditResults([{ lines: [...found.keys()], sinceMs: BigInt(sinceMs), silent }], request.enough);
}

interface Period {
  readonly afterMs: number;
  readonly beforeMs: number;
}

async function* readBackwards(
  bucket: Bucket,
  period: Period,
  problems: string[],
  signal: AbortSignal,
): AsyncGenerator<SearchStep> {
  for await (const { prefix, startMs } of listHoursBackwards(bucket, period, signal)) {
    const objects = await bucket.list(prefix, MAX_SEGMENTS_PER_HOUR, signal);
    if (objects.length === MAX_SEGMENTS_PER_HOUR)
      problems.push(`${prefix} has too many audit log files to search them all`);
    const all = objects.flatMap(({ key }) => parseSegmentKey(key) ?? []);
    const segments = [...Map.groupBy(all, ({ log, file }) => `${log}_${file}`).values()]
      .flatMap((ofFile) => coveringSegments(ofFile))
      .filter(({ oldestMs, newestMs }) => newestMs >= period.afterMs && oldestMs < period.beforeMs)
      .toSorted((a, b) => b.newestMs - a.newestMs);
    yield* mapConcurrently(segments.entries(), CONCURRENCY, async ([index, { key }]) => {
      const content = await bucket.get(key, signal);
      const text = await decodeSegment(content ?? Buffer.alloc(0)).catch((error: unknown) => {
        // A missing segment is not an error, because a lifecycle rule may have deleted it after the listing.
        if (content !== undefined) problems.push(`the audit log file ${key} is damaged: ${errorMessage(error)}`);
        return '';
      });
      return { text, completeFromMs: (segments[index + 1]?.newestMs ?? startMs - 1) + 1 };
    });
  }
}

async function* listHoursBackwards(bucket: Bucket, { afterMs, beforeMs }: Period, signal: AbortSignal) {
  const overlaps = (startMs: number, lengthMs: number): boolean => startMs < beforeMs && startMs + lengthMs > afterMs;
  for (const day of (await bucket.directories(AUDIT_PREFIX, signal)).toReversed()) {
    if (!overlaps(Date.parse(`${day}T00:00Z`), 24 * HOUR_MS)) continue;
    for (const hour of (await bucket.directories(`${AUDIT_PREFIX}${day}/`, signal)).toReversed()) {
      const startMs = Date.parse(`${day}T${hour}:00Z`);
      if (overlaps(startMs, HOUR_MS)) yield { prefix: `${AUDIT_PREFIX}${day}/${hour}/`, startMs };
    }
  }
}
