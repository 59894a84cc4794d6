/** `xylem apps`, with curl and Chromium, and TLS passthrough to nginx. */
import assert from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { writeFileSync } from 'node:fs';
import { createServer } from 'node:http';
import { join } from 'node:path';
import { after, before, test } from 'node:test';
import { gzipSync } from 'node:zlib';
import { openBrowser } from '@xylem/e2e-kit/browser';
import { openScreen } from '@xylem/e2e-kit/pages';
import { programOutput } from '@xylem/e2e-kit/running-demo';
import { freeAddress, guardChild, requirePackages, programPath } from '@xylem/testkit';
import { eventually, LONG_WAIT } from '@xylem/testkit/eventually';
import { APP_POLICY, signIn, startAppSite } from './app-site.ts';

const HOST = 'photos.localhost';
const seen = [];
let site, browser, tlsPort;

/** It also plays other sites, whose page `/form` posts to the app. */
const app = createServer(({ url, method, headers }, response) => {
  seen.push({ url, ...headers });
  const { pathname, searchParams } = new URL(url, 'http://app');
  if (pathname === '/manifest.json') return void response.end('{"name":"Photos"}');
  const form = `<form method=post action="${searchParams.get('to')}"><button>Send</button></form>`;
  const page = `<link rel="manifest" href="/manifest.json"><body>${pathname === '/form' ? form : `${method} ${url}`}`;
  const policy = searchParams.get('policy') ?? 'origin';
  response.writeHead(200, { 'content-type': 'text/html', 'content-encoding': 'gzip', 'referrer-policy': policy });
  response.end(gzipSync(page));
});
const url = (path = '', host = HOST) => `https://${host}:${site.port}${path}`;
const curl = (...args) =>
  programOutput('curl', ['-sSk', '--compressed', '--path-as-is', '--noproxy', '*', '-w', ' %{http_code}', ...args]);
const share = async (flags) =>
  `-HXylem-Key: ${JSON.parse(await site.xylem(`apps share ${HOST} --json ${flags}`)).key.secret}`;
const click = (page, name) => page.getByRole('button', { name, exact: true }).click();
const confirm = (page, name) => page.locator('.confirmation').getByRole('button', { name, disabled: false }).click();
const review = (page, name) => click(page, 'Review').then(() => confirm(page, name));
/** Simulates switching back to the browser tab, which refreshes all queries before their timers fire. */
const refresh = (page) => page.evaluate("document.dispatchEvent(new Event('visibilitychange'))");

/** Holds back the answer to the next matching call. Resolves `held` with a function that delivers it. */
async function delayAnswer(page, method, matches = (_body) => true) {
  const { promise: held, resolve } = Promise.withResolvers();
  let isTaken = false;
  await page.route(`**/${method}`, async (route) => {
    if (isTaken || !matches(route.request().postDataBuffer() ?? Buffer.of())) return route.fallback();
    isTaken = true;
    const response = page.waitForResponse((each) => each.request() === route.request());
    return resolve(() => route.continue().then(async () => (await response).finished()));
  });
  return { held };
}

async function openAs(user, path) {
  const page = await browser.newPage();
  await page.goto(url(path, '127.0.0.1'));
  await signIn(page, user);
  return page;
}

before(async () => {
  await once(app.listen(0, '127.0.0.1'), 'listening');
  tlsPort = Number((await freeAddress()).split(':')[1]);
  [site, browser] = await Promise.all([startAppSite(app.address().port, tlsPort), openBrowser()]);
  const added = await site.xylem(
    `apps add ${HOST} app.berlin:80 --form-post-origin http://idp.localhost:${app.address().port}`,
  );
  assert.match(added, /^https:\/\/photos\.localhost:\d+ leads to app\.berlin:80\nmay sign in: tester\n/);
  assert.match(added, /^warn +certificate: not trusted, so browsers will warn.*\nok +upstream: .* status 200$/m);
});
after(async () => {
  await Promise.all([browser.close(), site.deployment.close()]);
  app.close();
});

test('an app is listed, leaves the rest of the policy alone, and explains what is wrong', async () => {
  const { xylem } = site;
  assert.deepEqual(JSON.parse(await xylem('ls --json')).apps, [{ url: url(''), address: 'app.berlin:80' }]);
  assert.doesNotMatch(await xylem('ls'), /https:/);
  assert.match(await xylem(`apps add ${HOST} app.berlin:81`, 1), /already an app; .*xylem apps set/);
  assert.match(await xylem('apps add down.localhost app.berlin:81 --allow group:family'), /warn +upstream: .*refused/);
  assert.match(await xylem('policy get'), /group:family/);
  await xylem('apps rm down.localhost');
  assert.ok((await xylem('policy get')).includes(`${APP_POLICY}apps:\n  ${HOST}:\n`));
});

test('A257: a key stays within its path, yields no identity, and ends with its upstream', async () => {
  const key = await share('--name hook --path /hooks');
  assert.match(await curl(key, url('/hooks/push?to=../x')), / 200$/);
  assert.deepEqual(
    Object.keys(seen.at(-1)).filter((name) => name.startsWith('xylem')),
    [],
  );
  const requests = seen.length;
  for (const path of ['/', '/hooksx', '/HOOKS', '/?/hooks']) assert.match(await curl(key, url(path)), / 403$/);
  for (const rest of [
    '../a',
    '%2e%2e/a',
    '..;/a',
    'a%2F..',
    'a%5c',
    '%252e',
    '%2%65%2%65/a',
    '%u002e',
    '..\\a',
    '/a',
    './a',
  ])
    assert.match(await curl(key, url(`/hooks/${rest}`)), / 400$/, rest);
  assert.match(await curl(key, '-HX-Original-URL: /admin', url('/hooks')), / 400$/);
  assert.match(await curl(url('/hooks')), / 401$/);
  const jar = join(site.deployment.directory, 'cookies');
  await curl(key, '-XPOST', `-c${jar}`, url('/.xylem/key'));
  assert.match(await curl(`-b${jar}`, url()), / 403$/);
  const outside = await curl(`-b${jar}`, '-HSec-Fetch-Mode: navigate', '-HAccept: text/html', url());
  assert.match(outside, /Sign in with an account.* 403$/s);
  assert.equal(seen.length, requests);
  assert.match(await site.xylem('access report'), /key hook .* photos\.localhost\/hooks/);
  assert.match(await site.xylem(`apps set ${HOST} app.berlin:81`), /revoked its keys: hook/);
  await site.xylem(`apps set ${HOST} app.berlin:80`);
  assert.match(await curl(key, url('/hooks')), / 401$/);
});

test('A258: only a named origin can post a form, and only in a browser that is admitted', async () => {
  const post = async (page, from, path = '/acs', policy = 'origin') => {
    await page.goto(`http://${from}.localhost:${app.address().port}/form?to=${url(path)}&policy=${policy}`);
    const [response] = await Promise.all([page.waitForResponse(url(path)), page.getByText('Send').click()]);
    await page.waitForURL(url(path));
    return response.ok();
  };
  const pages = [await site.enter(browser, HOST, 'sign-in'), await site.enter(browser, HOST, 'link')];
  for (const page of pages) {
    const devTools = await page.context().newCDPSession(page);
    assert.equal((await devTools.send('Page.getAppManifest')).data, '{"name":"Photos"}');
    assert.deepEqual(
      [await post(page, 'idp'), await post(page, 'evil'), await post(page, 'evil', '/acs', 'no-referrer')],
      [true, false, false],
    );
  }
  assert.equal(await post(await browser.newPage(), 'idp'), false);
  assert.match(await curl('-HSec-Fetch-Dest: manifest', url('/manifest.json')), / 401$/);
  assert.match(await site.xylem(`apps set ${HOST} --form-post-origin hidden`, 2), /the app's login path/);
  await site.xylem(`apps set ${HOST} --form-post-origin hidden --form-post-path /acs`);
  const [page] = pages;
  assert.deepEqual(
    [await post(page, 'idp', '/acs', 'no-referrer'), await post(page, 'idp', '/delete', 'no-referrer')],
    [true, false],
  );
  assert.doesNotMatch(JSON.stringify(seen), /xylem_pk_|__Host-xylem/);

  await page.goto(url('/apps', '127.0.0.1'));
  await page.getByRole('button', { name: 'Add an app' }).click();
  await page.getByLabel('Host name').fill('wiki.localhost');
  await page.getByLabel('Node and port').selectOption('app.berlin:80');
  await page.getByLabel('Host name').press('Enter');
  await confirm(page, 'Add');
  assert.equal(
    await page.getByRole('link', { name: 'wiki.localhost' }).getAttribute('href'),
    url('', 'wiki.localhost'),
  );
});

test('the Apps page shows users and health, edits one field, and shares an app', async () => {
  await site.xylem('users add dora --no-password --group family');
  await site.xylem('apps add notes.localhost app.berlin:80 --host-header notes.internal');
  const page = await openAs('tester', '/apps');
  const press = (name) => click(page, name);
  const row = page.getByRole('row', { name: /^notes\.localhost/ });
  await row.getByText('No known problem').waitFor();
  await press('Test now: notes.localhost');
  await row.getByText('Answers', { exact: true }).waitFor();
  await press('Edit: notes.localhost');
  await page.getByLabel('Open to').selectOption('Not listed…');
  await page.getByLabel('Open to').fill('family');
  await press('Review');
  await page.getByText('Write group:family.').waitFor();
  await press('Close');
  await press('Edit: notes.localhost');
  for (const label of ['Everyone who can sign in', 'Group family'])
    await page.getByLabel('Open to').selectOption({ label });
  await press('Remove: Everyone who can sign in');
  await press('Review');
  await page.getByRole('listitem').getByText('group:family').waitFor();
  await confirm(page, 'Change');
  await row.getByText('dora').waitFor();
  await row.getByText('Its rule lists group:family', { exact: true }).waitFor();
  assert.match(await site.xylem('apps show notes.localhost'), /sign in: dora.*hostHeader: notes\.internal/s);

  await press('Share: notes.localhost');
  await page.getByLabel('Name of the key').fill('guest');
  await review(page, 'Create link');
  const [link, key] = await Promise.all([0, 1].map((at) => page.locator('.copyable code').nth(at).innerText()));
  const guest = await browser.newPage();
  await guest.goto(link, { waitUntil: 'commit' });
  await guest.getByText('GET /', { exact: true }).waitFor();
  await press('Close');
  await row.getByText('Anyone with a key: guest').waitFor();
  await press('Share: notes.localhost');
  await press('Revoke: guest');
  await press('Revoke');
  await page.getByRole('list', { name: 'Keys' }).waitFor({ state: 'detached' });
  assert.match(await curl(`-HXylem-Key: ${key}`, url('/', 'notes.localhost')), / 401$/);
  await press('Close');

  await press('Edit: notes.localhost');
  await page.getByLabel('Node and port').selectOption('Not listed, or uses HTTPS…');
  await page.getByLabel('Address').fill('app.berlin:81');
  // The buttons must stay within reach when the dialog is taller than the screen.
  await page.setViewportSize({ width: 390, height: 500 });
  await review(page, 'Change');
  await row.getByText(/Check that the app is running/).waitFor();
  await site.xylem('apps rm notes.localhost');
});

test("an open form keeps another administrator's changes to an app, and fails once the app is gone", async () => {
  const { xylem, deployment } = site;
  await xylem(`users add ada --password-file ${join(deployment.directory, 'tester.password')}`);
  await xylem('policy role ada admin');
  await xylem('apps add two.localhost app.berlin:80 --open-to dora --public');
  const [mine, theirs] = await Promise.all([openAs('tester', '/published'), openAs('ada', '/apps')]);
  await mine
    .getByRole('row', { name: /^two\.localhost/ })
    .getByText('Anyone', { exact: true })
    .waitFor();
  await openScreen(mine, 'Apps');
  const row = mine.getByRole('row', { name: /two\.localhost/ });
  await row.getByText('Its rule lists dora').waitFor();
  const { held } = await delayAnswer(mine, 'GetApp', (body) => body.includes(HOST));
  await click(mine, `Edit: ${HOST}`);
  const deliver = await held;
  await click(mine, 'Close');
  await click(mine, 'Edit: two.localhost');
  await mine.getByLabel('Title').fill('Mine');
  await deliver();
  await mine.getByLabel('Close the port').waitFor();
  await mine.getByText('More options').click();
  await mine.getByLabel('Host header').fill('two.internal');

  await click(theirs, 'Edit: two.localhost');
  await theirs.getByLabel('Title').fill('Theirs');
  await theirs.getByLabel('Public, for').uncheck();
  await click(theirs, 'Remove: User dora');
  await review(theirs, 'Make private');
  await confirm(theirs, 'Change');
  await theirs.getByRole('rowheader', { name: /^Theirs/ }).waitFor();

  await click(mine, 'Review');
  await mine.getByText('someone else has changed “Title”').waitFor();
  assert.equal(await mine.getByLabel('Title').inputValue(), 'Theirs');
  await review(mine, 'Change');
  await mine.getByRole('dialog').waitFor({ state: 'detached' });
  const { options, keys, users } = JSON.parse(await xylem('apps show two.localhost --json'));
  assert.deepEqual(
    [options.flatMap(({ values }) => values), keys, users],
    [['Theirs', 'two.internal'], [], ['tester']],
  );

  await click(mine, 'Edit: two.localhost');
  await mine.getByLabel('Title').fill('Too late');
  await click(theirs, 'Remove: two.localhost');
  await confirm(theirs, 'Remove');
  await theirs.getByRole('rowheader', { name: /^Theirs/ }).waitFor({ state: 'detached' });
  await refresh(mine);
  await mine.locator('tr', { hasText: 'two.localhost' }).waitFor({ state: 'detached' });
  await click(mine, 'Review');
  await mine
    .getByRole('dialog')
    .getByText(/no app.*two\.localhost/i)
    .waitFor();
  await Promise.all([mine.close(), theirs.close()]);
});

test('the policy page shows the version that was chosen last, and keeps a draft while the policy changes', async () => {
  const page = await openAs('tester', '/administration/policy');
  const [editor, versions] = [page.getByRole('textbox', { name: 'Policy' }), page.getByLabel('Version')];
  const active = await versions.inputValue();
  const { held } = await delayAnswer(page, 'GetPolicy', (body) => body.at(-1) === 2);
  await versions.selectOption('2');
  const deliver = await held;
  await versions.selectOption('1');
  await editor.getByText('Who runs this place').waitFor();
  await deliver();
  assert.deepEqual([await versions.inputValue(), (await editor.innerText()).includes(HOST)], ['1', false]);
  await page.reload();
  await editor.getByText(HOST).first().waitFor();
  assert.equal(await versions.inputValue(), active);

  const type = (text) => editor.press('Control+End').then(() => page.keyboard.insertText(text));
  await type('[');
  await click(page, 'Review changes');
  await page.getByText('The policy has errors').waitFor();
  await editor.press('Backspace');
  await type('# mine');
  await page.getByText('The policy has errors').waitFor({ state: 'detached' });

  await page.getByLabel('User').fill('dora');
  await page.getByLabel('Node or app').fill('app.berlin:81');
  await click(page, 'Check access');
  await page.getByText('Denied', { exact: true }).waitFor();
  await site.xylem('policy grant dora --site berlin --node app:81');
  await refresh(page);
  await page.getByText('Allowed', { exact: true }).waitFor();
  await page.getByRole('region', { name: 'Their changes' }).getByText('app:81').waitFor();
  assert.match(await editor.innerText(), /# mine$/);
  await page.close();
});

test('A259: with passthrough, nginx has the certificate and checks the client, through two root proxies', async (t) => {
  const { deployment, xylem } = site;
  const path = (name) => join(deployment.directory, name);
  await requirePackages('nginx-light', 'openssl');
  for (const name of ['vault.localhost', 'client']) {
    const request = `req -x509 -newkey ed25519 -nodes -subj /CN=${name} -out ${path(name)} -keyout ${path(name)}.key`;
    await programOutput('openssl', request.split(' '));
  }
  const temporary = ['client_body', 'proxy', 'fastcgi', 'uwsgi', 'scgi'].map((kind) => `${kind}_temp_path tmp;`);
  const config = `daemon off; master_process off; pid pid; events {} http { access_log off; ${temporary.join(' ')} server {
    listen 127.0.0.1:${tlsPort} ssl http2; ssl_certificate vault.localhost; ssl_certificate_key vault.localhost.key;
    ssl_client_certificate client; ssl_verify_client on; return 200 "$ssl_client_s_dn $server_protocol"; } }`;
  writeFileSync(path('nginx.conf'), config);
  const nginx = spawn(programPath('nginx', 'nginx-light'), ['-p', path(''), '-e', 'stderr', '-c', path('nginx.conf')]);
  guardChild(nginx);
  t.after(() => nginx.kill());
  const second = (await deployment.startProxy('p2')).addresses.public.split(':')[1];
  assert.match(await xylem('publish vault.localhost:app.berlin:81 --passthrough'), /TLS ends at the node/);
  for (const port of [site.port, second]) {
    const verified = ['--no-insecure', '--cacert', path('vault.localhost'), `https://vault.localhost:${port}`];
    const withCertificate = () =>
      curl('--cert', path('client'), '--key', path('client.key'), ...verified).catch(String);
    await eventually(withCertificate, /^CN=client HTTP\/2\.0 200$/, LONG_WAIT);
    assert.match(await curl(...verified), / 400$/);
  }
  assert.match(await curl('-HHost: vault.localhost', url()), / 421$/);
  assert.match(await xylem('publish vault.localhost:app.berlin:81', 77), /published with TLS passthrough/);
});

test("a user's list omits the public hosts of nodes that the policy denies them", async () => {
  const file = join(site.deployment.directory, 'password');
  writeFileSync(file, 'a long password', { mode: 0o600 });
  await site.xylem(`users add carol --password-file ${file}`);
  await site.xylem(`apps set ${HOST} --allow carol`);
  const page = await browser.newPage();
  await page.goto(url('/apps', '127.0.0.1'));
  await page.locator('[autocomplete^=username]').fill('carol');
  await page.locator('[type=password]').fill('a long password');
  await page.keyboard.press('Enter');
  const tiles = page.getByRole('list', { name: 'Apps' });
  await tiles.waitFor();
  assert.deepEqual(await tiles.locator('small').allInnerTexts(), [HOST, 'wiki.localhost']);
});

test('exported files apply unchanged, and then get the lines of a new app', async () => {
  const key = await share('--name kept');
  const file = join(site.deployment.directory, 'export.yaml');
  const exported = await site.xylem('export --partial');
  writeFileSync(file, exported.replace('passthrough: true\n', ''));
  await site.xylem(`apply ${file}`);
  assert.equal(await site.xylem('export --partial'), exported);
  assert.match(await curl(key, url()), / 200$/);
  await site.xylem(`apps unshare ${HOST} kept`);
  assert.match(await curl(key, url()), / 401$/);
  assert.match(
    await site.xylem('apps add new.localhost app.berlin:80', 1),
    /files manage the policy.*^\+ +new\.localhost: app/ms,
  );
});
