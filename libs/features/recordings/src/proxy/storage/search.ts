import { status } from '@grpc/grpc-js';
import { StatusError } from '@xylem/grpc';
import { mapConcurrently } from '@xylem/net/s3';
import type { MatchingLine } from '../../view.ts';
import type { RecordingSearchResult } from '../messages.ts';
import { TextQuery } from '../../index.ts';

/** A place that holds recordings: the local disk or the bucket. */
export interface SearchableRecordings {
  readonly searchConcurrency: number;
  /** Yields the blocks of visible text that may match, in order. Yields nothing for a deleted recording. */
  candidates(id: string, query: TextQuery, signal: AbortSignal): AsyncIterable<Buffer>;
}

const MAX_LINES = 3;
const MAX_RECORDINGS = 100;
const SEARCH_MS = 10_000;
const MAX_TEXT = 200;
const MAX_SEARCHES = 16;

export function assertSearchText(text: string): void {
  if (text.trim() === '' || text.length > MAX_TEXT)
    throw new StatusError(status.INVALID_ARGUMENT, `Search for 1 to ${MAX_TEXT} characters.`);
}

/** Runs one search at a time in each source, to avoid delaying connections. */
export class SearchQueue {
  readonly #latest = new Map<SearchableRecordings, Promise<unknown>>();
  #searches = 0;

  /** Like `searchText`, within a time limit. Rejects with a StatusError if the text is invalid or the queue is full. */
  async search(
    source: SearchableRecordings,
    ids: readonly string[],
    text: string,
    options: { readonly signal?: AbortSignal; readonly maxRecordings?: number },
  ): Promise<RecordingSearchResult> {
    assertSearchText(text);
    if (this.#searches >= MAX_SEARCHES)
      throw new StatusError(status.RESOURCE_EXHAUSTED, 'Too many searches are in progress. Try again.');
    const timeout = new AbortController();
    const timer = setTimeout(() => timeout.abort(), SEARCH_MS);
    const signal = AbortSignal.any([timeout.signal, ...(options.signal ? [options.signal] : [])]);
    this.#searches += 1;
    const found = Promise.resolve(this.#latest.get(source)).then(() =>
      searchText(source, ids, text, signal, options.maxRecordings),
    );
    this.#latest.set(
      source,
      found.catch(() => undefined),
    );
    return found.finally(() => {
      clearTimeout(timer);
      this.#searches -= 1;
    });
  }
}

/**
 * Searches recorded output case-insensitively. The result is incomplete if a recording cannot be read.
 *
 * @param ids The recordings, in search order.
 * @param caller When aborted, the search stops and returns the matches found so far.
 */
export async function searchText(
  source: SearchableRecordings,
  ids: readonly string[],
  text: string,
  caller: AbortSignal,
  maxRecordings = MAX_RECORDINGS,
): Promise<RecordingSearchResult> {
  const query = new TextQuery(text);
  const finished = new AbortController();
  const signal = AbortSignal.any([caller, finished.signal]);
  let isComplete = true;
  const search = async (id: string): Promise<RecordingSearchResult['recordings'][number]> => {
    const lines: MatchingLine[] = [];
    try {
      for await (const block of source.candidates(id, query, signal)) {
        lines.push(...query.find(block, MAX_LINES - lines.length));
        if (lines.length >= MAX_LINES || signal.aborted) break;
      }
    } catch {
      isComplete = false;
    }
    return { id, lines };
  };
  const recordings: RecordingSearchResult['recordings'][number][] = [];
  let searched = 0;
  for await (const found of mapConcurrently(ids, source.searchConcurrency, search)) {
    if (found.lines.length > 0) recordings.push(found);
    if (signal.aborted) break;
    searched += 1;
    if (recordings.length >= maxRecordings) break;
  }
  finished.abort();
  return { recordings, isComplete: isComplete && searched === ids.length };
}
