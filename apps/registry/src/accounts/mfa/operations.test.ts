import assert from 'node:assert/strict';
import { join } from 'node:path';
import { describe, it } from 'node:test';
import type { TestContext } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import { GrpcChannel } from '@xylem/grpc';
import { readSnapshot } from '@xylem/store';
import { createCsr, fileTlsSource, generatePrivateKey } from '@xylem/pki';
import { ACCOUNT_PATH, LOGIN_PATH, MFA_PATH } from '@xylem/api';
import { AdminService } from '@xylem/wire/admin';
import { TOTP } from 'otpauth';
import { post, sendRaw } from '../../testing/raw-enrolment.ts';
import { createTempDir, embedded, startRegistryWithCa } from '../../testing/world.ts';

const PASSWORD = 'correct horse';
const FAST = { passwordCost: { N: 1_024, r: 8, p: 1 } };
const readErrorCode = (secret: string, steps = 0): string =>
  new TOTP({ secret }).generate({ timestamp: Date.now() + steps * 30_000 });

/** Starts two registries on one store. carol must present a factor, and enrols an app at her first login. */
async function openBench(t: TestContext) {
  const [dataDir, store] = [await createTempDir(t), await embedded(t)];
  const first = await startRegistryWithCa(t, 'r1', store, { dataDir }, FAST);
  const registries = [first, await startRegistryWithCa(t, 'r2', store, {}, FAST)];
  const pem = (name: string): string => join(dataDir, 'admin', `${name}.pem`);
  const tls = fileTlsSource({ ca: pem('ca'), cert: pem('cert'), key: pem('key') });
  const channel = new GrpcChannel({ address: `127.0.0.1:${first.port}`, tls, serverName: 'registry.xylem.internal' });
  t.after(() => {
    channel.close();
    tls.close();
  });
  const setPolicy = (yaml: string, expectedVersion: bigint) =>
    channel.unary(AdminService.setPolicy, { yaml, expectedVersion, checkOnly: false }, 20_000);
  const user = { name: 'carol', groups: [], password: PASSWORD, disabled: false, replace: true, keepGroups: false };
  const putUser = () => channel.unary(AdminService.putUser, user, 20_000);
  await setPolicy('requireMfa: [carol]', 0n);
  await putUser();
  const send = async (path: string, body: object, at = 0) => {
    const response = await sendRaw(registries[at] ?? first, post(path, JSON.stringify(body)));
    return { status: response.status, ...JSON.parse(response.body) };
  };
  const start = (password = PASSWORD) =>
    send(LOGIN_PATH, { user: 'carol', password, request: createCsr(generatePrivateKey()).request });
  const logIn = async (code: string, at = 0) => send(MFA_PATH, { ticket: (await start()).mfa.ticket, code }, at);
  const challenged = await start();
  assert.deepEqual([challenged.status, challenged.code, challenged.accessToken], [401, 'mfa-required', undefined]);
  const { ticket, enrolment } = challenged.mfa;
  assert.equal((await send(MFA_PATH, { ticket, code: 'abc' })).code, 'mfa-refused');
  const firstCode = readErrorCode(enrolment.secret);
  const { accessToken, recoveryCodes } = await send(MFA_PATH, { ticket, code: firstCode });
  assert.equal(recoveryCodes.length, 10);
  const stored = async (): Promise<string> => (await readSnapshot(store)).records.map(({ value }) => value).join();
  return {
    channel,
    send,
    start,
    logIn,
    setPolicy,
    putUser,
    stored,
    secret: enrolment.secret,
    firstCode,
    ticket,
    accessToken,
    recoveryCodes,
  };
}

describe('a second factor', () => {
  it('is accepted once, even if two registries receive it at the same time', async (t) => {
    const { send, start, logIn, secret, firstCode, ticket, recoveryCodes, stored } = await openBench(t);
    assert.match((await logIn(firstCode, 1)).error, /already been used/);
    assert.equal((await send(MFA_PATH, { ticket, code: recoveryCodes[0] })).code, 'mfa-expired');
    for (const code of [readErrorCode(secret, 1).replace(/^.../, '$& '), recoveryCodes[0].toUpperCase()]) {
      const tickets = [(await start()).mfa.ticket, (await start()).mfa.ticket];
      const answers = await Promise.all(tickets.map((each, at) => send(MFA_PATH, { ticket: each, code }, at)));
      assert.deepEqual(
        answers.map(({ status }) => status).sort((a, b) => a - b),
        [200, 403],
      );
    }
    assert.equal((await logIn(recoveryCodes[1])).recoveryCodesLeft, 8);
    assert.ok(!(await stored()).includes(recoveryCodes[2].replaceAll('-', '')));
  });

  it('limits guesses across registries, without letting anyone lock the user out', async (t) => {
    const { send, start, logIn, secret, recoveryCodes, accessToken } = await openBench(t);
    // An unauthenticated client gets no ticket, so its guesses are never counted.
    assert.equal((await start('a guess')).mfa, undefined);
    for (let guess = 0; guess < 8; guess += 1)
      assert.equal((await send(MFA_PATH, { ticket: 'made-up', code: '000000' })).code, 'mfa-expired');
    const guessOften = async (code: string): Promise<number[]> => {
      const [{ ticket }, statuses] = [(await start()).mfa, [] as number[]];
      for (let guess = 0; guess < 6; guess += 1)
        statuses.push((await send(MFA_PATH, { ticket, code }, guess % 2)).status);
      return statuses;
    };
    assert.deepEqual(await guessOften(readErrorCode(secret, 9)), [403, 403, 403, 403, 403, 429]);
    assert.equal((await logIn(readErrorCode(secret, 1))).status, 429);
    // Wrong guesses by someone who knows the password must not block recovery codes or the user's existing logins.
    assert.equal((await logIn(recoveryCodes[0])).status, 200);
    assert.deepEqual(await guessOften('aaaa-aaaa-aaaa-aaaa'), [403, 403, 403, 403, 403, 429]);
    const { ticket } = await send(MFA_PATH, { accessToken });
    assert.equal((await send(MFA_PATH, { ticket, code: readErrorCode(secret, 1) })).status, 200);
  });

  it('protects the password without a policy, and a challenge does not outlive the password', async (t) => {
    const { send, start, setPolicy, putUser, recoveryCodes } = await openBench(t);
    await setPolicy('rules: []', 1n);
    const { ticket } = (await start()).mfa;
    await sleep(5);
    await putUser();
    assert.equal((await send(MFA_PATH, { ticket, code: recoveryCodes[0] })).code, 'mfa-expired');
    assert.equal((await start()).code, 'mfa-required');
  });

  it('can be changed only by a login that has recently presented one', async (t) => {
    const { send, logIn, accessToken, recoveryCodes } = await openBench(t);
    const change = (action: string) =>
      send(ACCOUNT_PATH, { accessToken, currentPassword: PASSWORD, change: { action } });
    const renewed = (await change('new-recovery-codes')).recoveryCodes;
    assert.equal((await logIn(recoveryCodes[0])).status, 403);
    const now = Date.now;
    t.mock.method(Date, 'now', () => now() + 16 * 60_000);
    for (const action of ['add-totp', 'remove-totp', 'new-recovery-codes'])
      assert.equal((await change(action)).code, 'mfa-stale');
    await send(MFA_PATH, { ticket: (await send(MFA_PATH, { accessToken })).ticket, code: renewed[0] });
    assert.deepEqual((await change('remove-totp')).mfa, { totpAddedAtMs: 0, recoveryCodesLeft: 0, isRequired: true });
    assert.equal((await send(MFA_PATH, { accessToken })).code, 'mfa-missing', 'an old session cannot enrol by itself');
  });

  it('is removed by an administrator, after which the user enrols again', async (t) => {
    const { channel, start } = await openBench(t);
    await channel.unary(AdminService.resetUserMfa, { name: 'carol' }, 20_000);
    assert.match((await start()).mfa.enrolment.uri, /^otpauth:\/\/totp\/carol\?/);
    await assert.rejects(channel.unary(AdminService.resetUserMfa, { name: 'nobody' }, 20_000), /user nobody not found/);
  });
});
