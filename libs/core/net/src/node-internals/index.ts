/**
 * The only place that uses private interfaces of Node. docs/internals/private-interfaces.md says what each use gains
 * and what happens without it.
 */
export { ParkedSocket, SocketParker, bindWithoutAccepting, collectParked } from './parked-sockets.ts';
export type { Parked } from './parked-sockets.ts';
export { resetOnExit, waitForSocketDelivery } from './reset-on-exit.ts';
export { readIntoSharedBuffer } from './shared-reader.ts';
export type { StreamReader } from './shared-reader.ts';
export { interceptWrites, writeLargeChunksSeparately } from './socket-writes.ts';
export type { WriteCallback } from './socket-writes.ts';
export { replaceStandardInput } from './standard-input.ts';
