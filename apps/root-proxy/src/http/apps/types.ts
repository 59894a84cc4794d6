import type { HttpExchange } from '@xylem/http-proxy';
import type { WebApp } from '@xylem/policy';
import type { PublishedDial } from '@xylem/proxy/auth/authorizer';

/** What a request's connection says about the client. */
export interface ClientConnection {
  /** The TLS server name. */
  readonly serverName?: string | undefined;
  /** The hash of the public key of the client's certificate. */
  readonly certificate?: string | undefined;
  /** The host:port that the client connected to. Undefined behind a load balancer that terminates TLS. */
  readonly destination?: string | undefined;
  /** Whether the request came through a proxy that is not a listed balancer. */
  readonly isAddressHidden?: boolean;
  /** When the request arrived, by `now()`. It may have waited for its turn since. */
  readonly receivedAt?: number;
}

export interface AppRequest {
  readonly exchange: HttpExchange;
  /** The request target in origin form, such as `/path?query`, or `*`. */
  readonly path: string;
  /** The app, with the upstream of the route that the path selects. */
  readonly app: WebApp;
  /** How this request is authenticated. An app that has keys accepts either a key or a sign-in. */
  readonly authMethod: 'public' | 'key' | 'sign-in';
  /** The publication at this host name or, for an app in the policy, the publications that store the app's keys. */
  readonly publications: readonly PublishedDial[];
  /** The app's host name, normalized and without a port. */
  readonly host: string;
  /** The name under which the policy lists the app. It differs from `host` for a wildcard. */
  readonly key: string;
  /** `host`, with the public port if that is not the default. */
  readonly authority: string;
  /** The scheme that the client used. */
  readonly scheme: 'http' | 'https';
  /** Client address as host:port. */
  readonly source: string;
  /** Client IP address. */
  readonly clientAddress: string;
  /** The address to compare with sources. Undefined if a proxy that is not a listed balancer hides the client. */
  readonly verifiedAddress: string | undefined;
  /** The hash of the public key of the certificate that the client presented for this host. */
  readonly certificate: string | undefined;
}

/** What is known about a request before its app is looked up. */
export interface Arrival extends Pick<AppRequest, 'exchange' | 'host' | 'scheme' | 'source'> {
  /** By `now()`. */
  readonly receivedAt: number;
}
