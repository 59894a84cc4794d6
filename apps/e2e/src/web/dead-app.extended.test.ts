/** Tests that every screen and command tells each user the true state of apps and machines. */
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { writeFileSync } from 'node:fs';
import { createServer } from 'node:http';
import { join } from 'node:path';
import { json } from 'node:stream/consumers';
import { after, before, test } from 'node:test';
import { openBrowser } from '@xylem/e2e-kit/browser';
import { assertAccessible, openScreen } from '@xylem/e2e-kit/pages';
import { freeAddress } from '@xylem/testkit';
import { PROMPT_MS, WAIT_MS } from '@xylem/testkit/deadlines';
import { eventually, LONG_WAIT } from '@xylem/testkit/eventually';
import { APP_POLICY, signIn, startAppSiteAt } from './app-site.ts';

const notices = [];
const app = createServer((_request, response) => response.end('up'));
const webhook = createServer(
  (request, response) => void json(request).then((body) => response.end(`${notices.push(JSON.stringify(body))}`)),
);
let [appPort, address, site, deployment, browser, spare] = [];
/** The pages of the administrator, and of sam, who may reach only the wiki and the node of the spare machine. */
let [page, samsPage] = [];

const visit = (tab, path) => tab.goto(`https://127.0.0.1:${site.port}${path}`);
const press = (name) => page.getByRole('button', { name, exact: true }).click();
const asSam = (...args) =>
  deployment.xylem([...args, '--root', address, '--identity-dir', join(deployment.directory, 'sam')]);

before(async () => {
  await Promise.all([app, webhook].map((server) => once(server.listen(0, '127.0.0.1'), 'listening')));
  [appPort, address] = [app.address().port, await freeAddress()];
  [site, browser] = await Promise.all([
    startAppSiteAt(address, { notifications: { intervalMs: 400 } }, [appPort], { appCheckIntervalMs: 200 }),
    openBrowser(),
  ]);
  ({ deployment } = site);
  await site.addUser('sam');
  [page, samsPage] = [await browser.newPage(), await browser.newPage()];
  for (const [tab, user] of [
    [page, 'tester'],
    [samsPage, 'sam'],
  ]) {
    tab.setDefaultTimeout(WAIT_MS);
    await visit(tab, '/');
    await signIn(tab, user);
    await tab.getByRole('navigation').waitFor();
  }
});
after(async () => {
  await Promise.all([browser?.close(), deployment?.close()]);
  for (const server of [app, webhook]) server.close();
});

async function setRules(rules) {
  const file = join(deployment.directory, 'rules.yaml');
  writeFileSync(file, APP_POLICY + rules);
  await deployment.administer('policy', 'set', file);
}

test('an app that dies unvisited is a problem on its tile, on Overview, in doctor and in notifications', async () => {
  await deployment.xylem(
    ['notifications', 'add', 'ops', ...deployment.adminFlags],
    `http://127.0.0.1:${webhook.address().port}`,
  );
  await site.xylem('apps add wiki.localhost app.berlin:80 --host-header wiki.internal --open-to sam --open-to tester');
  const countSessions = async () => (await site.xylem('audit --json')).match(/dial\.allowed/g).length;
  assert.doesNotMatch(await site.xylem('doctor'), /wiki\.localhost/);
  await visit(samsPage, '/apps');
  const tile = samsPage.getByRole('list', { name: 'Apps' });
  await tile.getByText('Online').waitFor();

  const sessions = await countSessions();
  app.close().closeAllConnections();
  const cause = /^warn +app wiki\.localhost: nothing listens on app\.berlin:80, .*berlin\/a1; start the app$/m;
  await eventually(() => site.xylem('doctor'), cause);
  await eventually(() => notices.join(), /1 app does not answer/, LONG_WAIT);
  await samsPage.reload();
  await tile.getByText('Offline').waitFor();
  await visit(page, '/overview');
  await page.getByText('1 app does not answer').waitFor();
  await visit(page, '/apps');
  await page.getByText(/nothing listens on app\.berlin:80/i).waitFor();
  // `apps add` has sent a test request.
  await page.getByRole('cell', { name: /^1 request, 0 errors median/ }).waitFor();

  await once(app.listen(appPort, '127.0.0.1'), 'listening');
  await eventually(() => notices.join(), /1 app answers again/, LONG_WAIT);
  await tile.getByText('Online').waitFor();
  assert.equal(await countSessions(), sessions, 'neither the checks nor the Apps page count as sessions');
  assert.match(await site.xylem('apps show wiki.localhost'), /^last 15 minutes: 1 request, 0 errors; median \d/m);
});

test('a user who is granted only a spare machine sees it as online, and no longer as on request', async () => {
  await deployment.joinAgent('berlin', 'a2', address);
  spare = await deployment.startAgent('berlin', 'a2', address);
  await eventually(() => site.xylem('status'), /a2 +spare/);
  await site.xylem('apps rm wiki.localhost');
  const rule = '  - { name: echo, allow: [sam], sites: [berlin], nodes: [echo]';
  await setRules(`${rule}, requestable: { approvers: [tester], maxDuration: 1h } }\n`);
  await visit(samsPage, '/');
  const onRequest = samsPage.getByRole('heading', { name: 'Available on request' });
  await onRequest.waitFor();
  await setRules(`${rule} }\n`);
  await samsPage.locator('.site-row').getByText('Online').waitFor();
  await onRequest.waitFor({ state: 'detached', timeout: PROMPT_MS / 2 });
  assert.equal(await samsPage.locator('.offline-badge').count(), 0);

  assert.match((await asSam('ls')).out, /^echo\.berlin +\d+$/m);
  assert.match((await asSam('status')).out, /every site is connected to every live root proxy/);
});

test('a change of labels keeps those of another administrator, and shows a conflict', async () => {
  const label = (...pairs) => site.xylem(`machines label berlin ${pairs.join(' ')}`);
  const field = page.getByRole('textbox', { name: 'Labels' });
  await label('env=dev', 'ring=1');
  await visit(page, '/machines/berlin/a1');
  await press('Edit labels');
  await label('env=test', 'team=ops');
  await field.fill('env=prod, ring=1');
  await press('Save');
  await page.getByText(/someone else has set env=test/).waitFor();
  await label('env=staging');
  await field.fill('env=test, team=ops');
  await press('Save');
  await field.waitFor({ state: 'detached' });
  assert.match(await site.xylem('machines ls --all-labels'), /env=staging,team=ops$/m);
});

test('an offline machine of an online site is in the Offline filter and in Mesh', async () => {
  spare.kill('SIGTERM');
  await visit(page, '/?status=offline');
  await page.getByText('1 of 2 offline').waitFor();
  await openScreen(page, 'Sites', 'Mesh');
  await page.getByText('berlin/a2 is offline').waitFor();
  await page.getByRole('row', { name: /^a2 .*Offline for/ }).waitFor();
  await assertAccessible(page, 'the mesh with an offline machine');
});

test('a remedy names a button or links to a view, where the CLI names a command', async () => {
  await site.xylem('machines label app.berlin zone=a');
  await visit(page, '/machines/berlin/a1');
  await press('Edit labels');
  await page.getByRole('textbox', { name: 'Labels' }).fill('env=staging, team=ops, zone=b');
  await press('Save');
  await page.getByText('has zone=a. First use “Edit labels” on the machine’s page.').waitFor();

  await visit(samsPage, '/files/p1/app.berlin:22');
  await samsPage.getByText('Ask an administrator, who can use “Check access” under Policy.').waitFor();

  await visit(page, '/overview');
  await page.getByText(/Offline for .*If it was decommissioned, use “Remove machine”/).waitFor();
  await page.getByRole('link', { name: 'Sites > Machines' }).click();
  await page.waitForURL('**/administration/members');
  await openScreen(page, 'Sites', 'Mesh');
});

test('Mesh keeps its changes when the registry restarts', async () => {
  const oldest = page.getByRole('region', { name: 'Latest changes' }).locator('p:has(time)').last();
  const shown = await oldest.innerText();
  assert.match(shown, /Root proxy p1 joined/);
  await site.shortenLogins(3_600_000);
  await page.reload();
  await eventually(
    () => oldest.innerText(),
    (text) => text === shown,
  );
});

test('removal names the nodes that a search hides, and the name with which a machine joins again', async () => {
  await page.setViewportSize({ width: 390, height: 780 });
  await visit(page, '/?q=app');
  assert.ok((await page.getByRole('searchbox').boundingBox()).width > 300, 'the search fills a line on a phone');
  await page.getByLabel('Select berlin').check();
  await press('Remove…');
  await page.getByText('This includes 1 node that the filter hides: echo.berlin.').waitFor();
  await page.getByText('1 machine is online: berlin/a1.').waitFor();
  await visit(page, '/machines/berlin/a2');
  await press('Remove machine');
  await page.getByText('xylem join --name a2').waitFor();
});
