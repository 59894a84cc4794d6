/** The browser that everyone shares: Chromium, which runs the web UI's own script. */
import { openBrowser } from '@xylem/e2e-kit/browser';
import { WAIT_MS } from '@xylem/testkit/deadlines';
import type { Browser, BrowserContext, Page } from 'playwright-core';
import type { Actions } from '../oracle/steps.ts';
import { exchangeTraces } from './browser-traces.ts';
import { Transcript, awaitGreeting, refused } from './channel.ts';
import type { Observation } from './channel.ts';
import { LOOPBACK } from './nodes.ts';
import type { People } from './people.ts';

const TOO_OLD = { status: 403, json: { error: 'Sign in again to make this change.', code: 'login-too-old' } };

export class SharedBrowser {
  readonly #root: string;
  readonly #people: People;
  /** The mark of each app's latest visitor. */
  readonly #visitors = new Map<string, string>();
  #browser: Browser | undefined;
  #profile: BrowserContext | undefined;

  constructor(root: string, people: People) {
    this.#root = root;
    this.#people = people;
  }

  signIn({ user, via }: Actions['signIn']): Promise<void> {
    const person = this.#people.person(user);
    const submit = async (page: Page, password: string): Promise<void> => {
      const fields = page.locator('[type=password]');
      await fields.first().waitFor();
      if (via === 'form') await page.locator('[name=user]').fill(user);
      for (const field of await fields.all()) await field.fill(password);
      await page.keyboard.press('Enter');
      await fields.first().waitFor({ state: 'detached' });
    };
    return this.#people.inOwnSecond(user, () =>
      this.#inTab(async (page) => {
        // A registry answers like this 15 minutes after a login, which makes the web UI open the dialog.
        if (via === 'dialog') await page.route('**/api/account', (route) => route.fulfill(TOO_OLD), { times: 1 });
        await page.goto(`http://${this.#root}/${via === 'invitation' ? `invite#${person.invitation}` : 'account'}`);
        if (via !== 'invitation') return submit(page, person.password);
        return this.#people.choosePassword(user, (password) => submit(page, password));
      }),
    );
  }

  signOut(): Promise<void> {
    return this.#inTab(async (page) => {
      await page.goto(`http://${this.#root}/account`);
      await page.getByRole('navigation').getByRole('button', { name: 'Sign out', exact: true }).click();
      await page.locator('[name=user]').waitFor();
    });
  }

  /** Opens an app in a new tab, as the person with this mark. The tab stays open with a WebSocket if `isKept`. */
  async visit(host: string, mark: string, isKept: boolean): Promise<Observation> {
    const isReturning = this.#visitors.get(host) === mark;
    // Even a visit that ends in a refusal may have entered the app.
    if (!isReturning) this.#visitors.delete(host);
    const page = await this.#openTab();
    const close = (): void => void page.close().catch(() => undefined);
    try {
      await page.goto(`http://${host}/`, { waitUntil: 'commit' });
      // Apart from the app's greeting, a visit can end at the sign-in form, an error page or a second-factor dialog.
      const refusal = page.getByRole('heading').filter({ hasNotText: /^Opening / });
      const shown = await page
        .getByText(/^hello /)
        .or(refusal)
        .first()
        .innerText();
      const [, greeting] = /^hello (.*);/.exec(shown) ?? [];
      const faults = greeting === undefined ? '' : await exchangeTraces(page, mark, isReturning);
      if (greeting !== undefined) this.#visitors.set(host, mark);
      if (greeting !== undefined && faults === '' && isKept) return await greetOnWebSocket(page, host, close);
      close();
      return greeting === undefined ? refused(shown) : { kind: 'allowed', detail: `${greeting}${faults}` };
    } catch (error) {
      close();
      throw error;
    }
  }

  /** Discards the cookies, the storage and the tabs. */
  async reset(): Promise<void> {
    await this.#profile?.close();
    this.#profile = undefined;
    this.#visitors.clear();
  }

  async close(): Promise<void> {
    await this.#browser?.close();
  }

  async #openTab(): Promise<Page> {
    this.#browser ??= await openBrowser([`--host-resolver-rules=MAP *.localhost ${LOOPBACK}`]);
    this.#profile ??= await this.#browser.newContext();
    this.#profile.setDefaultTimeout(WAIT_MS);
    return this.#profile.newPage();
  }

  async #inTab(use: (page: Page) => Promise<void>): Promise<void> {
    const page = await this.#openTab();
    try {
      await use(page);
    } finally {
      await page.close();
    }
  }
}

async function greetOnWebSocket(page: Page, host: string, close: () => void): Promise<Observation> {
  const transcript = new Transcript();
  await page.exposeFunction('received', (text: string) => transcript.add(text));
  await page.exposeFunction('ended', () => transcript.end('the WebSocket was closed'));
  await page.evaluate(`socket = Object.assign(new WebSocket('ws://${host}/'), {
    onmessage: ({ data }) => data.text().then(received),
    onclose: () => ended(),
  })`);
  // The node takes the first byte of a message for the number of a stream.
  const send = (data: string | Buffer): Promise<unknown> =>
    page.evaluate(`socket.send(${JSON.stringify(`0${String(data)}`)})`);
  return awaitGreeting({ transcript, close, write: (data) => void send(data).catch(() => undefined) });
}
