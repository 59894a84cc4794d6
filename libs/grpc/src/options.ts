import type { ChannelOptions as GrpcOptions } from '@grpc/grpc-js';
import type { ServerOptions as Http2Options } from 'node:http2';
import type { ChannelOptions, ServerOptions } from './api.ts';

/** Every option that is passed to grpc-js and to Node's HTTP/2, with its reason. grpc-js' own defaults are unlimited. */

const KIB = 1024;
const MIB = 1024 * KIB;

export const DEFAULTS = {
  /** Frames of AccessService.Dial hold 64 KiB. Twice that leaves room for large memberships. */
  maxMessageBytes: 128 * KIB,
  /** Each begins within the read that brings it, and takes 0.1 ms of everybody's time. */
  maxConcurrentStreams: 100,
  queueLimitBytes: MIB,
  /** Slow handshakes are cut after this. */
  handshakeTimeoutMs: 10_000,
  connectTimeoutMs: 5_000,
} as const;

/**
 * The window for answers, which may have megabytes, and for payload. What clients send otherwise has HTTP/2's own window of 64 KiB, which fits
 * into the kernel's buffers. That matters: Node's HTTP/2 reads nothing while a write waits, so two ends with more would wait for each other.
 */
export const WIDE_WINDOW_BYTES = MIB;

/**
 * Per session, in MB (Node counts in 10^6 bytes): headers, frame queues, and messages that are not read. Above it Node stops reading
 * the whole connection: sixty streams whose windows are full do that, so it stays clear of what streams with readers need.
 */
const MAX_SESSION_MEMORY_MB = 64;

/** Eleven days: off, and still clear of the 2^31 where timers overflow after grpc-js has added its jitter. */
const NEVER_MS = 1_000_000_000;

const COMMON = {
  'grpc-node.max_session_memory': MAX_SESSION_MEMORY_MB,
  // Bookkeeping per message and connection that nothing reads.
  'grpc.enable_channelz': 0,
} as const satisfies GrpcOptions;

export function serverGrpcOptions(options: ServerOptions): GrpcOptions {
  const maxMessageBytes = options.maxMessageBytes ?? DEFAULTS.maxMessageBytes;
  return {
    ...COMMON,
    'grpc.max_concurrent_streams': DEFAULTS.maxConcurrentStreams,
    'grpc.max_receive_message_length': maxMessageBytes,
    'grpc.max_send_message_length': options.maxAnswerBytes ?? maxMessageBytes,
  };
}

export function channelGrpcOptions(options: ChannelOptions, authority: string): GrpcOptions {
  const maxMessageBytes = options.maxMessageBytes ?? DEFAULTS.maxMessageBytes;
  return {
    ...COMMON,
    'grpc.default_authority': authority,
    'grpc.max_receive_message_length': maxMessageBytes,
    'grpc.max_send_message_length': maxMessageBytes,
    'grpc-node.flow_control_window': WIDE_WINDOW_BYTES,
    // Otherwise all channels would share the first one's connection.
    'grpc.use_local_subchannel_pool': 1,
    'grpc.enable_http_proxy': 0,
    // Callers repeat calls themselves. Without a buffer for retries small messages cost a third less.
    'grpc.enable_retries': 0,
    'grpc.per_rpc_retry_buffer_size': 0,
    'grpc.service_config_disable_resolution': 1,
    'grpc.client_idle_timeout_ms': NEVER_MS,
    // No HTTP/2 keepalive options on purpose: a ping after GOAWAY kills the transport.
    'grpc.initial_reconnect_backoff_ms': NEVER_MS,
    'grpc.max_reconnect_backoff_ms': NEVER_MS,
  };
}

/**
 * What grpc-js does not pass on to Node's HTTP/2 server. The limits answer the known floods (rapid reset, MadeYouReset,
 * CONTINUATION, SETTINGS and PING floods); nghttp2 and Node close the session when one is passed.
 */
export const serverHttp2Options = ({ takesPayload = false }: ServerOptions): Http2Options => ({
  settings: {
    ...(takesPayload ? { initialWindowSize: WIDE_WINDOW_BYTES } : {}),
    maxConcurrentStreams: DEFAULTS.maxConcurrentStreams,
    maxHeaderListSize: 8 * KIB,
    enablePush: false,
  },
  maxSessionMemory: MAX_SESSION_MEMORY_MB,
  maxHeaderListPairs: 64,
  maxSettings: 32,
  maxOutstandingPings: 10,
  maxSessionInvalidFrames: 100,
  maxSessionRejectedStreams: 50,
  // Streams a peer may reset: a burst, then per second. An attack resets thousands.
  streamResetBurst: 200,
  streamResetRate: 50,
});
