import { status } from '@grpc/grpc-js';
import type { MethodDefinition } from '@grpc/grpc-js';
import { errorMessage } from '@xylem/base';
import { StatusError } from '@xylem/grpc';
import { BucketError } from '@xylem/net/s3';
import { groupRecordingFiles } from '../../view.ts';
import type { RecordingFile } from '../../view.ts';
import { RecordingPeerService } from '@xylem/wire/recording';
import type { recording as wire } from '@xylem/wire/recording';
import { mergePages } from './filter.ts';
import type { LocalRecordingFiles, RecordingViewer } from './local-files.ts';
import { assertSearchText } from '../storage/search.ts';
import type { FeatureHost } from '@xylem/proxy/feature';

export interface ClusterRecordingsDeps {
  readonly proxy: string;
  readonly local: LocalRecordingFiles;
  readonly peers: FeatureHost['peers'];
  readonly roster: FeatureHost['roster'];
}

const PEER_MS = 5_000;
/** Deadline of a search on a peer. Must exceed the time after which the peer stops searching. */
const PEER_SEARCH_MS = 12_000;
/** Used in place of a root proxy's name to mean that a recording is in the bucket, or among a stopped replica's files. */
const BUCKET = '';

/** Lists, searches and reads the files of recordings on all root proxies and in the bucket. */
export class ClusterRecordings {
  readonly #deps: ClusterRecordingsDeps;

  constructor(deps: ClusterRecordingsDeps) {
    this.#deps = deps;
  }

  /** Searches the listed files too, unless `text` is empty. Rejects with a StatusError if the text is invalid. */
  async list(
    viewer: RecordingViewer,
    filter: wire.RecordingFilter,
    text = '',
  ): Promise<wire.ListRecordingFilesResponse> {
    const { proxy, local, peers } = this.#deps;
    if (text !== '') assertSearchText(text);
    const silent: wire.SilentStorage[] = [];
    const answered: string[] = [];
    const onDisks = [proxy, ...peers.names()].map(async (name) => {
      try {
        const page = await (name === proxy
          ? local.listDisk(viewer, filter)
          : this.#ask(name, RecordingPeerService.listOwnFiles, { viewer, filter }, PEER_MS));
        answered.push(name);
        return { ...page, files: page.files.map((file) => ({ ...file, proxy: name, isArchived: false })) };
      } catch {
        silent.push({ name, detail: describeSilence(name) });
        return { files: [], nextPageToken: '' };
      }
    });
    const inBucket = local.listBucket(viewer, filter);
    const [omission, archived, ...pages] = await Promise.all([
      this.describeOmission(filter.sinceMs),
      inBucket,
      ...onDisks,
    ]);
    if (archived.problem !== '') silent.push({ name: BUCKET, detail: archived.problem });
    const merged = mergePages([archived, ...pages]);
    const files = groupRecordingFiles(merged.files).flatMap((recording) => recording.files);
    const matches = text === '' ? [] : await this.#search(viewer, files, text, silent);
    return { files, matches, answered, silent, nextPageToken: merged.nextPageToken, ...omission };
  }

  /** Names the root proxies that `list` cannot ask, if there are any. */
  async describeOmission(sinceMs = 0): Promise<{ readonly omission?: string }> {
    const { fileGaps } = await this.#deps.roster.listAbsent(sinceMs);
    return fileGaps.length === 0 ? {} : { omission: fileGaps.join('; ') };
  }

  /**
   * Resolves to a chunk of a file, or to an empty buffer at the end of the file. Rejects with a StatusError.
   *
   * @param holder The root proxy whose disk holds the file, or an empty string for the bucket.
   */
  async read(viewer: RecordingViewer, holder: string, id: string, offset: bigint): Promise<Buffer> {
    const { proxy, local } = this.#deps;
    if (holder === proxy) return local.readDisk(viewer, id, Number(offset));
    try {
      if (holder === BUCKET) return await local.readBucket(viewer, id, Number(offset));
      return (await this.#ask(holder, RecordingPeerService.readOwnFile, { viewer, id, offset }, PEER_MS)).data;
    } catch (cause) {
      if (cause instanceof StatusError && cause.code === status.NOT_FOUND) throw cause;
      if (holder === BUCKET && !(cause instanceof BucketError)) throw cause;
      const detail =
        holder === BUCKET ? local.describeBucketFailure(errorMessage(cause), viewer) : describeSilence(holder);
      throw new StatusError(status.UNAVAILABLE, detail, { cause });
    }
  }

  /**
   * Searches the files where they are stored. Appends to `silent` each root proxy or bucket whose search was
   * incomplete.
   */
  async #search(
    viewer: RecordingViewer,
    files: readonly RecordingFile[],
    text: string,
    silent: wire.SilentStorage[],
  ): Promise<wire.FileMatches[]> {
    const { proxy, local } = this.#deps;
    const byHolder = Map.groupBy(files, (file) => (file.isArchived ? BUCKET : file.proxy));
    const searches = [...byHolder].map(async ([name, held]) => {
      const ids = held.map(({ id }) => id);
      const search = async () => {
        if (name === BUCKET) return local.searchBucket(ids, text);
        if (name === proxy) return local.searchDisk(viewer, ids, text);
        const found = await this.#ask(name, RecordingPeerService.searchOwnFiles, { viewer, ids, text }, PEER_SEARCH_MS);
        return { recordings: found.matches, isComplete: found.isComplete };
      };
      const { recordings, isComplete } = await search().catch(() => ({ recordings: [], isComplete: false }));
      const where = name === BUCKET ? 'in the archive' : `on root proxy ${name}`;
      if (!isComplete) silent.push({ name, detail: `the search did not cover all recordings ${where}` });
      return recordings.map(({ id, lines }) => ({ id, lines: [...lines] }));
    });
    return (await Promise.all(searches)).flat();
  }

  async #ask<Request, Response>(
    name: string,
    method: MethodDefinition<Request, Response>,
    request: NoInfer<Request>,
    withinMs: number,
  ): Promise<Response> {
    const peer = this.#deps.peers.get(name);
    if (peer === undefined) throw new Error(`root proxy ${name} is not a member of the root cluster`);
    return peer.unary(method, request, withinMs);
  }
}

/**
 * Describes a failed call to a peer for the user. The cause is omitted because it contains internal addresses; the root
 * proxy's log has it.
 */
function describeSilence(name: string): string {
  return `root proxy ${name} did not respond`;
}
