/** Tests the access report in a real browser, as an auditor. */
import assert from 'node:assert/strict';
import { text } from 'node:stream/consumers';
import { test } from 'node:test';
import { openBrowser } from '@xylem/e2e-kit/browser';
import { assertAccessible, openPage, openScreen } from '@xylem/e2e-kit/pages';
import { signInAsAuditor, startReviewedDeployment } from '@xylem/e2e-kit/reviewed-deployment';

test('an auditor finds out in the web UI who can reach production', async (t) => {
  const { deployment, origin, request } = await startReviewedDeployment();
  t.after(() => deployment.close());
  const browser = await openBrowser();
  t.after(() => browser.close());
  const problems: string[] = [];
  const page = await openPage(browser, problems);
  const read = (name: string): Promise<string> => page.getByRole('region', { name }).innerText();
  const ask = async (label: string, value: string): Promise<void> => {
    await page.getByLabel(label, { exact: true }).fill(value);
    await page.keyboard.press('Enter');
  };
  await signInAsAuditor(page, origin);

  await t.test('the kinds of access are apart, and a temporary grant shows its end, request and approver', async () => {
    await openScreen(page, 'Audit', 'Access report');
    await ask('Labels', 'env=prod');
    await page.waitForURL(/label=env%3Dprod/);
    assert.match(await read('Standing access'), /deployments.*ci service account.*echo\.berlin.*No expiry/s);
    const grant = `tester.*Expiry: [A-Z].*${request}, approved by alice.*restore <b>orders</b>`;
    assert.match(await read('Temporary access'), new RegExp(grant, 's'));
    assert.match(await read('Requestable access'), /For up to 4h, if group:leads approves/);
    await assertAccessible(page, 'the access report');
  });

  await t.test('the CSV has a line for each rule, user and node', async () => {
    const download = page.waitForEvent('download');
    await page.getByRole('button', { name: 'CSV', exact: true }).click();
    const lines = (await text(await (await download).createReadStream())).trim().split('\r\n');
    assert.deepEqual(
      lines.map((line) => line.split(',', 3).join(' ').replaceAll('"', '')),
      ['access rule user', 'standing deployments ci', 'temporary on-call tester', 'requestable on-call tester'],
    );
  });

  await t.test("a machine's page says when a user's access ends", async () => {
    await page.goto(`${origin}/machines/berlin/a1`);
    const users = await read('Users who can reach this machine');
    assert.match(users, new RegExp(String.raw`tester\s+.*\d:\d\d.* request ${request}`));
    assert.deepEqual(problems, []);
  });

  await t.test('a time that is invalid or before the history is explained', async () => {
    await page.goto(`${origin}/access-report?since=7d`);
    await page.getByText(/Warning: the access history starts at/).waitFor();
    await page.getByLabel('Or a period since').fill('');
    await ask('Day or moment', '2020-01-01');
    await page.getByText(/earlier access is not known/i).waitFor();
    assert.equal(await page.getByRole('table').count(), 0);
    await ask('Day or moment', 'soon');
    await page.getByText(/invalid time "soon"/i).waitFor();
  });
});
