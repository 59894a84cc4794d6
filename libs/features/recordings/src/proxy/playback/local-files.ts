import { buffer } from 'node:stream/consumers';
import { status } from '@grpc/grpc-js';
import { BoundedMap } from '@xylem/base/bounded-map';
import { StatusError } from '@xylem/grpc';
import { recordingIdOf } from '../../view.ts';
import type { RecordingFile } from '../../view.ts';
import type { RecordingSearchResult } from '../messages.ts';
import type { recording as wire } from '@xylem/wire/recording';
import type { DialAuthorizer } from '@xylem/proxy/auth/authorizer';
import { now } from '@xylem/proxy/clock';
import type { Archive } from '../storage/archive.ts';
import type { RecordingManifest } from '../storage/bucket-layout.ts';
import { selectFiles } from './filter.ts';
import type { FilePage } from './filter.ts';
import { isOwnedBy } from '../storage/ownership.ts';
import type { RecordingOwner } from '../storage/ownership.ts';
import type { RecordingStore } from '../storage/recordings.ts';
import { readFileRange } from '../storage/search-index.ts';
import type { SearchQueue } from '../storage/search.ts';

export interface RecordingViewer extends RecordingOwner {
  /** The user's address as host:port. */
  readonly source: string;
  /** The peer that forwarded the user's request, if any. */
  readonly via?: string;
}

export interface LocalRecordingFilesDeps {
  readonly proxy: string;
  readonly recordings: RecordingStore;
  /** The recordings in the bucket and those of stopped replicas, if either is configured. */
  readonly archive: Archive | undefined;
  readonly searches: SearchQueue;
  readonly authorizer: Pick<DialAuthorizer, 'mayAudit'>;
  /** Called when a user opens a recording. */
  readonly onOpened: (viewer: RecordingViewer, recording: Pick<RecordingFile, 'id' | 'user' | 'address'>) => void;
}

const READ_BYTES = 2 * 1_048_576;
/**
 * Reads at offset 0 are always audited. Other reads are audited at most once per this interval for each user and file.
 */
const AUDIT_INTERVAL_MS = 60_000;
const MAX_REMEMBERED_READS = 1_000;
const BUCKET_MS = 10_000;
export const NOT_FOUND =
  'Recording not found. It may have been deleted or lost with a disk. A session whose login failed, or that ran no command, has no recording.';

/** Serves the recording files on this root proxy's disk and in the bucket, and checks that the viewer may see them. */
export class LocalRecordingFiles {
  readonly #deps: LocalRecordingFilesDeps;
  readonly #auditedAt = new BoundedMap<string, number>(MAX_REMEMBERED_READS);

  constructor(deps: LocalRecordingFilesDeps) {
    this.#deps = deps;
  }

  async listDisk(viewer: RecordingViewer, filter: wire.RecordingFilter): Promise<FilePage> {
    return selectFiles(await this.#onDisk(viewer), filter);
  }

  /** Lists the files in the bucket. `problem` explains why the list may be incomplete, and is otherwise empty. */
  async listBucket(
    viewer: RecordingViewer,
    filter: wire.RecordingFilter,
  ): Promise<FilePage & { readonly problem: string }> {
    const { archive } = this.#deps;
    const catalog =
      filter.id === '' ? archive?.catalog() : archive?.findFiles(filter.id, AbortSignal.timeout(BUCKET_MS));
    const { recordings = [], problems = [] } = (await catalog) ?? {};
    const files = recordings
      .filter((each) => this.#maySee(viewer, each))
      .map((each) => ({ ...each, isArchived: true }));
    return {
      ...selectFiles(files, filter),
      problem: problems.length === 0 ? '' : this.describeBucketFailure(problems.join('; '), viewer),
    };
  }

  async searchDisk(viewer: RecordingViewer, ids: readonly string[], text: string): Promise<RecordingSearchResult> {
    const visible = new Set((await this.#onDisk(viewer)).map(({ id }) => id));
    const { searches, recordings } = this.#deps;
    return searches.search(
      recordings,
      ids.filter((id) => visible.has(id)),
      text,
      { maxRecordings: Infinity },
    );
  }

  /** @param ids Files that `listBucket` returned. */
  async searchBucket(ids: readonly string[], text: string): Promise<RecordingSearchResult> {
    const { searches, archive } = this.#deps;
    if (archive === undefined) return { recordings: [], isComplete: true };
    return searches.search(archive, ids, text, { maxRecordings: Infinity });
  }

  /** Resolves to an empty buffer at the end of the file. Rejects with a StatusError. */
  async readDisk(viewer: RecordingViewer, id: string, offset: number): Promise<Buffer> {
    const file = (await this.#onDisk(viewer, id)).find((each) => each.id === id);
    if (file === undefined) throw new StatusError(status.NOT_FOUND, NOT_FOUND);
    this.#audit(viewer, file, offset);
    const length = Math.max(0, Math.min(READ_BYTES, file.bytes - offset));
    if (length === 0) return Buffer.alloc(0);
    return readFileRange(this.#deps.recordings.pathOf(id), offset, length).catch((cause: unknown) => {
      throw new StatusError(status.NOT_FOUND, NOT_FOUND, { cause });
    });
  }

  /** Like `readDisk`, but may also reject with a BucketError. */
  async readBucket(viewer: RecordingViewer, id: string, offset: number): Promise<Buffer> {
    const { archive } = this.#deps;
    const signal = AbortSignal.timeout(BUCKET_MS);
    const manifest = await archive?.find(id, signal);
    if (!archive || !manifest || !this.#maySee(viewer, manifest)) throw new StatusError(status.NOT_FOUND, NOT_FOUND);
    this.#audit(viewer, manifest, offset);
    if (offset >= manifest.bytes) return Buffer.alloc(0);
    const bytes = Math.min(manifest.bytes, offset + READ_BYTES);
    return buffer(await archive.open({ ...manifest, bytes }, signal, offset));
  }

  /**
   * Describes a bucket failure. Only administrators and auditors see `detail`, which has the bucket's address and the
   * cause.
   */
  describeBucketFailure(detail: string, { user }: RecordingOwner): string {
    return this.#deps.authorizer.mayAudit(user)
      ? detail
      : 'some recordings could not be read from the archive; ask an administrator';
  }

  async #onDisk(viewer: RecordingViewer, id?: string): Promise<readonly RecordingFile[]> {
    const { proxy, recordings, authorizer } = this.#deps;
    const listed = await recordings.list(authorizer.mayAudit(viewer.user) ? undefined : viewer, id);
    return listed.map((file) => ({ ...file, proxy, isArchived: false }));
  }

  #maySee(viewer: RecordingViewer, manifest: RecordingManifest): boolean {
    return this.#deps.authorizer.mayAudit(viewer.user) || isOwnedBy(manifest, viewer);
  }

  #audit(viewer: RecordingViewer, file: Omit<RecordingFile, 'isArchived'>, offset: number): void {
    const key = `${viewer.user} ${file.id}`;
    if (offset > 0 && now() - (this.#auditedAt.get(key) ?? -Infinity) < AUDIT_INTERVAL_MS) return;
    this.#auditedAt.set(key, now());
    this.#deps.onOpened(viewer, { id: recordingIdOf(file), user: file.user, address: file.address });
  }
}
