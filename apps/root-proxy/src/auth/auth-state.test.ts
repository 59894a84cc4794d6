import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { encodeDistributedPolicy, readPolicy } from '@xylem/policy';
import { eventually, PROMPTLY } from '@xylem/testkit/eventually';
import type { registry as wire } from '@xylem/wire/registry';
import { OPEN_POLICY } from '../testing/policies.ts';
import { DialAuthorizer } from '@xylem/proxy/auth/authorizer';
import { StatementCache } from './statement-cache.ts';

function told(yaml: string, revision = 1n): wire.Security {
  const outcome = readPolicy(yaml);
  assert.ok(outcome.ok);
  return {
    revision,
    policyVersion: revision,
    rules: encodeDistributedPolicy(outcome.policy),
    groups: [],
    published: [],
    appsWithOptions: '',
    appPins: [],
    approvedRequests: [],
    revocations: [],
    trust: '',
    trustGeneration: 0n,
  };
}

const DIAL = { user: 'alice', leaf: 'berlin', node: 'web', port: 80 };

describe('DialAuthorizer', () => {
  it('denies all dials until a policy arrives, and ignores older updates', () => {
    const authorizer = new DialAuthorizer(() => undefined);
    assert.match(authorizer.denial(DIAL) ?? '', /not received the policy from a registry yet/);
    assert.equal(authorizer.update(told(OPEN_POLICY, 5n)), true);
    assert.equal(authorizer.denial(DIAL), undefined);
    assert.equal(authorizer.update(told('rules: []', 4n)), false, 'older than what is known');
    assert.equal(authorizer.denial(DIAL), undefined);
    assert.equal(authorizer.update(told(OPEN_POLICY, 6n)), false, 'nothing is new');
    assert.equal(authorizer.update(told('rules: []', 7n)), true);
    assert.notEqual(authorizer.denial(DIAL), undefined);
  });

  it('denies all dials if the policy is unreadable or was never set', () => {
    const problems: string[] = [];
    const authorizer = new DialAuthorizer((detail) => problems.push(detail));
    authorizer.update(told(OPEN_POLICY));
    authorizer.update({ ...told(OPEN_POLICY, 2n), rules: '{"rules": []}' });
    assert.match(authorizer.denial(DIAL) ?? '', /cannot read the policy/);
    assert.equal(problems.length, 1);
    authorizer.update({ ...told(OPEN_POLICY, 3n), rules: undefined, policyVersion: 0n });
    assert.match(authorizer.denial(DIAL) ?? '', /no rule of the policy allows/);
  });

  it('allows a dial with an unresolved port if any port would be allowed', () => {
    const authorizer = new DialAuthorizer(() => undefined);
    authorizer.update(told("rules: [{ name: web, allow: [alice], leaves: [berlin], nodes: ['web:80'] }]"));
    assert.equal(authorizer.denial({ ...DIAL, port: 0 }), undefined);
    assert.notEqual(authorizer.denial({ ...DIAL, port: 0, node: 'db' }), undefined);
    authorizer.update(told("rules: [{ name: web, allow: [alice], leaves: [berlin], nodes: ['*'] }]", 2n));
    assert.equal(authorizer.denial({ ...DIAL, port: 0 }), undefined);
  });
});

describe('StatementCache', () => {
  it('fetches a statement for the first tunnel and after a change, and retains it until expiry when the tunnels close', async () => {
    const asked: string[] = [];
    const standing = new StatementCache({
      fetchStatement: async (leaf) => {
        asked.push(leaf);
        return { statement: `${leaf} ${asked.length}`, validMs: 60_000 };
      },
      renewed: () => undefined,
      onProblem: assert.ifError,
    });
    standing.keep('berlin', true);
    await eventually('the first', () => standing.get('berlin') === 'berlin 1');
    standing.renewAll();
    await eventually('another', () => standing.get('berlin') === 'berlin 2', PROMPTLY);
    standing.keep('berlin', false);
    assert.equal(standing.get('berlin'), 'berlin 2');
    standing.renewAll();
    assert.deepEqual(asked, ['berlin', 'berlin']);
    assert.equal(standing.get('tokyo'), undefined);
    standing.close();
  });

  it('limits concurrent requests, and retries when a registry becomes reachable', async () => {
    let [running, most, failing] = [0, 0, true];
    const problems: string[] = [];
    const standing = new StatementCache({
      fetchStatement: async (leaf) => {
        running += 1;
        most = Math.max(most, running);
        await new Promise((resolve) => setImmediate(resolve));
        running -= 1;
        if (failing) throw new Error('no registry');
        return { statement: leaf, validMs: 60_000 };
      },
      renewed: () => undefined,
      onProblem: (leaf) => problems.push(leaf),
    });
    const leaves = Array.from({ length: 100 }, (_, index) => `leaf-${index}`);
    for (const leaf of leaves) standing.keep(leaf, true);
    await eventually('all have failed', () => problems.length === 100);
    failing = false;
    standing.fill();
    await eventually('all are there', () => leaves.every((leaf) => standing.get(leaf) === leaf), PROMPTLY);
    assert.equal(most, 8);
    standing.close();
  });

  it('does not refetch in a loop when statements expire immediately', async () => {
    let asked = 0;
    const standing = new StatementCache({
      fetchStatement: async (leaf) => {
        asked += 1;
        return { statement: leaf, validMs: asked % 2 };
      },
      renewed: () => undefined,
      onProblem: assert.ifError,
    });
    standing.keep('berlin', true);
    await eventually('the first has come', () => asked === 1);
    await eventually('it is over', () => standing.get('berlin') === undefined);
    for (let turn = 0; turn < 100; turn += 1) await new Promise((resolve) => setImmediate(resolve));
    assert.equal(asked, 1);
    standing.close();
  });
});
