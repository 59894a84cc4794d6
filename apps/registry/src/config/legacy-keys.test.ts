import assert from 'node:assert/strict';
import { test } from 'node:test';
import { loadRegistryConfig } from '../config.ts';

function load(...argv: string[]) {
  return loadRegistryConfig({ argv: ['--id=r2', '--store-kind=embedded', '--store-data-dir=/data', ...argv], env: {} });
}

test('the identity of a registry that joined in 0.1 is ignored with a warning', () => {
  const outcome = load('--identity-dir=/id', '--identity-token-file=/token', '--identity-enrol=r1:7101');
  assert.ok(outcome.kind === 'loaded');
  assert.equal(outcome.warnings?.filter((line) => line.includes('registries no longer join')).length, 3);
});

test('standing grants are refused with the upgrade step unless they are turned off', () => {
  const outcome = load('--grants-offline-ms=900000');
  assert.ok(outcome.kind === 'invalid');
  assert.match(outcome.text, /grants\.offlineMs .*standing grants.*remove the key/);
  assert.equal(load('--grants-offline-ms=0').kind, 'loaded');
});
