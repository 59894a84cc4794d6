import type { FileHandle } from 'node:fs/promises';
import { errorCode, errorMessage } from '@xylem/base';
import type { access } from '@xylem/wire/access';
import { END_OF_TIME_MS, indexAuditLog, openForReading, readText } from './file-index.ts';
import type { IndexedFile, IndexedLog } from './file-index.ts';
import { PageScan } from './scan.ts';
import { ANY_USER } from './types.ts';

type SearchRequest = access.SearchAuditRequest;

/** A search that has waited this long for the index returns a page without progress, so that its caller asks again. */
const INDEX_WAIT_MS = 3_000;
const MAX_READ_BYTES = 512 * 1024;

interface Piece {
  readonly file: IndexedFile;
  start: number;
  readonly end: number;
  readonly newestMs: number;
}

/**
 * Searches a service's current and rotated audit files, newest line first. It reads only the blocks that can hold a
 * match, so `beforeMs` serves as the position from which a search continues. Rejects with the system error.
 *
 * @param path The audit file, or undefined if the service has none.
 * @param hasBucket Whether deleted files can still be found in a bucket.
 */
export async function searchAudit(
  service: string,
  path: string | undefined,
  request: SearchRequest,
  hasBucket = false,
): Promise<access.SearchAuditResponse> {
  if (path === undefined)
    return { lines: [], sinceMs: 0n, silent: [`${service} has no audit file, because its audit.enabled is false`] };
  const scan = new PageScan(request);
  const log = await waitForIndex(path);
  if (log === undefined) return scan.finish('paused');
  for (const problem of log.problems) scan.problems.add(`${service}: ${problem}`);
  const lostMs = findLatestLoss(log.files, request);
  if (lostMs !== undefined) scan.problems.add(`${service} lost some events before ${new Date(lostMs).toISOString()}`);
  if (!(await scanPieces(scan, selectPieces(log.files, request), service))) return scan.finish('paused');
  const keptFromMs = hasBucket ? 0 : findRetentionStart(log.files);
  if ([request.afterMs, request.beforeMs].some((ms) => ms > 0n && ms < keptFromMs))
    scan.problems.add(`${service} lacks its events from before ${new Date(keptFromMs).toISOString()}`);
  return scan.finish('ended');
}

async function waitForIndex(path: string): Promise<IndexedLog | undefined> {
  const late = Promise.withResolvers<undefined>();
  const timer = setTimeout(() => late.resolve(undefined), INDEX_WAIT_MS);
  return Promise.race([indexAuditLog(path), late.promise]).finally(() => clearTimeout(timer));
}

/** Returns the time at which the log begins if earlier events are missing, and otherwise 0. */
function findRetentionStart(files: readonly IndexedFile[]): number {
  const oldest = files.at(-1);
  return oldest?.isContinuation === true ? (oldest.blocks[0]?.[2] ?? 0) : 0;
}

/** Returns when the latest loss in the period ended. A search without a start asks only for what has been kept. */
function findLatestLoss(files: readonly IndexedFile[], request: SearchRequest): number | undefined {
  const { afterMs, beforeMs, occurredAfterMs } = request;
  // With `occurredAfterMs`, the request covers the time after the period, to find events that agents delivered late.
  if (afterMs === 0n || occurredAfterMs !== undefined) return undefined;
  return files
    .flatMap(({ losses }) => losses.toReversed())
    .find(([, fromMs, untilMs]) => afterMs < untilMs && fromMs < (beforeMs || Infinity))?.[2];
}

/** Returns the blocks that can hold a match, in the order of their newest lines. */
function selectPieces(files: readonly IndexedFile[], request: SearchRequest): Piece[] {
  const [afterMs, beforeMs] = [Number(request.afterMs), Number(request.beforeMs) || END_OF_TIME_MS];
  const occurredBeforeMs = request.occurredAfterMs === undefined ? Infinity : afterMs;
  const begunBeforeMs = (request.sessionsOnly === true && Number(request.startedBeforeMs)) || Infinity;
  const names = [`user/${request.user.toLowerCase()}`, ANY_USER].map((name) => `"${name.slice('user/'.length)}"`);
  const pieces: Piece[] = [];
  for (const file of files) {
    if (request.user !== '' && names.every((name) => file.users?.includes(name) === false)) continue;
    for (const [start, end, oldestMs, newestMs, occurredMs, begunMs] of file.blocks.toReversed())
      if (newestMs >= afterMs && oldestMs < beforeMs && occurredMs < occurredBeforeMs && begunMs < begunBeforeMs)
        pieces.push({ file, start, end, newestMs });
  }
  return pieces.sort((a, b) => b.newestMs - a.newestMs);
}

/** Returns whether all pieces were searched. */
async function scanPieces(scan: PageScan, pieces: readonly Piece[], service: string): Promise<boolean> {
  const handles = new Map<IndexedFile, FileHandle>();
  try {
    for (let index = 0, piece = pieces[0]; piece !== undefined; piece = pieces[index]) {
      const { file, end } = piece;
      let next = pieces[++index];
      while (scan.isSparse && next?.file === file && next.end === piece.start && end - next.start <= MAX_READ_BYTES) {
        piece.start = next.start;
        next = pieces[++index];
      }
      let text = '';
      try {
        const handle = handles.get(file) ?? (await openForReading(file.path));
        const isNew = !handles.has(file);
        handles.set(file, handle);
        // If the file was rotated or deleted after it was indexed, the next page finds its lines with a new index.
        if (isNew && (await handle.stat()).ino !== file.ino) return false;
        text = await readText(handle, piece.start, end);
      } catch (error) {
        if (errorCode(error) === 'ENOENT') return false;
        scan.problems.add(`${service}: cannot read ${file.path}: ${errorMessage(error)}`);
      }
      if (scan.add(text, next === undefined ? 0 : next.newestMs + 1)) return false;
    }
    return true;
  } finally {
    await Promise.all([...handles.values()].map((handle) => handle.close()));
  }
}
