import assert from 'node:assert/strict';
import { test } from 'node:test';
import { AddressFinder } from './address-finder.ts';

test('learned addresses are reported as saved only if the directory outlasts a reboot', () => {
  const known = ['old.test:7200', 'new.test:443'];
  const addresses = { configured: known[0], inUse: known[1], known, learn: () => false, save: () => true };
  for (const isVolatile of [false, true]) {
    const finder = new AddressFinder({ addresses, isVolatile });
    finder.learn({});
    assert.deepEqual(finder.report.known, isVolatile ? ['old.test:7200'] : known);
  }
});
