/**
 * Hands an app's origin over from one user of a browser to the next. The origin's owner is the last user who entered.
 * `Clear-Site-Data: "cookies"` is never sent, because it clears every host of the registrable domain.
 */
import { hash } from 'node:crypto';
import { Readable } from 'node:stream';
import type { HeaderField, HeaderList } from '@xylem/http-proxy';
import type { AuthenticatedUser } from '@xylem/proxy/auth/principal';
import { OWNER_COOKIE, WORKER_COOKIE, formatLastingCookie, parseCookies, splitCookies } from '../../auth/cookies.ts';
import { CookieOwners } from './cookie-owners.ts';
import type { AppRequest } from './types.ts';

type Request = Pick<AppRequest, 'exchange' | 'path'>;

const CLEAR_CACHE: HeaderField = ['Clear-Site-Data', '"cache"'];
const CLEAR_ALL: HeaderField = ['Clear-Site-Data', '"cache", "storage"'];
/** The owner of an origin that has no owner's cookie, but that the web UI opened for someone else. */
const SOMEONE_ELSE = 'unknown';
/** The value of the worker's cookie from its user's leaving until a user fetches the worker again. */
const ORPHANED = 'orphaned';
const UNREGISTERING_WORKER = `self.oninstall = () => self.skipWaiting();
self.onactivate = (event) => event.waitUntil(self.registration.unregister().then(async () => {
  for (const tab of await self.clients.matchAll()) tab.navigate(tab.url);
}));`;

/** Names a user in cookies. The name is not sealed, because a CA rotation would make every browser forget its owners. */
export function nameOwner({ user, userId }: Pick<AuthenticatedUser, 'user' | 'userId'>): string {
  return hash('sha256', userId ?? user, 'base64url').slice(0, 16);
}

export function hasOtherOwner(request: Request, owner: string): boolean {
  return (readCookie(request, OWNER_COOKIE) ?? owner) !== owner;
}

/**
 * Returns the headers for a user's entry, which remove whatever could answer the next navigation in place of the app.
 * The entry may be a cross-site POST, which lacks most cookies, so another owner stays until `completeHandover`.
 *
 * @param followsOther Whether the web UI last opened this app for another user.
 */
export function beginHandover(request: Request, owner: string, followsOther: boolean): HeaderList {
  const current = readCookie(request, OWNER_COOKIE) ?? (followsOther ? SOMEONE_ELSE : owner);
  return [setOwner(current), ...(current === owner ? [] : [CLEAR_ALL])];
}

/** Returns the headers that make `owner` the owner. It clears again, because a root proxy of 0.8 begins no handover. */
export function completeHandover(request: Request, owner: string, cookieDomains: readonly string[]): HeaderList {
  const expired = new CookieOwners(owner, request.exchange.headers.cookie, request.path).expireOthers(cookieDomains);
  return [...expired, setOwner(owner), CLEAR_ALL];
}

/** Returns the headers with which a user adopts an origin that has no owner, and that note a service worker. */
export function noteOwnership(request: Request, owner: string): HeaderList {
  const fields = readCookie(request, OWNER_COOKIE) === undefined ? [setOwner(owner)] : [];
  return fetchesWorker(request) ? [...fields, ['Set-Cookie', formatLastingCookie(WORKER_COOKIE, '1')]] : fields;
}

/**
 * Returns the headers for the web UI's notice that a user has left the browser. Storage waits for the next user's entry,
 * unless it holds a service worker, which could show pages without any request, or swallow that entry.
 *
 * @param notice `next` is the owner who has signed in since, and `entering` says that this owner is about to enter.
 */
export function answerLeave(request: Request, notice: URLSearchParams): HeaderList {
  const next = notice.get('next') ?? '';
  if (readCookie(request, OWNER_COOKIE) === next) return [CLEAR_CACHE];
  const hasWorker = readCookie(request, WORKER_COOKIE) !== undefined;
  const cleared = next !== '' && (hasWorker || notice.has('entering')) ? CLEAR_ALL : CLEAR_CACHE;
  return hasWorker ? [cleared, ['Set-Cookie', formatLastingCookie(WORKER_COOKIE, ORPHANED)]] : [cleared];
}

/**
 * Reports whether a refused request checks for an update of a service worker whose user has left. Browsers drop the cookie
 * of a login that expires, so one that is still sent has been revoked.
 */
export function updatesOrphanedWorker(request: Request): boolean {
  const hasLeft = readCookie(request, WORKER_COOKIE) === ORPHANED || splitCookies(request.exchange.headers).own !== '';
  return fetchesWorker(request) && hasLeft;
}

/**
 * Answers that check with a worker that removes itself, and leaves the storage. Nothing else reaches a worker after a
 * sign-out, or from a web UI on another site, whose requests clear only a partition of the storage.
 */
export function sendUnregisteringWorker({ exchange }: Request): Promise<void> {
  const headers: HeaderList = [
    ['Content-Type', 'text/javascript'],
    ['Service-Worker-Allowed', '/'],
    ['Cache-Control', 'no-store'],
  ];
  const body = { chunks: Readable.from([Buffer.from(UNREGISTERING_WORKER)]), trailers: () => [] };
  return exchange.respond({ status: 200, reason: undefined, headers }, body);
}

function fetchesWorker({ exchange }: Request): boolean {
  return exchange.method === 'GET' && exchange.headers['service-worker'] === 'script';
}

function setOwner(owner: string): HeaderField {
  return ['Set-Cookie', formatLastingCookie(OWNER_COOKIE, owner)];
}

function readCookie({ exchange }: Request, name: string): string | undefined {
  return parseCookies(exchange.headers.cookie).find(([each]) => each === name)?.[1];
}
