/**
 * Remembers every login that this browser has had. Apps keep logins in their own cookies, which the web UI cannot
 * delete, so it must end them all. A receipt ends one login and can do nothing else.
 */
import { signal } from '@preact/signals';
import { tellOpenedApps } from './opened-apps.ts';

/** In localStorage, `<PREFIX><name>` holds `<receipt> <user>`. A receipt without a user is waiting to be ended. */
const PREFIX = 'xylem-app ';
const TIMEOUT_MS = 15_000;
const RETRY_MS = 3_000;
/** How long a sign-out may take without a warning. The sign-in page can appear before the response does. */
const QUIET_MS = 1_000;
/** How long a receipt outlasts its login, in case this device's clock is ahead. */
const CLOCK_MARGIN_MS = 86_400_000;

/** True from the first failure or delay in ending a login until all of them have been ended. */
export const isSignOutUnfinished = signal(false);

let retry = 0;

/** @param name `<expiry> <user>` of a login, after the host name of an app if the sign-in to it can outlast the login. */
export function keepReceipt(name: string, user: string, receipt: string | undefined): void {
  const key = PREFIX + name;
  if (receipt !== undefined && readReceipt(key)[1] !== '') localStorage.setItem(key, `${receipt} ${user}`);
}

/** Returns the keys of the receipts that can be valid after `afterMs`, newest first. */
export function listReceipts(afterMs: number): readonly string[] {
  return Object.keys(localStorage)
    .filter((key) => key.startsWith(PREFIX) && !(Number(key.split(' ')[1]) < afterMs))
    .sort()
    .reverse();
}

function readReceipt(key: string): readonly (string | undefined)[] {
  return localStorage.getItem(key)?.split(/ (.*)/) ?? [];
}

/**
 * Ends the logins of everyone but `keptUser`. They are marked before anything is sent, so that another page finishes the
 * work if this one is closed. Resolves after the first attempt, and never rejects.
 */
export function endLogins(keptUser: string): Promise<void> {
  const current = listReceipts(Date.now() - CLOCK_MARGIN_MS);
  for (const key of listReceipts(0)) {
    const [receipt, user] = readReceipt(key);
    if (!current.includes(key)) localStorage.removeItem(key);
    else if (user !== keptUser) localStorage.setItem(key, `${receipt} `);
  }
  return endMarkedLogins();
}

/** Schedules the next attempt. Every tab makes one, because the tab that signed out may be closed. */
export function endMarkedLoginsLater(): void {
  clearTimeout(retry);
  retry = window.setTimeout(() => void endMarkedLogins(), RETRY_MS);
}

/** Ends the logins that are waiting to be ended, and retries until none is left. Then has the apps' caches cleared. */
export async function endMarkedLogins(): Promise<void> {
  clearTimeout(retry);
  for (const key of listReceipts(0)) {
    const [receipt, user] = readReceipt(key);
    if (user !== '') continue;
    const body = JSON.stringify({ receipt });
    const options = { method: 'POST', body, keepalive: true, signal: AbortSignal.timeout(TIMEOUT_MS) };
    const slow = setTimeout(() => (isSignOutUnfinished.value = true), QUIET_MS);
    const response = await fetch('/api/app-sign-out', options).catch(() => undefined);
    clearTimeout(slow);
    if (!response?.ok) {
      isSignOutUnfinished.value = true;
      endMarkedLoginsLater();
      return tellOpenedApps(false);
    }
    localStorage.removeItem(key);
  }
  isSignOutUnfinished.value = false;
  await tellOpenedApps(true);
}
