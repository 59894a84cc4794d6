import { createServer } from 'node:http';
import type { Server } from 'node:http';
import { createInterface } from 'node:readline';
import { bindServer } from '@xylem/net';
import { openInBrowser } from '@xylem/platform';
import type { LoginProof } from '@xylem/api';
import { SingleSignOnFlow, createCliCallback } from '@xylem/api';
import { CommandError, STATUS } from '@xylem/client/terminal/exit';
import { clearProgress } from '@xylem/client/terminal/progress';

export interface SignOnOptions {
  readonly note: (text: string) => void;
  /** Whether to open a browser. The URL is always printed. */
  readonly browser: boolean;
  /** Whether the provider must authenticate the user again, even if the user is already signed in there. */
  readonly reauthenticate?: boolean | undefined;
}

const TIMEOUT_MS = 300_000;
const PAGE = '<!doctype html><meta charset="utf-8"><title>Xylem</title><p>';
const PASTE_HINT =
  'if the browser is on another machine, it is redirected to a 127.0.0.1 address that fails to load; paste that address here\n';

/**
 * Returns a login proof that authenticates the user in a browser. The browser is redirected to a loopback port with the
 * authorization code (RFC 8252).
 */
export function browserSignOn({ note, browser, reauthenticate }: SignOnOptions): LoginProof {
  return {
    kind: 'singleSignOn',
    async run(request, registry) {
      // Cookies ignore ports, so the browser sends those of every program that it has used on this address.
      const server = createServer({ requestTimeout: 5_000, maxHeaderSize: 262_144 });
      try {
        const callback = createCliCallback(
          await bindServer(server, '127.0.0.1:0', 'single sign-on', (detail) => note(`${detail}\n`)),
        );
        const flow = new SingleSignOnFlow({ request, reauthenticate, ...callback });
        const { href } = new URL(await flow.start(registry.start));
        // Clear the progress line, which would otherwise overwrite a URL that the user pastes.
        clearProgress();
        note(`log in with your browser:\n  ${href}\n`);
        if (browser) openInBrowser(href);
        // Input that is not a terminal may be the rest of a script, which must not be consumed.
        const canPaste = !browser && process.stdin.isTTY;
        if (canPaste) note(PASTE_HINT);
        return await flow.finish(await awaitResponse(server, callback, canPaste ? note : undefined), registry.finish);
      } finally {
        server.close();
        server.closeAllConnections();
      }
    },
  };
}

/**
 * Resolves with the URL of the authorization response. Other requests get a 404 response.
 *
 * @param onBadPaste If set, the user may also paste the URL on standard input. Called for each line that is not the
 *   expected URL.
 */
async function awaitResponse(
  server: Server,
  { redirect, state }: ReturnType<typeof createCliCallback>,
  onBadPaste: SignOnOptions['note'] | undefined,
): Promise<URL> {
  const { promise, resolve, reject } = Promise.withResolvers<URL>();
  const accept = (address: string): boolean => {
    const url = URL.parse(address, redirect);
    if (url?.searchParams.get('state') !== state) return false;
    if (!url.searchParams.has('code') && !url.searchParams.has('error')) return false;
    resolve(new URL(url.search, redirect));
    return true;
  };
  const late = setTimeout(() => {
    const text = `the browser login did not complete within ${TIMEOUT_MS / 1_000} s; try again`;
    reject(new CommandError(STATUS.temporary, text));
  }, TIMEOUT_MS);
  server.on('request', (request, response) => {
    const isOurs = request.method === 'GET' && accept(request.url ?? '');
    response.writeHead(isOurs ? 200 : 404, {
      'content-type': 'text/html; charset=utf-8',
      'content-security-policy': "default-src 'none'",
      'cache-control': 'no-store',
      connection: 'close',
    });
    response.end(`${PAGE}${isOurs ? 'You can close this window and go back to the terminal.' : 'Not found.'}</p>`);
  });
  const lines = onBadPaste && createInterface({ input: process.stdin, terminal: false });
  lines?.on('line', (line) => {
    if (line.trim() !== '' && !accept(line.trim()))
      onBadPaste?.(`that is not the address for this login; the expected address starts with ${redirect}?\n`);
  });
  try {
    return await promise;
  } finally {
    clearTimeout(late);
    lines?.close();
  }
}
