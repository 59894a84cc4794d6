/** Restores across releases, with a backup and an audit log that the other release wrote. */
import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { test } from 'node:test';
import type { TestContext } from 'node:test';
import { xylemCommand } from '@xylem/harness';
import { findRelease, shippedReleaseCommand } from '@xylem/testkit';
import { CompatibilityDeployment } from './site.ts';

const POLICY = `rules:
  - { name: web, allow: [everyone], leaves: ['*'], nodes: [web] }
  - { name: db, allow: [group:ops], leaves: ['*'], nodes: [db] }
  - { name: suspended, deny: [group:suspended], leaves: ['*'], nodes: ['*'] }
#${' A long text takes several lines of the audit log.'.repeat(2_000)}
`;
const DIRECTORY = [1, 2, 3, 4, 5].map((n) => `CN=Engineering ${n},OU=Groups,DC=corp,DC=example,DC=com`);

/** Takes a backup, then suspends bob and takes `ops` from carol. Dave only gets another group. */
async function changeGroups(t: TestContext, program: CompatibilityDeployment['program'], ...backupFlags: string[]) {
  const site = await CompatibilityDeployment.create(program, findRelease('0.4').format);
  t.after(() => site.close());
  await site.start('registry');
  await site.administer('policy', 'set', site.write('policy.yaml', POLICY));
  for (const [name, groups] of Object.entries({ bob: DIRECTORY, carol: ['ops', 'readers,ops'], dave: ['ops'] }))
    await site.administer('users', 'add', name, '--no-password', ...groups.flatMap((group) => ['--group', group]));
  await site.administer('backup', ...backupFlags, site.path('saved.backup'));
  await site.administer('users', 'set', 'bob', '--add-group', 'suspended');
  await site.administer('users', 'set', 'carol', '--remove-group', 'ops');
  await site.administer('users', 'set', 'dave', '--add-group', 'team');
  await site.stop();
  const restore = async (): Promise<string> => {
    const { status, out, err } = await site.tryXylem([
      'restore',
      '--force',
      '--config',
      site.path('registry.yaml'),
      site.path('saved.backup'),
    ]);
    assert.equal(status, out.includes('UNDECIDED') ? 69 : 0, err);
    t.diagnostic(out + err);
    await site.start('registry');
    return out + err;
  };
  const readGroups = async (name: string): Promise<string[]> =>
    JSON.parse(await site.administer('users', 'ls', '--json')).users.find((user) => user.name === name).groups;
  return { site, restore, readGroups };
}

test('a restore names the users whose groups the log of 0.4 does not prove', async (t) => {
  const { site, restore, readGroups } = await changeGroups(t, await shippedReleaseCommand(findRelease('0.4')));
  site.program = xylemCommand();
  const output = await restore();
  assert.match(
    output,
    /user\/bob: ended the logins[^]*UNDECIDED[^]*user\/bob .*: suspended\n[^]*user\/carol .*: ops\n/,
  );
  assert.doesNotMatch(output, /user\/dave|may lack events/);
  assert.deepEqual([await readGroups('carol'), await readGroups('dave')], [['readers,ops'], ['ops']]);
});

test('the log of this release proves the groups, and 0.8 verifies and continues it', async (t) => {
  const { site, restore, readGroups } = await changeGroups(t, xylemCommand(), '--unencrypted');
  assert.doesNotMatch(await restore(), /UNDECIDED|ended the logins/);
  await site.stop();
  site.program = await shippedReleaseCommand(findRelease('0.8'));
  await site.start('registry');
  assert.deepEqual(
    [await readGroups('bob'), await readGroups('carol')],
    [[...DIRECTORY, 'suspended'], ['readers,ops']],
  );
  await site.administer('users', 'disable', 'dave');
  assert.match(readFileSync(site.path('registry.audit'), 'utf8'), /"log\.continued"/);
  await site.xylem(['audit', 'verify', site.path('registry.audit')]);
});
