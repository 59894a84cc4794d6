export { connectError, ConnectError, noAnswer, SERVER_CLOSED } from './connect-error.ts';
export type { ConnectStage } from './connect-error.ts';
export { Connection } from './connection.ts';
export type { ConnectionEnd } from './connection.ts';
export { failWhenCut } from './cut-answer.ts';
export { DatagramPort, udpSocket } from './datagrams/datagram-port.ts';
export { DatagramSide } from './datagrams/datagram-side.ts';
export { Flows } from './datagrams/flows.ts';
export { FrameStream } from './frame-stream.ts';
export type { Gate, OpenGate } from './gate.ts';
export { HeadedSide } from './headed-side.ts';
export { formatHostPort, parseAddress, parseHostPort, quoteAddress, readHostPort } from './host-port.ts';
export type { HostPort } from './host-port.ts';
export { HttpProxy } from './http-proxy.ts';
export { IdleLanes } from './idle-lanes.ts';
export { KeptConnections, OF_CONNECTION } from './kept-connections.ts';
export type { Way } from './kept-connections.ts';
export { Lane, PeerTimeoutError } from './lane.ts';
export type { LaneMessage, Requester } from './lane.ts';
export { LastingConnections } from './lasting/lasting-connections.ts';
export { LastingSide } from './lasting/lasting-side.ts';
export { notResumed, readResumed, UsersEnd } from './lasting/users-end.ts';
export type { Resume, Resumed } from './lasting/users-end.ts';
export { openTls, TCP_KEEPALIVE } from './open-tls.ts';
export type { TlsWay } from './open-tls.ts';
export {
  DIAL_OUTCOMES,
  outcomeFromWire,
  outcomeToWire,
  reasonFromWire,
  RESET_REASONS,
  USERS_MISTAKES,
} from './outcome.ts';
export type { DialOutcome, ResetReason } from './outcome.ts';
export { Pacer, READS, STARTS } from './pacer.ts';
export { socketsDelivered } from './reset-on-exit.ts';
export type { Side, SideListener } from './side.ts';
export { resetSocket, SocketSide } from './socket-side.ts';
export { findSockets, parseSocketRows, readSocketTable, tableAddress } from './socket-table.ts';
export type { SocketRow } from './socket-table.ts';
export { bind, connectionKey, farAddressOf } from './sockets.ts';
export { MEMORY_BYTES } from './stalled.ts';
