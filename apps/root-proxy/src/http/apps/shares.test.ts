import assert from 'node:assert/strict';
import { test } from 'node:test';
import { explainToBrowser } from './error-pages.ts';
import { rewordForShare, watchRequest } from './shares.ts';

const BROWSER = { method: 'GET', headers: { accept: 'text/html', 'sec-fetch-mode': 'navigate' } };

test("a share's error page shows its visitor the cause", () => {
  for (const [status, cause, expected] of [
    [502, 'refused', /<p>The share is running, but nothing listens on port 3000/],
    [503, 'leaf-offline', /<p>The machine that shares this address is asleep or offline/],
    [503, 'no-such-leaf', /<p>The machine that shares/],
    [504, 'timed-out', /<p>The machine that shares/],
    [502, 'tls-required', /<p>The server on port 3000 .* must speak plain HTTP/],
    [503, 'unavailable', /Details<\/summary>original/],
    [403, 'denied', /You do not have access/],
  ] as const) {
    const failure = rewordForShare({ status, cause, text: 'original', headers: [], detail: '' }, 3_000);
    assert.match(explainToBrowser(BROWSER, failure).text, expected);
    assert.equal(failure.status, status);
  }
});

test('a request is logged once, without its query', () => {
  for (const [target, events, expected] of [
    ['/a?token=secret', [200], ['/a 200']],
    ['/a', [101, 'abort'], ['/a 101']],
    ['/a', ['abort', 502], ['/a 0']],
    [`/${'a'.repeat(500)}`, [200], [`/${'a'.repeat(199)} 200`]],
    ['/.xylem/enter', [200], []],
    ['/.xylem/../.env', [200], ['/.xylem/../.env 200']],
    ['/.xylem/enter?a', [200], ['/.xylem/enter 200']],
    ['/.xylem/enter', [403], ['/.xylem/enter 403']],
  ] as const) {
    const controller = new AbortController();
    const exchange: Parameters<typeof watchRequest>[0] = { method: 'GET', target, signal: controller.signal };
    const lines: string[] = [];
    const describeVisitor = () => ({ user: 'bob', admittedBy: 'sign-in' });
    watchRequest(exchange, describeVisitor, ({ path, status }) => lines.push(`${path} ${status}`));
    for (const event of events)
      if (event === 'abort') controller.abort();
      else exchange.onResponse?.({ status: event, headers: [] });
    assert.deepEqual(lines, expected);
  }
});
