/** What was added after a backup is lost, but not where losing it would give access. */
import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { LocalWorkloadIssuer } from '@xylem/testkit';
import { WORKLOAD_JOIN_PATH } from '@xylem/api/workloads';
import { createCsr, generatePrivateKey } from '@xylem/pki';
import { AdminService, WorkloadService, workload } from '@xylem/wire/admin';
import { enrol, makeToken } from '../../testing/enrolment.ts';
import { openRestoreBench } from '../../testing/restore-bench.ts';
import type { BenchRegistry } from '../../testing/restore-bench.ts';
import { connectScim } from '../../testing/scim-bench.ts';
import { STORES } from '../../testing/world.ts';

const POLICY = `rules:
  - { name: all, allow: [everyone], leaves: ['*'], nodes: ['*'] }
  - { name: quarantine, deny: [everyone], labels: { quarantine: 'yes' } }
`;
const SUSPENDED = "  - { name: suspended, deny: [group:suspended], leaves: ['*'], nodes: ['*'] }\n";

const setPolicy = (at: BenchRegistry, yaml: string, expectedVersion = 0n) =>
  at.call(AdminService.setPolicy, { yaml, expectedVersion, checkOnly: false });
const mayReach = async (at: BenchRegistry, user: string, leaf = 'berlin') =>
  (await at.call(AdminService.checkPolicy, { user, leaf, node: 'web', port: 22, groups: [] })).allowed;
const signOn = ({ registry }: BenchRegistry, user: string) =>
  registry.services.users.recordExternal({ user, issuer: 'https://id.example', subject: user, groups: ['dev'] });

test('a user who first signed on after the backup stays disabled or suspended', async (t) => {
  const { r1, logs, stop, restore } = await openRestoreBench(t, STORES[0]);
  await setPolicy(r1, POLICY + SUSPENDED);
  const backup = await r1.takeBackup();
  for (const name of ['disabled', 'suspended', 'other']) await signOn(r1, name);
  await r1.putUser('disabled', { disabled: true });
  await r1.putUser('suspended', { groups: ['ops', 'suspended'] });
  await r1.putUser('other', { groups: ['ops'] });
  await stop();
  const r3 = await restore(backup, [logs]);
  const users = await r3.registry.services.users.list();
  assert.deepEqual(
    users.map(({ name, groups }) => `${name} ${groups.join()}`),
    ['disabled ', 'suspended suspended'],
  );
  await assert.rejects(signOn(r3, 'disabled'), /disabled/);
  await signOn(r3, 'suspended');
  assert.equal(await mayReach(r3, 'suspended'), false);
});

test('the latest policy is restored with its hidden values, and its groups restrict', async (t) => {
  const { r1, logs, stop, restore } = await openRestoreBench(t, STORES[0]);
  const app = 'apps:\n  wiki.example.com: { upstream: "web.berlin:80", requestHeaders: { X-Key: s3cret } }\n';
  assert.deepEqual((await setPolicy(r1, POLICY + app)).problems, []);
  for (const name of ['alice', 'bob']) await r1.putUser(name);
  const backup = await r1.takeBackup();
  await setPolicy(r1, POLICY + SUSPENDED + app, 1n);
  await r1.putUser('bob', { groups: ['suspended'] });
  await stop();
  assert.doesNotMatch(readFileSync(join(logs, 'r1.audit'), 'utf8'), /s3cret/);
  const r3 = await restore(backup, [logs]);
  assert.deepEqual(r3.report.undecided, []);
  assert.match((await r3.registry.services.policies.get()).yaml, /X-Key: "s3cret"/);
  assert.deepEqual([await mayReach(r3, 'alice'), await mayReach(r3, 'bob')], [true, false]);
});

test('a restricting label stays that a workload or a newer token brought', async (t) => {
  const { r1, logs, stop, restore } = await openRestoreBench(t, STORES[0]);
  const issuer = await LocalWorkloadIssuer.start();
  t.after(() => issuer.close());
  await setPolicy(r1, POLICY);
  const labels = ['quarantine=yes'];
  const claims = [{ claim: 'sub', patterns: ['job-*'] }];
  const rule = workload.WorkloadRule.fromPartial({ name: 'ci', issuer: issuer.url, leaf: 'paris', labels, claims });
  await r1.call(WorkloadService.putWorkloadRule, { rule, replace: false });
  await r1.call(AdminService.updateLabels, { leaf: 'berlin', node: '', set: labels, remove: [] });
  await r1.call(AdminService.updateLabels, { leaf: 'berlin', node: '', set: [], remove: ['quarantine'] });
  const backup = await r1.takeBackup();
  await enrol(t, r1.registry, await makeToken(r1.registry, { leaf: 'berlin', labels }));
  const joinAsWorkload = async (at: BenchRegistry, jti: string) => {
    const idToken = issuer.sign({ aud: 'root.example.com', sub: `job-${'x'.repeat(300)}`, jti });
    const { request } = createCsr(generatePrivateKey());
    const { status, error } = await at.send(WORKLOAD_JOIN_PATH, { idToken, name: 'a1', request });
    assert.equal(status, 200, error);
  };
  await joinAsWorkload(r1, '1');
  await stop();
  const r3 = await restore(backup, [logs]);
  const reached = await Promise.all(['berlin', 'paris', 'rome'].map((leaf) => mayReach(r3, 'alice', leaf)));
  assert.deepEqual(reached, [false, false, true]);
  // The name still belongs to the workload, although the log shortened its subject.
  await joinAsWorkload(r3, '2');
});

test('a SCIM group has its later members, so that replacing them withdraws the group', async (t) => {
  const { r1, logs, stop, restore } = await openRestoreBench(t, STORES[0]);
  const scim = await connectScim(t, r1);
  await signOn(r1, 'sam');
  const value = (await scim.create('/Users', { userName: 'sam' })).split('/')[2];
  const backup = await r1.takeBackup();
  const group = await scim.create('/Groups', { displayName: 'dev', members: [{ value }] });
  await stop();
  const r3 = await restore(backup, [logs]);
  await (await connectScim(t, r3, scim.token)).send('PUT', group, { displayName: 'dev', members: [] });
  const { external } = (await r3.registry.services.users.find('sam')).record;
  assert.deepEqual([external.withdrawnGroups, r3.report.undecided], [['dev'], []]);
});

test('a restore reports the latest lost change to each server address', async (t) => {
  const { r1, logs, stop, restore } = await openRestoreBench(t, STORES[0]);
  const add = (address) => r1.call(AdminService.addAddress, { address, isEarlier: false });
  await add('saved.invalid:443');
  const backup = await r1.takeBackup();
  await add('new.invalid:443');
  await add('typo.invalid:443');
  await r1.call(AdminService.removeAddress, { address: 'typo.invalid:443' });
  await stop();
  const { report } = await restore(backup, [logs]);
  assert.deepEqual(
    report.lost.map(({ text }) => text.split(';')[0]),
    ['the server address new.invalid:443 was added', 'the server address typo.invalid:443 was removed'],
  );
});
