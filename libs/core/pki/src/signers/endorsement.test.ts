import assert from 'node:assert/strict';
import { test } from 'node:test';
import { derivePublicKey, generatePrivateKey, keyFingerprint } from '../certificates/keys.ts';
import { endorseDelegation, readEndorsement } from './endorsement.ts';

test("A245: a parent's signature counts for no other delegated certificate", () => {
  const [key, certificate, parent] = [generatePrivateKey(), Buffer.from('one'), { notAfterMs: 5, signature: 'a\nb\n' }];
  const text = endorseDelegation(certificate, key.reveal(), parent);
  assert.deepEqual(readEndorsement(certificate, text), { ...parent, key: keyFingerprint(derivePublicKey(key)) });
  assert.equal(readEndorsement(Buffer.from('another'), text), undefined);
  assert.equal(readEndorsement(certificate, parent.signature), undefined);
});
