import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { readFileSync, readdirSync } from 'node:fs';
import { join } from 'node:path';
import { describe, it } from 'node:test';
import type { TestContext } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import { GrpcChannel } from '@xylem/grpc';
import { readSnapshot } from '@xylem/store';
import { createCsr, fileTlsSource, generatePrivateKey } from '@xylem/pki';
import { ACCOUNT_PATH, INVITATION_PATH, LOGIN_PATH } from '@xylem/api';
import { eventually } from '@xylem/testkit/eventually';
import { AdminService, admin } from '@xylem/wire/admin';
import { post, sendRaw } from '../../testing/raw-enrolment.ts';
import { createTempDir, embedded, startRegistryWithCa } from '../../testing/world.ts';

const PASSWORD = 'correct horse';
const POLICY = `admins: [group:ops]
rules:
  - { name: team, allow: [group:team], leaves: ['*'], nodes: [web] }
  - { name: audit, allow: [group:team], leaves: ['*'], nodes: [db], logins: [readonly] }
`;

async function openBench(t: TestContext) {
  const dataDir = await createTempDir(t);
  const store = await embedded(t);
  const registry = await startRegistryWithCa(t, 'r1', store, { dataDir }, { passwordCost: { N: 1_024, r: 8, p: 1 } });
  const [ca, cert, key] = ['ca', 'cert', 'key'].map((name) => join(dataDir, 'admin', `${name}.pem`)) as [
    string,
    string,
    string,
  ];
  const tls = fileTlsSource({ ca, cert, key });
  const channel = new GrpcChannel({
    address: `127.0.0.1:${registry.port}`,
    tls,
    serverName: 'registry.xylem.internal',
  });
  t.after(() => {
    channel.close();
    tls.close();
  });
  await channel.unary(AdminService.setPolicy, { yaml: POLICY, expectedVersion: 0n, checkOnly: false }, 20_000);
  const send = async (path: string, body: object, from = '127.0.0.1') => {
    const response = await sendRaw(registry, post(path, JSON.stringify(body)), { from });
    return { status: response.status, ...JSON.parse(response.body) };
  };
  const tokenOf = (link: admin.InvitationLink | undefined): string => link?.path.replace('/invite#', '') ?? '';
  const invite = async (request: Partial<admin.InviteUserRequest> = {}): Promise<string> => {
    const wanted = { name: 'carol', groups: ['team'], logins: [], ttlSeconds: 0, ...request };
    return tokenOf((await channel.unary(AdminService.inviteUser, wanted, 20_000)).link);
  };
  const logIn = (password: string) =>
    send(LOGIN_PATH, { user: 'carol', password, request: createCsr(generatePrivateKey()).request });
  return {
    store,
    channel,
    send,
    invite,
    logIn,
    reset: async () =>
      tokenOf((await channel.unary(AdminService.resetUser, { name: 'carol', ttlSeconds: 0 }, 20_000)).link),
    put: (request: Partial<admin.PutUserRequest>) =>
      channel.unary(
        AdminService.putUser,
        {
          name: 'carol',
          groups: [],
          password: '',
          disabled: false,
          replace: true,
          keepGroups: request.groups === undefined,
          ...request,
        },
        20_000,
      ),
    user: async () =>
      (await channel.unary(AdminService.listUsers, { name: 'carol', pageSize: 0, pageToken: '' }, 20_000)).users[0],
    /** Creates carol through an invitation, and returns a function that sends account requests with her login. */
    async onboard() {
      await send(INVITATION_PATH, { token: await invite(), password: PASSWORD });
      const { accessToken } = await logIn(PASSWORD);
      return (body: object = {}) => send(ACCOUNT_PATH, { accessToken, ...body });
    },
  };
}

async function newSshKey(t: TestContext): Promise<{ key: string; fingerprint: string }> {
  const directory = await createTempDir(t);
  const file = join(directory, `key${readdirSync(directory).length}`);
  execFileSync('ssh-keygen', ['-q', '-t', 'ed25519', '-N', '', '-C', 'laptop', '-f', file]);
  const [, fingerprint = ''] = execFileSync('ssh-keygen', ['-lf', file], { encoding: 'utf8' }).split(' ');
  return { key: readFileSync(`${file}.pub`, 'utf8').trim(), fingerprint };
}

describe('an invitation', () => {
  it('is stored as a hash, survives being opened or a weak password, and works once', async (t) => {
    const bench = await openBench(t);
    const token = await bench.invite();
    const stored = (await readSnapshot(bench.store)).records.map(({ value }) => value).join();
    assert.ok(stored.includes('"invitation"') && !stored.includes(token.split('.')[1] ?? ''));
    assert.equal((await bench.logIn('!')).status, 401);
    assert.equal((await bench.send(INVITATION_PATH, { token })).user, 'carol');
    assert.match((await bench.send(INVITATION_PATH, { token, password: 'short' })).error, /at least 8/);
    assert.equal((await bench.send(INVITATION_PATH, { token, password: PASSWORD })).status, 200);
    assert.match((await bench.send(INVITATION_PATH, { token, password: 'another one' })).error, /already been used/);
    assert.equal((await bench.user())?.details?.lastLoginMs, 0n);
    assert.equal((await bench.logIn(PASSWORD)).status, 200);
    await eventually(async () => Number((await bench.user())?.details?.lastLoginMs) > Date.now() - 60_000);
    await assert.rejects(bench.invite(), /already exists.*xylem users reset carol/);
  });

  it('has exactly one winner when requests race', async (t) => {
    const bench = await openBench(t);
    const token = await bench.invite();
    const passwords = ['first password', 'second password', 'third password', 'fourth password'];
    const answers = await Promise.all(passwords.map((password) => bench.send(INVITATION_PATH, { token, password })));
    assert.deepEqual(
      answers.map(({ status }) => status).toSorted((a, b) => a - b),
      [200, 403, 403, 403],
    );
    for (const [index, password] of passwords.entries())
      assert.equal((await bench.logIn(password)).status, answers[index].status === 200 ? 200 : 401);
  });

  it('stops working when it expires, is replaced, or its user is disabled', async (t) => {
    const bench = await openBench(t);
    const redeem = (token: string) => bench.send(INVITATION_PATH, { token, password: PASSWORD });
    const expiring = await bench.invite({ ttlSeconds: 1, logins: ['deploy'] });
    await sleep(1_050);
    assert.equal((await redeem(expiring)).error, 'this link has expired');
    assert.match((await bench.user())?.details?.warnings.join() ?? '', /no way to sign in \(the link has expired\)/);
    const [replaced, current] = [await bench.invite(), await bench.invite()];
    assert.deepEqual((await bench.user())?.details?.logins, ['deploy']);
    assert.equal((await redeem(replaced)).status, 403);
    await bench.put({ disabled: true });
    await bench.put({ disabled: false });
    assert.equal((await redeem(current)).status, 403);
    await assert.rejects(bench.invite({ name: 'dave', ttlSeconds: 31 * 86_400 }), /at most 30 days/);
  });

  it('A110: stops working when its user is revoked, and so does a reset link', async (t) => {
    const bench = await openBench(t);
    for (const createLink of [bench.invite, bench.reset]) {
      const token = await createLink();
      await bench.channel.unary(AdminService.revoke, { identity: 'user/carol', reason: 'link leaked' }, 20_000);
      assert.equal((await bench.send(INVITATION_PATH, { token, password: PASSWORD })).status, 403);
    }
    assert.equal((await bench.send(INVITATION_PATH, { token: await bench.reset(), password: PASSWORD })).status, 200);
  });

  it('limits guessing per network and does not reveal which users exist', async (t) => {
    const bench = await openBench(t);
    const token = await bench.invite();
    const guess = (name: string) =>
      bench.send(INVITATION_PATH, { token: `${Buffer.from(name).toString('base64url')}.guess` }, '127.0.0.2');
    assert.deepEqual(await guess('carol'), await guess('nobody'));
    let guesses = 2;
    while ((await guess('carol')).status === 403) assert.ok((guesses += 1) < 120);
    assert.equal((await bench.send(INVITATION_PATH, { token, password: PASSWORD })).status, 200);
  });
});

describe('the account API', () => {
  it('ends old logins and removes every credential on a reset', async (t) => {
    const bench = await openBench(t);
    const account = await bench.onboard();
    await account({ change: { action: 'add-ssh-key', key: (await newSshKey(t)).key } });
    const token = await bench.reset();
    assert.notEqual((await account({ change: { action: 'set-password', password: 'the intruder' } })).status, 200);
    await eventually(async () => (await account()).code === 'revoked');
    assert.equal((await bench.logIn(PASSWORD)).status, 401);
    assert.deepEqual((await bench.user())?.sshKeys, []);
    assert.equal((await bench.send(INVITATION_PATH, { token, password: 'a new password' })).purpose, 'reset');
    assert.equal((await bench.logIn('a new password')).status, 200);
    assert.equal((await account()).code, 'revoked');
  });

  it('counts the SSH accounts that it does not list', async (t) => {
    const bench = await openBench(t);
    const account = await bench.onboard();
    const rules = Array.from(
      { length: 101 },
      (_, n) => `  - { name: r${n}, allow: [carol], leaves: ['*'], nodes: [db], logins: [u${n}] }\n`,
    );
    const request = { yaml: POLICY + rules.join(''), expectedVersion: 1n, checkOnly: false };
    await bench.channel.unary(AdminService.setPolicy, request, 20_000);
    const { sshAccounts, moreSshAccounts } = await account();
    assert.deepEqual([sshAccounts.length, moreSshAccounts], [100, 3]);
  });

  it('replaces a password only for the current one, and ends old logins', async (t) => {
    const bench = await openBench(t);
    const account = await bench.onboard();
    assert.deepEqual((await account()).sshAccounts.toSorted(), ['carol', 'readonly']);
    const change = { action: 'set-password', password: 'a new password' };
    assert.equal((await account({ change })).code, 'password-required');
    assert.equal((await account({ change, currentPassword: 'a guess' })).code, 'wrong-password');
    assert.equal((await account({ change, currentPassword: PASSWORD })).status, 200);
    await eventually(async () => (await account()).code === 'revoked');
    assert.equal((await bench.logIn('a new password')).status, 200);
  });

  it('limits guesses of the current password', async (t) => {
    const account = await (await openBench(t)).onboard();
    const guess = () => account({ change: { action: 'remove-passkey', id: 'x' }, currentPassword: 'a guess' });
    let guesses = 0;
    while ((await guess()).code === 'wrong-password') assert.ok((guesses += 1) < 40);
    assert.ok(guesses >= 20);
  });

  it('asks for the password once the login is no longer recent', async (t) => {
    const account = await (await openBench(t)).onboard();
    const { key, fingerprint } = await newSshKey(t);
    const now = Date.now;
    t.mock.method(Date, 'now', () => now() + 16 * 60_000);
    const change = { action: 'add-ssh-key', key };
    assert.equal((await account({ change })).code, 'password-required');
    const { sshKeys } = await account({ change, currentPassword: PASSWORD });
    assert.deepEqual(sshKeys, [{ fingerprint, type: 'ssh-ed25519', comment: 'laptop' }]);
  });

  it("removes self-added SSH keys when an administrator sets the password, and protects others' keys", async (t) => {
    const bench = await openBench(t);
    const account = await bench.onboard();
    const [assigned, own, foreign] = [await newSshKey(t), await newSshKey(t), await newSshKey(t)];
    await bench.put({ sshKeys: { lines: [assigned.key] } });
    await bench.put({ name: 'dave', sshKeys: { lines: [foreign.key] } });
    const add = (key: string) => account({ change: { action: 'add-ssh-key', key } });
    assert.equal((await add(foreign.key)).error, 'this SSH key already belongs to another user');
    assert.equal((await add('not a key')).status, 400);
    assert.equal((await add(own.key)).sshKeys.length, 2);
    await bench.put({ password: 'from the administrator' });
    assert.deepEqual((await bench.user())?.sshKeys, [assigned.key]);
  });
});

describe('administration of users', () => {
  it("applies a user's logins only where a rule grants {user}", async (t) => {
    const bench = await openBench(t);
    await bench.invite({ logins: ['deploy', 'app'] });
    const loginsAt = async (node: string) =>
      (
        await bench.channel.unary(
          AdminService.checkPolicy,
          { user: 'carol', leaf: 'berlin', node, port: 22, groups: [] },
          20_000,
        )
      ).logins;
    await eventually(async () => (await loginsAt('web')).length > 0);
    assert.deepEqual(await loginsAt('web'), ['deploy', 'app', 'carol']);
    assert.deepEqual(await loginsAt('db'), ['readonly']);
    assert.deepEqual(await loginsAt('vault'), []);
    assert.deepEqual((await bench.put({ groups: ['team', 'ops'] })).logins?.names, ['deploy', 'app']);
    await assert.rejects(bench.put({ logins: { names: ['-oProxyCommand=x'] } }), /invalid login name/);
  });

  it('applies concurrent edits of one user, and nothing of an edit that fails', async (t) => {
    const bench = await openBench(t);
    const account = await bench.onboard();
    const edit = (change: Partial<admin.UpdateUserRequest>) =>
      bench.channel.unary(
        AdminService.updateUser,
        admin.UpdateUserRequest.fromPartial({ name: 'carol', ...change }),
        20_000,
      );
    const [first, second] = [await newSshKey(t), await newSshKey(t)];
    await Promise.all([
      edit({ addGroups: ['a'], addSshKeys: [first.key] }),
      edit({ addGroups: ['b'], addSshKeys: [second.key] }),
      edit({ addLogins: ['deploy', 'app'], removeGroups: ['team'] }),
    ]);
    await assert.rejects(edit({ addGroups: ['c'], removeLogins: ['root'] }), /carol has no SSH login "root"/);
    await assert.rejects(edit({ addGroups: ['a'], removeGroups: ['a'] }), /cannot both add and remove group "a"/);
    await assert.rejects(edit({ addLogins: ['-oProxyCommand=x'] }), /invalid login name/);
    await assert.rejects(edit({ name: 'dave', addGroups: ['a'] }), /user dave not found/);
    const { groups, logins, sshKeys } = await account();
    assert.deepEqual([groups, logins, sshKeys.length], [['a', 'b'], ['deploy', 'app'], 2]);
    assert.deepEqual((await edit({ removeSshKeys: [first.fingerprint] })).user?.sshKeys, [second.key]);
    assert.deepEqual((await edit({ removeSshKeys: [second.key] })).user?.sshKeys, []);
    await eventually(async () => (await account()).code === 'revoked');
  });

  it('warns about unused groups, missing credentials and the last administrator', async (t) => {
    const bench = await openBench(t);
    const { warnings } = await bench.put({ groups: ['Team', 'ops'] });
    assert.match(
      warnings.join('\n'),
      /^no policy rule names group Team.*did you mean team\?\ncarol has no way to sign in/,
    );
    const check = async (deactivate: boolean, groups: string[] = []) =>
      (
        await bench.channel.unary(AdminService.checkUserChange, { name: 'carol', deactivate, groups }, 20_000)
      ).warnings.join();
    assert.match(await check(true), /carol is the last administrator/);
    assert.match(await check(false, ['team']), /carol is the last administrator/);
    assert.equal(await check(false, ['ops']), '');
    await bench.put({ name: 'dave', groups: ['ops'], password: PASSWORD });
    assert.equal(await check(true), '');
    await bench.channel.unary(AdminService.removeUser, { name: 'carol' }, 20_000);
    assert.equal(await check(true), '');
  });
});
