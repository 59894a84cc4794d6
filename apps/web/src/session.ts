import { signal } from '@preact/signals';
import { UNANSWERED, findExplanation } from '@xylem/base';
import type { Explanation } from '@xylem/base';
import { deviceName } from './device-name.ts';
import type { FactorChallenge, FactorResult } from './mfa/api.ts';
import { fetchWithBusyRetry } from './busy-retry.ts';
import { noteUserLeft } from './opened-apps.ts';
import { endLogins, keepReceipt } from './receipts.ts';

export interface WebSession {
  readonly user: string;
  /** When the session expires, in milliseconds since 1970. */
  readonly notAfterMs: number;
  /** Name of the root proxy that holds the session. */
  readonly proxy: string;
  readonly isAdmin: boolean;
  /** Whether the user is an administrator or an auditor. */
  readonly mayAudit: boolean;
  /** The web apps that the user may open, each with its host name and target, such as `grafana.berlin:3000`. */
  readonly apps: readonly { readonly host: string; readonly address: string }[];
  /** Whether apps are all that the user has, so that sites, nodes and the CLI are not shown. */
  readonly hasOnlyApps?: boolean;
  /** Ends the login; see receipts.ts. */
  readonly receipt?: string;
  /** Tells this user from all others, also from an earlier user of the same name. */
  readonly owner?: string;
}

type SignedIn = FactorResult & { readonly proxy: string; readonly pass: string };

/** The current session. It is undefined while loading and null when the user is signed out. */
export const session = signal<WebSession | null | undefined>(undefined);

/** Whether the user is an administrator or an auditor. */
export function mayAudit(): boolean {
  return session.value?.mayAudit === true;
}

/** Why the last sign-in failed or the session ended. The sign-in screen shows it. */
export const signInError = signal<unknown>(undefined);

/** A request to the root proxy failed. The message is written for the user. */
export class RequestFailedError extends Error {
  readonly status: number;
  /** The registry's error code, such as `password-required`, or an empty string. */
  readonly code: string;
  /** Whether the request was sent and may have been executed. */
  readonly isUnanswered: boolean;
  /** The message as fields, if the server sent them. */
  readonly explanation: Explanation | undefined;

  constructor(status: number, message: string, code = '', isUnanswered = false, explanation?: Explanation) {
    super(message);
    this.explanation = explanation;
    this.isUnanswered = isUnanswered;
    this.code = code;
    this.status = status;
  }
}

/** The error code for a request that failed because the user's sign-in is not recent enough. */
export const LOGIN_TOO_OLD = 'login-too-old';

const TIMEOUT_MS = 15_000;
const SIGNED_OUT = 401;
const FORBIDDEN = 403;
const SERVER_ERROR = 500;
/** The localStorage key for the name of the root proxy where the user signed in. All tabs share it. */
const HOME = 'xylem-home';
/** The localStorage key for the user who signed in last. */
const USER = 'xylem-user';
/** The localStorage key for that user's `owner`. */
const OWNER = 'xylem-owner';
/** In localStorage from a sign-out until the next single sign-on. The provider's session may be the previous user's. */
const HAS_SIGNED_OUT = 'xylem-signed-out';

/** The user whose data and unsent input this page may hold. */
let pageUser: string | undefined;
/** True from a sign-in on this page until its session has loaded. Recovery codes are shown in between. */
let hasNewLogin = false;
/** Set while `replaceLogin` runs. Requests wait for it. */
let replacement: Promise<unknown> | undefined;
const RETURN = '/signed-in';

/**
 * Prefixes a path so that it is routed to the root proxy that holds the session, whichever one the load balancer picks.
 * Authenticated links and WebSockets need the prefix too.
 */
export function sessionUrl(path: string): string {
  const home = localStorage.getItem(HOME);
  return home === null ? path : `/at/${home}${path}`;
}

/** Reloads the page if someone else has signed in, in any tab, and reports whether it has done so. */
function reloadIfUserChanged(): boolean {
  if (pageUser === undefined || pageUser === (localStorage.getItem(USER) ?? pageUser)) return false;
  session.value = null;
  location.reload();
  return true;
}

/** Reloads the page if it shows a session that has been signed out in another tab, or while the page was cached. */
export function reloadIfUserLeft(): void {
  if (reloadIfUserChanged() || !(session.value || hasNewLogin) || HOME in localStorage) return;
  // A sign-out causes several storage events, and each further reload would cancel the one in progress.
  hasNewLogin = false;
  session.value = null;
  location.reload();
}

/** Whether this page has had a user who is now signed out. */
export function hasUserLeft(): boolean {
  return pageUser !== undefined && !session.peek() && !hasNewLogin;
}

/** Whether someone has signed out of this browser, and no single sign-on has followed. */
export function hasSignedOut(): boolean {
  return HAS_SIGNED_OUT in localStorage;
}

/** Reports whether a refusal means that the request requires new second-factor verification. */
export function needsSecondFactor(code: string | undefined): boolean {
  return code === 'mfa-required' || code === 'mfa-stale';
}

/** The dialogs that any request may need. */
interface SessionDialogs {
  readonly showLateFailure: (error: unknown) => void;
  readonly askForFreshSignIn: () => Promise<boolean>;
  readonly verifySession: () => Promise<void>;
  readonly answerChallenge: (
    challenge: FactorChallenge,
    send: (answer: object) => Promise<FactorResult>,
    note?: string,
  ) => Promise<void>;
}

export let loadSessionDialogs: () => Promise<SessionDialogs>;

/**
 * Registers the dialog loader, and must be called before the first request. The dialogs send requests through this
 * module, so importing them here would create a cycle.
 */
export function setSessionDialogs(load: typeof loadSessionDialogs): void {
  loadSessionDialogs = load;
}

/** Asks for a second factor in a dialog. Rejects if the user cancels. */
export async function askForSecondFactor(): Promise<void> {
  await (await loadSessionDialogs()).verifySession();
}

/**
 * Sends an authenticated request, by default with a 15-second timeout. If the request requires new second-factor
 * verification or a fresh sign-in, prompts the user and retries. Rejects with a RequestFailedError.
 *
 * @param isRepeatable Whether another root proxy may get the request if the first has stopped without answering.
 */
export async function apiRequest(
  method: 'GET' | 'POST',
  path: string,
  body?: BodyInit,
  until?: AbortSignal,
  isRepeatable = true,
): Promise<Response> {
  if (replacement !== undefined) await replacement;
  const send = (deadline = AbortSignal.timeout(TIMEOUT_MS)): Promise<Response> =>
    sendAuthenticated(method, path, body, deadline, isRepeatable);
  return send(until).catch(async (error: Error) => {
    if (!(error instanceof RequestFailedError)) throw error;
    if (error.code === LOGIN_TOO_OLD) {
      if (!(await (await loadSessionDialogs()).askForFreshSignIn()))
        throw new RequestFailedError(
          FORBIDDEN,
          'The change was not made, because it needs a recent sign-in.',
          LOGIN_TOO_OLD,
        );
    } else if (needsSecondFactor(error.code)) {
      await askForSecondFactor().catch((cause: Error) => {
        throw new RequestFailedError(FORBIDDEN, cause.message);
      });
    } else throw error;
    // If the caller's timeout expired while the dialog was open, retry with a new default timeout.
    return send(until?.reason instanceof DOMException && until.reason.name === 'TimeoutError' ? undefined : until);
  });
}

async function sendAuthenticated(
  method: 'GET' | 'POST',
  path: string,
  body: BodyInit | undefined,
  until: AbortSignal,
  isRepeatable: boolean,
): Promise<Response> {
  if (reloadIfUserChanged()) throw new RequestFailedError(0, 'Someone else has signed in.');
  const url = sessionUrl(path);
  const first = await request(method, url, body, until);
  const gone = first.headers.get('xylem-gone');
  if (first.status !== SIGNED_OUT && (gone === null || gone !== localStorage.getItem(HOME)))
    return checkResponse(first);
  // The root proxy that held the session has stopped or restarted.
  const isBack = await reauthenticate(url, path).catch(() => false);
  const mayRepeat = isRepeatable || !(await readFailure(first.clone())).isUnanswered;
  const response = isBack && mayRepeat ? await request(method, sessionUrl(path), body, until) : first;
  if (response.ok || response.status !== SIGNED_OUT) return checkResponse(response);
  return checkResponse(response).catch(async (error: Error) => {
    if (replacement !== undefined) throw error;
    // Over gRPC, a registry returns the same status for a login that is too old as for an invalid login. If the session
    // is still valid, the login was merely too old.
    if (path.startsWith('/rpc/') && (await request('GET', sessionUrl('/api/session'), undefined, until)).ok)
      throw new RequestFailedError(SIGNED_OUT, error.message, LOGIN_TOO_OLD);
    if (session.value) signInError.value = error;
    session.value = null;
    throw error;
  });
}

async function request(method: 'GET' | 'POST', url: string, body: BodyInit | undefined, until: AbortSignal) {
  // A browser does not tell whether a failed request was sent. It can also reach a server while `onLine` is false.
  return fetchWithBusyRetry(url, { method, signal: until, ...(body === undefined ? {} : { body }) }).catch(() => {
    throw new RequestFailedError(0, 'Cannot reach the root proxy. Check your network, then try again.', '', true);
  });
}

/** Returns a successful response, and rejects with a RequestFailedError otherwise. */
async function checkResponse(response: Response): Promise<Response> {
  if (response.ok) return response;
  throw await readFailure(response);
}

async function readFailure(response: Response): Promise<RequestFailedError> {
  const { status } = response;
  const payload: unknown = await response.json().catch(() => undefined);
  const {
    error,
    code = '',
    reason: reasonCode,
  } = Object(payload) as Partial<Record<'error' | 'code' | 'reason', string>>;
  // A server error without a message comes from a load balancer or CDN, which may have passed the request on.
  const isUnanswered = reasonCode === UNANSWERED || (error === undefined && status >= SERVER_ERROR);
  const message = error ?? `The root proxy answered with status ${status}.`;
  return new RequestFailedError(status, message, code, isUnanswered, findExplanation(payload));
}

/**
 * Signs in again on any reachable root proxy, using the browser's stored key. Resolves with true if the request should
 * be retried.
 *
 * @param tried The URL that failed. If `sessionUrl(path)` now differs from it, another tab has already signed in again.
 */
async function reauthenticate(tried: string, path: string): Promise<boolean> {
  return navigator.locks.request(HOME, async () => {
    if (sessionUrl(path) !== tried) return true;
    const until = AbortSignal.timeout(TIMEOUT_MS);
    const asked = await checkResponse(await request('GET', '/api/challenge', undefined, until));
    const { proxy, challenge } = (await asked.json()) as { readonly proxy: string; readonly challenge: string };
    const proof = await signChallenge(proxy, challenge);
    if (proof === undefined) return false;
    await checkResponse(await request('POST', `/at/${proxy}/api/sign-in`, JSON.stringify(proof), until));
    localStorage.setItem(HOME, proxy);
    return true;
  });
}

/**
 * Sends a request whose body authenticates it. If a second factor is required, resolves with only the challenge, in
 * `mfa`. Rejects with a RequestFailedError.
 */
export async function postWithoutSession<Answer>(
  url: string,
  body: object,
): Promise<Answer & { readonly mfa?: FactorChallenge }> {
  const response = await request('POST', url, JSON.stringify(body), AbortSignal.timeout(TIMEOUT_MS));
  const payload: unknown = await response
    .clone()
    .json()
    .catch(() => undefined);
  return ('mfa' in Object(payload) ? response : await checkResponse(response)).json() as Promise<Answer & object>;
}

/**
 * Signs in with the given credentials and stores a new browser key. Rejects with a RequestFailedError.
 *
 * @param note Opens the prompt for a second factor, if one is needed.
 */
async function submitCredentials(url: string, credentials: object, note?: string): Promise<void> {
  const made = await makeKey();
  const post = (fields: object) =>
    postWithoutSession<SignedIn>(url, { ...fields, key: made?.shown ?? '', client: deviceName() });
  const finish = async (answer: SignedIn): Promise<FactorResult> => {
    localStorage.setItem(HOME, answer.proxy);
    hasNewLogin = true;
    await storeBrowserKey(made && { key: made.key, pass: answer.pass }).catch(() => undefined);
    return answer;
  };
  const first = await post(credentials);
  const { mfa } = first;
  const send = async (answer: object): Promise<FactorResult> => finish(await post({ mfa: answer }));
  await (mfa === undefined ? finish(first) : (await loadSessionDialogs()).answerChallenge(mfa, send, note));
}

export async function fetchSession(): Promise<WebSession> {
  return (await (await apiRequest('GET', '/api/session')).json()) as WebSession;
}

/** Adopts the signed-in user's current roles and apps. Each assignment restarts live updates, so equal ones are skipped. */
export function updateSession(loaded: WebSession): void {
  // A receipt differs in every answer.
  const [shown, current] = [session.peek(), loaded].map((each) => JSON.stringify({ ...each, receipt: '' }));
  if (session.peek()?.user === loaded.user && shown !== current) session.value = loaded;
}

/** Loads the session. A one-time sign-in link in the URL is redeemed and removed from the address bar. */
export async function loadSession(): Promise<void> {
  if (location.pathname === RETURN) await completeSingleSignOn();
  const link = /^#link=(([^.]+)\..+)$/.exec(location.hash);
  if (link !== null) {
    history.replaceState(undefined, '', location.pathname);
    const [, code, proxy = ''] = link;
    // Never replace an existing session. Otherwise an attacker could send a link that signs the user in to the
    // attacker's account, and then watch what the user opens.
    const isSignedIn = HOME in localStorage && (await apiRequest('GET', '/api/session').catch(() => false));
    if (!isSignedIn) await submitCredentials(`/at/${encodeURIComponent(proxy)}/api/sign-in`, { link: code });
  }
  // Skip the session request if this browser has never signed in.
  if (localStorage.getItem(HOME) === null) {
    session.value = null;
    return;
  }
  const userBefore = localStorage.getItem(USER);
  const loaded = await fetchSession();
  // If another tab has changed the user in the meantime, this response may be about the previous one.
  if (userBefore !== localStorage.getItem(USER)) return loadSession();
  const { user, owner } = loaded;
  const isNameReused = owner !== undefined && owner !== (localStorage.getItem(OWNER) ?? owner);
  if (user !== userBefore || isNameReused) noteUserLeft(owner);
  if (owner !== undefined) localStorage.setItem(OWNER, owner);
  const ending = endLogins(user);
  keepReceipt(`${loaded.notAfterMs} ${user}`, user, loaded.receipt);
  localStorage.setItem(USER, user);
  pageUser ??= user;
  await ending;
  // The user may have signed out in the meantime.
  if (reloadIfUserChanged() || !(HOME in localStorage)) return;
  session.value = loaded;
  signInError.value = undefined;
  hasNewLogin = false;
}

/** Signs in with a user name and password, or with a passkey response. Rejects with a RequestFailedError. */
export async function signIn(credentials: object, note?: string): Promise<void> {
  await submitCredentials('/api/sign-in', credentials, note);
  await loadSession();
}

/**
 * Runs a change that revokes this browser's login, then signs in with `credentials`. Background requests that are
 * rejected in between do not switch to the sign-in screen.
 *
 * @param done Says that the change has been made, in the prompt for a second factor or else on the sign-in screen.
 */
export async function replaceLogin(change: () => Promise<unknown>, credentials: object, done: string): Promise<void> {
  replacement = Promise.resolve();
  try {
    await change();
    replacement = submitCredentials('/api/sign-in', credentials, `${done} Verify to stay signed in.`).catch(
      async () => {
        await signOut();
        signInError.value = `${done} Sign in again.`;
      },
    );
    await replacement;
  } finally {
    replacement = undefined;
  }
  await loadSession();
}

/** The sign-in methods that are available besides a password. */
export interface SignInMethods {
  readonly oidc?: { readonly issuer: string };
  readonly passkey?: { readonly challenge: string; readonly rpId: string };
}

export async function fetchSignInMethods(): Promise<SignInMethods> {
  const answer = await checkResponse(await request('GET', '/api/ways', undefined, AbortSignal.timeout(TIMEOUT_MS)));
  return (await answer.json()) as SignInMethods;
}

/** Redirects to the OpenID provider, which redirects back to `RETURN`. */
export async function startSingleSignOn(
  options: { readonly reauthenticate?: boolean; readonly returnTo?: string } = {},
): Promise<void> {
  const path = options.reauthenticate === true || hasSignedOut() ? '/api/leave?reauthenticate' : '/api/leave';
  const answer = await checkResponse(await request('POST', path, undefined, AbortSignal.timeout(TIMEOUT_MS)));
  const { address } = (await answer.json()) as { readonly address: string };
  const state = new URL(address).searchParams.get('state') ?? '';
  sessionStorage.setItem(state, options.returnTo ?? location.pathname + location.search + location.hash);
  location.assign(address);
}

/** Completes single sign-on. The state must have been stored by this browser, which prevents login CSRF. */
async function completeSingleSignOn(): Promise<void> {
  const state = new URLSearchParams(location.search).get('state') ?? '';
  const from = sessionStorage.getItem(state);
  sessionStorage.removeItem(state);
  const returned = location.href;
  history.replaceState(undefined, '', '/');
  if (from === null) throw new RequestFailedError(0, 'This sign-in was not started in this browser. Sign in again.');
  await submitCredentials(`/at/${encodeURIComponent(state.split('.')[0] ?? '')}/api/sign-in`, { returned }).catch(
    (error: Error) => {
      // Replace the status with 0. At startup, a 401 is treated as an ordinary signed-out visit and its message is not
      // shown.
      throw new RequestFailedError(0, error.message);
    },
  );
  localStorage.removeItem(HAS_SIGNED_OUT);
  // `Page` reloads at this address once the session has loaded. A path can start with two slashes.
  history.replaceState(undefined, '', location.origin + from);
}

/** Ends every login that this browser has had. Never rejects. */
export async function signOut(): Promise<void> {
  const url = sessionUrl('/api/sign-out');
  localStorage.removeItem(HOME);
  hasNewLogin = false;
  localStorage.setItem(HAS_SIGNED_OUT, '');
  noteUserLeft();
  await Promise.allSettled([endLogins(''), storeBrowserKey(undefined)]);
  // This deletes the cookie.
  await request('POST', url, undefined, AbortSignal.timeout(TIMEOUT_MS)).catch(() => undefined);
  session.value = null;
  signInError.value = undefined;
}

/** A non-extractable key with which this browser can sign in again without a password. */
interface StoredBrowserKey {
  readonly key: CryptoKey;
  readonly pass: string;
}

const DATABASE = 'xylem';
const STORE = 'sign-in';
const ALGORITHM = { name: 'ECDSA', namedCurve: 'P-256', hash: 'SHA-256' } as const;

/** Generates a key pair and exports its public key. Returns undefined if Web Crypto is unavailable. */
async function makeKey(): Promise<{ readonly key: CryptoKey; readonly shown: string } | undefined> {
  try {
    const { privateKey, publicKey } = await crypto.subtle.generateKey(ALGORITHM, false, ['sign', 'verify']);
    return { key: privateKey, shown: toBase64(await crypto.subtle.exportKey('spki', publicKey)) };
  } catch {
    return undefined;
  }
}

/** Stores or clears the browser key. Rejects if storage is unavailable, as in some private windows. */
async function storeBrowserKey(kept: StoredBrowserKey | undefined): Promise<void> {
  await inStore('readwrite', (store) => (kept === undefined ? store.clear() : store.put(kept, 0)));
}

/** Signs a root proxy's challenge. Returns undefined if the browser has no stored key. */
async function signChallenge(proxy: string, challenge: string): Promise<object | undefined> {
  const kept = (await inStore('readonly', (store) => store.get(0)).catch(() => undefined)) as
    | StoredBrowserKey
    | undefined;
  if (kept === undefined) return undefined;
  const text = new TextEncoder().encode(`xylem-browser\n${proxy}\n${challenge}`);
  const signature = toBase64(await crypto.subtle.sign(ALGORITHM, kept.key, text));
  return { challenge, pass: kept.pass, signature };
}

function inStore(mode: IDBTransactionMode, work: (store: IDBObjectStore) => IDBRequest): Promise<unknown> {
  return new Promise((resolve, reject) => {
    const opening = indexedDB.open(DATABASE);
    opening.onupgradeneeded = () => opening.result.createObjectStore(STORE);
    opening.onerror = () => reject(opening.error ?? new Error('Browser storage is unavailable.'));
    opening.onsuccess = () => {
      const database = opening.result;
      const asked = work(database.transaction(STORE, mode).objectStore(STORE));
      asked.onerror = () => reject(asked.error ?? new Error('Browser storage is unavailable.'));
      asked.onsuccess = () => {
        database.close();
        resolve(asked.result);
      };
    };
  });
}

function toBase64(bytes: ArrayBuffer): string {
  return btoa(String.fromCharCode(...new Uint8Array(bytes)));
}
