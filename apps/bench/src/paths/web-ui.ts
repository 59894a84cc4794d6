/** Drives the web UI in Chromium. */
import { openBrowser } from '@xylem/e2e-kit/browser';
import type { BrowserContextOptions, Page } from 'playwright-core';
import { DISTANT_HOST } from '../distance.ts';
import { READY_MS, portOfAddress } from '../run.ts';
import { HOSTS } from './scene.ts';
import type { Scene } from './scene.ts';
import { lazily } from './trial.ts';
import type { Trial } from './trial.ts';

/** A condition that holds when a screen shows its data. */
export const IS_PAINTED = `document.querySelector('main h1') && !document.querySelector('main .waiting')`;

export class WebUi {
  readonly #scene: Scene;

  constructor(scene: Scene) {
    this.#scene = scene;
  }

  get origin(): string {
    return `https://${HOSTS.ui}:${portOfAddress(this.#scene.root)}`;
  }

  /** Returns a blank page of the signed-in user, with an empty cache and no connections. It closes with the trial. */
  async newPage(trial: Trial): Promise<Page> {
    const options: BrowserContextOptions = {
      storageState: await this.#signIn(),
      viewport: { width: 1_280, height: 760 },
    };
    const page = await (await this.#browser()).newPage(options);
    trial.cleanup.defer(() => page.context().close());
    return page;
  }

  /** Opens a screen, and waits until `condition` holds. */
  async open(trial: Trial, path: string, condition = IS_PAINTED): Promise<Page> {
    const page = await this.newPage(trial);
    await page.goto(`${this.origin}${path}`);
    await trial.limit(() => waitInPage(page, condition));
    return page;
  }

  readonly #browser = lazily(async () => {
    const browser = await openBrowser([`--host-resolver-rules=MAP *.test ${DISTANT_HOST}`]);
    this.#scene.cleanup.defer(() => browser.close());
    return browser;
  });

  readonly #signIn = lazily(async () => {
    const { proxy, rig } = this.#scene;
    const response = await fetch(`http://${proxy.addresses.public}/api/link`, {
      method: 'POST',
      headers: { authorization: `Bearer ${rig.accessToken}` },
      signal: AbortSignal.timeout(READY_MS),
    });
    if (!response.ok) throw new Error(`cannot create a sign-in link: ${await response.text()}`);
    await using context = await (await this.#browser()).newContext();
    const page = await context.newPage();
    await page.goto(`${this.origin}/#link=${((await response.json()) as { link: string }).link}`);
    await page.getByRole('button', { name: 'Sign out' }).waitFor();
    return await context.storageState();
  });
}

/**
 * Resolves with the page's `performance.now()` after the first frame in which an expression is truthy. Playwright's own
 * waits poll too rarely for a measurement.
 */
export function waitInPage(page: Page, condition: string): Promise<number> {
  return page.evaluate<number>(`new Promise((resolve) => {
    const check = () => (${condition}) ? setTimeout(() => resolve(performance.now())) : requestAnimationFrame(check);
    requestAnimationFrame(check);
  })`);
}

/** Returns the condition that an element contains a text. */
export function shows(selector: string, text: string): string {
  return `document.querySelector(${JSON.stringify(selector)})?.textContent.includes(${JSON.stringify(text)})`;
}

/** Times a page from the start of its navigation until `condition` holds. */
export async function timeLoad(trial: Trial, page: Page, url: string, condition: string): Promise<void> {
  const load = (): Promise<number> => page.goto(url, { waitUntil: 'commit' }).then(() => waitInPage(page, condition));
  trial.samplesMs.push(await trial.limit(load));
}

/** Times each key from its press until the condition for the text so far holds. */
export async function timeKeys(
  trial: Trial,
  page: Page,
  keys: string,
  isShown: (typed: string) => string,
): Promise<void> {
  await page.evaluate(`addEventListener('keydown', ({ timeStamp }) => (window.pressedAt = timeStamp), true)`);
  for (let count = 1; count <= keys.length; count += 1) {
    const shown = waitInPage(page, isShown(keys.slice(0, count)));
    const [shownAt] = await trial.limit(() => Promise.all([shown, page.keyboard.press(keys.charAt(count - 1))]));
    trial.samplesMs.push(shownAt - (await page.evaluate<number>('pressedAt')));
  }
}
