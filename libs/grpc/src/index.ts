export type {
  GrpcChannel,
  GrpcServer,
  LifetimeOptions,
  MessageStream,
  MethodBinding,
  ServerFault,
  StreamEnd,
  StreamPeer,
} from './api.ts';
export { createChannel } from './channel.ts';
export { StatusError } from './errors.ts';
export { handleDuplex, handleStream, handleUnary } from './handlers.ts';
export { openLane } from './lanes.ts';
export type { LaneOptions, OpenLane } from './lanes.ts';
export { createServer } from './server.ts';
export { LANE_PROTOCOL } from './tls.ts';
