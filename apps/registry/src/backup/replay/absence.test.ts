/** Restores the backup of a registry whose machines renewed, returned or changed their CA after it was taken. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { TestContext } from 'node:test';
import { setTimeout as delay } from 'node:timers/promises';
import { CA_HANDOVERS_PATH, renewIdentity } from '@xylem/api';
import { activeRoot, createCsr, decodeIdentity, encodeRecord, generatePrivateKey, identityKey } from '@xylem/pki';
import { eventually } from '@xylem/testkit/eventually';
import { AdminService, admin } from '@xylem/wire/admin';
import { enrol, getEnrolmentAddresses, makeToken } from '../../testing/enrolment.ts';
import { sendRaw } from '../../testing/raw-enrolment.ts';
import { openRestoreBench } from '../../testing/restore-bench.ts';
import type { BenchRegistry } from '../../testing/restore-bench.ts';
import { STORES } from '../../testing/world.ts';

const [EMBEDDED] = STORES;
const HOUR_MS = 3_600_000;
const ACTOR = 'user/root';

const openBench = (t: TestContext) => openRestoreBench(t, EMBEDDED);
const newRequest = (): string => createCsr(generatePrivateKey()).request;

const joinAgent = async (t: TestContext, { registry }: BenchRegistry, name: string) =>
  enrol(t, registry, await makeToken(registry), { role: 'agent', name });

const renew = ({ registry }: BenchRegistry, { directory }: { readonly directory: string }) =>
  renewIdentity(directory, getEnrolmentAddresses(registry));

/** Takes steps of a rotation, and returns the outcomes of the services that the last one left behind. */
async function rotate(at: BenchRegistry, steps: number): Promise<readonly string[]> {
  const { keyring, tls } = at.registry.authority;
  const step = admin.RotationStep.ROTATION_STEP_FORWARD;
  const { phase, leftBehind } = await at.call(AdminService.rotateAuthority, { step, force: true });
  await eventually(() => keyring.trust.phase === phase && tls.current().ca === keyring.issuer.ca);
  return steps > 1 ? rotate(at, steps - 1) : leftBehind.map(({ outcome }) => outcome);
}

const distrust = (at: BenchRegistry, fingerprint: string) =>
  at.call(AdminService.distrustAuthority, { fingerprint, force: true });

async function listHandovers({ registry }: BenchRegistry) {
  return JSON.parse((await sendRaw(registry, `GET ${CA_HANDOVERS_PATH} HTTP/1.1\r\nHost: enrol\r\n\r\n`)).body)
    .handovers;
}

/** Records an agent that last renewed 40 days ago, and returns a function with which it asks to return. */
async function leave({ registry }: BenchRegistry, agent: string) {
  const [identity, issuedAtMs] = [`leaf/berlin/agent/${agent}`, Date.now() - 40 * 24 * HOUR_MS];
  const certificate = { key: 'old', issuedAtMs, notAfterMs: issuedAtMs + HOUR_MS };
  const rest = { generation: 7, previousKey: '', root: '', trust: 1, address: '', revoked: undefined };
  const value = encodeRecord({ identity, ...certificate, ...rest });
  await registry.authority.store.commit({
    compares: [],
    steps: [{ type: 'put', key: identityKey(identity), value, lease: 0n }],
  });
  const presented = { identity: { kind: 'agent', leaf: 'berlin', agent }, ...certificate } as const;
  const request = newRequest();
  return (at: BenchRegistry): Promise<string> =>
    at.registry.authority.enrolments.renew(presented, 7, request, '192.0.2.7').then(
      () => 'renewed',
      (error) => error.code,
    );
}

test('machines that renewed or joined after the backup follow a rotation that they miss after the restore', async (t) => {
  const bench = await openBench(t);
  const renewed = await joinAgent(t, bench.r1, 'renewed');
  const backup = await bench.r1.takeBackup();
  const joined = await joinAgent(t, bench.r1, 'joined');
  for (const agent of [renewed, renewed, joined]) await renew(bench.r2, agent);
  await bench.stop();
  const restored = await bench.restore(backup, [bench.logs]);
  const outcomes = await rotate(restored, 3);
  for (const agent of [renewed, joined]) await renew(restored, agent);
  assert.deepEqual(outcomes, ['follows', 'follows']);
});

test('a renewal whose response was lost can be repeated after a restore, and the key before it needs approval', async (t) => {
  const bench = await openBench(t);
  const { stored } = await joinAgent(t, bench.r1, 'a1');
  const { record } = await bench.r1.registry.authority.store.read(identityKey('leaf/berlin/agent/a1'), decodeIdentity);
  const { key, issuedAtMs, notAfterMs } = record;
  const presented = { identity: { kind: 'agent', leaf: 'berlin', agent: 'a1' }, key, issuedAtMs, notAfterMs } as const;
  const send = ({ registry }: BenchRegistry, request: string) =>
    registry.authority.enrolments.renew(presented, stored.generation, request, '192.0.2.7');
  const [backup, request] = [await bench.r1.takeBackup(), newRequest()];
  await send(bench.r1, request);
  await bench.stop();
  const restored = await bench.restore(backup, [bench.logs]);
  await assert.rejects(send(restored, newRequest()), { code: 'approval-pending' });
  assert.equal((await send(restored, request)).generation, 2);
});

test('after a restore without the log, a rotation promises nothing for a machine that has not renewed since', async (t) => {
  const bench = await openBench(t);
  const [away, back] = [await joinAgent(t, bench.r1, 'away'), await joinAgent(t, bench.r1, 'back')];
  const backup = await bench.r1.takeBackup();
  // Certificates are dated in seconds, and this one must be newer than the record.
  await delay(1_100);
  await renew(bench.r1, away);
  await bench.stop();
  const restored = await bench.restore(backup, []);
  await renew(restored, back);
  assert.deepEqual(await rotate(restored, 3), ['unverified-key', 'follows']);
  await assert.rejects(renew(restored, away), /not the latest one on record/);
  await renew(restored, back);
});

for (const [phase, stepsBefore] of [
  ['trusted', 1],
  ['signing', 2],
] as const) {
  test(`a backup from the phase ${phase} is restored without the root that was distrusted later`, async (t) => {
    const bench = await openBench(t);
    const { keyring } = bench.r1.registry.authority;
    const { fingerprint } = activeRoot(keyring.trust);
    const [agent, stranded] = [await joinAgent(t, bench.r1, 'a1'), await joinAgent(t, bench.r1, 'a2')];
    await rotate(bench.r1, stepsBefore);
    const backup = await bench.r1.takeBackup();
    if (stepsBefore === 1) await rotate(bench.r1, 1);
    await renew(bench.r1, agent);
    const { pem } = activeRoot(keyring.trust);
    await distrust(bench.r1, fingerprint);
    await bench.stop();
    const restored = await bench.restore(backup, [bench.logs]);
    assert.deepEqual(await listHandovers(restored), []);
    const { roots, generation } = restored.registry.authority.keyring.trust;
    assert.deepEqual([roots.map((root) => root.pem), generation], [[pem], 4]);
    assert.deepEqual(restored.report.undecided, []);
    await renew(restored, agent);
    await assert.rejects(renew(restored, stranded), { reason: 'untrusted-ca' });
  });
}

test('no hand-over leads to a distrusted root that is the only one in the backup', async (t) => {
  const bench = await openBench(t);
  const { keyring } = bench.r1.registry.authority;
  await rotate(bench.r1, 3);
  const { fingerprint } = activeRoot(keyring.trust);
  const backup = await bench.r1.takeBackup();
  await rotate(bench.r1, 2);
  await distrust(bench.r1, fingerprint);
  await bench.stop();
  const restored = await bench.restore(backup, [bench.logs]);
  assert.match(restored.report.undecided.map(({ text }) => text).join(), /the backup trusts the root CA/);
  for (let step = 0; step < 4; step += 1) {
    assert.deepEqual(await listHandovers(restored), []);
    if (step < 3) await rotate(restored, 1);
  }
});

test('a denied return stays denied after a restore, and an approved one waits again', async (t) => {
  const bench = await openBench(t);
  const { r1 } = bench;
  const names = ['before', 'after', 'approved', 'reconsidered', 'removed'];
  const asks = await Promise.all(names.map((name) => leave(r1, name)));
  const decide = async ({ registry }: BenchRegistry, name: string, decision: 'approved' | 'denied' | 'removed') => {
    const { returns } = registry.authority;
    const find = async () => (await returns.list()).find(({ identity }) => identity.endsWith(`/${name}`));
    await returns.decide((await eventually(name, find)).id, decision, ACTOR);
  };
  for (const ask of [asks[0], asks[2]]) await ask(r1);
  await decide(r1, 'before', 'denied');
  await decide(r1, 'approved', 'approved');
  const backup = await r1.takeBackup();
  for (const ask of [asks[1], asks[3], asks[4]]) await ask(r1);
  for (const name of ['after', 'reconsidered', 'removed']) await decide(r1, name, 'denied');
  await decide(r1, 'reconsidered', 'approved');
  await decide(r1, 'removed', 'removed');
  await bench.stop();
  const answers = (at: BenchRegistry) => Promise.all(asks.map((ask) => ask(at)));
  const pending = ['approval-pending', 'approval-pending', 'approval-pending'];
  const restored = await bench.restore(backup, [bench.logs]);
  assert.deepEqual(await answers(restored), ['denied', 'denied', ...pending]);
  assert.deepEqual(await answers(await bench.restore(backup, [])), ['denied', 'approval-pending', ...pending]);
  await decide(restored, 'after', 'approved');
  assert.equal(await asks[1](restored), 'renewed');
});
