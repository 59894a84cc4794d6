/** Wildcard apps, routes and shares in the web UI, for an administrator, an auditor and a developer. */
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { join } from 'node:path';
import { after, before, test } from 'node:test';
import type { TestContext } from 'node:test';
import { openBrowser } from '@xylem/e2e-kit/browser';
import { assertAccessible, openPage } from '@xylem/e2e-kit/pages';
import { childEnvironment } from '@xylem/harness';
import type { Browser, Page } from 'playwright-core';
import { signIn, startAppSite } from './app-site.ts';
import type { AppSite } from './app-site.ts';
import { RunningShare } from './sharing-site.ts';

const servers = ['front', 'api'].map((name) =>
  createServer(({ url }, response) => response.writeHead(200, { 'Content-Type': 'text/plain' }).end(`${name} ${url}`)),
);
const problems: string[] = [];
let site: AppSite, browser: Browser, ports: number[], admin: Page, dana: Page;

const visit = (page: Page, path: string, host = '127.0.0.1') => page.goto(`https://${host}:${site.port}${path}`);
const press = (page: Page, name: string) => page.getByRole('button', { name, exact: true }).last().click();
const field = (label: string) => admin.getByRole('dialog').getByLabel(label, { exact: true }).last();

async function signInAs(user: string): Promise<Page> {
  const page = await openPage(browser, problems);
  await visit(page, '/apps');
  await signIn(page, user);
  await page.getByRole('navigation').waitFor();
  return page;
}

/** Checks the screen at a phone's width and at a desktop's. */
async function inspect(page: Page, name: string): Promise<void> {
  for (const width of [390, 1_280]) {
    await page.setViewportSize({ width, height: 900 });
    await assertAccessible(page, `${name} at ${width}`);
    assert.ok(await page.evaluate('document.documentElement.scrollWidth <= innerWidth'), `${name} fits ${width}`);
  }
}

async function confirm(page: Page, expected: RegExp): Promise<void> {
  assert.match(await page.locator('.confirmation dialog').innerText(), expected);
  await page.locator('.confirmation .danger[aria-disabled=false]').click();
  await page.locator('dialog').first().waitFor({ state: 'detached' });
}

async function expectPage(page: Page, host: string, path: string, upstream: string): Promise<void> {
  await visit(page, path, host);
  await page.getByText(`${upstream} ${path}`, { exact: true }).waitFor();
}

async function startShare(t: TestContext): Promise<RunningShare> {
  const { program, directory } = site.deployment;
  const where = ['--root', `127.0.0.1:${site.port}`, '--identity-dir', join(directory, 'dana')];
  const command = [...program, 'share', String(ports[1]), '--to', 'tester', '--key', ...where];
  const share = new RunningShare(command, { ...childEnvironment(), HOME: directory });
  t.after(() => share.child.kill('SIGKILL'));
  await share.shows(/https:\/\/.*\n/);
  return share;
}

before(async () => {
  await Promise.all(servers.map((server) => once(server.listen(0, '127.0.0.1'), 'listening')));
  ports = servers.map((server) => (server.address() as AddressInfo).port);
  [site, browser] = await Promise.all([startAppSite(...ports), openBrowser()]);
  await Promise.all([site.addUser('dana', '--group', 'dev'), site.addUser('otto')]);
  await site.xylem('policy role otto auditor');
  [admin, dana] = await Promise.all([signInAs('tester'), signInAs('dana')]);
});
after(async () => {
  for (const server of servers) server.close().closeAllConnections();
  await browser?.close();
  await site?.deployment.close();
});

test('the form adds a wildcard app, whose names open after a sign-in but whose pattern is no link', async () => {
  await press(admin, 'Add an app');
  await field('Host name').fill('*.preview.localhost');
  await field('Node and port').selectOption('app.berlin:80');
  await field('Open to (optional)').selectOption('group:dev');
  await admin.getByText('More options').click();
  assert.doesNotMatch(await admin.getByRole('dialog').innerText(), /sign-in lasts|its cookies/);
  await inspect(admin, 'wildcard form');
  await press(admin, 'Review');
  await confirm(admin, /Gains\s+group:dev.*\*\.preview\.localhost/s);
  const row = admin.getByRole('row', { name: /preview/ });
  await row.getByText('Answers', { exact: true }).waitFor();
  assert.deepEqual(await row.locator('.row-actions > *').allInnerTexts(), ['Remove', 'Edit']);
  await expectPage(dana, 'pr-1.preview.localhost', '/a?b', 'front');
  await visit(dana, '/apps');
  await dana.getByText('Any name under preview.localhost').waitFor();
  assert.equal(await dana.getByRole('list', { name: 'Apps' }).getByRole('link').count(), 0);
});

test("the form edits routes, and keeps those that it did not change, also another administrator's", async () => {
  await site.xylem('apps add shop.localhost app.berlin:80 --open-to group:dev --route /old=app.berlin:81');
  await visit(admin, '/apps');
  await press(admin, 'Edit: shop.localhost');
  await press(admin, 'Remove the route');
  await press(admin, 'Send a path to another node');
  await field('Paths under').fill('/api');
  await field('Go to').selectOption('app.berlin:81');
  await inspect(admin, 'route form');
  await site.xylem('apps set shop.localhost --route /media=gone.berlin:80');
  await press(admin, 'Review');
  await confirm(admin, /\/api/);
  await press(admin, 'Edit: shop.localhost');
  await field('Title (optional)').fill('Shop');
  await press(admin, 'Review');
  await confirm(admin, /Shop/);
  await admin.getByText('/api: no known problem').waitFor();
  await admin.getByText('/media does not answer').waitFor();
  await inspect(admin, 'apps');
  await expectPage(dana, 'shop.localhost', '/api/items', 'api');
  await expectPage(dana, 'shop.localhost', '/old', 'front');
  await visit(dana, '/apps');
  await dana.getByRole('link', { name: /Shop/ }).waitFor();
  await inspect(dana, 'tiles');
});

test('an administrator allows sharing, sees a share and ends it; an auditor only sees it', async (t) => {
  await visit(admin, '/published');
  await press(admin, 'Allow sharing');
  await field('Who').selectOption('group:dev');
  await field('Domain').fill('share.localhost');
  await field('Anyone who has a key').check();
  await inspect(admin, 'sharing form');
  await press(admin, 'Review');
  await confirm(admin, /Gains\s+group:dev.*share\.localhost/s);

  const share = await startShare(t);
  await expectPage(dana, share.host, '/mine', 'api');
  await expectPage(admin, share.host, '/hers', 'api');

  const auditor = await signInAs('otto');
  for (const [page, buttons] of [
    [auditor, []],
    [dana, ['End']],
    [admin, ['End']],
  ] as const) {
    await visit(page, '/published');
    const row = page.getByRole('row', { name: /of dana, since .*dana, tester, anyone with its key/ });
    await row.waitFor();
    assert.deepEqual(await row.getByRole('button').allInnerTexts(), buttons);
  }
  assert.equal(await auditor.getByRole('button', { name: /sharing/ }).count(), 0);
  await admin.getByText('With colleagues who sign in, anyone who has a key').waitFor();
  await inspect(admin, 'shares');
  for (const path of ['/', '/administration/members', '/mesh', '/overview']) {
    await visit(admin, path);
    await admin
      .locator('main')
      .getByText(path === '/overview' ? /shop/ : /berlin/)
      .first()
      .waitFor();
    assert.doesNotMatch(await admin.locator('main').innerText(), /xylem-share/, path);
  }
  for (const [path, name] of [
    ['/access-report', 'report'],
    ['/audit/changes', 'audit'],
    ['/audit/sessions', 'sessions'],
    ['/users/dana', 'user'],
  ]) {
    await visit(admin, path);
    await admin.getByText(share.host).filter({ visible: true }).first().waitFor();
    assert.doesNotMatch(await admin.locator('main').innerText(), /xylem-share|shop.localhost, shop/, path);
    await inspect(admin, name);
  }
  await press(admin, `End: ${share.host}`);
  await confirm(admin, /the command exits/);
  assert.equal(await share.ended, 1);
  await admin.getByText('No running shares.').waitFor();

  await press(admin, 'Change: sharing by group:dev under share.localhost');
  await field('Do not allow sharing at all').check();
  await press(admin, 'Review');
  await confirm(admin, /Loses\s+group:dev/);
  assert.doesNotMatch(await site.xylem('policy get'), /sharing/);
});

test("a sign-out reaches the wildcard's names and a running share's", async (t) => {
  await site.xylem('policy sharing group:dev share.localhost users,key');
  assert.match(await site.xylem('policy ls'), /group:dev +share +- +under share.localhost: users,key/);
  await startShare(t);
  const told = ['pr-1.preview.localhost', '.share.localhost'].map((host) =>
    dana.waitForRequest((request) => request.url().endsWith(`${host}:${site.port}/.xylem/leave`)),
  );
  await press(dana, 'Sign out');
  await Promise.all(told);
  await dana.getByLabel('Password').waitFor();
  await visit(dana, '/', 'pr-1.preview.localhost');
  await dana.getByLabel('Password').waitFor();
  assert.deepEqual(problems, []);
});
