import type { IncomingMessage, ServerResponse } from 'node:http';
import { open } from 'node:fs/promises';
import { Readable } from 'node:stream';
import { createGzip } from 'node:zlib';
import { BucketError } from '@xylem/net/s3';
import { formatAsciicast, openRecording, readWholeFile, signerOfId } from '../../index.ts';
import { explainLoss, groupRecordingFiles, periodOfFirstFile } from '../../view.ts';
import type { ArchiveListing, RecordingSearchResult, RecordingMetadata } from '../messages.ts';
import { matchesFilter, NO_FILTER } from './filter.ts';
import { NOT_FOUND } from './local-files.ts';
import type { Playback } from './open-playback.ts';
import { isOwnedBy } from '../storage/ownership.ts';
import type { RecordingOwner } from '../storage/ownership.ts';
import type { SearchableRecordings } from '../storage/search.ts';
import { sendJsonResponse, sendStreamResponse } from '@xylem/proxy/http/respond';
import type { UserPrincipal } from '@xylem/proxy/auth/principal';
import { HttpStatusError } from '@xylem/proxy/http/http-error';

/**
 * Signed recordings are joined and verified in memory, so these constants limit the size, concurrency and duration of
 * that work.
 */
const MAX_JOINED_BYTES = 64 * 1_048_576;
const MAX_JOINS = 4;
const MAX_JOINS_OF_A_USER = 2;
const JOIN_MS = 300_000;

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
  readonly #deps: Playback;
  /** The requesting user of each signed recording that is being verified or sent. */
  readonly #joining: string[] = [];

  constructor(deps: Playback) {
    this.#deps = deps;
  }

  /** Serves one request. Rejects with HttpStatusError. `path` is the part after `/api/recordings`. */
  async serve(
    path: string,
    request: IncomingMessage,
    response: ServerResponse,
    principal: UserPrincipal,
  ): Promise<void> {
    const { recordings, authorizer, cluster } = this.#deps;
    const disconnected = new AbortController();
    response.once('close', () => disconnected.abort());
    const owner = authorizer.mayAudit(principal.user) ? undefined : principal;
    const call = { request, response, principal, owner, signal: disconnected.signal };
    if (path === '/archive')
      return sendJsonResponse(response, { ...(await this.#listArchive(call)), ...(await cluster.describeOmission()) });
    if (path === '/archive/search') return sendJsonResponse(response, await this.#searchArchive(call));
    const local = await recordings.list(owner);
    if (path === '') return sendJsonResponse(response, local);
    if (path === '/search') return sendJsonResponse(response, await this.#search(recordings, local, call));
    const id = /^\/(.*)\.cast$/.exec(path)?.[1] ?? '';
    const recording = local.find((each) => each.id === id);
    if (signerOfId(id) !== 'nobody' || recording?.isLost === true) return this.#sendSignedInTurn(id, call);
    const file = recording && (await open(recordings.pathOf(id)).catch(() => undefined));
    if (recording && file) return this.#send(recording, file.createReadStream(), call);
    return this.#sendArchived(id, call).catch((error: unknown) => {
      throw error instanceof BucketError
        ? new HttpStatusError(502, this.#deps.local.describeBucketFailure(error.message, principal))
        : error;
    });
  }

  async #listArchive({ owner, principal }: RecordingsRequest): Promise<ArchiveListing> {
    const { recordings = [], problems = [] } = (await this.#deps.archive?.catalog()) ?? {};
    return {
      recordings: recordings.filter((each) => owner === undefined || isOwnedBy(each, owner)),
      problem: problems.length === 0 ? '' : this.#deps.local.describeBucketFailure(problems.join('; '), principal),
    };
  }

  /** Searches the recordings in the bucket, skipping those that the search of this root proxy's disk already covers. */
  async #searchArchive(call: RecordingsRequest): Promise<RecordingSearchResult> {
    const { archive, recordings } = this.#deps;
    if (archive === undefined) return { recordings: [], isComplete: true };
    const listing = await this.#listArchive(call);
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
    const query = new URLSearchParams(url.slice(url.indexOf('?')));
    const text = query.get('text')?.trim() ?? '';
    const [sinceMs, untilMs] = [Number(query.get('sinceMs')), Number(query.get('untilMs'))];
    if (!(sinceMs >= 0 && untilMs >= 0))
      throw new HttpStatusError(400, 'Invalid period. Give sinceMs and untilMs as Unix time in milliseconds.');
    const filter = { ...NO_FILTER, user: query.get('user') ?? '', sinceMs, untilMs };
    const ids = visible.filter((file) => matchesFilter(file, filter)).map(({ id }) => id);
    return this.#deps.searches.search(source, ids, text, { signal: call.signal });
  }

  async #sendSignedInTurn(id: string, call: RecordingsRequest): Promise<void> {
    const { user } = call.principal;
    const joining = this.#joining;
    if (joining.length >= MAX_JOINS || joining.filter((each) => each === user).length >= MAX_JOINS_OF_A_USER)
      throw new HttpStatusError(429, 'Too many recordings are being loaded. Try again.');
    joining.push(user);
    const timer = setTimeout(() => call.response.destroy(), JOIN_MS);
    await this.#sendSigned(id, call).finally(() => {
      clearTimeout(timer);
      joining.splice(joining.indexOf(user), 1);
    });
  }

  /** Sends the authentic segments of all parts as one file, with the verdict in its header. */
  async #sendSigned(id: string, call: RecordingsRequest): Promise<void> {
    const { cluster, fetchTrust } = this.#deps;
    const listing = await cluster.list(call.principal, { ...NO_FILTER, id });
    const [listed] = groupRecordingFiles(listing.files);
    const [silent] = listing.silent;
    if (listed === undefined) {
      if (silent) throw new HttpStatusError(502, `Recording not found, but ${silent.detail}.`);
      const loss = explainLoss((await cluster.list(call.principal, { ...NO_FILTER, ...periodOfFirstFile(id) })).files);
      throw new HttpStatusError(404, loss === undefined ? NOT_FOUND : `This recording ${loss}.`);
    }
    if (listed.bytes > MAX_JOINED_BYTES)
      throw new HttpStatusError(413, `This recording is too large for the web UI. Run: xylem recordings play ${id}`);
    const read = (file: (typeof listed.files)[number]): Promise<Buffer | string> =>
      readWholeFile(file, (holder, offset) => {
        call.signal.throwIfAborted();
        return cluster.read(call.principal, holder, file.id, offset);
      });
    const recording = await openRecording(listed, { ...listing, read, fetchTrust }, []);
    await sendCast(recording, Readable.from(formatAsciicast(recording), { objectMode: false }), call);
  }

  async #sendArchived(id: string, call: RecordingsRequest): Promise<void> {
    const { archive } = this.#deps;
    const manifest = await archive?.find(id, call.signal);
    if (!archive || !manifest || (call.owner !== undefined && !isOwnedBy(manifest, call.owner)))
      throw new HttpStatusError(404, NOT_FOUND);
    return this.#send(manifest, Readable.from(await archive.open(manifest, call.signal), { objectMode: false }), call);
  }

  async #send(recording: RecordingMetadata, content: Readable, call: RecordingsRequest): Promise<void> {
    this.#deps.onOpened(call.principal, { ...recording, id: recording.partOf ?? recording.id });
    await sendCast(recording, content, call);
  }
}

async function sendCast(
  recording: Pick<RecordingMetadata, 'id' | 'address'>,
  content: Readable,
  call: RecordingsRequest,
): Promise<void> {
  const node = recording.address.replace(/:.*/s, '').replace(/[^\w.-]/g, '_');
  const isGzipped = /\bgzip\b/.test(call.request.headers['accept-encoding']?.toString() ?? '');
  await sendStreamResponse(call.response, 200, [content, ...(isGzipped ? [createGzip()] : [])], {
    'Content-Type': 'application/x-asciicast',
    'Content-Disposition': `attachment; filename="${node}-${recording.id}.cast"`,
    ...(isGzipped ? { 'Content-Encoding': 'gzip' } : {}),
  });
}
