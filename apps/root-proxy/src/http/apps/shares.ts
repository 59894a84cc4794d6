/** What distinguishes a share from other apps: its requests are reported to its owner, and its errors address visitors. */
import { SHARE_LINK_PATH } from '@xylem/api';
import type { tunnel as wire } from '@xylem/wire';
import { RETRY_SOON } from './failures.ts';
import { APP_LEAVE_PATH, APP_SIGN_IN_PATH } from './sign-in.ts';
import type { AppFailure } from './failures.ts';
import type { ObservedRequest } from './observe/observed-request.ts';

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

/** Returns what the share's owner is told about a request, or undefined for a step of a successful sign-in. */
export function describeForOwner(request: ObservedRequest): wire.LoggedRequest | undefined {
  const { exchange, status, cause, user, admittedBy, firstByteMs } = request;
  if (SIGN_IN_TARGETS.has(exchange.target) && status < 400) return undefined;
  const [path = ''] = exchange.target.slice(0, MAX_LOGGED_CHARACTERS).split('?', 1);
  const method = exchange.method.slice(0, MAX_LOGGED_CHARACTERS);
  return { user, admittedBy, method, path, status, durationMs: Math.round(firstByteMs), cause };
}
