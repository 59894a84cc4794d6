import assert from 'node:assert/strict';
import { test } from 'node:test';
import { coversHost, readDnsNames } from './dns-names.ts';

test('a certificate covers its DNS names, and one label under a wildcard', () => {
  const subjectAltName =
    'DNS:*.Apps.test, DNS:root.test, DNS:*.test, DNS:w*.other.test, DNS:192.0.2.1, URI:"a\\u002c DNS:uri.test"';
  const names = readDnsNames({ subjectAltName });
  for (const host of ['wiki.apps.test', 'root.test']) assert.ok(coversHost(names, host), host);
  for (const host of ['apps.test', 'a.b.apps.test', 'a.root.test', 'wiki.other.test', '192.0.2.1', 'uri.test', ''])
    assert.ok(!coversHost(names, host), host);
  assert.deepEqual(readDnsNames({ subjectAltName: undefined }), []);
});
