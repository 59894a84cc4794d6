import assert from 'node:assert/strict';
import axe from 'axe-core';
import type { Browser, Page } from 'playwright-core';

const DEADLINE_MS = 15_000;

/** A page that fails its test by errors of its own. */
export async function openPage(browser: Browser, problems: string[]): Promise<Page> {
  const context = await browser.newContext({ viewport: { width: 1_280, height: 760 } });
  context.setDefaultTimeout(DEADLINE_MS);
  const page = await context.newPage();
  page.on('pageerror', (error) => problems.push(error.message));
  page.on('console', (message) => {
    // A page that asks whether it is signed in, and is not, has not failed; nor has one whose root proxy has gone, or whose request a test has cut.
    if (message.type() === 'error' && !/\b(?:401|502|ERR_FAILED)\b/.test(message.text())) problems.push(message.text());
  });
  return page;
}

interface Finding {
  readonly id: string;
  readonly impact: string | null;
  readonly nodes: readonly { readonly html: string }[];
}

/** Fails by what keeps people with a screen reader, a keyboard or weak eyes from using the page as it is now. */
export async function assertAccessible(page: Page, where: string): Promise<void> {
  // Not as a script element, which the page's rules forbid.
  await page.evaluate(axe.source);
  const found = (await page.evaluate('axe.run().then(({ violations }) => violations)')) as readonly Finding[];
  const serious = found.filter(({ impact }) => impact === 'serious' || impact === 'critical');
  const lines = serious.map(({ id, nodes }) => `${id}: ${nodes.map(({ html }) => html.slice(0, 160)).join(' | ')}`);
  assert.deepEqual(lines, [], where);
}
