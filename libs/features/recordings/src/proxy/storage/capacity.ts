/** Decides how much a root proxy's recordings may take: what the operator has set, or what the disk has room for. */
import { statfs } from 'node:fs/promises';
import { getHeapStatistics } from 'node:v8';
import { findDeletionLevel, formatMebibytes, isDiskLow } from '@xylem/audit';
import type { DiskSpace } from '@xylem/audit';

export interface Amount {
  readonly bytes: number;
  readonly recordings: number;
}

export interface Limits extends Amount {
  /** What raises `bytes`, as a verb phrase. */
  readonly remedy: string;
}

export interface RecordingDisk extends DiskSpace {
  /** Undefined if the file system has no fixed number of inodes. */
  readonly inodes?: { readonly free: number; readonly total: number } | undefined;
}

export interface CapacityOptions {
  readonly directory: string;
  readonly maxBytes?: number | undefined;
  readonly hasBucket: boolean;
  readonly measureDisk?: ((directory: string) => Promise<RecordingDisk | undefined>) | undefined;
}

/** The limit where the size of the disk is unknown. On a disk that others have filled, half of the rest, up to this. */
const FALLBACK_BYTES = 1024 * 1024 * 1024;
/** With less, a full disk would be reported as a used-up quota. */
const MIN_BYTES = 1024 * 1024;
/** Every recording is listed in memory, and a listing of all of them must stay quick. */
const HEAP_BYTES_PER_RECORDING = 16 * 1024;
export const MIN_RECORDINGS = 50_000;
/** The recording, its index and its upload marker. */
const FILES_PER_RECORDING = 3;
const MIN_RECORDINGS_BY_INODES = 1_000;
const WARNING_FRACTION = 0.8;
const BY_MEMORY = Math.max(MIN_RECORDINGS, Math.floor(getHeapStatistics().heap_size_limit / HEAP_BYTES_PER_RECORDING));

export class RecordingCapacity {
  readonly #options: CapacityOptions;
  #bytes: number;
  #recordings = BY_MEMORY;
  /**
   * Set while the recordings are larger than the disk allows. It starts at their size and falls by what is written, so
   * that they shrink as they are replaced, and another program that fills the disk cannot wipe them.
   */
  #heldBytes: number | undefined;
  #warning: string | undefined;

  constructor(options: CapacityOptions) {
    this.#options = options;
    this.#bytes = options.maxBytes ?? FALLBACK_BYTES;
  }

  get limits(): Limits {
    const remedy =
      this.#options.maxBytes === undefined ? 'enlarge the disk that holds recordings.dir' : 'raise recordings.maxBytes';
    return { bytes: Math.max(this.#bytes, this.#heldBytes ?? 0), recordings: this.#recordings, remedy };
  }

  /** One line with its remedy, if recordings are going to be lost for a reason that the operator has not chosen. */
  get warning(): string | undefined {
    return this.#warning;
  }

  noteWritten(bytes: number): void {
    if (this.#heldBytes !== undefined) this.#heldBytes -= bytes;
  }

  /**
   * Updates the limits. Never rejects.
   *
   * @param getStored Returns what is stored, and whether that includes all files of earlier processes.
   */
  async measure(getStored: () => Amount & { readonly isWhole: boolean }): Promise<void> {
    const { directory, maxBytes, hasBucket, measureDisk = measureDirectory } = this.#options;
    const disk = maxBytes === undefined ? await measureDisk(directory) : undefined;
    const { bytes, recordings, isWhole } = getStored();
    const level = disk === undefined ? 0 : findDeletionLevel(disk, bytes, hasBucket);
    if (disk !== undefined) {
      const available = bytes + disk.freeBytes;
      this.#bytes = Math.floor(Math.max(available - level, Math.min(available / 2, FALLBACK_BYTES), MIN_BYTES));
    }
    if (maxBytes === undefined)
      this.#heldBytes = bytes > this.#bytes && isWhole ? (this.#heldBytes ?? bytes) : undefined;
    // A tenth of the inodes stays free.
    const { free = Infinity, total = 0 } = disk?.inodes ?? {};
    const byInodes = recordings + Math.floor((free - total / 10) / FILES_PER_RECORDING);
    this.#recordings = Math.max(recordings, Math.min(BY_MEMORY, Math.max(byInodes, MIN_RECORDINGS_BY_INODES)));

    if (hasBucket || recordings === 0) this.#warning = undefined;
    else if (disk !== undefined && isDiskLow(disk, bytes))
      this.#warning = `the disk that holds ${directory} has only ${formatMebibytes(disk.freeBytes)} free, and below ${formatMebibytes(level)} the oldest recordings are deleted; enlarge that disk, configure a bucket, or set recordings.maxBytes`;
    else if (recordings >= WARNING_FRACTION * this.#recordings)
      this.#warning = `${directory} holds ${recordings} recordings, and beyond ${this.#recordings} the oldest are deleted; configure a bucket, or move finished recordings out of that directory`;
    else this.#warning = undefined;
  }
}

async function measureDirectory(directory: string): Promise<RecordingDisk | undefined> {
  const found = await statfs(directory).catch(() => undefined);
  if (found === undefined || found.blocks === 0) return undefined;
  const { bavail, blocks, bsize, files, ffree } = found;
  const inodes = files === 0 ? undefined : { free: ffree, total: files };
  return { freeBytes: bavail * bsize, totalBytes: blocks * bsize, inodes };
}
