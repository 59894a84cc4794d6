import assert from 'node:assert/strict';
import { test } from 'node:test';
import { readProviderMfa } from './provider-mfa.ts';

const read = (amr: string[], settings = {}, more = {}) =>
  readProviderMfa({ amr, acr: undefined, authTimeMs: 5_000, ...more }, settings, 9_000);

test('a provider vouches for a factor with mfa or with two kinds of method', () => {
  const methods = [['mfa'], ['pwd', 'otp'], ['hwk', 'pin'], ['pwd'], ['otp'], ['pwd', 'pin'], []];
  assert.deepEqual(
    methods.map((amr) => read(amr)),
    [5_000, 5_000, 5_000, undefined, undefined, undefined, undefined],
  );
});

test('configured values replace the default methods, and acr counts only if it is listed', () => {
  assert.deepEqual([read(['hwk'], { mfaAmrValues: ['hwk'] }), read(['mfa'], { mfaAmrValues: [] })], [5_000, undefined]);
  assert.deepEqual(
    [read([], { mfaAcrValues: ['gold'] }, { acr: 'gold' }), read([], {}, { acr: 'gold' })],
    [5_000, undefined],
  );
});

test('a factor is never more recent than auth_time or the present', () => {
  assert.deepEqual(
    [read(['mfa'], {}, { authTimeMs: undefined }), read(['mfa'], {}, { authTimeMs: 99_000 })],
    [0, 9_000],
  );
});
