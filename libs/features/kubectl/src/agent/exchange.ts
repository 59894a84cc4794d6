import type { HttpExchange } from '@xylem/http-proxy';

/** A request that the agent refuses without contacting the API server. */
export class RefusedRequestError extends Error {}

/** Wraps an exchange, replacing its `respond` and `switchProtocols` methods. */
export function viewExchange(
  exchange: HttpExchange,
  responders: Required<Pick<HttpExchange, 'respond' | 'switchProtocols'>>,
): HttpExchange {
  const { method, target, fields, headers, body, upgrade, isGrpc, connection, signal } = exchange;
  return {
    method,
    target,
    fields,
    headers,
    body,
    upgrade,
    isGrpc,
    isMultiplexingBrowser: false,
    connection,
    signal,
    inform: (head) => exchange.inform(head),
    fail: (reply) => exchange.fail(reply),
    discardBody: () => exchange.discardBody(),
    ...responders,
  };
}
