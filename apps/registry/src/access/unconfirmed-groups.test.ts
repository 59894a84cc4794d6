import assert from 'node:assert/strict';
import { generateKeyPairSync, sign } from 'node:crypto';
import { test } from 'node:test';
import type { TestContext } from 'node:test';
import { GrpcChannel } from '@xylem/grpc';
import { memoryTlsSource, sshString, userKey } from '@xylem/trust/pki';
import { AdminService } from '@xylem/wire/admin';
import { RegistryService } from '@xylem/wire/registry';
import { DOMAIN } from '../testing/enrolment.ts';
import { changeRecords, eventually, openUserBench, readAsFormat2 } from '../testing/user-bench.ts';
import { embedded } from '../testing/world.ts';

/** Starts a registry with the user alice, who has a password and can be given the result of a single sign-on. */
async function openBench(t: TestContext, policy: string) {
  const store = await embedded(t);
  const bench = await openUserBench(t, store);
  assert.deepEqual((await bench.setPolicy(policy)).problems, []);
  await bench.putUser('alice');
  const check = (node: string) =>
    bench.call(AdminService.checkPolicy, { user: 'alice', leaf: 'berlin', node, port: 22, groups: [] });
  const signOn = async (groups: string[], untilMs: number, fields: object = { complete: true }): Promise<void> => {
    const external = { issuer: 'https://id.example', subject: 'a', groups, untilMs, ...fields };
    await changeRecords(store, { [userKey('alice')]: { ...(await readAsFormat2(store, 'alice')), external } });
  };
  return { ...bench, check, signOn };
}

test('A107: requireMfa for a single sign-on group still covers an SSH key and a password after the sign-on lapses', async (t) => {
  const { registry, putUser, signOn, logIn, findUser } = await openBench(t, "requireMfa: [group:ops, 'group:Ops=1']");
  const { publicKey, privateKey } = generateKeyPairSync('ed25519');
  const raw = publicKey.export({ type: 'spki', format: 'der' }).subarray(-32);
  const key = Buffer.concat([sshString('ssh-ed25519'), sshString(raw)]);
  await putUser('alice', { sshKeys: { lines: [`ssh-ed25519 ${key.toString('base64')}`] } });
  const issued = await registry.authority.keyring.issuer.issue({ kind: 'proxy', proxy: 'p1' }, 3_600_000);
  const tls = memoryTlsSource({ ...issued, key: issued.key.reveal() });
  const proxy = new GrpcChannel({ address: `127.0.0.1:${registry.port}`, tls, serverName: `registry.${DOMAIN}` });
  t.after(() => proxy.close());
  const proof = { key, signed: key, signature: sign(null, key, privateKey), address: '127.0.0.1' };
  const logInBySsh = () => proxy.unary(RegistryService.logInBySsh, proof, 20_000);

  await signOn(['web'], 1);
  await eventually(async () => (await logInBySsh()).accessToken !== '');
  // The second sign-on was recorded by a format 2 registry, which omits a group such as Ops=1.
  for (const lapse of [() => signOn(['ops'], 1), () => signOn([], 1, {})]) {
    await lapse();
    await assert.rejects(logInBySsh(), /a second factor is required/);
    assert.equal((await logIn('alice')).code, 'mfa-required');
    assert.equal((await findUser('alice'))?.details?.isMfaRequired, true);
  }
});
