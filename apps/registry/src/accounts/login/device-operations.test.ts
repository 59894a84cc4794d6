import assert from 'node:assert/strict';
import { readFile } from 'node:fs/promises';
import { join } from 'node:path';
import { it } from 'node:test';
import type { TestContext } from 'node:test';
import { readSnapshot } from '@xylem/store';
import { createCsr, generatePrivateKey } from '@xylem/pki';
import {
  DEVICE_POLL_PATH,
  DEVICE_REVIEW_PATH,
  DEVICE_START_PATH,
  LOGIN_PATH,
  LOGINS_PATH,
  LOGOUT_PATH,
  deviceLoginProof,
  logIn,
} from '@xylem/api';
import { eventually } from '@xylem/testkit/eventually';
import { AdminService } from '@xylem/wire/admin';
import type { RegistrySettings } from '../../config.ts';
import { DOMAIN, adminChannel, getEnrolmentAddresses } from '../../testing/enrolment.ts';
import { post, sendRaw } from '../../testing/raw-enrolment.ts';
import { createTempDir, embedded, startRegistryWithCa } from '../../testing/world.ts';

const PASSWORD = 'correct horse';
const FAST = { passwordCost: { N: 1_024, r: 8, p: 1 } };
const DEVICE = { machine: 'jump-1', account: 'carol', system: 'Linux' };
const newRequest = (): string => createCsr(generatePrivateKey()).request;

/** Starts two registries on one store. The device talks to the first, and the browser to the second. */
async function startRegistries(t: TestContext, settings: Partial<RegistrySettings> = {}) {
  const [dataDir, store] = [await createTempDir(t), await embedded(t)];
  const first = await startRegistryWithCa(t, 'r1', store, { dataDir, root: 'root.example.com:443', ...settings }, FAST);
  const second = await startRegistryWithCa(t, 'r2', store, {}, FAST);
  const channel = adminChannel(t, first, dataDir);
  for (const name of ['carol', 'dave']) {
    const user = { name, groups: [], password: PASSWORD, disabled: false, replace: true, keepGroups: false };
    await channel.unary(AdminService.putUser, user, 20_000);
  }
  const send = async (path: string, body: object, registry = second, from = '127.0.0.1') => {
    const response = await sendRaw(registry, post(path, JSON.stringify(body)), { from });
    return { status: response.status, ...JSON.parse(response.body) };
  };
  const start = (fields = {}) => send(DEVICE_START_PATH, { ...DEVICE, request: newRequest(), ...fields }, first);
  const poll = ({ userCode, deviceCode }: Record<string, string>) =>
    send(DEVICE_POLL_PATH, { userCode, deviceCode }, first);
  const review = (userCode: string, fields = {}, from?: string) =>
    send(DEVICE_REVIEW_PATH, { userCode, ...fields }, second, from);
  const signIn = async (request: string, user = 'carol') => {
    const { certificate, accessToken } = await send(LOGIN_PATH, { user, password: PASSWORD, request });
    return { certificate, accessToken };
  };
  const approve = async (userCode: string, user?: string) =>
    review(userCode, { approve: await signIn((await review(userCode)).request, user) });
  return { first, store, send, start, poll, review, signIn, approve };
}

it('logs a device in through one registry after an approval at another', async (t) => {
  const { first, store, send, approve } = await startRegistries(t);
  const shown = Promise.withResolvers<{ userCode: string; url?: string | undefined }>();
  const directory = join(await createTempDir(t), 'login');
  const pending = logIn({
    directory,
    addresses: getEnrolmentAddresses(first),
    domain: DOMAIN,
    trust: first.authority.keyring.issuer.ca,
    proof: deviceLoginProof({ ...DEVICE, user: undefined, onStarted: shown.resolve }),
  });
  const { userCode, url } = await shown.promise;
  assert.equal(url, 'https://root.example.com:443/device');
  assert.deepEqual(await approve(` ${userCode.toLowerCase().replace('-', ' ')}`), { status: 200, user: 'carol' });
  assert.equal((await pending).user, 'carol');
  const accessToken = (await readFile(join(directory, 'access-token'), 'utf8')).trim();
  const { logins } = await send(LOGINS_PATH, { accessToken });
  assert.deepEqual(
    logins.map(({ client }: { client: string }) => client),
    ['jump-1'],
  );
  assert.ok(!(await readSnapshot(store)).records.some(({ value }) => value.includes(accessToken.slice(0, 40))));
});

it('A68: a guessed, used, denied or expired login code is refused, and guessing is limited', async (t) => {
  const { start, poll, review, approve } = await startRegistries(t);
  const [used, denied, late] = [await start(), await start(), await start({ machine: 'a\u202eb' })];
  assert.equal((await approve(used.userCode)).status, 200);
  assert.equal((await review(used.userCode)).error, 'the code has already been used');
  assert.equal((await review(denied.userCode, { deny: true })).status, 200);
  assert.equal((await poll(denied)).error, 'the login was denied in the web UI');
  // The user code alone collects nothing, and polling does not reveal that it exists.
  assert.deepEqual(await poll({ ...used, deviceCode: 'guess' }), await poll({ userCode: 'BBBB', deviceCode: 'guess' }));
  assert.equal((await poll(used)).identity, 'user/carol');

  const guesses = await Promise.all(Array.from({ length: 14 }, () => review('BBBB-BBBB', {}, '127.0.0.2')));
  assert.equal(guesses.filter(({ error }) => error === 'the code is incorrect').length, 10);
  assert.equal(guesses.filter(({ status }) => status === 429).length, 4);
  assert.match((await review(late.userCode, {}, '127.0.0.2')).error, /too many wrong codes/);
  for (let lookup = 0; lookup < 12; lookup += 1) assert.equal((await review(late.userCode)).machine, 'a\\u{202e}b');

  const laterMs = Date.now() + 11 * 60_000;
  t.mock.method(Date, 'now', () => laterMs);
  assert.equal((await review(late.userCode)).error, 'the code has expired');
  assert.equal((await poll(late)).error, 'the code has expired');
  assert.equal((await poll(used)).error, 'the code has already been used');
});

it('A69: an existing session cannot approve a device, and neither can another user than it asked for', async (t) => {
  const { start, poll, review, signIn, approve } = await startRegistries(t);
  const started = await start({ user: 'carol' });
  const session = await signIn(newRequest());
  const daves = await signIn((await review(started.userCode)).request, 'dave');
  for (const login of [session, { ...session, certificate: '' }, { ...session, certificate: daves.certificate }])
    assert.equal(
      (await review(started.userCode, { approve: login })).error,
      'this sign-in does not match the login code',
    );
  assert.equal((await approve(started.userCode, 'dave')).error, 'the terminal asked to log in as another user');
  assert.deepEqual(await poll(started), { status: 200, isPending: true });
});

it('refuses malformed and oversized requests, and an approval with a revoked sign-in', async (t) => {
  const { send, start, poll, review, signIn } = await startRegistries(t);
  for (const fields of [{ request: 'not a request' }, { machine: 'm'.repeat(257) }, { user: '../carol' }, { admin: 1 }])
    assert.equal((await start(fields)).status, 400);
  assert.equal((await start({ system: 's'.repeat(9_000) })).status, 413);
  for (const code of ['', '../users/carol', '\0']) assert.equal((await review(code)).code, 'code-unknown');
  assert.equal((await review('B'.repeat(65))).status, 400);

  const started = await start();
  const login = await signIn((await review(started.userCode)).request);
  const certificate = '-----BEGIN CERTIFICATE-----\nAAAA\n-----END CERTIFICATE-----\n';
  assert.equal((await review(started.userCode, { approve: { ...login, certificate } })).status, 403);
  assert.equal((await review(started.userCode, { approve: { ...login, accessToken: 'a.b.c' } })).status, 401);
  await send(LOGOUT_PATH, { accessToken: login.accessToken });
  await eventually(async () => (await send(LOGINS_PATH, { accessToken: login.accessToken })).code === 'revoked');
  assert.equal((await review(started.userCode, { approve: login })).code, 'revoked');
  assert.deepEqual(await poll(started), { status: 200, isPending: true });
});

it('refuses device logins if deviceLogin is false', async (t) => {
  const { start } = await startRegistries(t, { deviceLogin: false });
  assert.equal((await start()).code, 'device-login-off');
});
