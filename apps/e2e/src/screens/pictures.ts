import { userInfo } from 'node:os';
import { join } from 'node:path';
import type { Page } from 'playwright-core';
import { assertAccessible, openScreen } from '@xylem/e2e-kit/pages';
import { captureAccess } from './access.ts';
import { captureSites } from './sites.ts';

const SIZES = { wide: { width: 1_280, height: 760 }, narrow: { width: 390, height: 780 } } as const;

/** Saves screenshots of the web UI in a directory. */
export class Pictures {
  readonly #page: Page;
  readonly #directory: string;

  constructor(page: Page, directory: string) {
    this.#page = page;
    this.#directory = directory;
  }

  /** Captures every screen. `key` is the private key for logging in to web.berlin. */
  async visit(key: string): Promise<void> {
    const page = this.#page;
    await captureSites(page, (name) => this.take(name));
    await this.#press('Connect to web.berlin');
    await this.take('connect');
    await this.#press('Close');
    await this.#press('Add a site');
    await page.getByLabel('Site name').fill('lisbon');
    await this.#press('Continue');
    await page.getByText(/^echo xylem-join\.\S+ \| xylem join$/).waitFor();
    await this.take('add-site');
    await this.#press('Close');
    await this.#press('Terminal on vault.berlin');
    await page.getByLabel('SSH user name').waitFor();
    await this.take('log-in');
    await this.#logIn(key);
    await page
      .locator('.xterm-rows')
      .getByText(/[#$] ?$/)
      .first()
      .waitFor();
    await page.locator('.xterm-helper-textarea').pressSequentially('ls --color=always /usr; uptime\n');
    await page.locator('.xterm-rows').getByText('load average').waitFor();
    await this.take('terminal');
    // This window gives the recording a terminal of about 140 columns and 70 rows.
    await page.setViewportSize({ width: 1_340, height: 1_340 });
    await page.locator('.xterm-rows > :nth-child(60)').waitFor();
    await page.locator('.xterm-helper-textarea').pressSequentially('ls -l /etc | head -60; echo size $(stty size)\n');
    await page
      .locator('.xterm-rows')
      .getByText(/size \d+/)
      .waitFor();
    await this.#confirmation('Close vault.berlin', 'confirm-close-terminal');
    await this.#press('Share');
    await page.getByText('/watch/').waitFor();
    await this.take('share');
    await this.#press('Close');
    await openScreen(page, 'Sites');
    await page.getByRole('searchbox').fill('berlin');
    await page.getByRole('link', { name: 'Files on web.berlin' }).click();
    await this.#logIn(key);
    await page.getByRole('link', { name: 'web.berlin', exact: true }).click();
    await page.getByRole('link', { name: 'etc', exact: true }).click();
    await page.getByRole('button', { name: 'hosts', exact: true }).waitFor();
    await this.take('files');
    await page.getByRole('button', { name: 'hosts', exact: true }).click();
    await page.locator('pre').waitFor();
    await this.take('text');
    await page.goto(new URL('/ssh/p1', page.url()).href);
    await page.getByText(/^p1\./).waitFor();
    await this.take('ssh');
    await openScreen(page, 'Sites', 'Mesh');
    await page.locator('.cell').first().click();
    await this.take('mesh');
    await openScreen(page, 'Activity', 'Connections');
    await page.getByRole('rowheader').first().waitFor();
    await this.take('connections');
    await this.#confirmation('End: vault.berlin:22', 'confirm-end-connection');
    await openScreen(page, 'Activity', 'Recordings');
    await page.getByLabel('Search names and output').fill('load average');
    await page.locator('.found').waitFor();
    await this.take('recordings');
    await page.locator('.found a').first().click();
    await page.getByLabel('Search the transcript').fill('size');
    await page.getByRole('button', { name: /size \d+/ }).click();
    await page
      .locator('.xterm-rows')
      .getByText(/size \d+/)
      .waitFor();
    await this.take('recording');
    await openScreen(page, 'Audit', 'Events');
    await page.locator('summary').first().waitFor();
    await this.take('audit');
    await openScreen(page, 'Activity', 'Sessions');
    await page.getByRole('region', { name: 'Sessions' }).waitFor();
    await this.take('audit-sessions');
    await captureAccess(page, (name) => this.take(name));
    await this.#administer();
    await page.getByRole('link', { name: 'you Account' }).click();
    await page.getByRole('button', { name: 'Add a passkey' }).waitFor();
    await this.take('account');
  }

  async #administer(): Promise<void> {
    const page = this.#page;
    await openScreen(page, 'Users');
    await this.#press('Add a user');
    await page.getByLabel('Name').fill('carol');
    await page.getByLabel('Groups').fill('dba, ops');
    await this.take('user');
    await page.keyboard.press('Enter');
    await page.getByRole('heading', { name: 'User carol added' }).waitFor();
    await this.#press('Close');
    await page.getByRole('rowheader', { name: 'carol' }).waitFor();
    await this.take('users');
    await this.#press('Change carol');
    await this.#confirmation('Remove: carol', 'confirm-remove-user');
    await this.#press('Close');
    await page.getByRole('link', { name: 'Policy' }).click();
    await page.getByLabel('User').fill('carol');
    await page.getByLabel('Node').fill('web.berlin');
    await this.#press('Check access');
    await page.getByText(/^(Allowed|Denied)$/).waitFor();
    await this.take('policy');
    const policy = page.getByRole('textbox', { name: 'Policy' });
    await policy.press('Control+End');
    await page.keyboard.insertText('\n# edited\n');
    await this.#confirmation('Review changes', 'confirm-policy');
    await this.#confirmation('Discard edits', 'confirm-discard');
    await openScreen(page, 'Settings', 'Certificates');
    await page.getByRole('row', { name: 'p1 Root proxy' }).waitFor();
    await this.take('certificates');
    await this.#confirmation('Revoke: root proxy p1', 'confirm-revoke');
    await openScreen(page, 'Settings', 'CA rotation');
    await page.getByText('No CA rotation is in progress.').waitFor();
    await this.take('authority');
  }

  /** Opens a confirmation dialog, takes its picture and cancels it. */
  async #confirmation(button: string, name: string): Promise<void> {
    await this.#press(button);
    await this.#page.locator('dialog .danger[aria-disabled=false]').waitFor();
    await this.take(name);
    await this.#press('Cancel');
  }

  #press(name: string): Promise<void> {
    return this.#page.getByRole('button', { name, exact: true }).first().click();
  }

  async #logIn(key: string): Promise<void> {
    const page = this.#page;
    await page.getByLabel('SSH user name').fill(userInfo().username);
    await page.getByRole('button', { name: 'Use a private key' }).click();
    await page.getByLabel('Private key, pasted').fill(key);
    await page.getByRole('button', { name: 'Connect' }).click();
  }

  /** Captures the current screen in the light and dark themes, at both widths, and checks each with axe. */
  async take(name: string): Promise<void> {
    const page = this.#page;
    for (const colorScheme of ['dark', 'light'] as const) {
      await page.emulateMedia({ colorScheme, reducedMotion: 'reduce' });
      for (const [size, viewport] of Object.entries(SIZES).toReversed()) {
        await page.setViewportSize(viewport);
        await page.screenshot({ path: join(this.#directory, `${name}-${size}-${colorScheme}.png`) });
        await assertAccessible(page, `${name}, ${size}, ${colorScheme}`);
      }
    }
  }
}
