import { spawn } from 'node:child_process';
import { randomBytes } from 'node:crypto';
import { createServer } from 'node:http';
import type { Server } from 'node:http';
import { errorMessage, escapeUnprintable } from '@xylem/base';
import { SingleSignOnFlow } from '@xylem/trust/tokens';
import type { Secret, LoginMethods } from '@xylem/trust/pki';
import { CommandError, STATUS } from '../terminal/exit.ts';

export interface SignOnOptions {
  readonly ways: NonNullable<LoginMethods['oidc']>;
  /** Binds the ID token to the key of the login. */
  readonly nonce: string;
  readonly note: (text: string) => void;
  /** Whether to open a browser. The URL is always printed. */
  readonly browser: boolean;
  /** Time allowed for the browser login. Defaults to five minutes. */
  readonly timeoutMs?: number;
}

const TIMEOUT_MS = 300_000;
const PATH = '/callback';
const STATE_BYTES = 32;
const PAGE = '<!doctype html><meta charset="utf-8"><title>Xylem</title><p>';

/**
 * Fetches an ID token with the authorization code flow, PKCE and a loopback redirect (RFC 8252). Rejects with a
 * CommandError.
 */
export async function fetchIdToken(options: SignOnOptions): Promise<Secret<string>> {
  const { ways, nonce, note } = options;
  const server = createServer({ requestTimeout: 5_000 });
  try {
    const redirect = `http://127.0.0.1:${await listen(server)}${PATH}`;
    const state = randomBytes(STATE_BYTES).toString('base64url');
    const signOn = await SingleSignOnFlow.start({ ways, nonce, redirect, state });
    note(`log in with your browser:\n  ${signOn.address}\n`);
    if (options.browser) openBrowser(signOn.address);
    return await signOn.finish(await callback(server, redirect, state, options.timeoutMs ?? TIMEOUT_MS));
  } catch (error) {
    throw toSignOnError(error, ways.issuer);
  } finally {
    server.close();
    server.closeAllConnections();
  }
}

async function listen(server: Server): Promise<number> {
  const { promise, resolve, reject } = Promise.withResolvers<void>();
  server.once('error', reject);
  server.listen(0, '127.0.0.1', resolve);
  await promise;
  const bound = server.address();
  return bound !== null && typeof bound === 'object' ? bound.port : 0;
}

/** Resolves with the URL of the authorization callback. Other requests get a 404 response. */
async function callback(server: Server, redirect: string, state: string, timeoutMs: number): Promise<URL> {
  const { promise, resolve, reject } = Promise.withResolvers<URL>();
  const late = setTimeout(() => {
    reject(
      new CommandError(
        STATUS.temporary,
        `the browser login did not complete within ${Math.round(timeoutMs / 1_000)} s; try again`,
      ),
    );
  }, timeoutMs);
  server.on('request', (request, response) => {
    const url = URL.canParse(request.url ?? '', redirect) ? new URL(request.url ?? '', redirect) : undefined;
    const isOurs = request.method === 'GET' && url?.pathname === PATH && url.searchParams.get('state') === state;
    response.writeHead(isOurs ? 200 : 404, {
      'content-type': 'text/html; charset=utf-8',
      'content-security-policy': "default-src 'none'",
      'cache-control': 'no-store',
      connection: 'close',
    });
    response.end(`${PAGE}${isOurs ? 'You can close this window and go back to the terminal.' : 'Not found.'}</p>`);
    if (isOurs && url !== undefined) resolve(url);
  });
  try {
    return await promise;
  } finally {
    clearTimeout(late);
  }
}

function openBrowser(address: string): void {
  const command = process.platform === 'darwin' ? 'open' : 'xdg-open';
  const child = spawn(command, [address], { stdio: 'ignore', detached: true });
  // Ignore a missing browser, because the URL has been printed.
  child.once('error', () => undefined);
  child.unref();
}

function toSignOnError(error: unknown, issuer: string): unknown {
  if (error instanceof CommandError) return error;
  const detail = errorMessage(error);
  return new CommandError(
    STATUS.failed,
    `single sign-on at ${escapeUnprintable(issuer)}: ${escapeUnprintable(detail)}`,
    {
      cause: error,
    },
  );
}
