import { constants } from 'node:http2';
import type { Http2Session } from 'node:http2';
import { Metadata, status as Status } from '@grpc/grpc-js';
import type { ServerDuplexStream } from '@grpc/grpc-js';
import { UNKNOWN_PEER } from '@xylem/connection';
import type { StreamPeer, SessionPeer } from '@xylem/connection';
import type { StreamEnd } from './types.ts';
import { StatusError } from './errors.ts';
import { getHttp2Stream } from './grpc-internals.ts';
import type { StreamTransport } from './message-stream.ts';
import { PREFIX_BYTES } from './request-guard.ts';

/** Time allowed for a peer to read the status and close its side of the stream before the stream is reset. */
const CLOSE_GRACE_MS = 1_000;

const peersBySession = new WeakMap<Http2Session, SessionPeer>();

export function setSessionPeer(session: Http2Session, peer: SessionPeer): void {
  peersBySession.set(session, peer);
}

/** Returns the peer that opened a call. Throws a StatusError if that peer was rejected. */
export function getAdmittedPeer(call: object): StreamPeer {
  const peer = getSessionPeer(call);
  const { refusal } = peer;
  if (refusal !== undefined)
    throw new StatusError(Status.PERMISSION_DENIED, refusal.detail, { reason: refusal.reason });
  return peer;
}

function getSessionPeer(call: object): SessionPeer {
  const { session } = getHttp2Stream(call);
  return (session === undefined ? undefined : peersBySession.get(session)) ?? UNKNOWN_PEER;
}

/**
 * Reports once how a server call ended. grpc-js emits 'end' and then 'cancelled' for both a client crash and a clean
 * close, so this uses the reset code of the HTTP/2 stream to distinguish them.
 */
function onCallClosed<In, Out>(call: ServerDuplexStream<In, Out>, listener: (end: StreamEnd) => void): void {
  const stream = getHttp2Stream(call);
  const report = (): void => {
    const clean = stream.rstCode === constants.NGHTTP2_NO_ERROR && call.writableFinished && !stream.aborted;
    listener(clean ? { kind: 'ended' } : { kind: 'failed', ...statusOfReset(stream.rstCode) });
  };
  if (stream.closed || stream.destroyed) {
    process.nextTick(report);
    return;
  }
  stream.once('close', report);
  // This event also fires after the status was sent. Reset the stream if the client never closes its side.
  call.once('cancelled', () => closeLater(stream));
}

function closeLater(stream: ReturnType<typeof getHttp2Stream>): void {
  if (stream.closed) return;
  const timer = setTimeout(() => stream.close(constants.NGHTTP2_NO_ERROR), CLOSE_GRACE_MS);
  stream.once('close', () => clearTimeout(timer));
}

function statusOfReset(rstCode: number | undefined): { readonly code: number; readonly detail: string } {
  switch (rstCode) {
    case constants.NGHTTP2_CANCEL:
      return { code: Status.CANCELLED, detail: 'the client cancelled the stream or its connection was lost' };
    case constants.NGHTTP2_NO_ERROR:
      return { code: Status.UNAVAILABLE, detail: 'the stream was closed before its status was sent' };
    default:
      return { code: Status.UNAVAILABLE, detail: `the stream was reset (HTTP/2 code ${rstCode ?? 'unknown'})` };
  }
}

/** Ends a call with a status. Resets the stream if the peer is not reading and the status cannot be delivered. */
export function failCall<In, Out>(call: ServerDuplexStream<In, Out>, code: number, detail: string): void {
  const stream = getHttp2Stream(call);
  if (stream.closed || stream.destroyed) return;
  // grpc-js reads the status from an 'error' event and ends the stream after flushing queued messages.
  call.emit('error', { code, details: detail });
  const timer = setTimeout(() => stream.close(constants.NGHTTP2_CANCEL), CLOSE_GRACE_MS);
  stream.once('close', () => clearTimeout(timer));
}

/**
 * Writes a message, batching all messages of one event loop tick. grpc-js would otherwise send one message per tick,
 * which accounts for a fifth of the cost of setting up a tunnel.
 */
function writeMessage(call: ServerDuplexStream<Buffer, Buffer>, bytes: Buffer, written: () => void): void {
  const stream = getHttp2Stream(call);
  if (stream.closed || stream.destroyed) return;
  if (!stream.headersSent) call.sendMetadata(new Metadata());
  const message = Buffer.allocUnsafe(PREFIX_BYTES + bytes.length);
  message.writeUInt8(0, 0);
  message.writeUInt32BE(bytes.length, 1);
  bytes.copy(message, PREFIX_BYTES);
  stream.cork();
  stream.write(message, written);
  process.nextTick(() => stream.uncork());
}

export function createServerTransport(call: ServerDuplexStream<Buffer, Buffer>): StreamTransport {
  return {
    duplex: call,
    peer: getSessionPeer(call),
    write: (bytes, written) => writeMessage(call, bytes, written),
    end: () => call.end(),
    cancel: (code, detail) => failCall(call, code, detail),
    onClosed: (listener) => onCallClosed(call, listener),
  };
}
