/** Tests the policy editor, file changes, the user list and the phone layout in a real browser. */
import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { copyFileSync, mkdirSync, readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { userInfo } from 'node:os';
import { join } from 'node:path';
import { after, before, describe, test } from 'node:test';
import { SSH_PORT } from '@xylem/harness';
import { EVENT } from '@xylem/service';
import { startSshd } from '@xylem/testkit';
import type { SshdProcess } from '@xylem/testkit';
import { admin } from '@xylem/wire/admin';
import type { Browser, Locator, Page } from 'playwright-core';
import { openBrowser } from '@xylem/e2e-kit/browser';
import { assertAccessible, openPage } from '@xylem/e2e-kit/pages';
import { JoinedDeployment } from '@xylem/e2e-kit/joined-deployment';

const POLICY = `admins: [tester]
groups:
  dba: [alice, bob]
rules:
  - name: shells
    allow: [tester]
    leaves: [berlin]
    nodes: ['web:22']
    logins: [${userInfo().username}]
`;
const DATABASES = `  - name: databases
    allow: [group:dba]
    leaves: [oslo]
    nodes: ['db-*:5432']
    requestable: { approvers: [tester], maxDuration: 4h }
`;

describe('the console', () => {
  let deployment: JoinedDeployment;
  let sshd: SshdProcess;
  let browser: Browser | undefined;
  let page: Page;
  let address = '';
  const problems: string[] = [];

  before(async () => {
    deployment = await JoinedDeployment.create({ certificateTtlMs: 3_600_000, policy: POLICY, isAudited: true });
    await deployment.startRegistry();
    const root = (await deployment.startProxy('p1')).addresses.public;
    address = `http://${root}`;
    sshd = await startSshd();
    const key = join(sshd.directory, 'user_key');
    execFileSync('ssh-keygen', ['-q', '-t', 'ed25519', '-N', '', '-f', key]);
    copyFileSync(`${key}.pub`, join(sshd.directory, 'authorized_keys'));
    await deployment.joinAgent('berlin', 'a1', root);
    await deployment.startAgent('berlin', 'a1', root, {
      nodes: [{ name: 'web', port: SSH_PORT, address: sshd.address }],
    });
    await deployment.recorder.until(
      'the claim',
      () => deployment.recorder.events(EVENT.claimRecorded, 'berlin/a1')[0],
      20_000,
    );
    browser = await openBrowser();
    page = await openPage(browser, problems);
    await page.goto(address);
    await page.getByLabel('Name').fill('tester');
    await page.getByLabel('Password').fill('a long password');
    await page.keyboard.press('Enter');
    await page.getByRole('navigation').waitFor();
  });
  after(async () => {
    await browser?.close();
    await deployment.close();
    await sshd.dispose();
  });

  const press = (name: string): Promise<void> => page.getByRole('button', { name, exact: true }).click();
  const editor = (): Locator => page.getByRole('textbox', { name: 'Policy' });
  const setText = async (text: string): Promise<void> => {
    await editor().press('Control+a');
    await page.keyboard.insertText(text);
  };
  const logInToNode = async (): Promise<void> => {
    await page.getByLabel('SSH user name').fill(userInfo().username);
    await press('Use a private key');
    await page.getByLabel('Private key, pasted').fill(readFileSync(join(sshd.directory, 'user_key'), 'utf8'));
    await press('Connect');
  };

  test('marks errors and warnings at their lines while the user types', async () => {
    await page.goto(`${address}/administration/policy`);
    await setText(POLICY.replace('web:22', 'web:99999'));
    await page.getByRole('button', { name: /^Error, line 8 .*invalid port "99999"/ }).waitFor();
    assert.equal(await page.locator('.cm-lintRange-error').innerText(), "'web:99999'");
    await page.locator('.cm-lineNumbers').getByText('9', { exact: true }).waitFor();
    await assertAccessible(page, 'policy-error');
    await setText(POLICY + DATABASES);
    await page.getByRole('button', { name: /^Warning, line 12 .*site oslo/ }).waitFor();
    assert.equal(await page.locator('.cm-lintRange-warning').innerText(), 'oslo');
  });

  test('lists the same access changes as xylem policy diff, also for a site that is not online', async () => {
    const text = POLICY.replace('[tester]', '[tester, bob]').replace("'web:22'", "'web:22,80'") + DATABASES;
    await setText(text);
    await press('Review changes');
    const changes = page.getByRole('list', { name: 'Access changes' }).getByRole('listitem');
    await changes.first().waitFor();
    const shown = (await changes.allInnerTexts()).map((change) => change.replaceAll(/\s+/g, ' ').trim());
    assert.deepEqual(shown, [
      'Gains user:bob administrator rights',
      'Gains group:dba alice, bob db-*.oslo port 5432 on request for up to 4h, approved by user:tester',
      `Gains user:tester web.berlin port 80 as ${userInfo().username}`,
    ]);
    await assertAccessible(page, 'policy-review');
    await press('Cancel');
    const file = join(sshd.directory, 'policy.yaml');
    writeFileSync(file, text);
    const diff = await deployment.xylem(['policy', 'diff', file, ...deployment.adminFlags]);
    assert.equal(diff.status, 1);
    assert.deepEqual(diff.out.split('Access changes:\n')[1]?.split('\n'), [
      '  + user:bob gains administrator rights',
      '  + group:dba (alice, bob) gains db-*.oslo port 5432',
      '      on request for up to 4h, approved by user:tester',
      `  + user:tester gains web.berlin port 80 as ${userInfo().username}`,
      '',
    ]);
  });

  test('keeps the text through a concurrent edit and a reload', async () => {
    await setText(`${POLICY}# mine\n`);
    await press('Review changes');
    await page.getByText('No access changes.').waitFor();
    const file = join(sshd.directory, 'theirs.yaml');
    writeFileSync(file, POLICY + DATABASES);
    await deployment.administer('policy', 'set', file);
    await press('Replace');
    await page.getByRole('region', { name: 'Their changes' }).getByText('name: databases').waitFor();
    await assertAccessible(page, 'policy-conflict');
    await page.reload();
    await editor().getByText('# mine').waitFor();
    await press('Review changes');
    await page
      .getByRole('dialog')
      .getByText(/applied version 2 while you were editing/)
      .waitFor();
    await page
      .getByRole('listitem')
      .filter({ hasText: /Loses\s*group:dba/ })
      .waitFor();
    await press('Replace anyway');
    await page.getByRole('option', { name: /^Version 3, tester/ }).waitFor({ state: 'attached' });
    assert.match((await deployment.administer('policy', 'get')).out, /# mine\n$/);
  });

  test('a policy that was cut short is applied only on purpose', async (t) => {
    const rules = Array.from(
      { length: 12 },
      (_, n) => `  - name: team${n}\n    allow: [group:dba]\n    sites: [berlin]\n    nodes: ['web:${8_000 + n}']\n`,
    );
    const file = join(sshd.directory, 'long.yaml');
    writeFileSync(file, POLICY + rules.join(''));
    await deployment.administer('policy', 'set', file);
    const readActive = async (): Promise<string> => (await deployment.administer('policy', 'get')).out;
    const desktop = page.viewportSize() ?? assert.fail('the page has no viewport');
    t.after(() => page.setViewportSize(desktop));
    await page.setViewportSize({ width: 390, height: 780 });
    await page.goto(`${address}/administration/policy`);
    await setText(POLICY + rules.slice(0, 3).join(''));
    await press('Review changes');
    const warning = await page.getByRole('dialog').getByRole('alert').innerText();
    assert.match(warning, /9 rules and apps fewer.*truncated; check that its end is not missing/);
    assert.doesNotMatch(warning, /--|xylem |allowShorter/);
    const replace = page.getByRole('button', { name: 'Replace anyway' });
    const [button, dialog] = [await replace.boundingBox(), await page.getByRole('dialog').boundingBox()];
    assert.ok(button && dialog && button.y + button.height < dialog.y + dialog.height, 'the button needs no scrolling');
    await press('Cancel');
    assert.match(await readActive(), /team11/);

    await press('Review changes');
    await replace.click();
    await page.getByRole('button', { name: 'Review changes', disabled: true }).waitFor();
    assert.match(await readActive(), /'web:8002'\]\n$/);
  });

  test('creates, renames and deletes a folder', async () => {
    const directory = join(sshd.directory, 'files');
    mkdirSync(directory);
    writeFileSync(join(directory, 'two\nlines'), '');
    await page.goto(`${address}/files/p1/web.berlin:22${directory}`);
    await logInToNode();
    await press('New folder');
    await page.getByLabel('Name', { exact: true }).fill('<b> 100% & more ');
    await press('Create');
    await page.getByRole('link', { name: '<b> 100% & more', exact: true }).waitFor();
    await page.getByRole('button', { name: /^Rename two/ }).click();
    await page.getByLabel('Name', { exact: true }).press('End');
    await page.keyboard.type('.txt\n');
    await page.getByRole('button', { name: /^Rename two.*txt$/ }).waitFor();
    assert.deepEqual(readdirSync(directory).toSorted(), ['<b> 100% & more ', 'two\nlines.txt']);
    await assertAccessible(page, 'files');
    await press('Delete <b> 100% & more');
    await page.getByText(/is deleted with everything in it/).waitFor();
    await press('Delete');
    await page.getByText('Deleted <b> 100% & more').waitFor();
    assert.deepEqual(readdirSync(directory), ['two\nlines.txt']);
  });

  test('searches, sorts and pages 5,000 users', async () => {
    const [blank, details] = [admin.User.decode(new Uint8Array()), admin.UserDetails.decode(new Uint8Array())];
    const users = Array.from({ length: 5_000 }, (_, index) => ({
      ...blank,
      name: `user${index}`,
      groups: [`team${index % 7}`],
      hasPassword: true,
      disabled: index % 10 === 4,
      details: {
        ...details,
        isAdmin: index % 9 === 0,
        passkeys: index % 3,
        lastLoginMs: BigInt(Date.now() - (5_000 - index) * 60_000),
      },
    }));
    const body = Buffer.from(admin.ListUsersResponse.encode({ users, nextPageToken: '' }).finish());
    await page.route('**/ListUsers', (route) => route.fulfill({ body }));
    await page.goto(`${address}/administration/users`);
    await page.getByText('1–50 of 5,000').waitFor();
    await assertAccessible(page, 'users');
    await press('Next');
    await page.getByRole('rowheader', { name: /^user50 / }).waitFor();
    await press('Last login');
    await page.getByRole('rowheader', { name: /^user4999 / }).waitFor();
    await page.getByLabel('Search users').fill('user499 administrator');
    await page.getByText('1 user', { exact: true }).waitFor();
    await page.getByRole('row', { name: /^user4995 team4 administrator password none \d/ }).waitFor();
  });

  test('a phone has a labelled menu, and terminal keys that follow the cursor mode', async () => {
    await page.setViewportSize({ width: 390, height: 780 });
    await press('Menu');
    await assertAccessible(page, 'menu');
    await page.getByRole('link', { name: 'Terminals' }).click();
    await page.getByRole('link', { name: 'Terminals' }).waitFor({ state: 'hidden' });
    await press('web.berlin');
    await logInToNode();
    const rows = page.locator('.xterm-rows');
    await rows
      .getByText(/[#$] ?$/)
      .first()
      .waitFor();
    for (const [mode, up] of [
      ['l', '1b5b41'],
      ['h', '1b4f41'],
    ]) {
      await page.keyboard.type(
        `clear; stty raw -echo; printf '\\033[?1${mode}%s' READY ${mode}; head -c7 | od -An -tx1 | tr -d ' '; stty sane\n`,
      );
      await rows.getByText(`READY${mode}`).waitFor();
      for (const key of ['Esc', 'Tab', 'Up arrow', 'Ctrl']) await press(key);
      await page.keyboard.type('cc');
      await rows.getByText(`1b09${up}0363`).waitFor();
    }
    await assertAccessible(page, 'terminal');
  });

  test('the browser reports no errors or Content-Security-Policy violations', () => {
    // The concurrent edit is answered with status 409.
    assert.deepEqual(
      problems.filter((problem) => !problem.includes('409')),
      [],
    );
  });
});
