/** Tests a team member's whole workflow in Chromium, from the invitation to offboarding. */
import assert from 'node:assert/strict';
import { writeFileSync } from 'node:fs';
import { userInfo } from 'node:os';
import { join } from 'node:path';
import { after, before, describe, test } from 'node:test';
import { SSH_PORT } from '@xylem/harness';
import { EVENT } from '@xylem/service';
import { startSshd } from '@xylem/testkit';
import type { SshdProcess } from '@xylem/testkit';
import type { Browser, Page } from 'playwright-core';
import { openBrowser } from '@xylem/e2e-kit/browser';
import { openPage } from '@xylem/e2e-kit/pages';
import { JoinedDeployment } from '@xylem/e2e-kit/joined-deployment';
import { computeTotp } from '@xylem/e2e-kit/totp';
import { WAIT_MS } from '@xylem/testkit/deadlines';

const PASSWORD = 'a long password';
const LOGIN = userInfo().username;
const POLICY = `admins: [tester]
requireMfa: [group:team]
cutOpenConnections: false
rules:
  - { name: shells, allow: [group:team], leaves: [berlin], nodes: ['web:22'] }
  - name: on-call
    allow: [group:team]
    leaves: [berlin]
    nodes: ['db:22']
    mfa: 10m
    requestable: { approvers: [tester], maxDuration: 1h }
`;

const press = (page: Page, name: string): Promise<void> =>
  page.getByRole('button', { name, exact: true }).last().click();
const follow = (page: Page, name: RegExp): Promise<void> =>
  page.getByRole('navigation').getByRole('link', { name }).click();

async function signIn(page: Page, user: string): Promise<void> {
  await page.getByLabel('Name').fill(user);
  await page.getByLabel('Password').fill(PASSWORD);
  await page.keyboard.press('Enter');
}

/**
 * Runs a command in the visible terminal. The expected output is chosen so that the terminal's echo of the command
 * cannot match it.
 */
async function assertShellWorks(page: Page, word: string): Promise<void> {
  const rows = page.locator('.xterm-rows:visible');
  await rows
    .getByText(/[$#%] *$/)
    .first()
    .waitFor();
  await page.locator('.xterm:visible').click();
  await page.keyboard.type(`echo ${word}$((1+1))\n`);
  await rows.getByText(`${word}2`).waitFor();
}

async function openShell(page: Page, node: string): Promise<void> {
  await follow(page, /^Sites/);
  await press(page, `Terminal on ${node}.berlin`);
  await assertShellWorks(page, node);
}

describe("a colleague's day", () => {
  const problems: string[] = [];
  let deployment: JoinedDeployment;
  let sshd: SshdProcess;
  let browser: Browser;
  let admin: Page;
  let carol: Page;
  let link = '';
  /** How long the first shell took to open, which grows with the machine's load. */
  let shellMs = 0;

  before(async () => {
    deployment = await JoinedDeployment.create({ certificateTtlMs: 3_600_000, policy: POLICY, isAudited: true });
    [sshd, browser] = await Promise.all([startSshd(), openBrowser(), deployment.startRegistry()]);
    const root = (await deployment.startProxy('p1')).addresses.public;
    await deployment.joinAgent('berlin', 'a1', root);
    const nodes = ['web', 'db'].map((name) => ({ name, port: SSH_PORT, address: sshd.address }));
    await deployment.startAgent('berlin', 'a1', root, { nodes });
    const config = ['--config', join(deployment.userDir, 'client.yaml')];
    const keys = await Promise.all(
      nodes.map(({ name }) => deployment.xylem([...config, 'ssh-authority', `${name}.berlin`])),
    );
    writeFileSync(join(sshd.directory, 'authorities'), keys.map(({ out }) => out).join(''));
    const { recorder } = deployment;
    await recorder.until('a tunnel', () => recorder.events(EVENT.claimRecorded, 'berlin/a1')[0], WAIT_MS);
    [admin, carol] = await Promise.all([openPage(browser, problems), openPage(browser, problems)]);
    for (const page of [admin, carol]) page.setDefaultTimeout(WAIT_MS);
    await admin.goto(`http://${root}/administration/users`);
    await signIn(admin, 'tester');
  });
  after(async () => {
    await browser?.close();
    await Promise.all([deployment.close(), sshd.dispose()]);
  });

  test('an administrator invites her', async () => {
    await admin.getByRole('button', { name: /^Invite/ }).click();
    const dialog = admin.getByRole('dialog');
    await dialog.getByLabel('Name').fill('carol');
    await dialog.getByLabel('Groups').fill('team');
    await dialog.getByLabel('SSH logins').fill(LOGIN);
    await press(admin, 'Create link');
    await admin.locator('.confirmation .danger[aria-disabled=false]').click();
    link = await admin.getByText(/\/invite#/).innerText();
    await admin.keyboard.press('Escape');
  });

  test('she sets a password and an authenticator app, and the link is then spent', async () => {
    await carol.goto(link);
    await carol.getByLabel('New password').fill(PASSWORD);
    await carol.getByLabel('Repeat the password').fill(PASSWORD);
    await press(carol, 'Set password');
    const secret = await carol.getByText(/^[A-Z2-7]{32}$/).innerText();
    await carol.getByLabel('Code from your authenticator app').fill(computeTotp(secret));
    await press(carol, 'Verify');
    await press(carol, 'I have saved them');
    await carol.getByRole('link', { name: 'Continue to the web UI' }).click();
    await carol.getByRole('link', { name: /^carol/ }).waitFor();
    const body = JSON.stringify({ token: new URL(link).hash.slice(1) });
    const reused = await fetch(new URL('/api/invitation', link), {
      method: 'POST',
      headers: { Origin: new URL(link).origin },
      body,
    });
    assert.match(await reused.text(), /has already been used/);
  });

  test('she opens a shell with her own login, but cannot reach the database', async () => {
    const started = performance.now();
    await openShell(carol, 'web');
    shellMs = performance.now() - started;
    await follow(carol, /^Sites/);
    await carol.getByRole('link', { name: 'Request access to db.berlin' }).waitFor();
    assert.equal(await carol.getByRole('button', { name: 'Terminal on db.berlin' }).count(), 0);
  });

  test('she requests the database, and uses it from approval until expiry', async () => {
    const seconds = 6 + Math.ceil((3 * shellMs) / 1_000);
    await carol.getByRole('link', { name: 'Request access to db.berlin' }).click();
    await carol.getByLabel('Duration').fill(`${seconds}s`);
    await carol.getByLabel('Reason').fill('restore the orders table');
    await carol.keyboard.press('Enter');
    await carol.getByRole('region', { name: 'Pending' }).getByText('restore the orders table').waitFor();

    // The administrator is on a phone, where the navigation is behind a button.
    await admin.setViewportSize({ width: 390, height: 760 });
    await admin.reload();
    await press(admin, 'Menu 1 to approve');
    await follow(admin, /^Requests/);
    await press(admin, 'Approve db.berlin for carol');
    const approvedAtMs = Date.now();
    await press(admin, 'Approve');

    await openShell(carol, 'db');
    await carol.getByText(/^The connection was closed: temporary access to db\.berlin:22 ended/).waitFor();
    assert.ok(Date.now() >= approvedAtMs + seconds * 1_000);
    await follow(carol, /^Sites/);
    await carol.getByRole('button', { name: 'Terminal on db.berlin' }).waitFor({ state: 'detached' });
  });

  test('her other shell stays open until the administrator removes her', async () => {
    await follow(carol, /^Terminals/);
    await carol.getByRole('button', { name: `${LOGIN}@web.berlin` }).click();
    await assertShellWorks(carol, 'still');
    await admin.setViewportSize({ width: 1_280, height: 760 });
    await admin.goto(new URL('/administration/users', link).href);
    await press(admin, 'Change carol');
    await press(admin, 'Remove: carol');
    await press(admin, 'Remove');
    await carol.getByLabel('Password').waitFor();
    await signIn(carol, 'carol');
    await carol.getByText(/incorrect user name or password/i).waitFor();
    await follow(admin, /^Activity/);
    await admin.getByText('No open connections').waitFor();
  });

  test('the audit log has the whole day', async () => {
    const login = ['--identity-dir', deployment.userDir, '--root', new URL(link).host];
    const { out } = await deployment.xylem(['audit', '--user', 'carol', '--limit', '0', '--json', ...login]);
    const kinds = ['user.invited', 'user.invitation', 'access.requested', 'access.approved', 'access.expired'];
    for (const kind of [...kinds, 'user.removed']) assert.ok(out.includes(`"${kind}"`), `${kind} is missing`);
    assert.deepEqual(problems, []);
  });
});
