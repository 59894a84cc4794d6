import { EventEmitter, once } from 'node:events';
import { setTimeout as delay } from 'node:timers/promises';
import { status as Status } from '@grpc/grpc-js';
import type { MethodDefinition } from '@grpc/grpc-js';
import type { ProxyRunner, RegistryLinkStatus, RegistryRefusal, RegistryView } from '@xylem/discovery';
import { StatusError } from '@xylem/grpc';
import { withDeadline } from '@xylem/net';
import { now } from '@xylem/proxy/clock';
import type { RegistrySession } from './session.ts';
import { SITE_PROXY_METHODS } from '@xylem/wire/registry';

/** Default deadline of a call. Registries respond within 5 s. */
const ANSWER_MS = 6_000;
/** How long a registry may leave a health check unanswered before the session moves to another one. */
const SILENT_MS = 1_000;
/**
 * Minimum interval between failovers caused by health checks, so that sessions do not cycle through overloaded
 * registries.
 */
const MOVE_INTERVAL_MS = 30_000;
/** For this long after a session is lost, calls wait for a new session. */
const FAILOVER_MS = 5_000;
/** A call can fail this much earlier than its session is known to be lost. */
const NOTICE_MS = 200;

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
  readonly isSiteProxy: boolean;
  readonly #runner: ProxyRunner;
  /** Set while there is no session. */
  #silent: Silence | undefined = { since: now(), why: '', reason: 'unreachable' };
  #lastMessageAt = now();
  readonly #registries: readonly string[];
  #nextSession = Promise.withResolvers<void>();
  #viewVersion = 0;
  /** The callers of `waitForViewChange` limit their own number. */
  readonly #viewChanges = new EventEmitter().setMaxListeners(0);
  #movedAt = -Infinity;
  #isFirstAttempt = true;

  /** @param registries The host:port of each registry. */
  constructor(runner: ProxyRunner, registries: readonly string[], isSiteProxy = false) {
    this.isSiteProxy = isSiteProxy;
    this.#runner = runner;
    this.#registries = registries;
  }

  /**
   * Returns the addresses for the next session. The first attempt falls back to the other registries if `chosen` does
   * not respond. Retries use only `chosen`, because a registry that quickly refuses sessions would always win the race
   * against a slow, healthy registry.
   */
  nextAddresses(chosen: string): readonly string[] {
    const at = this.#registries.indexOf(chosen);
    const others = this.#isFirstAttempt ? [...this.#registries.slice(at + 1), ...this.#registries.slice(0, at)] : [];
    this.#isFirstAttempt = false;
    return [chosen, ...others];
  }

  status(): RegistryLinkStatus {
    return this.#runner.link.status();
  }

  view(): RegistryView | undefined {
    return this.#runner.link.view();
  }

  /** Increases when the view or the policy changes, and when the session that keeps them current starts or ends. */
  get viewVersion(): number {
    return this.#viewVersion;
  }

  /** Resolves once `viewVersion` differs from `version`. Rejects when `signal` aborts. */
  async waitForViewChange(version: number, signal: AbortSignal): Promise<void> {
    if (this.#viewVersion === version) await once(this.#viewChanges, 'change', { signal });
  }

  viewChanged(): void {
    this.#viewVersion += 1;
    this.#viewChanges.emit('change');
  }

  /** The leaf cluster to which this root proxy is bound. Undefined if there is none, or until a registry has told it. */
  get site(): string | undefined {
    return this.isSiteProxy ? this.view()?.members()[0]?.site : undefined;
  }

  /** Returns how long there has been no registry session, and why. The duration is 0 while connected. */
  silence(): { readonly silentMs: number; readonly why: string; readonly reason?: SilenceReason } {
    return this.#silent === undefined
      ? { silentMs: 0, why: '' }
      : { silentMs: now() - this.#silent.since, why: this.#silent.why, reason: this.#silent.reason };
  }

  /**
   * Calls a method on the current registry. Rejects with a StatusError, which is UNAVAILABLE if there is no session.
   *
   * Requests are never retried, because they may carry a single-use code. With several registries, the call therefore
   * first checks that the current registry responds, and fails over if it does not. If the session has just been lost,
   * the call waits for the next one.
   */
  async unary<Request, Response>(
    method: MethodDefinition<Request, Response>,
    request: Request,
    deadlineMs = ANSWER_MS,
  ): Promise<Response> {
    // The registry would refuse the call too, and record it in the audit log.
    if (this.isSiteProxy && !SITE_PROXY_METHODS.has(method.path))
      throw new StatusError(Status.UNIMPLEMENTED, 'a site proxy does not call this method');
    const startedAt = now();
    if (this.#registries.length > 1) await withDeadline(this.#abortIfSilent(), deadlineMs);
    await this.#awaitFailover(deadlineMs - (now() - startedAt));
    const session = this.#connected();
    const leftMs = Math.round(deadlineMs - (now() - startedAt));
    if (session !== undefined && leftMs > 0) return session.unary(method, request, leftMs);
    throw new StatusError(Status.UNAVAILABLE, 'there is no session with a registry');
  }

  /**
   * Like `unary`, for a request that is safe to send twice. It outlasts a restart of the registry: the wait for a session
   * does not count towards the deadline, and a call that is lost with its session is repeated.
   */
  async repeatable<Request, Response>(
    method: MethodDefinition<Request, Response>,
    request: Request,
    deadlineMs: number,
  ): Promise<Response> {
    const call = (): Promise<Response> => this.#awaitFailover().then(() => this.unary(method, request, deadlineMs));
    return call().catch((error: unknown) => {
      const isLost = error instanceof StatusError && [Status.UNAVAILABLE, Status.CANCELLED].includes(error.code);
      if (!isLost || this.silence().silentMs >= FAILOVER_MS) throw error;
      return delay(NOTICE_MS).then(call);
    });
  }

  async #awaitFailover(limitMs = FAILOVER_MS): Promise<void> {
    const waitMs = Math.min(FAILOVER_MS - this.silence().silentMs, limitMs);
    if (this.#connected() === undefined && waitMs > 0) await withDeadline(this.#nextSession.promise, waitMs);
  }

  #connected(): RegistrySession | undefined {
    return this.session?.isOpen === true && this.status().state === 'connected' ? this.session : undefined;
  }

  async #abortIfSilent(): Promise<void> {
    const session = this.#connected();
    if (session === undefined || now() - this.#movedAt <= MOVE_INTERVAL_MS) return;
    if (await session.responds(SILENT_MS)) return;
    if (session.isOpen) this.#movedAt = now();
    session.abort(`no response to a health check within ${SILENT_MS} ms`);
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
    this.#isFirstAttempt = true;
    this.#nextSession.resolve();
    this.#nextSession = Promise.withResolvers();
    this.viewChanged();
  }

  markUnreachable(why: string, reason: SilenceReason = 'unreachable'): void {
    // A refusal stands until a registry accepts this root proxy again.
    if (this.#silent?.reason === 'denied' && reason === 'unreachable') return;
    this.#silent = { since: this.#silent?.since ?? now(), why, reason };
    this.viewChanged();
  }
}
