import { signal } from '@preact/signals';
import { backoffMs } from '@xylem/base';
import { changeCount } from '../changes.ts';
import { apiRequest, RequestFailedError } from '../session.ts';
import type { UploadState } from '@xylem/ssh/proxy/files/messages';
import { fileApiUrl } from './location.ts';
import type { RemoteDirectory } from './location.ts';

/** A local file and its destination, relative to the current directory. An empty folder's name ends in `/`. */
export interface PendingUpload {
  readonly file: File;
  readonly name: string;
}

export interface Progress {
  readonly files: number;
  readonly done: number;
  readonly bytes: number;
  /** Number of bytes that the node has received. */
  readonly sent: number;
  /** Bytes transferred since `movingSinceMs`, excluding those that an earlier attempt uploaded. */
  readonly moved: number;
  readonly movingSinceMs: number;
  /** The last error, while the connection to the node is down. */
  readonly interruption?: unknown;
  readonly problems: readonly { readonly name: string; readonly error: unknown }[];
}

const MAX_CONCURRENT_UPLOADS = 3;
/** Target duration of one chunk. Short chunks keep retries cheap and progress smooth. */
const PIECE_SECONDS = 1;
const SMALLEST_PIECE = 262_144;
/** Maximum chunk size in bytes, which limits how much must be resent after an interruption. */
const GREATEST_PIECE = 33_554_432;
const PIECE_TIMEOUT_MS = 120_000;
const RETRY = { minMs: 2_000, maxMs: 15_000 };
/** An upload fails after this many attempts without progress, which take about ten minutes. */
const MAX_ATTEMPTS = 40;
const MS_PER_SECOND = 1_000;
/** Statuses of transient failures. 0 means that there was no response. */
const PASSING: readonly number[] = [0, 502, 503, 504];
const NO_PROGRESS = { files: 0, done: 0, bytes: 0, sent: 0, moved: 0, problems: [] };

/** Upload progress. Undefined before the first upload and after the user dismisses it. */
export const uploads = signal<Progress | undefined>(undefined);

let stopping = new AbortController();
let waiting: (() => Promise<void>)[] = [];
let running = 0;

/** Uploads files to a directory on a node, resuming after interruptions. With `isNew`, no file is replaced. */
export function startUploads(chosen: readonly PendingUpload[], at: RemoteDirectory, isNew: boolean): void {
  if (chosen.length === 0) return;
  // The outcome of earlier uploads must not pass for that of these.
  if (running === 0 && uploads.value?.problems.length === 0) uploads.value = undefined;
  const bytes = chosen.reduce((total, { file }) => total + file.size, 0);
  change(({ files, bytes: more }) => ({ files: files + chosen.length, bytes: bytes + more }));
  const folders = new Map<string, Promise<unknown>>();
  waiting.push(...chosen.map((one) => () => sendOne(one, { at, isNew, folders }, stopping.signal)));
  while (running < MAX_CONCURRENT_UPLOADS && waiting.length > 0) void work();
}

export function cancelUploads(): void {
  stopping.abort();
  stopping = new AbortController();
  waiting = [];
  uploads.value = undefined;
}

async function work(): Promise<void> {
  running += 1;
  for (let next = waiting.shift(); next !== undefined; next = waiting.shift()) await next();
  running -= 1;
  if (running === 0) changeCount.value += 1;
}

interface Batch {
  readonly at: RemoteDirectory;
  readonly isNew: boolean;
  readonly folders: Map<string, Promise<unknown>>;
}

async function sendOne({ file, name }: PendingUpload, batch: Batch, stop: AbortSignal): Promise<void> {
  // A root proxy of release 0.8 requires `modified`, and skips a file that already has this size and time.
  const about = { bytes: file.size, id: crypto.getRandomValues(new Uint32Array(4)).join(''), modified: Date.now() };
  const url = (verb: string, more = {}): string => fileApiUrl(batch.at, verb, name, { ...about, ...more });
  let there: UploadState | undefined = { bytes: 0, isDone: false };
  let [isNew, rate, failures] = [batch.isNew, 0, 0];
  while (!stop.aborted && there?.isDone !== true) {
    const known: number = there?.bytes ?? 0;
    try {
      await makeFolders(name, batch);
      if (name.endsWith('/')) break;
      const isResuming = there === undefined;
      const piece = file.slice(known, known + Math.min(GREATEST_PIECE, Math.max(SMALLEST_PIECE, rate * PIECE_SECONDS)));
      const [began, until] = [performance.now(), AbortSignal.any([stop, AbortSignal.timeout(PIECE_TIMEOUT_MS)])];
      const pieceUrl = url('upload', { at: known, isNew });
      // If the answer to the last piece is lost, a file of this name is the upload's own.
      isNew &&= isResuming || known + piece.size < file.size;
      there = await stateOf(isResuming ? apiRequest('GET', pieceUrl) : apiRequest('POST', pieceUrl, piece, until));
      const more = there.bytes - known;
      if (stop.aborted) break;
      change(({ sent, moved }) => ({
        sent: sent + more,
        moved: moved + (isResuming ? 0 : more),
        interruption: undefined,
      }));
      if (!isResuming) [rate, failures] = [(more * MS_PER_SECOND) / (performance.now() - began), 0];
    } catch (error) {
      if (stop.aborted) break;
      there = undefined;
      change(({ sent }) => ({ sent: sent - known }));
      if (!(error instanceof RequestFailedError && PASSING.includes(error.status)) || failures === MAX_ATTEMPTS)
        return change(({ problems }) => ({ problems: [...problems, { name, error }], interruption: undefined }));
      const retryMs = backoffMs(failures++, RETRY);
      change(() => ({ interruption: error, moved: 0, movingSinceMs: performance.now() + retryMs }));
      await new Promise((resolve) => setTimeout(resolve, retryMs));
    }
  }
  if (stop.aborted) await apiRequest('POST', url('stop-upload')).catch(() => undefined);
  else change(({ done }) => ({ done: done + 1 }));
}

/** Creates each parent directory once, outermost first. */
async function makeFolders(name: string, { at, folders }: Batch): Promise<void> {
  const parents = name.split('/').slice(0, -1);
  for (let depth = 1; depth <= parents.length; depth += 1) {
    const folder = parents.slice(0, depth).join('/');
    const making = folders.get(folder) ?? apiRequest('POST', fileApiUrl(at, 'folder', folder));
    folders.set(folder, making);
    await making.catch((error: unknown) => {
      folders.delete(folder);
      throw error;
    });
  }
}

async function stateOf(answer: Promise<Response>): Promise<UploadState> {
  return (await (await answer).json()) as UploadState;
}

function change(how: (now: Progress) => Partial<Progress>): void {
  const now = uploads.value ?? { ...NO_PROGRESS, movingSinceMs: performance.now() };
  uploads.value = { ...now, ...how(now) };
}

/** Returns the dropped files, including the contents of dropped directories. */
export async function readDroppedFiles(items: DataTransferItemList): Promise<readonly PendingUpload[]> {
  // Read all entries now, because the browser clears the list at the first await.
  const entries = [...items].map((item) => item.webkitGetAsEntry()).filter((entry) => entry !== null);
  return (await Promise.all(entries.map((entry) => filesIn(entry, '')))).flat();
}

/** Chromium does not expose the entry classes, so `instanceof` cannot be used. */
function isFile(entry: FileSystemEntry): entry is FileSystemFileEntry {
  return entry.isFile;
}

function isFolder(entry: FileSystemEntry): entry is FileSystemDirectoryEntry {
  return entry.isDirectory;
}

async function filesIn(entry: FileSystemEntry, above: string): Promise<readonly PendingUpload[]> {
  const name = above + entry.name;
  if (isFile(entry)) {
    const file = await new Promise<File>((resolve, reject) => entry.file(resolve, reject));
    return [{ file, name }];
  }
  if (!isFolder(entry)) return [];
  const reader = entry.createReader();
  const found: PendingUpload[] = [];
  for (;;) {
    // readEntries returns at most 100 entries per call.
    const some = await new Promise<FileSystemEntry[]>((resolve, reject) => reader.readEntries(resolve, reject));
    if (some.length === 0) return found.length > 0 ? found : [{ file: new File([], ''), name: `${name}/` }];
    for (const one of some) found.push(...(await filesIn(one, `${name}/`)));
  }
}
