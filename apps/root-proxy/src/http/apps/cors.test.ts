import assert from 'node:assert/strict';
import { test } from 'node:test';
import { PUBLICATION_KEY_PREFIX } from '@xylem/api';
import { WebAppProxy } from './apps.ts';
import { explainCrossSiteRefusal, isForbiddenCrossOrigin, restrictFraming } from './cors.ts';
import { buildAppRequestHeaders } from './headers.ts';
import { authenticateAppRequest, secondFactorRequired } from './sign-in.ts';

const KEY = `${PUBLICATION_KEY_PREFIX}${'a'.repeat(43)}`;
const BOARD = 'https://board.example';
const [EMBED, CORS] = [{ embedOrigins: [BOARD] }, { corsOrigins: [BOARD] }];
const [REFERER, ORIGIN, HTML] = [{ referer: `${BOARD}/a` }, { origin: BOARD }, { accept: 'text/html' }];
/** What Firefox sends with any form that has passed through the app's service worker. */
const RELABELLED = { ...HTML, origin: 'https://app.example' };

/** @param line The method, and the site, mode and destination of the `Sec-Fetch-*` headers. */
function request(line: string, others = {}, options = {}) {
  const [method, site, mode, destination] = line.split(' ');
  const headers = { 'sec-fetch-site': site, 'sec-fetch-mode': mode, 'sec-fetch-dest': destination, ...others };
  const place = { scheme: 'https', host: 'app.example', authority: 'app.example', path: '/a%2F?b' };
  return {
    ...place,
    key: place.host,
    app: { leaf: 'berlin', options },
    publications: [],
    exchange: { method, headers, fields: [] },
  };
}

test('another origin may link to an app, and needs the exception that the refusal names for anything else', () => {
  for (const [line, headers, options, expected] of [
    ['GET', { origin: 'https://app.example:443' }, {}, /^admitted/],
    ['GET', { origin: 'https://app.example:8443' }, {}, /--cors-origin https:..app.example:8443$/],
    ['GET', { origin: 'http://app.example:443' }, {}, /--cors-origin/],
    ['POST', { origin: 'moz-extension://a1' }, {}, /--cors-origin moz-extension:..a1$/],
    ['GET cross-site websocket empty', { origin: 'moz-extension://a1' }, {}, /--cors-origin moz-extension:..a1$/],
    ['GET', { origin: 'safari-web-extension://A1' }, { corsOrigins: ['safari-web-extension://a1'] }, /^admitted/],
    ['GET', { origin: 'moz-extension://a2' }, { corsOrigins: ['moz-extension://a1'] }, /--cors-origin/],
    ['GET cross-site navigate document', {}, {}, /^admitted/],
    ['GET cross-site navigate empty', {}, {}, /^admitted/],
    ['GET same-site cors empty', { ...HTML, ...ORIGIN, ...REFERER }, EMBED, /--cors-origin https:..board.example$/],
    ['GET same-site cors empty', ORIGIN, CORS, /^admitted/],
    ['GET same-site no-cors image', REFERER, CORS, /--embed-origin https:..board.example$/],
    ['GET same-site no-cors image', REFERER, EMBED, /^admitted/],
    ['GET same-site no-cors image', { referer: `${BOARD}.evil/` }, EMBED, /--embed-origin/],
    ['GET same-site no-cors image', { referer: 'https://a$(b)/' }, {}, /ORIGIN$/],
    ['GET same-site no-cors image', {}, EMBED, /hides its origin/],
    ['GET cross-site no-cors image', REFERER, EMBED, /under one domain/],
    ['GET same-site navigate iframe', REFERER, CORS, /--embed-origin/],
    ['GET same-site navigate object', REFERER, {}, /--embed-origin/],
    ['GET same-site navigate iframe', {}, EMBED, /^admitted/],
    ['POST same-site no-cors empty', { ...ORIGIN, ...REFERER }, EMBED, /--cors-origin/],
    ['POST cross-site navigate empty', ORIGIN, EMBED, /--form-post-origin/],
    ['POST cross-site navigate empty', ORIGIN, { formPostOrigins: [BOARD] }, /^admitted/],
    ['POST same-origin same-origin empty', { ...RELABELLED, ...REFERER }, {}, /--form-post-origin https:..board/],
    ['POST same-origin same-origin empty', { ...RELABELLED, ...REFERER }, { formPostOrigins: [BOARD] }, /^admitted/],
    ['POST cross-site navigate iframe', ORIGIN, { formPostOrigins: [BOARD] }, /under one domain/],
  ]) {
    const sent = request(line, headers, options);
    assert.match(isForbiddenCrossOrigin(sent) ? explainCrossSiteRefusal(sent) : 'admitted', expected, line);
  }
});

test("pages get frame-ancestors, unless that would weaken the app's own protection", () => {
  const [page, deny] = ['GET same-site navigate empty', ['X-Frame-Options', 'DENY']];
  for (const [sent, status, own, expected] of [
    [request(page), 200, [], "frame-ancestors 'self'"],
    [request(page, {}, EMBED), 200, [], `frame-ancestors 'self' ${BOARD}`],
    [request(page), 200, [deny, ['Content-Security-Policy', 'frame-ancestors *']], "frame-ancestors 'self'"],
    [request(page), 200, [['X-Frame-Options', 'ALLOWALL']], "frame-ancestors 'self'"],
    [request(page), 200, [deny]],
    [request(page, {}, { corsOrigins: ['https://a;sandbox', 'https://a,b'] }), 200, [], "frame-ancestors 'self'"],
    [request(page), 304, []],
    [request(page), 304, [['Content-Security-Policy', "img-src 'self'"]], "frame-ancestors 'self'"],
    [request(page, { authorization: 'Bearer of-the-app' }), 200, [], "frame-ancestors 'self'"],
    [request(page, { authorization: `Basic ${btoa(`:${KEY}`)}` }), 200, [], "frame-ancestors 'self'"],
    [request(page, { authorization: `Bearer ${KEY}` }), 200, []],
    [request(page, { 'xylem-key': 'k' }), 200, []],
    [request('GET same-origin no-cors image'), 200, []],
    [request('GET', HTML), 200, []],
  ])
    assert.equal(restrictFraming(own, status, sent)[own.length]?.[1], expected, JSON.stringify([sent, status, own]));
});

test('an embedded frame is fetched whole, so that it gets the current frame-ancestors', () => {
  const validators = Object.entries({ 'If-None-Match': '"1"', 'If-Modified-Since': 'Fri, 01 Jan 2027 00:00:00 GMT' });
  for (const [line, kept] of [
    ['GET same-site navigate iframe', 0],
    ['GET same-origin navigate iframe', 2],
    ['GET same-site no-cors image', 2],
  ]) {
    const sent = buildAppRequestHeaders(validators, request(line, REFERER, EMBED), { user: '' });
    assert.equal(sent.filter(([name]) => name.startsWith('If-')).length, kept, line);
  }
});

test("without a cookie, a page leads to the sign-in, and only the app's own form is kept for sending", async () => {
  const deps = { browsers: { page: 'xylem.example' } };
  const show = ({ status, headers, page, message }) => `${status} ${headers.Location ?? page?.html ?? message}`;
  for (const [line, headers, expected] of [
    ['GET', HTML, /^401 Sign in at/],
    [
      'GET',
      { ...HTML, 'upgrade-insecure-requests': '1' },
      /^302 https:..xylem.example.open.app.example#%2Fa%252F%3Fb$/,
    ],
    ['GET none navigate document', {}, /^401 <a href="https:..xylem.example.open.app.example#%2Fa%252F%3Fb" hidden/],
    ['GET same-origin same-origin empty', HTML, /^401 <a .* hidden/],
    ['GET same-origin same-origin empty', {}, /^401 Sign in at https:..app.example,/],
    ['GET same-origin cors empty', HTML, /^401 Sign in at/],
    ['GET same-site navigate iframe', REFERER, /^401 .*>Sign in</],
    ['GET cross-site navigate iframe', REFERER, /^401 Cross-site/],
    ['POST same-origin navigate document', {}, /^401 .*send the form/s],
    ['POST same-site navigate document', {}, /^401 Cross-site/],
    ['POST same-site navigate document', ORIGIN, /^401 Sign in at/],
    ['POST same-origin same-origin empty', { ...RELABELLED, referer: 'https://app.example/a' }, /send the form/],
    ['POST same-origin same-origin empty', { ...RELABELLED, ...REFERER }, /^401 Sign in at/],
    ['POST same-origin same-origin empty', { ...HTML, origin: 'null' }, /^401 Sign in at/],
    ['POST', HTML, /^401 Sign in at/],
  ])
    assert.match(
      await authenticateAppRequest(request(line, headers, { ...EMBED, ...CORS }), deps).catch(show),
      expected,
      line,
    );
  assert.match(show(secondFactorRequired(request('POST same-origin navigate document'), deps, '')), /send the form/);
});

test('a sign-in extends only to the embedded apps that the user may open without a second factor', () => {
  const apps = new Map(['panel', 'denied', 'mfa', 'board.example'].map((host) => [host, { options: EMBED }]));
  apps.set('called', { options: CORS });
  const authorizer = {
    served: { apps },
    mayDial: ({ app }) => app !== 'denied',
    hasMfaRule: ({ app }) => app === 'mfa',
  };
  const proxy = new WebAppProxy({ authorizer });
  assert.deepEqual([proxy.embeddedBy('board.example', 'alice'), proxy.embeddedBy('example', 'alice')], [['panel'], []]);
  proxy.close();
});
