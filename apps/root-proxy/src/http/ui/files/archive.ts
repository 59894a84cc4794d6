import { posix } from 'node:path';
import { PassThrough, Readable } from 'node:stream';
import { ZipFile } from 'yazl';
import type { RemoteEntry } from '@xylem/web';
import type { RemoteFiles } from './remote-files.ts';
import { HttpStatusError } from '../../../net/http-error.ts';

/** The root proxy packs for many; more would cost it three times the processor's time for a tenth of the size. */
const COMPRESSION = 1;
/** Files near 4 GiB need the newer format. */
const ZIP64_BYTES = 0xf000_0000;
/** A ZIP file names all its files again at its end, and a hostile node has folders in folders without end. Enough for 200,000 files. */
const MOST_NAME_BYTES = 134_217_728;
/** Of memory, beside the name. */
const ENTRY_BYTES = 500;
/** Files that are read, or wait for their turn. */
const AT_ONCE = 64;
/** As one answer of SFTP has it. */
const SMALL_BYTES = 65_536;
const MISSING = 'FILES THAT ARE MISSING HERE.txt';
/** Separators and drives of other systems, and what no file name should have. */
const ODD = /[\\:\p{Cc}\p{Cf}]/gu;

/**
 * A folder as a ZIP file, packed while it is read. Files that the user may not read are listed in one of their own. Links to folders are left out,
 * because they may lead in a circle.
 */
export class Archive {
  readonly output = new PassThrough().setMaxListeners(2 * AT_ONCE);
  readonly #files: RemoteFiles;
  readonly #zip = new ZipFile();
  readonly #missing: string[] = [];
  readonly #adding = new Set<Promise<void>>();
  #nameBytes = 0;

  constructor(files: RemoteFiles, folder: string) {
    this.#files = files;
    this.#zip.on('error', (error: Error) => this.output.destroy(error));
    this.#zip.outputStream.pipe(this.output);
    this.#pack(folder).catch((error: unknown) =>
      this.output.destroy(error instanceof Error ? error : new Error(String(error))),
    );
  }

  async #pack(folder: string): Promise<void> {
    await this.#addFolder(folder, posix.basename(folder).replace(ODD, '_') || 'files');
    await Promise.all(this.#adding);
    if (this.#missing.length > 0) this.#zip.addBuffer(Buffer.from(`${this.#missing.join('\n')}\n`), MISSING);
    this.#zip.end();
  }

  async #addFolder(path: string, inside: string): Promise<void> {
    const { entries, isCut } = await this.#files.list(path).catch(this.#leaveOut(path));
    this.#nameBytes += (entries.length + 1) * (inside.length + ENTRY_BYTES);
    if (isCut || this.#nameBytes > MOST_NAME_BYTES) throw new HttpStatusError(409, `Too many files are in ${path}.`);
    this.#zip.addEmptyDirectory(inside);
    for (const entry of entries) {
      if (this.output.destroyed) return;
      const [from, to] = [posix.join(path, entry.name), `${inside}/${entry.name.replace(ODD, '_')}`];
      if (entry.kind === 'folder' && !entry.isLink) await this.#addFolder(from, to);
      if (entry.kind !== 'file') continue;
      const adding: Promise<void> = this.#addFile(from, to, entry).then(() => void this.#adding.delete(adding));
      this.#adding.add(adding);
      if (this.#adding.size >= AT_ONCE) await Promise.race(this.#adding);
    }
  }

  /** Resolves when the file has been packed. */
  #addFile(path: string, inside: string, { bytes, modifiedMs }: RemoteEntry): Promise<void> {
    const options = {
      mtime: new Date(modifiedMs),
      compressionLevel: COMPRESSION,
      forceZip64Format: bytes > ZIP64_BYTES,
    };
    // Files that a kernel makes up, as in /proc, say that they are empty.
    const content = Readable.from(this.#read(path, bytes || Infinity), { objectMode: false });
    const stop = (): void => void content.destroy();
    this.output.once('close', stop);
    content.on('error', (error) => this.output.destroy(error));
    // Begins to read: the round trips of many small files pass at once.
    if (bytes > 0 && bytes <= SMALL_BYTES) content.read(0);
    this.#zip.addReadStreamLazy(inside, options, (take) => take(undefined, content));
    return new Promise((resolve) => {
      content.once('close', () => {
        this.output.off('close', stop);
        resolve();
      });
    });
  }

  async *#read(path: string, end: number): AsyncGenerator<Buffer> {
    try {
      yield* this.#files.read(path, 0, end);
    } catch (error) {
      this.#leaveOut(path)(error);
    }
  }

  #leaveOut(path: string) {
    return (error: unknown): { readonly entries: readonly RemoteEntry[]; readonly isCut: boolean } => {
      // Gone since it was listed, or forbidden.
      if (!(error instanceof HttpStatusError) || (error.status !== 403 && error.status !== 404)) throw error;
      this.#missing.push(path);
      return { entries: [], isCut: false };
    };
  }
}
