import { errorMessage, toPrintableAscii } from '@xylem/base';
import { createProxiedFetch } from '@xylem/net';
import * as z from 'zod';
import { KeyFileError, readSecret, Secret } from '@xylem/pki';

/** Returns a workload's current OIDC ID token. Rejects with an IdTokenError. */
export type IdTokenSource = () => Promise<Secret<string>>;

/** An ID token could not be obtained. The one-line message gives the cause and the remedy. */
export class IdTokenError extends Error {
  override readonly name = 'IdTokenError';
  /** Whether a later attempt may succeed without a change of configuration. */
  readonly isTemporary: boolean;

  constructor(message: string, options: ErrorOptions & { readonly isTemporary?: boolean } = {}) {
    super(message, options);
    this.isTemporary = options.isTemporary ?? false;
  }
}

/** Maximum length of a workload's ID token. GitLab lists up to 200 of the user's groups in each token. */
export const MAX_WORKLOAD_TOKEN_LENGTH = 48 * 1_024;

const JWT = /^[\w-]+\.[\w-]+\.[\w-]*$/;
const GITHUB_TIMEOUT_MS = 10_000;
const githubResponse = z.object({ value: z.string().regex(JWT) });

/** Reads the token from a file on every call, because Kubernetes replaces it. Standard input (`-`) is read once. */
export function fileIdTokenSource(path: string): IdTokenSource {
  let fromInput: Promise<Secret<string>> | undefined;
  const read = async (): Promise<Secret<string>> => {
    const token = await readSecret(path, 'workload ID token', undefined, MAX_WORKLOAD_TOKEN_LENGTH).catch(
      (error: unknown) => {
        throw error instanceof KeyFileError ? new IdTokenError(error.message, { cause: error }) : error;
      },
    );
    if (JWT.test(token.reveal())) return token;
    const name = path === '-' ? 'standard input' : path;
    throw new IdTokenError(
      `${name} does not contain an ID token; expected a JWT, which has three parts separated by dots`,
    );
  };
  return () => (path === '-' ? (fromInput ??= read()) : read());
}

/** Requests a new token from the GitHub Actions runner on every call. `env` is the job's environment. */
export function githubIdTokenSource(
  env: Readonly<Record<string, string | undefined>>,
  audience: string,
): IdTokenSource {
  const send = createProxiedFetch({ env });
  return async () => {
    const url = URL.parse(env['ACTIONS_ID_TOKEN_REQUEST_URL'] ?? '');
    const bearer = env['ACTIONS_ID_TOKEN_REQUEST_TOKEN'] ?? '';
    if (url === null || bearer === '') {
      throw new IdTokenError(
        'this GitHub Actions job cannot request an ID token; add "permissions: { id-token: write }" to the job or workflow (pull requests from forks never get this permission)',
      );
    }
    url.searchParams.set('audience', audience);
    const headers = { authorization: `Bearer ${bearer}`, accept: 'application/json', connection: 'close' };
    const signal = AbortSignal.timeout(GITHUB_TIMEOUT_MS);
    const response = await send(url, { headers, signal, redirect: 'error' }).catch((error: unknown) => {
      const cause = toPrintableAscii(errorMessage(error instanceof Error ? (error.cause ?? error) : error));
      throw new IdTokenError(`cannot request an ID token from GitHub Actions: ${cause}`, { isTemporary: true });
    });
    const body = githubResponse.safeParse(await response.json().catch(() => undefined)).data;
    if (response.ok && body !== undefined) return new Secret(body.value);
    const isTemporary = response.status >= 500 || response.status === 429;
    const remedy = isTemporary ? 'try again' : 'check that the job has the permission "id-token: write"';
    throw new IdTokenError(`GitHub Actions returned no ID token (HTTP ${response.status}); ${remedy}`, { isTemporary });
  };
}
