/** A new administrator's first chores, all in Chromium, without a command or YAML. */
import assert from 'node:assert/strict';
import { writeFileSync } from 'node:fs';
import { userInfo } from 'node:os';
import { join } from 'node:path';
import { after, before, describe, test } from 'node:test';
import { openBrowser } from '@xylem/e2e-kit/browser';
import { JoinedDeployment } from '@xylem/e2e-kit/joined-deployment';
import { assertAccessible, openPage, openScreen } from '@xylem/e2e-kit/pages';
import { SSH_PORT } from '@xylem/harness';
import { startSshd } from '@xylem/testkit';
import { eventually } from '@xylem/testkit/eventually';

const PASSWORD = 'a long password';
const LOGIN = userInfo().username;
const POLICY = `admins: [tester]
rules:
  # Keep this comment.
  - { name: owner, allow: [tester], sites: ['*'], nodes: ['*'], publish: ['20000'] }
  - { name: production, allow: [group:team], labels: { env: prod } }
`;

describe('a new administrator', () => {
  const problems = [];
  let deployment, sshd, browser, admin, carol, root;
  const press = (name, page = admin) => page.getByRole('button', { name, exact: true }).last().click();
  const dialog = () => admin.getByRole('dialog').last();
  const visit = (path) => admin.goto(`http://${root}${path}`);

  async function confirm(review) {
    assert.match(await admin.locator('.confirmation dialog').innerText(), review);
    await assertAccessible(admin, `the review of ${review}`);
    await admin.locator('dialog .danger[aria-disabled=false]').click();
  }

  async function joinMachine(agent, node) {
    const command = await admin.getByText(/^echo xylem-join\.\S+ \| xylem join$/).textContent();
    await dialog()
      .getByText(/^Waiting for/)
      .waitFor();
    await deployment.joinAgent('berlin', agent, root, /xylem-join\S+/.exec(command)[0]);
    await deployment.startAgent('berlin', agent, root, {
      nodes: [{ name: node, port: SSH_PORT, address: sshd.address }],
    });
    await dialog()
      .getByText(/ is online$/)
      .waitFor();
    await admin.keyboard.press('Escape');
  }

  before(async () => {
    deployment = await JoinedDeployment.create({ certificateTtlMs: 3_600_000, policy: POLICY, isAudited: true });
    [sshd, browser] = await Promise.all([startSshd(), openBrowser(), deployment.startRegistry()]);
    root = (await deployment.startProxy('p1')).addresses.public;
    [admin, carol] = await Promise.all([openPage(browser, problems), openPage(browser, problems)]);
    await visit('/');
    await admin.getByLabel('Name').fill('tester');
    await admin.getByLabel('Password').fill(PASSWORD);
    await admin.keyboard.press('Enter');
  });
  after(async () => {
    await browser?.close();
    await Promise.all([deployment.close(), sshd.dispose()]);
  });

  test('adds a site, and a second machine', async () => {
    await press('Add a site');
    await admin.getByLabel('Site name').fill('berlin');
    await press('Continue');
    await joinMachine('a1', 'web');
    await press('Add a machine');
    await dialog().getByLabel('Site').selectOption('berlin');
    await assertAccessible(admin, 'adding a machine');
    await press('Continue');
    await joinMachine('a2', 'db');
    const { out } = await deployment.xylem([
      '--config',
      join(deployment.userDir, 'client.yaml'),
      'ssh-authority',
      'web.berlin',
    ]);
    writeFileSync(join(sshd.directory, 'authorities'), out);
  });

  test('invites a person, who has no access yet', async () => {
    await openScreen(admin, 'Users');
    await admin.getByRole('button', { name: /^Invite/ }).click();
    await dialog().getByLabel('Name').fill('carol');
    await dialog().getByLabel('Groups').fill('team');
    await press('Create link');
    await confirm(/Gains\s+user:carol.*env=prod/s);
    await carol.goto(await admin.getByText(/\/invite#/).innerText());
    await admin.keyboard.press('Escape');
    await carol.getByLabel('New password').fill(PASSWORD);
    await carol.getByLabel('Repeat the password').fill(PASSWORD);
    await press('Set password', carol);
    await carol.getByRole('link', { name: 'Continue to the web UI' }).click();
    await carol.getByText('You have no access yet').waitFor();
  });

  test('is shown that a label would open the existing machines, in the browser and by the CLI', async () => {
    await openScreen(admin, 'Sites');
    await press('Add a site');
    await admin.getByLabel('Site name').fill('berlin');
    await admin.getByLabel('Labels').fill('env=prod');
    await dialog()
      .getByText(/^This site exists/)
      .waitFor();
    await press('Continue');
    assert.match(await admin.getByRole('list', { name: 'Access changes' }).innerText(), /Gains\s+group:team.*berlin/is);
    await press('Cancel');
    await admin.keyboard.press('Escape');
    const { status, err } = await deployment.administer('tokens', 'add', '--site', 'berlin', '--label', 'env=prod');
    assert.equal(status, 0);
    assert.match(err, /env=prod also applies to the machines.*\+ group:team \(carol\) gains/s);
  });

  test('gives her group recorded SSH on one machine, and she opens a shell', async () => {
    await visit('/groups/team');
    await press('Give access');
    await dialog().getByLabel('Where').selectOption('berlin');
    await dialog().getByLabel('Node', { exact: true }).selectOption('web');
    await dialog().getByLabel('SSH accounts').fill(LOGIN);
    await dialog().getByLabel('Record the sessions').check();
    await assertAccessible(admin, 'giving access');
    await press('Review');
    await confirm(/Gains\s+group:team.*web\.berlin/s);
    await admin.getByRole('row', { name: /Rule team-berlin-recorded/ }).waitFor();
    await assertAccessible(admin, 'a group');
    await carol.getByRole('button', { name: /^Terminal on .*berlin/ }).click();
    const rows = carol.locator('.xterm-rows:visible');
    await rows
      .getByText(/[$#%] *$/)
      .first()
      .waitFor();
    await carol.locator('.xterm:visible').click();
    await carol.keyboard.type('echo $USER$((1+1))\n');
    await rows.getByText(`${LOGIN}2`).waitFor();
    await eventually(async () => (await deployment.administer('policy', 'get')).out, /# Keep this comment/);
    await visit('/recordings');
    await admin.getByRole('row', { name: /carol/ }).waitFor();
  });

  test('explains a denial, and is told of a misspelt node', async () => {
    await openScreen(admin, 'Policy');
    for (const [user, target, verdict] of [
      ['carol', 'db.berlin', /Denied.*db\.berlin has no trusted labels/s],
      ['tester', 'wbe.berlin', /Allowed.*site berlin has no node wbe/s],
    ]) {
      await admin.getByLabel('User').fill(user);
      await admin.getByLabel('Node or app').fill(target);
      await press('Check access');
      await eventually(() => admin.locator('.access-check [role=status]').innerText(), verdict);
    }
  });

  test("takes the access away on the machine's page, unless someone else has changed the policy meanwhile", async () => {
    await visit('/machines/berlin/a1');
    await admin.getByRole('link', { name: 'Edit as text: owner' }).waitFor();
    await assertAccessible(admin, 'a machine');
    await press('Remove from rule team-berlin');
    await admin.locator('.confirmation dialog').waitFor();
    const refreshed = admin.waitForResponse(/CheckMachineAccess/);
    const granted = await deployment.administer('policy', 'grant', 'carol', '--site', 'berlin', '--node', 'bd');
    assert.match(granted.out, /\+ user:carol gains bd\.berlin.*is now active/s);
    assert.match(granted.err, /site berlin has no node bd/);
    const unset = ['policy', 'grant', 'carol', '--site', 'berlin', '--node', 'db', '--until', ''];
    await assert.rejects(deployment.administer(...unset), /--until is empty/);
    // Wait until the page has reloaded its rules while the dialog is still open.
    await refreshed;
    await confirm(/Loses/);
    await admin.getByText(/^Someone else has just changed the policy/).waitFor();
    await press('Remove from rule team-berlin');
    await confirm(/Loses/);
    await carol
      .getByText(/no longer|denied|closed/i)
      .first()
      .waitFor();
    await assert.rejects(deployment.administer('policy', 'check', 'carol', 'web.berlin'), { actual: 77 });
    assert.match((await deployment.administer('policy', 'ls')).out, /user:carol +allow +carol-berlin +bd at berlin/);
    assert.match((await deployment.administer('policy', 'revoke', 'carol', 'carol-berlin')).out, /- user:carol loses/);
  });

  test('cannot give up the last administrator role, and makes her an administrator', async () => {
    for (const [user, role] of [
      ['tester', 'none'],
      ['carol', 'admin'],
    ]) {
      await visit(`/users/${user}`);
      await press('Change role');
      await dialog().getByLabel('Role').selectOption(role);
      await press('Review');
      if (role === 'none')
        await dialog()
          .getByText(/no administrator would remain/i)
          .waitFor();
    }
    await confirm(/administrator rights/);
    await admin.getByRole('row', { name: /^Administers/ }).waitFor();
    await assertAccessible(admin, 'a user');
    await carol.reload();
    await openScreen(carol, 'Users');
    await carol.getByRole('link', { name: 'tester' }).first().waitFor();
  });

  test('disables her', async () => {
    await press('Edit user');
    await dialog().getByRole('checkbox').check();
    await press('Save');
    await admin.locator('dialog .danger[aria-disabled=false]').click();
    await carol.getByLabel('Password').waitFor();
  });

  test('finds who did each, without the connections and logins in between', async () => {
    await openScreen(admin, 'Audit');
    const line = (text) => admin.locator('summary').filter({ hasText: text });
    for (const text of [
      'tester disabled carol',
      'tester invited carol',
      'tester created join token',
      'joined as berlin/a2',
    ])
      await line(text).first().waitFor();
    assert.equal(await line(/connected to|signed in/).count(), 0);
    await admin.getByLabel('User', { exact: true }).fill('carol');
    for (const label of ['Since', 'Until']) await admin.getByLabel(label).fill('today');
    await line('tester created join token').first().waitFor({ state: 'detached' });
    await line(/tester set the policy.*user:carol gains administrator rights/).click();
    assert.match(await admin.getByRole('region', { name: /^Changes in version/ }).innerText(), /\+ admins: .*carol/);
    await assertAccessible(admin, 'the changes');
    const { out } = await deployment.xylem([
      'audit',
      '--changes',
      '--identity-dir',
      deployment.userDir,
      '--root',
      root,
    ]);
    assert.match(out, /tester disabled carol/);
    assert.doesNotMatch(out, /connected to|signed in/);
  });
});
