/** What an app leaves in the shared browser. Each trace holds the mark of the person who left it. */
import type { IncomingMessage, ServerResponse } from 'node:http';
import type { Page } from 'playwright-core';

export const TRACES_PATH = '/traces/';
/** A person who returns must find these. */
const KEPT = ['cookie', 'path-cookie', 'storage'] as const;

/** The app's side. It answers with the mark, for the browser to cache, or exchanges its two cookies. */
export function leaveTraces({ url, headers }: IncomingMessage, response: ServerResponse): void {
  const mark = String(headers['x-mark']);
  if (url === `${TRACES_PATH}cached`) return void response.end(`cache=${mark}`);
  response.setHeader('Set-Cookie', [`cookie=${mark}; Path=/; HttpOnly`, `path-cookie=${mark}; Path=${TRACES_PATH}`]);
  response.end(headers.cookie);
}

/**
 * Leaves a person's traces, and describes what is wrong with those that were there. Normally that is nothing.
 *
 * @param isReturning Whether the same person made the previous visit to this app.
 */
export async function exchangeTraces(page: Page, mark: string, isReturning: boolean): Promise<string> {
  const text: string = await page.evaluate(`(async () => {
    const ask = (name) => fetch('${TRACES_PATH}' + name, { headers: { 'x-mark': '${mark}' } }).then((got) => got.text());
    const found = [await ask(Math.random()), await ask('cached'), 'storage=' + (localStorage.mark ?? '')];
    localStorage.mark = '${mark}';
    return found.join('; ');
  })()`);
  const found = text.split('; ').filter((trace) => /=./.test(trace));
  const foreign = found.filter((trace) => !trace.endsWith(`=${mark}`));
  const lost = isReturning ? KEPT.filter((name) => !found.includes(`${name}=${mark}`)) : [];
  return [...foreign.map((trace) => `, with ${trace}`), ...lost.map((name) => `, without its ${name}`)].join('');
}
