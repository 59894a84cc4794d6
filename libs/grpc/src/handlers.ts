import { Metadata, status as Status } from '@grpc/grpc-js';
import type {
  handleBidiStreamingCall,
  MethodDefinition,
  sendUnaryData,
  Server,
  ServerDuplexStream,
  ServerUnaryCall,
} from '@grpc/grpc-js';
import { FairScheduler, START_BUDGET } from '@xylem/connection';
import type { StreamPeer } from '@xylem/connection';
import type { HandlerContext, MethodBinding, UnaryContext } from './api.ts';
import { REASON_TRAILER, StatusError } from './errors.ts';
import { MessageStream } from './message-stream.ts';
import { getAdmittedPeer, failCall, createServerTransport } from './server-stream.ts';

/**
 * Adapts async functions to grpc-js handlers, since grpc-js catches only synchronous errors. A thrown StatusError
 * becomes the call's status. Any other error is reported through `onFault`, and the peer sees only INTERNAL.
 */

/** Schedules calls fairly by peer, so that a burst from one peer does not delay the others. */
const starts = new FairScheduler(START_BUDGET);

/** Waits until the call is scheduled and returns its peer. Rejects with a StatusError if the peer was refused. */
async function admitCall(call: ServerDuplexStream<unknown, unknown> | ServerUnaryCall<unknown, unknown>) {
  const peer = getAdmittedPeer(call);
  await starts.turn(peer.uris.join());
  return peer;
}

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
      return registerBidi(server, path, unchanged, unchanged, (call) => void run(call));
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
      return registerBidi(server, path, method.responseSerialize, method.requestDeserialize, (call) => void run(call));
    },
  };
}

function registerBidi<In, Out>(
  server: Server,
  path: string,
  serialize: (message: Out) => Buffer,
  deserialize: (bytes: Buffer) => In,
  start: handleBidiStreamingCall<In, Out>,
): boolean {
  return server.register(path, start, serialize, deserialize, 'bidi');
}

/** Defines a unary method whose messages stay encoded. */
export function encodedMethod(path: string): MethodDefinition<Buffer, Buffer> {
  const requests = { requestStream: false, requestSerialize: unchanged, requestDeserialize: unchanged };
  return { path, ...requests, responseStream: false, responseSerialize: unchanged, responseDeserialize: unchanged };
}

/** Throws INVALID_ARGUMENT if the bytes are not a request of the method. */
export function decodeRequest<In, Out>(method: MethodDefinition<In, Out>, bytes: Buffer): In {
  try {
    return method.requestDeserialize(bytes);
  } catch {
    throw new StatusError(Status.INVALID_ARGUMENT, 'the request is not a valid protobuf message');
  }
}

/** Binds a handler for a unary method. */
export function handleUnary<In, Out>(
  method: MethodDefinition<In, Out>,
  handler: (request: In, context: UnaryContext) => Promise<Out>,
): MethodBinding {
  const { path } = method;
  return {
    path,
    call: async (request, context) => method.responseSerialize(await handler(decodeRequest(method, request), context)),
    bind(server, context) {
      const run = async (call: ServerUnaryCall<In, Out>, answer: sendUnaryData<Out>): Promise<void> => {
        try {
          const peer = await admitCall(call);
          if (call.cancelled) return;
          const metadata = (key: string): string | undefined => call.metadata.get(key)[0]?.toString();
          answer(null, await handler(call.request, { peer, metadata }));
        } catch (error) {
          const { code, detail, reason } = toStatusError(error, path, context);
          const metadata = new Metadata();
          if (reason !== undefined) metadata.set(REASON_TRAILER, reason);
          answer({ code, details: detail, metadata });
        }
      };
      const start = (call: ServerUnaryCall<In, Out>, answer: sendUnaryData<Out>): void => void run(call, answer);
      return server.register(path, start, method.responseSerialize, method.requestDeserialize, 'unary');
    },
  };
}
