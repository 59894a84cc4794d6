import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { TestContext } from 'node:test';
import type { AuditEntry, AuditLog } from '@xylem/audit';
import { decodeDistributedPolicy, evaluatePolicy, slicePolicyForLeaf } from '@xylem/policy';
import { LabelStore } from '../../machines/labels/label-store.ts';
import { ActivePolicy } from '../policy/active-policy.ts';
import { PolicyStore } from '../policy/policies.ts';
import { openRegistryStore } from '../../store/registry-store.ts';
import { embedded } from '../../testing/world.ts';
import { PasswordHasher } from '../../accounts/users/passwords.ts';
import { UserStore } from '../../accounts/users/users.ts';
import { ACCESS_REQUESTS_PREFIX } from '../../store/records/access-request-record.ts';
import { AccessRequestService } from './requests.ts';

const HOUR_MS = 3_600_000;
const POLICY = `groups: { dev: [alice], leads: [bob], dba: [carol] }
rules:
  - { name: on-call, allow: [group:dev], labels: { env: prod }, nodes: ['web:22'], logins: [deploy, root], mfa: 1h, requestable: { approvers: [group:leads], maxDuration: 4h } }
  - { name: caches, allow: [group:dev], labels: { env: prod }, nodes: ['cache:22'], logins: [redis], requestable: { approvers: [group:leads], maxDuration: 4h } }
  - { name: databases, allow: [group:dev], labels: { env: prod }, nodes: ['db:5432'], requestable: { approvers: [group:dba], maxDuration: 2h } }
  - { name: frozen, deny: [everyone], sites: [c], nodes: ['*'] }
  - { name: recorded, record: [everyone], labels: { env: prod } }
`;
const SITES = { a: ['web', 'cache'], b: ['web', 'db'], c: ['web'], staging: ['web'] };

async function openBench(t: TestContext) {
  const store = openRegistryStore(await embedded(t), () => undefined);
  const events: AuditEntry[] = [];
  const record = (entry: AuditEntry): void => void events.push(entry);
  const audit: AuditLog = {
    record,
    commit: async (entry) => record(entry),
    healthy: true,
    close: async () => undefined,
  };
  const active = new ActivePolicy(store.mirror, { onUnreadable: (detail) => assert.fail(detail), now: Date.now });
  const agents = Object.entries(SITES).map(([leaf, names]) => ({
    leaf,
    nodes: names.map((name) => ({ name, ports: [22] })),
  }));
  const deps = {
    store,
    audit,
    activePolicy: active,
    listAgents: (isWanted) => agents.filter(({ leaf }) => isWanted(leaf)),
    outbox: { prepare: () => ({ plan: { compares: [], steps: [] }, send: () => undefined }) },
  };
  const requests = new AccessRequestService(deps);
  t.after(() => [requests, active, store].forEach((each) => each.close()));
  store.mirror.start();
  const passwords = new PasswordHasher({ N: 1_024, r: 8, p: 1 });
  const users = new UserStore({ store, audit, passwords, userTtlMs: HOUR_MS, now: Date.now });
  await users.recordExternal({ user: 'alice', issuer: 'https://id.example', subject: 'a', groups: [] });
  const label = async (leaf: string, set: Record<string, string>): Promise<void> => {
    await new LabelStore(store, audit).update(leaf, { node: '', set, remove: [] }, 'user/admin');
    const [key = '', value] = Object.entries(set)[0] ?? [];
    await active.until(({ policy }) => policy.siteLabels?.get(leaf)?.labels[key] === value);
  };
  const setPolicy = async (yaml: string): Promise<void> => {
    const { version } = active.rules;
    await new PolicyStore({ store, audit, now: Date.now }).set(yaml, version, 'user/admin');
    await active.until((rules) => rules.version > version);
  };
  for (const leaf of Object.keys(SITES)) await label(leaf, { env: leaf === 'staging' ? leaf : 'prod', zone: leaf });
  await setPolicy(POLICY);
  const ask = (scope: object) =>
    requests.create({ action: 'request', duration: '1h', reason: 'outage', ...scope }, 'alice');
  /** Lists what alice can reach according to root proxies, and checks that agents agree. */
  const reachable = (): string[] =>
    agents.flatMap(({ leaf, nodes }) =>
      nodes.flatMap(({ name: node }) =>
        [22, 5432].flatMap((port) => {
          const { policy, distributed } = active.rules;
          const query = { user: 'alice', groups: [], leaf, node, port, nowMs: Date.now() };
          const received = { ...decodeDistributedPolicy(distributed), siteLabels: policy.siteLabels };
          const { allowed } = evaluatePolicy(received, query);
          assert.equal(evaluatePolicy(slicePolicyForLeaf(policy, leaf), query).allowed, allowed);
          return allowed ? `${node}.${leaf}:${port}` : [];
        }),
      ),
    );
  const decide = (action: 'approve' | 'deny' | 'revoke', id: string, user = 'bob') =>
    requests.decide(action, id, user, '');
  return { store, events, active, requests, label, setPolicy, ask, reachable, decide };
}

test('A185: one request covers several nodes, labels or a rule, and never more than the rules allow', async (t) => {
  const { events, active, requests, label, setPolicy, ask, reachable, decide } = await openBench(t);

  await t.test('each node keeps the conditions of its own rule', async () => {
    const [request, ...others] = await ask({ targets: ['web.b', 'web.a', 'cache.a', 'WEB.a'] });
    assert.deepEqual([others, request.targets, reachable()], [[], ['cache.a', 'web.a', 'web.b'], []]);
    assert.equal((await ask({ targets: ['cache.a', 'web.a', 'web.b'] }))[0].id, request.id);
    await decide('approve', request.id);
    assert.deepEqual(reachable(), ['web.a:22', 'cache.a:22', 'web.b:22']);
    const [web, cache] = ['web', 'cache'].map((node) => ({ user: 'alice', leaf: 'a', node, port: 22 }));
    assert.deepEqual(
      [active.decisions.loginsFor(web), active.decisions.loginsFor(cache)],
      [['deploy', 'root'], ['redis']],
    );
    assert.deepEqual(
      [active.decisions.decide(web).mfa?.maxAgeMs, active.decisions.decide(web).recordedBy],
      [HOUR_MS, 'recorded'],
    );
    assert.notEqual(active.decisions.decide(web).rule, active.decisions.decide(cache).rule);
    assert.ok(decodeDistributedPolicy(active.rules.distributed));
    assert.equal(events.findLast(({ kind }) => kind === 'access.approved')?.details?.nodes, 'cache.a,web.a,web.b');
    await decide('revoke', request.id);
    assert.deepEqual(reachable(), []);
  });

  await t.test('rules with different approvers are decided apart', async () => {
    const [leads, dba] = await ask({ labels: ['env=prod'] });
    assert.deepEqual([leads.rules, dba.rules], [['on-call', 'caches'], ['databases']]);
    assert.equal(leads.target, 'all nodes with env=prod');
    assert.deepEqual(leads.coverage, {
      ...{ nodeCount: 3, siteCount: 2, examples: ['cache.a', 'web.a', 'web.b'] },
      ...{ accounts: ['deploy', 'redis', 'root'], kubernetesGroups: [], databaseRoles: [], mfa: '' },
    });
    await assert.rejects(decide('approve', dba.id), /no access request with that ID is visible/);
    await decide('approve', dba.id, 'carol');
    assert.deepEqual(reachable(), ['db.b:5432']);
    await decide('revoke', dba.id, 'carol');
    await setPolicy(POLICY.replace('[group:leads]', '[group:dba]'));
    for (const user of ['bob', 'carol'])
      await assert.rejects(decide('approve', leads.id, user), /only the approvers of rule on-call and caches/);
    await decide('deny', leads.id);
    await setPolicy(POLICY);
  });

  await t.test('an approval follows the labels, within those of the rule', async () => {
    const [{ id }] = await ask({ labels: ['env=*,zone=a|staging'], rule: 'on-call' });
    await decide('approve', id);
    assert.deepEqual(reachable(), ['web.a:22']);
    await label('b', { zone: 'a' });
    await label('a', { env: 'retired' });
    assert.deepEqual(reachable(), ['web.b:22']);
    await label('a', { env: 'prod' });
    await decide('revoke', id);
  });

  await t.test('a whole rule is granted only while the user may request it', async () => {
    const [{ id, target, coverage }] = await ask({ wholeRule: true, rule: 'on-call' });
    assert.deepEqual([target, coverage?.nodeCount, coverage?.mfa], ['all nodes of rule on-call', 2, '1h']);
    await decide('approve', id);
    assert.deepEqual(reachable(), ['web.a:22', 'web.b:22']);
    await setPolicy(POLICY.replace('dev: [alice]', 'dev: []'));
    assert.deepEqual([reachable(), (await requests.show(id, 'bob')).status], [[], 'suspended']);
    await setPolicy(POLICY);
    await decide('revoke', id);
  });

  await t.test('a request that cannot be granted as a whole is refused', async () => {
    const before = active.requests.length;
    for (const [scope, expected] of [
      [{ targets: ['web.a', 'web.staging'] }, /no rule of the policy lets you request web.staging/],
      [{ targets: ['db.b', 'web.c'] }, /rule frozen denies web.c, even with an approval/],
      [{ targets: ['web.a', 'db.b'], duration: '3h' }, /db.b for 3h: the policy allows at most 2h/],
      [{ targets: Array.from({ length: 101 }, (_, index) => `web.s${index}`) }, /at most 100 nodes/],
      [{ labels: ['env=staging'] }, /you cannot request any node with env=staging/],
      [{ labels: ['zone=c'] }, /you cannot request any node with zone=c/],
      [{ labels: ['env!=prod'] }, /cannot exclude labels/],
      [{ labels: [] }, /empty label selector/],
      [{ wholeRule: true, rule: 'frozen' }, /no rule of that name/],
      [{ wholeRule: true }, /specify the name of the rule/],
      [{ rule: 'on-call' }, /specify exactly one of/],
      [{ target: 'web.a', labels: ['env=prod'] }, /specify exactly one of/],
    ] as const)
      await assert.rejects(ask(scope), expected);
    assert.equal(active.requests.length, before);
  });
});

test('A186: an extension needs an approval, stays within the limit, and ends with a revocation', async (t) => {
  const { store, active, requests, ask, reachable, decide } = await openBench(t);
  const extend = async (id: string, duration: string, user = 'alice') =>
    (await requests.extend({ action: 'extend', id, duration }, user))[0];
  const endMs = (): number => active.decisions.decide({ user: 'alice', leaf: 'a', node: 'web', port: 22 }).untilMs ?? 0;
  const [original] = await ask({ target: 'web.a' });
  await assert.rejects(extend(original.id, '1h'), /is pending and cannot be extended/);
  await decide('approve', original.id);
  const firstEndMs = endMs();
  await assert.rejects(extend(original.id, '1h', 'bob'), /only its requester can extend/);
  await assert.rejects(extend(original.id, '5h'), /allows at most 4h/);

  const first = await extend(original.id, '30m');
  assert.deepEqual([first.extends, first.reason, first.target, endMs()], [original.id, 'outage', 'web.a', firstEndMs]);
  await assert.rejects(decide('approve', first.id, 'alice'), /cannot approve your own request/);
  await decide('approve', first.id);
  assert.equal(endMs(), firstEndMs + HOUR_MS / 2);

  await decide('revoke', (await extend(first.id, '1h')).id, 'alice');
  assert.equal(endMs(), firstEndMs + HOUR_MS / 2, 'withdrawing a pending extension changed the access');
  const second = await extend(first.id, '4h');
  await decide('approve', second.id);
  assert.ok(second.extends === original.id && endMs() > firstEndMs + HOUR_MS && endMs() <= Date.now() + 4 * HOUR_MS);
  await extend(second.id, '1h');
  await decide('revoke', first.id);
  assert.deepEqual([reachable(), [...new Set(active.requests.map(({ status }) => status))]], [[], ['revoked']]);

  // A revocation that reached only the original request ends its extension too.
  const [{ id }] = await ask({ target: 'web.a' });
  await decide('approve', id);
  await decide('approve', (await extend(id, '1h')).id);
  const revoked = { ...active.requests.find((each) => each.id === id), status: 'revoked', revokedBy: 'bob' };
  const key = `${ACCESS_REQUESTS_PREFIX}${id}`;
  await store.commit({ compares: [], steps: [{ type: 'put', key, value: JSON.stringify(revoked), lease: 0n }] });
  await active.waitForRequest(revoked);
  assert.deepEqual(reachable(), []);
});

test('the ID of an expired request still extends and revokes the access that its extension gives', async (t) => {
  const { store, active, requests, ask, reachable, decide } = await openBench(t);
  const extend = async (id: string) => (await requests.extend({ action: 'extend', id }, 'alice'))[0];
  const [{ id }] = await ask({ labels: ['zone=a'], rule: 'on-call' });
  await decide('approve', id);
  const extension = await extend(id);
  assert.equal(extension.duration, '1h', "by default it asks for the request's duration");
  await decide('approve', extension.id);
  const expired = { ...active.requests.find((each) => each.id === id), status: 'expired', untilMs: Date.now() };
  const key = `${ACCESS_REQUESTS_PREFIX}${id}`;
  await store.commit({ compares: [], steps: [{ type: 'put', key, value: JSON.stringify(expired), lease: 0n }] });
  await active.waitForRequest(expired);
  assert.deepEqual([reachable(), (await extend(id)).extends], [['web.a:22'], id]);
  await decide('revoke', id);
  assert.deepEqual([reachable(), active.requests.map(({ status }) => status)], [[], ['revoked', 'revoked', 'revoked']]);
});
