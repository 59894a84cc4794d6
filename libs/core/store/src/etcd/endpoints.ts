import { isIP } from 'node:net';
import { checkServerIdentity } from 'node:tls';
import { Channel, credentials } from '@grpc/grpc-js';
import type { ChannelCredentials, ChannelOptions, ClientOptions, VerifyOptions } from '@grpc/grpc-js';
import { installTrustedCas } from '@xylem/net';
import { toResolvedTarget } from './name-resolver.ts';

/** PEM texts for `https` endpoints. Never logged. */
export interface EtcdTls {
  readonly ca: string;
  readonly cert?: string | undefined;
  readonly key?: string | undefined;
}

export interface EtcdEndpoint {
  /** The URL as configured, for messages. */
  readonly url: string;
  /** `host:port` for grpc-js. */
  readonly target: string;
}

const ENDPOINT = /^(https?):\/\/(\[[0-9A-Fa-f:.]+\]|[A-Za-z0-9._-]+):([0-9]{1,5})\/?$/;
/** etcd closes connections that ping more often than every 5 s. */
const KEEPALIVE_TIME_MS = 10_000;
const KEEPALIVE_TIMEOUT_MS = 3_000;
const MAX_MESSAGE_BYTES = 16 * 1024 * 1024;

/** Parses etcd URLs. Throws a RangeError that names an invalid endpoint and the expected format. */
export function parseEndpoints(urls: readonly string[]): readonly EtcdEndpoint[] {
  if (urls.length === 0)
    throw new RangeError('no etcd endpoint is configured; set at least one, such as http://etcd:2379');
  const schemes = new Set<string>();
  const endpoints = urls.map((url) => {
    const [, scheme, host, port] = ENDPOINT.exec(url) ?? [];
    if (scheme === undefined || host === undefined || !(Number(port) >= 1 && Number(port) <= 65_535)) {
      throw new RangeError(`etcd endpoint ${JSON.stringify(url)}: expected http://host:port or https://host:port`);
    }
    schemes.add(scheme);
    return { url, target: `${host}:${port}` };
  });
  if (schemes.size > 1)
    throw new RangeError('etcd endpoints: use all http or all https; mixing them could send secrets unencrypted');
  return endpoints;
}

export function channelCredentials(endpoints: readonly EtcdEndpoint[], tls: EtcdTls | undefined): ChannelCredentials {
  return isSecure(endpoints) ? tlsCredentials(tls) : credentials.createInsecure();
}

function tlsCredentials(tls: EtcdTls | undefined, verify?: VerifyOptions): ChannelCredentials {
  if (tls === undefined) installTrustedCas();
  return credentials.createSsl(pem(tls?.ca), pem(tls?.key), pem(tls?.cert), verify);
}

export function isSecure(endpoints: readonly EtcdEndpoint[]): boolean {
  return endpoints.some((endpoint) => endpoint.url.startsWith('https:'));
}

/** Channel options for a dedicated connection that reconnects quickly and never uses an HTTP proxy. */
const CHANNEL_OPTIONS: ChannelOptions = {
  'grpc.use_local_subchannel_pool': 1,
  'grpc.enable_http_proxy': 0,
  'grpc.initial_reconnect_backoff_ms': 100,
  'grpc.min_reconnect_backoff_ms': 100,
  'grpc.max_reconnect_backoff_ms': 1_000,
  'grpc.keepalive_time_ms': KEEPALIVE_TIME_MS,
  'grpc.keepalive_timeout_ms': KEEPALIVE_TIMEOUT_MS,
  'grpc.max_receive_message_length': MAX_MESSAGE_BYTES,
  'grpc.max_send_message_length': MAX_MESSAGE_BYTES,
};

/** The TLS server name (SNI) that is sent to an endpoint with an IP address. etcd ignores it. */
const PLACEHOLDER_SERVER_NAME = 'etcd.invalid';

/**
 * Returns the options for a gRPC client of one endpoint.
 *
 * grpc-js always sends a TLS server name, even if the host is an IP address, which RFC 6066 forbids and Node.js
 * rejects. Such an endpoint gets a placeholder name, and its certificate is still verified against the IP address.
 */
export function clientOptions(endpoint: EtcdEndpoint, tls: EtcdTls | undefined): ClientOptions {
  const host = endpoint.target.replace(/:\d+$/, '').replaceAll(/[[\]]/g, '');
  if (isIP(host) === 0)
    return {
      ...CHANNEL_OPTIONS,
      channelFactoryOverride: (target, given, options) => new Channel(toResolvedTarget(target), given, options),
    };
  if (!isSecure([endpoint])) return CHANNEL_OPTIONS;
  const verified = tlsCredentials(tls, { checkServerIdentity: (_, peer) => checkServerIdentity(host, peer) });
  return {
    ...CHANNEL_OPTIONS,
    'grpc.ssl_target_name_override': PLACEHOLDER_SERVER_NAME,
    // The etcd3 package builds its own credentials and accepts no verification callback, so they are replaced here.
    channelFactoryOverride: (target, _, options) => new Channel(target, verified, options),
  };
}

/** Selects an endpoint, using the same one until it fails and then moving to the next. */
export class EndpointRing {
  readonly #endpoints: readonly EtcdEndpoint[];
  #index = 0;

  constructor(endpoints: readonly EtcdEndpoint[]) {
    this.#endpoints = endpoints;
  }

  get index(): number {
    return this.#index;
  }

  get current(): EtcdEndpoint {
    const endpoint = this.#endpoints[this.#index];
    if (endpoint === undefined) throw new Error('at least one etcd endpoint is required');
    return endpoint;
  }

  /** Returns the indexes of all endpoints, starting with the current one. */
  indexes(): readonly number[] {
    return this.#endpoints.map((_, offset) => (this.#index + offset) % this.#endpoints.length);
  }

  select(index: number): void {
    this.#index = index;
  }

  /** Records a failure at an endpoint. Only a failure at the current endpoint advances the ring. */
  failed(index: number): void {
    if (index === this.#index) this.#index = (this.#index + 1) % this.#endpoints.length;
  }
}

function pem(text: string | undefined): Buffer | null {
  return text === undefined ? null : Buffer.from(text);
}
