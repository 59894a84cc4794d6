/** Serves the web UI's static files. */
import type { IncomingMessage } from 'node:http';
import { gunzipSync } from 'node:zlib';
import { chooseDocument, loadWebAssets } from '@xylem/web';
import type { WebAsset } from '@xylem/web';
import { SIGN_ON_CALLBACK_PATH, cliCallbackUrl } from '@xylem/api';
import type { WebAppProxy } from '../apps/apps.ts';
import { explainToBrowser, showsPage } from '../apps/error-pages.ts';
import { APP_LEAVE_PATH, APP_SIGN_IN_PATH, formatOrigin } from '../apps/sign-in.ts';
import type { BrowserSessions } from '../../auth/browser-sessions.ts';
import { splitCookies } from '../../auth/cookies.ts';
import { contentSecurityPolicy, sendResponse } from '@xylem/proxy/http/respond';
import { HttpStatusError } from '@xylem/proxy/http/http-error';
import { webOperation } from '@xylem/proxy/operations/operation';
import type { Operation, WebCall } from '@xylem/proxy/operations/operation';
import { findFormPostClient, refuseMistypedIssuer } from './openid-pages.ts';

const OPEN = '/open/';
const YEAR = 'public, max-age=31536000, immutable';

export interface PageServices {
  readonly apps: Pick<WebAppProxy, 'isApp' | 'classifyStrayHost'>;
  readonly browsers: Pick<BrowserSessions, 'page'>;
}

export const PAGE_OPERATIONS: readonly Operation<PageServices>[] = [
  webOperation({ route: 'GET,HEAD /*', caller: 'anyone', handle: sendFile }),
  webOperation({
    route: `GET ${SIGN_ON_CALLBACK_PATH}`,
    caller: 'anyone',
    // If `xylem login` started the sign-on, redirect the identity provider's response to the CLI. Otherwise serve the
    // web UI.
    handle: (call, services) => {
      const { url = '' } = call.request;
      const location = cliCallbackUrl(new URLSearchParams(url.slice(url.indexOf('?') + 1)));
      return location === undefined
        ? sendFile(call, services)
        : sendResponse(call.response, 303, '', { Location: location });
    },
  }),
];

/** Sends a static file. All client-side routes get an HTML document that starts the same script. */
async function sendFile({ path, request, response }: WebCall, { apps, browsers }: PageServices): Promise<void> {
  const visit = { method: 'GET', headers: request.headers };
  if (apps.classifyStrayHost(request.headers.host) === 'removed' && showsPage(visit)) {
    const context = { name: '', home: formatOrigin('https', browsers.page) };
    const { text, headers } = explainToBrowser(
      visit,
      { status: 404, text: '', headers: [], cause: 'removed' },
      context,
    );
    return sendResponse(response, 404, text, {
      'Content-Type': 'text/html; charset=utf-8',
      ...Object.fromEntries(headers),
    });
  }
  if (path.startsWith('/api/')) throw new HttpStatusError(404, 'Not found.');
  refuseMistypedIssuer(path, formatOrigin('https', browsers.page));
  const files = await loadWebAssets();
  const isAsset = path.startsWith('/assets/');
  const file = files.get(isAsset ? path : chooseDocument(path, splitCookies(request.headers).own !== ''));
  if (file === undefined) throw new HttpStatusError(404, 'File not found.');
  const isPacked = /\bgzip\b/.test(request.headers['accept-encoding']?.toString() ?? '');
  // A list of the apps' hosts would reveal them to anyone.
  const leave = formatSources('*', request, APP_LEAVE_PATH);
  sendResponse(response, 200, isPacked ? file.gzipped : contentOf(file), {
    'Content-Type': file.type,
    Vary: 'Accept-Encoding',
    'Content-Security-Policy': contentSecurityPolicy(findFormAction(path, request, apps), leave),
    ...(isPacked ? { 'Content-Encoding': 'gzip' } : {}),
    ...(isAsset ? { 'Cache-Control': YEAR } : {}),
  });
}

/**
 * Returns the CSP `form-action` for a path. Forms may post only to the app that is being opened, and only on the web
 * UI's port, because other ports may be untrusted.
 */
function findFormAction(path: string, request: IncomingMessage, apps: PageServices['apps']): string {
  const [host, target] = path.startsWith(OPEN)
    ? [path.slice(OPEN.length), '']
    : [findFormPostClient(request.url ?? ''), APP_SIGN_IN_PATH];
  return host.includes(':') || !apps.isApp(host) ? "'none'" : formatSources(host, request, target);
}

function formatSources(host: string, { headers }: IncomingMessage, path = ''): string {
  const [port = ''] = /:\d+$/.exec(headers.host ?? '') ?? [];
  return `https://${host}${port}${path} http://${host}${port}${path}`;
}

const contents = new WeakMap<WebAsset, Buffer>();

/** Returns the decompressed content, which is cached because unauthenticated clients can request it repeatedly. */
function contentOf(file: WebAsset): Buffer {
  return contents.getOrInsertComputed(file, () => gunzipSync(file.gzipped));
}
