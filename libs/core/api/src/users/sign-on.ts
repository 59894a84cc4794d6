/**
 * The client side of single sign-on, shared by the CLI and by root proxies. The registry builds the authorization URL
 * and redeems the code; the client only sends the browser to the provider and receives its response.
 */
import { createHash, randomBytes } from 'node:crypto';
import * as z from 'zod';

/** HTTP path for logging in with an ID token that the client obtained itself. */
export const ID_TOKEN_LOGIN_PATH = '/v1/login/oidc';
export const SIGN_ON_START_PATH = '/v1/login/oidc/start';
export const SIGN_ON_FINISH_PATH = '/v1/login/oidc/finish';
/** The web UI's path to which the provider redirects the browser. */
export const SIGN_ON_CALLBACK_PATH = '/signed-in';
/** How long a client waits for a single sign-on request, during which the registry calls the provider. */
export const SIGN_ON_TIMEOUT_MS = 11_000;

const SECRET_BYTES = 32;
const CLI_CALLBACK_PATH = '/callback';
/**
 * Matches the OAuth `state` of a CLI login. A root proxy's `state` never matches, because it starts with the proxy's
 * name, which cannot contain an underscore.
 */
const CLI_STATE = /^cli_([1-9][0-9]{3,4})_[\w-]{43}$/;
/** Maximum length of each authorization response parameter other than `state`. Longer values are truncated. */
const RESPONSE_LIMITS = { code: 8_192, iss: 512, error: 128, error_description: 512 } as const;

const binding = {
  /** The PEM-encoded certificate request of the login. */
  request: z.string().min(1).max(2_000),
  /** A secret from which this login's nonce and PKCE verifier are derived. It never appears in a URL. */
  salt: z.string().regex(/^[\w-]{43}$/),
  /** Where the client receives the authorization response. */
  redirect: z.string().max(512),
};

export const signOnStartSchema = z.strictObject({
  ...binding,
  state: z.string().regex(/^[\w.-]{16,256}$/),
  /** Makes the provider authenticate the user again, even if the user is already signed in there. */
  reauthenticate: z.boolean().optional(),
});
export const signOnFinishSchema = z.strictObject({
  ...binding,
  response: z.partialRecord(
    z.enum(['code', 'iss', 'error', 'error_description']),
    z.string().max(RESPONSE_LIMITS.code),
  ),
  client: z.string().max(64).default(''),
});
export const signOnStartedSchema = z.object({ url: z.url({ protocol: /^https?$/ }) });

export type SignOnStartRequest = z.output<typeof signOnStartSchema>;
export type SignOnFinishRequest = z.output<typeof signOnFinishSchema>;

/**
 * Derives the OIDC nonce and the PKCE verifier, which bind the ID token and the code to one key and one salt.
 *
 * @param key SHA-256 of the key's SubjectPublicKeyInfo, in lower-case hex.
 * @param salt 43 random base64url characters.
 */
export function signOnSecrets(key: string, salt: string): { readonly nonce: string; readonly verifier: string } {
  const derive = (label: string): string => createHash('sha256').update(`${label} ${key} ${salt}`).digest('base64url');
  return { nonce: derive('xylem-login'), verifier: derive('xylem-pkce') };
}

/** Returns the redirect address and a new state for a CLI that listens on a loopback port. */
export function createCliCallback(port: number): { readonly redirect: string; readonly state: string } {
  const state = `cli_${port}_${randomBytes(SECRET_BYTES).toString('base64url')}`;
  return { redirect: `http://127.0.0.1:${port}${CLI_CALLBACK_PATH}`, state };
}

/**
 * Returns the loopback URL to which the browser must forward an authorization response, or undefined if the login was
 * not started by a CLI. The code therefore reaches only the machine of the person who logged in, and never an attacker
 * who sent them the login link.
 */
export function cliCallbackUrl(query: URLSearchParams): string | undefined {
  const state = query.get('state') ?? '';
  const port = Number(CLI_STATE.exec(state)?.[1]);
  if (!(port >= 1_024 && port <= 65_535)) return undefined;
  const forwarded = new URLSearchParams({ ...readAuthorizationResponse(query), state });
  return `http://127.0.0.1:${port}${CLI_CALLBACK_PATH}?${forwarded.toString()}`;
}

function readAuthorizationResponse(query: URLSearchParams): Record<string, string> {
  return Object.fromEntries(
    Object.entries(RESPONSE_LIMITS).flatMap(([name, limit]) => {
      const value = query.get(name);
      return value === null ? [] : [[name, value.slice(0, limit)]];
    }),
  );
}

/** Sends a request to a registry. */
export type SignOnTransport<Answer> = (path: string, body: object) => Promise<Answer>;

type SingleSignOnOptions = Omit<SignOnStartRequest, 'salt'>;

/** One single sign-on attempt. Methods reject with the errors of the transport. */
export class SingleSignOnFlow {
  readonly #options: SingleSignOnOptions;
  readonly #salt = randomBytes(SECRET_BYTES).toString('base64url');

  constructor(options: SingleSignOnOptions) {
    this.#options = options;
  }

  /** Returns the URL to open in the browser. */
  async start(send: SignOnTransport<z.output<typeof signOnStartedSchema>>): Promise<string> {
    const { request, redirect, state, reauthenticate = false } = this.#options;
    const body = { request, salt: this.#salt, redirect, state, ...(reauthenticate && { reauthenticate }) };
    return (await send(SIGN_ON_START_PATH, body)).url;
  }

  /** Logs in. `returned` is the URL that the browser was redirected to; the caller has checked its state. */
  finish<Answer>(returned: URL, send: SignOnTransport<Answer>): Promise<Answer> {
    const { request, redirect } = this.#options;
    const response = readAuthorizationResponse(returned.searchParams);
    return send(SIGN_ON_FINISH_PATH, { request, salt: this.#salt, redirect, response });
  }
}
