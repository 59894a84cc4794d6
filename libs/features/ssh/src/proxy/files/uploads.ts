/**
 * Uploads files as scp does, but never exposes a part of one. The data is collected in a partial file. A new file is then
 * renamed into place. An existing file is overwritten through its own inode, which alone keeps its owner, hard links,
 * ACLs and extended attributes, since SFTP can neither read nor restore most of these.
 */
import { hash } from 'node:crypto';
import { posix } from 'node:path';
import type { Stats } from 'ssh2';
import { HttpStatusError } from '@xylem/proxy/http/http-error';
import { Budget } from './budget.ts';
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

/** A file whose data has all arrived. */
interface WholeFile {
  readonly content: Buffer;
  /** Set if an earlier attempt may have left a partial file, or may have succeeded. */
  readonly isRepeated: boolean;
  /** Aborts an upload that has not been put in place yet. */
  readonly signal: AbortSignal;
}

/** The files that uploads keep open in one session. A process on macOS may have 256. */
const MAX_HANDLES = 200;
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
  /** The whole files that are being stored, by the text that names their partial files. */
  readonly #storing = new Map<string, Promise<void>>();
  readonly #handles = new Budget(MAX_HANDLES);
  /** The disk space that the whole files in progress may still take. */
  #claimedBytes = 0;
  #home: Promise<string | undefined> | undefined;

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

  /** Like `write` for a whole file, in as few round trips as possible. Hundreds of calls may run at once. */
  store(upload: Upload, file: WholeFile): Promise<void> {
    const key = identify(upload);
    const attempt = async (): Promise<void> => {
      const claim = measureClaim(upload);
      this.#claimedBytes += claim;
      await this.#store(upload, file).finally(() => (this.#claimedBytes -= claim));
    };
    // An attempt that the browser has given up may still be running, and has the same partial file.
    const storing = (this.#storing.get(key)?.then(attempt, attempt) ?? attempt()).finally(() => {
      if (this.#storing.get(key) === storing) this.#storing.delete(key);
    });
    this.#storing.set(key, storing);
    return storing;
  }

  async discard(upload: Upload): Promise<void> {
    await this.#storing.get(identify(upload))?.catch(() => undefined);
    if (!this.#finishing.has(upload.id)) await this.#removePart(upload);
  }

  /** Removes the partial files of the uploads that were abandoned. Never rejects. */
  async discardUnfinished(): Promise<void> {
    await Promise.all([...this.#unfinished].map((path) => this.#remove(path)));
  }

  async #store(upload: Upload, { content, isRepeated, signal }: WholeFile): Promise<void> {
    if (isRepeated) {
      const [isStored] = await Promise.all([
        upload.isNew && this.#hasContent(upload, content),
        this.#removePart(upload),
      ]);
      if (isStored) return;
    }
    // `#finish` refuses a new file whose name is taken.
    const exists = !upload.isNew && (await this.#checkDestination(upload)).exists;
    const written = await this.#handles.spend(1, async () => {
      signal.throwIfAborted();
      const { part, handle } = await this.#createPart(upload, exists);
      try {
        // NFS and quotas report failed writes only on close.
        await this.#files.writeAndClose(handle, content);
        signal.throwIfAborted();
        return part;
      } catch (error) {
        await this.#remove(part.path);
        throw error;
      }
    });
    await this.#finish(written, upload, measureClaim(upload), signal);
  }

  /** Tells an upload that has succeeded unnoticed from a file that someone else has created. */
  async #hasContent({ path }: Upload, content: Buffer): Promise<boolean> {
    const entry = await unlessMissing(this.#files.lstat(path));
    if (entry?.isFile() !== true || entry.size !== content.length) return false;
    const pieces = await unlessMissing(
      this.#handles.spend(1, () => Array.fromAsync(this.#files.read(path, 0, content.length))),
    );
    return pieces !== undefined && Buffer.concat(pieces).equals(content);
  }

  /** Refuses an upload that cannot succeed, before its data is sent. */
  async #begin(upload: Upload): Promise<{ part: PartialFile; handle: Buffer }> {
    const [{ exists, target }] = await Promise.all([this.#checkDestination(upload), this.discard(upload)]);
    if (target !== undefined) this.#files.release(await this.#openDestination(upload));
    return this.#createPart(upload, exists);
  }

  async #createPart(upload: Upload, exists: boolean): Promise<{ part: PartialFile; handle: Buffer }> {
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
  async #listParts(upload: Upload): Promise<readonly PartialFile[]> {
    const folder = posix.dirname(upload.path);
    const home = await (this.#home ??= unlessMissing(this.#files.realpath('.')));
    return [folder, folder, home ?? folder, '/tmp'].map((directory, index) => {
      // Each place has its own name, so that whoever sees one cannot plant a file at another.
      const name = hash('sha256', `${index} ${identify(upload)}`).slice(0, 16);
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

  /** `exists` is set even for a link to nothing, which has no `target`. Rejects if the upload must not replace it. */
  async #checkDestination({ path, isNew }: Upload): Promise<{ exists: boolean; target: Stats | undefined }> {
    const entry = await unlessMissing(this.#files.lstat(path));
    const target = entry?.isSymbolicLink() === true ? await unlessMissing(this.#files.stat(path)) : entry;
    if (target?.isFile() === false) {
      const kind = target.isDirectory() ? 'A folder' : 'A special file';
      throw new HttpStatusError(409, `${kind} has this name. Rename one of the two.`);
    }
    if (entry !== undefined && isNew)
      throw new HttpStatusError(409, 'A file of this name was created in the meantime. Upload again to replace it.');
    return { exists: entry !== undefined, target };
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

  /** @param ownClaim This upload's share of `#claimedBytes`. */
  async #finish(part: PartialFile, upload: Upload, ownClaim = 0, signal?: AbortSignal): Promise<void> {
    try {
      const { exists, target } = await this.#checkDestination(upload);
      if (!exists && !part.isReplacement) return await this.#files.rename(part.path, upload.path);
      await this.#checkRoom(part, upload, upload.bytes - (target?.size ?? 0), ownClaim);
    } catch (error) {
      await this.#remove(part.path);
      throw error;
    }
    // A server that cannot copy needs a third handle.
    const cost = this.#files.canCopy ? 2 : 3;
    const isWritten = await this.#handles.spend(cost, () => this.#replace(part, upload, signal));
    await this.#remove(part.path);
    if (!isWritten) throw new HttpStatusError(409, NOT_REPLACEABLE);
  }

  /** Resolves like `overwrite`. */
  async #replace(part: PartialFile, upload: Upload, signal?: AbortSignal): Promise<boolean> {
    const files = this.#files;
    let handle: Buffer;
    try {
      signal?.throwIfAborted();
      handle = await this.#openDestination(upload);
    } catch (error) {
      await this.#remove(part.path);
      throw error;
    }
    try {
      const isWritten = await overwrite(files, handle, {
        destination: upload.path,
        part: part.path,
        bytes: upload.bytes,
      });
      await files.closeHandle(handle);
      return isWritten;
    } catch (error) {
      files.release(handle);
      if (!(error instanceof HttpStatusError) || error.status === 503) throw error;
      const isKept = (await unlessMissing(files.lstat(part.path))) !== undefined;
      const state = isKept
        ? `The file may be partly overwritten. The whole upload is in ${part.path}.`
        : `The file has the new content. Its earlier permissions are those of ${posix.basename(part.path)}.old.`;
      throw new HttpStatusError(409, `${error.message} ${state}`);
    }
  }

  /** A disk that fills up during the overwrite would leave neither the old content nor the new. */
  async #checkRoom(part: PartialFile, upload: Upload, growth: number, ownClaim: number): Promise<void> {
    if (growth <= 0) return;
    // The partial file belongs to the account that writes.
    const { uid } = await this.#files.stat(part.path);
    const claimedByOthers = this.#claimedBytes - ownClaim;
    if (growth + claimedByOthers > (await this.#files.measureFreeBytes(upload.path, uid === 0)))
      throw new HttpStatusError(409, 'The disk has no room for the file beside its temporary copy. Free some space.');
  }

  async #removePart(upload: Upload): Promise<void> {
    const part = await this.#findPart(upload);
    if (part !== undefined) await this.#remove(part.path);
  }

  async #remove(path: string): Promise<void> {
    this.#unfinished.delete(path);
    await this.#files.unlink(path).catch(() => undefined);
  }
}

function identify({ bytes, id, path }: Upload): string {
  return `${bytes} ${id} ${path}`;
}

/** Returns the most disk space that an upload takes. A replacement needs it for its partial file, and to grow. */
function measureClaim({ bytes, isNew }: Upload): number {
  return isNew ? bytes : 2 * bytes;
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
