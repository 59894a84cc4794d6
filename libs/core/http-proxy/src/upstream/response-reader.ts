/**
 * Reads HTTP/1.x responses (RFC 9112). Node's strict parser rejects the responses of many embedded devices, and its
 * lenient parser does not report which errors it tolerated. This reader accepts malformed syntax, but then marks the
 * connection as not reusable. The proxy serializes every response again, so clients never see the malformed syntax.
 */
import type { Duplex } from 'node:stream';
import { quote } from '@xylem/base';
import { ForwardingError } from '../forwarding-error.ts';
import { headerTokens, headerValues, MAX_HEAD_BYTES, trimWhitespace, withHeader, withoutHeaders } from '../headers.ts';
import type { HeaderList } from '../headers.ts';
import { readChunk } from '../streams.ts';
import type { HttpBody, ResponseHead } from '../types.ts';
import { findConnectionFailure } from './connect.ts';

const LINE_FEED = 0x0a;
const STATUS_LINE = /^HTTP\/1\.(\d) +([1-9]\d\d)(?:[ \t]([^]*))?$/i;
const HEADER_NAME = /^[!#$%&'*+.^_`|~0-9A-Za-z-]+$/;
const CONTROL_CHARACTERS = /[\u0000-\u0008\u000a-\u001f\u007f]/g;
/** Matches a chunk size of at most 13 significant hex digits, which is a safe integer. Chunk extensions are dropped. */
const CHUNK_SIZE = /^0*([0-9a-f]{1,13})[ \t]*(?:;[^]*)?$/i;
const CONTENT_LENGTH = /^\d{1,15}$/;
const NO_BYTES: Buffer = Buffer.alloc(0);

export class ResponseReader {
  readonly #stream: Duplex;
  #buffered = NO_BYTES;
  /** The remaining size limit, in bytes, for the current head, chunk size line or trailer section. */
  #budget = 0;
  #isReusable = true;
  #isComplete = false;
  #hasReceived = false;
  #hasHead = false;

  constructor(stream: Duplex) {
    this.#stream = stream;
  }

  get hasReceived(): boolean {
    return this.#hasReceived;
  }

  get isComplete(): boolean {
    return this.#isComplete;
  }

  /**
   * Whether the response is complete and well-formed, nothing followed it, and the server keeps the connection open.
   */
  get isReusable(): boolean {
    return this.#isComplete && this.#isReusable && this.#buffered.length === 0;
  }

  /** Reads the head of the next interim or final response. */
  async readHead(): Promise<ResponseHead> {
    this.#budget = MAX_HEAD_BYTES;
    if (!this.#hasReceived) await this.#checkProtocol();
    let line = await this.#readLine();
    for (; line === ''; line = await this.#readLine()) this.#isReusable = false;
    const [, minor, status, reason = ''] = STATUS_LINE.exec(line) ?? [];
    if (status === undefined) {
      throw /^HTTP\//i.test(line)
        ? new ForwardingError('invalid-status', `the server sent an invalid status line: ${quote(line)}`)
        : notHttp(line);
    }
    const headers = await this.#readFields();
    if (minor === '0' || headerTokens(headers, 'connection').includes('close')) this.#isReusable = false;
    return { status: Number(status), reason: this.#sanitize(reason), headers };
  }

  /**
   * Determines how a final response is framed (RFC 9112, 6.3). Returns its body, and its headers with at most one
   * `Content-Length`.
   */
  openBody(method: string, head: ResponseHead): { headers: HeaderList; body: HttpBody | undefined } {
    this.#hasHead = true;
    const isChunked = this.#isChunked(head.headers);
    const hasLength = headerValues(head.headers, 'content-length').length > 0;
    if (isChunked && hasLength) this.#isReusable = false;
    const length = hasLength && !isChunked ? this.#contentLength(head.headers) : undefined;
    // A 204 response that announces a body may or may not send it, so the connection cannot be reused.
    const isAmbiguous = head.status === 204 && (isChunked || Number(length) > 0);
    if (isAmbiguous) this.#isReusable = false;
    const headers =
      length === undefined || isAmbiguous
        ? withoutHeaders(head.headers, 'content-length')
        : withHeader(head.headers, 'Content-Length', length);
    if (method === 'HEAD' || head.status === 204 || head.status === 304 || Number(length) === 0) {
      this.#isComplete = true;
      return { headers, body: undefined };
    }
    let trailers: HeaderList = [];
    const chunks = isChunked
      ? this.#readChunked((fields) => (trailers = fields))
      : this.#readUnchunked(length === undefined ? undefined : Number(length));
    return { headers, body: { chunks, trailers: () => trailers } };
  }

  /** Returns the connection after a 101 response, with the data that followed the head still unread. */
  detach(): Duplex {
    if (this.#buffered.length > 0) this.#stream.unshift(this.#buffered);
    return this.#stream;
  }

  /** Recognizes binary protocols by their first bytes, because they may never send a line feed. */
  async #checkProtocol(): Promise<void> {
    if (!(await this.#fill())) throw this.#endedEarly();
    const [first = 0, second, , frameType] = this.#buffered;
    if ((first === 0x15 || first === 0x16) && second === 0x03)
      throw new ForwardingError('tls-required', 'the server expects HTTPS, but the request was sent as plain HTTP');
    if (first === 0 && (frameType === 0x04 || frameType === 0x07))
      throw new ForwardingError('http2-required', 'the server expects HTTP/2, but the request was sent as HTTP/1.1');
    if (!/[Hh\r\n]/.test(String.fromCharCode(first))) throw notHttp(this.#buffered.toString('latin1').trim());
  }

  async #readFields(): Promise<HeaderList> {
    const fields: [string, string][] = [];
    for (let line = await this.#readLine(); line !== ''; line = await this.#readLine()) {
      const previous = fields.at(-1);
      if (previous !== undefined && /^[ \t]/.test(line)) {
        // A folded line continues the previous header (RFC 9112, 5.2).
        this.#isReusable = false;
        previous[1] = trimWhitespace(`${previous[1]} ${trimWhitespace(this.#sanitize(line))}`);
        continue;
      }
      const colon = line.indexOf(':');
      const name = trimWhitespace(line.slice(0, Math.max(colon, 0)));
      if (!HEADER_NAME.test(name)) {
        // Leave the header's value out of the error message, because the value may be a secret.
        const shown = quote(colon === -1 ? line : `${name}:`);
        throw new ForwardingError('invalid-header', `the server sent an invalid header line: ${shown}`);
      }
      if (name.length !== colon) this.#isReusable = false;
      fields.push([name, trimWhitespace(this.#sanitize(line.slice(colon + 1)))]);
    }
    return fields;
  }

  /** Replaces control characters with spaces (RFC 9110, 5.5), so that a bare CR cannot start a new header. */
  #sanitize(text: string): string {
    const clean = text.replace(CONTROL_CHARACTERS, ' ');
    if (clean !== text) this.#isReusable = false;
    return clean;
  }

  #isChunked(headers: HeaderList): boolean {
    const listed = headerTokens(headers, 'transfer-encoding');
    const codings = new Set(listed.filter((coding) => coding !== 'identity'));
    if (codings.size !== listed.length) this.#isReusable = false;
    const isChunked = codings.delete('chunked');
    if (codings.size === 0) return isChunked;
    const message = `the server used the unsupported Transfer-Encoding ${quote(listed.join(', '))}`;
    throw new ForwardingError('invalid-transfer-encoding', message);
  }

  #contentLength(headers: HeaderList): string {
    const lengths = headerTokens(headers, 'content-length');
    const [length = ''] = lengths;
    if (!CONTENT_LENGTH.test(length) || lengths.some((other) => other !== length)) {
      const message = `the server sent an invalid or conflicting Content-Length: ${quote(lengths.join(', '))}`;
      throw new ForwardingError('invalid-length', message);
    }
    if (lengths.length > 1) this.#isReusable = false;
    return length;
  }

  async *#readUnchunked(length: number | undefined): AsyncGenerator<Buffer> {
    if (length === undefined) {
      this.#isReusable = false;
      while (await this.#fill()) yield this.#take(Infinity);
      if (!this.#stream.readableEnded) throw this.#endedEarly();
    } else {
      yield* this.#readBytes(length);
    }
    this.#isComplete = true;
  }

  async *#readChunked(onTrailers: (trailers: HeaderList) => void): AsyncGenerator<Buffer> {
    for (;;) {
      this.#budget = MAX_HEAD_BYTES;
      const line = await this.#readLine();
      const size = CHUNK_SIZE.exec(line)?.[1];
      if (size === undefined)
        throw new ForwardingError('invalid-chunk', 'the server sent an invalid chunk size in its response body');
      if (size === '0') break;
      yield* this.#readBytes(Number.parseInt(size, 16));
      if ((await this.#readLine()) !== '')
        throw new ForwardingError('invalid-chunk', 'the server sent a chunk that is longer than its declared size');
    }
    onTrailers(await this.#readFields());
    this.#isComplete = true;
  }

  async *#readBytes(length: number): AsyncGenerator<Buffer> {
    for (let left = length; left > 0;) {
      if (!(await this.#fill())) throw this.#endedEarly();
      const chunk = this.#take(left);
      left -= chunk.length;
      yield chunk;
    }
  }

  /** Reads a line that ends in CRLF or a bare LF, and returns it without the ending. */
  async #readLine(): Promise<string> {
    let line = '';
    while (!line.endsWith('\n')) {
      if (!(await this.#fill())) throw this.#endedEarly();
      const end = this.#buffered.indexOf(LINE_FEED);
      const part = this.#take(end === -1 ? Infinity : end + 1);
      this.#budget -= part.length;
      if (this.#budget < 0)
        throw new ForwardingError('headers-too-large', `the server sent more than ${MAX_HEAD_BYTES} bytes of headers`);
      line += part.toString('latin1');
    }
    if (line.endsWith('\r\n')) return line.slice(0, -2);
    this.#isReusable = false;
    return line.slice(0, -1);
  }

  /** Waits until data is buffered. Returns false at the end of the connection. */
  async #fill(): Promise<boolean> {
    if (this.#buffered.length === 0) this.#buffered = (await readChunk(this.#stream)) ?? NO_BYTES;
    this.#hasReceived ||= this.#buffered.length > 0;
    return this.#buffered.length > 0;
  }

  #take(length: number): Buffer {
    const taken = this.#buffered.subarray(0, length);
    this.#buffered = this.#buffered.subarray(taken.length);
    return taken;
  }

  #endedEarly(): ForwardingError {
    const failure = findConnectionFailure(this.#stream);
    if (failure !== undefined) return failure;
    if (this.#hasReceived) {
      const part = this.#hasHead ? 'body' : 'headers';
      return new ForwardingError(
        'truncated',
        `the connection to the server ended in the middle of the response ${part}`,
      );
    }
    return this.#stream.readableEnded
      ? new ForwardingError('closed', 'the server closed the connection without sending a response')
      : new ForwardingError('reset', 'the connection to the server was reset before it sent a response');
  }
}

function notHttp(text: string): ForwardingError {
  return new ForwardingError('not-http', `the server does not speak HTTP; it sent ${quote(text)}`);
}
