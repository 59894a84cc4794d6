import { createReadStream } from 'node:fs';
import { readdir } from 'node:fs/promises';
import { errorCode, errorMessage } from '@xylem/base';
import { withDeadline } from '@xylem/net';
import { mapConcurrently } from '@xylem/net/s3';
import { listReplicas } from '@xylem/proxy/replicas';
import type { ReplicaFiles } from '@xylem/proxy/replicas';
import { RECORDING_ID } from '../../index.ts';
import type { TextQuery } from '../../index.ts';
import type { Archive, ArchiveCatalog } from './archive.ts';
import type { RecordingManifest } from './bucket-layout.ts';
import { describeLostFile, listRecordingIds, recordingPath, sidePath, summariesPath } from './disk-layout.ts';
import { SearchIndex } from './search-index.ts';
import { loadSummaries, summarizeFile } from './summaries.ts';
import type { FileSummary } from './summaries.ts';

export interface ReplicaArchiveDeps {
  /** The value of `replicas.dir`. */
  readonly directory: string;
  /** The root proxies that serve their own recordings. */
  readonly listRunning: () => readonly string[];
  readonly bucket: Archive | undefined;
}

interface ReplicaFile {
  readonly directory: string;
  readonly manifest: RecordingManifest;
}

const CONCURRENCY = 32;
const CATALOG_TIMEOUT_MS = 8_000;

/**
 * Adds the recordings of the replicas that are not running to those in the bucket. It never writes, because other root
 * proxies read the same files, and their owner may return at any time.
 */
export class ReplicaArchive implements Archive {
  readonly searchConcurrency = 4;
  readonly #deps: ReplicaArchiveDeps;
  /** The files of the last listing, by ID. */
  #listed: ReadonlyMap<string, ReplicaFile> = new Map();
  /** The summaries of each replica's files, by its name. */
  readonly #summaries = new Map<string, ReadonlyMap<string, FileSummary>>();

  constructor(deps: ReplicaArchiveDeps) {
    this.#deps = deps;
  }

  async catalog(): Promise<ArchiveCatalog> {
    const [own, uploaded] = await Promise.all([this.#listStopped(), this.#deps.bucket?.catalog()]);
    return merge(own, uploaded);
  }

  async findFiles(id: string, signal: AbortSignal): Promise<ArchiveCatalog> {
    const [own, uploaded] = await Promise.all([this.#listStopped(), this.#deps.bucket?.findFiles(id, signal)]);
    const recordings = own.recordings.filter((each) => each.id === id || each.partOf === id);
    return merge({ ...own, recordings }, uploaded);
  }

  async find(id: string, signal: AbortSignal): Promise<RecordingManifest | undefined> {
    return (await this.#locate(id))?.manifest ?? this.#deps.bucket?.find(id, signal);
  }

  async open(manifest: RecordingManifest, signal: AbortSignal, offset = 0): Promise<AsyncIterable<Buffer>> {
    const { id, bytes } = manifest;
    const file = await this.#locate(id);
    if (file !== undefined)
      return createReadStream(recordingPath(file.directory, id), { start: offset, end: bytes - 1, signal });
    if (this.#deps.bucket === undefined) throw new Error(`recording ${id} was deleted while it was being read`);
    return this.#deps.bucket.open(manifest, signal, offset);
  }

  async *candidates(id: string, query: TextQuery, signal: AbortSignal): AsyncGenerator<Buffer> {
    const file = this.#listed.get(id) ?? (await this.#locate(id));
    if (file === undefined) {
      yield* this.#deps.bucket?.candidates(id, query, signal) ?? [];
      return;
    }
    const index = new SearchIndex(recordingPath(file.directory, id), sidePath(file.directory, id, 'index'));
    yield* index.read(query, { bytes: file.manifest.bytes, isClosed: true }, signal);
  }

  /** Also looks at the running replicas, because one may have returned since its file was listed. */
  async #locate(id: string): Promise<ReplicaFile | undefined> {
    if (!RECORDING_ID.test(id)) return undefined;
    for (const { name, recordingsDir } of (await listReplicas(this.#deps.directory)).replicas) {
      const summary = await summarizeFile(id, recordingPath(recordingsDir, id));
      if (typeof summary === 'object') return { directory: recordingsDir, manifest: toManifest(name, summary) };
    }
    return undefined;
  }

  async #listStopped(): Promise<ArchiveCatalog> {
    // The caller asks the running root proxies at this same moment, so that none is left out.
    const running = this.#deps.listRunning();
    const listing = await listReplicas(this.#deps.directory);
    const stopped = listing.replicas.filter(({ name }) => !running.includes(name));
    const problems = [...listing.problems];
    const lists = stopped.map((replica) =>
      withDeadline(this.#listFiles(replica), CATALOG_TIMEOUT_MS, () => {
        throw new Error('the disk did not respond in time; try again');
      }).catch((error: unknown) => {
        // A root proxy creates the directory for its first recording.
        if (errorCode(error) !== 'ENOENT')
          problems.push(`cannot list ${replica.recordingsDir}: ${errorMessage(error)}`);
        return [];
      }),
    );
    const files = (await Promise.all(lists)).flat();
    this.#listed = new Map(files.map((file) => [file.manifest.id, file]));
    return { recordings: files.map(({ manifest }) => manifest), problems };
  }

  async #listFiles({ name, recordingsDir: directory }: ReplicaFiles): Promise<readonly ReplicaFile[]> {
    const ids = listRecordingIds(await readdir(directory));
    const cached = this.#summaries.get(name) ?? (await loadSummaries(summariesPath(directory)));
    const summarize = async (id: string) =>
      [id, await summarizeFile(id, recordingPath(directory, id), cached.get(id))] as const;
    const summaries = new Map<string, FileSummary>();
    const files: ReplicaFile[] = [];
    for await (const [id, summary] of mapConcurrently(ids, CONCURRENCY, summarize)) {
      if (typeof summary === 'object') summaries.set(id, summary);
      const manifest =
        typeof summary === 'object' ? toManifest(name, summary) : { ...describeLostFile(id), proxy: name };
      files.push({ directory, manifest });
    }
    this.#summaries.set(name, summaries);
    return files;
  }
}

function toManifest(proxy: string, summary: FileSummary): RecordingManifest {
  const { id, shell, startedAtMs, modifiedAtMs, bytes, hasEnd } = summary;
  const { user, userId, partOf, isEncrypted, login, address } = shell;
  const durationMs = Math.max(0, modifiedAtMs - startedAtMs);
  const file = { id, partOf, isEncrypted, proxy, user, userId, login, address, startedAtMs, durationMs, bytes };
  return { ...file, isRunning: false, ...(partOf !== undefined && !hasEnd && { lacksEnd: true }) };
}

/** Prefers a replica's file to its copy in the bucket, which may lack the end. */
function merge(own: ArchiveCatalog, uploaded: ArchiveCatalog = { recordings: [], problems: [] }): ArchiveCatalog {
  const intact = own.recordings.filter(({ bytes }) => bytes > 0);
  const byId = new Map([...own.recordings, ...uploaded.recordings, ...intact].map((each) => [each.id, each]));
  return {
    recordings: [...byId.values()].toSorted((a, b) => b.startedAtMs - a.startedAtMs),
    problems: [...own.problems, ...uploaded.problems],
  };
}
