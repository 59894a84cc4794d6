import { status as Status } from '@grpc/grpc-js';
import type { MethodDefinition } from '@grpc/grpc-js';
import type { ProxyRunner, RegistryLinkStatus, RegistryView } from '@xylem/control';
import { StatusError } from '@xylem/grpc';
import { now } from '../clock.ts';
import type { RegistrySession } from './session.ts';

/** A registry answers within 5 s. */
const ANSWER_MS = 6_000;

/** What the rest of the root proxy asks of its registry. RegistryUpdateHandler keeps it current. */
export class RegistryChannel {
  /** The newest one, open or not. */
  session: RegistrySession | undefined;
  readonly #runner: ProxyRunner;
  /** Set while there is no session. */
  #silent: { readonly since: number; readonly why: string } | undefined = { since: now(), why: '' };
  #lastMessageAt = now();

  constructor(runner: ProxyRunner) {
    this.#runner = runner;
  }

  status(): RegistryLinkStatus {
    return this.#runner.link.status();
  }

  view(): RegistryView | undefined {
    return this.#runner.link.view();
  }

  /** For how long there has been no session with a registry, and why; 0 while there is one. */
  silence(): { readonly silentMs: number; readonly why: string } {
    return this.#silent === undefined
      ? { silentMs: 0, why: '' }
      : { silentMs: now() - this.#silent.since, why: this.#silent.why };
  }

  /** Calls a method of the registry that the session is with. Rejects with a StatusError: UNAVAILABLE at once without a session. */
  async unary<Request, Response>(
    method: MethodDefinition<Request, Response>,
    request: Request,
    deadlineMs = ANSWER_MS,
  ): Promise<Response> {
    if (this.session?.isOpen === true && this.status().state === 'connected')
      return this.session.unary(method, request, deadlineMs);
    throw new StatusError(Status.UNAVAILABLE, 'there is no session with a registry');
  }

  /** Time since the last message from a registry, which bounds how stale the membership view can be. */
  viewAgeMs(): number {
    return now() - this.#lastMessageAt;
  }

  messageReceived(): void {
    this.#lastMessageAt = now();
  }

  markReachable(): void {
    this.#silent = undefined;
  }

  markUnreachable(why: string): void {
    this.#silent = { since: this.#silent?.since ?? now(), why };
  }
}
