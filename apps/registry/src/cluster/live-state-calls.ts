/**
 * Forwards requests for live state to root proxies, so that the whole JSON API is available at the registry's address.
 * A call is sent over the root proxy's session, and carries the user's name but no credential. The response is
 * untrusted, so it is returned without being parsed. See docs/internals/decisions/one-api.md.
 */
import { randomUUID } from 'node:crypto';
import { CountQuota, UNANSWERED } from '@xylem/base';
import { JSON_ERROR_STATUS, JsonApiError } from '@xylem/grpc/json';
import type { JsonResponse } from '@xylem/grpc/json';
import { withDeadline } from '@xylem/net';
import { RegistryRequestError } from '@xylem/operations/errors';
import type { registry } from '@xylem/wire/registry';

/** The session of a root proxy that answers calls. */
interface AnsweringSession {
  readonly proxy: string;
  /** The IP address from which the root proxy connected. */
  readonly address: string;
  readonly send: (call: registry.ApiCall) => void;
}

/** Limits on concurrent calls, low enough that calls with 64 KiB bodies cannot fill a session's send queue. */
const MAX_CALLS = { total: 64, perUser: 8 } as const;
const ANSWER_MS = 30_000;
const STATUSES: ReadonlySet<number> = new Set([200, ...Object.values(JSON_ERROR_STATUS)]);

export class RootProxyApiCalls {
  readonly #sessions = new Set<AnsweringSession>();
  readonly #waiting = new Map<string, { session: AnsweringSession; resolve: (answer?: JsonResponse) => void }>();
  readonly #perUser = new CountQuota(MAX_CALLS.perUser);

  get hasRootProxy(): boolean {
    return this.#sessions.size > 0;
  }

  /** Returns the function to call when the session ends. */
  attach(session: AnsweringSession): () => void {
    this.#sessions.add(session);
    return () => {
      this.#sessions.delete(session);
      for (const call of this.#waiting.values()) if (call.session === session) call.resolve();
    };
  }

  /**
   * Resolves with a root proxy's response. Rejects with a JsonApiError or a RegistryRequestError. Calls may have side
   * effects, so they are never retried.
   *
   * @param relay The IP address from which the user's connection came. A root proxy at that address is preferred.
   * Otherwise the oldest session is used, so that no root proxy can attract calls by reconnecting.
   */
  async send(call: Omit<registry.ApiCall, 'id'>, relay: string | undefined): Promise<JsonResponse> {
    const sessions = [...this.#sessions];
    const session = sessions.find(({ address }) => address === relay) ?? sessions[0];
    if (session === undefined) {
      const cause = 'no root proxy that can report live state is connected to this registry';
      throw new JsonApiError('unavailable', `${cause}; try again at the deployment's address, or use xylem api`);
    }
    if (this.#waiting.size >= MAX_CALLS.total || this.#perUser.acquire(call.user).kind === 'refused')
      throw new JsonApiError('too-many', 'too many requests for live state are in progress; try again');
    const id = randomUUID();
    const { promise, resolve } = Promise.withResolvers<JsonResponse | undefined>();
    this.#waiting.set(id, { session, resolve });
    try {
      session.send({ ...call, id });
      const answer = await withDeadline(promise, ANSWER_MS);
      if (answer !== undefined) return answer;
      throw new RegistryRequestError('unavailable', `root proxy ${session.proxy} did not answer`, '', {
        reason: UNANSWERED,
      });
    } finally {
      this.#waiting.delete(id);
      this.#perUser.release(call.user);
    }
  }

  /** Accepts an answer only from the root proxy that was asked. Late answers are ignored. */
  answer(proxy: string, { id, status, text }: registry.AnswerApiCallRequest): void {
    const call = this.#waiting.get(id);
    if (call?.session.proxy !== proxy) return;
    if (!STATUSES.has(status)) throw new RegistryRequestError('invalid', `the JSON API has no status ${status}`);
    const retry = (status === 429 || status === 503) && { 'retry-after': '1' };
    call.resolve({ status, text, headers: { 'xylem-root-proxy': proxy, ...retry } });
  }
}
