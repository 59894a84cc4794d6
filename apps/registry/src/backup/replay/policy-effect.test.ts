import assert from 'node:assert/strict';
import { test } from 'node:test';
import { readPolicy } from '@xylem/policy';
import { listNamedGroups } from './policy-effect.ts';

test('the groups that a policy names include those of administrators and auditors', () => {
  const read = readPolicy('{ admins: ["group:ops"], auditors: ["group:cn=audit,dc=example"], rules: [] }');
  assert.ok(read.ok);
  assert.deepEqual(listNamedGroups(read.policy), ['ops', 'cn=audit,dc=example']);
});
