import assert from 'node:assert/strict';
import { describe, it, test } from 'node:test';
import type { TestContext } from 'node:test';
import { RegistryRequestError } from '@xylem/operations/errors';
import { REVOCATIONS_PREFIX, decodeRevocation, userKey } from '@xylem/pki';
import { decodeDistributedPolicy, evaluatePolicy } from '@xylem/policy';
import type { AuditEntry, AuditLog } from '@xylem/audit';
import { openRegistryStore } from '../store/registry-store.ts';
import type { RegistryStore } from '../store/registry-store.ts';
import { embedded, STORES } from '../testing/world.ts';
import { ActivePolicy } from './policy/active-policy.ts';
import type { AccessSnapshot } from './policy/active-policy.ts';
import { PasswordHasher } from '../accounts/users/passwords.ts';
import { PolicyStore } from './policy/policies.ts';
import { MAX_HISTORY } from '../store/records/policy-record.ts';
import { PublicationService } from './publications/publications.ts';
import { UserStore } from '../accounts/users/users.ts';
import type { UserUpdate } from '../accounts/users/users.ts';

const CHEAP = { N: 1_024, r: 8, p: 1 } as const;
const HOUR_MS = 3_600_000;
const ADMIN = 'user/admin@r1';
const ALICE: UserUpdate = {
  name: 'alice',
  groups: ['dba'],
  password: 'correct horse',
  sshKeys: undefined,
  disabled: false,
  replace: false,
};
const POLICY = `groups: {dba: [bob]}
admins: [alice]
rules:
  - {name: databases, allow: [group:dba], leaves: [berlin], nodes: ['db-*']}
`;

interface Bench {
  readonly store: RegistryStore;
  readonly users: UserStore;
  readonly policies: PolicyStore;
  readonly activePolicy: ActivePolicy;
  readonly passwords: PasswordHasher;
  readonly audit: AuditEntry[];
  /** Resolves when the rules satisfy the predicate, or rejects after ten seconds. */
  until(holds: (rules: AccessSnapshot) => boolean): Promise<void>;
}

async function openBench(t: TestContext, kind: (typeof STORES)[number]): Promise<Bench> {
  const store = openRegistryStore(await kind.open(t), () => undefined);
  const lines: AuditEntry[] = [];
  const audit: AuditLog = {
    record: (entry) => void lines.push(entry),
    commit: (entry) => Promise.resolve(void lines.push(entry)),
    healthy: true,
    close: () => Promise.resolve(),
  };
  const passwords = new PasswordHasher(CHEAP);
  const now = (): number => Date.now();
  const deps = { store, audit, now };
  const activePolicy = new ActivePolicy(store.mirror, { onUnreadable: () => undefined, now });
  store.mirror.start();
  t.after(() => {
    activePolicy.close();
    store.close();
  });
  return {
    store,
    passwords,
    activePolicy,
    audit: lines,
    users: new UserStore({ ...deps, passwords, hosts: ['root.example', 'www.example'], userTtlMs: 12 * HOUR_MS }),
    policies: new PolicyStore(deps),
    until: (holds) => until(activePolicy, holds),
  };
}

async function until(activePolicy: ActivePolicy, holds: (rules: AccessSnapshot) => boolean): Promise<void> {
  const { promise, resolve, reject } = Promise.withResolvers<void>();
  const late = setTimeout(() => reject(new Error('the rules never came')), 10_000);
  const check = (rules: AccessSnapshot): void => {
    if (holds(rules)) resolve();
  };
  const stop = activePolicy.onChange(check);
  check(activePolicy.rules);
  await promise.finally(() => {
    clearTimeout(late);
    stop();
  });
}

function isAccess(code: RegistryRequestError['code'], text: RegExp) {
  return (error: unknown): boolean => {
    assert.ok(error instanceof RegistryRequestError, String(error));
    assert.equal(error.code, code);
    assert.match(error.message, text);
    return true;
  };
}

for (const kind of STORES) {
  describe(`users in the ${kind.name}`, () => {
    it('can be created once, updated and removed, and each change is audited', async (t) => {
      const { users, passwords, audit } = await openBench(t, kind);
      await users.put(ALICE, ADMIN);
      await assert.rejects(users.put(ALICE, ADMIN), isAccess('exists', /alice already exists/));
      const { record } = await users.find('alice');
      assert.ok(await passwords.matches('alice', 'correct horse', record?.password));
      assert.ok(!(await passwords.matches('alice', 'correct horses', record?.password)));
      await users.put({ ...ALICE, groups: undefined, password: undefined, replace: true }, ADMIN);
      const again = await users.find('alice');
      assert.deepEqual(again.record?.groups, ['dba']);
      assert.ok(await passwords.matches('alice', 'correct horse', again.record?.password));
      assert.equal(await users.remove('alice', ADMIN), true);
      assert.equal(await users.remove('alice', ADMIN), false);
      assert.deepEqual(
        audit.map((line) => `${line.kind} ${line.subject} ${line.outcome}`),
        ['user.put user/alice done', 'user.put user/alice done', 'user.removed user/alice done'],
      );
      assert.ok(!JSON.stringify(audit).includes('horse'));
    });

    it('have their credentials revoked when disabled, removed or given a new password', async (t) => {
      const { users, store } = await openBench(t, kind);
      const revocations = async (): Promise<readonly string[]> =>
        (await store.list(REVOCATIONS_PREFIX, decodeRevocation)).map(({ record }) => record?.reason ?? '');
      await users.put(ALICE, ADMIN);
      await users.put({ ...ALICE, password: undefined, groups: ['web'], replace: true }, ADMIN);
      assert.deepEqual(await revocations(), []);
      await users.put({ ...ALICE, password: 'battery staple', replace: true }, ADMIN);
      assert.deepEqual(await revocations(), ['the password was changed']);
      const key = 'ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIOMqqnkVzrm0SdG6UOoqKLsabgH5C9okWi0dh2l9GKJl';
      await users.put({ ...ALICE, password: undefined, sshKeys: [key], replace: true }, ADMIN);
      await users.put({ ...ALICE, password: undefined, sshKeys: [], replace: true }, ADMIN);
      assert.deepEqual(await revocations(), ['an SSH key was removed']);
      await users.put({ ...ALICE, password: undefined, disabled: true, replace: true }, ADMIN);
      assert.deepEqual(await revocations(), ['the user was disabled']);
      await users.remove('alice', ADMIN);
      assert.deepEqual(await revocations(), ['the user was removed']);
    });

    it('from an OpenID provider cannot take over the name of another account', async (t) => {
      const { users, activePolicy, until: rules } = await openBench(t, kind);
      const login = { user: 'carol', issuer: 'https://id.example', subject: 's1', groups: ['web'] };
      await assert.rejects(users.recordExternal({ ...login, groups: ['a\nb'] }), isAccess('invalid', /group name/));
      await users.recordExternal(login);
      await rules(({ groups }) => groups.get('carol')?.join() === 'web');
      assert.deepEqual(activePolicy.getUserGroups('carol'), ['web']);
      await users.recordExternal({ ...login, groups: ['ops'] });
      await rules(({ groups }) => groups.get('carol')?.join() === 'ops');
      const other = users.recordExternal({ ...login, subject: 's2' });
      await assert.rejects(other, isAccess('denied', /belongs to a different single sign-on account/));
      await users.put(ALICE, ADMIN);
      const local = users.recordExternal({ ...login, user: 'alice' });
      await assert.rejects(local, isAccess('denied', /has a password and cannot use single sign-on/));
      await users.put({ ...ALICE, name: 'carol', password: undefined, disabled: true, replace: true }, ADMIN);
      await assert.rejects(users.recordExternal(login), isAccess('denied', /disabled/));
      await rules(({ groups }) => !groups.has('carol'));
    });
  });

  describe(`the policy in the ${kind.name}`, () => {
    it('is replaced only if the expected version matches, and earlier versions are retained', async (t) => {
      const { policies, audit } = await openBench(t, kind);
      assert.deepEqual(await policies.get(), { version: 0, yaml: '', setBy: '', setAtMs: 0 });
      assert.equal(await policies.initialise(POLICY, 'policy.file'), true);
      assert.equal(await policies.initialise('', 'policy.file'), false);
      await assert.rejects(
        policies.set('rules: []', 0, ADMIN),
        isAccess('conflict', /version 0 is out of date: the current version is 1/),
      );
      for (let version = 1; version < MAX_HISTORY + 4; version += 1) {
        const outcome = await policies.set(`${POLICY}# ${version}\n`, version, ADMIN);
        assert.equal(outcome.kind === 'set' && outcome.version, version + 1);
      }
      const history = await policies.history();
      assert.equal(history.length, MAX_HISTORY + 1);
      assert.equal(history[0]?.version, MAX_HISTORY + 4);
      const oldest = history.at(-1)?.version ?? 0;
      assert.equal((await policies.get(oldest)).yaml, `${POLICY}# ${oldest - 1}\n`);
      await assert.rejects(policies.get(oldest - 1), isAccess('invalid', /not found/));
      assert.equal(audit.filter(({ outcome }) => outcome === 'done').length, MAX_HISTORY + 4);
    });

    it('accepts only one of two concurrent updates', async (t) => {
      const { policies } = await openBench(t, kind);
      const outcomes = await Promise.allSettled(
        Array.from({ length: 5 }, (_, index) => policies.set(`${POLICY}# ${index}\n`, 0, ADMIN)),
      );
      assert.equal(outcomes.filter(({ status }) => status === 'fulfilled').length, 1);
      assert.equal((await policies.get()).version, 1);
    });

    it('is not replaced by an invalid policy or by a dry run', async (t) => {
      const { policies } = await openBench(t, kind);
      const invalid = await policies.set('rules: 7', 0, ADMIN);
      assert.deepEqual(invalid, {
        kind: 'invalid',
        problems: ['line 1, column 8: rules: must be a list, such as [a, b] or one "- item" per line'],
      });
      assert.equal((await policies.set(POLICY, 0, 'user/bob', true)).kind, 'valid');
      assert.equal((await policies.get()).version, 0);
    });

    it('warns when administrators would be locked out', async (t) => {
      const { policies, users } = await openBench(t, kind);
      await users.put(ALICE, ADMIN);
      const warned = async (yaml: string, actor: string): Promise<string> => {
        const outcome = await policies.set(
          `${yaml}\nrules: [{name: a, allow: [everyone], leaves: ['*'], nodes: [c]}]`,
          0,
          actor,
          true,
        );
        return outcome.kind === 'valid' ? outcome.warnings.join('; ') : outcome.kind;
      };
      assert.equal(await warned('admins: [alice]', 'user/alice'), '');
      assert.equal(await warned('admins: [group:dba]', 'user/alice'), '');
      assert.equal(await warned('admins: [alice]', ADMIN), '');
      assert.equal(await warned('admins: [alice]', 'user/bob'), 'you (bob) are not an administrator under this policy');
      assert.match(await warned('admins: [group:nobody]', ADMIN), /no known user matches the policy's admins list/);
    });

    it('stays active while a large update is parsed, and the newest update wins', async (t) => {
      const bench = await openBench(t, kind);
      const { policies, activePolicy } = bench;
      await policies.set(POLICY, 0, ADMIN);
      await bench.until(({ version }) => version === 1);
      const filler = Array.from(
        { length: 500 },
        (_, index) => `  - {name: r${index}, allow: [carol], leaves: [x], nodes: [y]}\n`,
      );
      const long = POLICY + filler.join('');
      assert.ok(long.length > 16_384);
      const seen: number[] = [];
      activePolicy.onChange(({ version, policy }) => seen.push(version * 1_000 + policy.rules.length));
      await policies.set(long, 1, ADMIN);
      assert.ok(activePolicy.decisions.decide({ user: 'bob', leaf: 'berlin', node: 'db-1', port: 1 }).allowed);
      await policies.set(`${long}# again`, 2, ADMIN);
      await policies.set(POLICY, 3, ADMIN);
      await bench.until(({ version }) => version === 4);
      assert.equal(activePolicy.rules.policy.rules.length, 1);
      assert.deepEqual(
        seen,
        seen.toSorted((a, b) => a - b),
        'never an older one after a newer one',
      );
      await policies.set(long, 4, ADMIN);
      await bench.until(({ version, policy }) => version === 5 && policy.rules.length === 501);
    });

    it('uses the stored group memberships, and denies everything if it cannot be parsed', async (t) => {
      const { policies, users, activePolicy, store, until: rules } = await openBench(t, kind);
      const question = { user: 'alice', leaf: 'berlin', node: 'db-1', port: 5432 };
      assert.equal(activePolicy.decisions.decide(question).allowed, false);
      await policies.set(POLICY, 0, ADMIN);
      await rules(({ version }) => version === 1);
      assert.equal(activePolicy.decisions.decide({ ...question, user: 'bob' }).allowed, true);
      assert.equal(activePolicy.decisions.decide(question).allowed, false);
      assert.equal(activePolicy.decisions.decide(question, ['dba']).allowed, true);
      await users.put(ALICE, ADMIN);
      await rules(({ groups }) => groups.has('alice'));
      assert.equal(activePolicy.decisions.decide(question).allowed, true);
      assert.equal(activePolicy.isAdmin('alice'), true);
      assert.equal(activePolicy.isAdmin('bob'), false);
      assert.deepEqual([activePolicy.mayAudit('bob'), activePolicy.mayAudit('admin@r1')], [false, true]);
      const { modRevision } = await store.read('/xylem/authority/v1/policy', (text) => text);
      const key = '/xylem/authority/v1/policy';
      await store.commit({ compares: [{ key, modRevision }], steps: [{ type: 'put', key, value: '{}', lease: 0n }] });
      await rules(({ version }) => version === 0);
      assert.equal(activePolicy.decisions.decide({ ...question, user: 'bob' }).allowed, false);
    });
  });
}

describe('names and passwords', () => {
  it('are rejected if they are ambiguous or too weak', async (t) => {
    const [kind] = STORES;
    assert.ok(kind !== undefined);
    const { users } = await openBench(t, kind);
    for (const name of ['anonymous', 'everyone', 'admin@r1', 'Alice', '', '..', 'a/b']) {
      await assert.rejects(users.put({ ...ALICE, name }, ADMIN), RegistryRequestError, name);
    }
    for (const password of ['', 'seven77', 'x'.repeat(1_025)]) {
      await assert.rejects(users.put({ ...ALICE, password }, ADMIN), RegistryRequestError);
    }
    await assert.rejects(users.put({ ...ALICE, groups: ['a\nb'] }, ADMIN), RegistryRequestError);
  });

  it('take equally long to check for an unknown user, and never match', async () => {
    const passwords = new PasswordHasher();
    const kept = await passwords.hash('alice', 'correct horse');
    // Measure CPU time, because other processes may share the machine.
    const took = async (of: typeof kept | undefined): Promise<number> => {
      const before = process.cpuUsage();
      assert.equal(await passwords.matches('alice', 'something else', of), false);
      const { user, system } = process.cpuUsage(before);
      return (user + system) / 1_000;
    };
    const known = Math.min(await took(kept), await took(kept), await took(kept));
    const unknown = Math.min(await took(undefined), await took(undefined), await took(undefined));
    assert.ok(unknown > known / 2 && unknown < known * 2, `${known} and ${unknown} ms`);
  });
});

describe('a deny rule for an SSO group', () => {
  const login = { user: 'ben', issuer: 'https://id.example', subject: 's1', groups: ['contractors'] };
  const policy = (group: string): string => `rules:
  - {name: db, allow: [everyone], leaves: ['*'], nodes: [db, web]}
  - {name: wiki, allow: ['group:${group}'], leaves: ['*'], nodes: [wiki]}
  - {name: no-db, deny: ['group:${group}'], leaves: ['*'], nodes: [db]}`;

  /** Records an SSO login, changes the stored record, and returns the nodes that the user may then reach. */
  async function reachable(t: TestContext, group: string, change: object): Promise<readonly string[]> {
    const bench = await openBench(t, { name: 'embedded store', open: embedded });
    const record = await bench.users.recordExternal(login);
    const value = JSON.stringify({ ...record, external: { ...record.external, ...change } });
    await bench.store.commit({ compares: [], steps: [{ type: 'put', key: userKey('ben'), value, lease: 0n }] });
    await bench.policies.set(policy(group), 0, ADMIN);
    await bench.until(({ version }) => version === 1);
    // Evaluate the policy as a root proxy does.
    const { distributed: text, groups } = bench.activePolicy.rules;
    const distributed = decodeDistributedPolicy(text);
    assert.ok(distributed);
    const question = { user: 'ben', groups: groups.get('ben') ?? [], leaf: 'berlin', port: 22 };
    return ['db', 'web', 'wiki'].filter((node) => evaluatePolicy(distributed, { ...question, node }).allowed);
  }

  it('outlasts the login that reported the group, unlike an allow rule', async (t) => {
    assert.deepEqual(await reachable(t, 'contractors', {}), ['web', 'wiki']);
    assert.deepEqual(await reachable(t, 'contractors', { untilMs: 1 }), ['web']);
    assert.deepEqual(await reachable(t, 'interns', { untilMs: 1 }), ['db', 'web']);
  });

  it('applies to a sign-on that was stored without `complete`, if that would have dropped the group', async (t) => {
    assert.deepEqual(await reachable(t, 'R&D', {}), ['db', 'web']);
    assert.deepEqual(await reachable(t, 'R&D', { complete: undefined }), ['web']);
    assert.deepEqual(await reachable(t, 'interns', { complete: undefined }), ['db', 'web']);
  });
});

test('a user can have any valid group, except one that spells the encoding of another', async (t) => {
  const { users } = await openBench(t, { name: 'embedded store', open: embedded });
  const [name, groups] = ["o'brien@example.com", ['CN=Ops,OU=G', 'R&D', 'contractors', 'ü'.repeat(512)]];
  await users.put({ ...ALICE, name, groups }, ADMIN);
  const { record } = await users.find(name);
  assert.deepEqual([record?.name, record?.groups], [name, groups]);
  await assert.rejects(users.put({ ...ALICE, groups: ['b64:UiZE'] }, ADMIN), isAccess('invalid', /is reserved/));
});

test('A50: users cannot publish at the host name of the web UI or of an app', async (t) => {
  const {
    users,
    policies,
    activePolicy,
    until: whenever,
  } = await openBench(t, { name: 'embedded store', open: embedded });
  await users.put(ALICE, ADMIN);
  const rule = "{name: all, allow: [everyone], leaves: ['*'], nodes: ['*'], publish: ['*.example']}";
  await policies.initialise(`apps: {wiki.example: 'web.berlin:80'}\nrules: [${rule}]`, ADMIN);
  await whenever(({ version }) => version > 0);
  const publications = new PublicationService({
    directory: { get: () => ({}) },
    users,
    activePolicy,
    hosts: ['root.example', 'www.example'],
  });
  const publish = (at: string): Promise<unknown> =>
    publications.answer('alice', Date.now(), { at, to: 'web.berlin:80' });
  await publish('shop.example');
  for (const taken of ['root.example', 'www.example', 'wiki.example'])
    await assert.rejects(publish(taken), RegistryRequestError);
});

test('revoking a user removes their passkeys, which an attacker may hold or have added', async (t) => {
  const { users, audit } = await openBench(t, { name: 'embedded store', open: embedded });
  await users.put(ALICE, ADMIN);
  await users.changePasskeys('alice', () => [
    { id: 'AAAA', publicKey: 'AAAA', counter: 0, name: 'laptop', addedAtMs: 0 },
  ]);
  await users.withdraw('alice', ADMIN);
  assert.deepEqual((await users.find('alice')).record?.passkeys, []);
  assert.deepEqual([audit.at(-1)?.kind, audit.at(-1)?.actor], ['user.passkeys', ADMIN]);
});
