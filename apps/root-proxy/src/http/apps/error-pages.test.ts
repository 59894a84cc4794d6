import assert from 'node:assert/strict';
import { test } from 'node:test';
import { explainToBrowser } from './error-pages.ts';

const BROWSER = { accept: 'text/html,*/*', 'sec-fetch-mode': 'navigate', 'sec-fetch-dest': 'document' };
const CONTEXT = { name: '<b>Photos', home: 'https://home.example' };
const fail = (status, cause) => ({ status, cause, text: '<script>why\n', headers: [['Xylem-Outcome', cause]] });

test('a browser gets a page with the same status and headers, in which text stays text', () => {
  for (const [status, cause, heading] of [
    [403, 'denied', 'You do not have access to &#60;b>Photos'],
    [401, 'unavailable', '&#60;b>Photos cannot be opened'],
    [503, 'no-such-node', '&#60;b>Photos is offline'],
    [404, 'removed', 'There is no such app'],
    [421, 'unavailable', 'There is no such app'],
    [429, 'unavailable', 'Too many attempts'],
    [500, 'internal', 'Something went wrong'],
    [502, 'refused', '&#60;b>Photos is offline'],
  ]) {
    const page = explainToBrowser({ method: 'GET', headers: BROWSER }, fail(status, cause), CONTEXT);
    assert.deepEqual([page.status, page.type, page.headers[0]], [status, 'text/html', ['Xylem-Outcome', cause]]);
    assert.equal(/<h1>(.*)<\/h1>/.exec(page.text)[1], heading);
    assert.match(page.text, /&#60;script>why/);
    assert.doesNotMatch(page.text, /<b>/);
  }
});

test('a guest is offered the sign-in only where it can help', () => {
  const signIn = 'https://home.example/open/photos.example#%2F';
  for (const [status, context, isOffered] of [
    [401, { signIn }, true],
    [403, { signIn }, true],
    [502, { signIn }, false],
    [403, {}, false],
  ] as const) {
    const { text } = explainToBrowser({ method: 'GET', headers: BROWSER }, fail(status, 'x'), {
      ...CONTEXT,
      ...context,
    });
    assert.equal(text.includes(`href="${signIn}"`), isOffered, String(status));
  }
});

test('programs, scripts and redirects keep the plain text', () => {
  for (const [status, headers] of [
    [502, {}],
    [502, { accept: 'text/html' }],
    [502, { accept: 'text/html', 'sec-fetch-mode': 'cors', 'sec-fetch-dest': 'empty' }],
    [502, { ...BROWSER, accept: '*/*' }],
    [302, BROWSER],
  ]) {
    const failure = fail(status, 'refused');
    assert.equal(explainToBrowser({ method: 'GET', headers }, failure, CONTEXT), failure);
  }
});
