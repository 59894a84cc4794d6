import type { HttpExchange } from '@xylem/http-proxy';
import { readBody } from '@xylem/net';
import type { UserPrincipal } from '@xylem/proxy/auth/principal';
import { HOST_REFUSALS, MAX_REFUSAL_BYTES } from '@xylem/status/app-answers';
import type { WebAppProxy } from './apps.ts';

export interface ProbeResult {
  readonly status: number;
  /** The `Xylem-Outcome` of a request that failed. Empty if the app itself has answered. */
  readonly outcome: string;
  /** The cause of the failure and its remedy, or the body with which the app itself has refused the request. */
  readonly text: string;
}

/** Shorter than the web UI's own deadline for a request. */
const TIMEOUT_MS = 10_000;

/**
 * Requests an app's front page for a user, and discards the page. The request is authorized, audited and forwarded like
 * one that the user sends with an access token. Never rejects.
 */
export function probeApp(
  apps: Pick<WebAppProxy, 'serve'>,
  host: string,
  { token, source }: Pick<UserPrincipal, 'token' | 'source'>,
  timeoutMs = TIMEOUT_MS,
): Promise<ProbeResult> {
  const { promise, resolve } = Promise.withResolvers<ProbeResult>();
  const cancel = new AbortController();
  const silence = `The app sent no response within ${timeoutMs / 1_000} s. Check the app's own log.`;
  let known: ProbeResult = { status: 504, outcome: 'response-timeout', text: silence };
  const timer = setTimeout(() => finish(known), timeoutMs);
  const finish = (result: ProbeResult): void => {
    clearTimeout(timer);
    resolve(result);
    cancel.abort();
  };
  const headers = { host, 'xylem-authorization': `Bearer ${token}` };
  const exchange: HttpExchange = {
    method: 'GET',
    target: '/',
    fields: Object.entries(headers),
    headers,
    body: undefined,
    upgrade: undefined,
    isGrpc: false,
    isMultiplexingBrowser: false,
    connection: {},
    signal: cancel.signal,
    inform: () => undefined,
    discardBody: () => undefined,
    respond: async (head, body) => {
      exchange.onResponse?.(head);
      const { status } = head;
      known = { status, outcome: '', text: '' };
      const chunks = HOST_REFUSALS.has(status) ? (body?.chunks ?? null) : null;
      finish({ ...known, text: await readBody(chunks, MAX_REFUSAL_BYTES).then(String, () => '') });
      // Act like a client that has disconnected, because the body may be endless.
      throw new Error('the page is not needed');
    },
    fail: ({ status, text, headers: fields }) => {
      exchange.onResponse?.({ status, headers: fields });
      const [, outcome = 'unavailable'] = fields.find(([name]) => name === 'Xylem-Outcome') ?? [];
      finish({ status, outcome, text: text.trim() });
    },
  };
  // The probe is the user's own request, so no address may admit it.
  void apps.serve(exchange, source, true, { isAddressHidden: true });
  return promise;
}
