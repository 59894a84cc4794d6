import assert from 'node:assert/strict';
import { join } from 'node:path';
import { test } from 'node:test';
import type { TestContext } from 'node:test';
import { setTimeout as pause } from 'node:timers/promises';
import { GrpcChannel } from '@xylem/grpc';
import { LOGIN_PATH, renewIdentity } from '@xylem/api';
import { pemToDer, fileTlsSource, generatePrivateKey, createCsr, memoryTlsSource } from '@xylem/pki';
import { WAIT_MS } from '@xylem/testkit/deadlines';
import { eventually } from '@xylem/testkit/eventually';
import { AdminService, admin } from '@xylem/wire/admin';
import { retryWhileBusy } from '../../testing/busy-retry.ts';
import { DOMAIN, getEnrolmentAddresses, enrol, makeToken } from '../../testing/enrolment.ts';
import { ProxyClient } from '../../testing/proxy-client.ts';
import { post, sendRaw } from '../../testing/raw-enrolment.ts';
import { STORES, startRegistryWithCa, createTempDir } from '../../testing/world.ts';
import type { TestRegistry } from '../../testing/world.ts';

const FORWARD = admin.RotationStep.ROTATION_STEP_FORWARD;
const BACK = admin.RotationStep.ROTATION_STEP_BACK;

/** Reloads the administrator's credentials, which the registry replaces in each phase. */
function following(t: TestContext, registry: TestRegistry, dataDir: string): () => GrpcChannel {
  const at = (name: string): string => join(dataDir, 'admin', `${name}.pem`);
  const source = fileTlsSource({ ca: at('ca'), cert: at('cert'), key: at('key') });
  t.after(() => source.close());
  return () => {
    source.reload();
    const address = `127.0.0.1:${registry.port}`;
    const channel = new GrpcChannel({ address, tls: source, serverName: `registry.${DOMAIN}` });
    t.after(() => channel.close());
    return channel;
  };
}

/** Waits until these registries have loaded the phase from the store. */
async function followed(phase: string, ...registries: readonly TestRegistry[]): Promise<void> {
  await eventually(phase, () => registries.every(({ authority }) => authority.keyring.trust.phase === phase));
}

for (const kind of STORES) {
  test(`a rotation completes all phases without any identity losing access, with the ${kind.name}`, async (t) => {
    const dataDir = await createTempDir(t);
    const store = await kind.open(t);
    const registry = await startRegistryWithCa(t, 'r1', store, { dataDir });
    const second = await startRegistryWithCa(t, 'r2', store);
    const channel = following(t, registry, dataDir);
    const agent = await enrol(t, registry, await makeToken(registry));
    const first = agent.stored.material.ca;
    const behind = async (): Promise<readonly string[]> =>
      (await channel().unary(AdminService.getAuthority, {}, WAIT_MS)).behind;
    const step = async (): Promise<string> => {
      const { phase } = await channel().unary(AdminService.rotateAuthority, { step: FORWARD, force: false }, WAIT_MS);
      await followed(phase, registry, second);
      return phase;
    };

    assert.equal(await step(), 'trusted');
    assert.deepEqual(await behind(), ['leaf/berlin/agent/a1']);
    await assert.rejects(
      step(),
      /FAILED_PRECONDITION: 1 identity has not renewed its certificate in this phase of the CA rotation yet: leaf\/berlin\/agent\/a1 \(last seen .*--force/,
    );
    const both = await renewIdentity(agent.directory, getEnrolmentAddresses(second));
    assert.equal(pemToDer(both.material.ca).length, 2);
    assert.equal(await step(), 'signing');
    assert.deepEqual(await behind(), ['leaf/berlin/agent/a1']);
    const moved = await renewIdentity(agent.directory, getEnrolmentAddresses(second));
    assert.notEqual(pemToDer(moved.material.ca)[0]?.toString('hex'), pemToDer(first)[0]?.toString('hex'));
    assert.equal(await step(), 'steady');
    const last = await renewIdentity(agent.directory, getEnrolmentAddresses(registry));
    assert.equal(pemToDer(last.material.ca).length, 1);
    assert.notEqual(last.material.ca, first);
    assert.equal(registry.authority.keyring.trust.roots.length, 1, 'the key of the old root is gone');
    const old = new GrpcChannel({
      address: `127.0.0.1:${registry.port}`,
      tls: memoryTlsSource({ ...agent.stored.material, ca: last.material.ca }),
      serverName: `registry.${DOMAIN}`,
    });
    t.after(() => old.close());
    await assert.rejects(old.unary(AdminService.getAuthority, {}, WAIT_MS), 'a certificate of the old root is refused');
  });
}

test('a rotation can be rolled back from every phase before the last', async (t) => {
  const dataDir = await createTempDir(t);
  const [{ open } = { open: () => Promise.reject(new Error('no store')) }] = STORES;
  const registry = await startRegistryWithCa(t, 'r1', await open(t), { dataDir });
  const channel = following(t, registry, dataDir);
  const agent = await enrol(t, registry, await makeToken(registry));
  const rotate = async (step: admin.RotationStep): Promise<string> => {
    await renewIdentity(agent.directory, getEnrolmentAddresses(registry));
    const { phase } = await channel().unary(AdminService.rotateAuthority, { step, force: false }, WAIT_MS);
    await followed(phase, registry);
    return phase;
  };
  const phases: string[] = [];
  for (const step of [FORWARD, FORWARD, BACK, BACK]) phases.push(await rotate(step));
  assert.deepEqual(phases, ['trusted', 'signing', 'trusted', 'steady']);
  const after = await renewIdentity(agent.directory, getEnrolmentAddresses(registry));
  assert.equal(after.material.ca, agent.stored.material.ca);
  await assert.rejects(rotate(BACK), /INVALID_ARGUMENT: no CA rotation is in progress/);
});

test('a rotation waits until earlier user logins expire, and logging in again does not extend the wait', async (t) => {
  const dataDir = await createTempDir(t);
  const [{ open } = { open: () => Promise.reject(new Error('no store')) }] = STORES;
  const registry = await startRegistryWithCa(t, 'r1', await open(t), { dataDir });
  const channel = following(t, registry, dataDir);
  const rotate = (force: boolean): Promise<admin.RotateAuthorityResponse> =>
    channel().unary(AdminService.rotateAuthority, { step: FORWARD, force }, WAIT_MS);
  const alice = { name: 'alice', groups: [], password: 'correct horse', disabled: false, replace: false };
  await channel().unary(AdminService.putUser, { ...alice, keepGroups: false, sshKeys: undefined }, WAIT_MS);
  const { request } = createCsr(generatePrivateKey());
  const logIn = async (): Promise<number> => {
    const body = JSON.stringify({ user: 'alice', password: alice.password, request });
    return JSON.parse((await retryWhileBusy(() => sendRaw(registry, post(LOGIN_PATH, body)))).body).notAfterMs;
  };
  const endMs = await logIn();
  // A user's logins within the same second share one record, and the last one wins.
  await pause(1_010 - (Date.now() % 1_000));
  assert.equal((await rotate(false)).phase, 'trusted');
  await followed('trusted', registry);
  for (let logins = 0; logins < 3; logins += 1) {
    const { behind, usersUntilMs } = await channel().unary(AdminService.getAuthority, {}, WAIT_MS);
    assert.deepEqual(behind, ['user/alice']);
    assert.ok(Math.abs(Number(usersUntilMs) - endMs - 60_000) < 1_000);
    await assert.rejects(
      rotate(false),
      /FAILED_PRECONDITION: 1 user logged in before this phase of the CA rotation: user\/alice; wait until .*Z, .* or use --force/,
    );
    await logIn();
  }
  const { phase, behind } = await rotate(true);
  assert.deepEqual([phase, behind.includes('user/alice')], ['signing', true]);
});

test('root proxies receive trusted roots and revocations after the welcome, and every change', async (t) => {
  const dataDir = await createTempDir(t);
  const [{ open } = { open: () => Promise.reject(new Error('no store')) }] = STORES;
  const registry = await startRegistryWithCa(t, 'r1', await open(t), { dataDir });
  await registry.ready();
  const channel = following(t, registry, dataDir);
  const token = await makeToken(registry, { role: 'proxy', leaf: '' });
  const { stored } = await enrol(t, registry, token, { role: 'proxy', name: 'p1' });
  const tls = memoryTlsSource(stored.material);
  const proxy = await ProxyClient.open({ port: registry.port, tls, proxy: 'p1', nonce: 'one' });
  t.after(() => proxy.kill());
  const welcome = await proxy.welcome();
  assert.equal(welcome.enrolPort, registry.enrolPort);
  const initial = await proxy.next('security');
  assert.deepEqual([initial.trust, initial.trustGeneration, initial.revocations], [stored.material.ca, 1n, []]);
  await channel().unary(AdminService.revoke, { identity: 'leaf/berlin/agent/a1', reason: 'lost' }, WAIT_MS);
  const revoked = await proxy.next('security', ({ revocations }) => revocations.length > 0);
  assert.equal(revoked.revocations[0]?.identity, 'leaf/berlin/agent/a1');
  assert.ok(revoked.revision > initial.revision);
  await channel().unary(AdminService.rotateAuthority, { step: FORWARD, force: true }, WAIT_MS);
  const changed = await proxy.next('security', ({ trustGeneration }) => trustGeneration === 2n);
  assert.equal(pemToDer(changed.trust).length, 2);
  await channel().unary(AdminService.revoke, { identity: 'proxy/p1', reason: 'gone bad' }, WAIT_MS);
  const end = await proxy.closed;
  assert.notEqual(end.kind, 'cancelled');
});
