/** Tests the decisions about created accounts on a simulated /etc/passwd. The end-to-end test runs the real usermod. */
import assert from 'node:assert/strict';
import { generateKeyPairSync, randomBytes } from 'node:crypto';
import { EventEmitter, once } from 'node:events';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { createServer } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { after, test } from 'node:test';
import type { TestContext } from 'node:test';
import { sshAccountsSchema } from '@xylem/agent/config-keys/ssh-accounts';
import { signAccountStates, SshNodeAuthority } from '@xylem/pki';
import type { AccountState } from '@xylem/pki';
import { WITHOUT_LINUX } from '@xylem/testkit/skips';
import { SshAccountGuard } from './guard.ts';
import { readHelperMessage } from './unix-accounts.ts';
import { requestAccountUpdate } from './account-requests.ts';
import { parseCreatedAccounts, updateComment } from './marker.ts';
import { planAccountChange } from './plan.ts';
import { AccountWatcher } from './watcher.ts';

const [FIRST, SECOND] = ['a'.repeat(32), 'b'.repeat(32)];
const CAROL = `Xylem user carol,,,,id=${FIRST.slice(0, 16)} site=berlin`;
const authority = new SshNodeAuthority(randomBytes(32), 'web.berlin');
const directory = mkdtempSync(join(tmpdir(), 'xylem-account-watcher-'));
const authoritiesFile = join(directory, 'authorities');
writeFileSync(authoritiesFile, `${authority.line}\n`);
after(() => rmSync(directory, { recursive: true }));

const entry = (comment: string, login = 'carol', uid = 1_000): string => `${login}:x:${uid}:1:${comment}:/none:/bin/sh`;

function sign(change: Partial<AccountState>, issuedAtMs = Date.now(), signer = authority) {
  const state = { login: 'carol', user: 'carol', status: 'active', userId: FIRST, isShared: false } as const;
  const accounts = [{ ...state, createdAtMs: 0, revokedBeforeMs: 0, ...change }];
  return signAccountStates({ node: 'web.berlin', issuedAtMs, accounts }, [signer]);
}

function plan(comment: string, states: ReturnType<typeof sign>, more: object = {}) {
  const [account] = parseCreatedAccounts(entry(comment));
  return planAccountChange(account, {
    states,
    authorities: authority.line,
    createdAtMs: 0,
    nowMs: Date.now(),
    ...more,
  });
}

function openMachine(t: TestContext, comment = CAROL, metered = false) {
  const events = new EventEmitter();
  const machine = { comment, state: {}, isReachable: true, isRestricted: false, audited: [], revoked: new Map() };
  const watcher = new AccountWatcher({
    ...{ leaf: 'berlin', authoritiesFile, readAccounts: async () => parseCreatedAccounts(entry(machine.comment)) },
    metered,
    owner: machine,
    ask: async () => (machine.isReachable ? sign(machine.state) : assert.fail('unreachable')),
    update: async ({ states }) => {
      const { marks, ...change } = plan(machine.comment, states);
      machine.comment = updateComment(machine.comment, marks);
      return change;
    },
    policy: { latest: () => machine, onUpdate: (listener) => events.on('policy', listener) },
    audit: {
      record: ({ kind, subject, details }) => {
        machine.audited.push(`${kind} ${subject} ${details.user} ${details.reason}`);
        events.emit('audited');
      },
    },
    onProblem: (detail) => events.emit('problem', detail),
  });
  t.after(() => watcher.stop());
  const settings = sshAccountsSchema.parse({ authoritiesFile, onMissing: 'ignore' });
  const guard = new SshAccountGuard(settings, { record: () => undefined }, watcher);
  const logIn = async (userId: string, user = 'carol') => {
    const key = generateKeyPairSync('ed25519').publicKey;
    const validity = { notBeforeMs: 0, notAfterMs: Date.now() + 300_000 };
    const certificate = authority.certify({ key, user, userId, logins: ['carol'], ...validity });
    const address = { host: '127.0.0.1', port: 22 };
    return (await guard.check({ user, node: 'web.berlin', port: 22, address, login: 'carol', certificate }))?.detail;
  };
  return { machine, watcher, events, logIn };
}

test("a revocation prompts the lock, and a re-enabled user's login lifts it", { skip: WITHOUT_LINUX }, async (t) => {
  const { machine, watcher, events, logIn } = openMachine(t);
  await watcher.check();
  assert.equal(machine.comment, CAROL);
  machine.state = { status: 'disabled', revokedBeforeMs: 5 };
  machine.revoked.set('user/carol', 5);
  events.emit('policy');
  await once(events, 'audited');
  assert.match(await logIn(SECOND, 'dave'), /is locked, because the user for whom it was created/);
  machine.state = { revokedBeforeMs: 5 };
  assert.equal(await logIn(FIRST), undefined);
  assert.deepEqual(machine.audited, [
    'account.locked carol@web.berlin carol user-disabled',
    'account.unlocked carol@web.berlin carol user-active',
  ]);
});

test('on a closed or locked site, only an admitted dial unlocks an account', { skip: WITHOUT_LINUX }, async (t) => {
  const { machine, watcher, logIn } = openMachine(t, `${CAROL} state=locked at=2000`);
  machine.isRestricted = true;
  await watcher.check();
  assert.deepEqual(machine.audited, []);
  assert.equal(await logIn(FIRST), undefined);
  assert.deepEqual(machine.audited, ['account.unlocked carol@web.berlin carol user-active']);
});

test('a metered agent checks every six hours, and at once after a revocation', async (t) => {
  t.mock.timers.enable({ apis: ['setTimeout', 'Date'], now: Date.now() });
  const { machine, watcher, events } = openMachine(t, CAROL, true);
  await watcher.check();
  const { mock } = t.mock.method(watcher, 'check', () => Promise.resolve());
  t.mock.timers.tick(4 * 3_600_000);
  events.emit('policy');
  assert.equal(mock.callCount(), 0);
  machine.revoked.set('user/carol', 5);
  events.emit('policy');
  assert.equal(mock.callCount(), 1);
  t.mock.timers.tick(2 * 3_600_000);
  assert.equal(mock.callCount(), 2);
});

test(
  "A197: a machine that missed every revocation locks the account, and the name's next user does not get it",
  { skip: WITHOUT_LINUX },
  async (t) => {
    const { machine, events, logIn } = openMachine(t);
    Object.assign(machine, { isReachable: false, state: { userId: SECOND } });
    events.emit('policy');
    assert.match((await once(events, 'problem'))[0], /cannot look up .* at a registry/);
    assert.match(await logIn(SECOND), /belongs to an earlier user named carol/);
    assert.equal(machine.comment, CAROL);
    machine.isReachable = true;
    events.emit('policy');
    await once(events, 'audited');
    assert.match(await logIn(SECOND), /belongs to an earlier user named carol/);
    assert.deepEqual(machine.audited, ['account.locked carol@web.berlin carol user-removed']);
  },
);

test('A198: a forged, altered or earlier statement changes nothing', () => {
  const untrustedAuthority = new SshNodeAuthority(randomBytes(32), 'web.berlin');
  const active = sign({}, 1_000);
  for (const states of [
    sign({ status: 'removed' }, 1_000, untrustedAuthority),
    { ...active, text: active.text.replace('active', 'removed') },
    { ...active, signatures: [] },
    { ...active, signatures: ['AAAA'] },
  ])
    assert.throws(() => plan(CAROL, states), /not signed by a CA that the SSH server trusts/);
  assert.equal(plan(`${CAROL} state=locked at=2000`, active), undefined);
  assert.equal(plan(`${CAROL} at=2000`, sign({ status: 'disabled' }, 1_000)), undefined);
  assert.equal(plan(CAROL, sign({ status: 'removed', user: 'dave' })), undefined);
  assert.equal(plan(`${CAROL} state=locked at=500`, active)?.action, 'unlock');
});

test("A199: accounts that Xylem did not create, and another deployment's, are never touched", () => {
  const passwd = [
    entry('Carol', 'handmade'),
    entry('Carol,,,,Xylem user carol', 'mentions', 1_001),
    entry(CAROL, 'toor', 0),
    entry(CAROL, 'alias', 1_000),
    entry(CAROL, 'carol', 1_002),
  ];
  assert.deepEqual(
    parseCreatedAccounts(passwd.join('\n')).map(({ login }) => login),
    ['carol'],
  );
  const authorities = `${authority.line}\n${new SshNodeAuthority(randomBytes(32), 'web.paris').line}`;
  const unknown = sign({ status: 'unknown', userId: '' });
  assert.equal(plan(CAROL.replace('berlin', 'paris'), unknown, { authorities }), undefined);
  assert.equal(plan('Xylem user carol', unknown, { authorities }), undefined);
  assert.equal(plan(CAROL, sign({ status: 'removed', userId: '' }), { authorities })?.action, 'lock');
});

test(
  'a restore that loses the user locks nothing, until a user of that name is disabled or removed',
  { skip: WITHOUT_LINUX },
  async (t) => {
    const { machine, watcher, logIn } = openMachine(t);
    for (const state of [
      { status: 'unknown', userId: '' },
      { userId: SECOND, isFirstHolder: true },
    ]) {
      machine.state = state;
      await watcher.check();
      assert.deepEqual([machine.comment, machine.audited], [CAROL, []]);
    }
    assert.match(await logIn(SECOND), /belongs to an earlier user named carol/);
    for (const status of ['disabled', 'removed'] as const)
      assert.equal(plan(CAROL, sign({ ...machine.state, status }))?.action, 'lock');
  },
);

test('an account of release 0.3 goes to its user only if it is not older than that user', () => {
  const decide = (state: Partial<AccountState>, createdAtMs: number): string => {
    const { action, marks } = plan('Xylem user carol', sign(state), { createdAtMs });
    return `${action} ${marks.id}`;
  };
  assert.equal(decide({ createdAtMs: 500_000 }, 600_000), `mark ${FIRST.slice(0, 16)}`);
  assert.equal(decide({ createdAtMs: 500_000 }, 100_000), 'lock none');
  assert.equal(decide({ status: 'unknown', userId: '' }, 600_000), 'lock none');
  assert.equal(plan('Xylem user carol,,,,id=none site=berlin state=locked', sign({})), undefined);
});

test('a shared account is kept until it is no longer shared, and an interrupted lock is finished', () => {
  const [shared, alone] = [true, false].map((isShared) => sign({ status: 'removed', userId: '', isShared }));
  assert.equal(plan(CAROL, shared)?.action, 'keep');
  assert.equal(plan(`${CAROL} state=shared`, shared), undefined);
  assert.equal(plan(`${CAROL} state=shared`, alone)?.action, 'lock');
  assert.equal(plan(`${CAROL} state=locked`, shared), undefined);
  assert.equal(plan(`${CAROL} state=locking`, alone)?.action, 'lock');
});

test('the helper of release 0.3 is reported with a remedy', async (t) => {
  const path = join(directory, 'helper.sock');
  const answer = '{"error":"invalid request"}\n';
  const helper = createServer((socket) => void readHelperMessage(socket).then(() => socket.end(answer)));
  t.after(() => helper.close());
  await once(helper.listen(path), 'listening');
  await assert.rejects(requestAccountUpdate(path, { login: 'carol', states: sign({}) }), /install this release/);
});
