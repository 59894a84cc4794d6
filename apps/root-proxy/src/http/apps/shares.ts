/** What distinguishes a share from other apps: its requests are reported to its owner, and its errors address visitors. */
import { SHARE_LINK_PATH } from '@xylem/api';
import { headerValues } from '@xylem/http-proxy';
import type { HttpExchange, ResponseHead } from '@xylem/http-proxy';
import { now } from '@xylem/proxy/clock';
import type { tunnel as wire } from '@xylem/wire';
import { RETRY_SOON } from './failures.ts';
import { APP_LEAVE_PATH, APP_SIGN_IN_PATH } from './sign-in.ts';
import type { AppFailure } from './failures.ts';

/** How long a request waits for the announcement of a share that may just have started. */
export const SHARE_WAIT_MS = 1_000;
const SIGN_IN_TARGETS: ReadonlySet<string> = new Set([APP_SIGN_IN_PATH, APP_LEAVE_PATH, SHARE_LINK_PATH]);
const MAX_LOGGED_CHARACTERS = 200;
const AWAY = 'The machine that shares this address is asleep or offline. Try again when it is back.';
const AWAY_CAUSES: ReadonlySet<string> = new Set([
  'leaf-offline',
  'no-such-leaf',
  'no-such-node',
  'tunnel-lost',
  'timed-out',
]);

/** The status is not 404 or 410, because a webhook sender repeats a delivery after a 503, and may give up after those. */
export const NO_SHARE: AppFailure = {
  status: 503,
  text: 'No share is running at this address. Ask the person who gave it to you to start it again.\n',
  headers: [['Xylem-Outcome', 'no-share'], RETRY_SOON],
  cause: 'no-share',
  detail: '',
  isForVisitors: true,
};

/** Replaces a failure's text, which names the share's site and gives advice about the policy's apps. */
export function rewordForShare(failure: AppFailure, port: number): AppFailure {
  const { status, cause } = failure;
  if (status < 502 || cause === 'unavailable' || cause === 'overloaded') return failure;
  const text = AWAY_CAUSES.has(cause)
    ? AWAY
    : cause === 'refused'
      ? `The share is running, but nothing listens on port ${port} of its machine. Ask its owner to start the server.`
      : `The server on port ${port} of the sharing machine gave no valid answer (${cause}). It must speak plain HTTP.`;
  return { ...failure, text: `${text}\n`, isForVisitors: true };
}

/**
 * Calls `log` once: when the response begins, or when the visitor leaves before that.
 *
 * @param describeVisitor Returns what is known about the visitor at that time.
 */
export function watchRequest(
  exchange: Pick<HttpExchange, 'method' | 'target' | 'signal' | 'onResponse'>,
  describeVisitor: () => Pick<wire.LoggedRequest, 'user' | 'admittedBy'>,
  log: (request: wire.LoggedRequest) => void,
): void {
  const startedAt = now();
  const [path = ''] = exchange.target.slice(0, MAX_LOGGED_CHARACTERS).split('?', 1);
  exchange.onResponse = ({ status, headers }: Pick<ResponseHead, 'status' | 'headers'>): void => {
    exchange.onResponse = undefined;
    // The steps of a successful sign-in never reach the owner's server.
    if (SIGN_IN_TARGETS.has(exchange.target) && status < 400) return;
    const method = exchange.method.slice(0, MAX_LOGGED_CHARACTERS);
    const cause = headerValues(headers, 'xylem-outcome')[0]?.slice(0, MAX_LOGGED_CHARACTERS) ?? '';
    log({ ...describeVisitor(), method, path, status, durationMs: Math.round(now() - startedAt), cause });
  };
  exchange.signal.addEventListener('abort', () => exchange.onResponse?.({ status: 0, headers: [] }));
}
