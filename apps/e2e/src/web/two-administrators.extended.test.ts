/** Two administrators work on the same users in Chromium, and some answers arrive late. */
import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { after, before, describe, test } from 'node:test';
import { openBrowser } from '@xylem/e2e-kit/browser';
import { JoinedDeployment } from '@xylem/e2e-kit/joined-deployment';
import { assertAccessible, openPage, openScreen } from '@xylem/e2e-kit/pages';
import type { Page } from 'playwright-core';

const PASSWORD = 'a long password';
const POLICY = `admins: [tester, group:admins]
rules:
  - { name: web, allow: [group:ops, group:dev], sites: [berlin], nodes: ['web:22'] }
`;

const press = (page: Page, name: string) => page.getByRole('button', { name, exact: true }).last().click();
const field = (page: Page, label: string) => page.getByRole('dialog').last().getByLabel(label);

/** Checks the review that is open, and agrees to it or cancels it. */
async function review(page: Page, expected: RegExp, isAgreed = true): Promise<string> {
  const text = await page.locator('.confirmation dialog').innerText();
  assert.match(text, expected);
  await (isAgreed ? page.locator('.confirmation .danger[aria-disabled=false]').click() : press(page, 'Cancel'));
  await page.locator('.confirmation').waitFor({ state: 'detached' });
  return text;
}

/** Holds back the next answer of a method. `arrived` resolves once the server has answered. */
async function delayAnswer(page: Page, method: string) {
  const [arrived, released] = [Promise.withResolvers<void>(), Promise.withResolvers<void>()];
  const pattern = `**/*AdminService/${method}`;
  await page.route(
    pattern,
    async (route) => {
      const response = await route.fetch();
      arrived.resolve();
      await released.promise;
      await route.fulfill({ response });
    },
    { times: 1 },
  );
  const release = async (): Promise<void> => {
    const finished = page.waitForEvent('requestfinished', (request) => request.url().endsWith(`/${method}`));
    released.resolve();
    await finished;
    // Nothing is meant to happen, so there is no event to wait for.
    await page.waitForTimeout(300);
  };
  return { arrived: arrived.promise, release };
}

describe('two administrators', () => {
  const problems: string[] = [];
  let deployment, browser, root, ann: Page, bea: Page;
  const visit = (page: Page, path: string) => page.goto(`http://${root}${path}`);
  const findUser = async (name: string) =>
    JSON.parse((await deployment.administer('users', 'ls', '--json')).out).users.find((user) => user.name === name);

  before(async () => {
    deployment = await JoinedDeployment.create({ certificateTtlMs: 3_600_000, policy: POLICY });
    [browser] = await Promise.all([openBrowser(), deployment.startRegistry()]);
    const file = join(deployment.directory, 'bea-password');
    writeFileSync(file, PASSWORD, { mode: 0o600 });
    const [proxy] = await Promise.all([
      deployment.startProxy('p1'),
      deployment.administer('users', 'add', 'bea', '--group', 'admins', '--password-file', file),
      deployment.administer('users', 'add', 'carol', '--group', 'ops', '--no-password'),
      deployment.administer('users', 'add', 'dave', '--no-password'),
    ]);
    root = proxy.addresses.public;
    [ann, bea] = await Promise.all(
      ['tester', 'bea'].map(async (name) => {
        const page = await openPage(browser, problems);
        await visit(page, '/administration/users');
        await page.getByLabel('Name').fill(name);
        await page.getByLabel('Password').fill(PASSWORD);
        await page.keyboard.press('Enter');
        return page;
      }),
    );
  });
  after(async () => {
    await browser?.close();
    await deployment.close();
  });

  test("saving one field keeps the other's lockout, removed group and new SSH key", async () => {
    const key = join(deployment.directory, 'carol-key');
    execFileSync('ssh-keygen', ['-q', '-t', 'ed25519', '-N', '', '-C', 'laptop', '-f', key]);
    const line = readFileSync(`${key}.pub`, 'utf8').trim();
    await Promise.all([press(ann, 'Change carol'), press(bea, 'Change carol')]);
    await field(ann, 'SSH logins').fill('deploy');
    await field(bea, 'Groups').fill('dev');
    await field(bea, 'SSH public keys').fill(line);
    await field(bea, 'Disabled').check();
    await press(bea, 'Save');
    await review(bea, /Loses\s+user:carol.*carol is disabled/s);
    await bea.getByRole('row', { name: /^carol dev .*disabled/ }).waitFor();
    await press(ann, 'Save');
    await review(ann, /Gains\s+user:carol\s+the SSH login deploy/);
    await ann.getByRole('row', { name: /^carol dev .*disabled/ }).waitFor();
    const { groups, logins, sshKeys, disabled } = await findUser('carol');
    assert.deepEqual([groups, logins, sshKeys, disabled], [['dev'], ['deploy'], [line], true]);
  });

  test('an older list that arrives last is discarded', async () => {
    const late = await delayAnswer(ann, 'ListUsers');
    await ann.evaluate("document.dispatchEvent(new Event('visibilitychange'))");
    await late.arrived;
    await press(ann, 'Change carol');
    await field(ann, 'Disabled').uncheck();
    await press(ann, 'Save');
    await review(ann, /Gains\s+user:carol\s+web\.berlin.*can sign in again/s);
    const row = ann.getByRole('row', { name: /^carol dev .*active/ });
    await row.waitFor();
    await late.release();
    assert.equal(await row.count(), 1);
  });

  test("one user's error, dialog and late review do not appear for the next user", async () => {
    await press(ann, 'Change dave');
    await field(ann, 'SSH public keys').fill('nonsense');
    await press(ann, 'Save');
    await review(ann, /a new SSH key/);
    await ann.getByText(/invalid SSH key/i).waitFor();
    await ann.keyboard.press('Escape');
    await press(ann, 'Change carol');
    assert.doesNotMatch(await ann.getByRole('dialog', { name: 'carol' }).innerText(), /invalid/i);
    await ann.keyboard.press('Escape');
    await ann.getByRole('link', { name: 'carol' }).click();
    await openScreen(ann, 'Users');
    await ann.getByRole('link', { name: 'dave' }).click();
    await ann.getByText('This user has no access yet.').waitFor();
    await press(ann, 'Edit user');
    await field(ann, 'Groups').fill('admins');
    const late = await delayAnswer(ann, 'ListUsers');
    await press(ann, 'Save');
    await late.arrived;
    await ann.evaluate('history.go(-2)');
    await ann.getByRole('heading', { name: 'carol' }).waitFor();
    await late.release();
    await ann
      .getByText('Nothing was changed, because you left the page while the change was being checked. Try again.')
      .waitFor();
    assert.deepEqual([await ann.getByRole('dialog').count(), (await findUser('dave')).groups], [1, []]);
    await ann.keyboard.press('Escape');
  });

  test('an edit of a removed user fails, and adding a user replaces nobody', async () => {
    await press(ann, 'Edit user');
    await field(ann, 'Groups').fill('dev, ops');
    await press(bea, 'Change carol');
    await press(bea, 'Remove: carol');
    await review(bea, /cannot be undone/);
    await bea.getByRole('link', { name: 'carol' }).waitFor({ state: 'detached' });
    await press(ann, 'Save');
    await ann.getByText('Someone else has removed carol, so nothing was changed.').waitFor();
    assert.equal(await findUser('carol'), undefined);
    await press(bea, 'Add a user');
    await field(bea, 'Name').fill('carol');
    await deployment.administer('users', 'add', 'carol', '--group', 'dev', '--no-password');
    await press(bea, 'Add');
    await bea.getByText(/user carol already exists/i).waitFor();
    await press(ann, 'Save');
    await ann.getByText(/added another user of that name/).waitFor();
    assert.deepEqual((await findUser('carol')).groups, ['dev']);
    await Promise.all([ann.keyboard.press('Escape'), bea.keyboard.press('Escape')]);
  });

  test("every way into the administrators' group shows the same review", async () => {
    for (const [path, button, fields, verb] of [
      ['/administration/users', 'Change dave', { Groups: 'admins' }, 'Save'],
      ['', 'Add a user', { Name: 'erin', Groups: 'admins' }, 'Add'],
      ['', 'Invite a user', { Name: 'erin', Groups: 'admins' }, 'Create link'],
      ['/groups/admins', 'Add a member', { User: 'dave' }, 'Add'],
      ['/groups', 'Create a group', { Name: 'admins', 'First member': 'dave' }, 'Create'],
    ] as const) {
      if (path !== '') await visit(bea, path);
      await press(bea, button);
      for (const [label, value] of Object.entries(fields)) await field(bea, label).fill(value);
      await press(bea, verb);
      await review(bea, /Who gains and loses access\s+Gains\s+user:(dave|erin)\s+administrator rights/, false);
      await bea.keyboard.press('Escape');
    }
    assert.deepEqual([(await findUser('dave')).groups, await findUser('erin')], [[], undefined]);
    await visit(ann, '/users/bea');
    await press(ann, 'Change role');
    assert.equal(await field(ann, 'Role').inputValue(), 'admin');
    await ann.getByText('bea is an administrator through group:admins').waitFor();
  });

  test('a new group gets recorded access on request, and its removal leaves no rule', async () => {
    await press(bea, 'Create a group');
    await field(bea, 'Name').fill('guests');
    await field(bea, 'First member').fill('dave');
    await assertAccessible(bea, 'creating a group');
    await press(bea, 'Create');
    await press(bea, 'Give access');
    await field(bea, 'Where').selectOption('*');
    await bea.getByLabel('Node', { exact: true }).selectOption('*');
    await field(bea, 'Only on request').selectOption('group:admins');
    await field(bea, 'Last day').fill('2099-01-31');
    await field(bea, 'Record the sessions').check();
    await press(bea, 'Review');
    await review(bea, /on request for up to 4h, approved by group:admins until Jan 31, 2099/);
    await bea.getByRole('row', { name: /^May request .*On request for up to 4h/ }).waitFor();
    await press(bea, 'Remove from rule guests');
    await review(bea, /Loses\s+group:guests/);
    await bea.getByText('This group has no access yet.').waitFor();
  });

  test('a review that the other has outdated saves nothing', async () => {
    const submit = async (path: string, button: string, fields: Record<string, string>, verb: string) => {
      await visit(ann, path);
      await press(ann, button);
      for (const [label, value] of Object.entries(fields))
        await (label === 'Role' ? field(ann, label).selectOption(value) : field(ann, label).fill(value));
      await press(ann, verb);
      await ann.locator('.confirmation dialog').waitFor();
    };
    await submit('/groups/ops', 'Add a member', { User: 'dave' }, 'Add');
    await visit(bea, '/groups/ops');
    await press(bea, 'Change role');
    await field(bea, 'Role').selectOption('admin');
    await press(bea, 'Review');
    await review(bea, /administrator rights/);
    await bea.getByRole('dialog').waitFor({ state: 'detached' });
    await review(ann, /web\.berlin/);
    await ann.getByText('Someone else has just changed the policy').waitFor();
    assert.deepEqual((await findUser('dave')).groups, ['guests']);

    await submit('/administration/users', 'Invite a user', { Name: 'finn', 'SSH logins': 'deploy' }, 'Create link');
    await deployment.administer('users', 'invite', 'finn', '--group', 'admins');
    await review(ann, /SSH login deploy/);
    await ann.getByText('Someone else has just added or changed finn').waitFor();

    await submit('/users/finn', 'Change role', { Role: 'auditor' }, 'Review');
    await deployment.administer('users', 'rm', 'finn', '--yes');
    await review(ann, /user:finn/);
    await ann.getByText('Someone else has removed finn').waitFor();
  });

  test('a form fails if files have taken over its user', async () => {
    await visit(ann, '/users/dave');
    await press(ann, 'Edit user');
    await field(ann, 'Groups').fill('dev');
    const file = join(deployment.directory, 'dave.yaml');
    writeFileSync(file, '{ kind: User, name: dave, groups: [guests] }');
    await deployment.administer('apply', file);
    await press(ann, 'Save');
    await ann.getByText('This is now managed in files').waitFor();
  });

  test("a machine that has become its site's last one during the review is kept", async () => {
    await Promise.all(['m1', 'm2'].map((name) => deployment.joinAgent('rome', name, root)));
    await visit(ann, '/machines/rome/m1');
    await press(ann, 'Remove machine');
    await ann.locator('.confirmation dialog').waitFor();
    await deployment.administer('machines', 'rm', 'rome/m2', '--yes');
    await review(ann, /^(?!.*whole site)/s);
    await ann.getByText('Someone else has just removed a machine of rome').waitFor();
  });

  test('a bulk removal keeps a site that a machine has joined since the question', async () => {
    await visit(ann, '/');
    await ann.getByLabel('Select rome').check();
    await press(ann, 'Remove…');
    await ann.getByText('This revokes 1 machine ').waitFor();
    await deployment.joinAgent('rome', 'm3', root);
    await ann.getByLabel('Machine m3 of rome').waitFor();
    await ann.locator('dialog .danger[aria-disabled=false]').click();
    await ann.getByText('Kept, because m3 has joined it').waitFor();
  });

  test('an outdated Approve button does not overrule a denial', async () => {
    const token = await deployment.token('--uses', '2', '--require-approval');
    const where = ['--root', root, '--name', 'door', '--dir', join(deployment.directory, 'door')];
    const joining = deployment.xylem(['join', ...where, '--node', 'web=127.0.0.1:1', '--no-start'], token);
    await visit(bea, '/administration/members');
    await bea.getByRole('button', { name: /^Deny/ }).click();
    await visit(ann, '/administration/members');
    const approve = ann.getByRole('button', { name: /^Approve/ });
    await approve.waitFor();
    // A hidden tab does not refresh.
    await ann.evaluate("Object.defineProperty(document, 'hidden', { value: true })");
    await review(bea, /The device is refused/);
    assert.notEqual((await joining).status, 0);
    await approve.click();
    await ann.getByText(/is no longer waiting/).waitFor();
  });

  test('the button of a tall form is in view', async () => {
    await visit(ann, '/users/dave');
    await press(ann, 'Give access');
    const button = await ann.getByRole('button', { name: 'Review' }).boundingBox();
    const dialog = await ann.getByRole('dialog').boundingBox();
    assert.ok(button && dialog && button.y + button.height < Math.min(760, dialog.y + dialog.height));
  });

  test('files that adopt the policy during a review are not overwritten, and the draft can be discarded', async () => {
    await visit(ann, '/administration/policy');
    const editor = ann.getByRole('textbox', { name: 'Policy' });
    await editor.pressSequentially('# draft\n');
    await press(ann, 'Review changes');
    await visit(bea, '/users/dave');
    await press(bea, 'Change role');
    await field(bea, 'Role').selectOption('auditor');
    await press(bea, 'Review');
    await Promise.all([ann, bea].map((page) => page.locator('.confirmation dialog').waitFor()));
    const [file, { out: active }] = [
      join(deployment.directory, 'own.yaml'),
      await deployment.administer('policy', 'get'),
    ];
    // Without its first line, which names the version, the text is unchanged and keeps that version.
    writeFileSync(file, active.replace(/.*\n/, ''));
    await deployment.administer('apply', file);
    await review(bea, /auditor rights/);
    await bea.getByText('Files now manage the policy, so nothing was saved.').waitFor();
    await review(ann, /# draft/);
    await ann.getByText('This is now managed in files').waitFor();
    assert.equal((await deployment.administer('policy', 'get')).out, active);
    await ann.getByRole('note').waitFor();
    await editor.pressSequentially('more');
    assert.doesNotMatch(await editor.innerText(), /more/);
    await press(ann, 'Discard edits');
    await review(ann, /edits to the policy are lost/);
    await editor.filter({ hasNotText: '# draft' }).waitFor();
  });

  test('an invitation link that arrives after a sign-out is not shown', async () => {
    await visit(bea, '/administration/users');
    await press(bea, 'Invite a user');
    await field(bea, 'Name').fill('gus');
    const late = await delayAnswer(bea, 'InviteUser');
    await press(bea, 'Create link');
    await late.arrived;
    await bea.keyboard.press('Escape');
    await press(bea, 'Sign out');
    await bea.getByLabel('Password').waitFor();
    await late.release();
    assert.equal(await bea.getByRole('dialog').count(), 0);
    // The web UI retries a sign-in if the registry is busy, but the browser still logs the 503.
    assert.deepEqual(
      problems.filter((problem) => !/status of 4\d\d|status of 503 .*\/api\/sign-in$/.test(problem)),
      [],
    );
  });
});
