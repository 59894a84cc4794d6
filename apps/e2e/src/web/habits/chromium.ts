import assert from 'node:assert/strict';
import { test } from 'node:test';
import { openBrowser } from '@xylem/e2e-kit/browser';
import type { Page } from 'playwright-core';
import type { Tab } from './browser.ts';
import { WAYS, checkHabits } from './check.ts';

const FLAGS = [
  '--no-proxy-server',
  '--host-resolver-rules=MAP *.localhost 127.0.0.1, MAP * ~NOTFOUND, EXCLUDE 127.0.0.1',
];

const toTab = (page: Page): Tab => ({
  goto: (url) => page.goto(url),
  evaluate: async (expression, where) =>
    (page.frames()[where === 'frame' ? 1 : 0] ?? assert.fail('the page has no frame')).evaluate(expression),
  nextDownload: async () => {
    const download = await page.waitForEvent('download');
    return { name: download.suggestedFilename(), path: await download.path() };
  },
  close: () => page.close(),
});

/** Declares the test of one tier. CI checks the habits behind the sign-in. */
export function testChromiumHabits(tier: 'long' | 'extended'): void {
  const ways = WAYS.filter((way) => (way === 'sign-in') === (tier === 'long'));
  test('browser habits in Chromium', async (t) => {
    const browser = await openBrowser(FLAGS);
    t.after(() => browser.close());
    await checkHabits(t, ways, async () => {
      const context = await browser.newContext({ viewport: { width: 400, height: 300 } });
      return {
        openTab: () => context.newPage().then(toTab),
        deleteCookies: (domain) => context.clearCookies({ domain }),
        close: () => context.close(),
      };
    });
  });
}
