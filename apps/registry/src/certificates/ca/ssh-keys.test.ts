/** The SSH keys that a registry hands out, through rotations, the reuse of a site's name and a restore. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { TestContext } from 'node:test';
import { requestSshCertificate } from '@xylem/api';
import { eventually } from '@xylem/testkit/eventually';
import { AdminService, admin } from '@xylem/wire/admin';
import { removedSiteKey } from '../identities/site-removals.ts';
import { enrol, makeToken } from '../../testing/enrolment.ts';
import { openRestoreBench } from '../../testing/restore-bench.ts';
import type { BenchRegistry } from '../../testing/restore-bench.ts';
import { STORES } from '../../testing/world.ts';

const [EMBEDDED] = STORES;
const step = admin.RotationStep.ROTATION_STEP_FORWARD;

/** Joins a machine to berlin, and returns the key that signs for its node. */
async function join(t: TestContext, { registry }: BenchRegistry, name: string): Promise<string> {
  const { directory } = await enrol(t, registry, await makeToken(registry, { name }), { role: 'agent', name });
  await eventually(registry.authority.store.mirror.trackOwnWrites());
  return (await requestSshCertificate(directory, 'web.berlin:22')).authorities[0];
}

async function rotate(at: BenchRegistry, newSshKeys = false) {
  const { keyring, tls } = at.registry.authority;
  const answer = await at.call(AdminService.rotateAuthority, { step, force: true, newSshKeys });
  await eventually(() => keyring.trust.phase === answer.phase && tls.current().ca === keyring.issuer.ca);
  return answer;
}

test('only --new-ssh-keys and a distrust replace the SSH keys', async (t) => {
  const { r1 } = await openRestoreBench(t, EMBEDDED);
  const first = await join(t, r1, 'a1');
  await assert.rejects(rotate(r1, true), /only the last step/);
  for (let count = 0; count < 5; count += 1) assert.equal((await rotate(r1)).keepsSshKeys, true);
  assert.equal(await join(t, r1, 'a2'), first);
  assert.equal((await r1.call(AdminService.getAuthority, {})).newSshKeys, undefined);

  assert.ok((await rotate(r1, true)).newSshKeys);
  const second = await join(t, r1, 'a3');
  assert.notEqual(second, first);

  for (let count = 0; count < 3; count += 1) await rotate(r1);
  const { retiredRoots, newSshKeys } = await r1.call(AdminService.getAuthority, {});
  assert.ok(newSshKeys);
  const distrust = async (at: number): Promise<boolean> => {
    const { fingerprint } = retiredRoots[at];
    return (await r1.call(AdminService.distrustAuthority, { fingerprint, force: true })).newSshKeys !== undefined;
  };
  assert.deepEqual([await distrust(1), await join(t, r1, 'a4')], [false, second]);
  assert.equal(await distrust(2), true);
  assert.ok(![first, second].includes(await join(t, r1, 'a5')));
});

test('a site that reuses a name gets other SSH keys, and keeps them after a restore', async (t) => {
  const bench = await openRestoreBench(t, EMBEDDED);
  const { r1 } = bench;
  const remove = async (agent: string, checkOnly = false) =>
    (await r1.call(AdminService.removeSite, { leaf: 'berlin', agent, checkOnly })).retiresSshKeys;
  const first = await join(t, r1, 'a1');
  await join(t, r1, 'a2');
  assert.equal(await remove('a1'), false, 'another machine remains');
  await makeToken(r1.registry, { name: 'a3' });
  assert.equal(await remove('a2'), false, 'another machine is awaited');
  assert.equal(await join(t, r1, 'a3'), first);
  assert.equal(await remove('a3', true), true);
  assert.equal(await join(t, r1, 'a3'), first, 'a preview changes nothing');

  const backup = await r1.takeBackup();
  assert.equal(await remove('a3'), true);
  const second = await join(t, r1, 'a4');
  assert.notEqual(second, first);
  await bench.stop();
  assert.equal(await join(t, await bench.restore(backup, [bench.logs]), 'a5'), second);
});

/** Each step is a join (+), a removal (-) of a machine or of the site, a rename (>), or the moment of the backup. */
for (const [steps, keys] of [
  ['+a1 backup -a1 +a1 -a1 +a1', 'AAAA'],
  ['+a1 -a1 backup +a1', 'AAA'],
  ['+a1 -a1 +a1 backup', 'AAA'],
  ['+a1 +a2 -a1 -a2 backup +a1 +a2', 'AAAAA'],
  ['+a1 backup -a1 +b1 +a1', 'ABBB'],
  ['+a1 backup -a1 +b1 -b1 +b1 -b1 +a1', 'ABBCC'],
  ['+a1 backup - +a1 -a1 +a1', 'ABBB'],
  ['+a1 -a1 backup - +a1', 'ABB'],
  ['+a1 backup >a1 -a1 +a1 -a1 +a1', 'ABBB'],
  ['+a1 -a1 >a1 backup +a1 -a1 +a1', 'ABBB'],
  // These steps end without a machine, so that the restored registry decides.
  ['+a1 backup -a1', 'AA'],
  ['+a1 backup -a1 -', 'AB'],
  ['+a1 backup >a1 -a1', 'AB'],
  // A removal of which only the time is stored.
  ['bare-removal +a1 backup -a1 +a1', 'AAA'],
])
  test(`the SSH keys after ${steps}, a restore and +a1 are ${keys}`, async (t) => {
    const bench = await openRestoreBench(t, EMBEDDED);
    const seen: string[] = [];
    let backup;
    for (const [index, each] of steps.split(' ').entries()) {
      const [at, name] = [index % 2 === 0 ? bench.r1 : bench.r2, each.slice(1)];
      if (each === 'backup') backup = await at.takeBackup();
      else if (each === 'bare-removal') {
        const put = { type: 'put', key: removedSiteKey('berlin'), value: '1', lease: 0n };
        await at.registry.authority.store.commit({ compares: [], steps: [put] });
      } else if (each.startsWith('+')) seen.push(await join(t, at, name));
      else if (each.startsWith('-'))
        await at.call(AdminService.removeSite, { leaf: 'berlin', agent: name, checkOnly: false });
      else
        await enrol(
          t,
          at.registry,
          await makeToken(at.registry, { leaf: 'munich', renamedFrom: `leaf/berlin/agent/${name}` }),
        );
    }
    await bench.stop();
    seen.push(await join(t, await bench.restore(backup, [bench.logs]), 'a1'));
    assert.equal(seen.map((key) => 'ABCDE'[[...new Set(seen)].indexOf(key)]).join(''), keys);
  });

test('a rename token must name an agent', async (t) => {
  const { r1 } = await openRestoreBench(t, EMBEDDED);
  await assert.rejects(makeToken(r1.registry, { renamedFrom: 'berlin/a1' }), /only an agent can be renamed/);
});
