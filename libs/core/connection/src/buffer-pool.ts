/**
 * Reusable buffers for payload. Allocating a buffer for every read costs more CPU time than encrypting its contents,
 * and the garbage inflates the process until the next collection.
 */
import { availableMemoryBytes } from './memory-budget.ts';

/** Space that every buffer reserves before its contents, so that a lane can add its frame header without a copy. */
export const HEADROOM_BYTES = 4;
/** Buffer sizes, including the headroom, are powers of two. These are the smallest and largest exponents. */
const MIN_SIZE_CLASS = 8;
const MAX_SIZE_CLASS = 19;
/** Every busy connection holds a few of the largest buffers, so a small machine uses smaller ones. */
const SMALL_MACHINE = { memoryBytes: 512 * 1_048_576, maxSizeClass: 17 } as const;
/** Buffers of at least this size are mapped from the operating system. */
const MIN_MAPPED_BYTES = 65_536;
/** Maximum total size of the free buffers. Further buffers are freed when they are released. */
const MAX_FREE_BYTES = 16 * 1_048_576;
const MAX_FREE_PER_CLASS = 256;
/** Buffers that stay unused for this long are freed. */
const TRIM_INTERVAL_MS = 5_000;

interface FreeList {
  /** A stack, so that the buffer that is most likely to be in the CPU cache is reused first. */
  readonly buffers: Buffer<ArrayBuffer>[];
  /** The number of buffers at the bottom of the stack that have not been used since the last trim. */
  unused: number;
}

const freeLists: readonly FreeList[] = Array.from({ length: MAX_SIZE_CLASS + 1 }, () => ({ buffers: [], unused: 0 }));
const stats = { allocations: 0, freeBytes: 0 };
let trimTimer: NodeJS.Timeout | undefined;

/** The number of buffers that the pool has allocated so far, and the total size of its free buffers. */
export const bufferPoolStats: Readonly<typeof stats> = stats;

/** Returns the capacity of the largest buffer to use. With a frame header, it fills a whole number of TLS records. */
export function maxPooledBytes(): number {
  const isSmall = availableMemoryBytes() <= SMALL_MACHINE.memoryBytes;
  return (1 << (isSmall ? SMALL_MACHINE.maxSizeClass : MAX_SIZE_CLASS)) - HEADROOM_BYTES;
}

/**
 * A reference-counted buffer from the pool. It starts with one reference, and its memory is reused after the last
 * `release`. If a holder never releases its reference, the memory is garbage-collected instead, which is always safe.
 */
export class PooledBuffer {
  /** Undefined after the last release, so that a stale holder fails instead of seeing another connection's data. */
  #memory: Buffer<ArrayBuffer> | undefined;
  #length = 0;
  #references = 1;

  /** @param capacity The minimum capacity. */
  constructor(capacity: number) {
    this.#memory = take(capacity);
  }

  get length(): number {
    return this.#length;
  }

  /** Returns the contents. The view is valid only while the caller holds a reference. */
  contents(): Buffer {
    return this.#open().subarray(HEADROOM_BYTES, HEADROOM_BYTES + this.#length);
  }

  /** Returns the contents, preceded by `header` as a 32-bit big-endian integer. */
  withHeader(header: number): Buffer {
    const memory = this.#open();
    memory.writeUInt32BE(header, 0);
    return memory.subarray(0, HEADROOM_BYTES + this.#length);
  }

  /** Appends a copy of `bytes`, growing the buffer if necessary. Do not call this once a view has been handed out. */
  append(bytes: Buffer): void {
    const length = this.#length + bytes.length;
    if (HEADROOM_BYTES + length > this.#open().length) this.#move(length);
    this.#open().set(bytes, HEADROOM_BYTES + this.#length);
    this.#length = length;
  }

  /** Moves the contents to a smaller buffer if they fit in one. Do not call this once a view has been handed out. */
  shrink(): void {
    if (1 << sizeClassOf(this.#length) < this.#open().length) this.#move(this.#length);
  }

  retain(): this {
    this.#open();
    this.#references += 1;
    return this;
  }

  /** Drops a reference. The caller must not use the buffer or any view of it afterwards. */
  release(): void {
    const memory = this.#open();
    this.#references -= 1;
    if (this.#references > 0) return;
    this.#memory = undefined;
    put(memory);
  }

  #open(): Buffer<ArrayBuffer> {
    if (this.#memory === undefined) throw new Error('assertion failed: a pooled buffer was used after its release');
    return this.#memory;
  }

  #move(capacity: number): void {
    const old = this.#open();
    this.#memory = take(capacity);
    old.copy(this.#memory, HEADROOM_BYTES, HEADROOM_BYTES, HEADROOM_BYTES + this.#length);
    put(old);
  }
}

/**
 * Copies pooled `pieces` to ordinary memory and releases `pooled`. For writers that cannot tell when the bytes are no
 * longer in use.
 */
export function copyOutOfPool(pieces: readonly Buffer[], pooled: PooledBuffer | undefined): readonly Buffer[] {
  if (pooled === undefined) return pieces;
  const copy = Buffer.from(pooled.contents());
  pooled.release();
  return [copy];
}

function sizeClassOf(capacity: number): number {
  return Math.max(MIN_SIZE_CLASS, 32 - Math.clz32(capacity + HEADROOM_BYTES - 1));
}

function take(capacity: number): Buffer<ArrayBuffer> {
  const sizeClass = sizeClassOf(capacity);
  const list = freeLists[sizeClass];
  const memory = list?.buffers.pop();
  if (list === undefined || memory === undefined) {
    stats.allocations += 1;
    return allocate(2 ** sizeClass);
  }
  list.unused = Math.min(list.unused, list.buffers.length);
  stats.freeBytes -= memory.length;
  return memory;
}

function put(memory: Buffer<ArrayBuffer>): void {
  const buffers = freeLists[31 - Math.clz32(memory.length)]?.buffers;
  if (buffers === undefined || buffers.length >= MAX_FREE_PER_CLASS || stats.freeBytes + memory.length > MAX_FREE_BYTES)
    return free(memory);
  buffers.push(memory);
  stats.freeBytes += memory.length;
  trimTimer ??= setTimeout(trim, TRIM_INTERVAL_MS).unref();
}

/**
 * V8 maps a resizable ArrayBuffer directly from the operating system, so freeing it shrinks the process. An ordinary
 * one comes from malloc, which can return memory only from the end of its heap.
 */
function allocate(size: number): Buffer<ArrayBuffer> {
  if (size < MIN_MAPPED_BYTES) return Buffer.allocUnsafeSlow(size);
  return Buffer.from(new ArrayBuffer(size, { maxByteLength: size }), 0, size);
}

/** Frees the memory now. An idle process might not collect garbage for minutes. */
function free({ buffer }: Buffer<ArrayBuffer>): void {
  if (buffer.resizable) buffer.resize(0);
  else buffer.transfer(0);
}

function trim(): void {
  for (const list of freeLists) {
    for (const memory of list.buffers.splice(0, list.unused)) {
      stats.freeBytes -= memory.length;
      free(memory);
    }
    list.unused = list.buffers.length;
  }
  trimTimer = stats.freeBytes === 0 ? undefined : setTimeout(trim, TRIM_INTERVAL_MS).unref();
}
