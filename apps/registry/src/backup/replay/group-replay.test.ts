import assert from 'node:assert/strict';
import { join } from 'node:path';
import { test } from 'node:test';
import type { TestContext } from 'node:test';
import { LOGINS_PATH } from '@xylem/api';
import { AdminService } from '@xylem/wire/admin';
import { PASSWORD, downgradeAuditLog, openRestoreBench } from '../../testing/restore-bench.ts';
import type { BenchRegistry } from '../../testing/restore-bench.ts';
import { STORES } from '../../testing/world.ts';

const POLICY = `rules:
  - { name: web, allow: [everyone], leaves: ['*'], nodes: [web] }
  - { name: db, allow: [group:ops], leaves: ['*'], nodes: [db] }
  - { name: suspended, deny: [group:suspended], leaves: ['*'], nodes: ['*'] }`;
const DIRECTORY = ['Engineering', 'Finance', 'Legal', 'Sales', 'Support'].map(
  (name) => `CN=${name},OU=Groups,DC=corp,DC=example,DC=com`,
);

const mayReach = async (at: BenchRegistry, user: string, node: string) =>
  (await at.call(AdminService.checkPolicy, { user, leaf: 'berlin', node, port: 22, groups: [] })).allowed;
const signOn = ({ registry }: BenchRegistry, user: string, groups: readonly string[] | undefined) =>
  registry.services.users.recordExternal({ user, issuer: 'https://id.example', subject: user, groups });

/** Suspends bob and takes `ops` from carol after a backup. Dave's groups stay provable in any log. */
async function changeGroups(t: TestContext) {
  const bench = await openRestoreBench(t, STORES[0]);
  const { r1 } = bench;
  await r1.call(AdminService.setPolicy, { yaml: POLICY, expectedVersion: 0n, checkOnly: false });
  const saved = { bob: DIRECTORY, carol: ['ops', 'readers,ops'], dave: ['ops', 'team'] };
  for (const [name, groups] of Object.entries(saved)) await r1.putUser(name, { password: PASSWORD, groups });
  const logins = await Promise.all(Object.keys(saved).map((name) => r1.logIn(name)));
  const backup = await r1.takeBackup();
  await r1.putUser('bob', { groups: [...DIRECTORY, 'suspended'] });
  await r1.putUser('carol', { groups: ['readers,ops'] });
  await r1.putUser('dave', { groups: ['new', 'ops', 'team'] });
  await bench.stop();
  const areLoggedIn = (at: BenchRegistry) =>
    Promise.all(logins.map(async ({ accessToken }) => (await at.send(LOGINS_PATH, { accessToken })).status === 200));
  return { ...bench, backup, areLoggedIn };
}

test('a restore repeats changes of groups whose list is long or whose names have commas', async (t) => {
  const { backup, logs, restore, areLoggedIn } = await changeGroups(t);
  const r3 = await restore(backup, [logs]);
  assert.deepEqual([await mayReach(r3, 'bob', 'web'), await mayReach(r3, 'carol', 'db')], [false, false]);
  assert.deepEqual([await mayReach(r3, 'dave', 'db'), await areLoggedIn(r3)], [true, [true, true, true]]);
  assert.deepEqual(r3.report.undecided, []);
});

test('if a log without changes does not prove a membership, the user is named and must log in again', async (t) => {
  const { backup, logs, restore, areLoggedIn } = await changeGroups(t);
  downgradeAuditLog(join(logs, 'r1.audit'), join(logs, 'old'));
  const r3 = await restore(backup, [join(logs, 'old')]);
  assert.deepEqual([await mayReach(r3, 'carol', 'db'), await mayReach(r3, 'dave', 'db')], [false, true]);
  assert.deepEqual(await areLoggedIn(r3), [false, false, true]);
  assert.match(
    r3.report.undecided.map(({ text }) => text).join('\n'),
    /^user\/bob .*: suspended\nuser\/carol .*: ops$/,
  );
});

test('the groups of a later single sign-on restrict, also if they fill many lines, are the first or are unknown', async (t) => {
  const { r1, logs, stop, restore } = await openRestoreBench(t, STORES[0]);
  await r1.call(AdminService.setPolicy, { yaml: POLICY, expectedVersion: 0n, checkOnly: false });
  for (const name of ['many', 'kept']) await signOn(r1, name, ['ops']);
  await r1.putUser('first', {});
  await signOn(r1, 'unknown', []);
  const backup = await r1.takeBackup();
  await signOn(r1, 'many', [...Array.from({ length: 255 }, (_, index) => `${index}${'é"'.repeat(250)}`), 'suspended']);
  await signOn(r1, 'first', ['suspended']);
  await signOn(r1, 'unknown', undefined);
  await stop();
  const r3 = await restore(backup, [logs]);
  assert.deepEqual([await mayReach(r3, 'many', 'web'), await mayReach(r3, 'first', 'web')], [false, false]);
  assert.equal(await mayReach(r3, 'unknown', 'web'), false);
  assert.deepEqual([await mayReach(r3, 'kept', 'db'), r3.report.undecided], [true, []]);
});
