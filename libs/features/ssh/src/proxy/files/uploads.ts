/**
 * Uploads files as scp does, but never exposes a part of one. The data is collected in a partial file. A new file is then
 * renamed into place. An existing file is overwritten through its own inode, which alone keeps its owner, hard links,
 * ACLs and extended attributes, since SFTP can neither read nor restore most of these.
 */
import { createHash } from 'node:crypto';
import { posix } from 'node:path';
import { HttpStatusError } from '@xylem/proxy/http/http-error';
import type { UploadState } from './messages.ts';
import { overwrite, PERMISSIONS } from './overwrite.ts';
import { ConnectionLostError, CREATE, EXCLUSIVE, unlessMissing, WRITE } from './remote-files.ts';
import type { RemoteFiles } from './remote-files.ts';

export interface Upload {
  /** Absolute destination path. */
  readonly path: string;
  readonly bytes: number;
  /** Random text that tells this upload from all others, also from one of a file with the same size and time. */
  readonly id: string;
  /** Set unless the user has agreed to replace an existing file. */
  readonly isNew: boolean;
}

interface PartialFile {
  readonly path: string;
  /** A replacement is readable only by its uploader, because the file that it replaces may be a secret. */
  readonly isReplacement: boolean;
}

const PRIVATE = 0o600;
const MAX_REMEMBERED = 256;
const NOT_REPLACEABLE =
  'The file is unchanged. This account cannot replace it in its folder, and an interrupted write to this SSH server would damage it. Use another account, scp, or OpenSSH 9.0 or later.';

/** The uploads of one SFTP session. Another session can resume them. Methods reject with an HttpStatusError. */
export class Uploads {
  readonly #files: RemoteFiles;
  /** The paths of the partial files that wait for more data. */
  readonly #unfinished = new Set<string>();
  /** The last step of the latest uploads by their ID, for a browser that has missed the answer. */
  readonly #finishing = new Map<string, Promise<void>>();
  #home: string | undefined;

  constructor(files: RemoteFiles) {
    this.#files = files;
  }

  /** Returns how much of an upload has arrived. The destination's size and time say nothing about that. */
  async progress(upload: Upload): Promise<UploadState> {
    const finishing = this.#finishing.get(upload.id);
    if (finishing === undefined) return { bytes: (await this.#findPart(upload))?.bytes ?? 0, isDone: false };
    await finishing;
    return { bytes: upload.bytes, isDone: true };
  }

  /** Writes data at an offset that `progress` has reported, and puts the file in place once it is complete. */
  async write(upload: Upload, at: number, source: AsyncIterable<Buffer>): Promise<UploadState> {
    const files = this.#files;
    const { part, handle } = at === 0 ? await this.#begin(upload) : await this.#resume(upload, at);
    trim(this.#unfinished.add(part.path));
    let bytes: number;
    try {
      bytes = await files.write(handle, at, limit(source, upload.bytes - at));
      // NFS and quotas report failed writes only on close.
      await files.closeHandle(handle);
    } catch (error) {
      files.release(handle);
      // Writes run concurrently, so one that the node has refused may leave a gap. An interruption leaves none.
      if (error instanceof HttpStatusError) await this.#remove(part.path);
      throw error;
    }
    if (bytes < upload.bytes) return { bytes, isDone: false };
    this.#unfinished.delete(part.path);
    const finishing = this.#finish(part, upload);
    if (upload.id !== '') trim(this.#finishing.set(upload.id, finishing));
    await finishing;
    return { bytes, isDone: true };
  }

  async discard(upload: Upload): Promise<void> {
    const part = this.#finishing.has(upload.id) ? undefined : await this.#findPart(upload);
    if (part !== undefined) await this.#remove(part.path);
  }

  /** Removes the partial files of the uploads that were abandoned. Never rejects. */
  async discardUnfinished(): Promise<void> {
    await Promise.all([...this.#unfinished].map((path) => this.#remove(path)));
  }

  /** Refuses an upload that cannot succeed, before its data is sent. */
  async #begin(upload: Upload): Promise<{ part: PartialFile; handle: Buffer }> {
    const [exists] = await Promise.all([this.#checkDestination(upload), this.discard(upload)]);
    if (exists && (await unlessMissing(this.#files.stat(upload.path))) !== undefined)
      this.#files.release(await this.#openDestination(upload));
    let refusal: unknown;
    for (const part of (await this.#listParts(upload)).filter(({ isReplacement }) => isReplacement === exists)) {
      try {
        const mode = exists ? PRIVATE : undefined;
        return { part, handle: await this.#files.openHandle(part.path, WRITE | CREATE | EXCLUSIVE, mode) };
      } catch (error) {
        if (error instanceof ConnectionLostError) throw error;
        refusal ??= error;
      }
    }
    throw refusal;
  }

  async #resume(upload: Upload, at: number): Promise<{ part: PartialFile; handle: Buffer }> {
    const part = await this.#findPart(upload);
    if (part === undefined || part.bytes < at)
      throw new HttpStatusError(409, 'The partial file is no longer on the node. Upload the file again.');
    return { part, handle: await this.#files.openHandle(part.path, WRITE) };
  }

  /** Lists where the partial file may be. A writable file may lie in a folder that is not writable. */
  async #listParts({ path, bytes, id }: Upload): Promise<readonly PartialFile[]> {
    const folder = posix.dirname(path);
    this.#home ??= await unlessMissing(this.#files.realpath('.'));
    return [folder, folder, this.#home ?? folder, '/tmp'].map((directory, index) => {
      // Each place has its own name, so that whoever sees one cannot plant a file at another.
      const name = createHash('sha256').update(`${index} ${bytes} ${id} ${path}`).digest('hex').slice(0, 16);
      return { path: posix.join(directory, `.${name}.part`), isReplacement: index > 0 };
    });
  }

  async #findPart(upload: Upload): Promise<(PartialFile & { readonly bytes: number }) | undefined> {
    const parts = await this.#listParts(upload);
    const found = await Promise.all(
      parts.map(async (part) => {
        const stats = await unlessMissing(this.#files.lstat(part.path));
        const isPlanted = part === parts.at(-1) && ((stats?.mode ?? 0) & PERMISSIONS) !== PRIVATE;
        return stats?.isFile() === true && !isPlanted ? { ...part, bytes: stats.size } : undefined;
      }),
    );
    return found.find((part) => part !== undefined);
  }

  /** Returns whether the name is taken, if only by a link to nothing. Rejects if the upload must not replace it. */
  async #checkDestination({ path, isNew }: Upload): Promise<boolean> {
    const [entry, target] = await Promise.all([
      unlessMissing(this.#files.lstat(path)),
      unlessMissing(this.#files.stat(path)),
    ]);
    if (target?.isFile() === false) {
      const kind = target.isDirectory() ? 'A folder' : 'A special file';
      throw new HttpStatusError(409, `${kind} has this name. Rename one of the two.`);
    }
    if (entry !== undefined && isNew)
      throw new HttpStatusError(409, 'A file of this name was created in the meantime. Upload again to replace it.');
    return entry !== undefined;
  }

  #openDestination({ path }: Upload): Promise<Buffer> {
    return this.#files.openHandle(path, WRITE | CREATE).catch((error: unknown) => {
      // SFTP reports ETXTBSY and EROFS only as "Failure".
      if (error instanceof ConnectionLostError || !(error instanceof HttpStatusError) || error.status !== 409)
        throw error;
      throw new HttpStatusError(
        409,
        'The node does not open this file for writing. If it is a running program, stop or rename it first.',
      );
    });
  }

  async #finish(part: PartialFile, upload: Upload): Promise<void> {
    const files = this.#files;
    let handle: Buffer;
    let isWritten: boolean;
    try {
      if (!(await this.#checkDestination(upload)) && !part.isReplacement)
        return await files.rename(part.path, upload.path);
      handle = await this.#openWithRoom(part, upload);
    } catch (error) {
      await this.#remove(part.path);
      throw error;
    }
    try {
      isWritten = await overwrite(files, handle, { destination: upload.path, part: part.path, bytes: upload.bytes });
      await files.closeHandle(handle);
    } catch (error) {
      files.release(handle);
      if (!(error instanceof HttpStatusError) || error.status === 503) throw error;
      const isKept = (await unlessMissing(files.lstat(part.path))) !== undefined;
      const state = isKept
        ? `The file may be partly overwritten. The whole upload is in ${part.path}.`
        : `The file has the new content. Its earlier permissions are those of ${posix.basename(part.path)}.old.`;
      throw new HttpStatusError(409, `${error.message} ${state}`);
    }
    await this.#remove(part.path);
    if (!isWritten) throw new HttpStatusError(409, NOT_REPLACEABLE);
  }

  /** A disk that fills up during the overwrite would leave neither the old content nor the new. */
  async #openWithRoom(part: PartialFile, upload: Upload): Promise<Buffer> {
    // The partial file belongs to the account that writes.
    const { uid } = await this.#files.stat(part.path);
    const [old, free] = await Promise.all([
      unlessMissing(this.#files.stat(upload.path)),
      this.#files.measureFreeBytes(upload.path, uid === 0),
    ]);
    if (upload.bytes - (old?.size ?? 0) > free)
      throw new HttpStatusError(409, 'The disk has no room for the file beside its temporary copy. Free some space.');
    return this.#openDestination(upload);
  }

  async #remove(path: string): Promise<void> {
    this.#unfinished.delete(path);
    await this.#files.unlink(path).catch(() => undefined);
  }
}

/** Forgets the oldest entry of a full collection. */
function trim(entries: Set<string> | Map<string, unknown>): void {
  const [oldest = ''] = entries.keys();
  if (entries.size > MAX_REMEMBERED) entries.delete(oldest);
}

async function* limit(source: AsyncIterable<Buffer>, maxBytes: number): AsyncGenerator<Buffer> {
  let bytes = 0;
  for await (const piece of source) {
    bytes += piece.length;
    if (bytes > maxBytes) throw new HttpStatusError(400, 'The upload exceeds the declared file size.');
    yield piece;
  }
}
