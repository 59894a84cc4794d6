import { USER_ERROR_OUTCOMES } from '@xylem/connection';
import type { DialOutcome } from '@xylem/connection';
import { portNumber } from '@xylem/base';
import { ATTRIBUTE, SPAN } from '@xylem/service';
import type { SpanHandle, Tracing } from '@xylem/service';
import { extractHost } from '@xylem/proxy/net/clients';
import type { RouterDialRequest } from '@xylem/proxy/routing/types';

export function startDialSpan(
  tracing: Tracing,
  { leaf, node, port, user, source, hops, traceparent }: RouterDialRequest,
  startedMsAgo = 0,
): SpanHandle {
  return tracing.startSpan(SPAN.dial, {
    kind: 'server',
    traceparent,
    ...(startedMsAgo > 0 && { startedMsAgo }),
    attributes: {
      [ATTRIBUTE.serverAddress]: `${node}.${leaf}`,
      [ATTRIBUTE.serverPort]: portNumber(port),
      [ATTRIBUTE.leaf]: leaf,
      [ATTRIBUTE.user]: user,
      ...(hops === 0 ? { [ATTRIBUTE.clientAddress]: extractHost(source) } : {}),
    },
  });
}

/** Ends the span of a dial. User errors and cancellations do not mark the span as failed. */
export function endDialSpan(span: SpanHandle, outcome: DialOutcome | 'cancelled', detail: string): void {
  if (outcome === 'cancelled' || USER_ERROR_OUTCOMES.has(outcome)) span.setAttribute(ATTRIBUTE.errorType, outcome);
  else if (outcome !== 'connected') span.fail(outcome, detail);
  span.end();
}
