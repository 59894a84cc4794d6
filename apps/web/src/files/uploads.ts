import { signal } from '@preact/signals';
import { backoffMs } from '@xylem/base';
import { changeCount } from '../changes.ts';
import { apiRequest, RequestFailedError } from '../session.ts';
import { MAX_BATCH_BYTES, MAX_BATCH_ENTRIES } from '@xylem/ssh/proxy/files/messages';
import type { BatchIndex, BatchOutcome, UploadState } from '@xylem/ssh/proxy/files/messages';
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

/** What the user has chosen in one step. */
interface Job {
  readonly at: RemoteDirectory;
  readonly isNew: boolean;
  readonly stop: AbortSignal;
  readonly startedAtMs: number;
  /** Estimated bytes per second of one request. */
  rate: number;
  /** Entries per batch. Each costs the node several requests, which outweigh a small file's bytes on a slow link. */
  batchEntries: number;
}

/** A file or folder to upload. */
interface Entry extends PendingUpload {
  readonly job: Job;
  readonly id: string;
  /** The folder that must exist first, unless that is the job's directory. */
  readonly parent: Entry | undefined;
  /** False for a folder that only holds what was chosen. The progress does not count it. */
  readonly isChosen: boolean;
  /** Resolves with the error if the entry has failed. */
  readonly outcome: PromiseWithResolvers<unknown>;
}

/** Leaves half of a browser's six HTTP/1.1 connections to the rest of the page. */
const MAX_CONCURRENT_UPLOADS = 3;
/** Target duration of one request, which is a chunk of a large file or a batch of small ones. Short requests keep retries cheap and progress smooth. */
const PIECE_SECONDS = 1;
const SMALLEST_PIECE = 262_144;
/** Maximum chunk size in bytes, which limits how much must be resent after an interruption. */
const GREATEST_PIECE = 33_554_432;
const PIECE_TIMEOUT_MS = 120_000;
/** After a batch that is answered in this time, one of twice the size fits in the timeout. */
const QUICK_BATCH_MS = PIECE_TIMEOUT_MS / 4;
const RETRY = { minMs: 2_000, maxMs: 15_000 };
/** An upload fails after this many attempts without progress, which take about ten minutes. */
const MAX_ATTEMPTS = 40;
const MS_PER_SECOND = 1_000;
/** Statuses of transient failures. 0 means that there was no response. */
const PASSING: readonly number[] = [0, 429, 502, 503, 504];
/** Statuses with which a root proxy of release 0.8, or a load balancer, refuses a batch but not its single files. */
const NO_BATCH: readonly number[] = [404, 413];
/** Upper bounds of an entry's share of a batch's first line: per character of its name, and for the rest. */
const [JSON_CHARACTER_BYTES, JSON_ENTRY_BYTES] = [6, 160];
const NO_ANSWER = 'Cannot reach the root proxy. Check your network.';
const NO_PROGRESS = { files: 0, done: 0, bytes: 0, sent: 0, moved: 0, problems: [] };

/** Upload progress. Undefined before the first upload and after the user dismisses it. */
export const uploads = signal<Progress | undefined>(undefined);

let stopping = new AbortController();
let waiting: Entry[] = [];
let running = 0;

/** Uploads files to a directory on a node, resuming after interruptions. With `isNew`, no file is replaced. */
export function startUploads(chosen: readonly PendingUpload[], at: RemoteDirectory, isNew: boolean): void {
  if (chosen.length === 0) return;
  // The outcome of earlier uploads must not pass for that of these.
  if (running === 0 && uploads.value?.problems.length === 0) uploads.value = undefined;
  const bytes = chosen.reduce((total, { file }) => total + file.size, 0);
  change(({ files, bytes: more }) => ({ files: files + chosen.length, bytes: bytes + more }));
  const job = { at, isNew, stop: stopping.signal, startedAtMs: Date.now(), rate: 0, batchEntries: MAX_BATCH_ENTRIES };
  waiting = waiting.concat(listEntries(chosen, job));
  while (running < MAX_CONCURRENT_UPLOADS && waiting.length > 0) void work();
}

export function cancelUploads(): void {
  stopping.abort();
  stopping = new AbortController();
  waiting = [];
  uploads.value = undefined;
}

/** Returns the folders, each after its parent, and then the files. Small files come first, so that they share requests. */
function listEntries(chosen: readonly PendingUpload[], job: Job): readonly Entry[] {
  const folders = new Map<string, Entry>();
  const add = (upload: PendingUpload, isChosen: boolean): Entry => {
    const above = upload.name.slice(0, upload.name.lastIndexOf('/', upload.name.length - 2) + 1);
    const parent =
      above === '' ? undefined : (folders.get(above) ?? add({ file: new File([], ''), name: above }, false));
    const id = crypto.getRandomValues(new Uint32Array(4)).join('');
    const entry = { ...upload, job, id, parent, isChosen, outcome: Promise.withResolvers<unknown>() };
    if (namesFolder(entry)) folders.set(entry.name, entry);
    return entry;
  };
  const entries = chosen.map((upload) => add(upload, true));
  const files = entries.filter((entry) => !namesFolder(entry)).toSorted((a, b) => a.file.size - b.file.size);
  return [...new Set([...folders.values(), ...entries.filter(namesFolder)]), ...files];
}

function namesFolder({ name }: PendingUpload): boolean {
  return name.endsWith('/');
}

async function work(): Promise<void> {
  running += 1;
  for (let first = waiting[0]; first !== undefined; first = waiting[0]) {
    const batch = takeBatch(waiting);
    await (batch.length > 0 ? sendBatches(first.job, batch) : sendAlone(waiting.splice(0, 1)));
  }
  running -= 1;
  if (running === 0) changeCount.value += 1;
}

function chooseRequestBytes({ rate }: Job, mostBytes: number): number {
  return Math.min(mostBytes, Math.max(SMALLEST_PIECE, Math.round(rate * PIECE_SECONDS)));
}

function measureRate(job: Job, bytes: number, beganMs: number): void {
  const seconds = (performance.now() - beganMs) / MS_PER_SECOND;
  // A request that was quick may have been too short to fill the link.
  job.rate = Math.max(bytes / seconds, seconds < PIECE_SECONDS ? job.rate : 0);
}

/** Removes as many entries of one job from the queue as fit in a request. That is none if the first is a large file. */
function takeBatch(queue: Entry[]): Entry[] {
  let bytes = 0;
  const end = queue.findIndex(({ job, file, name }, index) => {
    bytes += file.size + name.length * JSON_CHARACTER_BYTES + JSON_ENTRY_BYTES;
    return job !== queue[0]?.job || index === job.batchEntries || bytes > chooseRequestBytes(job, MAX_BATCH_BYTES);
  });
  return queue.splice(0, end === -1 ? queue.length : end);
}

/** Sends entries in one request. After an interruption, it sends what is missing in smaller ones. */
async function sendBatches(job: Job, queue: Entry[]): Promise<void> {
  let step: BatchIndex['step'] = 'start';
  for (let failures = 0; queue.length > 0 && !job.stop.aborted;) {
    const taken = takeBatch(queue);
    const batch = taken.length > 0 ? taken : queue.splice(0, 1);
    const errors = await sendBatch(job, batch, step);
    if (errors === undefined) return sendAlone([...batch, ...queue]);
    const again = batch.filter((entry) => isPassing(errors.get(entry)) && failures < MAX_ATTEMPTS);
    for (const entry of batch) if (!again.includes(entry)) settle(entry, errors.get(entry), entry.file.size);
    if (batch.some((entry) => !errors.has(entry))) failures = 0;
    queue.unshift(...again);
    if (again[0] === undefined || job.stop.aborted) continue;
    step = 'repeat';
    await pause(job, errors.get(again[0]), failures++);
  }
  for (const entry of queue) settle(entry);
  // The root proxy cleans up after a request that is aborted, but cannot if it has lost the node.
  if (queue.length > 0) await postBatch(job, 'stop', queue).catch(() => undefined);
}

function postBatch(
  job: Job,
  step: BatchIndex['step'],
  batch: readonly Entry[],
  contents: readonly ArrayBuffer[] = [],
): Promise<Response> {
  const entries = batch.map(({ name, id, file }) => ({ name, id, bytes: file.size }));
  const body = new Blob([JSON.stringify({ entries, isNew: job.isNew, step } satisfies BatchIndex), '\n', ...contents]);
  // A repetition must say that it is one, so it is not left to `apiRequest`.
  return apiRequest(
    'POST',
    fileApiUrl(job.at, 'upload-batch'),
    body,
    step === 'stop' ? undefined : limitRequest(job),
    false,
  );
}

/** Returns the errors of the entries that have failed, or undefined if they must be sent singly. */
async function sendBatch(
  job: Job,
  batch: readonly Entry[],
  step: BatchIndex['step'],
): Promise<Map<Entry, unknown> | undefined> {
  const errors = new Map<Entry, unknown>();
  const read = async (entry: Entry): Promise<ArrayBuffer> => {
    // A file that has become unreadable would otherwise fail the whole request, as if the network were down.
    const content = await entry.file.arrayBuffer().catch(() => {
      errors.set(entry, new Error('The browser cannot read this file. If it has changed, choose it again.'));
      return new ArrayBuffer(0);
    });
    let { parent } = entry;
    while (parent !== undefined && batch.includes(parent)) ({ parent } = parent);
    const failure = await parent?.outcome.promise;
    if (failure !== undefined) errors.set(entry, failure);
    return content;
  };
  const all = await Promise.all(batch.map(async (entry) => ({ entry, content: await read(entry) })));
  const sent = all.filter(({ entry }) => !errors.has(entry));
  if (sent.length === 0) return errors;
  try {
    // A browser misses a refusal that arrives while it is still sending, so an empty batch asks first.
    if (step === 'repeat') await postBatch(job, step, []);
    const [began, contents] = [performance.now(), sent.map(({ content }) => content)];
    const answer = await postBatch(
      job,
      step,
      sent.map(({ entry }) => entry),
      contents,
    );
    const { failures } = (await answer.json()) as BatchOutcome;
    measureRate(
      job,
      contents.reduce((total, { byteLength }) => total + byteLength, 0),
      began,
    );
    if (performance.now() - began < QUICK_BATCH_MS)
      job.batchEntries = Math.min(MAX_BATCH_ENTRIES, Math.max(job.batchEntries, 2 * sent.length));
    for (const [position, { entry }] of sent.entries()) {
      const failure = failures[position];
      if (failure) errors.set(entry, new RequestFailedError(failure.status, failure.message));
    }
  } catch (error) {
    if (error instanceof RequestFailedError && NO_BATCH.includes(error.status)) return undefined;
    const isCut = !(error instanceof RequestFailedError) || error.isUnanswered;
    if (isCut) job.batchEntries = Math.ceil(sent.length / 4);
    for (const { entry } of sent) errors.set(entry, isCut ? new RequestFailedError(0, NO_ANSWER) : error);
  }
  return errors;
}

async function sendAlone(entries: readonly Entry[]): Promise<void> {
  for (const entry of entries) settle(entry, (await entry.parent?.outcome.promise) ?? (await sendPieces(entry)));
}

/** Sends one file in as many requests as it needs. Returns the error if that fails. */
async function sendPieces(entry: Entry): Promise<unknown> {
  const { file, job } = entry;
  if (job.stop.aborted) return undefined;
  let there: UploadState | undefined = { bytes: 0, isDone: false };
  let [isNew, failures] = [job.isNew, 0];
  while (!job.stop.aborted && there?.isDone !== true) {
    const known: number = there?.bytes ?? 0;
    try {
      if (namesFolder(entry)) {
        await apiRequest('POST', fileApiUrl(job.at, 'folder', entry.name.slice(0, -1)));
        break;
      }
      const isResuming = there === undefined;
      const piece = file.slice(known, known + chooseRequestBytes(job, GREATEST_PIECE));
      const [began, url] = [performance.now(), urlOf(entry, 'upload', { at: known, isNew })];
      // If the answer to the last piece is lost, a file of this name is the upload's own.
      isNew &&= isResuming || known + piece.size < file.size;
      there = await stateOf(isResuming ? apiRequest('GET', url) : apiRequest('POST', url, piece, limitRequest(job)));
      const more = there.bytes - known;
      if (job.stop.aborted) break;
      change(({ sent, moved }) => ({
        sent: sent + more,
        moved: moved + (isResuming ? 0 : more),
        interruption: undefined,
      }));
      if (isResuming) continue;
      failures = 0;
      measureRate(job, more, began);
    } catch (error) {
      if (job.stop.aborted) break;
      there = undefined;
      change(({ sent }) => ({ sent: sent - known }));
      if (!isPassing(error) || failures === MAX_ATTEMPTS) return error;
      await pause(job, error, failures++);
    }
  }
  if (job.stop.aborted) await apiRequest('POST', urlOf(entry, 'stop-upload')).catch(() => undefined);
  return undefined;
}

function urlOf({ job, name, file, id }: Entry, verb: string, more = {}): string {
  // A root proxy of release 0.8 requires `modified`, and skips a file that already has this size and time.
  return fileApiUrl(job.at, verb, name, { bytes: file.size, id, modified: job.startedAtMs, ...more });
}

function limitRequest({ stop }: Job): AbortSignal {
  return AbortSignal.any([stop, AbortSignal.timeout(PIECE_TIMEOUT_MS)]);
}

function isPassing(error: unknown): boolean {
  return error instanceof RequestFailedError && PASSING.includes(error.status);
}

async function pause(job: Job, interruption: unknown, failures: number): Promise<void> {
  const retryMs = backoffMs(failures, RETRY);
  job.rate = 0;
  change(() => ({ interruption, moved: 0, movingSinceMs: performance.now() + retryMs }));
  await new Promise((resolve) => setTimeout(resolve, retryMs));
}

/** Ends an entry. `bytes` is what the progress has not counted yet. */
function settle({ job, name, isChosen, outcome }: Entry, error?: unknown, bytes = 0): void {
  outcome.resolve(error);
  if (job.stop.aborted || !isChosen) return;
  change(({ problems, done, sent, moved }) => ({
    ...(error === undefined
      ? { done: done + 1, sent: sent + bytes, moved: moved + bytes }
      : { problems: [...problems, { name, error }] }),
    interruption: undefined,
  }));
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
  let found: PendingUpload[] = [];
  for (;;) {
    // readEntries returns at most 100 entries per call.
    const some = await new Promise<FileSystemEntry[]>((resolve, reject) => reader.readEntries(resolve, reject));
    if (some.length === 0) return found.length > 0 ? found : [{ file: new File([], ''), name: `${name}/` }];
    found = found.concat(...(await Promise.all(some.map((one) => filesIn(one, `${name}/`)))));
  }
}
