import assert from 'node:assert/strict';
import { createRequire } from 'node:module';
import { test } from 'node:test';

// Two copies would register their algorithms in one global container, and the copy that loads second could not sign.
// `overrides` in the root package.json prevents that.
test('the passkey library uses the same X.509 and ASN.1 libraries as the certificate authority', () => {
  const own = createRequire(import.meta.url);
  const library = createRequire(own.resolve('@simplewebauthn/server'));
  for (const name of ['@peculiar/x509', '@peculiar/asn1-schema'])
    assert.equal(library.resolve(name), own.resolve(name));
});
