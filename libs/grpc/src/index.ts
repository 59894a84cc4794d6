export type { LifetimeOptions, MethodBinding, ServerFault, StreamEnd, StreamPeer } from './api.ts';
export { GrpcChannel } from './channel.ts';
export { StatusError } from './errors.ts';
export { handleDuplex, handleStream, handleUnary } from './handlers.ts';
export { openLane } from './lanes.ts';
export type { LaneOptions, OpenLane } from './lanes.ts';
export { MessageStream } from './message-stream.ts';
export { GrpcServer } from './server.ts';
export { LANE_PROTOCOL } from './tls.ts';
