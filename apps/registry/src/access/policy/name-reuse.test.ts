import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { RecordStore } from '@xylem/store';
import { revocationKey, userKey } from '@xylem/pki';
import { ACCESS_REQUESTS_PATH, ACCOUNT_PATH, LOGINS_PATH, MFA_PATH } from '@xylem/api';
import { eventually } from '@xylem/testkit/eventually';
import { AdminService } from '@xylem/wire/admin';
import { TOTP } from 'otpauth';
import { factorKey, pendingPasskeyKey } from '../../accounts/mfa/factor-record.ts';
import { userStateKey } from '../../store/records/user-state-record.ts';
import { readAllRecords } from '../../testing/records.ts';
import { PASSWORD, changeRecords, openUserBench, readAsOldRegistry } from '../../testing/user-bench.ts';
import { embedded } from '../../testing/world.ts';

const POLICY = `rules:
  - { name: on-call, allow: [alice], leaves: [berlin], nodes: [db], requestable: { approvers: [bob], maxDuration: 2h } }`;
const REQUEST = { action: 'request', target: 'db.berlin', duration: '1h', reason: 'restore' };

type Bench = Awaited<ReturnType<typeof openUserBench>>;

/** Each removes alice and adds another user of that name, with the same password. */
const REPLACEMENTS: Record<string, (bench: Bench, store: RecordStore) => Promise<void>> = {
  'this registry, and the new user loses its creation time': async ({ call, putUser }, store) => {
    await call(AdminService.removeUser, { name: 'alice' });
    await putUser('alice', { password: PASSWORD, inherit: true });
    await changeRecords(store, { [userKey('alice')]: await readAsOldRegistry(store, 'alice') });
  },
  'a registry that keeps no state record': async (_, store) => {
    const removal = { identity: 'user/alice', beforeMs: Date.now(), reason: 'the user was removed' };
    const successor = await readAsOldRegistry(store, 'alice');
    await changeRecords(store, { [userKey('alice')]: successor, [revocationKey('user/alice')]: removal });
  },
};

for (const [how, replace] of Object.entries(REPLACEMENTS)) {
  test(`A106: a name's next user gets no logins, factors or requests if it is reused at ${how}`, async (t) => {
    const store = await embedded(t);
    const bench = await openUserBench(t, store);
    const { send, logIn, call } = bench;
    await bench.setPolicy(POLICY);
    await Promise.all([bench.putUser('alice'), bench.putUser('bob')]);
    const [first, bob] = [await logIn('alice'), await logIn('bob')];
    const run = async ({ accessToken }: { accessToken: string }, command: object) =>
      (await send(ACCESS_REQUESTS_PATH, { accessToken, command })).requests;
    const isAllowed = async (): Promise<boolean> =>
      (await call(AdminService.checkPolicy, { user: 'alice', leaf: 'berlin', node: 'db', port: 22, groups: [] }))
        .allowed;
    await run(bob, { action: 'approve', id: (await run(first, { ...REQUEST, reason: 'earlier' }))[0].id });
    await eventually(isAllowed);
    const [pending] = await run(first, REQUEST);
    const { mfaChallenge } = await send(ACCOUNT_PATH, {
      accessToken: first.accessToken,
      change: { action: 'add-totp' },
    });
    const code = new TOTP({ secret: mfaChallenge.enrolment.secret }).generate();
    assert.equal((await send(MFA_PATH, { ticket: mfaChallenge.ticket, code })).status, 200);
    const passkey = { id: 'a', publicKey: 'a', counter: 0, name: 'laptop', addedAtMs: 0 };
    await changeRecords(store, { [pendingPasskeyKey('alice')]: { passkey } });

    await replace(bench, store);
    await eventually(async () => !(await isAllowed()) && (await bench.findUser('alice'))?.details?.hasTotp === false);
    const second = await logIn('alice');
    const { accessToken } = second;
    assert.equal((await send(LOGINS_PATH, { accessToken })).logins.length, 1);
    assert.equal((await send(ACCOUNT_PATH, { accessToken })).pendingCode, undefined);
    assert.deepEqual(await run(second, { action: 'list' }), []);
    assert.notEqual((await run(second, REQUEST))[0].id, pending.id);
    assert.equal(await isAllowed(), false);
  });
}

test('a user whom an older registry added under a reused name keeps the authenticator app that they enrolled there', async (t) => {
  const store = await embedded(t);
  await (await openUserBench(t, store)).putUser('alice');
  const before = (await readAllRecords(store)).get(userStateKey('alice'));
  const createdAtMs = Date.now() + 1;
  const totp = { secret: 'A'.repeat(32), lastStep: 0, addedAtMs: createdAtMs + 1 };
  await changeRecords(store, {
    [userKey('alice')]: { ...(await readAsOldRegistry(store, 'alice')), createdAtMs },
    [factorKey('alice')]: { totp, recoveryCodes: [], failures: {} },
  });
  await eventually(async () => (await readAllRecords(store)).get(userStateKey('alice')) !== before);
  assert.ok((await readAllRecords(store)).has(factorKey('alice')));
});
