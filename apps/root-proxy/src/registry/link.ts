import { status as Status } from '@grpc/grpc-js';
import type { MethodDefinition } from '@grpc/grpc-js';
import type { ProxyRunner, RegistryLinkStatus, RegistryRefusal, RegistryView } from '@xylem/control';
import { StatusError } from '@xylem/grpc';
import { now } from '../clock.ts';
import type { RegistrySession } from './session.ts';

/** Default deadline of a call. Registries respond within 5 s. */
const ANSWER_MS = 6_000;

/** Why there is no registry session. */
export type SilenceReason = RegistryRefusal | 'unreachable';

interface Silence {
  readonly since: number;
  readonly why: string;
  readonly reason: SilenceReason;
}

/** Gives other components access to the current registry session. RegistryUpdateHandler keeps it up to date. */
export class RegistryChannel {
  /** The most recent session, which may be closed. */
  session: RegistrySession | undefined;
  readonly #runner: ProxyRunner;
  /** Set while there is no session. */
  #silent: Silence | undefined = { since: now(), why: '', reason: 'unreachable' };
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

  /** Returns how long there has been no registry session, and why. The duration is 0 while connected. */
  silence(): { readonly silentMs: number; readonly why: string; readonly reason?: SilenceReason } {
    return this.#silent === undefined
      ? { silentMs: 0, why: '' }
      : { silentMs: now() - this.#silent.since, why: this.#silent.why, reason: this.#silent.reason };
  }

  /**
   * Calls a method on the current registry. Rejects with a StatusError, which is UNAVAILABLE if there is no session.
   */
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

  markUnreachable(why: string, reason: SilenceReason = 'unreachable'): void {
    this.#silent = { since: this.#silent?.since ?? now(), why, reason };
  }
}
