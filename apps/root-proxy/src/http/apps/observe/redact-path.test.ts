import assert from 'node:assert/strict';
import { test } from 'node:test';
import { redactPath } from './redact-path.ts';

test('a path keeps its words, and loses whatever may be a secret', () => {
  for (const [target, expected = target] of [
    ['/'],
    ['*'],
    ['/api/v2/users/12345/profile.json'],
    ['/blog/2027-01-05-release-notes'],
    ['/api/getUserPreferences'],
    ['/files/Annual%20Report%202026.pdf'],
    ['/a?token=secret', '/a'],
    ['/a#secret', '/a'],
    ['https://ann:secret@wiki.example?a', '/'],
    ['/cart;jsessionid=abc/items', '/cart/items'],
    ['/s/aB3dEf9HkLm2NpQ', '/s/REDACTED'],
    ['/hook/qwhzkdnvbrtlpxmcsfgj', '/hook/REDACTED'],
    ['/reset/3f2b8c1e-9d4a-4e7b-a6c5-1b2d3e4f5a6b/confirm', '/reset/REDACTED/confirm'],
    ['/xylem_pk_Zk3-q8Xw_1uVb7Tn0LmRa5sYc2HdEe9GfJi4KoPpQ6r', '/REDACTED'],
    ['/t/eyJhbGciOiJIUzI1NiJ9.eyJzdWIiOiJhbm4ifQ.c2lnbmF0dXJlLTEyMzQ1', '/t/REDACTED.REDACTED.REDACTED'],
    [`${'/a'.repeat(125)}/aB3dEf9HkLm2NpQ`, `${'/a'.repeat(125)}/...`],
  ])
    assert.equal(redactPath(target), expected);
});
