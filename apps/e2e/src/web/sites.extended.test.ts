/** Tests the list of sites and a machine's page in a real browser, with one real agent and 10,000 generated sites. */
import assert from 'node:assert/strict';
import { hostname } from 'node:os';
import { after, before, describe, test } from 'node:test';
import { addSampleSites } from '@xylem/harness';
import { EVENT } from '@xylem/service';
import type { Browser, Page } from 'playwright-core';
import { openBrowser } from '@xylem/e2e-kit/browser';
import { assertAccessible, openPage } from '@xylem/e2e-kit/pages';
import { JoinedDeployment } from '@xylem/e2e-kit/joined-deployment';

const POLICY = `admins: [tester]
rules: [{ name: all, allow: [everyone], leaves: ['*'], nodes: ['*'] }]
`;

describe('sites and machines in the web UI', () => {
  let deployment: JoinedDeployment;
  let browser: Browser | undefined;
  let page: Page;
  let address = '';
  const problems: string[] = [];

  const press = (name: string, on = page): Promise<void> => on.getByRole('button', { name, exact: true }).click();
  const focusedText = (): Promise<unknown> => page.evaluate('document.activeElement.textContent');
  const signIn = async (on: Page): Promise<void> => {
    await on.goto(address);
    await on.getByLabel('Name').fill('tester');
    await on.getByLabel('Password').fill('a long password');
    await on.keyboard.press('Enter');
  };

  before(async () => {
    deployment = await JoinedDeployment.create({ certificateTtlMs: 3_600_000, policy: POLICY });
    await deployment.startRegistry();
    const root = (await deployment.startProxy('p1')).addresses.public;
    address = `http://${root}`;
    await deployment.joinAgent('berlin', 'a1', root);
    await deployment.startAgent('berlin', 'a1', root);
    await deployment.recorder.until(
      'the claim',
      () => deployment.recorder.events(EVENT.claimRecorded, 'berlin/a1')[0],
      20_000,
    );
    browser = await openBrowser();
    page = await openPage(browser, problems);
    await addSampleSites(page, 9_999);
    await signIn(page);
  });
  after(async () => {
    await browser?.close();
    await deployment.close();
  });

  test('renders only the visible rows of 10,000 sites, and reaches the others by keyboard', async () => {
    await page.getByText(/nodes at 10,000 sites$/).waitFor();
    await page.getByRole('link', { name: 'Sites 270 offline' }).waitFor();
    assert.ok((await page.getByRole('listitem').count()) < 40);
    assert.equal(await page.evaluate('document.documentElement.scrollHeight'), 760);
    await page.locator('h2 button').first().focus();
    await page.keyboard.press('End');
    await page.locator('li[aria-posinset="10000"] :focus').waitFor();
    assert.match(String(await focusedText()), /^pune-store-/);
    // The last site is one machine, whose name is a link.
    await page.locator('h2 button').last().focus();
    await page.keyboard.press('ArrowRight');
    await page.locator(':focus[aria-expanded=true]').waitFor();
    await page.keyboard.press('ArrowDown');
    await page.locator('li[aria-setsize]:focus-within .node-row').waitFor();
    await assertAccessible(page, 'sites');
  });

  test('keeps the filters in the URL and the favourites in the browser', async () => {
    await page.getByRole('searchbox').fill('datacenter');
    await page.getByLabel('Protocol').selectOption('ssh');
    await press('Favourite: datacenter');
    await page.reload();
    await page.getByRole('button', { name: 'Show all 206 nodes' }).click();
    await page.getByRole('button', { name: 'Terminal on rack-9.datacenter' }).waitFor();
    assert.equal(await page.getByLabel('Protocol').inputValue(), 'ssh');
    await page.goto(`${address}/?view=favourites`);
    await page.getByText('206 nodes at 1 of 10,000 sites').waitFor();
    await page.goto(`${address}/?status=offline`);
    await page.getByText(/at 270 of 10,000 sites$/).waitFor();
  });

  test('counts the nodes that a row hides on a phone', async (t) => {
    t.after(() => page.setViewportSize({ width: 1_280, height: 760 }));
    await page.setViewportSize({ width: 390, height: 780 });
    await page.goto(`${address}/?q=datacenter&fold=all`);
    await page.locator('.node-summary', { hasText: '206 nodes' }).waitFor();
  });

  test('describes a machine, and lists its site as recent', async () => {
    await page.goto(`${address}/?q=berlin`);
    await page.getByRole('link', { name: 'berlin', exact: true }).click();
    await page.getByText(hostname(), { exact: true }).waitFor();
    await page.getByRole('row', { name: /^p1 Active Direct/ }).waitFor();
    await page.getByRole('row', { name: /^tester .*All nodes and ports/ }).waitFor();
    await page.getByRole('img', { name: /^Latency in the last hour: peak [\d.]+ ms/ }).waitFor();
    await assertAccessible(page, 'a machine');
    await page.goBack();
    await page.getByText(/at 1 of 10,000 sites$/).waitFor();
    await page.getByRole('searchbox').fill('');
    await press('Recent');
    await page.getByRole('link', { name: 'berlin', exact: true }).click();
  });

  test('removes a machine after confirmation', async () => {
    await press('Remove machine');
    await page.getByText('This is the only machine at site berlin').waitFor();
    await press('Remove');
    await page.getByText(/nodes at 9,999 sites$/).waitFor();
    assert.deepEqual(problems, []);
    await page.goto(`${address}/machines/berlin/a1`);
    await page.getByText('the machine does not exist').waitFor();
  });
});
