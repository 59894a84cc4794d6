import assert from 'node:assert/strict';
import { test } from 'node:test';
import { buildMfaParameters, readAuthenticationTime, readProviderMfa } from './provider-mfa.ts';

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

test('reauthentication sends both max_age and prompt, and a plain login only asks for auth_time', () => {
  const settings = { issuer: 'https://id.example' };
  assert.deepEqual(buildMfaParameters(settings, true), { max_age: '0', prompt: 'login' });
  assert.deepEqual(buildMfaParameters(settings, false), { max_age: '31536000' });
});

test('the accepted acr values are requested in order, unless that is turned off', () => {
  const settings = { issuer: 'https://id.example', mfaAcrValues: ['gold', 'silver'] };
  assert.equal(buildMfaParameters(settings, false)['acr_values'], 'gold silver');
  assert.equal(buildMfaParameters({ ...settings, requestMfaAcr: false }, false)['acr_values'], undefined);
});

test('Google is asked for amr and auth_time, and never for prompt=login', () => {
  assert.deepEqual(buildMfaParameters({ issuer: 'https://accounts.google.com' }, true), {
    max_age: '0',
    claims: '{"id_token":{"amr":{"essential":true},"auth_time":{"essential":true}}}',
  });
});

test('a sign-on is as old as auth_time, unless the provider cannot be made to authenticate and report it', () => {
  const issuer = 'https://id.example';
  for (const [authTimeMs, provider, expected] of [
    [5_000, { issuer }, 5_000],
    [undefined, { issuer, claims_supported: ['sub', 'auth_time'] }, 0],
    [undefined, { issuer, claims_supported: ['sub'] }, undefined],
    [5_000, { issuer: 'https://accounts.google.com' }, undefined],
  ])
    assert.equal(readAuthenticationTime(authTimeMs, provider), expected, JSON.stringify(provider));
});
