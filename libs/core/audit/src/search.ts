import { constants } from 'node:fs';
import { open } from 'node:fs/promises';
import type { access } from '@xylem/wire/access';
import { listRotatedFiles } from './file.ts';
import { auditLineTime, createAuditMatcher, identifyAgentEvent, UNLABELLED_EVENTS } from './filter.ts';

type SearchRequest = access.SearchAuditRequest;
type SearchResponse = access.SearchAuditResponse;

/** A search stops once its matches total this many characters, regardless of their number. */
const MAX_RESULT_CHARACTERS = 1_000_000;
/** Maximum number of bytes scanned per search, which takes about half a second. */
const MAX_SCANNED_BYTES = 64 * 1024 * 1024;
const CHUNK_BYTES = 512 * 1024;
/**
 * How far a search reads beyond the requested time range, because lines can be out of order after a write failure or a
 * clock change.
 */
const REORDER_MS = 3_600_000;

/**
 * Searches a service's current and rotated audit files, newest line first. Rejects with the system error.
 *
 * @param path The audit file, or undefined if the service has none.
 */
export async function searchAudit(
  service: string,
  path: string | undefined,
  request: SearchRequest,
): Promise<SearchResponse> {
  if (path === undefined)
    return buildResponse([], 0, [`${service} has no audit file; set audit.file in its configuration`]);
  const silent: string[] = [];
  const matches = createAuditMatcher(request, () => (silent[0] = UNLABELLED_EVENTS));
  const afterMs = Number(request.afterMs);
  const beforeMs = request.beforeMs === 0n ? Infinity : Number(request.beforeMs);
  const found = new MatchCollector(request.enough);
  let [sinceMs, scanned] = [beforeMs, 0];
  for await (const text of linesBackwards(path)) {
    const atMs = auditLineTime(text);
    // A line without a timestamp was truncated by a crash.
    if (Number.isNaN(atMs) || atMs >= beforeMs) continue;
    if (atMs < afterMs - REORDER_MS) break;
    if (atMs < afterMs) continue;
    if (atMs < sinceMs) {
      if (found.isEnough || scanned > MAX_SCANNED_BYTES) return buildResponse(found.lines, sinceMs, silent);
      sinceMs = atMs;
    }
    scanned += text.length;
    if (matches(text)) found.add(text);
  }
  return buildResponse(found.lines, 0, silent);
}

/** Merges the search results of several services, removing duplicates that arrived over different routes. */
export function mergeAuditResults(responses: readonly SearchResponse[], enough: number): SearchResponse {
  const silent = [...new Set(responses.flatMap((response) => response.silent))];
  const sinceMs = Math.max(0, ...responses.map((response) => Number(response.sinceMs)));
  const distinct = new Map(
    responses.flatMap(({ lines }) => lines.map((text) => [identifyAgentEvent(text) ?? text, text])),
  );
  const all = [...distinct.values()]
    .map((text) => ({ text, atMs: auditLineTime(text) }))
    .filter(({ atMs }) => atMs >= sinceMs)
    .toSorted((a, b) => b.atMs - a.atMs);
  const found = new MatchCollector(enough);
  let lastMs = 0;
  for (const { text, atMs } of all) {
    if (found.isEnough && atMs < lastMs) return buildResponse(found.lines, lastMs, silent);
    found.add(text);
    lastMs = atMs;
  }
  return buildResponse(found.lines, sinceMs, silent);
}

function buildResponse(lines: string[], sinceMs: number, silent: string[] = []): SearchResponse {
  return { lines, sinceMs: BigInt(sinceMs), silent };
}

class MatchCollector {
  readonly lines: string[] = [];
  readonly #enough: number;
  #characters = 0;

  constructor(enough: number) {
    this.#enough = enough;
  }

  get isEnough(): boolean {
    return this.lines.length >= this.#enough || this.#characters >= MAX_RESULT_CHARACTERS;
  }

  add(text: string): void {
    this.lines.push(text);
    this.#characters += text.length;
  }
}

async function* linesBackwards(path: string): AsyncGenerator<string> {
  for (const name of [path, ...(await listRotatedFiles(path)).toReversed()]) {
    const file = await open(name, constants.O_RDONLY | constants.O_NOFOLLOW);
    try {
      let rest = '';
      let { size: end } = await file.stat();
      while (end > 0) {
        const length = Math.min(end, CHUNK_BYTES);
        end -= length;
        const { buffer } = await file.read(Buffer.alloc(length), 0, length, end);
        const lines = `${buffer.toString('latin1')}${rest}`.split('\n');
        rest = lines.shift() ?? '';
        yield* lines.toReversed();
      }
      yield rest;
    } finally {
      await file.close();
    }
  }
}
