/**
 * gRPC clients and servers over mutual TLS, built on @grpc/grpc-js. This package adds single-connection channels, async
 * handlers, message streams with bounded queues, HTTP/2 flood limits, session expiry, health checks and reflection.
 */
export type { SessionLifetimeOptions, MethodBinding, ServerFault, GrpcServerOptions, StreamEnd } from './types.ts';
export { ArrivalWatch } from './arrivals.ts';
export { GrpcChannel, TIMEOUT_HEADER } from './channel.ts';
export { StatusError, explainUnanswered } from './errors.ts';
export {
  decodeRequest,
  encodedMethod,
  handleDuplex,
  handleStream,
  handleUnary,
  handleUnreadUnary,
} from './handlers.ts';
export { MessageStream } from './message-stream.ts';
export { checkRequestSize } from './request-guard.ts';
export { GrpcServer } from './server.ts';
export { SessionLifetime } from './session-lifetime.ts';
export { TransferWindow } from './transfer-window.ts';
