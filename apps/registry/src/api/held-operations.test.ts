import assert from 'node:assert/strict';
import { test } from 'node:test';
import { isServedDuringHold } from './held-operations.ts';
import { OPERATIONS } from './table.ts';

test('a held store serves logins, shells, renewals and reads, and takes no changes', () => {
  for (const [ending, expected, isAccepting = false] of [
    ['/v1/login', true],
    ['/v1/login/device/poll', true],
    ['/v1/ssh', true],
    ['/v1/renew', true],
    ['/v1/renew', false, true],
    ['/v1/ssh/accounts', false],
    ['/v1/join', false],
    ['/v1/invitation', false],
    ['/GetLeafPolicy', true],
    ['/LogInBySsh', true],
    ['/Scim', false],
    ['/OpenId', false],
    ['/GetHealth', true],
    ['/Backup', true],
    ['/AcceptRollback', true],
    ['/SetPolicy', false],
    ['/RotateAuthority', false],
  ]) {
    const operation = OPERATIONS.find(({ path }) => path.endsWith(ending));
    assert.equal(isServedDuringHold(operation, isAccepting), expected, ending);
  }
});
