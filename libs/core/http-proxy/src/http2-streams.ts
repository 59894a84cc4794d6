import { constants } from 'node:http2';
import type { Http2Session, Http2Stream } from 'node:http2';
import { fromRawHeaders, MAX_HEAD_BYTES, toHeaderObject } from './headers.ts';
import type { HeaderList } from './headers.ts';
import { readChunks } from './streams.ts';
import type { HttpBody } from './types.ts';

/** Options for HTTP/2 sessions with both clients and upstream servers. */
export const HTTP2_SESSION_OPTIONS = {
  maxHeaderListPairs: 2_000,
  maxSendHeaderBlockLength: 2 * MAX_HEAD_BYTES,
  // Forward repeated headers such as ETag, which Node otherwise refuses to send.
  strictSingleValueFields: false,
  settings: { maxHeaderListSize: MAX_HEAD_BYTES, initialWindowSize: 256 * 1_024 },
};

/** Reports whether headers or trailers are too long. Node checks that only after the peer has acknowledged the settings. */
export function exceedsHeadLimit(raw: readonly string[]): boolean {
  return raw.reduce((bytes, text) => bytes + text.length, 0) > MAX_HEAD_BYTES;
}

/** The streams that had arrived whole when their connection ended. Destroyed, they yield their data but never end. */
const whole = new WeakSet<Http2Stream>();

/** Destroys a session whose connection has ended, without cutting off the bodies that only remain to be read. */
export function endHttp2Session(session: Http2Session, streams: Iterable<Http2Stream>): void {
  for (const stream of streams) if (stream.closed && !stream.destroyed) whole.add(stream);
  session.destroy();
}

/**
 * Exposes the data and trailers of a stream. Node signals the end of a reset stream and of a complete stream in the
 * same way, so the returned body checks for a reset explicitly.
 *
 * @param cutOff Creates the error to throw if the body is incomplete.
 * @param isAborted Reports a reset that the stream's error code does not show.
 */
export function readHttp2Body(stream: Http2Stream, cutOff: () => Error, isAborted = (): boolean => false): HttpBody {
  let trailers: HeaderList = [];
  stream.once('trailers', (_headers: unknown, _flags: number, raw: string[]) => {
    if (exceedsHeadLimit(raw)) stream.close(constants.NGHTTP2_ENHANCE_YOUR_CALM);
    else trailers = fromRawHeaders(raw);
  });
  const assertComplete = (): void => {
    const isReset = stream.closed && stream.rstCode !== constants.NGHTTP2_NO_ERROR;
    if (isReset || isAborted() || !(stream.readableEnded || whole.has(stream))) throw cutOff();
  };
  return { chunks: readChunks(stream, assertComplete), trailers: () => trailers };
}

/** Ends a stream that was opened with `waitForTrailers`. An empty list sends no trailers. */
export function sendHttp2Trailers(stream: Http2Stream, trailers: HeaderList): void {
  if (stream.destroyed || stream.closed) return;
  stream.once('wantTrailers', () => {
    if (!stream.destroyed && !stream.closed) stream.sendTrailers(toHeaderObject(trailers));
  });
  stream.end();
}
