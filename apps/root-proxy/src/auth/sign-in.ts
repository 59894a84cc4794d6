import { randomBytes } from 'node:crypto';
import { isBusyResponse, findExplanation } from '@xylem/base';
import type { Explanation } from '@xylem/base';
import {
  DEVICE_REVIEW_PATH,
  INVITATION_PATH,
  LOGIN_PATH,
  LOGOUT_PATH,
  MFA_PATH,
  PASSKEY_PATH,
  SIGN_ON_TIMEOUT_MS,
  SingleSignOnFlow,
  signOnStartedSchema,
} from '@xylem/api';
import { generatePrivateKey, createCsr } from '@xylem/pki';
import type { LoginMethods } from '@xylem/api';
import type { registry as wire } from '@xylem/wire/registry';
import * as z from 'zod';
import { now } from '@xylem/proxy/clock';
import type { UserPrincipal } from '@xylem/proxy/auth/principal';
import { HttpStatusError, RegistryBusyError } from '@xylem/proxy/http/http-error';
import { clientNetworkKey, extractHost } from '@xylem/proxy/net/clients';

export interface WebSignInDeps {
  readonly proxy: string;
  /** Forwards a login request to the current registry. Rejects with a StatusError if there is none. */
  readonly logIn: (request: wire.LogInRequest, deadlineMs?: number) => Promise<wire.LogInResponse>;
}

export interface SignInClient {
  /** Client IP address. */
  readonly address: string;
  /** The browser's self-reported name. */
  readonly client: string;
  /** The certificate request of the device on whose behalf the user signs in, if any. */
  readonly request?: string;
}

export interface SignInSuccess {
  readonly kind: 'signed-in';
  readonly token: string;
  readonly notAfterMs: number;
  /** The login's certificate. Used only when the user signs in on behalf of another device. */
  readonly certificate?: string;
  /** New recovery codes, if the sign-in enrolled an authenticator app. */
  readonly recoveryCodes?: readonly string[] | undefined;
}

export interface SignInFailure {
  readonly kind: 'refused';
  /** HTTP status code. */
  readonly status: number;
  /** Error message for the user. */
  readonly detail: string;
  /** `detail` as fields, if the registry sent them. */
  readonly explanation?: Explanation | undefined;
}

/** Lifetime of a sign-in link, which the user opens by hand from the terminal. */
const LINK_MS = 60 * 60_000;
const PROVIDER_MS = 10 * 60_000;
const MAX_WAITING = 10_000;
/**
 * Maximum pending sign-ins per user or, before authentication, per client network. This keeps a single client from
 * using up MAX_WAITING.
 */
const MAX_OF_OWNER = 100;
const SECRET_BYTES = 32;

const granted = z.object({
  accessToken: z.string(),
  accessTokenNotAfterMs: z.number(),
  certificate: z.string().default(''),
});
const refusal = z.object({ error: z.string(), remedy: z.string().default(''), mfa: z.looseObject({}).optional() });
const withRecoveryCodes = granted.extend({ recoveryCodes: z.array(z.string()).optional() });

/** Thrown when the first factor was accepted and the browser must now answer a second-factor challenge. */
export class SecondFactorChallengeError extends Error {
  readonly challenge: object;

  constructor(challenge: object) {
    super('A second factor is required.');
    this.challenge = challenge;
  }
}

/**
 * Signs users in to the web UI, through a registry or with a one-time link. Methods reject with the errors of `logIn`.
 */
export class WebSignIn {
  readonly #deps: WebSignInDeps;
  readonly #links = new Waiting<SignInSuccess>(LINK_MS);
  readonly #signOns = new Waiting<SingleSignOnFlow>(PROVIDER_MS);

  constructor(deps: WebSignInDeps) {
    this.#deps = deps;
  }

  async fetchLoginMethods(): Promise<LoginMethods> {
    const { body } = await this.#deps.logIn({ path: LOGIN_PATH, body: '', address: '' });
    return JSON.parse(body) as LoginMethods;
  }

  async withPassword(user: string, password: string, from: SignInClient): Promise<SignInSuccess | SignInFailure> {
    return this.#logIn(LOGIN_PATH, { user, password }, from);
  }

  /** Completes a sign-in by answering its second-factor challenge. */
  async withSecondFactor(answer: object, address: string): Promise<SignInSuccess | SignInFailure> {
    const { status, body } = await this.secondFactor(answer, address);
    if (status !== 200)
      return {
        kind: 'refused',
        status,
        detail: formatFactorRefusal(body),
        explanation: findExplanation(JSON.parse(body)),
      };
    const parsed = withRecoveryCodes.safeParse(JSON.parse(body));
    if (!parsed.success) return refused('Enter a code or use a passkey.');
    return { ...signedIn(parsed.data), recoveryCodes: parsed.data.recoveryCodes };
  }

  /** Forwards a request that starts, answers or approves a challenge for a second factor. */
  async secondFactor(request: unknown, address: string): Promise<wire.LogInResponse> {
    return this.#deps.logIn({ path: MFA_PATH, body: JSON.stringify(request ?? {}), address });
  }

  /** Signs in with a passkey. `response` is the browser's WebAuthn response. */
  async withPasskey(response: unknown, from: SignInClient): Promise<SignInSuccess | SignInFailure> {
    return this.#logIn(PASSKEY_PATH, { response }, from);
  }

  /**
   * Starts single sign-on and returns the provider's URL. Rejects with an HttpStatusError if that is not possible.
   *
   * @param redirect The URL that the provider redirects back to.
   * @param browser A secret that identifies the browser. The same secret is required to finish the sign-on.
   * @param source Client address as host:port.
   * @param reauthenticate Makes the provider authenticate the user again.
   * @param request The certificate request. By default one is generated and its key is discarded, because browsers use
   *   only the token.
   */
  async startSignOn(
    redirect: string,
    browser: string,
    source: string,
    reauthenticate = false,
    request = newRequest(),
  ): Promise<string> {
    const { oidc } = await this.fetchLoginMethods();
    if (oidc === undefined) throw new HttpStatusError(404, 'Single sign-on is not configured.');
    const code = randomBytes(SECRET_BYTES).toString('base64url');
    const state = `${this.#deps.proxy}.${code}`;
    const flow = new SingleSignOnFlow({ request, redirect, state, reauthenticate });
    const url = await flow.start(async (path, body) =>
      signOnStartedSchema.parse(await this.#send(path, body, extractHost(source))),
    );
    this.#signOns.add(clientNetworkKey(source), `${code} ${browser}`, flow);
    return url;
  }

  /** Completes single sign-on. `returned` is the URL that the provider redirected the browser to. */
  async finishSignOn(returned: URL, browser: string, from: SignInClient): Promise<SignInSuccess | SignInFailure> {
    const flow = this.#signOns.take(`${codeOf(returned.searchParams.get('state') ?? '')} ${browser}`);
    if (flow === undefined)
      return refused(
        'This sign-in has expired, was already completed, or was started in another browser. Sign in again.',
      );
    const answer = await flow.finish(returned, (path, body) =>
      this.#send(path, { ...body, client: from.client }, from.address),
    );
    return signedIn(granted.parse(answer));
  }

  /** Sends one single sign-on request to a registry. */
  async #send(path: string, request: object, address: string): Promise<unknown> {
    const { status, body } = await this.#deps.logIn(
      { path, body: JSON.stringify(request), address },
      SIGN_ON_TIMEOUT_MS,
    );
    const answer: unknown = JSON.parse(body);
    if (status !== 200) throw new HttpStatusError(status, readRefusal(answer));
    return answer;
  }

  /**
   * Fetches a user's account data from the registry.
   *
   * @param path Path of the enrolment endpoint.
   * @param change An account change to apply before the data is read, in the registry's request format.
   */
  async ofUser(path: string, accessToken: string, change: object, address: string): Promise<wire.LogInResponse> {
    return this.#deps.logIn({ path, body: JSON.stringify({ ...change, accessToken }), address });
  }

  /** Forwards a request about an invitation or reset link. The secret in the link authenticates the request. */
  async invitation(request: unknown, address: string): Promise<wire.LogInResponse> {
    return this.#deps.logIn({ path: INVITATION_PATH, body: JSON.stringify(request ?? {}), address });
  }

  /** Looks up, approves or denies a device login. Rejects with an HttpStatusError if the registry refuses. */
  async reviewDeviceLogin(request: object, address: string): Promise<object> {
    const { status, body } = await this.#deps.logIn({
      path: DEVICE_REVIEW_PATH,
      body: JSON.stringify(request),
      address,
    });
    if (status !== 200)
      throw new HttpStatusError(status, findExplanation(JSON.parse(body)) ?? formatFactorRefusal(body));
    return JSON.parse(body) as object;
  }

  /** Revokes the login on all root proxies. Resolves with the HTTP status of the registry's response. */
  async end(accessToken: string, address: string): Promise<number> {
    return (await this.#deps.logIn({ path: LOGOUT_PATH, body: JSON.stringify({ accessToken }), address })).status;
  }

  /**
   * Creates a one-time secret with which a browser can sign in to this login. The secret starts with this root proxy's
   * name.
   */
  makeLink({ user, token, notAfterMs }: Pick<UserPrincipal, 'user' | 'token' | 'notAfterMs'>): string {
    const code = randomBytes(24).toString('base64url');
    this.#links.add(user, code, { kind: 'signed-in', token, notAfterMs });
    return `${this.#deps.proxy}.${code}`;
  }

  withLink(link: string): SignInSuccess | SignInFailure {
    const known = this.#links.take(codeOf(link));
    return known ?? refused('This link has been used or has expired. Request a new one, or sign in.');
  }

  async #logIn(path: string, proof: object, from: SignInClient): Promise<SignInSuccess | SignInFailure> {
    const { address, client, request = newRequest() } = from;
    const { status, body } = await this.#deps.logIn({
      path,
      body: JSON.stringify({ ...proof, request, client }),
      address,
    });
    const answer: unknown = JSON.parse(body);
    if (isBusyResponse(answer)) throw new RegistryBusyError(formatFactorRefusal(body));
    if (status !== 200) return { kind: 'refused', status, detail: readRefusal(answer) };
    return signedIn(granted.parse(answer));
  }
}

/** Stores values that can each be redeemed once with a code. */
class Waiting<Value> {
  readonly #lifetimeMs: number;
  /** Pending values, oldest first. */
  readonly #values = new Map<string, { readonly owner: string; readonly value: Value; readonly until: number }>();

  constructor(lifetimeMs: number) {
    this.#lifetimeMs = lifetimeMs;
  }

  add(owner: string, code: string, value: Value): void {
    for (const [other, { until }] of this.#values)
      if (until < now() || this.#values.size >= MAX_WAITING) this.#values.delete(other);
    const own = [...this.#values].filter(([, known]) => known.owner === owner);
    if (own.length >= MAX_OF_OWNER) this.#values.delete(own[0]?.[0] ?? '');
    this.#values.set(code, { owner, value, until: now() + this.#lifetimeMs });
  }

  take(code: string): Value | undefined {
    const known = this.#values.get(code);
    this.#values.delete(code);
    return known !== undefined && known.until >= now() ? known.value : undefined;
  }
}

/**
 * Returns the error message in a registry's response. Throws SecondFactorChallengeError if the response is a challenge.
 */
function readRefusal(answer: unknown): string {
  const { error, mfa } = refusal.parse(answer);
  if (mfa !== undefined) throw new SecondFactorChallengeError(mfa);
  return error;
}

/** Formats a registry's error response, such as a rejected second factor, as sentences for the web UI. */
export function formatFactorRefusal(body: string): string {
  const { error, remedy } = refusal.parse(JSON.parse(body));
  const parts = [error, remedy].filter((text) => text !== '');
  return parts.map((text) => `${text.charAt(0).toUpperCase()}${text.slice(1)}.`).join(' ');
}

function newRequest(): string {
  return createCsr(generatePrivateKey()).request;
}

/** Returns the part of a code that follows the root proxy's name. */
function codeOf(text: string): string {
  return text.slice(text.indexOf('.') + 1);
}

function signedIn({ accessToken, accessTokenNotAfterMs, certificate }: z.output<typeof granted>): SignInSuccess {
  return { kind: 'signed-in', token: accessToken, notAfterMs: accessTokenNotAfterMs, certificate };
}

function refused(detail: string): SignInFailure {
  return { kind: 'refused', status: 401, detail };
}
