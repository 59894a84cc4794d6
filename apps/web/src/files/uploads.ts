import { signal } from '@preact/signals';
import { messageOf } from '@xylem/base';
import { ask, Refused } from '../session.ts';
import type { UploadState } from './messages.ts';
import { join, urlOf } from './place.ts';
import type { Place } from './place.ts';

/** A file of this computer, and where it belongs below the folder that is shown. */
export interface Chosen {
  readonly file: File;
  readonly name: string;
}

export interface Progress {
  readonly files: number;
  readonly done: number;
  readonly bytes: number;
  /** Of them, those that are there. */
  readonly sent: number;
  /** Bytes that have travelled since then. Some were there before. */
  readonly moved: number;
  readonly movingSinceMs: number;
  /** The way to the node is interrupted. */
  readonly isWaiting: boolean;
  /** Why files are not there, one line each. */
  readonly problems: readonly string[];
}

const AT_ONCE = 3;
/** A piece takes about so long, so that little is sent twice and progress is seen. */
const PIECE_SECONDS = 1;
const SMALLEST_PIECE = 262_144;
const GREATEST_PIECE = 33_554_432;
const PIECE_TIMEOUT_MS = 120_000;
const RETRY_MS = 2_000;
const MS_PER_SECOND = 1_000;
/** No answer at all, or one of a root proxy that leads nowhere at this moment. */
const PASSING: readonly number[] = [0, 502, 503];

/** undefined: nothing was sent yet, or the user has seen that it is done. */
export const uploads = signal<Progress | undefined>(undefined);

let stopping = new AbortController();
let waiting: (() => Promise<void>)[] = [];
let running = 0;

/** Sends files to a folder of a node, and goes on by itself after an interruption. `onDone` is told when the last one has arrived. */
export function send(chosen: readonly Chosen[], at: Place, onDone: () => void): void {
  const bytes = chosen.reduce((total, { file }) => total + file.size, 0);
  change(({ files, bytes: more }) => ({ files: files + chosen.length, bytes: bytes + more }));
  const folders = new Map<string, Promise<void>>();
  waiting.push(...chosen.map((one) => () => sendOne(one, at, folders, stopping.signal)));
  while (running < AT_ONCE && waiting.length > running) void work(onDone);
}

/** Gives up what has not arrived. What a node has got of a file stays there, and is not sent again when the user comes back with it. */
export function stopSending(): void {
  stopping.abort();
  stopping = new AbortController();
  waiting = [];
  uploads.value = undefined;
}

async function work(onDone: () => void): Promise<void> {
  running += 1;
  for (let next = waiting.shift(); next !== undefined; next = waiting.shift()) await next();
  running -= 1;
  if (running === 0) onDone();
}

async function sendOne(
  { file, name }: Chosen,
  at: Place,
  folders: Map<string, Promise<void>>,
  stop: AbortSignal,
): Promise<void> {
  const path = join(at.folder, name);
  const about = { bytes: String(file.size), modified: String(file.lastModified) };
  let [there, rate]: [UploadState | undefined, number] = [undefined, 0];
  while (!stop.aborted && there?.isDone !== true) {
    try {
      if (there === undefined) {
        await makeFolders(name, at, folders);
        there = await stateOf(ask('GET', urlOf(at, 'upload', path, about)));
        const { bytes: known } = there;
        change(({ sent }) => ({ sent: sent + known }));
      }
      if (there.isDone) break;
      const { bytes } = there;
      const piece = Math.min(GREATEST_PIECE, Math.max(SMALLEST_PIECE, rate * PIECE_SECONDS));
      const url = urlOf(at, 'upload', path, { ...about, at: String(bytes) });
      const began = performance.now();
      const until = AbortSignal.any([stop, AbortSignal.timeout(PIECE_TIMEOUT_MS)]);
      there = await stateOf(ask('POST', url, file.slice(bytes, bytes + piece), until));
      const more = there.bytes - bytes;
      rate = (more * MS_PER_SECOND) / (performance.now() - began);
      change(({ sent, moved }) => ({ sent: sent + more, moved: moved + more, isWaiting: false }));
    } catch (error) {
      if (stop.aborted) return;
      const known = there?.bytes ?? 0;
      there = undefined;
      change(({ sent }) => ({ sent: sent - known }));
      const isPassing = error instanceof Refused && PASSING.includes(error.status);
      const detail = `${name}: ${messageOf(error)}`;
      if (!isPassing) return change(({ problems }) => ({ problems: [...problems, detail] }));
      change(() => ({ isWaiting: true, moved: 0, movingSinceMs: performance.now() + RETRY_MS }));
      await new Promise((resolve) => setTimeout(resolve, RETRY_MS));
    }
  }
  if (!stop.aborted) change(({ done }) => ({ done: done + 1 }));
}

/** Each folder once, its own folder first. */
async function makeFolders(name: string, at: Place, made: Map<string, Promise<void>>): Promise<void> {
  const parents = name.split('/').slice(0, -1);
  for (let depth = 1; depth <= parents.length; depth += 1) {
    const folder = parents.slice(0, depth).join('/');
    const making = made.get(folder) ?? ask('POST', urlOf(at, 'folder', join(at.folder, folder))).then(() => undefined);
    made.set(folder, making);
    await making.catch((error: unknown) => {
      made.delete(folder);
      throw error;
    });
  }
}

async function stateOf(answer: Promise<Response>): Promise<UploadState> {
  return (await (await answer).json()) as UploadState;
}

function change(how: (now: Progress) => Partial<Progress>): void {
  const now = uploads.value ?? {
    files: 0,
    done: 0,
    bytes: 0,
    sent: 0,
    moved: 0,
    movingSinceMs: performance.now(),
    isWaiting: false,
    problems: [],
  };
  uploads.value = { ...now, ...how(now) };
}

/** What was dropped on the page, with all that is in its folders. */
export async function dropped(items: DataTransferItemList): Promise<readonly Chosen[]> {
  // The list is empty after the first wait.
  const entries = [...items].map((item) => item.webkitGetAsEntry()).filter((entry) => entry !== null);
  return (await Promise.all(entries.map((entry) => filesIn(entry, '')))).flat();
}

/** Chromium has no classes of these names. */
function isFile(entry: FileSystemEntry): entry is FileSystemFileEntry {
  return entry.isFile;
}

function isFolder(entry: FileSystemEntry): entry is FileSystemDirectoryEntry {
  return entry.isDirectory;
}

async function filesIn(entry: FileSystemEntry, above: string): Promise<readonly Chosen[]> {
  const name = above + entry.name;
  if (isFile(entry)) {
    const file = await new Promise<File>((resolve, reject) => entry.file(resolve, reject));
    return [{ file, name }];
  }
  if (!isFolder(entry)) return [];
  const reader = entry.createReader();
  const found: Chosen[] = [];
  for (;;) {
    // A browser tells a hundred at a time.
    const some = await new Promise<FileSystemEntry[]>((resolve, reject) => reader.readEntries(resolve, reject));
    if (some.length === 0) return found;
    for (const one of some) found.push(...(await filesIn(one, `${name}/`)));
  }
}
