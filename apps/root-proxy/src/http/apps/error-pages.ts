/** Turns the errors at an app's host name into pages for people. Programs get the plain text. */
import type { ErrorReply, HttpExchange } from '@xylem/http-proxy';
import { findPageTarget } from './fetch-metadata.ts';
import { escapeHtml, renderPage } from './pages.ts';

type Request = Pick<HttpExchange, 'method' | 'headers'>;
type Failure = ErrorReply & { readonly cause: string; readonly isForVisitors?: true };

interface PageContext {
  /** The app's title or host name. */
  readonly name: string;
  /** The origin of the web UI, or empty if the visitor has no account. */
  readonly home: string;
  /** Where a guest whose key is refused can sign in instead, if the host has a sign-in. */
  readonly signIn?: string | undefined;
}

const TRY_LATER = 'Try again in a few minutes. If the problem stays, tell the person who runs it.';
const ASK = 'Check the address, or ask the person who gave it to you.';

/** Only browsers send `Sec-Fetch-Mode`, whereas many programs accept HTML. */
export function showsPage(request: Request): boolean {
  const { accept = '', 'sec-fetch-mode': mode } = request.headers;
  return mode !== undefined && accept.includes('text/html') && findPageTarget(request) !== undefined;
}

/** Returns a heading, and advice if the failure's own text is written for administrators. */
function describeFailure({ status, cause }: Failure, name: string): readonly [heading: string, advice?: string] {
  if (cause === 'removed' || status === 421) return ['There is no such app', ASK];
  if (cause === 'no-share') return ['Nothing is shared here right now'];
  if (cause === 'denied')
    return [`You do not have access to ${name}`, 'Ask the person who runs it to give you access.'];
  if (status === 429) return ['Too many attempts'];
  if (status < 500) return [`${name} cannot be opened`];
  return [status === 500 ? 'Something went wrong' : `${name} is offline`, TRY_LATER];
}

/** Returns the failure as a page with the same status and headers, if a browser will show it. */
export function explainToBrowser(request: Request, failure: Failure, context?: PageContext): ErrorReply {
  const { status, text, headers } = failure;
  if (status < 400 || !showsPage(request)) return failure;
  const { name, home, signIn } = context ?? { name: 'This app', home: '' };
  const [title, general] = describeFailure(failure, name);
  const advice = failure.isForVisitors ? undefined : general;
  // A link would turn a form into a GET, and the web UI cannot be shown in a frame.
  const links = [
    status >= 500 && request.method === 'GET' ? '<a href="">Try again</a>' : '',
    home === '' ? '' : `<a href="${escapeHtml(home)}/apps" target="_top">Your apps</a>`,
    signIn === undefined || status >= 500
      ? ''
      : `<a href="${escapeHtml(signIn)}" target="_top">Sign in with an account</a>`,
  ];
  const details = advice && text && `<details><summary>Details</summary>${escapeHtml(text)}</details>`;
  const html = `<h1>${escapeHtml(title)}</h1><p>${escapeHtml(advice ?? text)}</p><nav>${links.join('')}</nav>`;
  const page = renderPage({ title, html: html + (details ?? ''), script: '' });
  return {
    status,
    text: page.text,
    type: 'text/html',
    headers: [...headers, ['Content-Security-Policy', page.policy], ['Referrer-Policy', 'no-referrer']],
  };
}
