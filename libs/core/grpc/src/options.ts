import type { ChannelOptions as GrpcOptions } from '@grpc/grpc-js';
import type { ServerOptions as Http2Options } from 'node:http2';
import type { GrpcChannelOptions, GrpcServerOptions } from './types.ts';

/**
 * The options that are passed to grpc-js and to Node's HTTP/2 module. Most of them set limits that grpc-js does not
 * have by default.
 */

const KIB = 1024;
const MIB = 1024 * KIB;

export const DEFAULTS = {
  /** AccessService.Dial frames hold up to 64 KiB. The limit is twice that, to leave room for large membership lists. */
  maxMessageBytes: 128 * KIB,
  /**
   * Kept low because each stream starts synchronously when its headers are read, which blocks the event loop for about
   * 0.1 ms.
   */
  maxConcurrentStreams: 100,
  /**
   * Limit on the total size of one peer's partially received unary requests, in addition to one message of the maximum
   * size.
   */
  spareArrivingBytes: 16 * MIB,
  /** A peer that leaves this much unread is considered dead. */
  queueLimitBytes: MIB,
  /** Handshakes that take longer are aborted. */
  handshakeTimeoutMs: 10_000,
  connectTimeoutMs: 5_000,
} as const;

/**
 * Flow control window for large responses and payload. Other client data uses HTTP/2's default of 64 KiB, which fits in
 * the kernel's buffers. Node's HTTP/2 stops reading while a write is blocked, so large windows both ways can deadlock.
 */
export const WIDE_WINDOW_BYTES = MIB;

/**
 * Memory limit per session in MB (10^6 bytes), covering headers, frame queues and unread messages. Above the limit,
 * Node stops reading the whole connection. Reaching it takes about sixty streams with full flow control windows, far
 * more than a peer that keeps reading ever needs.
 */
const MAX_SESSION_MEMORY_MB = 64;

/**
 * A duration of eleven days, which effectively disables a timeout. It stays below the 2^31 ms timer limit even after
 * grpc-js adds jitter.
 */
const NEVER_MS = 1_000_000_000;

const COMMON = {
  'grpc-node.max_session_memory': MAX_SESSION_MEMORY_MB,
  // channelz adds bookkeeping per message and connection, and Xylem does not use it.
  'grpc.enable_channelz': 0,
} as const satisfies GrpcOptions;

export function serverGrpcOptions(options: GrpcServerOptions): GrpcOptions {
  const maxMessageBytes = options.maxMessageBytes ?? DEFAULTS.maxMessageBytes;
  return {
    ...COMMON,
    'grpc.max_concurrent_streams': DEFAULTS.maxConcurrentStreams,
    'grpc.max_receive_message_length': maxMessageBytes,
    'grpc.max_send_message_length': options.maxAnswerBytes ?? maxMessageBytes,
  };
}

export function channelGrpcOptions(options: GrpcChannelOptions, authority: string): GrpcOptions {
  const maxMessageBytes = options.maxMessageBytes ?? DEFAULTS.maxMessageBytes;
  return {
    ...COMMON,
    'grpc.default_authority': authority,
    'grpc.max_receive_message_length': maxMessageBytes,
    'grpc.max_send_message_length': maxMessageBytes,
    'grpc-node.flow_control_window': WIDE_WINDOW_BYTES,
    // Without this option, all channels would share the first channel's connection.
    'grpc.use_local_subchannel_pool': 1,
    'grpc.enable_http_proxy': 0,
    // Callers handle retries themselves. Disabling the retry buffer makes small messages about a third cheaper.
    'grpc.enable_retries': 0,
    'grpc.per_rpc_retry_buffer_size': 0,
    'grpc.service_config_disable_resolution': 1,
    'grpc.client_idle_timeout_ms': NEVER_MS,
    // HTTP/2 keepalive is deliberately disabled, because a ping after GOAWAY kills the transport.
    'grpc.initial_reconnect_backoff_ms': NEVER_MS,
    'grpc.max_reconnect_backoff_ms': NEVER_MS,
  };
}

/**
 * HTTP/2 server options that grpc-js does not expose. The limits mitigate known floods (rapid reset, MadeYouReset,
 * CONTINUATION, SETTINGS and PING); nghttp2 and Node close a session that exceeds one.
 */
export const serverHttp2Options = ({ takesPayload = false }: GrpcServerOptions): Http2Options => ({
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
  // Node counts a cancelled call as open until the next turn of the event loop, and may reject all that replace them.
  maxSessionRejectedStreams: 3 * DEFAULTS.maxConcurrentStreams,
  // Rate limit on stream resets by the peer (burst, then per second). A channel cannot move to a new connection, so
  // the limit is well above what timeouts cause: every one of the concurrent calls, once a second.
  streamResetBurst: 10 * DEFAULTS.maxConcurrentStreams,
  streamResetRate: 5 * DEFAULTS.maxConcurrentStreams,
});
