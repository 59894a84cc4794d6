/**
 * The data path of a user connection. A `Connection` forwards bytes between two endpoints, each of which is a socket,
 * a lane (`lane.ts`), a gRPC stream or a UDP flow (`datagrams/`). This package also owns resuming a connection on a new
 * lane (`resumable/`), mutual TLS, and fair scheduling of reads across connections.
 */
export type { PooledBuffer } from './buffer-pool.ts';
export { Connection } from './connection.ts';
export type { ConnectionResult } from './connection.ts';
export { DatagramPort, createUdpSocket } from './datagrams/datagram-port.ts';
export { DatagramEndpoint } from './datagrams/datagram-endpoint.ts';
export { UdpFlowTable } from './datagrams/flows.ts';
export { FrameStream } from './frame-stream.ts';
export type { ReadThrottle, ReadThrottleFactory } from './read-throttle.ts';
export { PreambleEndpoint } from './preamble-endpoint.ts';
export { IdleLanePool } from './idle-lanes.ts';
export { reclaimWhenQuiet } from './reclaim.ts';
export { HttpConnectionPool } from './http-pool.ts';
export { Lane, MAX_EARLY_DATA_BYTES, PeerTimeoutError } from './lane.ts';
export type { LaneMessage, DialTransport } from './lane.ts';
export { UNKNOWN_CONNECTION, RESUME_TIMEOUT_MS, ResumableConnections } from './resumable/resumable-connections.ts';
export type { ResumableSnapshot } from './resumable/resumable-connections.ts';
export { ResumableEndpoint } from './resumable/resumable-endpoint.ts';
export type { ResumeRequest } from './resumable/resumable-endpoint.ts';
export { ResumableClientEndpoint } from './resumable/client-endpoint.ts';
export {
  SSH_EARLY_DATA_TOKEN,
  isSshIdentification,
  peekEarlyData,
  recoverDial,
  sendEarlyData,
} from './resumable/early-data.ts';
export type { EarlyDataSource } from './resumable/early-data.ts';
export { RESUME_HEADROOM, classifyResumeFailure, parseResumeResponse } from './resumable/resume-path.ts';
export type { ResumeFailure, ResumePath, ResumeResult } from './resumable/resume-path.ts';
export { ResumeScheduler } from './resumable/resume-scheduler.ts';
export { AgentStandbyChannel } from './resumable/agent-standby.ts';
export { STANDBY_CONNECTION, isStandbyRequest } from './resumable/standby-channel.ts';
export {
  HTTP1_PROTOCOL,
  HTTP2_PROTOCOL,
  LANE_PROTOCOL,
  USER_HINT,
  TlsServer,
  isAbandonedHandshake,
  openLane,
  openMutualTls,
} from './mutual-tls.ts';
export type { MutualTlsOptions, SecuredConnection } from './mutual-tls.ts';
export {
  DIAL_OUTCOMES,
  RESET_REASONS,
  USER_ERROR_OUTCOMES,
  outcomeFromWire,
  outcomeToWire,
  reasonFromWire,
  reasonToWire,
} from './outcome.ts';
export type { DialOutcome, ResetReason } from './outcome.ts';
export { FairScheduler, READ_BUDGET, START_BUDGET } from './fair-scheduler.ts';
export { waitForSocketDelivery } from '@xylem/net/node-internals';
export { ControlLane } from './sealed/control-lane.ts';
export type { SealedControlMessage } from './sealed/control-lane.ts';
export { CiphertextRelay } from './sealed/relay.ts';
export {
  InvalidSiteProofError,
  SessionDeclinedError,
  WrongSealedPeerError,
  acceptSealedLane,
  openSealedLane,
} from './sealed/sealed-tls.ts';
export { TICKET_TTL_MS, createTicket, findTicket, isTicket } from './sealed/ticket.ts';
export { SessionPeer, UNKNOWN_PEER } from './session-peer.ts';
export type { PeerRefusal, StreamPeer } from './session-peer.ts';
export type { Endpoint, EndpointListener } from './endpoint.ts';
export { createDuplexPair } from './duplex-pair.ts';
export { SocketEndpoint, resetSocket } from './socket-endpoint.ts';
export { findSockets, parseSocketRows, readSocketTable, formatSocketTableAddress } from './socket-table.ts';
export type { SocketRow } from './socket-table.ts';
export {
  availableMemoryBytes,
  memoryBudgetBytes,
  MEMORY_COST,
  MemoryCharge,
  chargeMemory,
  chargeMemoryDuring,
  checkMemoryBudget,
  hasMemoryForTunnel,
  isMemoryLow,
  memoryBudgetUsed,
  setMemoryAside,
  setMemoryLimit,
  tunnelChargeBytes,
} from './memory-budget.ts';
export { FairShares } from './fair-shares.ts';
export type { Principal, Share } from './fair-shares.ts';
