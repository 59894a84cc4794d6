import { SocketSide } from '@xylem/connection';
import type { Dials, OpenConnection, DialAnswer } from '../../routing/router.ts';
import type { Journal } from '../../telemetry/recorder.ts';
import type { Entered, Sessions } from '../../auth/token-sessions.ts';
import { LOGIN_WANTED, loginUnavailable, refusalOf, renderConnected, tokenRefused } from './responses.ts';
import type { Refusal } from './responses.ts';
import { answerAndClose } from '../server.ts';
import type { FrontDoorRequest } from '../server.ts';

export interface FrontDoorPorts {
  readonly dials: Pick<Dials, 'dial'>;
  readonly sessions: Pick<Sessions, 'enter'>;
  readonly journal: Pick<Journal, 'answeredHttp'>;
}

type Admission = { readonly ok: true; readonly user: Entered } | { readonly ok: false; readonly refusal: Refusal };

/** Turns CONNECT requests into dials, and their outcomes into HTTP answers: success only after the node answered. */
export class FrontDoor {
  readonly #ports: FrontDoorPorts;

  constructor(ports: FrontDoorPorts) {
    this.#ports = ports;
  }

  /** Takes over the request's sockets. */
  async serve(request: FrontDoorRequest): Promise<void> {
    const admission = await this.#admit(request);
    // The client went away meanwhile.
    if (request.socket.destroyed) return;
    if (!admission.ok) return this.#refuse(request, '', admission.refusal);
    const { user } = admission.user;
    const answer = await this.#dial(request, admission.user);
    if (answer === undefined) return;
    if (answer.outcome === 'connected') {
      this.#carry(request, answer.connection, answer.via);
      this.#ports.journal.answeredHttp(request, user, 200, '');
    } else {
      this.#refuse(request, user, refusalOf(answer.outcome, answer.detail));
    }
  }

  async #admit({ login, endAfter }: FrontDoorRequest): Promise<Admission> {
    if (login.kind === 'none') return { ok: false, refusal: LOGIN_WANTED };
    const user = await this.#ports.sessions.enter(login.token);
    if (user.kind === 'refused') {
      return { ok: false, refusal: user.cause === 'token' ? tokenRefused(user.detail) : loginUnavailable(user.detail) };
    }
    if (login.user !== undefined && login.user !== user.user) {
      return { ok: false, refusal: tokenRefused(`the access token is that of user ${user.user}, not of who shows it`) };
    }
    endAfter(user.notAfterMs);
    return { ok: true, user };
  }

  /** undefined: the client went away first. */
  async #dial(
    { target, socket, source, traceparent }: FrontDoorRequest,
    { user, login, ask, askAgain }: Entered,
  ): Promise<DialAnswer | undefined> {
    const order = {
      ...target,
      user,
      login,
      userRequest: ask(target),
      askAgain,
      source,
      hops: 0,
      timeoutMs: 0,
      traceparent,
    };
    const dial = this.#ports.dials.dial(order);
    const gone = Promise.withResolvers<undefined>();
    const onClose = (): void => {
      dial.abandon();
      gone.resolve(undefined);
    };
    socket.once('close', onClose);
    if (socket.destroyed) onClose();
    // Starts reading into the socket's bounded buffer, without which a client that hangs up would not be noticed.
    socket.read(0);
    const answer = await Promise.race([dial.answer, gone.promise]);
    socket.off('close', onClose);
    return answer;
  }

  #carry(request: FrontDoorRequest, connection: OpenConnection, via: readonly string[]): void {
    const { socket, rawSocket } = request;
    socket.write(renderConnected(via));
    connection.carry(new SocketSide(socket, rawSocket));
  }

  #refuse(request: FrontDoorRequest, user: string, refusal: Refusal): void {
    this.#ports.journal.answeredHttp(request, user, refusal.status, refusal.reason);
    answerAndClose(request.socket, refusal);
  }
}
