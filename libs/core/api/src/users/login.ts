import { rmSync } from 'node:fs';
import { join } from 'node:path';
import type { TLSSocket } from 'node:tls';
import type * as z from 'zod';
import { formatHostPort } from '@xylem/net';
import {
  certificateFingerprint,
  createCsr,
  deleteIdentity,
  hasIdentity,
  getOrCreateNextKey,
  prepareIdentityDirectory,
  readIdentityDirectory,
  findIdentity,
  writeKeyFile,
  pemToDer,
  signRequest,
  keyFingerprint,
  verifyCertificate,
} from '@xylem/pki';
import type { KeyWithCsr, EnrolmentAddress, StoredIdentity, Secret, TlsMaterial } from '@xylem/pki';
import type { LoginSubject } from '@xylem/pki/signers';
import { readTextOrEmpty } from '@xylem/platform';
import { connectVerified, fetchRoot, fetchSuccessor } from '../joining/enrolment-connection.ts';
import { EnrolmentError } from '../joining/enrolment-error.ts';
import { ENROLMENT_RESPONSE_SCHEMAS, sendEnrolmentRequest } from '../joining/enrolment-exchange.ts';
import type { LoginResponseBody, LoginMethods } from '../joining/enrolment-exchange.ts';
import { verifyIssuedCertificate, tryEachAddress, tryUntilSent, storeIssuedCertificate } from '../joining/enrolment.ts';
import type { HttpProxyResolver } from '../joining/enrolment.ts';
import { SIGN_ON_FINISH_PATH, SIGN_ON_TIMEOUT_MS, signOnStartedSchema } from './sign-on.ts';
import type { SignOnTransport } from './sign-on.ts';
import { storeLoginSignature } from './login-signature.ts';
import { MFA_PATH, mfaAnswerSchema, readMfaChallenge, storeMfaProof } from './mfa.ts';
import type { MfaPrompt } from './mfa.ts';
import { deleteSavedLogout, hasSavedLogout, readSavedLogouts, saveLogout } from './saved-logouts.ts';
import type { SignedLogout } from './saved-logouts.ts';

/** Name of the access token file (mode 0600) in an identity directory. */
export const ACCESS_TOKEN_FILE = 'access-token';

export type LoginProof =
  | { readonly kind: 'password'; readonly user: string; readonly password: Secret<string> }
  /** `run` takes the user through the provider's login. `request` is the PEM-encoded certificate request. */
  | {
      readonly kind: 'singleSignOn';
      readonly run: (request: string, registry: SignOnRegistry) => Promise<LoginResponseBody>;
    }
  /** `run` sends its own requests to a registry. If `user` is set, the login must be for that user. */
  | {
      readonly kind: 'exchange';
      readonly user: string | undefined;
      readonly run: (exchange: LoginExchange) => Promise<LoginResponseBody>;
    };

/** What a login method needs in order to talk to a registry. */
export interface LoginExchange {
  /** The PEM-encoded certificate request. */
  readonly request: string;
  /** The certificate and key of the previous login in the identity directory, if there is one. */
  readonly previous: TlsMaterial | undefined;
  /** Posts a request to the first registry that responds. Rejects with an EnrolmentError. */
  readonly send: <Answer>(path: string, body: object, shape: z.ZodType<Answer>) => Promise<Answer>;
}

/** The transports for the two steps of a `SingleSignOnFlow`. */
interface SignOnRegistry {
  readonly start: SignOnTransport<{ readonly url: string }>;
  readonly finish: SignOnTransport<LoginResponseBody>;
}

/** Signs a new login with an SSH key. Resolves with the signature, or with undefined to leave the login unsigned. */
export type LoginSigner = (login: LoginSubject) => Promise<string | undefined>;

export interface LoginOptions {
  /** The identity directory, created if missing. */
  readonly directory: string;
  /** Addresses of registries or of load balancers for root proxies, tried in order. */
  readonly addresses: readonly EnrolmentAddress[];
  readonly domain: string;
  /** PEM of the roots that are trusted; see `fetchPinnedRoot`. */
  readonly trust: string;
  readonly proof: LoginProof;
  /** Called if the registry asks for a second factor. Without this callback, such a login fails. */
  readonly promptMfa?: MfaPrompt;
  readonly sign?: LoginSigner | undefined;
}

export interface StoredLogin extends StoredIdentity {
  readonly user: string;
  /** Access token expiry in Unix milliseconds. */
  readonly accessTokenNotAfterMs: number;
}

/** HTTP path for password login. A device that has logged in before also signs the request. */
export const LOGIN_PATH = '/v1/login';
export const LOGOUT_PATH = '/v1/logout';
export const PASSKEY_PATH = '/v1/login/passkey';
/** HTTP path for listing, adding and removing a user's passkeys. */
export const PASSKEYS_PATH = '/v1/passkeys';
/** HTTP path for listing and revoking a user's logins. */
export const LOGINS_PATH = '/v1/logins';

/**
 * Matches a CA pin, including the format that OpenSSL and browsers display: upper case, with colons or spaces between
 * the bytes.
 */
const PIN = /^\s*(?:sha-?256:)?((?:[0-9a-f]{2}[: ]?){31}[0-9a-f]{2})\s*$/i;

/** Formats the pin of a root certificate for display: `sha256:` followed by the fingerprint in hex. */
export function formatCaPin(rootPem: string): string {
  const [der] = pemToDer(rootPem);
  return der === undefined ? '' : `sha256:${certificateFingerprint(der)}`;
}

export function isCaPin(text: string): boolean {
  return PIN.test(text);
}

/**
 * Fetches the root certificate (PEM) and checks it against a pin. Rejects with an EnrolmentError on a mismatch.
 *
 * @param pin The expected pin, as `sha256:<hex>`.
 */
export function fetchPinnedRoot(addresses: readonly EnrolmentAddress[], domain: string, pin: string): Promise<string> {
  const pins = [toRootPin(pin)];
  return tryEachAddress(addresses, (address) => fetchRoot(address, domain, { pins, by: 'person' }));
}

function toRootPin(pin: string): string {
  const [, hex = ''] = PIN.exec(pin) ?? [];
  return Buffer.from(hex.replace(/[: ]/g, ''), 'hex').toString('base64url');
}

/** Reports whether a registry can prove that `root` (PEM) replaced a pinned root through one or more CA rotations. */
export async function isSuccessorRoot(
  addresses: readonly EnrolmentAddress[],
  domain: string,
  pins: readonly string[],
  root: string,
): Promise<boolean> {
  for (const address of addresses) {
    const successor = await fetchSuccessor(address, domain, pins.map(toRootPin));
    if (successor !== undefined) return formatCaPin(successor) === formatCaPin(root);
  }
  return false;
}

/** Fetches the root certificate (PEM) without verifying it. The user must confirm its pin before it is trusted. */
export function fetchUnverifiedRoot(addresses: readonly EnrolmentAddress[], domain: string): Promise<string> {
  return tryEachAddress(addresses, (address) => fetchRoot(address, domain, undefined));
}

/** Fetches the login methods that the registry offers. Rejects with an EnrolmentError. */
export function fetchLoginMethods(
  addresses: readonly EnrolmentAddress[],
  domain: string,
  trust: string,
): Promise<LoginMethods> {
  return tryEachAddress(addresses, async (address) => {
    const socket = await connectVerified(address, domain, trust);
    return sendEnrolmentRequest(
      socket,
      LOGIN_PATH,
      `enrol.${domain}`,
      undefined,
      ENROLMENT_RESPONSE_SCHEMAS.loginMethods,
    );
  });
}

/**
 * Logs in with a new key, and stores the certificate and access token in the directory. Rejects with an EnrolmentError,
 * or with a KeyFileError if the directory is unusable; any previous login is then preserved.
 */
export async function logIn(options: LoginOptions): Promise<StoredLogin> {
  return (await authenticate(options))(options.directory);
}

/** Like `logIn`, but resolves with a function that stores the login, so that the caller can choose when and where. */
export async function authenticate(options: LoginOptions): Promise<(directory: string) => StoredLogin> {
  const { directory, addresses, domain, trust, promptMfa } = options;
  prepareIdentityDirectory(directory);
  const csr = createCsr(await getOrCreateNextKey(directory));
  const answer = await presentFirstFactor(options, csr.request).catch(async (error: unknown) => {
    const challenge = readMfaChallenge(error);
    if (challenge === undefined || promptMfa === undefined) throw error;
    const { ticket } = challenge;
    const answered = await promptMfa(challenge, async (code) => {
      // A second-factor code works only once, so send it to a single address instead of retrying at the others.
      const socket = await tryEachAddress(addresses, (address) => connectVerified(address, domain, trust));
      return sendEnrolmentRequest(socket, MFA_PATH, `enrol.${domain}`, { ticket, code }, mfaAnswerSchema);
    });
    return ENROLMENT_RESPONSE_SCHEMAS.loggedIn.parse(answered);
  });
  const login = verifyLogin(options, answer, csr);
  const signature = await options.sign?.(login);
  return (destination) => {
    prepareIdentityDirectory(destination);
    storeLoginSignature(destination, signature);
    const stored = storeIssuedCertificate(destination, addresses, answer, csr);
    writeKeyFile(join(destination, ACCESS_TOKEN_FILE), `${answer.accessToken}\n`);
    storeMfaProof(destination, answer.mfaProof);
    return { ...stored, user: login.user, accessTokenNotAfterMs: answer.accessTokenNotAfterMs };
  };
}

async function presentFirstFactor(options: LoginOptions, request: string): Promise<LoginResponseBody> {
  const { directory, addresses, domain, trust, proof } = options;
  const { loggedIn } = ENROLMENT_RESPONSE_SCHEMAS;
  if (proof.kind === 'singleSignOn') {
    const registry = {
      start: signOnTransport(options, signOnStartedSchema),
      finish: signOnTransport(options, loggedIn),
    };
    return proof.run(request, registry);
  }
  if (proof.kind === 'exchange') {
    const send: LoginExchange['send'] = (path, body, shape) =>
      tryUntilSent(addresses, async (address) => {
        const socket = await connectVerified(address, domain, trust);
        return sendEnrolmentRequest(socket, path, `enrol.${domain}`, body, shape, SIGN_ON_TIMEOUT_MS);
      });
    return proof.run({ request, previous: findIdentity(directory)?.material, send });
  }
  const body = {
    user: proof.user,
    password: proof.password.reveal(),
    request,
    ...buildDeviceProof(directory, request),
  };
  return tryEachAddress(addresses, async (address) => {
    const socket = await connectVerified(address, domain, trust);
    return sendEnrolmentRequest(socket, LOGIN_PATH, `enrol.${domain}`, body, loggedIn);
  });
}

function signOnTransport<Answer>(options: LoginOptions, shape: z.ZodType<Answer>): SignOnTransport<Answer> {
  const { addresses, domain, trust } = options;
  return async (path, body) => {
    const send = (socket: TLSSocket): Promise<Answer> =>
      sendEnrolmentRequest(socket, path, `enrol.${domain}`, body, shape, SIGN_ON_TIMEOUT_MS);
    // An authorization code works only once. Sending it to a second address would replace the real error with
    // "invalid_grant".
    if (path === SIGN_ON_FINISH_PATH)
      return send(await tryEachAddress(addresses, (address) => connectVerified(address, domain, trust)));
    return tryEachAddress(addresses, async (address) => send(await connectVerified(address, domain, trust)));
  };
}

export type LogoutResult =
  | { readonly kind: 'nobody' }
  /** The login was revoked throughout the cluster. */
  | { readonly kind: 'ended' }
  /** No registry confirmed the logout, so copies of the keys work until `notAfterMs`. `detail` gives the cause. */
  | { readonly kind: 'untold'; readonly identity: string; readonly notAfterMs: number; readonly detail: string };

/** Revokes the login at the root cluster, and deletes the login's keys from the directory even if revocation fails. */
export async function logOut(directory: string, proxyFor: HttpProxyResolver = () => undefined): Promise<LogoutResult> {
  const stored = findIdentity(directory);
  const unconfirmed = stored === undefined ? undefined : await endLogins(directory, stored, proxyFor);
  rmSync(join(directory, ACCESS_TOKEN_FILE), { force: true });
  storeMfaProof(directory, undefined);
  storeLoginSignature(directory, undefined);
  const wasThere = deleteIdentity(directory);
  return unconfirmed ?? { kind: wasThere ? 'ended' : 'nobody' };
}

export function signLogout({ facts: { identity, notAfterMs }, material }: StoredIdentity): SignedLogout {
  return { identity, notAfterMs, body: signRequest(LOGOUT_PATH, material, '') };
}

/** Lets the next logout in the directory end the current login, even if another login has replaced it by then. */
export function prepareLogout(directory: string): void {
  if (hasSavedLogout(directory, readTextOrEmpty(join(directory, 'cert.pem')))) return;
  const stored = findIdentity(directory);
  if (stored !== undefined) saveLogout(directory, signLogout(stored));
}

/** Revokes the stored login, and any earlier logins in its directory that saved a logout. Returns the first failure. */
async function endLogins(
  directory: string,
  stored: StoredIdentity,
  proxyFor: HttpProxyResolver,
): Promise<LogoutResult | undefined> {
  const {
    facts: { domain, enrol },
    material,
  } = stored;
  const addresses = enrol.map((address) => ({ ...address, via: proxyFor(formatHostPort(address)) }));
  const earlier = readSavedLogouts(directory).filter(({ body }) => body.certificate !== material.cert);
  let failure: LogoutResult | undefined;
  for (const logout of [signLogout(stored), ...earlier].filter(({ notAfterMs }) => notAfterMs >= Date.now())) {
    try {
      await tryEachAddress(addresses, async (address) => {
        const socket = await connectVerified(address, domain, material.ca);
        return sendEnrolmentRequest(
          socket,
          LOGOUT_PATH,
          `enrol.${domain}`,
          logout.body,
          ENROLMENT_RESPONSE_SCHEMAS.done,
        );
      });
      deleteSavedLogout(directory, logout);
    } catch (error) {
      if (!(error instanceof EnrolmentError)) throw error;
      // An earlier login whose root CA is no longer trusted has ended already.
      if (error.code === 'certificate-refused' && earlier.includes(logout)) continue;
      failure ??= { kind: 'untold', identity: logout.identity, notAfterMs: logout.notAfterMs, detail: error.message };
    }
  }
  return failure;
}

/** Returns proof that this device has logged in before, or an empty object if it has not. */
function buildDeviceProof(directory: string, request: string): object {
  if (!hasIdentity(directory)) return {};
  const { certificate, signature } = signRequest(LOGIN_PATH, readIdentityDirectory(directory).material, request);
  return { device: { certificate, signature } };
}

/**
 * Verifies the issued certificate. It must be for this process's own key, so that a registry cannot trick the user into
 * signing a login for another key.
 */
function verifyLogin({ domain, proof }: LoginOptions, answer: LoginResponseBody, csr: KeyWithCsr): LoginSubject {
  const identity = verifyIssuedCertificate(answer, csr, domain);
  const expected = proof.kind === 'singleSignOn' ? undefined : proof.user;
  const issued = verifyCertificate(pemToDer(answer.certificate)[0], answer.trust, Date.now(), {
    domain,
    eku: 'client',
  });
  if (issued.kind === 'problem' || identity.kind !== 'user' || identity.user !== (expected ?? identity.user))
    throw new EnrolmentError(`the registry issued a certificate for an unexpected identity: ${answer.identity}`, {
      stage: 'http',
    });
  const { root = '', publicKey, notAfterMs } = issued;
  return { root, user: identity.user, key: keyFingerprint(publicKey), notAfterMs };
}
