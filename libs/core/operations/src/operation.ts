/**
 * Declares an operation of the registry: its contract, who may call it, and its handler. The registry's `api/table.ts`
 * lists the declarations, and the registry's dispatcher enforces them.
 * See docs/internals/recipes.md, "Add an operation".
 *
 * The type parameter `Services` describes the registry services that a handler uses. It is inferred from the type of
 * the list that holds the declaration. A feature thus declares only the functions that it needs, and the registry must
 * provide them.
 */
import type { MethodDefinition } from '@grpc/grpc-js';
import { MAX_REQUEST_VALUES } from '@xylem/base';
import type { RateLimits } from '@xylem/base';
import type { StreamPeer } from '@xylem/connection';
import { checkRequestSize, decodeRequest, handleStream } from '@xylem/grpc';
import type { MessageStream, MethodBinding } from '@xylem/grpc';
import type { JsonRoute } from '@xylem/grpc/json';
import type * as z from 'zod';
import { parseBody } from './request-body.ts';

/** The default limits on request size. Anyone can call the enrolment API. */
export const DEFAULT_BODY_BYTES = { unary: 64 * 1024, enrolment: 8 * 1024 } as const;

/**
 * Who may call a gRPC method, judged by the client certificate. `auditor` includes administrators, and `admin` includes
 * the registry's local administrator, who is not a `user`. An `auditor` operation must change nothing.
 */
export type Role = 'user' | 'auditor' | 'admin' | 'local-admin' | 'root-proxy';

/**
 * Whether a root proxy may call an operation on behalf of a web UI user. A root proxy holds access tokens for hours, so
 * any operation that could give a root proxy lasting access must require `recent-login`.
 */
export type RootProxyAccess = 'never' | 'any-login' | 'recent-login';

export interface Permission<Caller, Request> {
  readonly caller: Caller;
  /** Whether the local administrator may call this operation for users, too. */
  readonly acceptsLocalAdmin?: true;
  readonly viaRootProxy: RootProxyAccess;
  /**
   * Overrides `viaRootProxy` when the method is called through its adapter route in the enrolment API. Only that route
   * carries the browser's address, which is needed to audit changes to a user's credentials.
   */
  readonly viaAdapter?: RootProxyAccess;
  /** A stricter `viaRootProxy` for some requests. `what` names them in errors and in the table of permissions. */
  readonly except?: {
    readonly what: string;
    readonly when: (request: Request) => boolean;
    readonly viaRootProxy: RootProxyAccess;
  };
  /** Whether the operation is left out when the deployment uses an external CA (`tls.*`). */
  readonly needsBuiltInCa?: boolean;
}

/** What a handler of a gRPC method gets besides the request and the services. */
export interface Call {
  /** The caller's identity for the audit log, such as `user/alice`. */
  readonly actor: string;
  /** The name of the calling user or root proxy. */
  readonly callerName: string;
  /** When the caller's credential was issued, in Unix milliseconds. */
  readonly issuedAtMs: number;
  readonly peer: StreamPeer;
  /** The IP address of `peer`. */
  readonly address: string;
  readonly relay: Relay;
  /** Returns how much of the caller's timeout is left for waiting until root proxies confirm a change. */
  readonly maxWaitMs?: (() => number) | undefined;
}

/** Runs the operations that a root proxy forwards, and asks root proxies for confirmations. */
export interface Relay {
  /**
   * Waits for `change` to complete, then waits briefly for the root proxies to enforce it. Adds `unconfirmed` to the
   * response.
   */
  confirmChange<Response>(call: Call, change: Response | Promise<Response>): Promise<Response>;
  administer(call: { accessToken: string; method: string; request: Buffer }, proxy: StreamPeer): Promise<Buffer>;
  forward(path: string, body: string, address: string, isReadableByRootProxy: boolean): Promise<EnrolmentResponse>;
}

export interface EnrolmentResponse {
  readonly status: number;
  /** Value of the Retry-After header in seconds, if any. */
  readonly retryAfter: number | undefined;
  readonly text: string;
}

interface UnaryDeclaration<Request, Response, Services>
  extends Permission<Role, Request>, Partial<Pick<JsonRoute, 'route' | 'creates' | 'problemsIn' | 'maxValues'>> {
  /** A field of the response. If it is false, the JSON API answers 404. */
  readonly foundIf?: keyof Response & string;
  /**
   * Delays the response until the root proxies confirm the change. Root proxies that do not confirm in time are listed
   * in the response's `unconfirmed` field.
   */
  readonly mayRemoveAccess?: 'unconfirmed' extends keyof Response ? true | ((request: Request) => boolean) : never;
  /** Raises the request size limit for both protobuf and JSON. */
  readonly maxBodyBytes?: number;
  /** Replaces the usual limit per caller. */
  readonly rateLimit?: RateLimits;
  readonly handle: (request: Request, context: Call & Services) => Response | Promise<Response>;
}

/** A decoded request, with the access that it needs. */
export interface PreparedCall<Run> {
  readonly viaRootProxy: RootProxyAccess;
  readonly run: Run;
}

export interface UnaryOperation<Services> extends Permission<Role, never>, Partial<JsonRoute> {
  readonly kind: 'unary';
  readonly path: string;
  readonly maxBodyBytes: number;
  readonly maxValues: number;
  readonly rateLimit?: RateLimits;
  readonly prepare: (request: Buffer) => PreparedCall<(context: Call & Services) => Promise<Buffer>>;
}

/** Declares a unary gRPC method. With a `route`, it is part of the public JSON API too. */
export function operation<Request, Response, Services>(
  method: MethodDefinition<Request, Response>,
  { handle, mayRemoveAccess, ...declared }: NoInfer<UnaryDeclaration<Request, Response, Services>>,
): Operation<Services> {
  const { maxBodyBytes = DEFAULT_BODY_BYTES.unary, maxValues = MAX_REQUEST_VALUES } = declared;
  const prepare: UnaryOperation<Services>['prepare'] = (bytes) => {
    checkRequestSize(bytes.length, maxBodyBytes);
    const request = decodeRequest(method, bytes, maxValues);
    return {
      viaRootProxy: findRootProxyAccess(declared, request),
      async run(context) {
        const response = handle(request, context);
        const mustConfirm = typeof mayRemoveAccess === 'function' ? mayRemoveAccess(request) : mayRemoveAccess === true;
        return method.responseSerialize(
          await (mustConfirm ? context.relay.confirmChange(context, response) : response),
        );
      },
    };
  };
  return { ...declared, kind: 'unary', path: method.path, maxBodyBytes, maxValues, prepare };
}

function findRootProxyAccess<Request>(
  { viaRootProxy, except }: Permission<unknown, Request>,
  request: Request,
): RootProxyAccess {
  return except?.when(request) === true ? except.viaRootProxy : viaRootProxy;
}

interface StreamDeclaration<Stream, Services> extends Permission<Role, never> {
  readonly viaRootProxy: 'never';
  readonly handle: (stream: Stream, context: Call & Services) => Promise<void>;
  /** Sends the reason for a refusal as a message on the stream. By default, the stream fails with an error. */
  readonly refuse?: (stream: Stream, detail: string, services: Services) => Promise<void>;
}

/** A stream's handlers, bound to one call. */
interface StreamCall<Services> {
  readonly peer: StreamPeer;
  readonly handle: (context: Call & Services) => Promise<void>;
  readonly refuse: ((detail: string, services: Services) => Promise<void>) | undefined;
}

export interface StreamOperation<Services> extends Permission<Role, never> {
  readonly kind: 'stream';
  readonly path: string;
  readonly bind: (serve: (call: StreamCall<Services>) => Promise<void>) => MethodBinding;
}

export function streamOperation<Request, Response, Services>(
  method: MethodDefinition<Request, Response>,
  { handle, refuse, ...declared }: NoInfer<StreamDeclaration<MessageStream<Response, Request>, Services>>,
): Operation<Services> {
  const bind: StreamOperation<Services>['bind'] = (serve) =>
    handleStream(method, (stream) =>
      serve({
        peer: stream.peer,
        handle: (context) => handle(stream, context),
        refuse: refuse && ((detail, services) => refuse(stream, detail, services)),
      }),
    );
  return { ...declared, kind: 'stream', path: method.path, bind };
}

/** Where a request to the enrolment API comes from. */
export interface JoinOrigin {
  /**
   * The client's IP address. Undefined if the request was relayed by a host that is not a root proxy connected to this
   * registry.
   */
  readonly client: string | undefined;
  /** The other end of the TCP connection: the client itself, or a relay. */
  readonly peer: string;
}

/** What a handler of an enrolment route gets besides the request and the services. */
export interface EnrolmentCall {
  readonly path: string;
  /** The client's IP address, if known. */
  readonly address: string;
  /** Where the request came from. Undefined means that the client connected directly from `address`. */
  readonly origin: JoinOrigin | undefined;
  /** Whether a root proxy composed the request or could read it. */
  readonly isReadableByRootProxy: boolean;
}

/** The login with which a request was authenticated. */
export interface ProvenLogin {
  /** Absent if the login is an agent's. */
  readonly user?: string | undefined;
  readonly issuedAtMs: number;
  /**
   * Present if the request was authenticated by an access token rather than a signature. A root proxy may hold such a
   * token.
   */
  readonly token?: object;
}

interface EnrolmentContract<Body> {
  readonly path: string;
  /** Default POST. */
  readonly method?: 'GET';
  readonly body: z.ZodType<Body>;
  /** Raises the limit on the size of the body. */
  readonly maxBodyBytes?: number;
  /** Raises the deadline, for a route that also waits for a service other than the store. */
  readonly timeoutMs?: number;
}

/** `anyone` means that no login is required. The handler then checks the token, password or link in the request. */
type EnrolmentDeclaration<Body, Login, Context> = Permission<'anyone' | 'user' | 'agent' | 'user-or-agent', Body> & {
  /** If this route is an adapter for gRPC methods, the JSON API routes of those methods. */
  readonly twins?: readonly string[];
  /** Returns whether the response must wait for the root proxies to confirm the change. */
  readonly mayRemoveAccess?: (body: Body) => boolean;
} & (
    | {
        readonly caller: 'anyone';
        readonly handle: (body: Body, context: Context) => object | Promise<object>;
      }
    | {
        readonly caller: 'user' | 'agent' | 'user-or-agent';
        /** Authenticates the caller. See proofs.ts. */
        readonly proof: (body: Body, context: Context) => Login | Promise<Login>;
        readonly handle: (body: Body, context: Context, login: Login) => object | Promise<object>;
      }
  );

export interface EnrolmentOperation<Services>
  extends Permission<'anyone' | 'user' | 'agent' | 'user-or-agent', never>, Omit<EnrolmentContract<unknown>, 'body'> {
  readonly kind: 'enrolment';
  readonly twins?: readonly string[];
  readonly maxBodyBytes: number;
  /** Validates the body and authenticates the caller. */
  readonly prepare: (
    body: unknown,
    context: EnrolmentCall & Services,
  ) => Promise<
    PreparedCall<() => object | Promise<object>> & { readonly login?: ProvenLogin; readonly mustConfirm: boolean }
  >;
}

/**
 * Declares a route of the enrolment API, whose callers have no client certificate: they are about to obtain one, or
 * they prove their login within the request. See "Enrolment" in docs/reference/protocol.md. These routes are frozen,
 * so declare anything new with `operation`.
 */
export function enrolmentOperation<Body, Login extends ProvenLogin, Services>(
  { body: schema, ...contract }: EnrolmentContract<Body>,
  declared: EnrolmentDeclaration<NoInfer<Body>, Login, NoInfer<EnrolmentCall & Services>>,
): Operation<Services> {
  const prepare: EnrolmentOperation<Services>['prepare'] = async (input, context) => {
    const body = parseBody(schema, input);
    const viaRootProxy = findRootProxyAccess(declared, body);
    const mustConfirm = declared.mayRemoveAccess?.(body) === true;
    if (declared.caller === 'anyone') return { viaRootProxy, mustConfirm, run: () => declared.handle(body, context) };
    const login = await declared.proof(body, context);
    return { viaRootProxy, mustConfirm, login, run: () => declared.handle(body, context, login) };
  };
  return { maxBodyBytes: DEFAULT_BODY_BYTES.enrolment, ...declared, ...contract, kind: 'enrolment', prepare };
}

export type Operation<Services> = UnaryOperation<Services> | StreamOperation<Services> | EnrolmentOperation<Services>;
