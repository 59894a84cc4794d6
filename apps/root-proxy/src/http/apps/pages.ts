/** The pages that the root proxy itself serves at an app's host name. */
import { hash } from 'node:crypto';
import { Readable } from 'node:stream';
import type { HeaderList, HttpExchange } from '@xylem/http-proxy';

export interface Page {
  readonly title: string;
  readonly html: string;
  readonly script: string;
  /** The sources for `frame-ancestors`. By default, the page cannot be framed. */
  readonly ancestors?: string;
  /** Another origin to which the script may connect. */
  readonly connectsTo?: string;
  /** Defaults to `no-referrer`. */
  readonly referrerPolicy?: string;
}

const STYLE = `html { color-scheme: light dark; font: 1rem/1.5 system-ui }
body { max-width: 32em; margin: 15vh auto 0; padding: 0 1em } h1 { font-size: 1.25rem }
body { overflow-wrap: anywhere } details { margin-top: 2em; font-size: 0.875rem; white-space: pre-line }
nav a { display: inline-block; margin: 0 0.5em 0.5em 0; padding: 0.6em 1em; border: 1px solid GrayText;
border-radius: 7px; color: inherit; text-decoration: none }`;
const FORM_OF_OTHER_USER =
  '<h1>The form was not sent</h1><p>It was filled in before you first opened this app here, so it may belong to someone else. If it is yours, reload this page to send it.</p><nav><a href="/">Open the app</a></nav>';
const PROBE_MS = 5_000;
const CHANNEL = "new BroadcastChannel('xylem-sign-in')";

/**
 * Exchanges the key in the fragment for a cookie. A browser that may be signed in to the web UI continues there, so that
 * a member enters the app as that member.
 *
 * @param home The web UI's origin, or empty if the host has no sign-in.
 */
export function createShareLinkPage(home: string): Page {
  return {
    title: 'Shared link',
    html: `<h1 hidden>This link cannot be used</h1><p role="status" data-home="${escapeHtml(home)}">Opening the link. <noscript>This needs JavaScript.</noscript></p>`,
    connectsTo: home,
    script: `const key = location.hash.slice(1);
history.replaceState(null, '', location.pathname);
onhashchange = () => location.reload();
const show = (text) => {
  document.querySelector('h1').hidden = false;
  document.querySelector('p').textContent = text;
};
const { home } = document.querySelector('p').dataset;
const enter = async (path) => {
  const options = { credentials: 'include', signal: AbortSignal.timeout?.(3000) };
  const answer = home && (await fetch(home + '/api/app-name', options).then((response) => response.json()).catch(() => ''));
  location.replace(answer.mayBeSignedIn ? home + '/open/' + location.hostname + '?link#' + encodeURIComponent(path) : path);
};
fetch(location.pathname, { method: 'POST', headers: { 'Xylem-Key': key } }).then(
  async (response) => (response.ok ? enter(response.headers.get('Xylem-Path') ?? '/') : show(await response.text())),
  () => show('The site cannot be reached. Open the link again.'),
);`,
  };
}

/**
 * Ends the sign-in that a prompt has opened in a second tab.
 *
 * @param userSinceMs Since when only this user has opened the app in this browser, by the browser's clock.
 */
export function createSignedInPage(userSinceMs: number): Page {
  return {
    title: 'Signed in',
    html: '<h1>You are signed in</h1><p>Close this tab, and return to the previous one.</p>',
    script: `${CHANNEL}.postMessage(${userSinceMs}); close();`,
  };
}

/**
 * Offers the sign-in in a second tab, and then reloads. The browser keeps a form and its files meanwhile, so the root
 * proxy stores nothing for a client that it does not know. The form is sent only if the person who signs in is the one
 * who had the app open when the form was submitted.
 */
export function createSignInPrompt(url: string, isForm: boolean, ancestors: string): Page {
  const link = `<a href="${escapeHtml(url)}" target="_blank">Sign in${isForm ? ' and send the form' : ''}</a>`;
  const form = `<h1>Your form has not been sent yet</h1>
<p>Your session has ended. Keep this tab open, and agree if the browser asks whether to resend the form.</p>`;
  return {
    title: 'Sign in to continue',
    html: `${isForm ? form : ''}<p>${link}</p><p>If you use a share link, open it in another tab, then reload this page.</p>`,
    script: `const channel = ${CHANNEL};
const submittedAt = Date.now();
document.links[0].onclick = () => {
  channel.onmessage = ({ data }) => {
    channel.close();
    if (${!isForm} || data < submittedAt) return location.reload();
    document.body.innerHTML = '${FORM_OF_OTHER_USER}';
  };
};`,
    ancestors,
    // Apps check the origin of the repeated form.
    referrerPolicy: 'same-origin',
  };
}

/** Continues to `url`, which ends in the encoded path, and appends the page's own fragment to that path. */
export function createSignInRedirect(url: string): Page {
  return {
    title: 'Sign in to continue',
    html: `<a href="${escapeHtml(url)}" hidden></a><noscript>The sign-in needs JavaScript.</noscript>`,
    script: 'location.replace(document.links[0].href + encodeURIComponent(location.hash));',
  };
}

/** Continues to `url` with the page's own fragment, which may hold a secret and so never reaches a server. */
export function createRedirect(url: string): Page {
  return {
    title: 'Signed in',
    html: `<a href="${escapeHtml(url)}" hidden></a>`,
    script: 'location.replace(document.links[0].href + location.hash);',
  };
}

/**
 * Continues to `url` if the browser gets any response from `probed`, and otherwise to `fallback`. A host without a DNS
 * record or a trusted certificate would end a navigation on the browser's error page.
 */
export function createProbingRedirect(probed: string, url: string, fallback: string): Page {
  return {
    title: 'Signed in',
    html: [probed, url, fallback].map((each) => `<a href="${escapeHtml(each)}" hidden></a>`).join(''),
    connectsTo: probed,
    script: `const [probed, url, fallback] = document.links;
fetch(probed.href, { method: 'HEAD', mode: 'no-cors', signal: AbortSignal.timeout(${PROBE_MS}) })
  .then(() => url, () => fallback)
  .then(({ href }) => location.replace(href));`,
  };
}

/**
 * Returns a page's HTML, and its Content-Security-Policy without `frame-ancestors`. The empty icon keeps the browser from
 * asking the app for one. An app may answer that request by starting a second sign-in, which replaces the first.
 */
export function renderPage({ title, html, script, connectsTo = '' }: Page): {
  readonly text: string;
  readonly policy: string;
} {
  const allow = (code: string): string => `'sha256-${hash('sha256', code, 'base64')}'`;
  return {
    text: `<!doctype html><html lang="en"><meta name="viewport" content="width=device-width">
<link rel="icon" href="data:,"><title>${escapeHtml(title)}</title><style>${STYLE}</style>${html}<script>${script}</script>`,
    policy:
      `default-src 'none'; img-src data:; script-src ${allow(script)}; style-src ${allow(STYLE)}; connect-src 'self' ${connectsTo}`.trim(),
  };
}

export async function sendPage(
  exchange: HttpExchange,
  status: number,
  page: Page,
  extra: HeaderList = [],
): Promise<void> {
  const { ancestors = "'none'", referrerPolicy = 'no-referrer' } = page;
  const { text, policy } = renderPage(page);
  const body = Buffer.from(text);
  const headers: HeaderList = [
    ['Content-Type', 'text/html; charset=utf-8'],
    ['Content-Security-Policy', `${policy}; frame-ancestors ${ancestors}`],
    ['Referrer-Policy', referrerPolicy],
    ['Cache-Control', 'no-store'],
    ...extra,
  ];
  await exchange.respond({ status, reason: undefined, headers }, { chunks: Readable.from([body]), trailers: () => [] });
  exchange.discardBody();
}

export function escapeHtml(text: string): string {
  return text.replaceAll(/[&<"]/g, (character) => `&#${character.charCodeAt(0)};`);
}
