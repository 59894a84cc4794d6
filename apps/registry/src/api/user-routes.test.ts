import assert from 'node:assert/strict';
import { test } from 'node:test';
import { createCsr, generatePrivateKey, signRequest, userKey, verifySshCertificate } from '@xylem/pki';
import { ACCOUNT_PATH, DELEGATIONS_PATH, LOGIN_PATH, MFA_PATH, PASSKEYS_PATH } from '@xylem/api';
import { AdminService, UserService, admin } from '@xylem/wire/admin';
import { TOTP } from 'otpauth';
import { secretOf } from '../testing/permissions/callers.ts';
import { RegistryWire } from '../testing/permissions/wire.ts';
import { PASSWORD, changeRecords, openUserBench, readAsOldRegistry } from '../testing/user-bench.ts';
import { embedded } from '../testing/world.ts';

test('A109: /v1/passkeys refuses what /v1/account refuses, also at a registry whose mirror is behind', async (t) => {
  const store = await embedded(t);
  const { registry, putUser, logIn, send } = await openUserBench(t, store);
  await putUser('alice');
  const { accessToken } = await logIn('alice');
  const removePasskey = async (): Promise<number[]> => [
    (await send(ACCOUNT_PATH, { accessToken, change: { action: 'remove-passkey', id: 'x' } })).status,
    (await send(PASSKEYS_PATH, { accessToken, remove: 'x' })).status,
  ];
  assert.deepEqual(await removePasskey(), [200, 200]);
  t.mock.method(registry.authority.store.mirror, 'handleWatchEvent', () => undefined);

  const record = await readAsOldRegistry(store, 'alice');
  const invitation = { purpose: 'reset', hash: '0'.repeat(64), expiresAtMs: Date.now() + 60_000 };
  await changeRecords(store, { [userKey('alice')]: { ...record, invitation } });
  assert.deepEqual(await removePasskey(), [403, 403]);
  await changeRecords(store, { [userKey('alice')]: record });
  for (const disabled of [true, false]) {
    await putUser('alice', { disabled });
    assert.deepEqual(await removePasskey(), [401, 401]);
  }
});

async function openBench(t) {
  const bench = await openUserBench(t, await embedded(t));
  await bench.setPolicy(`rules:
  - { name: web, allow: [everyone], sites: [berlin], nodes: [web], logins: [deploy, root] }
  - { name: ops, allow: [alice], sites: [berlin], nodes: [web], logins: [ops], requestable: { approvers: [bob], maxDuration: 1h } }
  - { name: git, allow: [everyone], sites: [berlin], nodes: ['web:2222'], logins: [git] }
  - { name: vault, allow: [everyone], sites: [berlin], nodes: [vault], mfa: 5m }`);
  for (const user of ['alice', 'bob']) await bench.putUser(user);
  const [alice, bob] = [await bench.logIn('alice'), await bench.logIn('bob')];
  const delegate = (login, target: string, fields = {}, privileges: string[] = []) =>
    bench.callAs(login, UserService.createDelegation, {
      name: 'script',
      durationMs: 3_600_000n,
      scope: [{ target, privileges, databases: [] }],
      request: createCsr(generatePrivateKey()).request,
      ...fields,
    });
  const sign = (path: string, text: string) =>
    signRequest(path, { cert: alice.certificate, key: alice.key.reveal() }, text);
  return { ...bench, alice, bob, delegate, sign };
}

test('the SSH methods and their adapters grant the same accounts, and deny the same requests', async (t) => {
  const { callAs, send, sign, alice } = await openBench(t);
  const target = 'web.berlin:22';
  const post = (path: string, text: string) => send(path, sign(path, text));
  const { logins, authorities, portAuthorities } = await callAs(alice, UserService.getSshAccess, { target });
  assert.deepEqual(logins, ['deploy', 'root']);
  const targets = [target, 'db.berlin:22'];
  assert.deepEqual((await post('/v1/ssh/logins', JSON.stringify({ targets }))).logins, ['deploy', '']);

  const adapted = await post('/v1/ssh', target);
  assert.partialDeepStrictEqual(adapted, { logins, authorities, portAuthorities });
  const issued = await callAs(alice, UserService.createSshCertificate, { target });
  assert.deepEqual(issued.logins, logins);
  for (const { certificate } of [adapted, issued])
    assert.equal(verifySshCertificate(certificate, authorities.join('\n'), Date.now())?.user, 'alice');

  const denial = 'the policy does not allow the login name dba';
  assert.partialDeepStrictEqual(await post('/v1/ssh', `dba@${target}`), { status: 200, certificate: '', denial });
  await assert.rejects(callAs(alice, UserService.createSshCertificate, { target, login: 'dba' }), new RegExp(denial));
  await assert.rejects(
    callAs(alice, UserService.createSshCertificate, { target, login: 'ops' }),
    /request access under the rule ops/,
  );
  await assert.rejects(callAs(alice, UserService.createSshCertificate, { target: 'web.berlin' }), /port/);
  const login = 'x'.repeat(257);
  await assert.rejects(callAs(alice, UserService.createSshCertificate, { target, login }), /check login/);
});

test("an account that is granted on one of a node's SSH servers gets a certificate from that port's CA", async (t) => {
  const { callAs, alice } = await openBench(t);
  const request = { target: 'web.berlin:2222' };
  const { portAuthorities } = await callAs(alice, UserService.getSshAccess, request);
  const { portCertificate } = await callAs(alice, UserService.createSshCertificate, request);
  assert.equal(verifySshCertificate(portCertificate, portAuthorities.join('\n'), Date.now())?.user, 'alice');
});

test("the methods and their adapter manage the same delegated logins, and only the caller's", async (t) => {
  const { callAs, send, sign, delegate, alice, bob } = await openBench(t);
  await assert.rejects(delegate(alice, 'web.berlin', { durationMs: 0n }), /check durationMs/);
  await assert.rejects(delegate(alice, 'web.berlin', {}, ['dba']), /no rule lets you delegate dba/);
  const { delegation } = await delegate(alice, 'web.berlin', {}, ['deploy']);
  assert.deepEqual(
    delegation.targets.map(({ target, privileges }) => [target, privileges]),
    [['web.berlin:22', ['deploy']]],
  );
  assert.deepEqual((await callAs(bob, UserService.listOwnDelegations)).delegations, []);
  assert.equal((await callAs(bob, UserService.revokeOwnDelegation, delegation)).revoked, false);

  const revoke = (await delegate(alice, 'web.berlin')).delegation.id;
  const { delegations } = await send(DELEGATIONS_PATH, sign(DELEGATIONS_PATH, JSON.stringify({ revoke })));
  assert.deepEqual(
    delegations.map(({ id }) => id),
    [delegation.id],
  );
  assert.deepEqual((await callAs(alice, UserService.listOwnDelegations)).delegations, [delegation]);
  assert.equal((await callAs(alice, UserService.revokeOwnDelegation, delegation)).revoked, true);
  assert.deepEqual((await callAs(alice, UserService.listOwnDelegations)).delegations, []);
});

test('only the login that presented a second factor can delegate it, or change factors', async (t) => {
  const { callAs, send, sign, logIn, delegate, alice } = await openBench(t);
  const other = await logIn('alice');
  const { ticket, uri } = await callAs(alice, UserService.addTotp, alice);
  const code = new TOTP({ secret: new URL(uri).searchParams.get('secret') }).generate();
  const { certificate, signature } = sign(MFA_PATH, ticket);
  const { mfaProof } = await send(MFA_PATH, { ticket, code, device: { certificate, signature } });

  await assert.rejects(delegate(alice, 'vault.berlin'), /second factor.*mfa verify; then send .* as mfaProof$/);
  await assert.rejects(delegate(other, 'vault.berlin', { mfaProof }), /second factor/);
  const { mfaUntilMs, delegation } = await delegate(alice, 'vault.berlin', { mfaProof });
  assert.ok(mfaUntilMs < delegation.expiresAtMs);

  const { addTotp, removeTotp, removePasskey, renewRecoveryCodes } = UserService;
  for (const method of [addTotp, removeTotp, removePasskey, renewRecoveryCodes])
    await assert.rejects(callAs(other, method, { ...other, currentPassword: PASSWORD }), /second factor required/);
  await assert.rejects(callAs(alice, removeTotp), /accessToken is missing/);
  assert.equal((await callAs(alice, renewRecoveryCodes, alice)).recoveryCodes.length, 10);
  assert.partialDeepStrictEqual((await callAs(alice, UserService.getAccount)).account, {
    hasTotp: true,
    recoveryCodesLeft: 10,
  });
  assert.equal((await callAs(alice, removeTotp, alice)).account.hasTotp, false);
});

test('a login that a root proxy made cannot approve a passkey', async (t) => {
  const { registry, call, callAs, enrol, bob } = await openBench(t);
  const { token } = await call(
    AdminService.addToken,
    admin.AddTokenRequest.fromPartial({ role: admin.Role.ROLE_PROXY }),
  );
  const joined = await enrol('/v1/join', { secret: secretOf(token), role: 'proxy', name: 'p1' });
  const [wire, key] = [new RegistryWire(t, registry), generatePrivateKey()];
  const proxy = wire.channel({ ca: joined.trust, cert: joined.certificate, key: joined.key.reveal() }, 'direct');
  const { body } = await wire.forward(proxy, LOGIN_PATH, {
    user: 'alice',
    password: PASSWORD,
    request: createCsr(key).request,
  });
  await assert.rejects(callAs({ ...body, key }, UserService.approvePasskey), /only a new command line login/);
  await assert.rejects(callAs(bob, UserService.approvePasskey), /no pending passkey/);
});
