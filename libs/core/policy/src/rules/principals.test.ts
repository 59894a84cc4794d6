import assert from 'node:assert/strict';
import { test } from 'node:test';
import { buildPolicy } from '../testing/rules.ts';
import { requiresMfaToLogIn, usesMfa } from './mfa.ts';
import { isAdmin, mayAudit } from './principals.ts';

test('a role belongs to the users and groups that it lists, and never to everyone', () => {
  const bob = { kind: 'user', user: 'bob' };
  const ops = [bob, { kind: 'group', group: 'ops' }];
  const everyone = [{ kind: 'everyone' }];
  for (const [lists, expected] of [
    [{ admins: [bob] }, []],
    [{ admins: ops }, [isAdmin, mayAudit]],
    [{ auditors: ops }, [mayAudit]],
    [{ admins: everyone, auditors: everyone }, []],
    [{ requireMfa: ops }, [requiresMfaToLogIn, usesMfa]],
    [buildPolicy([{}, { mfaMs: 1 }]), [usesMfa]],
  ]) {
    const holds = (check) => check(buildPolicy([{}], lists), 'alice', ['ops']);
    assert.deepEqual([isAdmin, mayAudit, requiresMfaToLogIn, usesMfa].filter(holds), expected);
  }
});
