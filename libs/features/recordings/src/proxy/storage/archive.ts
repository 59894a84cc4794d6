import { promisify } from 'node:util';
import { gunzip } from 'node:zlib';
import { BucketError, coveringSegments, mapConcurrently } from '@xylem/net/s3';
import type { Bucket, BucketObject } from '@xylem/net/s3';
import { RECORDING_ID, extractVisibleText, NO_PARTIAL_LINE } from '../../index.ts';
import {
  CATALOG_PREFIX,
  dataKey,
  dataPrefix,
  FILTERS_PER_OBJECT,
  indexKey,
  manifestKey,
  manifestSchema,
  parseDataKey,
  partsPrefix,
  revisionKey,
  revisionPrefix,
} from './bucket-layout.ts';
import type { RecordingManifest } from './bucket-layout.ts';
import { BLOCK_BYTES, decompressBlock } from './search-index.ts';
import type { SearchableRecordings } from './search.ts';
import type { TextQuery } from '../../index.ts';

/** The newest recordings in an archive. */
export interface ArchiveCatalog {
  readonly recordings: readonly RecordingManifest[];
  /** The reasons why the list is incomplete. Empty if no recording is missing. */
  readonly problems: readonly string[];
}

/** The recordings that every root proxy can read. */
export type Archive = SearchableRecordings & Pick<RecordingArchive, 'catalog' | 'find' | 'findFiles' | 'open'>;

const MAX_LISTED = 20_000;
const MAX_PARTS = 1_000;
const MAX_SEGMENTS = 200_000;
const CATALOG_CONCURRENCY = 32;
const CATALOG_TIMEOUT_MS = 8_000;
const READ_AHEAD = 4;
/** Size of the Bloom filter cache, which is enough for about 2 GB of recordings. */
const FILTER_CACHE_BYTES = 64 * 1024 * 1024;

/** Reads the recordings that all root proxies have uploaded to a bucket. */
export class RecordingArchive implements SearchableRecordings {
  readonly searchConcurrency = 12;
  readonly #bucket: Bucket;
  /** The manifests of the last listing by key. The value is undefined if the object is not a valid manifest. */
  readonly #manifests = new Map<string, { readonly etag: string; readonly manifest: RecordingManifest | undefined }>();
  /** The listing in progress, which concurrent callers share. */
  #listing: Promise<ArchiveCatalog> | undefined;
  readonly #filters = new Map<string, Buffer>();
  #filterBytes = 0;

  constructor(bucket: Bucket) {
    this.#bucket = bucket;
  }

  /** Lists the recordings, newest first. If the bucket cannot be read, returns the cached entries and the error. */
  catalog(): Promise<ArchiveCatalog> {
    this.#listing ??= this.#readCatalog().finally(() => (this.#listing = undefined));
    return this.#listing;
  }

  /** Returns the manifest of a recording, even one that is too old to be listed. */
  async find(id: string, signal: AbortSignal): Promise<RecordingManifest | undefined> {
    return RECORDING_ID.test(id) ? this.#readManifest(manifestKey(id), signal) : undefined;
  }

  /** Returns the files of one recording, even one that is too old to be listed. */
  async findFiles(id: string, signal: AbortSignal): Promise<ArchiveCatalog> {
    try {
      const links = RECORDING_ID.test(id) ? await this.#bucket.list(partsPrefix(id), MAX_PARTS, signal) : [];
      const ids = [id, ...links.map(({ key }) => key.slice(partsPrefix(id).length))];
      const recordings: RecordingManifest[] = [];
      for await (const manifest of mapConcurrently(ids, CATALOG_CONCURRENCY, (each) => this.find(each, signal)))
        if (manifest !== undefined) recordings.push(manifest);
      return { recordings, problems: [] };
    } catch (error) {
      if (!(error instanceof BucketError)) throw error;
      return { recordings: [], problems: [error.message] };
    }
  }

  /** Returns the content of an asciicast file from `offset` on. Rejects with a BucketError if part of it is missing. */
  async open({ id, bytes }: RecordingManifest, signal: AbortSignal, offset = 0): Promise<AsyncIterable<Buffer>> {
    const objects = await this.#bucket.list(dataPrefix(id), MAX_SEGMENTS, signal);
    const all = coveringSegments(objects.flatMap(({ key }) => parseDataKey(key) ?? []));
    const parts = all
      .map((range, index) => ({ range, from: Math.max(offset, all[index - 1]?.end ?? 0) }))
      .filter(({ range, from }) => from < bytes && from < range.end);
    if (parts.some(({ range, from }) => range.start > from) || (all.at(-1)?.end ?? 0) < bytes)
      throw new BucketError(`part of recording ${id} is missing from the bucket; check the bucket's lifecycle rules`);
    return mapConcurrently(parts, 2 * READ_AHEAD, async ({ range, from }) => {
      const compressed = await this.#require(dataKey(id, range), signal);
      const content = await promisify(gunzip)(compressed, { maxOutputLength: BLOCK_BYTES });
      return content.subarray(from - range.start, bytes - range.start);
    });
  }

  async *candidates(id: string, query: TextQuery, signal: AbortSignal): AsyncGenerator<Buffer> {
    const manifest = this.#manifests.get(manifestKey(id))?.manifest;
    if (manifest === undefined) return;
    if (manifest.indexBlocks === undefined) {
      yield* extractBlocks(await this.open(manifest, signal));
      return;
    }
    for (let first = 0; first < manifest.indexBlocks; first += FILTERS_PER_OBJECT) {
      const filters = splitFilters(
        await this.#readFilters(indexKey(id, 'filters', first / FILTERS_PER_OBJECT), signal),
      );
      const numbers = filters.flatMap((filter, index) => (query.mayMatch(filter) ? [first + index] : []));
      yield* mapConcurrently(numbers, READ_AHEAD, async (number) =>
        decompressBlock(await this.#require(indexKey(id, 'text', number), signal)),
      );
    }
  }

  async #readCatalog(): Promise<ArchiveCatalog> {
    const signal = AbortSignal.timeout(CATALOG_TIMEOUT_MS);
    const problems: string[] = [];
    try {
      const objects = await this.#bucket.list(CATALOG_PREFIX, MAX_LISTED, signal);
      if (objects.length === MAX_LISTED)
        problems.push(`only the newest ${MAX_LISTED} recordings in the bucket are listed`);
      await this.#refresh(objects, signal);
    } catch (error) {
      if (!(error instanceof BucketError)) throw error;
      problems.push(error.message);
    }
    const manifests = [...this.#manifests.values()].map(({ manifest }) => manifest);
    const recordings = manifests.filter((manifest) => manifest !== undefined);
    if (recordings.length < manifests.length)
      problems.push(
        `${manifests.length - recordings.length} objects in ${CATALOG_PREFIX} are not valid recording metadata`,
      );
    return { recordings: recordings.toSorted((a, b) => b.startedAtMs - a.startedAtMs), problems };
  }

  /** Reads the manifests that are new or changed. After a timeout, the next listing reads the remaining manifests. */
  async #refresh(objects: readonly BucketObject[], signal: AbortSignal): Promise<void> {
    const listed = new Set(objects.map(({ key }) => key));
    for (const key of this.#manifests.keys()) if (!listed.has(key)) this.#manifests.delete(key);
    const isChanged = ({ key, etag }: BucketObject): boolean => etag === '' || this.#manifests.get(key)?.etag !== etag;
    const known = ({ key }: BucketObject): RecordingManifest | undefined => this.#manifests.get(key)?.manifest;
    const incomplete = objects.filter((object) => !isChanged(object) && known(object)?.indexBlocks === undefined);
    const read = async (object: BucketObject) => ({
      ...object,
      manifest: await (isChanged(object)
        ? this.#readManifest(object.key, signal)
        : this.#revise(known(object), signal)),
    });
    const outdated = [...objects.filter(isChanged), ...incomplete];
    for await (const { key, ...entry } of mapConcurrently(outdated, CATALOG_CONCURRENCY, read))
      this.#manifests.set(key, entry);
  }

  async #readManifest(key: string, signal: AbortSignal): Promise<RecordingManifest | undefined> {
    const manifest = parseManifest(await this.#bucket.get(key, signal));
    return manifest && manifestKey(manifest.id) === key ? this.#revise(manifest, signal) : undefined;
  }

  /**
   * Returns the latest revision of a manifest. If the bucket forbids overwriting, revisions are stored under separate
   * keys.
   */
  async #revise(manifest: RecordingManifest | undefined, signal: AbortSignal): Promise<RecordingManifest | undefined> {
    if (manifest === undefined || manifest.indexBlocks !== undefined) return manifest;
    const [latest] = await this.#bucket.list(revisionPrefix(manifest.id), 1, signal);
    if (latest === undefined || latest.key >= revisionKey(manifest)) return manifest;
    const revised = parseManifest(await this.#bucket.get(latest.key, signal));
    if (revised === undefined || revisionKey(revised) !== latest.key) return manifest;
    // Take only the progress fields from the revision, so that a revision cannot change the recording's owner.
    const { bytes, durationMs, isRunning, lacksEnd, indexBlocks } = revised;
    return { ...manifest, bytes, durationMs, isRunning, lacksEnd, indexBlocks };
  }

  async #readFilters(key: string, signal: AbortSignal): Promise<Buffer> {
    const filters = this.#filters.get(key) ?? (await this.#require(key, signal));
    if (!this.#filters.has(key)) this.#filterBytes += filters.length;
    this.#filters.set(key, filters);
    if (this.#filterBytes <= FILTER_CACHE_BYTES) return filters;
    // Evict the filters of the oldest recordings, not the least recently used, because searches start with the newest.
    for (const oldest of [...this.#filters.keys()].toSorted()) {
      if (this.#filterBytes <= 0.9 * FILTER_CACHE_BYTES) break;
      this.#filterBytes -= this.#filters.get(oldest)?.length ?? 0;
      this.#filters.delete(oldest);
    }
    return filters;
  }

  async #require(key: string, signal: AbortSignal): Promise<Buffer> {
    const content = await this.#bucket.get(key, signal);
    if (content === undefined) throw new BucketError(`${key} is missing from the bucket`);
    return content;
  }
}

function parseManifest(content: Buffer | undefined): RecordingManifest | undefined {
  try {
    return manifestSchema.parse(JSON.parse(String(content)));
  } catch {
    return undefined;
  }
}

function splitFilters(content: Buffer): readonly Buffer[] {
  const filters: Buffer[] = [];
  for (let start = 0; start < content.length;) {
    const end = start + 4 + content.readUInt32BE(start);
    filters.push(content.subarray(start + 4, end));
    start = end;
  }
  return filters;
}

/** Yields the visible text of a recording whose root proxy never finished uploading an index. */
async function* extractBlocks(content: AsyncIterable<Buffer>): AsyncGenerator<Buffer> {
  let rest = Buffer.alloc(0);
  let partial = NO_PARTIAL_LINE;
  for await (const chunk of content) {
    const events = Buffer.concat([rest, chunk]);
    const length = events.lastIndexOf('\n') + 1;
    const block = await extractVisibleText(events.subarray(0, length), partial, false);
    [rest, partial] = [events.subarray(length), block.partial];
    yield block.text;
  }
  yield (await extractVisibleText(rest, partial, true)).text;
}
