/** The bytes of a file from `start` up to, but not including, `end`. */
export interface ByteRange {
  readonly start: number;
  readonly end: number;
}

/**
 * Sorts the segments of one file and drops any segment that is fully contained in another. Overlaps occur because a
 * writer first uploads small segments and later a large one that covers the same bytes, and may repeat an upload after
 * a crash. The returned segments can still overlap partially.
 */
export function coveringSegments<Segment extends ByteRange>(segments: readonly Segment[]): Segment[] {
  const covering: Segment[] = [];
  for (const segment of segments.toSorted((a, b) => a.start - b.start || b.end - a.end)) {
    if (segment.end > (covering.at(-1)?.end ?? 0)) covering.push(segment);
  }
  return covering;
}

/** Yields `map(item)` for each item in order, with up to `concurrency` calls in progress. */
export async function* mapConcurrently<Item, Result>(
  items: Iterable<Item>,
  concurrency: number,
  map: (item: Item) => Promise<Result>,
): AsyncGenerator<Result> {
  const started: Promise<Result>[] = [];
  for (const item of items) {
    const result = map(item);
    // Avoid an unhandled rejection if the consumer stops iterating before it reaches this result.
    result.catch(() => undefined);
    started.push(result);
    const first = started.length >= concurrency ? started.shift() : undefined;
    if (first !== undefined) yield await first;
  }
  for (const result of started) yield await result;
}
