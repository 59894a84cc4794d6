import type { IncomingMessage, ServerResponse } from 'node:http';
import { open } from 'node:fs/promises';
import { Readable } from 'node:stream';
import { createGzip } from 'node:zlib';
import { BucketError } from '@xylem/net/s3';
import type { ArchiveListing, RecordingSearchResult, RecordingMetadata } from '@xylem/web';
import type { RecordingArchive } from '../../recordings/archive.ts';
import { isOwnedBy } from '../../recordings/ownership.ts';
import type { RecordingOwner } from '../../recordings/ownership.ts';
import { searchText } from '../../recordings/search.ts';
import type { SearchableRecordings } from '../../recordings/search.ts';
import type { RecordingStore } from '../../recordings/recordings.ts';
import type { DialAuthorizer } from '../../auth/authorizer.ts';
import { sendJsonResponse, sendStreamResponse } from '../respond.ts';
import type { UserPrincipal } from '../../auth/principal.ts';
import { HttpStatusError } from '../../net/http-error.ts';

export interface RecordingsApiDeps {
  readonly recordings: RecordingStore;
  /** The recordings of all root proxies in the bucket, if one is configured. */
  readonly archive: RecordingArchive | undefined;
  readonly authorizer: Pick<DialAuthorizer, 'mayAudit'>;
  /** Called when a user opens a recording. */
  readonly onOpened: (principal: UserPrincipal, recording: RecordingMetadata) => void;
}

const SEARCH_MS = 10_000;
const MAX_TEXT = 200;
const MAX_SEARCHES = 16;
const NOT_FOUND = 'Recording not found. It may have been deleted.';

/** One request, and the recordings that its user may see. */
interface RecordingsRequest {
  readonly request: IncomingMessage;
  readonly response: ServerResponse;
  readonly principal: UserPrincipal;
  /** The user whose recordings are visible, or undefined for an administrator or auditor. */
  readonly owner: RecordingOwner | undefined;
  /** Aborts when the client disconnects. */
  readonly signal: AbortSignal;
}

/** Serves the recordings on this root proxy and in the bucket. Administrators and auditors see all, others their own. */
export class RecordingsApi {
  readonly #deps: RecordingsApiDeps;
  /**
   * The most recently queued search per source. Each source runs one search at a time, to avoid delaying connections.
   */
  readonly #searching = new Map<SearchableRecordings, Promise<unknown>>();
  #searches = 0;

  constructor(deps: RecordingsApiDeps) {
    this.#deps = deps;
  }

  /** Serves one request. Rejects with HttpStatusError. `path` is the part after `/api/recordings`. */
  async serve(
    path: string,
    request: IncomingMessage,
    response: ServerResponse,
    principal: UserPrincipal,
  ): Promise<void> {
    const { recordings, authorizer } = this.#deps;
    const disconnected = new AbortController();
    response.once('close', () => disconnected.abort());
    const owner = authorizer.mayAudit(principal.user) ? undefined : principal;
    const call = { request, response, principal, owner, signal: disconnected.signal };
    if (path === '/archive') return sendJsonResponse(response, await this.#listArchive(owner));
    if (path === '/archive/search') return sendJsonResponse(response, await this.#searchArchive(call));
    const local = await recordings.list(owner);
    if (path === '') return sendJsonResponse(response, local);
    if (path === '/search') return sendJsonResponse(response, await this.#search(recordings, local, call));
    const id = /^\/(.*)\.cast$/.exec(path)?.[1] ?? '';
    const recording = local.find((each) => each.id === id);
    const file = recording && (await open(recordings.pathOf(id)).catch(() => undefined));
    if (recording && file) return this.#send(recording, file.createReadStream(), call);
    return this.#sendArchived(id, call).catch((error: unknown) => {
      throw error instanceof BucketError ? new HttpStatusError(502, describeFailure(error.message, owner)) : error;
    });
  }

  async #listArchive(owner: RecordingOwner | undefined): Promise<ArchiveListing> {
    const { recordings = [], problems = [] } = (await this.#deps.archive?.catalog()) ?? {};
    return {
      recordings: recordings.filter((each) => owner === undefined || isOwnedBy(each, owner)),
      problem: problems.length === 0 ? '' : describeFailure(problems.join('; '), owner),
    };
  }

  /** Searches the recordings in the bucket, skipping those that the search of this root proxy's disk already covers. */
  async #searchArchive(call: RecordingsRequest): Promise<RecordingSearchResult> {
    const { archive, recordings } = this.#deps;
    if (archive === undefined) return { recordings: [], isComplete: true };
    const listing = await this.#listArchive(call.owner);
    const local = new Set((await recordings.list(call.owner)).map(({ id }) => id));
    const found = await this.#search(
      archive,
      listing.recordings.filter(({ id }) => !local.has(id)),
      call,
    );
    return { ...found, isComplete: found.isComplete && listing.problem === '' };
  }

  async #search(source: SearchableRecordings, visible: readonly RecordingMetadata[], call: RecordingsRequest) {
    const { url = '' } = call.request;
    const text = new URLSearchParams(url.slice(url.indexOf('?'))).get('text')?.trim() ?? '';
    if (text === '' || text.length > MAX_TEXT)
      throw new HttpStatusError(400, `Search for 1 to ${MAX_TEXT} characters.`);
    if (this.#searches >= MAX_SEARCHES) throw new HttpStatusError(429, 'Too many searches are in progress. Try again.');
    const timeout = new AbortController();
    const timer = setTimeout(() => timeout.abort(), SEARCH_MS);
    const signal = AbortSignal.any([call.signal, timeout.signal]);
    const ids = visible.map(({ id }) => id);
    this.#searches += 1;
    const found = Promise.resolve(this.#searching.get(source)).then(() => searchText(source, ids, text, signal));
    this.#searching.set(
      source,
      found.catch(() => undefined),
    );
    return found.finally(() => {
      clearTimeout(timer);
      this.#searches -= 1;
    });
  }

  async #sendArchived(id: string, call: RecordingsRequest): Promise<void> {
    const { archive } = this.#deps;
    const manifest = await archive?.find(id, call.signal);
    if (!archive || !manifest || (call.owner !== undefined && !isOwnedBy(manifest, call.owner)))
      throw new HttpStatusError(404, NOT_FOUND);
    return this.#send(manifest, Readable.from(await archive.open(manifest, call.signal), { objectMode: false }), call);
  }

  async #send(recording: RecordingMetadata, content: Readable, call: RecordingsRequest): Promise<void> {
    this.#deps.onOpened(call.principal, recording);
    const node = recording.address.replace(/:.*/s, '').replace(/[^\w.-]/g, '_');
    const isGzipped = /\bgzip\b/.test(call.request.headers['accept-encoding']?.toString() ?? '');
    await sendStreamResponse(call.response, 200, [content, ...(isGzipped ? [createGzip()] : [])], {
      'Content-Type': 'application/x-asciicast',
      'Content-Disposition': `attachment; filename="${node}-${recording.id}.cast"`,
      ...(isGzipped ? { 'Content-Encoding': 'gzip' } : {}),
    });
  }
}

/** Returns the error text for a bucket failure. Only administrators see the bucket's address and the cause. */
function describeFailure(detail: string, owner: RecordingOwner | undefined): string {
  return owner === undefined ? detail : 'some recordings could not be read from the bucket; ask an administrator';
}
