/** Two administrators use Files and Terminals on real SSH servers, with late answers and lost connections. */
import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { randomBytes } from 'node:crypto';
import * as fs from 'node:fs';
import { userInfo } from 'node:os';
import { dirname, join } from 'node:path';
import { after, before, describe, test } from 'node:test';
import type { Browser, Page, Request } from 'playwright-core';
import { openBrowser } from '@xylem/e2e-kit/browser';
import { JoinedDeployment } from '@xylem/e2e-kit/joined-deployment';
import { assertAccessible, openPage } from '@xylem/e2e-kit/pages';
import { PASSWORD, signInAs } from '@xylem/e2e-kit/small-fleet';
import { startSshd } from '@xylem/testkit';
import type { SshdProcess } from '@xylem/testkit';
import { eventually } from '@xylem/testkit/eventually';

const ME = userInfo().username;
const IS_ROOT = process.getuid?.() === 0;
const WWW_DATA = 33;
const POLICY = `admins: [tester, erin]
rules: [{ name: all, allow: [everyone], sites: ['*'], nodes: ['*'], logins: [${IS_ROOT ? 'root, www-data' : ME}] }]
`;

describe('files and terminals', () => {
  let deployment: JoinedDeployment;
  let [web, db]: SshdProcess[] = [];
  let agent: Awaited<ReturnType<JoinedDeployment['startAgent']>>;
  let browser: Browser | undefined;
  let [page, erin]: Page[] = [];
  let root = '';
  const problems: string[] = [];
  const home = (sshd: SshdProcess, name = ''): string => join(deployment.directory, sshd === web ? 'web' : 'db', name);

  async function startAgent(): Promise<void> {
    const spares = Array.from({ length: 60 }, (_, index) => ({ name: `x${index}`, port: 22, address: web.address }));
    const nodes = [
      { name: 'web', port: 22, address: web.address },
      { name: 'db', port: 2222, address: db.address },
      { name: 'git', port: 2200, address: db.secondAddress },
    ];
    agent = await deployment.startAgent('berlin', 'a1', root, { nodes: [...nodes, ...spares] });
  }

  before(async () => {
    deployment = await JoinedDeployment.create({ certificateTtlMs: 3_600_000, policy: POLICY });
    await deployment.startRegistry();
    root = (await deployment.startProxy('p1')).addresses.public;
    [web, db] = await Promise.all(
      ['web', 'db'].map((name) => {
        const start = join(deployment.directory, name);
        fs.mkdirSync(start);
        const config = [`Subsystem sftp internal-sftp -d ${start}`];
        return startSshd({ config, hasSecondPort: true });
      }),
    );
    await deployment.joinAgent('berlin', 'a1', root);
    await startAgent();
    await deployment.xylem(['users', 'add', 'erin', '--password-file', '-', ...deployment.adminFlags], PASSWORD);
    const config = join(deployment.directory, 'tester', 'client.yaml');
    for (const [sshd, node] of [
      [web, 'web.berlin'],
      [db, 'db.berlin'],
      [db, 'git.berlin'],
    ] as const) {
      const { out, err } = await deployment.xylem(['--config', config, 'ssh-authority', node]);
      assert.match(out, /^ssh-ed25519 /, err);
      fs.appendFileSync(join(sshd.directory, 'authorities'), out);
    }
    browser = await openBrowser();
    [page, erin] = [await openPage(browser, problems), await openPage(browser, problems)];
    await Promise.all([signInAs(page, `http://${root}`, 'tester'), signInAs(erin, `http://${root}`, 'erin')]);
  });
  after(async () => {
    await browser?.close();
    await deployment.close();
    await Promise.all([web.dispose(), db.dispose()]);
  });

  const button = (name: string, on = page) => on.getByRole('button', { name, exact: true });
  const read = (path: string): string => fs.readFileSync(path, 'utf8');

  async function open(folder: string, on = page): Promise<void> {
    await on.goto(`http://${root}/files/p1/web.berlin:22${folder}`);
    await button('Upload', on).waitFor();
  }

  /** Every chosen file has the same modification time, as the files of a reproducible build have. */
  async function choose(name: string, content: string | Buffer, on = page): Promise<void> {
    const path = join(fs.mkdtempSync(join(deployment.directory, 'local-')), name);
    fs.writeFileSync(path, content);
    fs.utimesSync(path, 1, 1);
    await on.locator('input[type=file]').setInputFiles(path);
  }

  /** Delays the answer to the next such request. `held` resolves when the root proxy has answered. */
  async function hold(url: RegExp): Promise<{ held: Promise<void>; release: () => Promise<void> }> {
    const [held, released, sent] = [0, 1, 2].map(() => Promise.withResolvers<void>());
    const handle: Parameters<Page['route']>[1] = async (route) => {
      const response = await route.fetch();
      held.resolve();
      await released.promise;
      sent.resolve(route.fulfill({ response }));
    };
    await page.route(url, handle, { times: 1 });
    return { held: held.promise, release: () => (released.resolve(), sent.promise) };
  }

  test("a late answer does not put one machine's files under another's name", async () => {
    for (const sshd of [web, db]) fs.writeFileSync(home(sshd, 'report'), '');
    fs.writeFileSync(home(web, 'only-on-web'), '');
    fs.symlinkSync('report', home(db, 'latest'));
    await page.getByRole('searchbox').fill('web');
    const late = await hold(/web\.berlin:22\/list/);
    await page.getByRole('link', { name: 'Files on web.berlin' }).click();
    await late.held;
    await page.goBack();
    await page.getByRole('searchbox').fill('db');
    await page.getByRole('link', { name: 'Files on db.berlin' }).click();
    await page.getByRole('row', { name: /latest Link/ }).waitFor();
    await late.release();
    await button('Delete report').click();
    await page.getByText(`The file ${home(db, 'report')} on db.berlin:2222 is deleted.`).waitFor();
    await button('Delete').click();
    await button('Delete report').waitFor({ state: 'detached' });
    assert.deepEqual([fs.existsSync(home(web, 'report')), fs.existsSync(home(db, 'report'))], [true, false]);
    assert.equal(await page.getByText('only-on-web').count(), 0);
  });

  test('a listing that arrives out of order does not bring back a renamed file', async () => {
    await open(home(web));
    const late = await hold(/\/list\?/);
    await page.evaluate(`document.dispatchEvent(new Event('visibilitychange'))`);
    await late.held;
    await button('Rename only-on-web').click();
    await page.getByLabel('Name', { exact: true }).fill('100%');
    await page.keyboard.press('Enter');
    await button('Rename 100%').waitFor();
    await late.release();
    await assertAccessible(page, 'files');
    assert.equal(await button('Rename only-on-web').count(), 0);
  });

  test('Replace writes a file of the same size and time that another administrator has just uploaded', async () => {
    const path = home(web, 'app.conf');
    await open(home(web), erin);
    await choose('app.conf', 'port=1', erin);
    await erin.getByText('1 of 1 file uploaded').waitFor();
    fs.utimesSync(path, 1, 1);
    fs.chmodSync(path, 0o640);
    if (IS_ROOT) fs.chownSync(path, WWW_DATA, 4_243);
    const identify = ({ ino, uid, gid, mode } = fs.statSync(path)): number[] => [ino, uid, gid, mode];
    const earlier = identify();
    await choose('app.conf', 'port=2');
    await button('Replace').click();
    await page.getByText('1 of 1 file uploaded').waitFor();
    assert.deepEqual([read(path), identify()], ['port=2', earlier]);
  });

  test("a folder that has taken a file's name is neither deleted nor replaced", async () => {
    await button('Delete 100%').click();
    fs.rmSync(home(web, '100%'));
    fs.mkdirSync(home(web, '100%'));
    await button('Delete').click();
    await page.getByText('Nothing was deleted.').waitFor();
    await choose('100%', randomBytes(3_000_000));
    await button('Replace').click();
    await page.getByText('A folder has this name.').waitFor();
    assert.deepEqual(fs.readdirSync(home(web)).toSorted(), ['100%', 'app.conf', 'report']);
    await open(home(web, '100%'));
    await page.getByText('This folder is empty').waitFor();
  });

  test('Stop leaves the old file whole, and no partial file', async () => {
    await open(home(web));
    const late = await hold(/\/upload\?/);
    await choose('app.conf', randomBytes(1_000_000));
    await button('Replace').click();
    await late.held;
    assert.equal(fs.readdirSync(home(web)).length, 4);
    await button('Stop').click();
    await eventually('the removal of the partial file', () => fs.readdirSync(home(web)).length === 3);
    assert.equal(read(home(web, 'app.conf')), 'port=2');
  });

  /** Drops a new folder of random files on a new folder of the node. `script` runs in the page first. */
  async function dropFolder(
    sizes: Readonly<Record<string, number>>,
    script = '',
  ): Promise<{ assertArrived: () => Promise<void> }> {
    const [here, there] = ['local-', 'remote-'].map((prefix) => fs.mkdtempSync(join(deployment.directory, prefix)));
    for (const [name, bytes] of Object.entries(sizes)) {
      fs.mkdirSync(dirname(join(here, 'top', name)), { recursive: true });
      if (name.endsWith('/')) fs.mkdirSync(join(here, 'top', name));
      else fs.writeFileSync(join(here, 'top', name), randomBytes(bytes));
    }
    await open(there);
    await page.evaluate(script);
    const devices = await page.context().newCDPSession(page);
    const data = { items: [], files: [join(here, 'top')], dragOperationsMask: 1 };
    for (const type of ['dragEnter', 'dragOver', 'drop'] as const)
      await devices.send('Input.dispatchDragEvent', { type, x: 600, y: 400, data });
    const count = Object.keys(sizes).length;
    return {
      assertArrived: async () => {
        await page.getByText(`${count} of ${count} files uploaded`).waitFor();
        execFileSync('diff', ['-r', here, there]);
      },
    };
  }

  test('300 small files take a few requests', async () => {
    const requests: string[] = [];
    const note = (request: Request): void => {
      if (request.method() === 'POST' && request.url().includes('/api/files/')) requests.push(request.url());
    };
    page.on('request', note);
    const names = Array.from({ length: 300 }, (_, index) => `${index % 10}/${index % 30}/${index}.bin`);
    await (await dropFolder(Object.fromEntries(names.map((name) => [name, 4_096])))).assertArrived();
    page.off('request', note);
    // The login, and batches of the smallest size.
    assert.ok(requests.length <= 7, requests.join('\n'));
  });

  test('a large folder is shown in pages, and its search covers all of them', async () => {
    const folder = fs.mkdtempSync(join(deployment.directory, 'large-'));
    for (let index = 0; index < 250; index += 1) fs.writeFileSync(join(folder, `File-${index}`), '');
    await open(folder);
    await button('Next').click();
    await page.getByText('101–200 of 250').waitFor();
    assert.equal(await page.getByRole('rowheader').first().textContent(), 'File-100');
    await assertAccessible(page, 'a large folder');
    await page.getByRole('searchbox').fill('file-249');
    await button('Delete File-249').click();
    await button('Delete').click();
    await page.getByText('No names match “file-249”').waitFor();
    assert.equal(fs.existsSync(join(folder, 'File-249')), false);
  });

  const MIXED = { 'a/b/small': 10, 'a/empty': 0, 'a/nothing/': 0, 'c/large': 600_000, medium: 100_000 };

  test('a batch whose answer is lost is repeated, and its files do not count as taken', async () => {
    const loseAnswer = `{
      const send = fetch;
      window.fetch = async (url, options) => {
        const response = await send(url, options);
        if (!url.includes('/upload-batch?')) return response;
        window.fetch = send;
        window.lostStatus = response.status;
        throw new TypeError('Failed to fetch');
      };
      undefined;
    }`;
    await (await dropFolder(MIXED, loseAnswer)).assertArrived();
    assert.equal(await page.evaluate('window.lostStatus'), 200);
  });

  test('a root proxy that takes no batches gets the files singly', async () => {
    await page.route(/\/upload-batch\?/, (route) => route.fulfill({ status: 404, json: { error: 'Not found.' } }));
    await (await dropFolder(MIXED)).assertArrived();
    await page.unrouteAll();
  });

  test('a listing that arrives just after a change does not cancel the refresh', async () => {
    await open(home(web));
    const late = await hold(/\/list\?/);
    await page.evaluate(`document.dispatchEvent(new Event('visibilitychange'))`);
    await late.held;
    fs.writeFileSync(home(web, 'newer'), '');
    await page.evaluate(`{
      const { json } = Response.prototype;
      Response.prototype.json = async function () {
        const value = await json.call(this);
        if (!this.url.includes('/list?')) return value;
        Response.prototype.json = json;
        document.dispatchEvent(new Event('visibilitychange'));
        return value;
      };
    }`);
    await late.release();
    await button('Delete newer').waitFor();
  });

  test('after Back and "Open again" the address names the shell that is shown, which says who ended it', async () => {
    const openShell = async (host: string): Promise<string> => {
      await page.getByRole('searchbox').fill(host.slice(0, 3));
      await button(host).click();
      await button('Share').waitFor();
      return page.url();
    };
    await page.goto(`http://${root}/terminals`);
    await page.getByText('Showing 60 of 62 nodes.').waitFor();
    await assertAccessible(page, 'the chooser');
    const first = await openShell('db.berlin:2222');
    await button('New terminal').click();
    assert.notEqual(await openShell('web.berlin'), first);
    await page.goBack();
    await page.locator('.tab.shown').getByText('db.berlin:2222').waitFor();
    assert.equal(page.url(), first);

    await erin.goto(`http://${root}/connections`);
    // The list also has the connection of the file browser. A row stays until the list's next update.
    const rows = erin.getByRole('rowheader', { name: 'db.berlin:2222' });
    for (const left of [1, 0]) {
      await button('End: db.berlin:2222', erin).first().click();
      await button('End', erin).click();
      await eventually('the end', async () => (await rows.count()) === left);
    }
    await page.getByText('The connection was closed: ended by erin.').waitFor();
    await button('Open again').click();
    await button('Share').waitFor();
    assert.match(page.url(), /\/terminals\/p1\/./);
    assert.notEqual(page.url(), first);
  });

  test('SSH on another port has its commands and a terminal', async () => {
    await erin.goto(`http://${root}/?q=db`);
    await button('Connect to db.berlin', erin).click();
    await erin.getByText('xylem ssh -p 2222 db.berlin').waitFor();
    await erin.getByText(/^ssh -p \d+ db\.berlin:2222@/).waitFor();
    await erin.goto(`http://${root}/?q=git`);
    await button('Connect to git.berlin', erin).click();
    await button('Open a terminal, if port 2200 is SSH', erin).click();
    await button('Share', erin).waitFor();
    await erin.goBack();
    await button('Terminal on git.berlin', erin).waitFor();
  });

  test(
    "an upload outlives the agent's death, and keeps its account",
    { skip: !IS_ROOT && 'requires root' },
    async () => {
      const [folder, content] = [join(web.directory, 'shared'), randomBytes(1_000_000)];
      fs.mkdirSync(folder);
      for (const path of [web.directory, folder]) fs.chmodSync(path, path === folder ? 0o777 : 0o755);
      await open(folder);
      await button('Open as www-data').click();
      await page.getByText('as www-data', { exact: true }).waitFor();
      const late = await hold(/\/upload\?/);
      await choose('first', content);
      await late.held;
      agent.kill('SIGKILL');
      await late.release();
      await erin.goto(`http://${root}/terminals`);
      await button('New terminal', erin).click();
      await erin.getByText('No node that offers SSH is online').waitFor();
      // The root proxy holds the connection until it learns that the new agent cannot resume it.
      await Promise.all([page.getByText('Interrupted. Resuming automatically…').waitFor(), startAgent()]);
      await page.getByText('1 of 1 file uploaded').waitFor();
      assert.ok(fs.readFileSync(join(folder, 'first')).equals(content));

      // Another tab's choice does not change this one's, not even across a reload.
      const other = await page.context().newPage();
      await open(folder, other);
      await button('Open as root', other).click();
      await other.getByText('as root', { exact: true }).waitFor();
      await open(folder);
      await choose('second', 'text');
      await button('Delete second').waitFor();
      const owners = fs.readdirSync(folder).map((name) => [name, fs.statSync(join(folder, name)).uid]);
      assert.deepEqual(Object.fromEntries(owners), { first: WWW_DATA, second: WWW_DATA });
    },
  );

  test("an upload and its folder outlive the session's root proxy", async () => {
    const [{ service }, content] = [await deployment.startProxy('p2'), randomBytes(1_000_000)];
    const tab = await openPage(browser, []);
    await tab.route('**/api/sign-in', (route) => route.continue({ url: `http://${root}/at/p2/api/sign-in` }), {
      times: 1,
    });
    await signInAs(tab, `http://${root}`, 'erin');
    await tab.getByText('via p2').waitFor();
    await tab.goto(`http://${root}/files/p2/web.berlin:22${home(web)}`);
    await button('Upload', tab).waitFor();
    const killProxy: Parameters<Page['route']>[1] = async (route) => {
      service.kill('SIGKILL');
      await service.exited;
      await route.continue();
    };
    await tab.route(/\/upload\?.*&at=[1-9]/, killProxy, { times: 1 });
    await choose('moved', content, tab);
    await button('Delete moved', tab).waitFor();
    assert.ok(fs.readFileSync(home(web, 'moved')).equals(content));
    await tab.locator('a[href^="/at/p1/api/files/"]', { hasText: 'Download all' }).waitFor();
  });

  test('no page has thrown an error', () => {
    assert.deepEqual(
      problems.filter((problem) => !/status of (?:404|409|503)/.test(problem)),
      [],
    );
  });
});
