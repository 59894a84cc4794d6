/**
 * The data path of a user connection. A `Connection` forwards bytes between two endpoints, each of which is a socket,
 * a lane (`lane.ts`), a gRPC stream or a UDP flow (`datagrams/`). This package also owns resuming a connection on a new
 * lane (`resumable/`), mutual TLS, and fair scheduling of reads across connections.
 */
export { Connection } from './connection.ts';
export type { ConnectionEnd } from './connection.ts';
export { failWhenCut } from './truncated-response.ts';
export { DatagramPort, udpSocket } from './datagrams/datagram-port.ts';
export { DatagramSide } from './datagrams/datagram-endpoint.ts';
export { Flows } from './datagrams/flows.ts';
export { FrameStream } from './frame-stream.ts';
export type { Gate, OpenGate } from './read-throttle.ts';
export { HeadedSide } from './preamble-endpoint.ts';
export { IdleLanes } from './idle-lanes.ts';
export { KeptConnections, OF_CONNECTION } from './http-pool.ts';
export type { Way } from './http-pool.ts';
export { Lane, PeerTimeoutError } from './lane.ts';
export type { LaneMessage, Requester } from './lane.ts';
export { LastingConnections } from './resumable/resumable-connections.ts';
export { LastingSide } from './resumable/resumable-endpoint.ts';
export { UsersEnd, notResumed, readResumed } from './resumable/client-endpoint.ts';
export type { Resume, Resumed } from './resumable/client-endpoint.ts';
export { HTTP2_PROTOCOL, LANE_PROTOCOL, TlsServer, openLane, openMutualTls } from './mutual-tls.ts';
export type { MutualTlsWay, Secured } from './mutual-tls.ts';
export {
  DIAL_OUTCOMES,
  RESET_REASONS,
  USERS_MISTAKES,
  outcomeFromWire,
  outcomeToWire,
  reasonFromWire,
} from './outcome.ts';
export type { DialOutcome, ResetReason } from './outcome.ts';
export { Pacer, READS, STARTS } from './fair-scheduler.ts';
export { socketsDelivered } from './reset-on-exit.ts';
export { SessionPeer, UNKNOWN_PEER } from './session-peer.ts';
export type { StreamPeer } from './session-peer.ts';
export type { Side, SideListener } from './endpoint.ts';
export { SocketSide, resetSocket } from './socket-endpoint.ts';
export { findSockets, parseSocketRows, readSocketTable, tableAddress } from './socket-table.ts';
export type { SocketRow } from './socket-table.ts';
export { MEMORY_BYTES } from './stalled.ts';
