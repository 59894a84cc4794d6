import assert from 'node:assert/strict';
import { test } from 'node:test';
import { explainToBrowser } from './error-pages.ts';
import { rewordForShare } from './shares.ts';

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
