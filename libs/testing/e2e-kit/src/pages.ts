import assert from 'node:assert/strict';
import axe from 'axe-core';
import type { Browser, Page } from 'playwright-core';
import { WAIT_MS } from '@xylem/testkit/deadlines';

/** Opens a page and appends its uncaught exceptions and console errors to `problems`. */
export async function openPage(browser: Browser, problems: string[]): Promise<Page> {
  const context = await browser.newContext({ viewport: { width: 1_280, height: 760 } });
  context.setDefaultTimeout(WAIT_MS);
  const page = await context.newPage();
  page.on('pageerror', (error) => problems.push(error.message));
  page.on('console', (message) => {
    // Expected errors are 401 before sign-in, 502 after a root proxy is killed, and requests that a test aborts.
    if (message.type() !== 'error' || /\b(?:401|502|ERR_FAILED)\b/.test(message.text())) return;
    problems.push(`${message.text()} at ${message.location().url}`);
  });
  return page;
}

interface Finding {
  readonly id: string;
  readonly impact: string | null;
  readonly nodes: readonly { readonly html: string }[];
}

/** Asserts that axe finds no serious or critical accessibility violation on the current screen. */
export async function assertAccessible(page: Page, where: string): Promise<void> {
  // The Content Security Policy forbids injecting a script element.
  await page.evaluate(axe.source);
  const found = await page.evaluate<readonly Finding[]>('axe.run().then(({ violations }) => violations)');
  const serious = found.filter(({ impact }) => impact === 'serious' || impact === 'critical');
  const lines = serious.map(({ id, nodes }) => `${id}: ${nodes.map(({ html }) => html.slice(0, 160)).join(' | ')}`);
  assert.deepEqual(lines, [], where);
}

/** Chooses an item of the menu, and then one of its views. */
export async function openScreen(page: Page, item: string, view?: string): Promise<void> {
  await page
    .getByRole('navigation')
    .getByRole('link', { name: new RegExp(`^${item}`) })
    .click();
  if (view !== undefined) await page.getByRole('group', { name: 'Views' }).getByRole('link', { name: view }).click();
}
