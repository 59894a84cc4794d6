import { status as Status } from '@grpc/grpc-js';
import { handleStream } from '@xylem/grpc';
import type { MessageStream, MethodBinding } from '@xylem/grpc';
import type { CloseReason, SessionReply, RegistryRunner, SessionTransport } from '@xylem/control';
import { RegistryService } from '@xylem/wire/registry';
import type { registry } from '@xylem/wire/registry';
import { ATTRIBUTE, SPAN } from '@xylem/service';
import type { SpanHandle, Tracing } from '@xylem/service';
import { readsRuleRequirements } from '@xylem/policy';
import type { RegistryAuthorizer } from '../api/authorizer.ts';
import { replyToWire, requestFromWire } from './session-messages.ts';
import type { SecurityBroadcaster } from './security-broadcaster.ts';

type SessionStream = MessageStream<registry.SessionResponse, registry.SessionRequest>;

export interface SessionHandlerDeps {
  readonly replica: RegistryRunner;
  readonly authorizer: RegistryAuthorizer;
  readonly broadcaster: SecurityBroadcaster;
  /** Returns the enrolment port for the welcome message, or 0 if enrolment is disabled. */
  readonly enrolPort: () => number;
  readonly tracing: Tracing;
}

/** Handles RegistryService.Session by passing each message of a root proxy's stream to the replica. */
export function sessionHandler(deps: SessionHandlerDeps): MethodBinding {
  const { replica, authorizer } = deps;
  return handleStream(RegistryService.session, async (stream) => {
    const port = new StreamPort(stream, deps, () => replica.flowing(session));
    const since = new Date().toISOString();
    const session = replica.open(
      { identity: authorizer.session(stream.peer), address: stream.peer.address, since },
      port,
    );
    try {
      for await (const message of stream) {
        const request = requestFromWire(message);
        // Ignore unknown messages, which newer root proxies may send.
        if (request === undefined) continue;
        if (message.kind?.$case === 'acquire') port.recording(message.kind.value);
        if (message.kind?.$case === 'hello')
          port.readsRequirements = readsRuleRequirements(message.kind.value.capabilities);
        replica.received(session, request);
      }
    } finally {
      port.ended();
      replica.closed(session);
    }
  });
}

/** Writes the replica's replies to the stream and, after the welcome, security updates as well. */
class StreamPort implements SessionTransport {
  /** Whether the root proxy's hello announced the capability `rule-requirements`. */
  readsRequirements = false;
  readonly #stream: SessionStream;
  readonly #deps: SessionHandlerDeps;
  readonly #onFlowing: () => void;
  #stalled = false;
  #unsubscribe: (() => void) | undefined;
  /** Spans of pending claim requests, by request number. */
  readonly #spans = new Map<number, SpanHandle>();

  constructor(stream: SessionStream, deps: SessionHandlerDeps, onFlowing: () => void) {
    this.#stream = stream;
    this.#deps = deps;
    this.#onFlowing = onFlowing;
  }

  recording({ request, leaf, traceparent }: registry.Acquire): void {
    if (traceparent === '') return;
    const attributes = { [ATTRIBUTE.leaf]: leaf };
    const span = this.#deps.tracing.startSpan(SPAN.claimRecord, { kind: 'server', traceparent, attributes });
    this.#spans.set(Number(request), span);
  }

  send(message: SessionReply, statement: string): boolean {
    if ('request' in message) this.#answered(message);
    const { enrolPort } = this.#deps;
    const flowing = this.#stream.send(replyToWire(message, { statement, enrolPort: enrolPort() }));
    if (message.type === 'welcomed') {
      this.#unsubscribe ??= this.#subscribe();
    }
    if (!flowing && !this.#stalled) {
      this.#stalled = true;
      void this.#stream.drained().then(() => {
        this.#stalled = false;
        this.#onFlowing();
      });
    }
    return flowing;
  }

  #answered(message: Extract<SessionReply, { readonly request: number }>): void {
    const span = this.#spans.get(message.request);
    if (message.type === 'claimRefused') span?.setAttribute(ATTRIBUTE.errorType, message.cause);
    if (message.type === 'claimUnknown') span?.fail('store-unavailable', 'the store did not respond');
    span?.end();
    this.#spans.delete(message.request);
  }

  #subscribe(): () => void {
    return this.#deps.broadcaster.subscribe((message) => void this.#stream.send(message), this.readsRequirements);
  }

  close(reason: CloseReason, detail: string): void {
    this.ended();
    close(this.#stream, reason, detail);
  }

  ended(): void {
    this.#unsubscribe?.();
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
