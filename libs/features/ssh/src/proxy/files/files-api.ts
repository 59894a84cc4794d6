import type { IncomingMessage, ServerResponse } from 'node:http';
import { posix } from 'node:path';
import { Readable } from 'node:stream';
import { finished } from 'node:stream/promises';
import type { AuditLog } from '@xylem/audit';
import { errorMessage, parseTarget } from '@xylem/base';
import type { Target } from '@xylem/base';
import * as z from 'zod';
import { readJsonBody, sendJsonResponse, sendStreamResponse, withLargeBody } from '@xylem/proxy/http/respond';
import { nodeAnswersSchema, nodeCredentialSchema } from '../terminals/viewer.ts';
import { Archive } from './archive.ts';
import { assertPathIsFree, DirectoryDeletion, resolveEntryPath } from './file-changes.ts';
import type { SftpSessionPool } from './sftp-pool.ts';
import { MAX_BATCH_BYTES } from './messages.ts';
import type { RemoteFiles } from './remote-files.ts';
import { ensureFolder, uploadBatch } from './upload-batch.ts';
import type { Upload, Uploads } from './uploads.ts';
import type { UserPrincipal } from '@xylem/proxy/auth/principal';
import { HttpStatusError } from '@xylem/proxy/http/http-error';

const PATH = /^([^/]+)\/(log-in|list|file|archive|folder|upload|upload-batch|stop-upload|new-folder|rename|delete)$/;
const MS_PER_SECOND = 1_000;
const DRAIN_MS = 10_000;
/** As long as the web UI waits for the answer to a batch. */
const BATCH_BODY_MS = 120_000;
/** Control and format characters, which can make a file name misleading. */
const ODD = /[\p{Cc}\p{Cf}]/gu;
const accountName = z.string().max(64);
const logIn = z.strictObject({
  login: accountName,
  proof: nodeCredentialSchema.optional(),
  answers: nodeAnswersSchema.optional(),
});
const whole = z.coerce.number().int().min(0);
const upload = z.object({
  path: z.string().min(1),
  bytes: whole,
  id: z.string().max(64).default(''),
  isNew: z.stringbool().default(false),
  at: whole.default(0),
});

/** A file transfer or change in the web UI that is about to start. */
interface FileTransferEvent {
  readonly kind: 'file.uploaded' | 'file.downloaded' | 'file.deleted' | 'file.renamed' | 'directory.created';
  /** The new path of a renamed entry. */
  readonly to?: string;
  /** Set if the event reports that a change has failed. */
  readonly failure?: string;
  /** Node address, such as `web.berlin:22`. */
  readonly address: string;
  /** Login name on the node. */
  readonly login: string;
  /** Path on the node. A directory path ends in `/`. */
  readonly path: string;
  readonly bytes: number;
  /** The details that tie the event to its session. */
  readonly session: Readonly<Record<string, string>>;
  /** Whether the policy requires session recording on the node. */
  readonly isRecorded: boolean;
}

export interface FilesApiDeps {
  readonly logins: SftpSessionPool;
  readonly audit: Pick<AuditLog, 'record' | 'commit'>;
}

interface FileRequest {
  readonly user: string;
  readonly files: RemoteFiles;
  readonly uploads: Uploads;
  readonly request: IncomingMessage;
  readonly response: ServerResponse;
  readonly query: URLSearchParams;
  /** Path on the node. */
  readonly path: string;
  /** Audits the request. Must be called before any data is sent or changed. */
  readonly note: (kind: FileTransferEvent['kind'], path: string, bytes: number, more?: ChangeDetails) => Promise<void>;
}

type ChangeDetails = Pick<FileTransferEvent, 'to' | 'failure'>;

const ACTIONS: Readonly<Record<string, (context: FileRequest) => Promise<void>>> = {
  'GET list': async ({ files, response, path }) => sendJsonResponse(response, await files.list(path)),
  'GET file': sendFile,
  'GET archive': async ({ files, response, path, note }) => {
    const listing = await files.list(path);
    await note('file.downloaded', `${listing.path}/`, 0);
    const { output } = new Archive(files, listing);
    await sendStreamResponse(response, 200, [output], attached(`${posix.basename(path) || 'files'}.zip`));
  },
  'POST folder': async ({ files, response, path, note }) => {
    await note('file.uploaded', `${path}/`, 0);
    await ensureFolder(files, path);
    sendJsonResponse(response, {});
  },
  'POST new-folder': async (context) => {
    const path = await resolveEntryPath(context.files, context.path);
    await assertPathIsFree(context.files, path);
    await applyChange(context, { kind: 'directory.created', path: `${path}/` }, () =>
      context.files.makeDirectory(path),
    );
  },
  'POST rename': async (context) => {
    const { files, query } = context;
    const { path, audited } = await findEntry(context);
    const to = await resolveEntryPath(files, query.get('to') ?? '');
    await assertPathIsFree(files, to);
    await applyChange(context, { kind: 'file.renamed', path: audited, to }, () => files.rename(path, to));
  },
  'POST delete': async (context) => {
    const { files, query } = context;
    const { path, audited, isDirectory } = await findEntry(context);
    if (isDirectory && query.get('isFolder') === 'false')
      throw new HttpStatusError(409, 'A folder has taken this name in the meantime. Nothing was deleted.');
    await applyChange(context, { kind: 'file.deleted', path: audited }, () =>
      isDirectory ? new DirectoryDeletion(files).run(path) : files.unlink(path),
    );
  },
  'GET upload': async ({ uploads, response, query }) => {
    const about = uploadOf(query);
    // Without an ID, as from a page of release 0.8, a partial file may hold the start of another file of this size.
    sendJsonResponse(response, about.id === '' ? { bytes: 0, isDone: false } : await uploads.progress(about));
  },
  'POST upload': async ({ uploads, request, response, query, note }) => {
    const { at, ...about } = uploadOf(query);
    try {
      if (at === 0) await note('file.uploaded', about.path, about.bytes);
      sendJsonResponse(response, await uploads.write(about, at, request.iterator({ destroyOnReturn: false })));
    } catch (error) {
      await drain(request);
      throw error;
    }
  },
  'POST upload-batch': async (context) => {
    const { user, request, response } = context;
    const stopped = new AbortController();
    response.once('close', () => stopped.abort(new HttpStatusError(409, 'The upload was stopped.')));
    const limit = { caller: `uploads/${user}`, mostBytes: MAX_BATCH_BYTES, timeoutMs: BATCH_BODY_MS };
    try {
      sendJsonResponse(
        response,
        await withLargeBody(request, limit, (body) => uploadBatch(context, body, stopped.signal)),
      );
    } catch (error) {
      await drain(request);
      throw error;
    }
  },
  'POST stop-upload': async ({ uploads, response, query }) => {
    await uploads.discard(uploadOf(query));
    sendJsonResponse(response, {});
  },
};

/** Serves the web UI's file browser. Transfers are streamed with backpressure. */
export class FilesApi {
  readonly #deps: FilesApiDeps;

  constructor(deps: FilesApiDeps) {
    this.#deps = deps;
  }

  /**
   * Serves one request. Rejects with HttpStatusError.
   *
   * @param what The target and action, such as `web.berlin:22/list`.
   */
  async serve(
    what: string,
    request: IncomingMessage,
    response: ServerResponse,
    principal: UserPrincipal,
  ): Promise<void> {
    const [, address = '', verb = ''] = PATH.exec(what) ?? [];
    const action = `${request.method} ${verb}`;
    const parsed = parseTarget(address, 'required');
    if (!parsed.ok) throw new HttpStatusError(404, 'Node not found.');
    if (action === 'POST log-in') return this.#logIn(parsed.target, request, response, principal);
    const act = Object.hasOwn(ACTIONS, action) ? ACTIONS[action] : undefined;
    if (act === undefined) throw new HttpStatusError(404, 'Not found.');
    const { url = '' } = request;
    const query = new URLSearchParams(url.slice(url.indexOf('?')));
    const path = query.get('path') ?? '';
    const account = accountName.safeParse(query.get('login') ?? '');
    if (!account.success) throw new HttpStatusError(400, 'The query parameter "login" is too long.');
    await this.#deps.logins.use(principal, parsed.target, account.data, (open) => {
      const { files, uploads, login, isRecorded, auditDetails: session } = open;
      const note: FileRequest['note'] = (kind, moved, bytes, more) =>
        this.auditTransfer(principal, { kind, address, login, path: moved, bytes, isRecorded, session, ...more }).catch(
          () => {
            throw new HttpStatusError(
              503,
              'File operations on this node must be audited, but the audit log cannot be written.',
            );
          },
        );
      return act({ user: principal.user, files, uploads, request, response, query, path, note });
    });
  }

  /**
   * Audits a transfer or change. On a recorded node, waits until the event is on disk, and rejects if it cannot be
   * written.
   */
  async auditTransfer({ user, source }: UserPrincipal, transfer: FileTransferEvent): Promise<void> {
    const { kind, address, path, login, bytes, isRecorded, to, failure, session } = transfer;
    const details = { source, login, bytes, ...(to && { to }), ...(failure && { reason: failure }), ...session };
    const outcome = failure === undefined ? 'done' : 'failed';
    const entry = { kind, actor: `user/${user}`, subject: `${address}${path}`, outcome, details } as const;
    if (isRecorded) await this.#deps.audit.commit(entry);
    else this.#deps.audit.record(entry);
  }

  async #logIn(
    target: Target,
    request: IncomingMessage,
    response: ServerResponse,
    principal: UserPrincipal,
  ): Promise<void> {
    const asked = logIn.safeParse(await readJsonBody(request));
    if (!asked.success) throw new HttpStatusError(400, 'Provide a login name and a password or key.');
    sendJsonResponse(response, await this.#deps.logins.logIn(principal, target, asked.data));
  }
}

/** Looks up the entry that a request changes. `audited` is its path in the audit log. */
async function findEntry({
  files,
  path: requested,
}: FileRequest): Promise<{ path: string; audited: string; isDirectory: boolean }> {
  const path = await resolveEntryPath(files, requested);
  const isDirectory = (await files.lstat(path)).isDirectory();
  return { path, audited: isDirectory ? `${path}/` : path, isDirectory };
}

/** Audits a change before making it, and a second time if it fails. */
async function applyChange(
  { note, response }: FileRequest,
  { kind, path, ...details }: Pick<FileTransferEvent, 'kind' | 'path' | 'to'>,
  change: () => Promise<void>,
): Promise<void> {
  await note(kind, path, 0, details);
  try {
    await change();
  } catch (error) {
    await note(kind, path, 0, { ...details, failure: errorMessage(error) }).catch(() => undefined);
    throw error;
  }
  sendJsonResponse(response, {});
}

/** Discards the rest of a body. A browser that is still sending would miss a refusal, and report a network failure. */
async function drain(request: IncomingMessage): Promise<void> {
  await finished(request.resume(), { signal: AbortSignal.timeout(DRAIN_MS) }).catch(() => undefined);
}

function uploadOf(query: URLSearchParams): Upload & { readonly at: number } {
  const asked = upload.safeParse(Object.fromEntries(query));
  if (!asked.success)
    throw new HttpStatusError(
      400,
      'One of the query parameters "path", "bytes", "id", "isNew" and "at" is missing or invalid.',
    );
  return asked.data;
}

/** Sends a file, or the requested range of an interrupted download. */
async function sendFile({ files, request: { headers }, response, path, note }: FileRequest): Promise<void> {
  const about = await files.stat(path);
  if (!about.isFile()) throw new HttpStatusError(409, 'This path is not a regular file.');
  const { size, mtime } = about;
  const tag = `"${size}-${mtime}"`;
  const { range = '', 'if-range': known = tag } = headers;
  const [, start = '0'] = (known === tag && /^bytes=(\d{1,15})-$/.exec(range)) || [];
  const at = Number(start);
  const isPart = at > 0 && at < size;
  const from = isPart ? at : 0;
  // The status of the response cannot change once the download has begun.
  const handle = await files.openHandle(path);
  try {
    await note('file.downloaded', path, size - from);
    const common = { ...attached(posix.basename(path)), ETag: tag, 'Accept-Ranges': 'bytes' };
    // Send no Content-Length if the size is 0, which virtual files such as those in /proc report.
    if (size === 0) return await sendStreamResponse(response, 200, [Readable.from(files.read(handle, 0))], common);
    const part = isPart ? { 'Content-Range': `bytes ${at}-${size - 1}/${size}` } : {};
    await sendStreamResponse(response, isPart ? 206 : 200, [Readable.from(files.read(handle, from, size))], {
      ...common,
      ...part,
      'Content-Length': size - from,
      'Last-Modified': new Date(mtime * MS_PER_SECOND).toUTCString(),
    });
  } finally {
    files.release(handle);
  }
}

/** Returns headers that make the browser download the content instead of rendering it. */
function attached(name: string) {
  const safe = encodeURIComponent(name.toWellFormed().replace(ODD, '_')).replace(
    /['()*]/g,
    (character) => `%${character.charCodeAt(0).toString(16)}`,
  );
  return {
    'Content-Type': 'application/octet-stream',
    'Content-Disposition': `attachment; filename*=UTF-8''${safe}`,
    'Content-Security-Policy': "default-src 'none'; sandbox",
  };
}
