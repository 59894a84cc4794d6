/**
 * Sends unary requests that may take a long time on a slow link. grpc-js would pass a whole message to the kernel,
 * where it delays all other traffic on the connection, so this module writes requests in slices. The acknowledgement of
 * an HTTP/2 PING confirms that earlier slices have arrived, so this works with any gRPC server.
 */
import { constants } from 'node:http2';
import type { ClientHttp2Session, ClientHttp2Stream, IncomingHttpHeaders } from 'node:http2';
import { unescape } from 'node:querystring';
import { setTimeout as delay } from 'node:timers/promises';
import { promisify } from 'node:util';
import { gzip } from 'node:zlib';
import { status as Status } from '@grpc/grpc-js';
import { errorMessage } from '@xylem/base';
import { StatusError } from './errors.ts';
import { DEFAULTS } from './options.ts';
import { PREFIX_BYTES } from './request-guard.ts';
import { TransferWindow } from './transfer-window.ts';

interface Upload {
  readonly path: string;
  readonly result: PromiseWithResolvers<Buffer>;
  readonly written: PromiseWithResolvers<void>;
  unsent: Buffer;
  /** Opened with the first slice. */
  stream?: ClientHttp2Stream;
}

const MIN_COMPRESSED_BYTES = 1_024;
/**
 * Maximum number of interleaved uploads. It is below the server's limit on concurrent streams, so that all of them can
 * finish.
 */
const MAX_ACTIVE = 32;
/** A server that acknowledges nothing for this long has stalled. */
const STALL_MS = 30_000;
/** How long to wait for a response before sending a PING to check that the request has arrived. */
const PROMPT_MS = 1_000;
const HEADERS = { ':method': 'POST', 'content-type': 'application/grpc', te: 'trailers', 'grpc-encoding': 'gzip' };

export class Uploads {
  readonly #session: ClientHttp2Session;
  readonly #window = new TransferWindow();
  readonly #waiting: Upload[] = [];
  #isWriting = false;
  #writtenBytes = 0;
  #arrivedBytes = 0;
  #lastPing: Promise<unknown> = Promise.resolve();
  #nextPing: Promise<number> | undefined;

  constructor(session: ClientHttp2Session) {
    this.#session = session;
  }

  /** See `GrpcChannel.upload`. */
  async call(path: string, request: Buffer, responseMs: number): Promise<Buffer> {
    const [result, written] = [Promise.withResolvers<Buffer>(), Promise.withResolvers<void>()];
    const upload: Upload = { path, result, written, unsent: await encodeMessage(request) };
    const settled = new AbortController();
    written.promise.then(() => this.#expire(responseMs, settled.signal)).catch(result.reject);
    this.#waiting.push(upload);
    if (!this.#isWriting) void this.#writeAll();
    try {
      return await result.promise;
    } catch (cause) {
      upload.unsent = Buffer.alloc(0);
      upload.stream?.close(constants.NGHTTP2_CANCEL);
      throw cause instanceof StatusError ? cause : new StatusError(Status.UNAVAILABLE, errorMessage(cause), { cause });
    } finally {
      settled.abort();
    }
  }

  /**
   * Rejects when the response is overdue. The first PING confirms that the server has the request, and the second that
   * no response is in transit.
   */
  async #expire(responseMs: number, signal: AbortSignal): Promise<never> {
    for (const waitMs of [Math.min(PROMPT_MS, responseMs), responseMs]) {
      await delay(waitMs, undefined, { signal });
      await this.#ping();
    }
    throw new StatusError(Status.DEADLINE_EXCEEDED, `no response within ${responseMs} ms`);
  }

  async #writeAll(): Promise<void> {
    this.#isWriting = true;
    try {
      while (this.#waiting[0] !== undefined) {
        const room = this.#window.bytes - (this.#writtenBytes - this.#arrivedBytes);
        if (room > 0) await this.#writeSlice(this.#waiting[0], room);
        else this.#window.adapt(await this.#ping());
      }
    } catch (error) {
      for (const { result } of this.#waiting.splice(0)) result.reject(error);
    }
    this.#isWriting = false;
  }

  /** Writes a slice of the first upload, and moves that upload behind the other active ones. */
  async #writeSlice(upload: Upload, maxBytes: number): Promise<void> {
    const slice = upload.unsent.subarray(0, maxBytes);
    upload.unsent = upload.unsent.subarray(slice.length);
    if (slice.length > 0) {
      const stream = (upload.stream ??= this.#open(upload));
      const through = (this.#writtenBytes += slice.length);
      if (upload.unsent.length === 0) stream.once('response', () => this.#arrived(through));
      // Wait for the write, because a PING would overtake an unwritten slice. Write errors are reported by the stream.
      await unlessStalled((done) => (upload.unsent.length > 0 ? stream.write(slice, done) : stream.end(slice, done)));
    }
    this.#waiting.shift();
    if (upload.unsent.length > 0) this.#waiting.splice(MAX_ACTIVE - 1, 0, upload);
    else upload.written.resolve();
  }

  #open({ path, result }: Upload): ClientHttp2Stream {
    const stream = this.#session.request({ ...HEADERS, ':path': path });
    readResponse(stream).then(result.resolve, result.reject);
    return stream;
  }

  #arrived(bytes: number): void {
    this.#arrivedBytes = Math.max(this.#arrivedBytes, bytes);
  }

  /**
   * Resolves with the round-trip time of the next PING to be sent. Concurrent callers share that PING, because Node
   * allows only ten outstanding PINGs.
   */
  #ping(): Promise<number> {
    return (this.#nextPing ??= this.#lastPing.then(() => this.#sendPing()));
  }

  async #sendPing(): Promise<number> {
    this.#nextPing = undefined;
    const [through, sentAt] = [this.#writtenBytes, performance.now()];
    // Node sends no PING after GOAWAY, so the remaining slices of open calls are not paced.
    const answered = unlessStalled((done) => this.#session.ping(done));
    this.#lastPing = answered.catch(() => undefined);
    await answered;
    this.#arrived(through);
    return performance.now() - sentAt;
  }
}

function unlessStalled(start: (done: () => void) => unknown): Promise<void> {
  return new Promise((resolve, reject) => {
    const stalled = (): void =>
      reject(new StatusError(Status.DEADLINE_EXCEEDED, `the upload made no progress for ${STALL_MS} ms`));
    const timer = setTimeout(stalled, STALL_MS).unref();
    start(() => resolve(clearTimeout(timer)));
  });
}

async function encodeMessage(request: Buffer): Promise<Buffer> {
  const compressed = request.length < MIN_COMPRESSED_BYTES ? request : await promisify(gzip)(request, { level: 1 });
  const body = compressed.length < request.length ? compressed : request;
  const prefix = Buffer.alloc(PREFIX_BYTES);
  prefix.writeUInt8(body === request ? 0 : 1);
  prefix.writeUInt32BE(body.length, 1);
  return Buffer.concat([prefix, body]);
}

/** The request offers no `grpc-accept-encoding`, so the response is not compressed. */
function readResponse(stream: ClientHttp2Stream): Promise<Buffer> {
  return new Promise((resolve, reject) => {
    const chunks: Buffer[] = [];
    let bytes = 0;
    let fields: IncomingHttpHeaders = {};
    // A failure may come in the headers, without trailers.
    for (const event of ['response', 'trailers']) stream.once(event, (more: IncomingHttpHeaders) => (fields = more));
    stream.on('data', (chunk: Buffer) => {
      if ((bytes += chunk.length) <= DEFAULTS.maxMessageBytes) chunks.push(chunk);
      else stream.destroy(new Error(`the response exceeds the limit of ${DEFAULTS.maxMessageBytes} bytes`));
    });
    const finish = (): void => {
      const { 'grpc-status': code = Status.UNAVAILABLE, 'grpc-message': detail = 'the connection was lost' } = fields;
      const message = Buffer.concat(chunks);
      if (code !== '0') reject(new StatusError(Number(code), unescape(String(detail))));
      else if (bytes >= PREFIX_BYTES && message[0] === 0 && message.readUInt32BE(1) === bytes - PREFIX_BYTES)
        resolve(message.subarray(PREFIX_BYTES));
      else reject(new StatusError(Status.INTERNAL, 'the response is malformed'));
    };
    stream.on('error', reject).once('end', finish).once('close', finish);
  });
}
