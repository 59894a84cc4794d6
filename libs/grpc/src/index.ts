export type { LifetimeOptions, MethodBinding, ServerFault, ServerOptions, StreamEnd, StreamPeer } from './api.ts';
export { GrpcChannel } from './channel.ts';
export { StatusError } from './errors.ts';
export { handleDuplex, handleStream, handleUnary } from './handlers.ts';
export { MessageStream } from './message-stream.ts';
export { GrpcServer } from './server.ts';
export { SessionLife } from './session-life.ts';
export { HTTP2_PROTOCOL, LANE_PROTOCOL, openLane, TlsServer } from './tls.ts';
export type { MutualTlsWay, Secured } from './tls.ts';
