/** The fixture holds a policy and a user, each as `plain` content and as the encoders of release 0.8 `stored` it. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { evaluatePolicy, readPolicy } from '@xylem/policy';
import { decodePolicyRecord, encodePolicyRecord } from '../policy-record.ts';
import { decodeUser, encodeUser } from '../user-record.ts';
import fixture from './fixtures/release-0.8.json' with { type: 'json' };

const policyRecord = decodePolicyRecord(JSON.stringify(fixture.policy.stored));
const user = decodeUser(JSON.stringify(fixture.user.stored));

test('a policy and a user that release 0.8 stored are read whole, and written plain', () => {
  assert.deepEqual([policyRecord, user], [fixture.policy.plain, fixture.user.plain]);
  assert.deepEqual(JSON.parse(encodePolicyRecord(policyRecord)), fixture.policy.plain);
  assert.deepEqual(JSON.parse(encodeUser(user)), fixture.user.plain);
});

test('both stored forms give the decisions of the policy as it was written', () => {
  for (const form of ['stored', 'plain'] as const) {
    const { policy } = readPolicy(decodePolicyRecord(JSON.stringify(fixture.policy[form])).yaml);
    const { name, groups } = decodeUser(JSON.stringify(fixture.user[form]));
    const siteLabels = new Map([['home', { leaf: 'home', labels: { env: 'prod' }, nodes: new Map() }]]);
    const [member, bob] = [
      { user: name, groups },
      { user: 'bob', groups: [] },
    ];
    for (const [who, target, expected] of [
      [member, { node: 'web', port: 80, app: 'wiki.test' }, [false, 'no-wiki', undefined]],
      [bob, { node: 'web', port: 80, app: 'wiki.test' }, [true, 'wiki', undefined]],
      [member, { node: 'web', port: 3_000 }, [false, 'exclusive.git.test', undefined]],
      [member, { node: 'vault', port: 80 }, [true, 'all', undefined]],
      [bob, { node: 'db', port: 5_432, isDatabase: true }, [true, 'reader', undefined]],
      [member, { node: 'web', port: 22 }, [true, 'all', 'logged']],
    ] as const) {
      const query = { ...who, ...target, leaf: 'home', nowMs: 0 };
      const { allowed, rule, recordedBy } = evaluatePolicy({ ...policy, siteLabels }, query);
      assert.deepEqual([allowed, rule, recordedBy], expected, `${form} ${JSON.stringify(query)}`);
    }
  }
});

test('a record whose restrictions are damaged is invalid, not unrestricted', () => {
  assert.equal(decodePolicyRecord(JSON.stringify({ ...fixture.policy.stored, appsUndo: [[-1]] })), undefined);
  const keyedHosts = [{ ...fixture.user.stored.keyedHosts[0], keys: undefined }];
  assert.equal(decodeUser(JSON.stringify({ ...fixture.user.stored, keyedHosts })), undefined);
});
