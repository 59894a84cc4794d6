/** Remembers the apps that this browser has opened, and tells them when a user leaves, so that they clear its cache. */

/** In localStorage, `<OPENED><host>` holds `<time> <user>`: the app's last user, and since when. */
const OPENED = 'xylem-user ';
/** In localStorage while the apps have yet to be told. It holds the `owner` who has signed in since, if any. */
const PENDING_NOTICE = 'xylem-left';
const TIMEOUT_MS = 5_000;
/** A wildcard app has any number of host names. A forgotten host still notices another user, by its own cookie. */
const MAX_OPENED = 500;

export function listOpenedApps(): readonly string[] {
  return Object.keys(localStorage).flatMap((key) => (key.startsWith(OPENED) ? key.slice(OPENED.length) : []));
}

/**
 * Records that `user` opens the app. `userSince` says since when only this user has done so in this browser. An older
 * form may be someone else's.
 */
export function trackUser(host: string, user: string): { readonly userSince: string; readonly followsOther: boolean } {
  const [since = '', earlier] = localStorage.getItem(OPENED + host)?.split(/ (.*)/) ?? [];
  const userSince = earlier === user ? since : String(Date.now());
  const sinceOf = (each: string): number => parseInt(localStorage.getItem(OPENED + each) ?? '', 10);
  const newestFirst = listOpenedApps().toSorted((a, b) => sinceOf(b) - sinceOf(a));
  for (const each of newestFirst.slice(MAX_OPENED - 1)) localStorage.removeItem(OPENED + each);
  localStorage.setItem(OPENED + host, `${userSince} ${user}`);
  return { userSince, followsOther: earlier !== undefined && earlier !== user };
}

/** Apps share the web UI's port. */
export function formatAppUrl(host: string, path: string): string {
  return `${location.protocol}//${host}${location.port === '' ? '' : `:${location.port}`}${path}`;
}

/** Notes that a user has left, for `tellOpenedApps`, which another page calls if this one is closed. */
export function noteUserLeft(nextOwner = ''): void {
  localStorage.setItem(PENDING_NOTICE, nextOwner);
}

/** @param isFinal Whether the user's logins have ended. Until then the cache can fill again, so the note stays. */
export async function tellOpenedApps(isFinal: boolean): Promise<void> {
  const next = localStorage.getItem(PENDING_NOTICE);
  if (next === null) return;
  await Promise.all(listOpenedApps().map((host) => tellApp(host, { next })));
  if (isFinal && localStorage.getItem(PENDING_NOTICE) === next) localStorage.removeItem(PENDING_NOTICE);
}

/** Never rejects, because the app may have been removed. Unlike a navigation, this passes by the app's service worker. */
export async function tellApp(host: string, notice: Readonly<Record<string, string>>): Promise<void> {
  const request = { method: 'POST', mode: 'no-cors', credentials: 'include', keepalive: true } as const;
  const [body, signal] = [new URLSearchParams(notice), AbortSignal.timeout(TIMEOUT_MS)];
  await fetch(formatAppUrl(host, '/.xylem/leave'), { ...request, body, signal }).catch(() => undefined);
}
