/** An app that keeps its user in every place that a browser offers, and a Chromium with its back/forward cache. */
import type { IncomingMessage, ServerResponse } from 'node:http';
import { CHROMIUM, openBrowser } from '@xylem/e2e-kit/browser';
import { eventually } from '@xylem/testkit/eventually';
import type { Browser, Page } from 'playwright-core';

/** By path: the ways in which a response can be cached. */
export const CACHING: Readonly<Record<string, Readonly<Record<string, string>>>> = {
  '/max-age': { 'cache-control': 'max-age=3600' },
  '/last-modified': { 'last-modified': 'Wed, 01 Jan 2020 00:00:00 GMT' },
  '/neither': {},
};
/** Answers everything from its cache if it can, even the entry of the next user. */
const WORKER = `onactivate = (event) => event.waitUntil(clients.claim());
oninstall = (event) => event.waitUntil(caches.open('pages').then((cache) => cache.add('/')));
onfetch = (event) => event.respondWith(caches.match('/').then((page) => page ?? fetch(event.request)));`;

/** `/set?COOKIE` sets a cookie, and a path that ends in `/cookies` lists those that arrive. Other pages name the user. */
export function serveTurns({ url = '', headers }: IncomingMessage, response: ServerResponse): void {
  const [path = '', query = ''] = url.split('?');
  const assertion = String(headers['xylem-assertion'] ?? '').split('.')[1];
  const { sub = 'a guest' } = JSON.parse(Buffer.from(assertion ?? 'e30', 'base64url').toString()) as { sub?: string };
  if (path === '/worker.js') return void response.writeHead(200, { 'content-type': 'text/javascript' }).end(WORKER);
  if (path.endsWith('/set')) response.setHeader('set-cookie', decodeURIComponent(query));
  response.writeHead(200, { 'content-type': 'text/html', ...CACHING[path] });
  response.end(path.endsWith('/cookies') ? (headers.cookie ?? '') : `<h1>hello ${sub}</h1>`);
}

/** Playwright turns the back/forward cache off by default. */
export function openCachingBrowser(): Promise<Browser> {
  return openBrowser([], CHROMIUM, { ignoreDefaultArgs: ['--disable-back-forward-cache'] });
}

/** Returns the user whom the tab's page names, or `nobody` at the sign-in page, once any redirects have ended. */
export async function readUser(page: Page): Promise<string> {
  // Playwright loses track of a page that returns from the back/forward cache.
  const devTools = await page.context().newCDPSession(page);
  const expression = `/^hello (.*)|^Sign in to (?!continue)/.exec(document.querySelector('h1').innerText).with(0, 'nobody').findLast(Boolean)`;
  const read = async (): Promise<unknown> => (await devTools.send('Runtime.evaluate', { expression })).result.value;
  return String(await eventually('a page that names its user', read, { retryErrors: true }));
}

/** Presses Back, and returns the user whom the page then names. */
export async function goBack(page: Page): Promise<string> {
  const devTools = await page.context().newCDPSession(page);
  await devTools.send('Runtime.evaluate', {
    expression: "document.querySelector('h1').remove(); setTimeout(() => history.back(), 50)",
  });
  return readUser(page);
}
