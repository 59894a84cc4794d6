import { status as Status } from '@grpc/grpc-js';
import type { MessageStream } from '@xylem/grpc';
import type { CloseReason, SessionIdentity, SessionReply, SessionTransport, SiteList } from '@xylem/discovery';
import { streamOperation } from '@xylem/operations/operation';
import type { Operation } from '@xylem/operations/operation';
import { RegistryService } from '@xylem/wire/registry';
import type { registry } from '@xylem/wire/registry';
import { ATTRIBUTE, SPAN } from '@xylem/service';
import type { SpanHandle } from '@xylem/service';
import { BACKDATE_MS } from '@xylem/pki';
import type { ClusterServices } from '../services.ts';
import type { ConfirmingSession } from '../updates/confirmations.ts';
import { readIpAddress } from './peer-address.ts';
import { replyToWire, requestFromWire } from './session-messages.ts';

type Services = Pick<
  ClusterServices,
  | 'apiCalls'
  | 'attestor'
  | 'broadcaster'
  | 'caService'
  | 'confirmations'
  | 'observer'
  | 'replica'
  | 'rollbacks'
  | 'roster'
  | 'siteProxies'
  | 'telemetry'
>;

type SessionStream = MessageStream<registry.SessionResponse, registry.SessionRequest>;

/** A root proxy's session, which it opens under the name in its certificate. */
export const SESSION: Operation<Services> = streamOperation(RegistryService.session, {
  caller: 'root-proxy',
  viaRootProxy: 'never',
  handle: (stream, context) => {
    const proxy = context.callerName;
    return serveSession(stream, { kind: 'proxy', proxy, site: context.siteProxies.findSite(proxy) }, context);
  },
  refuse: (stream, detail, services) => serveSession(stream, { kind: 'denied', detail }, services),
});

/** Passes each message of a root proxy's stream to the replica. */
async function serveSession(stream: SessionStream, identity: SessionIdentity, services: Services): Promise<void> {
  const { replica } = services;
  const port = new StreamPort(stream, identity, services, () => replica.flowing(session));
  const session = replica.open({ identity, address: stream.peer.address, since: new Date().toISOString() }, port);
  let hasHello = false;
  try {
    for await (const message of stream) {
      if (message.kind?.$case === 'confirmed') port.confirmed(message.kind.value);
      if (message.kind?.$case === 'leave') port.leaving();
      const request = requestFromWire(message);
      // Ignore unknown messages, which newer root proxies may send.
      if (request === undefined) continue;
      if (message.kind?.$case === 'acquire') port.recording(message.kind.value);
      if (message.kind?.$case === 'hello' && !hasHello) {
        hasHello = true;
        const { checkpoint, readsGroupUpdates, isReplica } = message.kind.value;
        port.readsGroupUpdates = readsGroupUpdates === true;
        port.isReplica = isReplica === true;
        if (checkpoint !== undefined && identity.kind === 'proxy') await services.rollbacks.checkRootProxy(checkpoint);
      }
      replica.received(session, request);
    }
  } finally {
    port.ended();
    replica.closed(session);
  }
}

/**
 * Writes the replica's replies to the stream. After the welcome message, also writes security updates and API calls.
 */
class StreamPort implements SessionTransport {
  readsGroupUpdates = false;
  isReplica = false;
  readonly #identity: SessionIdentity;
  readonly #stream: SessionStream;
  readonly #deps: Services;
  readonly #onFlowing: () => void;
  #stalled = false;
  #confirming: ConfirmingSession | undefined;
  #unsubscribe: (() => void) | undefined;
  /** Spans of pending claim requests, by request number. */
  readonly #spans = new Map<number, SpanHandle>();

  constructor(stream: SessionStream, identity: SessionIdentity, deps: Services, onFlowing: () => void) {
    this.#identity = identity;
    this.#stream = stream;
    this.#deps = deps;
    this.#onFlowing = onFlowing;
  }

  recording({ request, leaf, traceparent }: registry.Acquire): void {
    if (traceparent === '') return;
    const attributes = { [ATTRIBUTE.leaf]: leaf };
    const span = this.#deps.telemetry.tracing.startSpan(SPAN.claimRecord, { kind: 'server', traceparent, attributes });
    this.#spans.set(Number(request), span);
  }

  send(message: SessionReply, statement: string): boolean {
    if ('request' in message) this.#answered(message);
    const { enrolPort } = this.#deps.caService;
    const traceparent =
      message.type === 'viewDeltaReceived' ? this.#deps.observer.findTraceparent(message.delta) : undefined;
    const attestSiteList = (list: SiteList): string => this.#deps.attestor.attestSiteList(list);
    const flowing = this.#stream.send(replyToWire(message, { statement, enrolPort, traceparent, attestSiteList }));
    if (message.type === 'welcomed') {
      this.#unsubscribe ??= this.#subscribe();
    }
    if (message.type === 'refused' && message.code === 'duplicate-id' && this.#identity.kind === 'proxy')
      this.#deps.confirmations.refusedClone(this.#identity.proxy, this.#stream.peer.address);
    if (!flowing && !this.#stalled) {
      this.#stalled = true;
      void this.#stream.drained().then(() => {
        this.#stalled = false;
        this.#onFlowing();
      });
    }
    return flowing;
  }

  confirmed({ revision }: registry.Confirmation): void {
    if (this.#confirming !== undefined) this.#deps.confirmations.answered(this.#confirming, revision);
  }

  #answered(message: Extract<SessionReply, { readonly request: number }>): void {
    const span = this.#spans.get(message.request);
    if (message.type === 'claimRefused') span?.setAttribute(ATTRIBUTE.errorType, message.cause);
    if (message.type === 'claimUnknown') span?.fail('store-unavailable', 'the store did not respond');
    span?.end();
    this.#spans.delete(message.request);
  }

  #subscribe(): () => void {
    const { broadcaster, confirmations, roster } = this.#deps;
    const send = (message: registry.SessionResponse): void => void this.#stream.send(message);
    const unsubscribe = broadcaster.subscribe(send, this.readsGroupUpdates);
    if (this.#identity.kind !== 'proxy') return unsubscribe;
    const ask = (revision: bigint): void => send({ kind: { $case: 'confirm', value: { revision } } });
    const issuedAtMs = (this.#stream.peer.notBeforeMs ?? Infinity) + BACKDATE_MS;
    this.#confirming = { proxy: this.#identity.proxy, issuedAtMs, ask };
    confirmations.attach(this.#confirming);
    roster.registered(this.#identity.proxy, this.isReplica);
    const detach = this.#offerCalls(this.#identity, send);
    return () => {
      unsubscribe();
      detach();
    };
  }

  /** A site proxy knows nothing of other sites, so it answers the calls of its peers, and never those of users. */
  #offerCalls(
    { proxy, site }: Extract<SessionIdentity, { kind: 'proxy' }>,
    send: (message: registry.SessionResponse) => void,
  ): () => void {
    const { apiCalls, siteProxies } = this.#deps;
    if (site !== undefined) return siteProxies.attach(proxy, (value) => send({ kind: { $case: 'peerCall', value } }));
    const address = readIpAddress(this.#stream.peer.address);
    return apiCalls.attach({ proxy, address, send: (value) => send({ kind: { $case: 'apiCall', value } }) });
  }

  close(reason: CloseReason, detail: string): void {
    this.ended();
    close(this.#stream, reason, detail);
  }

  /** The root proxy has closed its connections. It exits even if a slow store delays the answer. */
  leaving(): void {
    if (this.#confirming !== undefined) this.#deps.confirmations.detach(this.#confirming, true);
  }

  ended(): void {
    this.#unsubscribe?.();
    if (this.#confirming !== undefined) this.#deps.confirmations.detach(this.#confirming, false);
    for (const span of this.#spans.values()) span.end();
    this.#spans.clear();
  }
}

/**
 * Closes the stream. If a message with the reason was already sent, the status is OK, because an error status could
 * reach the client before that message.
 */
function close(stream: SessionStream, reason: CloseReason, detail: string): void {
  switch (reason) {
    case 'answered':
    case 'closed':
      return stream.end();
    case 'superseded':
      return stream.cancel(detail, Status.ABORTED);
    case 'silent':
      return stream.cancel(detail, Status.DEADLINE_EXCEEDED);
    case 'store-unavailable':
      return stream.cancel(detail, Status.UNAVAILABLE);
  }
}
