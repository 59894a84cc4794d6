/** Tests services, users and tokens that were away during a CA rotation. */
import assert from 'node:assert/strict';
import { join } from 'node:path';
import { test } from 'node:test';
import type { TestContext } from 'node:test';
import {
  CA_HANDOVERS_PATH,
  LOGOUT_PATH,
  RENEW_PATH,
  fetchPinnedRoot,
  formatCaPin,
  logIn,
  renewIdentity,
} from '@xylem/api';
import {
  CertificateIssuer,
  Secret,
  activeRoot,
  createCsr,
  decodeIdentity,
  followHandovers,
  generatePrivateKey,
  identityKey,
  readIdentityDirectory,
  signRequest,
} from '@xylem/pki';
import type { CaHandoverChain, StoredIdentity, TlsMaterial, TrustRoot } from '@xylem/pki';
import { WAIT_MS } from '@xylem/testkit/deadlines';
import { eventually } from '@xylem/testkit/eventually';
import { AdminService, admin } from '@xylem/wire/admin';
import { openRetiredRoots } from './retired-roots.ts';
import { planWrite } from '../../store/transaction.ts';
import { DOMAIN, adminChannel, enrol, getEnrolmentAddresses, makeToken } from '../../testing/enrolment.ts';
import type { TestEnrolmentResult } from '../../testing/enrolment.ts';
import { post, sendRaw } from '../../testing/raw-enrolment.ts';
import { STORES, createTempDir, startRegistryWithCa } from '../../testing/world.ts';

const HOUR_MS = 3_600_000;
const DAY_MS = 24 * HOUR_MS;
const FORWARD = admin.RotationStep.ROTATION_STEP_FORWARD;
const BACK = admin.RotationStep.ROTATION_STEP_BACK;
const A1 = 'leaf/berlin/agent/a1';

/** Starts a registry whose clock, like that of its clients, the test can advance. */
async function startWorld(t: TestContext) {
  const clock = { aheadMs: 0 };
  const realNow = Date.now;
  t.mock.method(Date, 'now', () => realNow() + clock.aheadMs);
  const dataDir = await createTempDir(t);
  const [{ open } = { open: () => Promise.reject(new Error('no store')) }] = STORES;
  const registry = await startRegistryWithCa(t, 'r1', await open(t), { dataDir });
  const { keyring, store } = registry.authority;
  const addresses = getEnrolmentAddresses(registry);
  const channel = () => adminChannel(t, registry, dataDir);
  const status = () => channel().unary(AdminService.getAuthority, {}, WAIT_MS);
  const settle = async (phase: string): Promise<void> => {
    const isReissued = (): boolean =>
      readIdentityDirectory(join(dataDir, 'admin')).material.ca === keyring.issuer.ca &&
      registry.authority.tls.current().ca === keyring.issuer.ca;
    await eventually(() => keyring.trust.phase === phase && isReissued());
  };
  const step = async (direction: admin.RotationStep, force = true): Promise<admin.RotateAuthorityResponse> => {
    const answer = await channel().unary(AdminService.rotateAuthority, { step: direction, force }, WAIT_MS);
    await settle(answer.phase);
    return answer;
  };
  const renewAs = async (material: TlsMaterial): Promise<string> => {
    const body = { generation: 1, ...signRequest(RENEW_PATH, material, createCsr(generatePrivateKey()).request) };
    return JSON.parse((await sendRaw(registry, post(RENEW_PATH, JSON.stringify(body)))).body).code ?? 'ok';
  };
  return {
    registry,
    addresses,
    clock,
    channel,
    status,
    step,
    renewAs,
    root: (): TrustRoot => activeRoot(keyring.trust),
    join: async (name = 'a1') => enrol(t, registry, await makeToken(registry), { role: 'agent', name }),
    renew: ({ directory }: TestEnrolmentResult): Promise<StoredIdentity> => renewIdentity(directory, addresses),
    rotate: async (): Promise<void> => {
      for (let steps = 0; steps < 3; steps += 1) await step(FORWARD);
    },
    distrust: async (fingerprint: string, force: boolean): Promise<admin.DistrustAuthorityResponse> => {
      const answer = await channel().unary(AdminService.distrustAuthority, { fingerprint, force }, WAIT_MS);
      await settle(answer.phase);
      const isMarked = () => openRetiredRoots(store).mirrored.some(({ signature }) => signature === undefined);
      await eventually(isMarked);
      return answer;
    },
    chain: async (): Promise<CaHandoverChain> =>
      JSON.parse((await sendRaw(registry, `GET ${CA_HANDOVERS_PATH} HTTP/1.1\r\nHost: enrol\r\n\r\n`)).body),
    /** Rewrites a record as an earlier release leaves it. */
    markAsOldRelease: async (identity: string): Promise<void> => {
      const read = await store.read(identityKey(identity), decodeIdentity);
      await store.commit(planWrite(read, { ...read.record, followsHandovers: undefined }));
    },
    /** Makes a service look as if it had renewed for the last time `ms` ago. */
    backdate: async (identity: string, ms: number): Promise<void> => {
      const read = await store.read(identityKey(identity), decodeIdentity);
      const issuedAtMs = Date.now() - ms;
      await store.commit(planWrite(read, { ...read.record, issuedAtMs, notAfterMs: issuedAtMs + HOUR_MS }));
    },
  };
}

function outcomes(services: readonly admin.LaggingService[]): readonly string[] {
  return services.map(({ identity, outcome }) => `${identity} ${outcome}`);
}

test('a step names the services that are switched off, says when they were last seen, and needs force', async (t) => {
  const world = await startWorld(t);
  await world.join();
  await enrol(t, world.registry, await makeToken(world.registry, { role: 'proxy', leaf: '' }), {
    role: 'proxy',
    name: 'p1',
  });
  await world.backdate(A1, 2 * HOUR_MS);
  await world.backdate('proxy/p1', 3 * DAY_MS);
  await world.markAsOldRelease('proxy/p1');
  await world.step(FORWARD, false);
  for (const phase of ['signing', 'steady']) {
    await assert.rejects(
      world.step(FORWARD, false),
      /proxy\/p1 \(last seen \S+Z, would be stranded: its release .*agent\/a1 \(last seen \S+Z, follows .*--force, which strands 1/,
    );
    const { lagging } = await world.status();
    assert.deepEqual(
      lagging.map(({ lastSeenMs }) => Math.round((Date.now() - Number(lastSeenMs)) / HOUR_MS)),
      [72, 2],
    );
    const forced = await world.step(FORWARD);
    assert.equal(forced.phase, phase);
    assert.deepEqual(outcomes(forced.leftBehind), ['proxy/p1 old-release', `${A1} follows`]);
  }
  const { behind, lagging } = await world.status();
  assert.deepEqual([behind, outcomes(lagging)], [[], ['proxy/p1 old-release', `${A1} follows`]]);
});

test('a refusal with many long names keeps its remedy', async (t) => {
  const world = await startWorld(t);
  for (let index = 10; index < 22; index += 1) await world.join(`${'a'.repeat(61)}${index}`);
  await world.step(FORWARD);
  await assert.rejects(
    world.step(FORWARD, false),
    / and 2 more \(see xylem ca status\); try again in a minute, .*--force, which strands none/,
  );
});

test('an older agent that already trusts the new root is not stranded until the next rotation', async (t) => {
  const world = await startWorld(t);
  const agent = await world.join();
  await world.step(FORWARD);
  await world.renew(agent);
  await world.markAsOldRelease(A1);
  await world.step(FORWARD, false);
  assert.deepEqual(outcomes((await world.step(FORWARD)).leftBehind), [`${A1} follows`]);
  await world.step(FORWARD);
  assert.deepEqual(outcomes((await world.status()).lagging), [`${A1} old-release`]);
});

test('agents that left in any phase follow several rotations and rollbacks', async (t) => {
  const world = await startWorld(t);
  const agents = [await world.join('a0')];
  for (const direction of [FORWARD, FORWARD, BACK, BACK, FORWARD, FORWARD, FORWARD, FORWARD, FORWARD, FORWARD]) {
    await world.step(direction);
    agents.push(await world.join(`a${agents.length}`));
  }
  const { lagging, retiredRoots } = await world.status();
  assert.deepEqual([lagging.length, retiredRoots.length], [9, 3]);
  assert.ok(lagging.every(({ outcome }) => outcome === 'follows'));
  for (const agent of agents) assert.equal((await world.renew(agent)).material.ca, world.root().pem);
  assert.deepEqual((await world.status()).lagging, []);
});

test('A161: a hand-over that was rolled back is withdrawn, and copies expire within an hour', async (t) => {
  const world = await startWorld(t);
  const trusted = [world.root().fingerprint];
  const agent = await world.join();
  await world.step(FORWARD);
  await world.step(FORWARD);
  const copy = await world.chain();
  assert.equal(followHandovers(trusted, copy, Date.now()), world.root().pem);
  await world.renew(agent);
  await world.step(BACK, false);
  await assert.rejects(world.step(BACK, false), /agent\/a1 \(last seen/);
  await world.step(BACK);
  assert.equal(followHandovers(trusted, { ...(await world.chain()), root: copy.root }, Date.now()), undefined);
  assert.equal(followHandovers(trusted, copy, Date.now() + HOUR_MS + 1), undefined);
});

test('join tokens, pins and the stored roots of users follow a rotation', async (t) => {
  const world = await startWorld(t);
  const { pem } = world.root();
  const token = await makeToken(world.registry);
  const alice = { name: 'alice', groups: [], password: 'correct horse', disabled: false, replace: false };
  await world.channel().unary(AdminService.putUser, { ...alice, keepGroups: false, sshKeys: undefined }, WAIT_MS);
  const login = {
    directory: join(await createTempDir(t), 'alice'),
    addresses: world.addresses,
    domain: DOMAIN,
    trust: pem,
    proof: { kind: 'password', user: 'alice', password: new Secret(alice.password) },
  } as const;
  const { material } = await logIn(login);
  await world.rotate();
  assert.equal((await enrol(t, world.registry, token)).stored.material.ca, world.root().pem);
  assert.equal(await fetchPinnedRoot(world.addresses, DOMAIN, formatCaPin(pem)), world.root().pem);
  assert.equal((await logIn(login)).material.ca, world.root().pem);

  await t.test('A162: a certificate from a retired root is good for nothing but the renewal of a service', async () => {
    const logout = post(LOGOUT_PATH, JSON.stringify(signRequest(LOGOUT_PATH, material, '')));
    assert.equal(JSON.parse((await sendRaw(world.registry, logout)).body).code, 'certificate-refused');
    assert.equal(await world.renewAs(material), 'invalid');
  });
});

test('A163: a retired root renews only the key on record, and no revoked agent', async (t) => {
  const world = await startWorld(t);
  const retired = new CertificateIssuer({ domain: DOMAIN, root: world.root() });
  const [agent, revoked] = [await world.join(), await world.join('a2')];
  await world.renew(agent);
  const { material } = await world.renew(agent);
  await world.channel().unary(AdminService.revoke, { identity: 'leaf/berlin/agent/a2', reason: 'lost' }, WAIT_MS);
  await world.rotate();
  world.clock.aheadMs = 5_000;
  for (const name of ['a1', 'unknown']) {
    const forged = await retired.issue({ kind: 'agent', leaf: 'berlin', agent: name }, HOUR_MS);
    assert.equal(await world.renewAs({ ...forged, key: forged.key.reveal() }), 'replaced', name);
  }
  const { request } = createCsr(new Secret(material.key));
  const extended = await retired.sign({ kind: 'agent', leaf: 'berlin', agent: 'a1' }, request, 400 * DAY_MS);
  assert.equal(await world.renewAs({ ...material, cert: extended.cert }), 'replaced');
  assert.equal(await world.renewAs(agent.stored.material), 'approval-pending');
  assert.equal(await world.renewAs(revoked.stored.material), 'revoked');
  assert.equal(await world.renewAs(material), 'ok');
});

test('A164: a compromised root renews nothing, and no hand-over leads from it or through it', async (t) => {
  const world = await startWorld(t);
  const first = await world.join();
  await world.rotate();
  const { fingerprint } = world.root();
  const [second, token] = [await world.join('a2'), await makeToken(world.registry)];
  await assert.rejects(world.distrust(fingerprint, true), /still signs all certificates/);
  await world.rotate();
  const third = await world.join('a3');
  await world.rotate();
  await assert.rejects(world.distrust('abc', true), /invalid root fingerprint/);
  await assert.rejects(world.distrust('0'.repeat(16), true), /no trusted or retired root/);
  await assert.rejects(world.distrust(fingerprint, false), /agent\/a1 .*agent\/a2 .*strands 2 of them/);
  const { leftBehind } = await world.distrust(fingerprint.slice(0, 16), true);
  assert.deepEqual(outcomes(leftBehind), [`${A1} no-handover`, 'leaf/berlin/agent/a2 no-handover']);
  assert.equal((await world.chain()).handovers.length, 1);
  assert.deepEqual(
    (await world.status()).retiredRoots.map(({ state }) => state),
    ['retired', 'compromised', 'retired'],
  );
  for (const agent of [first, second])
    await assert.rejects(world.renew(agent), { reason: 'untrusted-ca', final: false });
  await assert.rejects(enrol(t, world.registry, token, { role: 'agent', name: 'a4' }), /does not match the pin/);
  assert.equal(await world.renewAs(second.stored.material), 'revoked');
  await world.renew(third);
});

test('distrusting the old root in the phase signing ends the rotation without a hand-over', async (t) => {
  const world = await startWorld(t);
  const { fingerprint } = world.root();
  const agent = await world.join();
  await world.step(FORWARD);
  await world.step(FORWARD);
  await assert.rejects(world.distrust(fingerprint, false), /agent\/a1 \(last seen \S+, would be stranded/);
  assert.equal((await world.distrust(fingerprint, true)).phase, 'steady');
  assert.deepEqual((await world.chain()).handovers, []);
  assert.equal(await world.renewAs(agent.stored.material), 'revoked');
});

test('a connection from the old root outlives a planned rotation, and ends when that root is distrusted', async (t) => {
  const world = await startWorld(t);
  const { fingerprint } = world.root();
  const old = world.channel();
  await old.unary(AdminService.getAuthority, {}, WAIT_MS);
  await world.rotate();
  const current = world.channel();
  for (const channel of [old, current]) await channel.unary(AdminService.getAuthority, {}, WAIT_MS);
  await world.distrust(fingerprint, true);
  await assert.rejects(old.unary(AdminService.getAuthority, {}, WAIT_MS));
  assert.match((await old.lost).detail, new RegExp(`root CA ${fingerprint.slice(0, 16)} was declared compromised`));
  await current.unary(AdminService.getAuthority, {}, WAIT_MS);
});

test('after a rotation, an agent renews by itself after 2 hours, and needs approval after 31 days or a year', async (t) => {
  const world = await startWorld(t);
  const absences = [2 * HOUR_MS, 31 * DAY_MS, 365 * DAY_MS];
  const agents = [await world.join('hours'), await world.join('month'), await world.join('year')];
  await world.rotate();
  const answers: string[] = [];
  for (const [index, { stored }] of agents.entries()) {
    world.clock.aheadMs = absences[index] ?? 0;
    answers.push(await world.renewAs(stored.material));
  }
  assert.deepEqual(answers, ['ok', 'approval-pending', 'approval-pending']);
});

test('a root proxy stops blocking a rotation once its certificate expires, unless it could not follow', async (t) => {
  const world = await startWorld(t);
  const joinProxy = async (name: string) =>
    enrol(t, world.registry, await makeToken(world.registry, { role: 'proxy', leaf: '', name }), {
      role: 'proxy',
      name,
    });
  const away = await joinProxy('away');
  await joinProxy('old');
  await world.markAsOldRelease('proxy/old');
  await world.step(FORWARD, false);
  assert.deepEqual((await world.status()).behind, ['proxy/away', 'proxy/old']);
  for (const name of ['away', 'old']) await world.backdate(`proxy/${name}`, DAY_MS);
  await assert.rejects(world.step(FORWARD, false), /1 identity .* proxy\/old .*xylem identities rm IDENTITY/);
  await world.channel().unary(AdminService.revoke, { identity: 'proxy/old', reason: '', unlist: true }, WAIT_MS);
  await world.step(FORWARD, false);
  assert.equal((await world.step(FORWARD, false)).phase, 'steady');
  assert.equal((await world.renew(away)).material.ca, world.root().pem);
});
