import { constants } from 'node:fs';
import { mkdir, open } from 'node:fs/promises';
import type { FileHandle } from 'node:fs/promises';
import { dirname } from 'node:path';
import { promisify } from 'node:util';
import { constants as zlibConstants, crc32, zstdCompress, zstdDecompress } from 'node:zlib';
import { mapConcurrently } from '@xylem/net/s3';
import * as z from 'zod';
import { buildGramFilter, extractVisibleText, NO_PARTIAL_LINE } from '../../index.ts';
import type { TextQuery, PartialLine } from '../../index.ts';

/** The length of a recording's file up to its last complete event, and whether the file can still grow. */
export interface RecordingExtent {
  readonly bytes: number;
  readonly isClosed: boolean;
}

const headerSchema = z.object({
  /** The offset in the recording at which this block ends. The block starts at the previous block's `end`. */
  end: z.int(),
  partial: z.object({ seconds: z.number(), text: z.string() }),
  filterBytes: z.int().positive(),
  filterCrc: z.int(),
  textBytes: z.int().positive(),
});

interface IndexBlock extends Readonly<z.output<typeof headerSchema>> {
  /** The position of the filter in the index file. The compressed text follows it. */
  readonly offset: number;
}

/** The amount of a recording that one block covers. */
export const BLOCK_BYTES = 1024 * 1024;
const MAX_TEXT_BYTES = 64 * BLOCK_BYTES;
const LENGTH_BYTES = 4;
const READ_AHEAD = 4;
const COMPRESSION = { params: { [zlibConstants.ZSTD_c_compressionLevel]: 1, [zlibConstants.ZSTD_c_checksumFlag]: 1 } };

export function decompressBlock(compressed: Buffer): Promise<Buffer> {
  const chunkSize = Math.min(BLOCK_BYTES, 16_384 + 8 * compressed.length);
  return promisify(zstdDecompress)(compressed, { chunkSize, maxOutputLength: MAX_TEXT_BYTES });
}

/**
 * The search index of one recording. Parsing events and removing escape sequences is far slower than matching, so the
 * index stores the result. The file is a sequence of blocks, each with a 32-bit length, a JSON header, a Bloom filter
 * and the visible text compressed with Zstandard. The index is only a cache: whatever is missing or damaged is derived
 * from the recording again.
 */
export class SearchIndex {
  readonly #recordingPath: string;
  readonly #path: string;
  #blocks: Promise<IndexBlock[]> | undefined;
  #extending: Promise<unknown> = Promise.resolve();

  constructor(recordingPath: string, path: string) {
    this.#recordingPath = recordingPath;
    this.#path = path;
  }

  /** Indexes the output added since the last update. A running recording's incomplete last block is not indexed yet. */
  async update(extent: RecordingExtent, mustStop: () => boolean): Promise<void> {
    while (!mustStop() && (await this.#extendInTurn(extent)));
  }

  /** Yields the visible text of the blocks that may match, in order. */
  async *candidates(query: TextQuery, extent: RecordingExtent, signal: AbortSignal): AsyncGenerator<Buffer> {
    // If the index cannot be written, for example on a full disk, the rest is read from the recording.
    await this.update(extent, () => signal.aborted).catch(() => undefined);
    yield* this.read(query, extent, signal);
  }

  /** Like `candidates`, but leaves the index file as it is. */
  async *read(query: TextQuery, extent: RecordingExtent, signal: AbortSignal): AsyncGenerator<Buffer> {
    const blocks = [...(await this.#load())];
    const file = blocks.length === 0 ? undefined : await open(this.#path).catch(() => undefined);
    try {
      const read = async ([index, block]: [number, IndexBlock]): Promise<Buffer | undefined> => {
        const stored = file && (await readCandidate(file, block, query).catch(() => undefined));
        if (stored !== undefined) return stored.text;
        return (await this.#extract(blocks[index - 1], { bytes: block.end, isClosed: block.partial.text === '' })).text;
      };
      for await (const text of mapConcurrently(blocks.entries(), READ_AHEAD, read)) {
        if (signal.aborted) return;
        if (text !== undefined) yield text;
      }
    } finally {
      await file?.close();
    }
    let previous: Pick<IndexBlock, 'end' | 'partial'> | undefined = blocks.at(-1);
    while (!signal.aborted && ((previous?.end ?? 0) < extent.bytes || previous?.partial.text)) {
      const next = await this.#extract(previous, { bytes: extent.bytes, isClosed: true });
      yield next.text;
      previous = next;
    }
  }

  /** Yields the filter and the compressed text of each block, starting with block number `first`. */
  async *stored(first: number): AsyncGenerator<{ readonly filter: Buffer; readonly compressed: Buffer }> {
    for (const { offset, filterBytes, textBytes, filterCrc } of (await this.#load()).slice(first)) {
      const content = await readFileRange(this.#path, offset, filterBytes + textBytes);
      const filter = content.subarray(0, filterBytes);
      if (crc32(filter) !== filterCrc) throw new Error(`the index ${this.#path} is damaged`);
      yield { filter, compressed: content.subarray(filterBytes) };
    }
  }

  #extendInTurn(extent: RecordingExtent): Promise<boolean> {
    const extended = this.#extending.then(() => this.#extend(extent));
    this.#extending = extended.catch(() => undefined);
    return extended;
  }

  /** Appends one block. Returns false if there was nothing to index. */
  async #extend(extent: RecordingExtent): Promise<boolean> {
    const blocks = await this.#load();
    const last = blocks.at(-1);
    const remaining = extent.bytes - (last?.end ?? 0);
    if (extent.isClosed ? remaining <= 0 && !last?.partial.text : remaining <= BLOCK_BYTES) return false;
    const { text, end, partial } = await this.#extract(last, extent);
    const [filter, compressed] = [buildGramFilter(text), await promisify(zstdCompress)(text, COMPRESSION)];
    const header = { end, partial, filterBytes: filter.length, filterCrc: crc32(filter), textBytes: compressed.length };
    const prefix = withLength(Buffer.from(JSON.stringify(header)));
    const record = Buffer.concat([prefix, filter, compressed]);
    const position = endOf(last);
    if (position === 0) await mkdir(dirname(this.#path), { recursive: true, mode: 0o700 });
    const file = await open(this.#path, constants.O_WRONLY | constants.O_CREAT, 0o600);
    try {
      await file.truncate(position);
      const { bytesWritten } = await file.write(record, 0, record.length, position);
      if (bytesWritten < record.length)
        throw new Error(`cannot write ${this.#path}: the write was incomplete; check the disk's free space`);
    } finally {
      await file.close();
    }
    blocks.push({ ...header, offset: position + prefix.length });
    return true;
  }

  /** Extracts the text of the block that follows `previous`. */
  async #extract(
    previous: Pick<IndexBlock, 'end' | 'partial'> | undefined,
    { bytes, isClosed }: RecordingExtent,
  ): Promise<{ readonly text: Buffer; readonly end: number; readonly partial: PartialLine }> {
    const start = previous?.end ?? 0;
    const remaining = Math.max(0, bytes - start);
    // A block must end with a whole event, so enlarge the block if a single event exceeds BLOCK_BYTES.
    for (let wanted = BLOCK_BYTES; ; wanted *= 2) {
      const events = await readFileRange(this.#recordingPath, start, Math.min(wanted, remaining));
      const length = wanted >= remaining ? remaining : events.lastIndexOf('\n') + 1;
      if (length === 0 && remaining > 0) continue;
      const partial = previous?.partial ?? NO_PARTIAL_LINE;
      const extracted = await extractVisibleText(events.subarray(0, length), partial, isClosed && length === remaining);
      return { ...extracted, end: start + length };
    }
  }

  #load(): Promise<IndexBlock[]> {
    this.#blocks ??= readBlocks(this.#path);
    return this.#blocks;
  }
}

/** Prefixes a buffer with its length as a 32-bit big-endian integer. */
export function withLength(content: Buffer): Buffer {
  const length = Buffer.alloc(LENGTH_BYTES);
  length.writeUInt32BE(content.length);
  return Buffer.concat([length, content]);
}

export async function readFileRange(path: string, start: number, length: number): Promise<Buffer> {
  await using file = await open(path);
  return await readAt(file, start, length);
}

/** Reads a block's text, unless its filter rules out a match. Rejects if the block is damaged. */
async function readCandidate(file: FileHandle, block: IndexBlock, query: TextQuery): Promise<{ text?: Buffer }> {
  const filter = await readAt(file, block.offset, block.filterBytes);
  if (crc32(filter) === block.filterCrc && !query.mayMatch(filter)) return {};
  const text = await decompressBlock(await readAt(file, block.offset + block.filterBytes, block.textBytes));
  if (!text.includes(0)) throw new Error('the block is truncated');
  return { text };
}

/** Reads the headers of an index, up to the first block that is incomplete. */
async function readBlocks(path: string): Promise<IndexBlock[]> {
  const blocks: IndexBlock[] = [];
  const file = await open(path).catch(() => undefined);
  if (file === undefined) return blocks;
  try {
    const { size } = await file.stat();
    for (let position = 0; position < size; position = endOf(blocks.at(-1))) {
      const length = Math.min(BLOCK_BYTES, (await readAt(file, position, LENGTH_BYTES)).readUInt32BE());
      const header = headerSchema.parse(JSON.parse(String(await readAt(file, position + LENGTH_BYTES, length))));
      const block = { ...header, offset: position + LENGTH_BYTES + length };
      if (endOf(block) > size) break;
      blocks.push(block);
    }
  } catch {
    // A crash interrupted the last write. Keep the blocks read so far.
  }
  await file.close();
  return blocks;
}

function endOf(block: IndexBlock | undefined): number {
  return block === undefined ? 0 : block.offset + block.filterBytes + block.textBytes;
}

async function readAt(file: FileHandle, position: number, length: number): Promise<Buffer> {
  const { buffer, bytesRead } = await file.read(Buffer.allocUnsafe(length), 0, length, position);
  return buffer.subarray(0, bytesRead);
}
