/**
 * Declares an operation of the root proxy: its method or path, who may call it, and its handler. The root proxy's
 * `operation-table.ts` lists the declarations. `Services` is the type of the dependencies that the handler receives.
 */
import type { IncomingMessage, ServerResponse } from 'node:http';
import type { MethodDefinition, ServerDuplexStream } from '@grpc/grpc-js';
import type { StreamPeer } from '@xylem/connection';
import { handleDuplex, handleStream, handleUnary } from '@xylem/grpc';
import type { MessageStream, MethodBinding } from '@xylem/grpc';
import type { JsonRoute, RoutePattern } from '@xylem/grpc/json';
import type { WebSocket } from 'ws';
import type { UserPrincipal } from '../auth/principal.ts';
import { authorize } from './callers.ts';
import type { Caller, Permission, Role, RoleGuard } from './callers.ts';

export type Operation<Services> = MethodOperation<Services> | WebOperation<Services> | SocketOperation<Services>;

/** A gRPC method. It is served on the peer port if its caller is `root-proxy`, and otherwise on the public port. */
interface MethodOperation<Services> extends Permission {
  readonly kind: 'method';
  readonly route?: RoutePattern;
  readonly bind: (services: Services, guard: RoleGuard) => MethodBinding;
}

interface MethodDeclaration<Services, Of extends Role, Request, Response> extends Omit<Permission<Of>, 'path'> {
  readonly handle: (
    request: Request,
    context: Services & { readonly caller: Caller<Of>; readonly peer: StreamPeer },
  ) => Response | Promise<Response>;
}

/** Declares a unary gRPC method. Users can also call it from the web UI and, if it has a `route`, in the JSON API. */
export function operation<Services, Of extends Role, Request, Response>(
  method: MethodDefinition<Request, Response>,
  {
    limits,
    ...declared
  }: MethodDeclaration<Services, Of, NoInfer<Request>, NoInfer<Response>> & {
    readonly route?: RoutePattern;
    /** Raises the limits on the size of a request. */
    readonly limits?: Parameters<typeof handleUnary>[2];
  },
): MethodOperation<Services> {
  return declareMethod<Services, Of, Request, Response>(method.path, declared, (serve) =>
    handleUnary(method, (request, { peer }) => serve(request, peer), limits),
  );
}

export function streamOperation<Services, Of extends Role, In, Out>(
  method: MethodDefinition<In, Out>,
  declared: MethodDeclaration<Services, Of, MessageStream<Out, In>, void>,
): MethodOperation<Services> {
  return declareMethod(method.path, declared, (serve) => handleStream(method, (stream) => serve(stream, stream.peer)));
}

/** Declares a gRPC stream of bulk data. Its handler must end the call. */
export function duplexOperation<Services, Of extends Role, In, Out>(
  method: MethodDefinition<In, Out>,
  declared: MethodDeclaration<Services, Of, ServerDuplexStream<In, Out>, void>,
): MethodOperation<Services> {
  return declareMethod(method.path, declared, (serve) => handleDuplex(method, serve));
}

function declareMethod<Services, Of extends Role, Request, Response>(
  path: string,
  { handle, ...declared }: MethodDeclaration<Services, Of, Request, Response>,
  bindTo: (serve: (request: Request, peer: StreamPeer) => Promise<Response>) => MethodBinding,
): MethodOperation<Services> {
  const permission = { ...declared, path };
  const bind: MethodOperation<Services>['bind'] = (services, guard) =>
    bindTo(async (request, peer) => handle(request, { ...services, peer, caller: authorize(permission, peer, guard) }));
  return { ...permission, kind: 'method', bind };
}

/** Binds the gRPC methods that a port serves. */
export function bindMethods<Services>(
  operations: readonly Operation<Services>[],
  port: 'public' | 'peer',
  services: Services,
  guard: RoleGuard,
): readonly MethodBinding[] {
  return operations.flatMap((each) =>
    each.kind === 'method' && (each.caller === 'root-proxy') === (port === 'peer') ? each.bind(services, guard) : [],
  );
}

export function listJsonRoutes(operations: readonly Operation<never>[]): readonly JsonRoute[] {
  return operations.flatMap((each) =>
    each.kind === 'method' && each.route !== undefined ? { route: each.route, path: each.path } : [],
  );
}

/**
 * The verbs and the path of an HTTP operation. A final `*` matches the rest of the path, and the longest match wins.
 */
type WebRoute = `${'GET' | 'GET,HEAD' | 'POST' | 'ANY'} /${string}`;

export interface WebCall {
  readonly request: IncomingMessage;
  readonly response: ServerResponse;
  /** Client address as host:port. */
  readonly source: string;
  /** The request path, without the query string and without any `/at/<proxy>` prefix. */
  readonly path: string;
  /** The part of the path that the route's `*` matches. */
  readonly rest: string;
  /** Verifies the request's access token or session cookie. Rejects with an HttpStatusError. */
  readonly authenticate: () => Promise<UserPrincipal>;
}

export type UserWebCall = WebCall & { readonly principal: UserPrincipal };

/**
 * Declares who may call a web route. With `anyone`, the handler must itself verify any password, link or secret path.
 * With `identity-provider` and `openid-client`, a registry verifies the credentials. Except for these two, requests
 * other than GET and HEAD must be same-origin.
 */
type WebDeclaration<Services> = { readonly route: WebRoute } & (
  | {
      readonly caller: 'anyone' | 'identity-provider' | 'openid-client';
      /** Whether to rate limit requests per client network. Set it for requests that put load on a registry. */
      readonly isRateLimited?: boolean;
      readonly handle: (call: WebCall, services: Services) => void | Promise<void>;
    }
  | { readonly caller: 'user'; readonly handle: (call: UserWebCall, services: Services) => void | Promise<void> }
);

export type WebOperation<Services> = WebDeclaration<Services> & { readonly kind: 'web' };

/** Declares an HTTP route of the web UI. Its handler sends the response, or throws an HttpStatusError. */
export function webOperation<Services>(declared: WebDeclaration<Services>): WebOperation<Services> {
  return { ...declared, kind: 'web' };
}

export interface SocketOperation<Services> {
  readonly kind: 'socket';
  readonly route: `WEBSOCKET /${string}`;
  readonly caller: 'user';
  /**
   * Returns the handler for the part of the path that `*` matches, or undefined for an unknown path. The handler starts
   * before authentication, so that it misses no message. It must await `authenticate` before acting, and must propagate
   * a rejection.
   */
  readonly accept: (
    rest: string,
    services: Services,
  ) => ((socket: WebSocket, authenticate: WebCall['authenticate']) => Promise<void>) | undefined;
}

export function socketOperation<Services>(
  declared: Omit<SocketOperation<Services>, 'kind'>,
): SocketOperation<Services> {
  return { ...declared, kind: 'socket' };
}
