import { createHash, randomBytes } from 'node:crypto';
import { rmSync } from 'node:fs';
import { join } from 'node:path';
import { certificateFingerprint, keyFingerprint } from '../certificates/keys.ts';
import { publicKeyOf, requestFor } from '../certificates/keys.ts';
import type { KeyWithRequest } from '../certificates/keys.ts';
import { connectVerified, fetchRoot } from '../joining/enrolment-connection.ts';
import { EnrolmentError } from '../joining/enrolment-error.ts';
import { ANSWERS, exchange } from '../joining/enrolment-exchange.ts';
import type { LoginAnswer, WaysIn } from '../joining/enrolment-exchange.ts';
import { askAs, checkedGrant, inTurn, keepGranted } from '../joining/enrolment.ts';
import type { ProxyFor } from '../joining/enrolment.ts';
import {
  forgetIdentity,
  hasIdentity,
  nextKey,
  prepareIdentityFolder,
  readIdentityFolder,
} from '../credentials/identity-folder.ts';
import type { EnrolmentAddress, StoredIdentity } from '../credentials/identity-folder.ts';
import { KeyFileError, writeKeyFile } from '../credentials/key-file.ts';
import { derOfPem } from '../certificates/pem.ts';
import type { Secret } from '../credentials/secret.ts';
import { signRequest } from '../joining/signed-request.ts';

/** File of an identity folder with the access token, 0600. */
export const ACCESS_TOKEN_FILE = 'access-token';

/** How somebody says who they are. */
export type LoginProof =
  | { readonly kind: 'password'; readonly user: string; readonly password: Secret<string> }
  /** Fetches an ID token that bears the nonce. */
  | { readonly kind: 'idToken'; readonly fetch: (nonce: string) => Promise<Secret<string>> };

export interface LoginOptions {
  /** Made when missing. */
  readonly directory: string;
  /** Load balancers in front of root proxies, or registries; tried in turn. */
  readonly addresses: readonly EnrolmentAddress[];
  readonly domain: string;
  /** PEM of the roots that are trusted; see `trustByPin`. */
  readonly trust: string;
  readonly proof: LoginProof;
}

/** A login that worked. */
export interface StoredLogin extends StoredIdentity {
  readonly user: string;
  /** Milliseconds since 1970. */
  readonly accessTokenNotAfterMs: number;
}

/** Where a login with a password is asked for; a device that has logged in before signs it. */
export const LOGIN_PATH = '/v1/login';
export const LOGOUT_PATH = '/v1/logout';
export const PASSKEY_PATH = '/v1/login/passkey';
/** Lists, adds and removes the passkeys of a user. */
export const PASSKEYS_PATH = '/v1/passkeys';
/** Lists the logins of a user, and ends one. */
export const LOGINS_PATH = '/v1/logins';

/** Also matches what OpenSSL and browsers show: upper case, with colons or spaces between the bytes. */
const PIN = /^\s*(?:sha-?256:)?((?:[0-9a-f]{2}[: ]?){31}[0-9a-f]{2})\s*$/i;

/** The pin of a root certificate as people are told it: `sha256:` and the fingerprint in hex. */
export function userPinOf(rootPem: string): string {
  const [der] = derOfPem(rootPem);
  return der === undefined ? '' : `sha256:${certificateFingerprint(der)}`;
}

/** Whether a text has the form of such a pin. */
export function isUserPin(text: string): boolean {
  return PIN.test(text);
}

/**
 * PEM of the root that is shown at one of the addresses and has this pin. Rejects with an EnrolmentError when another one is.
 *
 * @param pin `sha256:<hex>`.
 */
export function trustByPin(addresses: readonly EnrolmentAddress[], domain: string, pin: string): Promise<string> {
  const [, hex = ''] = PIN.exec(pin) ?? [];
  const pins = [Buffer.from(hex.replace(/[: ]/g, ''), 'hex').toString('base64url')];
  return inTurn(addresses, (address) => fetchRoot(address, domain, { pins, by: 'person' }));
}

/** PEM of the root that is shown, whoever shows it: for a person to compare its pin before it is trusted. */
export function shownRoot(addresses: readonly EnrolmentAddress[], domain: string): Promise<string> {
  return inTurn(addresses, (address) => fetchRoot(address, domain, undefined));
}

/** How users may log in there. Rejects with an EnrolmentError. */
export function waysToLogIn(addresses: readonly EnrolmentAddress[], domain: string, trust: string): Promise<WaysIn> {
  return inTurn(addresses, async (address) => {
    const socket = await connectVerified(address, domain, trust);
    return exchange(socket, LOGIN_PATH, `enrol.${domain}`, undefined, ANSWERS.waysIn);
  });
}

/**
 * Logs in with a new key and keeps certificate and access token in the folder. Rejects with an EnrolmentError, or a
 * KeyFileError when the folder cannot be used; what it held stays then.
 */
export async function logIn(options: LoginOptions): Promise<StoredLogin> {
  const { directory, addresses, domain, trust } = options;
  prepareIdentityFolder(directory);
  const made = requestFor(await nextKey(directory));
  const { path, body } = await bodyOf(options.proof, made, directory);
  const answer = await inTurn(addresses, async (address) => {
    const socket = await connectVerified(address, domain, trust);
    return exchange(socket, path, `enrol.${domain}`, body, ANSWERS.loggedIn);
  });
  return keep(options, answer, made);
}

/** What became of a login. */
export type LoggedOut =
  | { readonly kind: 'nobody' }
  /** It counts nowhere any more. */
  | { readonly kind: 'ended' }
  /** No registry was told: whoever has copied the keys can use them until then. `detail`: one line on why. */
  | { readonly kind: 'untold'; readonly identity: string; readonly notAfterMs: number; readonly detail: string };

/** Ends the login at the root cluster, and removes every key of it from the folder in any case. */
export async function logOut(directory: string, proxyFor: ProxyFor = () => undefined): Promise<LoggedOut> {
  const stored = readLogin(directory);
  const untold = stored === undefined ? undefined : await endLogin(stored, proxyFor);
  rmSync(join(directory, ACCESS_TOKEN_FILE), { force: true });
  const wasThere = forgetIdentity(directory);
  return untold ?? { kind: wasThere ? 'ended' : 'nobody' };
}

/** undefined where there is none that could be used. */
function readLogin(directory: string): StoredIdentity | undefined {
  try {
    return hasIdentity(directory) ? readIdentityFolder(directory) : undefined;
  } catch (error) {
    if (error instanceof KeyFileError) return undefined;
    throw error;
  }
}

async function endLogin(stored: StoredIdentity, proxyFor: ProxyFor): Promise<LoggedOut | undefined> {
  const { identity, notAfterMs } = stored.facts;
  if (notAfterMs < Date.now()) return undefined;
  try {
    await askAs(stored, LOGOUT_PATH, '', ANSWERS.done, proxyFor);
    return undefined;
  } catch (error) {
    if (!(error instanceof EnrolmentError)) throw error;
    return { kind: 'untold', identity, notAfterMs, detail: error.message };
  }
}

/**
 * The nonce of an ID token that is good for one key only: an ID token that was seen somewhere is of no use to anybody who has
 * not the key that the login is for.
 *
 * @param key SHA-256 of the key's SubjectPublicKeyInfo, lower-case hex.
 * @param salt 43 characters of base64url, random.
 */
export function loginNonce(key: string, salt: string): string {
  return createHash('sha256').update(`xylem-login ${key} ${salt}`).digest('base64url');
}

async function bodyOf(
  proof: LoginProof,
  made: KeyWithRequest,
  directory: string,
): Promise<{ readonly path: string; readonly body: object }> {
  const { request } = made;
  if (proof.kind === 'password') {
    const { user, password } = proof;
    return { path: LOGIN_PATH, body: { user, password: password.reveal(), request, ...deviceOf(directory, request) } };
  }
  const salt = randomBytes(32).toString('base64url');
  const idToken = await proof.fetch(loginNonce(keyFingerprint(publicKeyOf(made.key)), salt));
  return { path: '/v1/login/oidc', body: { idToken: idToken.reveal(), salt, request } };
}

/** What shows that this device has logged in before; nothing where it has not. */
function deviceOf(directory: string, request: string): object {
  if (!hasIdentity(directory)) return {};
  const { certificate, signature } = signRequest(LOGIN_PATH, readIdentityFolder(directory).material, request);
  return { device: { certificate, signature } };
}

function keep(
  { directory, addresses, domain, proof }: LoginOptions,
  answer: LoginAnswer,
  made: KeyWithRequest,
): StoredLogin {
  const identity = checkedGrant(answer, made, domain);
  const isAsked = identity.kind === 'user' && (proof.kind === 'idToken' || identity.user === proof.user);
  if (!isAsked) throw new EnrolmentError(`the registry gave a certificate for ${answer.identity}`, { stage: 'http' });
  const stored = keepGranted(directory, addresses, answer, made);
  writeKeyFile(join(directory, ACCESS_TOKEN_FILE), `${answer.accessToken}\n`);
  return { ...stored, user: identity.user, accessTokenNotAfterMs: answer.accessTokenNotAfterMs };
}
