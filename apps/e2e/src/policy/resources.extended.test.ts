/** Tests `xylem apply`, `diff` and `export` as a logged-in administrator, and how the web UI shows their resources. */
import assert from 'node:assert/strict';
import { appendFileSync, mkdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { after, before, describe, test } from 'node:test';
import type { TestContext } from 'node:test';
import type { Page } from 'playwright-core';
import { openConnect } from '@xylem/harness';
import { openBrowser } from '@xylem/e2e-kit/browser';
import { assertAccessible, openPage, openScreen } from '@xylem/e2e-kit/pages';
import { startLabelledSites } from '@xylem/e2e-kit/labelled-sites';
import type { LabelledSites } from '@xylem/e2e-kit/labelled-sites';

const POLICY = `admins: [tester]
rules:
  - { name: prod, allow: [tester, 'group:ops'], labels: { env: prod } }
  - { name: shells, allow: [tester], sites: ['*'], nodes: [shell] }
`;
const OWNER = ['--owner', 'acme/access'];

describe('configuration as code', () => {
  let sites: LabelledSites;
  let directory: string;

  before(async () => {
    sites = await startLabelledSites(POLICY, { berlin: ['env=prod'] });
    directory = join(sites.deployment.directory, 'access');
  });
  after(() => sites.deployment.close());

  async function signIn(t: TestContext, problems: string[]): Promise<Page> {
    const browser = await openBrowser();
    t.after(() => browser.close());
    const page = await openPage(browser, problems);
    page.setDefaultTimeout(60_000);
    await page.goto(`http://${sites.root}`);
    await page.getByLabel('Name').fill('tester');
    await page.getByLabel('Password').fill('a long password');
    await page.keyboard.press('Enter');
    return page;
  }

  test('exports, shows an edit, and applies the revision that was reviewed', async () => {
    assert.match((await sites.run('export', '--out', directory)).out, /^wrote policy.yaml, users.yaml, labels.yaml/);
    const same = await sites.run('diff', directory, ...OWNER);
    assert.deepEqual([same.status, same.out], [0, ''], same.err);
    appendFileSync(join(directory, 'users.yaml'), '---\r\nkind: User\r\nname: alice\r\ngroups: [ops]\r\n');
    const { status, out } = await sites.run('diff', directory, ...OWNER);
    assert.equal(status, 1);
    assert.match(out, /^\+ User alice\n {4}\+groups: ops\n\nAccess changes:\n {2}\+ user:alice gains .*env=prod/);
    const [, revision = ''] = /\n1 to create, 3 to adopt \(revision (\w+)\)\n$/.exec(out) ?? assert.fail(out);
    const applied = await sites.run('apply', directory, '--expect', revision, ...OWNER);
    assert.match(applied.out, /\n1 created, 3 adopted\n$/, applied.err);
    const stale = await sites.run('apply', directory, '--expect', revision, ...OWNER);
    assert.match(stale.err, /the resources have changed since revision/);
    assert.notEqual(stale.status, 0);
  });

  test('refuses a bad file and an empty directory', async () => {
    const [bad, empty] = [join(directory, 'bad.yml'), join(directory, 'empty')];
    writeFileSync(bad, 'kind: User\nname: bob\npassword: a long password\n');
    mkdirSync(empty);
    const refused = await sites.run('apply', directory, ...OWNER);
    rmSync(bad);
    assert.equal(refused.status, 2);
    assert.ok(refused.err.includes(`\n  ${bad}:3: User: unknown key "password"; secrets`), refused.err);
    const pruned = await sites.run('apply', empty, '--prune', ...OWNER);
    assert.equal(pruned.status, 2);
    assert.match(pruned.err, /the files contain no resources/);
  });

  test('the web UI shows managed resources as read-only, and names their owner', async (t) => {
    const problems: string[] = [];
    const page = await signIn(t, problems);
    const expectNotice = async (where: string): Promise<void> => {
      await page.getByRole('note').getByText('acme/access').waitFor();
      await assertAccessible(page, where);
    };
    await page.getByRole('link', { name: 'Machine a1 of berlin' }).click();
    await expectNotice('labels');
    assert.equal(await page.getByRole('button', { name: 'Edit labels' }).count(), 0);

    await page.getByRole('link', { name: 'Policy' }).click();
    const editor = page.getByRole('textbox', { name: 'Policy' });
    await editor.pressSequentially('typed');
    assert.doesNotMatch(await editor.innerText(), /typed/);
    await expectNotice('policy');

    await openScreen(page, 'Users');
    await page
      .getByRole('row', { name: /alice.*Managed in files \(owner: acme\/access\)/ })
      .getByRole('button')
      .click();
    await expectNotice('user');
    assert.equal(await page.getByLabel('Groups').isEditable(), false);
    assert.equal(await page.getByRole('button', { name: 'Remove: alice' }).count(), 0);
    await page.getByLabel('Disabled').check();
    await page.getByRole('button', { name: 'Save' }).click();
    await page.getByRole('button', { name: 'Change', exact: true }).click();
    await page.getByRole('row', { name: /alice ops .*disabled/ }).waitFor();
    assert.deepEqual(problems, []);
    assert.equal((await sites.run('apply', directory, ...OWNER)).out, 'nothing to change\n');
  });

  test('an auditor may export and compare, but neither apply nor edit in the web UI', async (t) => {
    const { deployment } = sites;
    const edited = join(deployment.directory, 'auditors.yaml');
    writeFileSync(edited, POLICY.replace('admins', 'auditors'));
    assert.equal((await deployment.administer('apply', edited, '--release', ...OWNER)).status, 0);
    t.after(() => deployment.administer('apply', directory, ...OWNER));
    const statuses = [
      await sites.run('export'),
      await sites.run('diff', directory, ...OWNER),
      await sites.run('apply', directory, ...OWNER),
    ];
    assert.deepEqual(
      statuses.map(({ status }) => status),
      [0, 1, 77],
    );
    const page = await signIn(t, []);
    await openScreen(page, 'Users');
    await page.getByRole('button', { name: 'View alice' }).click();
    assert.equal(await page.getByLabel('Groups').isEditable(), false);
    assert.equal(await page.getByRole('button', { name: /Save|Reset|Remove|Add a user|Invite/ }).count(), 0);
    await assertAccessible(page, 'user for an auditor');
    await page.keyboard.press('Escape');
    await page.getByRole('link', { name: 'Policy' }).click();
    await page.getByRole('textbox', { name: 'Policy' }).waitFor();
    assert.equal(await page.getByRole('button', { name: 'Review changes' }).count(), 0);
  });

  test('a large run through a root proxy closes the connections that it no longer allows', async () => {
    const socket = await openConnect(sites.root, 'echo.berlin:7');
    const closed = new Promise((resolve) =>
      socket
        .on('error', () => undefined)
        .once('close', resolve)
        .resume(),
    );
    const users = Array.from(
      { length: 1_000 },
      (_, index) => `---\n# ${'x'.repeat(300)}\nkind: User\nname: u${index}\n`,
    );
    appendFileSync(join(directory, 'users.yaml'), users.join(''));
    const labels = join(directory, 'labels.yaml');
    writeFileSync(labels, readFileSync(labels, 'utf8').replace('prod', 'dev'));
    const { out, err } = await sites.run('apply', directory, ...OWNER);
    assert.match(out, /- user:tester loses .*berlin[^]*\n1000 created, 1 updated\n$/, err);
    await closed;
    await assert.rejects(openConnect(sites.root, 'echo.berlin:7'), /403/);
  });
});
