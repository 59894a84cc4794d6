import { SocketEndpoint } from '@xylem/connection';
import type { OpenConnection, RoutedDialResult } from '../../routing/open-connection.ts';
import type { DialRouter } from '../../routing/router.ts';
import type { ProxyRecorder } from '../../telemetry/recorder.ts';
import type { TokenSessions } from '../../auth/token-sessions.ts';
import type { AuthenticatedUser } from '@xylem/proxy/auth/principal';
import {
  PROXY_AUTH_REQUIRED,
  authUnavailableRejection,
  rejectionForOutcome,
  renderConnected,
  invalidTokenRejection,
} from './responses.ts';
import type { ConnectRejection } from './responses.ts';
import { rejectAndClose } from '../server.ts';
import type { HttpConnectRequest } from '../server.ts';

export interface ConnectHandlerDeps {
  readonly dials: Pick<DialRouter, 'dial'>;
  readonly sessions: Pick<TokenSessions, 'enter'>;
  readonly recorder: Pick<ProxyRecorder, 'connectAnswered'>;
}

type Authentication =
  | { readonly ok: true; readonly user: AuthenticatedUser }
  | { readonly ok: false; readonly refusal: ConnectRejection };

/** Turns CONNECT requests into dials. It responds with success only after the node has accepted the connection. */
export class ConnectHandler {
  readonly #deps: ConnectHandlerDeps;

  constructor(deps: ConnectHandlerDeps) {
    this.#deps = deps;
  }

  /** Takes over the request's sockets. */
  async serve(request: HttpConnectRequest): Promise<void> {
    const authentication = await this.#authenticate(request);
    // The client may have disconnected during authentication.
    if (request.socket.destroyed) return;
    if (!authentication.ok) return this.#refuse(request, '', authentication.refusal);
    const { user } = authentication.user;
    const answer = await this.#dial(request, authentication.user);
    if (answer === undefined) return;
    if (answer.outcome === 'connected') {
      this.#carry(request, answer.connection, answer.via);
      this.#deps.recorder.connectAnswered(request, user, 200, '');
    } else {
      this.#refuse(request, user, rejectionForOutcome(answer.outcome, answer.detail));
    }
  }

  async #authenticate({ login, endAfter }: HttpConnectRequest): Promise<Authentication> {
    if (login.kind === 'none') return { ok: false, refusal: PROXY_AUTH_REQUIRED };
    const user = await this.#deps.sessions.enter(login.token);
    if (user.kind === 'refused') {
      return {
        ok: false,
        refusal: user.cause === 'token' ? invalidTokenRejection(user.detail) : authUnavailableRejection(user.detail),
      };
    }
    if (login.user !== undefined && login.user !== user.user) {
      return {
        ok: false,
        refusal: invalidTokenRejection(
          `the access token belongs to user ${user.user}, which does not match the proxy user name`,
        ),
      };
    }
    endAfter(user.notAfterMs);
    return { ok: true, user };
  }

  /** Dials the target. Resolves to undefined if the client disconnects first. */
  async #dial(
    { target, socket, source, traceparent }: HttpConnectRequest,
    { user, login, tokenRoot, ask, reauthorize }: AuthenticatedUser,
  ): Promise<RoutedDialResult | undefined> {
    const order = {
      ...target,
      path: 'http-connect' as const,
      user,
      login,
      tokenRoot,
      userRequest: ask(target),
      reauthorize,
      source,
      hops: 0,
      timeoutMs: 0,
      traceparent,
    };
    const dial = this.#deps.dials.dial(order);
    const gone = Promise.withResolvers<undefined>();
    const onClose = (): void => {
      dial.abandon();
      gone.resolve(undefined);
    };
    socket.once('close', onClose);
    if (socket.destroyed) onClose();
    // Start reading into the socket's bounded buffer. Otherwise a client disconnect would go undetected.
    socket.read(0);
    const answer = await Promise.race([dial.answer, gone.promise]);
    socket.off('close', onClose);
    return answer;
  }

  #carry(request: HttpConnectRequest, connection: OpenConnection, via: readonly string[]): void {
    const { socket, rawSocket } = request;
    socket.write(renderConnected(via));
    connection.carry(new SocketEndpoint(socket, rawSocket));
  }

  #refuse(request: HttpConnectRequest, user: string, refusal: ConnectRejection): void {
    this.#deps.recorder.connectAnswered(request, user, refusal.status, refusal.reason);
    rejectAndClose(request.socket, refusal);
  }
}
