import assert from 'node:assert/strict';
import { generateKeyPairSync, randomBytes } from 'node:crypto';
import { test } from 'node:test';
import type { TestContext } from 'node:test';
import type { AuditLog } from '@xylem/audit';
import { decodeDistributedPolicy, readPolicy } from '@xylem/policy';
import { SshCertificateIssuer } from '@xylem/ssh/registry';
import { openRegistryStore } from '../../store/registry-store.ts';
import { embedded } from '../../testing/world.ts';
import { ActivePolicy } from './active-policy.ts';
import { PasswordHasher } from '../../accounts/users/passwords.ts';
import { PolicyStore } from './policies.ts';
import { listApprovals } from './temporary-rules.ts';
import { UserStore } from '../../accounts/users/users.ts';

const TARGET = { user: 'alice', leaf: 'berlin', node: 'db', port: 22 };
const audit: AuditLog = {
  record: () => undefined,
  commit: () => Promise.resolve(),
  healthy: true,
  close: () => Promise.resolve(),
};

async function openStore(t: TestContext) {
  const store = openRegistryStore(await embedded(t), () => undefined);
  t.after(() => store.close());
  return store;
}

test('an approved request does not pass to the next single sign-on user with the same name', async (t) => {
  let nowMs = Date.now();
  const passwords = new PasswordHasher({ N: 1_024, r: 8, p: 1 });
  const users = new UserStore({ store: await openStore(t), audit, passwords, userTtlMs: 3_600_000, now: () => nowMs });
  const read = readPolicy(`rules:
  - { name: on-call, allow: [alice], leaves: [berlin], nodes: [db], requestable: { approvers: [bob], maxDuration: 2h } }`);
  assert.ok(read.ok);
  const times = { durationMs: 60_000, requestedAtMs: nowMs, untilMs: nowMs + 60_000 };
  const request = { ...TARGET, ...times, id: '1', status: 'approved', rule: 'on-call', reason: 'restore' } as const;
  const signOn = async (subject: string): Promise<string | undefined> => {
    const account = await users.recordExternal({ user: 'alice', issuer: 'https://id.example', subject, groups: [] });
    nowMs += 1_000;
    return listApprovals(request, { policy: read.policy, groups: new Map(), findUser: () => account, nowMs })[0]?.source
      .name;
  };
  assert.deepEqual([await signOn('first'), await signOn('first')], ['on-call', 'on-call']);
  await users.remove('alice', 'user/admin@r1');
  assert.equal(await signOn('second'), undefined);
});

test('an SSH certificate expires with the temporary rule that grants one of its logins', async (t) => {
  const store = await openStore(t);
  const policy = new ActivePolicy(store.mirror, { onUnreadable: (detail) => assert.fail(detail), now: Date.now });
  t.after(() => policy.close());
  store.mirror.start();
  const untilMs = Date.now() + 120_000;
  const yaml = `rules:
  - { name: always, allow: [alice], leaves: [berlin], nodes: [db], logins: [deploy] }
  - { name: visit, allow: [alice], leaves: [berlin], nodes: [db], logins: [root], until: '${new Date(untilMs).toISOString()}' }`;
  await new PolicyStore({ store, audit, now: Date.now }).set(yaml, 0, 'user/admin@r1');
  await policy.until(({ version }) => version === 1);
  const issuer = new SshCertificateIssuer({
    sshSecrets: { ofSite: () => [randomBytes(32)] },
    activePolicy: policy,
    directory: { findId: () => undefined },
    audit,
  });
  const { publicKey: key } = generateKeyPairSync('ed25519');
  const { logins, notAfterMs } = issuer.answer({ ...TARGET, key });
  assert.deepEqual([logins, notAfterMs], [['deploy', 'root'], untilMs]);
  assert.equal(issuer.answer({ ...TARGET, key, loginEndMs: untilMs - 1 }).notAfterMs, untilMs - 1);
});

test('a rule with mfa stops being a deny rule for older readers when it expires', async (t) => {
  const store = await openStore(t);
  let nowMs = Date.parse('2030-01-01T00:00:00Z');
  const policy = new ActivePolicy(store.mirror, { onUnreadable: (detail) => assert.fail(detail), now: () => nowMs });
  t.after(() => policy.close());
  store.mirror.start();
  const keys = "allow: [alice], leaves: [berlin], logins: [root], mfa: 10m, until: '2030-01-02T00:00:00Z'";
  const yaml = `rules:
  - { name: node, nodes: [db], ${keys} }
  - { name: label, labels: { env: prod }, ${keys} }
  - { name: network, networks: [10.0.0.0/8], ${keys} }
  - { name: underscore, networks: [a_b.example], ${keys} }`;
  await new PolicyStore({ store, audit, now: Date.now }).set(yaml, 0, 'user/admin@r1');
  await policy.until(({ version }) => version === 1);
  const listFallbacks = () => decodeDistributedPolicy(policy.rules.distributed, [])?.rules.map(({ name }) => name);
  assert.deepEqual(listFallbacks(), ['node', 'label', 'network', 'underscore']);
  nowMs = Date.parse('2030-01-02T00:00:00Z');
  policy.refresh();
  assert.deepEqual(listFallbacks(), []);
  assert.match(policy.decisions.decide(TARGET).reason, /^rule node has expired/);
  // An agent whose clock is behind must still ask for the second factor.
  const current = decodeDistributedPolicy(policy.rules.distributed);
  assert.deepEqual(new Set(current?.rules.map(({ mfaMs }) => mfaMs)), new Set([600_000]));
});
