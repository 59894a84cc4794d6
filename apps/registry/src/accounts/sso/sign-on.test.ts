/** What a sign-on proves, and for how long, with default settings. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { status as Status } from '@grpc/grpc-js';
import { ACCOUNT_PATH, LOGIN_PATH, MFA_PATH, PASSKEY_PATH, PUBLISH_PATH } from '@xylem/api';
import { signRequest, userKey } from '@xylem/pki';
import { WAIT_MS } from '@xylem/testkit/deadlines';
import { eventually } from '@xylem/testkit/eventually';
import { AdminService, ScimService, admin } from '@xylem/wire/admin';
import { RegistryService, registry as wire } from '@xylem/wire/registry';
import { sendRaw } from '../../testing/raw-enrolment.ts';
import { readAllRecords } from '../../testing/records.ts';
import { connectScim } from '../../testing/scim-bench.ts';
import { createPasskey, openSignOnBench } from '../../testing/sign-on-bench.ts';

const DAY_MS = 86_400_000;
const EVERYONE = "{ name: all, allow: [everyone], sites: ['*'], nodes: ['*'], publish: [20000] }";

const daysAgo = (days: number): object => ({ confirmedAtMs: Math.round(Date.now() - days * DAY_MS) });

test('a user who drops the scope groups escapes no restriction of a group, and gains nothing from one', async (t) => {
  const { signOn, replacePolicy, check, findUser, provider, claims } = await openSignOnBench(t, ['contractors']);
  const rules = `
rules:
  - { name: all, allow: [everyone], sites: ['*'], nodes: [web, db, logs, vault, bank] }
  - { name: tools, allow: [group:contractors], sites: ['*'], nodes: [tools] }
  - { name: no-db, deny: [group:contractors], sites: ['*'], nodes: [db] }
  - { name: watched, record: [group:interns], sites: ['*'], nodes: [logs] }
  - { name: sealed, seal: [group:interns], sites: ['*'], nodes: [vault] }
  - { name: careful, allow: [group:interns], sites: ['*'], nodes: [bank], mfa: 10m }`;
  await replacePolicy(rules);
  // As RFC 6749 allows, the provider does not repeat the scopes that it has granted.
  provider.intercept = ({ url }, response) => {
    const end = response.end.bind(response);
    if (url === '/token') response.end = (body) => end(String(body).replace('"scope"', '"other"'));
    return false;
  };
  const dropScope = (parameters: URLSearchParams): void => parameters.set('scope', 'openid profile');
  const describe = async (): Promise<string> => {
    const answers = await Promise.all(
      ['web', 'tools', 'db', 'logs', 'vault', 'bank'].map((node) => check('dora', node)),
    );
    return answers.map(({ allowed, reason }) => /watched|sealed/.exec(reason)?.[0] ?? allowed).join(' ');
  };
  const unknown = /^true false false watched sealed false$/;

  assert.equal((await signOn('dora', dropScope)).status, 200);
  await eventually(describe, unknown);
  assert.match((await check('dora', 'db')).reason, /no groups claim; sign on again, .* ask to be added to one/);
  await signOn('dora');
  await eventually(describe, /^true true false true true true$/);
  await signOn('dora', dropScope);
  await eventually(describe, unknown);
  await replacePolicy(`requireMfa: [group:interns]${rules}`);
  assert.equal((await signOn('dora', dropScope)).code, 'mfa-required');
  claims['groups'] = [];
  assert.equal((await signOn('dora')).status, 200);
  await eventually(describe, /^true false true true true true$/);
  assert.equal((await findUser('dora'))?.details?.isMfaRequired, false);
});

test('keys, passkeys and publications lapse seven days after the last sign-on, and return with the next', async (t) => {
  const bench = await openSignOnBench(t);
  const { signOn, send, enrol, editUser, proxy, registry } = bench;
  await bench.replacePolicy(`rules: [${EVERYONE}]`);
  const { accessToken, certificate: cert, trust: ca, key } = await signOn('dora');
  const [ssh, passkey] = [bench.createSshKey(), createPasskey('dora')];
  assert.equal(
    (await send(ACCOUNT_PATH, { accessToken, change: { action: 'add-ssh-key', key: ssh.line } })).status,
    200,
  );
  const publication = JSON.stringify({ at: '20000', to: 'web.berlin:80' });
  assert.equal(
    (await send(PUBLISH_PATH, signRequest(PUBLISH_PATH, { ca, cert, key: key.reveal() }, publication))).status,
    200,
  );
  const byPasskey = async () => {
    const ways = await sendRaw(registry, `GET ${LOGIN_PATH} HTTP/1.1\r\nhost: x\r\nconnection: close\r\n\r\n`);
    return enrol(PASSKEY_PATH, { response: passkey.answer(JSON.parse(ways.body).passkey.challenge) });
  };
  const request = wire.GetSessionRequest.fromPartial({ published: '20000', key: Buffer.from('key') });
  const isServed = (): Promise<boolean> =>
    proxy.unary(RegistryService.getSession, request, WAIT_MS).then(Boolean, () => false);
  const isSuspended = async (): Promise<unknown> =>
    (await registry.services.publications.answer('dora', Date.now(), {})).published[0].isSuspended;
  const assertAllWork = async (): Promise<void> => {
    await eventually(async () => (await ssh.logIn()).accessToken !== '' && (await isServed()));
    assert.deepEqual([(await byPasskey()).status, await isSuspended()], [200, undefined]);
  };

  await editUser('dora', { passkeys: [passkey.record] }, daysAgo(6.99));
  await assertAllWork();
  for (const days of [7, 58]) {
    await editUser('dora', {}, daysAgo(days));
    // The gateway shows the text of this status to the SSH client.
    const detail = /your SSH key has lapsed.*; to renew it, use single sign-on at https:\/\/root\.example, or run/;
    await assert.rejects(ssh.logIn(), { code: Status.FAILED_PRECONDITION, detail });
    const { code, error } = await byPasskey();
    assert.match(`${code}: ${error}`, /^sign-on-required: your passkey has lapsed.*; to renew it/);
    await eventually(async () => !(await isServed()));
    assert.equal(await isSuspended(), true);
  }

  await bench.replacePolicy(`requireMfa: [everyone]\nrules: [${EVERYONE}]`);
  const { ticket, enrolment, passkey: prompt } = (await signOn('dora')).mfa;
  assert.equal(enrolment, undefined, 'a lapsed passkey leaves no room for a new factor');
  assert.equal((await send(MFA_PATH, { ticket, passkey: passkey.answer(prompt.challenge) })).status, 200);
  await bench.replacePolicy(`rules: [${EVERYONE}]`);
  await assertAllWork();
});

test('the seven days of a user whom an earlier release recorded count from the upgrade', async (t) => {
  const { signOn, editUser, createSshKey, store } = await openSignOnBench(t);
  const ssh = createSshKey();
  await signOn('dora');
  const upgradedAtMs = Date.now();
  await editUser('dora', { sshKeys: [ssh.line] }, { confirmedAtMs: undefined, untilMs: upgradedAtMs - 58 * DAY_MS });
  await eventually(async () => {
    const { external } = JSON.parse((await readAllRecords(store)).get(userKey('dora')) ?? '');
    return external.confirmedAtMs >= upgradedAtMs;
  });
  await eventually(async () => (await ssh.logIn()).accessToken !== '');
});

test('a key lapses unless SCIM can disable its user, or the user has a password', async (t) => {
  const bench = await openSignOnBench(t);
  const ssh = bench.createSshKey();
  await bench.signOn('dora');
  await bench.editUser('dora', { sshKeys: [ssh.line] }, { ...daysAgo(58), subject: 'id-1' });
  const outcome = (): Promise<string> => ssh.logIn().then(({ accessToken }) => accessToken && 'works', String);
  const scim = await connectScim(t, bench);
  await scim.create('/Users', { userName: 'erin' });
  await eventually(outcome, /has lapsed/);
  const person = await scim.create('/Users', { userName: 'other' });
  for (const [attributes, expected] of [
    [{ userName: 'other', externalId: 'id-1' }, /works/],
    [{ userName: 'other', externalId: 'id-2' }, /has lapsed/],
    [{ userName: 'Dora' }, /works/],
    [{ userName: 'renamed' }, /works/],
  ] as const) {
    assert.equal((await scim.send('PUT', person, attributes)).code, 200);
    await eventually(outcome, expected);
  }
  await bench.call(ScimService.removeScimToken, { name: 'okta' });
  await eventually(outcome, /has lapsed/);
  await bench.putUser('dora');
  await eventually(outcome, /works/);
});

test('a sign-on is recent only if the provider has just asked for a credential', async (t) => {
  const { signOn, replacePolicy, proxy, send, createSshKey } = await openSignOnBench(t);
  await replacePolicy('admins: [dora, erin]');
  const { path: method, requestSerialize } = AdminService.putUser;
  const request = requestSerialize(admin.PutUserRequest.fromPartial({ name: 'accomplice', replace: true }));
  const tryChanges = async ({ accessToken }: { accessToken: string }): Promise<string> => {
    const own = await send(ACCOUNT_PATH, { accessToken, change: { action: 'add-ssh-key', key: createSshKey().line } });
    const other = await proxy
      .unary(RegistryService.administer, { accessToken, method, request }, WAIT_MS)
      .then(() => 'done', String);
    return `${own.code ?? 'done'} ${other}`;
  };
  assert.equal(await tryChanges(await signOn('dora')), 'done done');
  const withoutTime = await signOn('erin', (parameters) => parameters.delete('max_age'));
  assert.match(await tryChanges(withoutTime), /^login-too-old .*Sign in again/);
});
