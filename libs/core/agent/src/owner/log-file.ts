/** One file of the site log. Lines are written and synced in batches, off the event loop. */
import { open, readFile, rename, stat, writeFile } from 'node:fs/promises';
import { dirname } from 'node:path';
import { errorMessage, parseJson } from '@xylem/base';
import { isMissingFile } from '@xylem/platform/read-text';
import { syncDirectoryAsync } from '@xylem/platform';

const MAX_FILE_BYTES = 4 * 1_024 * 1_024;
const MAX_PENDING_CHARACTERS = 4 * 1_024 * 1_024;
const FLUSH_MS = 100;
const RETRY_MS = 1_000;

export class SiteLogFile {
  /** Set while lines cannot be written. They are kept for the next flush. */
  problem: string | undefined;
  readonly #path: string;
  readonly #onProblem: (detail: string) => void;
  #pending = '';
  #lostLines = 0;
  #isDirectorySynced = false;
  #timer: NodeJS.Timeout | undefined;
  #running: Promise<void> = Promise.resolve();
  #queued: Promise<void> | undefined;

  constructor(path: string, onProblem: (detail: string) => void) {
    this.#path = path;
    this.#onProblem = onProblem;
  }

  add(entry: object): void {
    const limit = isAnonymous(entry) ? MAX_PENDING_CHARACTERS / 2 : MAX_PENDING_CHARACTERS;
    if (this.#pending.length >= limit) this.#lostLines += 1;
    else this.#pending += formatLine(entry);
    this.#timer ??= setTimeout(() => void this.flush(), FLUSH_MS).unref();
  }

  /** Never rejects, because a full disk must not lock out the users who need to connect to fix it. */
  flush(): Promise<void> {
    return (this.#queued ??= this.#running.then(() => {
      clearTimeout(this.#timer);
      this.#queued = this.#timer = undefined;
      return (this.#running = this.#commit());
    }));
  }

  async #commit(): Promise<void> {
    const [lines, lost] = [this.#pending, this.#lostLines];
    if (lines === '' && lost === 0) return;
    const notice = { event: 'lost', detail: `${lost} lines could not be written to ${this.#path} in time` };
    try {
      await this.#append(lost === 0 ? lines : lines + formatLine(notice));
      this.#pending = this.#pending.slice(lines.length);
      this.#lostLines -= lost;
      this.problem = undefined;
    } catch (error) {
      this.#timer ??= setTimeout(() => void this.flush(), RETRY_MS).unref();
      if (this.problem === undefined)
        this.#onProblem((this.problem = `cannot write ${this.#path}: ${errorMessage(error)}`));
    }
  }

  async #append(lines: string): Promise<void> {
    const existing = await stat(this.#path).catch(() => undefined);
    if (existing !== undefined && existing.size >= MAX_FILE_BYTES) {
      await this.#keepIdentifiedLines();
      // During a handover, the other agent process may have rotated the file meanwhile.
      if ((await stat(this.#path)).ino === existing.ino) await rename(this.#path, `${this.#path}.1`);
    }
    await using file = await open(this.#path, 'a+', 0o600);
    const { size } = await file.stat();
    if (size === 0 || !this.#isDirectorySynced) await syncDirectoryAsync(dirname(this.#path));
    this.#isDirectorySynced = true;
    // Start a new line if the file ends in a partial line, as it may after a power cut.
    const { buffer: last } = await file.read(Buffer.from('\n'), 0, 1, Math.max(0, size - 1));
    try {
      await file.appendFile(last.toString() === '\n' ? lines : `\n${lines}`);
      await file.datasync();
    } catch (error) {
      // Undo the partial write, because the next flush repeats the whole batch.
      await file.truncate(size).catch(() => undefined);
      throw error;
    }
  }

  /**
   * Before a rotation overwrites the `.1` file, copies its non-anonymous lines to the `.kept` file, so that anonymous
   * visitors cannot push those lines out of the log.
   */
  async #keepIdentifiedLines(): Promise<void> {
    const read = async (file: string): Promise<string> => (isMissingFile(file) ? '' : readFile(file, 'utf8'));
    const lines = (await read(`${this.#path}.1`)).split('\n').filter((line) => {
      const entry = parseJson(line);
      return typeof entry === 'object' && entry !== null && !isAnonymous(entry);
    });
    const [file, added] = [`${this.#path}.kept`, dropOldestLines([...lines, ''].join('\n'))];
    const kept = await read(file);
    // An interrupted rotation may already have saved these lines.
    if (kept.endsWith(added)) return;
    await writeFile(`${file}.new`, dropOldestLines(kept + added), { mode: 0o600, flush: true });
    await rename(`${file}.new`, file);
    await syncDirectoryAsync(dirname(file));
  }
}

function dropOldestLines(text: string): string {
  return text.length <= MAX_FILE_BYTES ? text : text.slice(text.indexOf('\n', text.length - MAX_FILE_BYTES) + 1);
}

/** Whether someone without a login can cause this entry. */
export function isAnonymous({ event, user, visitor }: { event?: unknown; user?: unknown; visitor?: unknown }): boolean {
  return visitor === true || (event === 'refused' && user === undefined);
}

export function formatLine(entry: object): string {
  return `${JSON.stringify({ time: new Date().toISOString(), ...entry })}\n`;
}
