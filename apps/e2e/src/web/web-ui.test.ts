/**
 * Tests the web UI in a real browser against real processes: sign-in, terminals, files, recordings and administration.
 */
import assert from 'node:assert/strict';
import { execFile, execFileSync } from 'node:child_process';
import { randomBytes } from 'node:crypto';
import { once } from 'node:events';
import { appendFileSync, copyFileSync, mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { userInfo } from 'node:os';
import { join } from 'node:path';
import { after, before, describe, test } from 'node:test';
import { promisify } from 'node:util';
import { EVENT } from '@xylem/service';
import { LocalOidcProvider, startSshd, isRunning } from '@xylem/testkit';
import type { SshdProcess } from '@xylem/testkit';
import { WAIT_MS } from '@xylem/testkit/deadlines';
import { eventually } from '@xylem/testkit/eventually';
import { UserService, WorkloadService } from '@xylem/wire/admin';
import { UpgradeService } from '@xylem/wire/upgrade';
import type { Browser, Page } from 'playwright-core';
import { xylemCommand, SSH_PORT, Balancer } from '@xylem/harness';
import { openBrowser } from '@xylem/e2e-kit/browser';
import { assertAccessible, openPage, openScreen } from '@xylem/e2e-kit/pages';
import { JoinedDeployment } from '@xylem/e2e-kit/joined-deployment';
import type { JoinedProxy } from '@xylem/e2e-kit/joined-deployment';
import { PASSWORD, signInAs } from '@xylem/e2e-kit/small-fleet';

const HOUR_MS = 3_600_000;
/** An sshd that does not run as root accepts only its own user. */
const ME = userInfo().username;
const APP = 'wiki.localhost';
const run = promisify(execFile);
const POLICY = `admins: [tester]
apps: { ${APP}: { upstream: 'wiki.berlin:80', plainIdentityHeaders: true } }
rules:
  - { name: all, allow: [everyone], leaves: ['*'], nodes: ['*'], logins: [${ME}, zoe] }
  - { name: watched, record: [everyone], leaves: ['*'], nodes: [vault] }
`;

describe('the web UI', () => {
  let deployment: JoinedDeployment;
  let proxies: readonly JoinedProxy[];
  let sshd: SshdProcess;
  let userKey: string;
  let browser: Browser | undefined;
  let page: Page;
  const problems: string[] = [];
  const wiki = createServer(({ headers, url }, response) => {
    response.setHeader('content-type', 'text/html').end(`<h1>${String(headers['xylem-user'])} at ${url}</h1>`);
  });
  /** Sends each browser connection to a different root proxy. */
  const balancer = new Balancer();
  let provider: LocalOidcProvider;
  let address = '';
  /** The root proxy that the user is signed in to at the end of the suite. */
  let home = '';

  before(async () => {
    // Passkeys require a host name rather than an IP address.
    const root = `localhost:${await balancer.listen('127.0.0.1:0')}`;
    address = `http://${root}`;
    provider = await LocalOidcProvider.start([]);
    const oidc = { issuer: provider.issuer, clientId: 'xylem', userClaim: 'email', scopes: ['openid', 'email'] };
    deployment = await JoinedDeployment.create({
      certificateTtlMs: HOUR_MS,
      policy: POLICY,
      isAudited: true,
      registry: { keys: { root, oidc }, env: {} },
    });
    await deployment.startRegistry();
    proxies = [await deployment.startProxy('p1'), await deployment.startProxy('p2')];
    balancer.setBackends(proxies.map(({ addresses }) => addresses.public));
    sshd = await startSshd({ hasSecondPort: true });
    const { directory } = sshd;
    const key = join(directory, 'user_key');
    execFileSync('ssh-keygen', ['-q', '-t', 'ed25519', '-N', '', '-f', key]);
    copyFileSync(`${key}.pub`, join(directory, 'authorized_keys'));
    userKey = readFileSync(key, 'utf8');
    wiki.listen(0, '127.0.0.1');
    await once(wiki, 'listening');
    const wikiNode = { name: 'wiki', port: 80, address: `127.0.0.1:${(wiki.address() as AddressInfo).port}` };
    await deployment.joinAgent('berlin', 'a1', root);
    const nodes = Object.entries({ web: sshd.address, vault: sshd.secondAddress }).map(([name, at]) => ({
      name,
      port: SSH_PORT,
      address: at,
    }));
    await deployment.startAgent('berlin', 'a1', root, { nodes: [...nodes, wikiNode] });
    const claimed = (): true | undefined =>
      deployment.recorder.events(EVENT.claimRecorded, 'berlin/a1').length >= 2 || undefined;
    await deployment.recorder.until('both root proxies claimed', claimed, WAIT_MS);
    browser = await openBrowser();
    page = await openPage(browser, problems);
  });
  after(async () => {
    await browser?.close();
    await deployment.close();
    wiki.close();
    balancer.close();
    provider.close();
    await sshd.dispose();
  });

  const confirm = (verb: string | RegExp): Promise<void> =>
    page.getByRole('dialog').last().getByRole('button', { name: verb, exact: true }).click();

  test('signs in with a password and reports an incorrect one', async () => {
    const asked: string[] = [];
    page.on('request', (request) => asked.push(new URL(request.url()).pathname));
    await page.goto(address);
    await page.getByLabel('Name').fill('tester');
    assert.ok(!asked.includes('/api/session'), 'the first screen makes no unnecessary session request');
    await page.getByLabel('Password').fill('a guess');
    await page.getByRole('button', { name: 'Sign in' }).click();
    await page.getByText('incorrect user name or password').waitFor();
    await assertAccessible(page, 'signing in');
    await page.getByLabel('Password').fill('a long password');
    await page.keyboard.press('Enter');
    await page.getByRole('heading', { name: 'berlin' }).waitFor();
    await assertAccessible(page, 'sites');
  });

  test('explains that a sign-in link has already been used', async () => {
    assert.ok(browser);
    const other = await openPage(browser, problems);
    await other.goto(`${address}/#link=p1.used`);
    await other.getByText('This link has been used').waitFor();
    await other.context().close();
  });

  test('opens an app from the node list and by its URL, signing in if necessary', async () => {
    const opened = page.waitForEvent('popup');
    await page.getByRole('link', { name: `Open ${APP}` }).click();
    const app = await opened;
    await app.getByRole('heading', { name: 'tester at /' }).waitFor();
    await app.close();
    assert.ok(browser);
    const other = await openPage(browser, problems);
    await other.goto(`${address.replace('localhost', APP)}/pages?name=a`);
    await other.getByLabel('Name').fill('tester');
    await other.getByLabel('Password').fill('a long password');
    await other.keyboard.press('Enter');
    await other.getByRole('heading', { name: 'tester at /pages?name=a' }).waitFor();
    await other.close();
  });

  test('filters nodes while the user types and opens a working terminal', async () => {
    await page.keyboard.press('/');
    await page.keyboard.type('ssh');
    await page.getByText('echo', { exact: true }).waitFor({ state: 'detached' });
    await page.getByRole('button', { name: 'Terminal on web.berlin' }).click();
    // The SSH server does not trust the root cluster yet, so a private key is needed. The policy supplies the login
    // name.
    assert.equal(await page.getByLabel('SSH user name').inputValue(), ME);
    await page.getByText('not your Xylem password').waitFor();
    await page.getByRole('button', { name: 'Use a private key' }).click();
    await page.getByLabel('Private key, pasted').fill(userKey);
    await assertAccessible(page, 'logging in to a node');
    await page.getByRole('button', { name: 'Connect' }).click();
    await typeLine('export KEPT=$((6*7)); echo first $KEPT');
    await waitForTerminalText('first 42');
    await assertAccessible(page, 'a terminal');
  });

  test('restores the terminal after a reload through any root proxy', async () => {
    await page.reload();
    await waitForTerminalText('first 42');
    await typeLine('echo second $((KEPT+1))');
    await waitForTerminalText('second 43');
    await page.goto(address);
    await page.getByRole('link', { name: 'Terminals' }).click();
    await waitForTerminalText('second 43');
  });

  test('shows keystroke latency and shares a terminal read-only', async () => {
    await page.getByText(/^p\d \d+ ms › a1 \d+ ms › web\.berlin \d+ ms$/).waitFor();
    await page.getByRole('button', { name: 'Share' }).click();
    const link = await page.getByText(/\/watch\/p\d\//).textContent();
    const other = await page.context().newPage();
    await other.goto(link ?? '');
    await other.getByRole('heading', { name: `Watching tester at ${ME}@web.berlin` }).waitFor();
    await other.locator('.xterm-rows').getByText('second 43', { exact: true }).waitFor();
    await assertAccessible(other, 'watching');
    await page.getByRole('dialog').getByText('tester watching').waitFor();
    await page.getByRole('button', { name: 'Stop sharing' }).click();
    await other.getByText('This shell is no longer shared.').waitFor();
    await other.close();
  });

  test('accepts input without key events, such as emoji, and supports screen readers', async () => {
    await page.locator('.xterm-helper-textarea').focus();
    await page.keyboard.insertText('echo $((6*9)) 🌳é');
    await page.keyboard.press('Enter');
    await waitForTerminalText('54 🌳é');
    for (const isOn of [true, false]) {
      await page.getByRole('button', { name: 'Screen reader mode' }).press('Enter');
      const read = page.locator('.xterm-accessibility').getByText('54 🌳é', { exact: true }).first();
      await read.waitFor({ state: isOn ? 'attached' : 'detached' });
    }
    await waitForTerminalText('54 🌳é');
  });

  test('moves the focus out of a terminal with the keyboard', async () => {
    await page.getByRole('textbox', { name: 'Ctrl+F6 leaves the terminal' }).press('Control+F6');
    await page.locator('nav a:focus').getByText('Terminals').waitFor();
  });

  test('copies, pastes and follows links in a terminal', async () => {
    await page.context().grantPermissions(['clipboard-read', 'clipboard-write']);
    await page.evaluate(`navigator.clipboard.writeText('echo pasted $((6*9))')`);
    await page.locator('.xterm-helper-textarea').focus();
    await page.keyboard.press('Control+Shift+V');
    await page.keyboard.press('Enter');
    await waitForTerminalText('pasted 54');
    await page.mouse.dblclick(...(await locateLine('pasted 54')));
    await page.keyboard.press('Control+C');
    assert.equal(await page.evaluate('navigator.clipboard.readText()'), 'pasted');
    await typeLine(`clear; echo ${address}/mesh`);
    const opened = page.waitForEvent('popup');
    await waitForTerminalText(`${address}/mesh`);
    const [x, y] = await locateLine(`${address}/mesh`);
    await page.mouse.move(x, y, { steps: 3 });
    await page.locator('.xterm-cursor-pointer').waitFor();
    await page.mouse.click(x, y);
    await (await opened).close();
  });

  test('shows which agent serves each root proxy', async () => {
    await openScreen(page, 'Sites', 'Mesh');
    await page.getByText('Every site is connected to every root proxy').waitFor();
    await page.getByRole('button', { name: 'Active' }).first().click();
    await page.getByText('a1 has been the active agent at root proxy p1').waitFor();
    const changes = page.getByRole('region', { name: 'Latest changes' });
    for (const proxy of ['p1', 'p2']) await changes.getByText(`Root proxy ${proxy} joined.`).waitFor();
    await assertAccessible(page, 'the mesh');
    await page.getByRole('button', { name: 'Active' }).first().press('ArrowRight');
    await page.locator('td:last-child button:focus').waitFor();
  });

  test('terminates a connection and reports it in the terminal', async () => {
    await openScreen(page, 'Activity', 'Connections');
    // The list may also have idle connections to the app, which the root proxy keeps for reuse.
    const row = page.getByRole('rowheader', { name: 'web.berlin:22' });
    await row.waitFor();
    await assertAccessible(page, 'connections');
    await page.getByRole('button', { name: 'End: web.berlin:22' }).click();
    await page.getByText('The connection of tester is reset.').waitFor();
    await confirm('End');
    await row.waitFor({ state: 'detached' });
    await page.getByRole('link', { name: 'Terminals' }).click();
    await page.getByText('The connection was closed: ended by tester.').waitFor();
  });

  test('asks for no key when the SSH server trusts the root cluster', async () => {
    const config = join(deployment.directory, 'tester', 'client.yaml');
    for (const node of ['web.berlin', 'vault.berlin']) {
      const { out, err } = await deployment.xylem(['--config', config, 'ssh-authority', node]);
      assert.match(out, /^ssh-ed25519 /, err);
      appendFileSync(join(sshd.directory, 'authorities'), out);
    }
    await page.getByRole('button', { name: 'Open again' }).click();
    await typeLine('echo by certificate $((6*8))');
    await waitForTerminalText('by certificate 48');
  });

  test('opens a terminal as another granted account', async () => {
    await page.getByRole('button', { name: 'Open as zoe' }).click();
    await page.getByRole('button', { name: 'zoe@web.berlin' }).waitFor();
    // The node has no such account, so it refuses the certificate.
    assert.equal(await page.getByLabel('SSH user name').inputValue(), 'zoe');
    await page.getByRole('button', { name: 'Close web.berlin' }).last().click();
    await waitForTerminalText('by certificate 48');
  });

  test('keeps the emoji of a long paste, and ends a shell whose tab is closed while disconnected', async () => {
    const other = await page.context().newPage();
    let [connection, isDown] = [undefined, false];
    await other.routeWebSocket(/\/terminals\/(open|resume)\//, async (socket) => {
      connection = socket;
      if (isDown) await socket.close();
      else socket.connectToServer();
    });
    await other.goto(address);
    await other.getByRole('button', { name: 'Terminal on web.berlin' }).click();
    await other.locator('.xterm-helper-textarea').focus();
    const [file, text] = [join(sshd.directory, 'pasted'), `x${'🌳'.repeat(9_000)}`];
    await other.keyboard.type(`stty raw -echo; echo pid $$; exec cat >${file}\n`);
    const pid = /\d+/.exec(
      await other
        .locator('.xterm-rows')
        .getByText(/pid \d+/)
        .innerText(),
    )[0];
    await other.keyboard.insertText(text);
    await eventually('the paste', () => readFileSync(file, 'utf8') === text, { retryErrors: true });

    isDown = true;
    await connection.close();
    await other.getByText('Connection lost.').waitFor();
    await other.getByRole('button', { name: 'Close web.berlin' }).last().click();
    await other.getByRole('button', { name: 'End shell' }).click();
    isDown = false;
    await eventually('the end of the shell', () => !isRunning(Number(pid)));
    await other.close();
  });

  test('resumes an interrupted 100 MB upload, downloads it unchanged, and previews a text file among files with unusual names', async () => {
    const [directory, large] = [join(sshd.directory, 'files'), join(deployment.directory, 'large.bin')];
    mkdirSync(directory);
    const content = randomBytes(100_000_000);
    writeFileSync(large, content);
    writeFileSync(join(directory, '<img src=x onerror=throw(1)>'), 'a *text*');
    await openScreen(page, 'Sites');
    await page.getByRole('link', { name: 'Files on web.berlin' }).click();
    await page.getByRole('link', { name: 'web.berlin', exact: true }).waitFor();
    await page.goto(`${address}/files/p2/web.berlin:22${directory}`);
    await page.getByRole('button', { name: '<img src=x onerror=throw(1)>', exact: true }).click();
    await page.getByText('a *text*').waitFor();
    await assertAccessible(page, 'a text');
    await page.getByRole('button', { name: 'Close' }).click();
    await page.route(/\/upload\?.*&at=[1-9]/, (route) => route.abort(), { times: 1 });
    await page.locator('input[type=file]').setInputFiles(large);
    await openScreen(page, 'Sites');
    await page.getByText('Interrupted. Resuming automatically…').waitFor();
    await page.goBack();
    await page.getByText('1 of 1 file uploaded').waitFor({ timeout: WAIT_MS });
    assert.ok(readFileSync(join(directory, 'large.bin')).equals(content));
    await assertAccessible(page, 'files');
    const downloading = page.waitForEvent('download');
    await page.getByRole('link', { name: 'Download large.bin' }).click();
    assert.ok(readFileSync(await (await downloading).path()).equals(content));
  });

  test('uploads a dropped directory, confirms before overwriting, and downloads directories and files', async () => {
    const [there, here] = [join(sshd.directory, 'files'), join(deployment.directory, 'album')];
    mkdirSync(join(here, 'inner'), { recursive: true });
    for (let index = 0; index < 50; index += 1) writeFileSync(join(here, 'inner', `${index}.txt`), `text ${index}`);
    const devices = await page.context().newCDPSession(page);
    const drop = async (): Promise<void> => {
      const data = { items: [], files: [here], dragOperationsMask: 1 };
      for (const type of ['dragEnter', 'dragOver', 'drop'] as const) {
        await devices.send('Input.dispatchDragEvent', { type, x: 600, y: 400, data });
      }
    };
    await page.getByRole('button', { name: 'Close' }).click();
    await drop();
    await page.getByText('50 of 50 files uploaded').waitFor();
    assert.equal(readFileSync(join(there, 'album/inner/49.txt'), 'utf8'), 'text 49');
    await page.getByRole('button', { name: 'Close' }).click();
    writeFileSync(join(here, 'inner/0.txt'), 'newer');
    await page.getByRole('link', { name: 'album', exact: true }).waitFor();
    await drop();
    await page.getByRole('heading', { name: 'Replace album?' }).waitFor();
    await assertAccessible(page, 'a question');
    await confirm('Cancel');
    await drop();
    await page.getByRole('button', { name: 'Replace', exact: true }).click();
    await page.getByText('50 of 50 files uploaded').waitFor();
    assert.equal(readFileSync(join(there, 'album/inner/0.txt'), 'utf8'), 'newer');

    const [downloading] = await Promise.all([
      page.waitForEvent('download'),
      page.getByRole('link', { name: 'Download album' }).click(),
    ]);
    const unpacked = join(deployment.directory, 'unpacked');
    execFileSync('python3', ['-m', 'zipfile', '-e', await downloading.path(), unpacked]);
    assert.equal(readFileSync(join(unpacked, 'album/inner/0.txt'), 'utf8'), 'newer');
    assert.equal(readFileSync(join(unpacked, 'album/inner/49.txt'), 'utf8'), 'text 49');
    // A headless browser has no desktop to drop onto, so inspect the drag data instead.
    const offered = await page.evaluate(`(() => {
      const dataTransfer = new DataTransfer();
      const row = [...document.querySelectorAll('th button')].find((each) => each.textContent === 'large.bin');
      row.dispatchEvent(new DragEvent('dragstart', { dataTransfer, bubbles: true }));
      return dataTransfer.getData('DownloadURL');
    })()`);
    const [, name, url = ''] = /^[^:]+:([^:]+):(.*)$/.exec(String(offered)) ?? [];
    assert.equal(name, 'large.bin');
    const file = await page.request.get(url);
    assert.ok((await file.body()).equals(readFileSync(join(there, 'large.bin'))));
  });

  test('finds a recording by its output and plays it', async () => {
    await page.getByRole('link', { name: 'Terminals' }).click();
    await page.getByRole('button', { name: 'New terminal' }).click();
    await page.getByRole('button', { name: 'vault.berlin' }).click();
    await page.getByText('Recorded', { exact: true }).waitFor();
    await typeLine('echo opened the vault $((6*7)); exit');
    await page.getByText('The shell has ended.').waitFor();
    await openScreen(page, 'Activity', 'Recordings');
    await page.getByLabel('Search names and output').fill('THE VAULT 42');
    await page.getByRole('link', { name: 'opened the vault 42' }).waitFor();
    await assertAccessible(page, 'recordings');
    await page.getByLabel('Kind').selectOption('Database');
    await page.getByText('No recordings match').waitFor();
    await page.getByLabel('Kind').selectOption('SSH');
    await page.getByLabel('Until').fill('1d');
    await page.getByText('No recordings match').waitFor();
    await page.getByLabel('Since').fill('1h');
    await page.getByText('“Since” must be earlier than “Until”.').waitFor();
    await page.getByLabel('Until').fill('');
    await page.waitForURL(/recordings\?q=THE\+VAULT\+42&kind=SSH&since=1h$/);
    await page.getByRole('link', { name: `SSH to vault.berlin as ${ME}` }).click();
    await waitForTerminalText('opened the vault 42');
    await page.getByRole('button', { name: 'Play' }).waitFor();
    await assertAccessible(page, 'a recording');
    await page.getByLabel('Position').fill('0');
    await page.locator('.xterm-rows').getByText('vault 42').waitFor({ state: 'detached' });
    await page.getByLabel('Search the transcript').fill('VAULT 42');
    await page.getByRole('region', { name: 'Transcript' }).getByRole('button').click();
    await waitForTerminalText('opened the vault 42');
    assert.equal(await page.evaluate("getComputedStyle(document.querySelector('.xterm-rows')).fontSize"), '12px');
    await page.getByRole('button', { name: 'Full screen' }).click();
    await page.locator('.player:fullscreen').getByRole('button', { name: 'Full screen' }).click();
    const downloading = page.waitForEvent('download');
    await page.getByRole('link', { name: 'Download' }).click();
    assert.match(readFileSync(await (await downloading).path(), 'utf8'), /^{"version":2,/);
  });

  test('adds a site with one command and shows it going online and offline', async () => {
    await openScreen(page, 'Sites');
    await page.getByRole('button', { name: 'Add a site' }).click();
    await page.getByLabel('Site name').fill('lisbon');
    await page.getByRole('button', { name: 'Continue' }).click();
    if (xylemCommand().length === 1) {
      const fetching = await page.getByText(/^curl .* \| \.\/xylem join$/).textContent();
      const [fetched = ''] = (fetching ?? '').split(' && echo xylem-join');
      const { stdout } = await run('sh', ['-c', `${fetched} && ./xylem --version`], { cwd: deployment.directory });
      assert.match(stdout, /^xylem-install\.sh: OK\n.*\/xylem is version .*\n\d+\.\d+/);
    } else await page.getByText('This server has no xylem executable for Linux.').waitFor();
    const line = page.getByText(/^echo xylem-join\.\S+ \| xylem join$/);
    await line.waitFor();
    await page.getByText('Waiting for lisbon…').waitFor();
    await assertAccessible(page, 'adding a site');
    const root = address.slice('http://'.length);
    await deployment.joinAgent('lisbon', 'b1', root, /xylem-join\S+/.exec((await line.textContent()) ?? '')?.[0]);
    const agent = await deployment.startAgent('lisbon', 'b1', root);
    await page.getByText('lisbon is online').waitFor();
    await page.getByRole('button', { name: 'Close' }).click();
    await page.getByRole('button', { name: 'Connect to echo.lisbon' }).waitFor();
    agent.kill('SIGKILL');
    await page.getByText(/^Offline for /).waitFor();
    await page.getByRole('button', { name: 'Connect to echo.lisbon' }).waitFor({ state: 'detached' });
    await openScreen(page, 'Sites', 'Mesh');
    await page.getByText('lisbon is offline').waitFor();
    await page
      .getByText(/lisbon\/b1 released .* and no spare took over/)
      .first()
      .waitFor();
  });

  test('an administrator adds a user, tests and changes the policy, and revokes a join token', async () => {
    const press = async (name: string): Promise<void> => page.getByRole('button', { name, exact: true }).click();
    await openScreen(page, 'Users');
    await press('Add a user');
    await page.getByLabel('Name').fill('carol');
    await page.getByLabel('Groups').fill('dba, ops');
    await assertAccessible(page, 'adding a user');
    await page.getByLabel('Password').fill('another long password');
    // Simulate the registry's response when the sign-in is too old for changes. The web UI sends the request twice.
    const refusal = { status: 401, json: { error: 'Sign in again to change this.' } };
    await page.route('**/*AdminService/PutUser', (route) => route.fulfill(refusal), { times: 2 });
    await press('Add');
    await confirm('Add user');
    await page.getByLabel('Password of tester').fill('a long password');
    await page.keyboard.press('Enter');
    await page.getByText(/^xylem login --root \S+ --user carol --pin sha256:/).waitFor();
    await press('Close');
    await page.getByRole('row', { name: /carol dba, ops user password none never/ }).waitFor();
    await assertAccessible(page, 'users');

    await page.getByRole('link', { name: 'Policy' }).click();
    await page.getByLabel('User').fill('carol');
    await page.getByLabel('Node').fill('web.berlin');
    await press('Check access');
    await page.getByText('Allowed').waitFor();
    const policy = page.getByRole('textbox', { name: 'Policy' });
    const rule = "  - { name: not-carol, deny: [carol], leaves: ['*'], nodes: [web] }\n";
    await policy.press('Control+a');
    await page.keyboard.insertText(`${POLICY}${rule}  - nonsense\n`);
    await press('Review changes');
    await page.getByText(/^Error, line \d+/).waitFor();
    await policy.press('Control+a');
    await page.keyboard.insertText(POLICY.replace('apps: {', "apps: { notes.localhost: 'wiki.berlin:80',") + rule);
    await press('Review changes');
    await page.getByText('Version 1 stays in the history').waitFor();
    await confirm(/^Replace/);
    await page.getByRole('option', { name: /^Version 2, tester/ }).waitFor({ state: 'attached' });
    await press('Check access');
    await page.getByText(/Rule not-carol denies/).waitFor();
    await assertAccessible(page, 'the policy');
    await openScreen(page, 'Sites');
    await page.getByRole('link', { name: 'Open notes.localhost' }).waitFor();
    await page.goBack();

    await deployment.token('--leaf', 'oslo');
    await openScreen(page, 'Sites', 'Machines');
    await page.getByRole('row', { name: /^berlin\/a1 Online \d+\.\d+\.\d+/ }).waitFor();
    await assertAccessible(page, 'the list of machines');
    await openScreen(page, 'Settings', 'Certificates');
    await page.getByRole('row', { name: 'p1 Root proxy valid' }).waitFor();
    await openScreen(page, 'Settings', 'Tokens');
    await page.getByRole('button', { name: /^Delete: / }).click();
    await confirm('Delete');
    await page.getByText('No join tokens.').waitFor();
    await assertAccessible(page, 'machines');
    await openScreen(page, 'Settings', 'CA rotation');
    await page.getByText('No CA rotation is in progress.').waitFor();
    await assertAccessible(page, 'the authority');
  });

  test('an administrator revokes a name that is not listed', async () => {
    const identity = 'oslo/lost';
    await openScreen(page, 'Settings', 'Certificates');
    await page.getByLabel('Search machines and users').fill(identity);
    await page.getByRole('button', { name: `Revoke: machine ${identity}` }).click();
    await page.getByRole('dialog').locator('.danger[aria-disabled=false]').click();
    await page.getByRole('row', { name: `${identity} Machine revoked` }).waitFor();
    await page.getByLabel('Search machines and users').fill('');
  });

  test('a double click or a repeated Enter confirms nothing', async () => {
    const revocations: string[] = [];
    page.on('request', (request) => request.url().endsWith('/Revoke') && revocations.push(request.url()));
    await openScreen(page, 'Settings', 'Certificates');
    const revoke = page.getByRole('button', { name: 'Revoke: root proxy p1' });
    const dialog = page.getByRole('dialog', { name: 'Revoke root proxy p1?' });
    await revoke.dblclick({ delay: 50 });
    await dialog.getByText('Agents and clients stop trusting p1').waitFor();
    assert.equal(await dialog.getByText('only root proxy').count(), 0);
    // Simulate the second click of a slow double click that lands on the confirm button.
    await dialog.locator('.danger[aria-disabled=false]').hover();
    await page.mouse.down({ clickCount: 2 });
    await page.mouse.up({ clickCount: 2 });
    await assertAccessible(page, 'a confirmation');
    await page.keyboard.press('Escape');
    await page.locator('.confirmation').waitFor({ state: 'detached' });
    await page.keyboard.press('Enter');
    await dialog.waitFor();
    await page.keyboard.press('Enter');
    await dialog.waitFor({ state: 'detached' });
    assert.deepEqual(revocations, []);
  });

  test('disabling and removing a user are confirmed first', async () => {
    await openScreen(page, 'Users');
    await page.getByRole('button', { name: 'Change carol' }).click();
    await page.getByLabel('Disabled').check();
    await page.getByRole('button', { name: 'Save' }).click();
    await page.getByText('carol is disabled').waitFor();
    await confirm('Change');
    await page.getByRole('row', { name: /carol .* disabled/ }).waitFor();
    await page.getByRole('button', { name: 'Change carol' }).click();
    await page.getByRole('button', { name: 'Remove: carol' }).click();
    await page.getByText('This cannot be undone.').waitFor();
    await confirm('Remove');
    await page.getByRole('rowheader', { name: 'carol' }).waitFor({ state: 'detached' });
  });

  test('the audit view describes failed dials, app connections and refused SSH logins by their outcome', async () => {
    const [host = '', port = ''] = proxies[0]?.addresses.public.split(':') ?? [];
    const options = ['BatchMode=yes', 'IdentitiesOnly=yes', 'StrictHostKeyChecking=no', 'UserKnownHostsFile=/dev/null'];
    const ssh = ['-F', 'none', ...options.flatMap((option) => ['-o', option]), '-i', join(sshd.directory, 'user_key')];
    await assert.rejects(run('ssh', [...ssh, '-p', port, `web.berlin@${host}`, 'true']), /Permission denied/);
    wiki.close().closeAllConnections();
    const app = await page.context().newPage();
    await app.goto(address.replace('localhost', APP));
    await app.getByText('nothing is listening on this port').waitFor();
    await app.close();
    const line = (text: string) => page.locator('summary').filter({ hasText: text });
    const expected = [
      'tester could not connect to wiki.berlin:80',
      'tester disconnected from wiki.berlin:80',
      'anonymous was refused an SSH login to web.berlin:22',
    ];
    // Audit events reach the file with a short delay, and the view searches only when it is opened.
    for (const text of expected) {
      await eventually(`an audit event that matches ${text}`, async () => {
        if ((await line(text).count()) > 0) return true;
        await openScreen(page, 'Sites');
        await openScreen(page, 'Audit', 'Events');
        await line('').first().waitFor();
        return false;
      });
    }
    assert.equal(await line('lost the connection to wiki.berlin:80').count(), 0);
  });

  test('searches the audit logs of all services and exports the results', async () => {
    await openScreen(page, 'Audit', 'Events');
    const line = (text: string) => page.locator('summary').filter({ hasText: text }).first();
    await line('tester connected to web.berlin:22').click();
    await page.locator('details[open]').getByText('by root-proxy p').waitFor();
    await assertAccessible(page, 'the audit log');
    await page.getByLabel('Search events').fill('tester 127.0.0.1');
    await page.getByLabel('Show').selectOption('Signing in');
    await line('connected to').waitFor({ state: 'detached' });
    await line('tester could not sign in').waitFor();
    const download = page.waitForEvent('download');
    await page.getByRole('button', { name: 'Export JSON' }).click();
    const lines = readFileSync(await (await download).path(), 'utf8')
      .trimEnd()
      .split('\n');
    const kinds = lines.map((text) => (JSON.parse(text) as { readonly kind: string }).kind);
    assert.deepEqual(new Set(kinds), new Set(['user.login', 'user.login-refused']));
  });

  test("A203: an administrator's fresh web sign-in lists workloads and published ports, and changes none", async () => {
    const methods = [...Object.values(WorkloadService), UserService.publish, UserService.unpublish];
    const paths = [...methods, UserService.listPublications].map(({ path }) => `/rpc${path}`);
    const expected = paths.map((path) => [path, path.includes('/List') ? 200 : 403]);
    assert.deepEqual(await requestAs('tester', paths), expected);
  });

  test("A205: other users are refused the console's data", async () => {
    const added = await deployment.xylem(
      ['users', 'add', 'uma', '--password-file', '-', ...deployment.adminFlags],
      PASSWORD,
    );
    assert.equal(added.status, 0, added.err);
    const { listServiceAccounts, listApiKeys, listWorkloadRules } = WorkloadService;
    const methods = [listServiceAccounts, listApiKeys, listWorkloadRules, UpgradeService.describeAgents];
    const paths = ['/api/waiting-devices', ...methods.map(({ path }) => `/rpc${path}`)];
    const expected = paths.map((path) => [path, 403]);
    assert.deepEqual(await requestAs('uma', paths), expected);
  });

  test('gets a code for an SSH client', async () => {
    await page.goto(`${address}/ssh/p1`);
    await page.getByText(/^p1\.\S{32}$/).waitFor();
    await assertAccessible(page, 'a code for SSH');
  });

  test('signs in with a passkey and with OpenID Connect', async () => {
    assert.ok(browser);
    // The provider's pages log errors of their own.
    const other = await openPage(browser, []);
    const devices = await other.context().newCDPSession(other);
    await devices.send('WebAuthn.enable');
    const phone = {
      protocol: 'ctap2',
      transport: 'internal',
      hasResidentKey: true,
      hasUserVerification: true,
    } as const;
    const options = { ...phone, isUserVerified: true, automaticPresenceSimulation: true };
    await devices.send('WebAuthn.addVirtualAuthenticator', { options });
    await other.goto(address);
    await other.getByLabel('Name').fill('tester');
    await other.getByLabel('Password').fill('a long password');
    await other.keyboard.press('Enter');
    await other.getByRole('link', { name: 'tester Account' }).click();
    await other.getByRole('button', { name: 'Add a passkey' }).click();
    const command = await other.getByText(/^xylem passkeys approve /).innerText();
    await assertAccessible(other, 'a pending passkey');
    const approved = await deployment.xylem([...command.split(' ').slice(1), '--identity-dir', deployment.userDir]);
    assert.match(approved.out, /^passkey "Chrome on .*" can now sign in as tester/, approved.err);
    await other.getByRole('button', { name: /^Remove: Chrome on/ }).waitFor();
    await assertAccessible(other, 'the account');
    // This is the browser from the first test.
    await other
      .getByRole('button', { name: /^End: Chrome on/ })
      .first()
      .waitFor();
    await other.getByRole('button', { name: 'Sign out' }).click();
    await other.getByRole('button', { name: 'Use a passkey' }).click();
    await other.getByRole('link', { name: 'tester Account' }).waitFor();
    await other.getByRole('button', { name: 'Sign out' }).click();

    await other.getByRole('button', { name: /^Continue with 127/ }).click();
    await other.locator('[name=login]').fill('dora');
    await other.locator('[name=password]').fill('x');
    await other.locator('[type=submit]').click();
    await other.locator('[type=submit]').click();
    await other.getByRole('link', { name: 'dora@example.com Account' }).waitFor();

    // A link signs in an anonymous browser but does not replace an existing session.
    const link = await other.evaluate(async () => {
      const answer = await fetch(`/at/${localStorage.getItem('xylem-home')}/api/link`, { method: 'POST' });
      return ((await answer.json()) as { readonly link: string }).link;
    });
    await other.close();
    await page.goto('about:blank');
    await page.goto(`${address}/#link=${link}`);
    await page.getByRole('link', { name: 'tester Account' }).waitFor();
  });

  test('fails over to another root proxy without asking for the password', async () => {
    const nameOfHome = async (): Promise<string> =>
      (await page.getByText(/ via p[12]$/).textContent())?.split(' ').at(-1) ?? '';
    const gone = await nameOfHome();
    proxies.find(({ id }) => id === gone)?.service.kill('SIGKILL');
    home = gone === 'p1' ? 'p2' : 'p1';
    await page.getByText(`Account · via ${home}`).waitFor();
    await page.reload();
    await openScreen(page, 'Sites');
    await page.getByRole('heading', { name: 'berlin' }).waitFor();
  });

  test('signing out invalidates the session cookie on every root proxy', async () => {
    const cookies = (await page.context().cookies()).map(({ name, value }) => `${name}=${value}`).join('; ');
    await page.getByRole('button', { name: 'Sign out' }).click();
    await page.getByRole('heading', { name: 'Sign in to Xylem' }).waitFor();
    const counts = async (): Promise<boolean> =>
      (await fetch(`${address}/at/${home}/api/session`, { headers: { cookie: cookies } })).status === 200;
    await eventually('the cookie to become invalid', async () => !(await counts()));
    assert.deepEqual(problems, []);
  });

  /** Signs in, sends an empty request to each path, and returns the paths with their statuses. */
  async function requestAs(user: string, paths: readonly string[]): Promise<readonly (readonly unknown[])[]> {
    assert.ok(browser);
    const own = await openPage(browser, []);
    await signInAs(own, address, user);
    const statuses = await own.evaluate((all) => {
      const send = (path: string): Promise<Response> =>
        fetch(`/at/${localStorage.getItem('xylem-home')}${path}`, {
          method: path.startsWith('/rpc/') ? 'POST' : 'GET',
        });
      return Promise.all(all.map(async (path) => [path, (await send(path)).status]));
    }, paths);
    await own.close();
    return statuses;
  }

  async function typeLine(line: string): Promise<void> {
    await page.locator('.xterm-helper-textarea').focus();
    await page.keyboard.type(`${line}\n`);
  }

  /** Returns the pixel coordinates of a point on a terminal line. */
  async function locateLine(line: string): Promise<readonly [x: number, y: number]> {
    const box = await page.locator('.xterm-rows').getByText(line, { exact: true }).first().boundingBox();
    return [(box?.x ?? 0) + 20, (box?.y ?? 0) + 5];
  }

  /** Waits for text in the terminal's accessibility tree. */
  async function waitForTerminalText(text: string): Promise<void> {
    await page.locator('.xterm-rows, .xterm-accessibility').getByText(text, { exact: true }).first().waitFor();
  }
});
