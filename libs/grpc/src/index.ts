export type { LifetimeOptions, MethodBinding, ServerFault, ServerOptions, StreamEnd } from './api.ts';
export { GrpcChannel } from './channel.ts';
export { StatusError } from './errors.ts';
export { handleDuplex, handleStream, handleUnary } from './handlers.ts';
export { MessageStream } from './message-stream.ts';
export { GrpcServer } from './server.ts';
export { SessionLife } from './session-life.ts';
