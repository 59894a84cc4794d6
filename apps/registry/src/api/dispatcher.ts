import { UNANSWERED } from '@xylem/base';
import { FairScheduler } from '@xylem/connection';
import type { StreamPeer } from '@xylem/connection';
import { TIMEOUT_HEADER, handleUnreadUnary } from '@xylem/grpc';
import type { MethodBinding } from '@xylem/grpc';
import type { EncodedCall, JsonResponse, JsonRoute } from '@xylem/grpc/json';
import { RegistryRequestError } from '@xylem/operations/errors';
import type {
  Call,
  EnrolmentCall,
  EnrolmentOperation,
  EnrolmentResponse,
  ProvenLogin,
  Relay,
  Role,
  RootProxyAccess,
  StreamOperation,
  UnaryOperation,
} from '@xylem/operations/operation';
import { bodyTooLarge, parseRequestJson } from '@xylem/operations/request-body';
import { BACKDATE_MS, identityUri } from '@xylem/pki';
import { RegistryService, SITE_PROXY_METHODS } from '@xylem/wire/registry';
import type { registry } from '@xylem/wire/registry';
import { toRequestError, toStatusError, trackRequest } from '../error-mapping.ts';
import { readIpAddress } from '../cluster/membership/peer-address.ts';
import { rolledBackError } from '../store/rollback-hold.ts';
import { withExplainedDeadline } from '../store/waits.ts';
import { RegistryAuthorizer } from './authorizer.ts';
import type { CallTracer } from './call-tracer.ts';
import { isServedDuringHold } from './held-operations.ts';
import { LargeBodyQuota } from './large-body-quota.ts';
import type { CallContext, Operation, RegistryServices } from './services.ts';

/** Deadline for handling an enrolment request. Clients time out after 6 s. */
export const RESPONSE_TIMEOUT_MS = 5_000;
/**
 * How long to wait for change confirmations if a gRPC caller sends no timeout. It is brief because the caller may have
 * a short deadline.
 */
const UNKNOWN_TIMEOUT_WAIT_MS = 250;

export interface DispatcherHooks {
  /** Called with internal errors, which are never sent to clients. */
  readonly onError: (where: string, cause: unknown) => void;
  /** Called for each response of the enrolment API. `code` is `ok` on success. */
  readonly onAnswer: (path: string, code: string, address: string) => void;
  /** Undefined if tracing is off. */
  readonly tracer?: CallTracer | undefined;
}

/** A request to the enrolment API that was received over HTTPS or forwarded over gRPC. */
export interface EnrolmentRequest extends EnrolmentCall {
  readonly method: string;
  readonly traceparent?: string | undefined;
  /** Reads and parses the JSON body. It is called only if a route matches. */
  readonly body: (maxBytes: number) => Promise<unknown>;
}

/** Runs operations for every transport: it authenticates the caller, applies the declared permission, and maps errors. */
export class Dispatcher implements Relay {
  readonly largeBodies = new LargeBodyQuota();
  readonly #operations: readonly Operation[];
  readonly #services: RegistryServices;
  readonly #hooks: DispatcherHooks;
  readonly #authorizer: RegistryAuthorizer;
  /** A page can send a request for each of its rows at once. Run back to back, they would keep root proxies waiting. */
  readonly #webTurns = new FairScheduler({ quantum: 1, perTick: 1 });

  constructor(operations: readonly Operation[], services: RegistryServices, hooks: DispatcherHooks) {
    this.#operations = operations.filter((each) => each.needsBuiltInCa !== true || services.settings.tls === undefined);
    this.#services = services;
    this.#hooks = hooks;
    this.#authorizer = new RegistryAuthorizer(services);
  }

  /**
   * Returns the gRPC method bindings. The public port, which users reach through root proxies, omits the methods that
   * only root proxies may call, except those of site proxies.
   */
  bind(port: 'private' | 'public'): readonly MethodBinding[] {
    return this.#operations.flatMap((each) => {
      if (each.kind === 'enrolment') return [];
      if (port === 'public' && each.caller === 'root-proxy' && !SITE_PROXY_METHODS.has(each.path)) return [];
      if (each.kind === 'stream') return this.#bindStream(each);
      return handleUnreadUnary(each.path, each.maxBodyBytes, (read, context) => {
        const { peer } = context;
        const trace = this.#hooks.tracer?.startRpc(
          each.path,
          readIpAddress(peer.address),
          context.metadata('traceparent'),
        );
        const response = this.largeBodies.during(async (reserve) => {
          // Authorize the caller before reading the request body.
          const call = this.open(each.path, peer, limitWait(Number(context.metadata(TIMEOUT_HEADER))));
          return call(await read((bytes) => reserve(this.chooseQuota(each, peer), bytes)));
        });
        return trace?.(response) ?? response;
      });
    });
  }

  /**
   * Returns the name of the quota that a large request body counts against. There is one quota per required role.
   * Administrators have separate quotas, so that auditors cannot block the diff with which `xylem apply` starts.
   */
  chooseQuota({ caller, path }: { readonly caller: Role; readonly path: string }, peer: StreamPeer): string {
    // Any user can trigger `answerApiCall`, so a separate quota keeps users from blocking a root proxy's other
    // requests.
    if (path === RegistryService.answerApiCall.path || path === RegistryService.answerPeerCall.path) return path;
    return this.#authorizer.hasRole(peer, 'admin') ? `${caller}/admin` : caller;
  }

  /** Returns the name of the quota that a root proxy's response counts against until the user has read it. */
  chooseAnswerQuota(path: string, peer: StreamPeer): string {
    return this.chooseQuota({ path, caller: this.#authorizer.hasRole(peer, 'auditor') ? 'auditor' : 'user' }, peer);
  }

  get routes(): readonly JsonRoute[] {
    return this.#operations.flatMap((each) =>
      each.kind === 'unary' && each.route !== undefined ? { ...each, route: each.route } : [],
    );
  }

  /**
   * Authorizes a call of a unary method, and returns a function that executes the call. Both steps report failure as a
   * StatusError.
   */
  open(path: string, peer: StreamPeer, maxWaitMs?: () => number): EncodedCall {
    try {
      const operation = this.findUnary(path);
      const context = this.#authorize(operation, peer);
      return (request) =>
        withStatusErrors(() => {
          // Authorize again, because a client can delay its body for minutes and may have lost its access meanwhile.
          this.#authorizer.identify(operation, peer);
          return trackRequest(() => operation.prepare(request).run({ ...context, maxWaitMs }), maxWaitMs);
        });
    } catch (error) {
      throw toStatusError(error);
    }
  }

  /**
   * Like `open`, but for a method that a root proxy serves. Any logged-in user may call it, and the root proxy checks
   * the permission.
   *
   * @param relay The IP address from which the connection came.
   */
  openLive(
    path: string,
    peer: StreamPeer,
    relay: string | undefined,
  ): (request: Pick<registry.ApiCall, 'method' | 'url' | 'body'>) => Promise<JsonResponse> {
    const method = { path, caller: 'user' } as const;
    try {
      this.#authorizer.authorize(method, peer);
    } catch (error) {
      throw toStatusError(error);
    }
    return (request) =>
      withStatusErrors(() => {
        const user = this.#authorizer.identify(method, peer).callerName;
        return this.#services.apiCalls.send({ ...request, user, source: peer.address }, relay);
      });
  }

  /** Calls a method for a user who is signed in to a root proxy's web UI. */
  async administer(
    { accessToken, method, request }: Parameters<Relay['administer']>[0],
    proxy: StreamPeer,
  ): Promise<Buffer> {
    const { verifier, domain } = this.#services;
    const token = await verifier.accessToken(accessToken);
    if (token.kind === 'refused') throw new RegistryRequestError('token-refused', token.detail);
    const { content, issuedAtMs, expiresAtMs: notAfterMs } = token;
    if (content.by === 'ssh-key') {
      const message = 'an SSH key or service account login cannot be used for administration in the web UI';
      throw new RegistryRequestError('denied', message);
    }
    await this.#webTurns.turn(content.user);
    const operation = this.findUnary(method);
    const uris = [identityUri({ kind: 'user', user: content.user }, domain)];
    // Backdate the token's issue time as certificates are backdated, so that it matches the certificate of the same
    // login.
    const peer = { ...proxy, uris, notBeforeMs: issuedAtMs - BACKDATE_MS, notAfterMs, certificate: undefined };
    const context = this.#authorize(operation, peer);
    const { viaRootProxy, run } = operation.prepare(request);
    await this.#checkRootProxyAccess(operation, viaRootProxy, { user: content.user, issuedAtMs });
    return run(context);
  }

  forward(path: string, body: string, address: string, isReadableByRootProxy: boolean): Promise<EnrolmentResponse> {
    if (isReadableByRootProxy && !this.#findEnrolment(path).some(({ viaRootProxy }) => viaRootProxy !== 'never'))
      throw new RegistryRequestError('invalid', 'invalid login path');
    const method = isReadableByRootProxy && body === '' ? 'GET' : 'POST';
    const read = async (maxBytes: number): Promise<unknown> => {
      if (Buffer.byteLength(body) > maxBytes) throw bodyTooLarge(maxBytes);
      return parseRequestJson(body);
    };
    return this.answer({ method, path, address, origin: undefined, isReadableByRootProxy, body: read });
  }

  confirmChange<Response>({ peer, maxWaitMs }: Call, change: Response | Promise<Response>): Promise<Response> {
    const { revoked, confirmations } = this.#services;
    const confirm = async (): Promise<Response> => ({
      ...(await change),
      unconfirmed: await confirmations.wait(maxWaitMs?.()),
    });
    return revoked.keepConnected(peer, confirm());
  }

  servesEnrolment(path: string): boolean {
    return this.#findEnrolment(path).length > 0;
  }

  /** Handles a request to the enrolment API. Invalid input produces an error response, never a rejection. */
  async answer({ traceparent, ...request }: EnrolmentRequest): Promise<EnrolmentResponse> {
    const routes = this.#findEnrolment(request.path);
    // Report only known paths, so that clients cannot inject arbitrary values into metrics and logs.
    const where = routes.length === 0 ? 'unknown' : request.path;
    const route = routes.length === 0 ? undefined : request.path;
    const endSpan = this.#hooks.tracer?.startHttp(request.method, route, request.address, traceparent, 'anonymous');
    const { code, ...response } = await this.#runEnrolment(routes, request).then(
      (body) => ({ code: 'ok', status: 200, retryAfter: undefined, text: JSON.stringify(body) }),
      (error: unknown) => this.#describeFailure(where, error),
    );
    endSpan?.(response);
    this.#hooks.onAnswer(where, code, request.address);
    return response;
  }

  async #runEnrolment(
    routes: readonly EnrolmentOperation<RegistryServices>[],
    { method, body, ...from }: EnrolmentRequest,
  ): Promise<object> {
    if (routes.length === 0) throw new RegistryRequestError('unknown', 'path not found');
    const operation = routes.find((each) => (each.method ?? 'POST') === method);
    if (operation === undefined) {
      const alternatives = routes.flatMap((each) => each.twins ?? each.method ?? 'POST').join(' or ');
      throw new RegistryRequestError('unknown', 'method not allowed', `use ${alternatives}`, { status: 405 });
    }
    const input = method === 'POST' ? await body(operation.maxBodyBytes) : undefined;
    if (this.#services.rollbacks.refusal !== undefined || this.#isHeld(operation)) throw rolledBackError();
    const work = async (): Promise<{ response: object; mustConfirm: boolean }> => {
      const { viaRootProxy, mustConfirm, login, run } = await operation.prepare(input, { ...this.#services, ...from });
      // Apply the root proxy restrictions to every request with an access token, even a direct request, because a root
      // proxy may hold the token. A root proxy cannot forge the signature of a CLI login.
      const tokenLogin = login?.token === undefined ? undefined : login;
      if (from.isReadableByRootProxy || tokenLogin !== undefined)
        await this.#checkRootProxyAccess(operation, viaRootProxy, tokenLogin);
      return { response: await trackRequest(run), mustConfirm };
    };
    // The handler keeps running after a timeout, so a client that retries with the same key can still get the result.
    const { response, mustConfirm } = await withExplainedDeadline(
      work,
      operation.timeoutMs ?? RESPONSE_TIMEOUT_MS,
      (problem) => {
        throw new RegistryRequestError('unavailable', problem, 'try again', { reason: UNANSWERED });
      },
    );
    return mustConfirm ? { ...response, unconfirmed: await this.#services.confirmations.wait() } : response;
  }

  #describeFailure(where: string, cause: unknown): EnrolmentResponse & { readonly code: string } {
    const known = toRequestError(cause);
    if (known === undefined) this.#hooks.onError(where, cause);
    const { status, code, message, remedy, explanation, retryAfter, challenge, reason } =
      known ?? new RegistryRequestError('internal', 'internal error', 'see the registry log');
    const body = { code, error: message, remedy, reason, mfa: challenge };
    return { code, status, retryAfter, text: JSON.stringify(remedy === '' ? body : { ...body, explanation }) };
  }

  #bindStream(operation: StreamOperation<RegistryServices>): MethodBinding {
    return operation.bind(({ peer, handle, refuse }) =>
      withStatusErrors(() => {
        let context: CallContext;
        try {
          context = this.#authorize(operation, peer);
        } catch (error) {
          if (refuse === undefined || !(error instanceof RegistryRequestError)) throw error;
          return refuse(error.message, this.#services);
        }
        return handle(context);
      }),
    );
  }

  #authorize(operation: Exclude<Operation, { kind: 'enrolment' }>, peer: StreamPeer): CallContext {
    const address = readIpAddress(peer.address);
    const caller = this.#authorizer.authorize(operation, peer);
    const { rollbacks } = this.#services;
    const { refusal } = rollbacks;
    if (refusal !== undefined && !this.#isAllowedAfterRollback(operation, peer))
      throw new RegistryRequestError('unavailable', refusal);
    if (this.#isHeld(operation))
      throw operation.caller === 'root-proxy'
        ? rolledBackError()
        : new RegistryRequestError('unavailable', rollbacks.problems()[0]?.detail ?? '');
    return { ...this.#services, ...caller, peer, address, relay: this };
  }

  #isHeld(operation: Operation): boolean {
    const { rollbacks, rollbackResolver } = this.#services;
    return rollbacks.hold !== undefined && !isServedDuringHold(operation, rollbackResolver.isAccepting);
  }

  /**
   * After a rollback has stopped the registry, the local administrator may still call read-only methods. Streams also pass this check:
   * backups must work, and the replica itself refuses root proxy sessions.
   */
  #isAllowedAfterRollback({ kind, caller }: Operation, peer: StreamPeer): boolean {
    return kind === 'stream' || (caller === 'auditor' && this.#authorizer.hasRole(peer, 'local-admin'));
  }

  findUnary(path: string): UnaryOperation<RegistryServices> {
    const found = this.#operations.find((each) => each.path === path);
    if (found?.kind === 'unary') return found;
    throw new RegistryRequestError('unknown', 'unknown method');
  }

  #findEnrolment(path: string): readonly EnrolmentOperation<RegistryServices>[] {
    return this.#operations.flatMap((each) => (each.kind === 'enrolment' && each.path === path ? each : []));
  }

  /** @param login The login of the access token, if the request has one. */
  async #checkRootProxyAccess(
    operation: Operation,
    access: RootProxyAccess,
    login: ProvenLogin | undefined,
  ): Promise<void> {
    if (access === 'never') {
      const what = operation.viaRootProxy === 'never' ? 'do this' : operation.except?.what;
      throw new RegistryRequestError('denied', `the web UI cannot ${what}`, 'use the xylem command');
    }
    if (
      access === 'recent-login' &&
      login !== undefined &&
      !(await this.#services.logins.isRecent(login.user ?? '', login.issuedAtMs))
    )
      throw new RegistryRequestError('login-too-old', 'Sign in again to make this change.');
  }
}

async function withStatusErrors<T>(run: () => Promise<T>): Promise<T> {
  try {
    return await run();
  } catch (error) {
    throw toStatusError(error);
  }
}

/** Leaves half of the caller's remaining time for the response, so that a stored change is not reported as a timeout. */
function limitWait(timeoutMs: number): () => number {
  const endMs = performance.now() + timeoutMs;
  return () => (timeoutMs > 0 ? Math.max(0, Math.floor((endMs - performance.now()) / 2)) : UNKNOWN_TIMEOUT_WAIT_MS);
}
