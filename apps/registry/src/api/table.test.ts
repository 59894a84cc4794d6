import assert from 'node:assert/strict';
import { test } from 'node:test';
import { findOutcomeCheck } from '@xylem/base';
import { OPERATIONS } from './table.ts';

test('clients tell the reads of the public API from its changes by their names', () => {
  const misnamed = OPERATIONS.filter((each) => {
    if (each.kind !== 'unary' || each.route === undefined || /SignOrder|SshCertificate/.test(each.path)) return false;
    return (findOutcomeCheck(each.path) === undefined) !== (each.route.startsWith('GET ') || each.caller === 'auditor');
  });
  assert.deepEqual(
    misnamed.map(({ path }) => path),
    [],
  );
});
