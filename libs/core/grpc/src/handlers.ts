import { BinaryReader } from '@bufbuild/protobuf/wire';
import { Metadata, status as Status } from '@grpc/grpc-js';
import type {
  handleBidiStreamingCall,
  handleClientStreamingCall,
  MethodDefinition,
  sendUnaryData,
  Server,
  ServerDuplexStream,
  ServerReadableStream,
} from '@grpc/grpc-js';
import { FairScheduler, START_BUDGET } from '@xylem/connection';
import type { StreamPeer } from '@xylem/connection';
import type { HandlerContext, MethodBinding, UnaryContext } from './types.ts';
import { EXPLANATION_TRAILER, REASON_TRAILER, StatusError } from './errors.ts';
import { MessageStream } from './message-stream.ts';
import { guardStream, readRequest, TOO_LARGE } from './request-guard.ts';
import type { RequestReader } from './request-guard.ts';
import { getAdmittedPeer, failCall, createServerTransport } from './server-stream.ts';

/**
 * Adapts async functions to grpc-js handlers, since grpc-js catches only synchronous errors. A thrown StatusError
 * becomes the call's status. Any other error is reported through `onFault`, and the peer sees only INTERNAL.
 */

/** Schedules calls fairly by peer, so that a burst from one peer does not delay the others. */
const starts = new FairScheduler(START_BUDGET);

/** Waits until the call is scheduled and returns its peer. Rejects with a StatusError if the peer was refused. */
async function admitCall(call: object) {
  const peer = getAdmittedPeer(call);
  await starts.turn(peer.uris.join());
  return peer;
}

const UNKNOWN_FIELD_WEIGHT = 8;

const unchanged = (bytes: Buffer): Buffer => bytes;

/** Converts an error thrown by a handler to the status that is sent to the peer. */
function toStatusError(error: unknown, where: string, context: HandlerContext): StatusError {
  if (error instanceof StatusError) return error;
  context.onFault({ kind: 'handler', where, cause: error });
  return new StatusError(Status.INTERNAL, 'internal error');
}

/**
 * Binds a bidirectional stream handler. The stream ends with OK when the handler returns and fails when it throws. An
 * error status can overtake queued messages, so to deliver a final message, send it and return normally.
 */
export function handleStream<In, Out>(
  method: MethodDefinition<In, Out>,
  handler: (stream: MessageStream<Out, In>) => Promise<void>,
): MethodBinding {
  const { path } = method;
  return {
    path,
    bind(server, context) {
      const run = async (call: ServerDuplexStream<Buffer, Buffer>): Promise<void> => {
        const stream = new MessageStream<Out, In>(createServerTransport(call), {
          encode: method.responseSerialize,
          decode: method.requestDeserialize,
          maxMessageBytes: context.maxMessageBytes,
          queueLimitBytes: context.queueLimitBytes,
        });
        try {
          getAdmittedPeer(call);
          await handler(stream);
          stream.end();
        } catch (error) {
          const { code, detail } = toStatusError(error, path, context);
          stream.cancel(detail, code);
        }
      };
      return registerBidi(server, context, path, unchanged, unchanged, (call) => void run(call));
    },
  };
}

/**
 * Binds a handler to the raw grpc-js stream, for bulk data. The handler must end the call itself, unless it throws.
 * `call` emits 'cancelled' when nothing more can be sent or received.
 */
export function handleDuplex<In, Out>(
  method: MethodDefinition<In, Out>,
  handler: (call: ServerDuplexStream<In, Out>, peer: StreamPeer) => Promise<void> | void,
): MethodBinding {
  const { path } = method;
  return {
    path,
    bind(server, context) {
      const run = async (call: ServerDuplexStream<In, Out>): Promise<void> => {
        try {
          const peer = await admitCall(call);
          if (!call.cancelled) await handler(call, peer);
        } catch (error) {
          const { code, detail } = toStatusError(error, path, context);
          failCall(call, code, detail);
        }
      };
      return registerBidi(
        server,
        context,
        path,
        method.responseSerialize,
        method.requestDeserialize,
        (call) => void run(call),
      );
    },
  };
}

function registerBidi<In, Out>(
  server: Server,
  context: HandlerContext,
  path: string,
  serialize: (message: Out) => Buffer,
  deserialize: (bytes: Buffer) => In,
  start: handleBidiStreamingCall<In, Out>,
): boolean {
  const guarded: handleBidiStreamingCall<In, Out> = (call) => {
    guardStream(call, context);
    start(call);
  };
  return server.register(path, guarded, serialize, deserialize, 'bidi');
}

/** Defines a unary method whose messages stay encoded. */
export function encodedMethod(path: string): MethodDefinition<Buffer, Buffer> {
  const requests = { requestStream: false, requestSerialize: unchanged, requestDeserialize: unchanged };
  return { path, ...requests, responseStream: false, responseSerialize: unchanged, responseDeserialize: unchanged };
}

/**
 * Decodes a request. Throws INVALID_ARGUMENT if the bytes are malformed.
 *
 * @param maxValues Maximum number of fields at any depth, for a generated message type. A size limit is not enough,
 * because two bytes can decode to a whole object.
 */
export function decodeRequest<In, Out>(method: MethodDefinition<In, Out>, bytes: Buffer, maxValues?: number): In {
  try {
    if (maxValues === undefined) return method.requestDeserialize(bytes);
    // The generated decoders take a reader in place of the bytes.
    return Reflect.apply(method.requestDeserialize, method, [createCountingReader(bytes, maxValues)]) as In;
  } catch (error) {
    if (error instanceof StatusError) throw error;
    throw new StatusError(Status.INVALID_ARGUMENT, 'the request is not a valid protobuf message');
  }
}

function createCountingReader(bytes: Buffer, maxValues: number): BinaryReader {
  const reader = new BinaryReader(bytes);
  const [readInteger, skip] = [reader.uint32.bind(reader), reader.skip.bind(reader)];
  let integers = 0;
  const count = (more: number): void => {
    integers += more;
    // Each field counts as two integers: its tag, and its length or value.
    if (integers <= 2 * maxValues) return;
    throw new StatusError(Status.RESOURCE_EXHAUSTED, `the request has more than ${maxValues} values`, TOO_LARGE);
  };
  reader.uint32 = () => {
    count(1);
    return readInteger();
  };
  // Unknown fields count extra, because the decoder keeps each as a Buffer in a separate list.
  reader.skip = (...field) => {
    count(UNKNOWN_FIELD_WEIGHT);
    return skip(...field);
  };
  return reader;
}

/**
 * Binds a handler for a unary method.
 *
 * @param limits For a method whose requests may exceed `maxRequestBytes` of the server.
 */
export function handleUnary<In, Out>(
  method: MethodDefinition<In, Out>,
  handler: (request: In, context: UnaryContext) => Promise<Out>,
  limits?: { readonly maxBytes: number; readonly maxValues: number },
): MethodBinding {
  const call = async (request: Buffer, context: UnaryContext): Promise<Buffer> =>
    method.responseSerialize(await handler(decodeRequest(method, request, limits?.maxValues), context));
  return {
    ...handleUnreadUnary(method.path, limits?.maxBytes, async (read, context) => call(await read(), context)),
    call,
  };
}

/** A longer explanation is left out, so that the trailers stay within the 8 KiB that gRPC clients accept. */
const MAX_EXPLANATION_BYTES = 2_048;

/**
 * Binds a handler that starts before the request is read, so that it can refuse a caller at no cost.
 *
 * @param maxBytes Replaces `maxRequestBytes` of the server.
 */
export function handleUnreadUnary(
  path: string,
  maxBytes: number | undefined,
  handler: (read: RequestReader, context: UnaryContext) => Promise<Buffer>,
): MethodBinding {
  return {
    path,
    bind(server, context) {
      const run = async (call: ServerReadableStream<Buffer, Buffer>, answer: sendUnaryData<Buffer>): Promise<void> => {
        const fail = (error: unknown): void => {
          const { code, detail, reason, explanation } = toStatusError(error, path, context);
          const metadata = new Metadata();
          if (reason !== undefined) metadata.set(REASON_TRAILER, reason);
          const fields = explanation && Buffer.from(JSON.stringify(explanation));
          if (fields && fields.length <= MAX_EXPLANATION_BYTES) metadata.set(EXPLANATION_TRAILER, fields);
          answer({ code, details: detail, metadata });
        };
        try {
          const peer = await admitCall(call);
          if (call.cancelled) return;
          const metadata = (key: string): string | undefined => call.metadata.get(key)[0]?.toString();
          const reading = { maxBytes: maxBytes ?? context.maxRequestBytes, peer, context, fail };
          answer(null, await handler((onLength) => readRequest(call, reading, onLength), { peer, metadata }));
        } catch (error) {
          fail(error);
        }
      };
      const start: handleClientStreamingCall<Buffer, Buffer> = (call, answer) => void run(call, answer);
      // Register as a client stream, which has the same wire format. For a unary method, grpc-js would read the whole
      // request before starting the handler.
      return server.register(path, start, unchanged, unchanged, 'clientStream');
    },
  };
}
