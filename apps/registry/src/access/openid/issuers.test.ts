import assert from 'node:assert/strict';
import { test } from 'node:test';
import { Issuers } from './issuers.ts';

const [NEW, OLD] = ['https://new.example/openid', 'https://old.example:7200/openid'];
const issuers = new Issuers('new.example:443', {
  roots: { r1: 'new.example:443', r2: 'r2.example:443' },
  announced: ['next.example:443'],
  earlier: ['old.example:7200'],
  retired: ['[2001:db8::1]:7100'],
});

test('every address that the server has had is an issuer, and no other', () => {
  for (const [host, expected] of [
    ['new.example', NEW],
    ['OLD.example:7200', OLD],
    ['r2.example:443', 'https://r2.example/openid'],
    ['[2001:db8::1]:7100', 'https://[2001:db8::1]:7100/openid'],
    ['old.example', NEW],
    ['next.example', NEW],
    ['other.example', NEW],
    [undefined, NEW],
  ])
    assert.equal(issuers.at(host), expected, host);
  assert.equal(new Issuers('').current, '');
});

test('a browser goes from an earlier address to the current one, once, and keeps its issuer', () => {
  const params = new URLSearchParams('state=a+b');
  assert.deepEqual([issuers.relocate('new.example', '/x', params), issuers.ofRequest(params)], [undefined, NEW]);
  const { origin, pathname, searchParams } = new URL(issuers.relocate('old.example:7200', '/x', params));
  assert.deepEqual([origin + pathname, searchParams.get('state')], ['https://new.example/x', 'a b']);
  assert.equal(issuers.ofRequest(searchParams), OLD);
  assert.equal(issuers.relocate('old.example:7200', '/x', searchParams), undefined);
});

test("a client's issuer is the recorded one, or else the one with the port of its own addresses", () => {
  for (const [issuer, uri, expected] of [
    [NEW, 'https://wiki.example:7200/cb', NEW],
    [undefined, 'https://wiki.example:7200/cb', OLD],
    [undefined, 'https://wiki.example/cb', NEW],
    [undefined, 'https://other.example:7200/cb', NEW],
  ])
    assert.equal(issuers.ofClient({ issuer, host: 'wiki.example', redirectUris: [uri] }), expected, uri);
});
