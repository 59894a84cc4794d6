import assert from 'node:assert/strict';
import { test } from 'node:test';
import { WebAppProxy } from '../apps/apps.ts';
import { findStrayRefusal } from './stray-requests.ts';

const PAGE = { 'sec-fetch-mode': 'navigate' };

test('a program gets neither a page nor a 404 from the web UI at a name that may belong to an app', () => {
  for (const [line, headers, hasOperation, expected] of [
    ['PROPFIND /', {}, false, [503, 421, 421]],
    ['GET /notes.txt', { accept: 'text/html' }, false, [503, 421, 421]],
    ['GET /notes.txt', PAGE, false, [503, undefined, undefined]],
    ['GET /', {}, false, [503, 421, 421]],
    ['HEAD /', {}, false, [503, 421, 421]],
    ['GET /', PAGE, false, [503, undefined, undefined]],
    ['GET /assets/app.js', {}, false, [503, 421, undefined]],
    ['GET /v1/users', {}, true, [undefined, 421, undefined]],
  ]) {
    const [method, path] = line.split(' ');
    const statusAt = (host) => findStrayRefusal(host, { method, path, headers, hasOperation })?.status;
    assert.deepEqual(['starting', 'removed', 'unknown'].map(statusAt), expected, line);
  }
});

test('only a name that still serves the health check advises it', () => {
  const request = { method: 'GET', path: '/apps', headers: {}, hasOperation: false };
  assert.match(findStrayRefusal('unknown', request).message, /\/healthz/);
  assert.doesNotMatch(findStrayRefusal('removed', request).message, /\/healthz/);
});

test('any host name may belong to an app, unless it is known to be the web UI', () => {
  for (const [version, page, host, expected] of [
    [undefined, '', 'dav.example', 'starting'],
    [undefined, '', '192.0.2.1:7200', undefined],
    [1, '', 'dav.example', undefined],
    [1, 'xylem.example:7200', 'xylem.example', undefined],
    [1, 'xylem.example', 'localhost', undefined],
    [1, 'xylem.example', 'lb.example', undefined],
    [1, 'xylem.example', 'dav.example', 'unknown'],
    [1, 'xylem.example', 'old.example', 'removed'],
    [1, 'xylem.example', 'idle.share.example', undefined],
  ]) {
    const served = {
      findApp: () => undefined,
      isVacantShare: (name) => name.endsWith('.share.example'),
      published: new Map(),
      hadApp: (name) => name === 'old.example',
    };
    const listServerAddresses = () => ['lb.example:7200'];
    const proxy = new WebAppProxy({ listServerAddresses, browsers: { page }, authorizer: { version, served } });
    assert.equal(proxy.classifyStrayHost(host), expected, host);
    proxy.close();
  }
});
