/**
 * The interfaces between a root proxy and its features: FeatureHost provides services, and ProxyFeature provides hooks.
 */
import type { Socket } from 'node:net';
import type { MethodDefinition } from '@grpc/grpc-js';
import type { AuditLog } from '@xylem/audit';
import type { TlsSource } from '@xylem/pki';
import type { Telemetry } from '@xylem/service';
import type { BucketStorage } from '@xylem/service/storage';
import type { access } from '@xylem/wire/access';
import type { DialAuthorizer } from './auth/authorizer.ts';
import type { AuthenticatedUser, TokenAuthFailure } from './auth/principal.ts';
import type { IncomingConnection } from './net/clients.ts';
import type { Dialer } from './routing/in-process.ts';

/** Calls a registry or another root proxy. Rejects with a StatusError. */
interface UnaryClient {
  unary<Request, Response>(
    method: MethodDefinition<Request, Response>,
    request: Request,
    deadlineMs?: number,
  ): Promise<Response>;
}

export interface FeatureHost {
  readonly proxy: string;
  readonly domain: string;
  readonly tls: TlsSource;
  readonly telemetry: Telemetry;
  readonly audit: AuditLog;
  /** Whether to reject requests while the audit log cannot be written (`audit.required`). */
  readonly isAuditRequired: boolean;
  /** How long a client may be unresponsive before it is disconnected (`limits.clientTimeoutMs`). */
  readonly clientTimeoutMs: number;
  readonly storage: BucketStorage | undefined;
  readonly authorizer: DialAuthorizer;
  readonly dials: Dialer;
  /** The current registry. */
  readonly link: UnaryClient;
  readonly peers: { names(): readonly string[]; get(proxy: string): UnaryClient | undefined };
  /** `fileGaps` describes each root proxy that is neither a peer nor has left its files to the others. */
  readonly roster: { listAbsent(sinceMs: number): Promise<{ readonly fileGaps: readonly string[] }> };
  readonly sessions: { enter(token: string): Promise<AuthenticatedUser | TokenAuthFailure> };
  readonly signIn: {
    /** Redeems a one-time code that the web UI has shown to a user. */
    withLink(
      link: string,
    ): { readonly kind: 'signed-in'; readonly token: string } | { readonly kind: 'refused'; readonly detail: string };
    /** Forwards a request that starts or answers a challenge for a second factor. */
    secondFactor(request: unknown, address: string): Promise<{ readonly status: number; readonly body: string }>;
  };
  /** Logs and counts a client that could not be served. */
  readonly refused: (source: string, cause: 'unreachable', detail: string) => void;
}

/** Serves the clients of the public port that speak neither TLS nor HTTP. */
export interface Gateway {
  /** The first bytes that the gateway's clients send, by which the public port recognizes them. */
  readonly prefix: Buffer;
  /**
   * Schedules the server's greeting, for clients that wait for the server to speak first. Returns a function that
   * cancels the greeting.
   */
  greet(socket: Socket): () => void;
  /** Takes ownership of the connection and serves it. Never rejects. */
  accept(incoming: IncomingConnection): Promise<void>;
  /** Disconnects all clients. */
  close(): void;
}

export interface ProxyFeature {
  /**
   * At most one feature may provide a gateway, because a client that sends nothing can be greeted in only one protocol.
   */
  readonly gateway?: Gateway;
  /** Returns the feature's health problems, which `xylem status` shows to administrators. */
  readonly listProblems?: () => access.ProxyStatus['problems'];
  /** Returns what will become a problem unless an administrator acts. */
  readonly listWarnings?: () => access.ProxyStatus['problems'];
  /** Called after all connections have closed. */
  readonly close?: () => Promise<void>;
}
