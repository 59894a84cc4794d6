/**
 * What a registry does for site proxies, the root proxies that are bound to one site. They accept no connection from
 * outside their site, so the calls of other root proxies reach them over their sessions.
 */
import { randomUUID } from 'node:crypto';
import { toPrintableAscii } from '@xylem/base';
import { withDeadline } from '@xylem/net';
import { RegistryRequestError } from '@xylem/operations/errors';
import { decodeIdentity, identityKey } from '@xylem/pki';
import type { registry } from '@xylem/wire/registry';
import type { StoreMirror } from '../store/mirror.ts';

interface SiteProxySession {
  readonly send: (call: registry.PeerCall) => void;
  readonly waiting: Map<string, (answer?: registry.AnswerPeerCallRequest) => void>;
}

const MAX_CALLS_PER_SESSION = 16;
/** No caller waits longer than this. */
const ANSWER_MS = 6_000;

export class SiteProxies {
  readonly #mirror: Pick<StoreMirror, 'get'>;
  readonly #sessions = new Map<string, SiteProxySession>();

  constructor(mirror: Pick<StoreMirror, 'get'>) {
    this.#mirror = mirror;
  }

  /** Returns the site to which a root proxy's join token has bound it, if any. */
  findSite(proxy: string): string | undefined {
    return decodeIdentity(this.#mirror.get(identityKey(`proxy/${proxy}`)) ?? '')?.site;
  }

  /** Returns the function to call when the session ends. */
  attach(proxy: string, send: SiteProxySession['send']): () => void {
    const session: SiteProxySession = { send, waiting: new Map() };
    this.#sessions.set(proxy, session);
    return () => {
      if (this.#sessions.get(proxy) === session) this.#sessions.delete(proxy);
      for (const resolve of session.waiting.values()) resolve();
    };
  }

  /** Resolves with the encoded response. Rejects with a RegistryRequestError. */
  async call({ proxy, path, request }: registry.CallSiteProxyRequest): Promise<Buffer> {
    if (this.findSite(proxy) === undefined) throw new RegistryRequestError('invalid', 'it is not a site proxy');
    const session = this.#sessions.get(proxy);
    if (session === undefined) throw new RegistryRequestError('unavailable', 'it has no connection to a registry');
    if (session.waiting.size >= MAX_CALLS_PER_SESSION)
      throw new RegistryRequestError('too-many', 'too many calls to it are in progress', 'try again');
    const id = randomUUID();
    const { promise, resolve } = Promise.withResolvers<registry.AnswerPeerCallRequest | undefined>();
    session.waiting.set(id, resolve);
    session.send({ id, path, request });
    const answer = await withDeadline(promise, ANSWER_MS);
    session.waiting.delete(id);
    if (answer !== undefined && answer.error === undefined) return answer.response;
    throw new RegistryRequestError('unavailable', toPrintableAscii(answer?.error ?? 'it did not answer in time'));
  }

  /** Accepts an answer only from the site proxy that was asked. Late answers are ignored. */
  answer(proxy: string, answer: registry.AnswerPeerCallRequest): void {
    this.#sessions.get(proxy)?.waiting.get(answer.id)?.(answer);
  }
}
