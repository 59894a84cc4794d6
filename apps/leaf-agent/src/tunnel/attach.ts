import { systemResolver } from '@xylem/net/resolve';
import { ConnectError } from '@xylem/net';
import type { HttpProxy, TransportSelector } from '@xylem/net';
import type { DialFailure } from '@xylem/discovery';
import { errorCode, isIncarnation, isProxyId } from '@xylem/base';
import type { Incarnation, ProxyId } from '@xylem/base';
import { GrpcChannel } from '@xylem/grpc';
import type { MessageStream } from '@xylem/grpc';
import type { StreamPeer } from '@xylem/connection';
import { parseIdentity } from '@xylem/pki';
import type { TlsSource } from '@xylem/pki';
import { isShareSite } from '@xylem/policy';
import { carry, TunnelService } from '@xylem/wire';
import type { tunnel } from '@xylem/wire';
import { PROTOCOL_VERSIONS } from '../version.ts';

export type AgentControlStream = MessageStream<tunnel.AttachRequest, tunnel.AttachResponse>;

/** A tunnel connection whose hello/welcome handshake has completed. */
export interface AttachedTunnel {
  readonly channel: GrpcChannel;
  readonly stream: AgentControlStream;
  /** Control messages that follow the welcome. */
  readonly messages: AsyncIterator<tunnel.AttachResponse>;
  readonly proxy: ProxyId;
  readonly incarnation: Incarnation;
  readonly via: ProxyId | undefined;
  readonly pingIntervalMs: number;
  readonly deadAfterMs: number;
  /** The longest keepalive interval that the agent may request. Set only if the root proxy treats the tunnel as metered. */
  readonly maxIdleMs?: number | undefined;
}

export type AttachResult = { readonly kind: 'attached'; readonly attached: AttachedTunnel } | AttachFailure;

export interface AttachFailure {
  readonly kind: 'failed';
  readonly reason: DialFailure;
  readonly retryAfterMs: number;
  readonly detail: string;
  /** Set if the connection itself failed. */
  readonly error?: Pick<ConnectError, 'reason' | 'hint'>;
}

export interface AttachOptions {
  /** The load balancer's host:port. */
  readonly root: string;
  /** HTTP proxy through which to reach the load balancer, if any. */
  readonly proxy: HttpProxy | undefined;
  /** Chooses between direct TLS and a WebSocket. Without it, connections are direct. */
  readonly transport?: TransportSelector | undefined;
  readonly domain: string;
  readonly tls: TlsSource;
  /** The hello to send. `clockMs` is filled in at the time of sending. */
  readonly hello: Omit<tunnel.AgentHello, 'clockMs'>;
  /** Returns the reason to reject the root proxy's certificate, or undefined if it is acceptable. */
  readonly refusal: (peer: StreamPeer | undefined) => string | undefined;
  /** Called when either side rejects the other's certificate, as after a CA rotation, so that the agent can renew. */
  readonly denied: () => void;
  /** Timeout for the whole attempt, up to receiving the welcome. */
  readonly timeoutMs: number;
  readonly signal: AbortSignal;
}

/** gRPC status code. */
const PERMISSION_DENIED = 7;
/** Fraction of the timeout allowed for connecting. The rest is left for the root proxy's welcome. */
const CONNECT_SHARE = 0.75;
/**
 * Time allowed for diagnosing a stalled handshake, as a fraction of the connect timeout. Connecting and diagnosing
 * together fit in the dial's timeout.
 */
const PROBE_SHARE = 0.3;
/**
 * The message does not claim overload as certain, because a load balancer that terminates TLS may send the same alert
 * if it has no certificate for the name.
 */
const BUSY =
  'the TLS handshake was refused with an internal error, which may indicate an overloaded root proxy; retrying later';
/**
 * Retry delay after a root proxy reports overload, jittered up to 2x. An overloaded root proxy has 5 s of handshakes
 * queued and would reject an earlier retry.
 */
const BUSY_RETRY_MS = 6_000;
/** A root proxy of 0.8 denies and audits each of a share's attempts. The dial planner lengthens this delay each time. */
const SHARE_DENIED_RETRY_MS = 1_000;
/** Accepted range for the ping interval and liveness timeout in a welcome. */
const PING_LIMITS_MS = { min: 10, max: 600_000 } as const;

/**
 * Opens a tunnel: makes exactly one TCP connection to the load balancer, names the target root proxy in the TLS server
 * name, sends the hello and reads the welcome. Resolves within `timeoutMs`, and closes the connection on failure.
 */
export async function attach(options: AttachOptions): Promise<AttachResult> {
  if (options.signal.aborted) return failed('timeout', 'the dial was cancelled');
  const channel = createRootChannel(options, options.hello.wantedProxy, Math.ceil(options.timeoutMs * CONNECT_SHARE));
  const overdue = Promise.withResolvers<AttachResult>();
  const timer = setTimeout(
    () => overdue.resolve(failed('timeout', "timed out waiting for the root proxy's welcome message")),
    options.timeoutMs,
  );
  const onAbort = (): void => overdue.resolve(failed('timeout', 'the dial was cancelled'));
  options.signal.addEventListener('abort', onAbort);
  const result = await Promise.race([handshake(channel, options), overdue.promise]);
  clearTimeout(timer);
  options.signal.removeEventListener('abort', onAbort);
  if (result.kind === 'failed') channel.close();
  return result;
}

/** Returns an unconnected channel to a root proxy. If `wantedProxy` is empty, the load balancer chooses one. */
export function createRootChannel(
  options: Pick<AttachOptions, 'root' | 'proxy' | 'transport' | 'tls' | 'domain'>,
  wantedProxy: string,
  timeoutMs: number,
): GrpcChannel {
  return new GrpcChannel({
    address: options.root,
    proxy: options.proxy,
    transport: options.transport,
    tls: options.tls,
    // This resolver avoids getaddrinfo, so a slow DNS server cannot block the thread pool used for file I/O and crypto.
    resolve: systemResolver,
    probeWaitMs: timeoutMs * PROBE_SHARE,
    serverName: wantedProxy === '' ? options.domain : `${wantedProxy}.${options.domain}`,
    isTunnel: true,
    timeoutMs,
  });
}

async function handshake(
  channel: GrpcChannel,
  { hello, domain, refusal, denied }: AttachOptions,
): Promise<AttachResult> {
  try {
    await channel.connect();
  } catch (error) {
    if (error instanceof ConnectError && error.reason === 'untrusted-ca') denied();
    return connectFailure(error);
  }
  const revoked = refusal(channel.peer);
  if (revoked !== undefined) return failed('handshake', revoked);
  channel.stopKeepalives();
  const stream: AgentControlStream = channel.stream(TunnelService.attach);
  stream.send({ kind: { $case: 'hello', value: { ...hello, clockMs: BigInt(Date.now()) } } });
  const messages = stream[Symbol.asyncIterator]();
  const first = await messages.next();
  if (first.done === true) {
    const end = await stream.closed;
    const isDenied = end.kind === 'failed' && end.code === PERMISSION_DENIED;
    if (isDenied) denied();
    return failed(
      'lost',
      end.kind === 'ended' ? 'the root proxy closed the stream before sending its welcome message' : end.detail,
      isDenied && isShareSite(hello.leaf) ? SHARE_DENIED_RETRY_MS : 0,
    );
  }
  const { kind } = first.value;
  if (kind?.$case === 'refused') return refusedBy(kind.value);
  if (kind?.$case !== 'welcome') return failed('refused', "the root proxy's first message was not a welcome message");
  const welcome = readWelcome(kind.value, describePeer(channel, domain));
  return typeof welcome === 'string'
    ? failed('handshake', welcome)
    : { kind: 'attached', attached: { channel, stream, messages, ...welcome } };
}

type Welcome = Omit<AttachedTunnel, 'channel' | 'stream' | 'messages'>;

/** Validates the welcome against the verified certificate. Returns an error message if it is invalid. */
function readWelcome(welcome: tunnel.ProxyWelcome, identity: string): Welcome | string {
  const { version, proxy, incarnation, via, pingIntervalMs, deadAfterMs, maxIdleMs } = welcome;
  if (version < PROTOCOL_VERSIONS.min || version > PROTOCOL_VERSIONS.max) {
    return `the root proxy chose protocol version ${version}, but this agent supports ${PROTOCOL_VERSIONS.min} to ${PROTOCOL_VERSIONS.max}`;
  }
  if (!isProxyId(proxy) || !isIncarnation(incarnation))
    return "the root proxy's welcome message has an invalid ID or registration number";
  if (identity !== proxy)
    return `identity mismatch: the welcome message is from root proxy ${proxy}, but the certificate is for ${identity}`;
  if (via !== '' && !isProxyId(via))
    return "the root proxy's welcome message has an invalid ID for the relaying root proxy";
  const { min, max } = PING_LIMITS_MS;
  if (pingIntervalMs < min || deadAfterMs <= pingIntervalMs || deadAfterMs > max) {
    return `the root proxy's welcome message has invalid keepalive settings: ping interval ${pingIntervalMs} ms, timeout ${deadAfterMs} ms`;
  }
  return { proxy, incarnation, via: via === '' ? undefined : via, pingIntervalMs, deadAfterMs, maxIdleMs };
}

/** Returns the root proxy ID in the peer certificate, or a description of the identity if it is not a root proxy. */
function describePeer(channel: GrpcChannel, domain: string): string {
  const identity = parseIdentity(channel.peer?.uris ?? [], domain);
  if (identity.kind === 'proxy') return identity.proxy;
  return identity.kind === 'problem' ? `an invalid identity (${identity.detail})` : `a ${identity.kind}`;
}

function refusedBy({ reason, detail, retryAfterMs }: tunnel.Refused): AttachResult {
  const duplicate = reason === carry.Reason.REASON_DUPLICATE_ID;
  return { kind: 'failed', reason: duplicate ? 'duplicate-id' : 'refused', retryAfterMs, detail };
}

function connectFailure(error: unknown): AttachResult {
  if (!(error instanceof ConnectError)) throw error;
  const failure = (reason: DialFailure): AttachFailure => ({ ...failed(reason, error.message), error });
  switch (error.stage) {
    case 'resolve':
    case 'tcp':
      return failure('unreachable');
    case 'tls':
      return isBusy(error.cause) ? failed('refused', BUSY, BUSY_RETRY_MS) : failure('handshake');
    case 'http2':
      return failure('handshake');
    case 'deadline':
      return failure('timeout');
  }
}

/** Detects the plaintext TLS alert that an overloaded root proxy sends. The alert does not authenticate the sender. */
function isBusy(cause: unknown): boolean {
  return errorCode(cause) === 'ERR_SSL_TLSV1_ALERT_INTERNAL_ERROR';
}

function failed(reason: DialFailure, detail: string, retryAfterMs = 0): AttachFailure {
  return { kind: 'failed', reason, retryAfterMs, detail };
}
