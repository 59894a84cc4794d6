/** JupyterLab, Gitea, Node-RED and a Keycloak login in Chromium, by sign-in and by link; and Caddy with passthrough. */
import assert from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { randomBytes } from 'node:crypto';
import { once } from 'node:events';
import { mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { createServer } from 'node:http';
import { userInfo } from 'node:os';
import { dirname, join } from 'node:path';
import { text } from 'node:stream/consumers';
import { after, before, test } from 'node:test';
import { openBrowser } from '@xylem/e2e-kit/browser';
import { CertificateForger } from '@xylem/e2e-kit/certificate-forger';
import { startKeycloak } from '@xylem/e2e-kit/keycloak';
import { programOutput } from '@xylem/e2e-kit/running-demo';
import { formatTrustFlag } from '@xylem/e2e-kit/trusted-certificate';
import { openConnect } from '@xylem/harness';
import { freeAddress, guardChild, findDownload, NEWER_PEBBLE, startPebble } from '@xylem/testkit';
import { LONG_WAIT_MS } from '@xylem/testkit/deadlines';
import { eventually } from '@xylem/testkit/eventually';
import { startAppSite } from './app-site.ts';

const SLOW = { timeoutMs: LONG_WAIT_MS, intervalMs: 1_000, retryErrors: true };
const WAYS = ['sign-in', 'link'];
const LARGE = randomBytes(40_000_000);
const ports = [];
let site, browser, home;

before(async () => {
  while (ports.length < 6) ports.push(Number((await freeAddress()).split(':')[1]));
  site = await startAppSite(...ports);
  browser = await openBrowser();
  home = site.deployment.directory;
});
after(() => Promise.all([browser.close(), site.deployment.close()]));

async function start(t, spec, program, args) {
  const bin = await findDownload(spec);
  const env = { PATH: `${bin}:${process.env.PATH}`, HOME: home, USER: userInfo().username };
  const child = spawn(join(bin, program), args, { env, cwd: home, stdio: 'ignore' });
  guardChild(child);
  t.after(() => child.kill());
}

const answers = (port) => eventually('the app to start', () => fetch(`http://127.0.0.1:${port}/`), SLOW);

async function enterOverHttp2(host, by) {
  const page = await site.enter(browser, host, by);
  assert.equal(await page.evaluate("performance.getEntriesByType('navigation')[0].nextHopProtocol"), 'h2');
  return page;
}

function writeLargeFile(name) {
  mkdirSync(join(home, 'outbox'), { recursive: true });
  writeFileSync(join(home, 'outbox', name), LARGE);
  return join(home, 'outbox', name);
}

test('JupyterLab runs a cell, takes a large file, and reloads from the cache of the browser', async (t) => {
  const offline = [
    'news_url=None',
    'check_for_updates_class=jupyterlab.NeverCheckForUpdate',
    'extension_manager=readonly',
  ];
  const flags = [
    '--allow-root',
    '--no-browser',
    '--ip=127.0.0.1',
    '--IdentityProvider.token=',
    '--ServerApp.allow_remote_access=True',
  ];
  await start(t, 'conda:jupyterlab=4', 'jupyter-lab', [
    ...flags,
    `--port=${ports[0]}`,
    ...offline.map((each) => `--LabApp.${each}`),
  ]);
  await answers(ports[0]);
  await site.xylem('apps add lab.localhost app.berlin:80');
  for (const by of WAYS) {
    const page = await enterOverHttp2('lab.localhost', by);
    await page.goto(`https://lab.localhost:${site.port}/lab/workspaces/http2-${by}`);
    const notebook = page.locator('.jp-LauncherCard[data-category=Notebook]');
    await notebook.click();
    await page.getByText('| Idle').waitFor();
    await page.locator('.jp-Cell .cm-content').fill('1234 * 2');
    await page.keyboard.press('Shift+Enter');
    await page.getByText('2468').waitFor();
    const [chooser] = await Promise.all([
      page.waitForEvent('filechooser'),
      page.getByTitle('Upload Files').first().click(),
    ]);
    await chooser.setFiles(writeLargeFile(`${by}.bin`));
    await page.locator('.jp-Dialog .jp-mod-accept').click();
    await eventually('the upload', () => readFileSync(join(home, `${by}.bin`)).equals(LARGE), SLOW);
    page.on('dialog', (dialog) => dialog.accept());
    // Chromium caches nothing under a certificate that it does not trust, so this uses plain HTTP on loopback.
    await page.goto(`http://lab.localhost:${site.port}/lab/workspaces/${by}`);
    await notebook.waitFor();
    await page.reload();
    await notebook.waitFor();
    const bytes = await page.evaluate(
      "performance.getEntriesByType('resource').reduce((sum, each) => sum + each.transferSize, 0)",
    );
    t.diagnostic(`a reload by ${by} transfers ${bytes} bytes`);
    assert.ok(bytes < 1_000_000, `${bytes} bytes`);
    await page.close();
  }
});

async function startGitea(t, port, settings = '') {
  const file = join(home, `gitea-${port}`, 'app.ini');
  mkdirSync(dirname(file));
  const config = `I_AM_BEING_UNSAFE_RUNNING_AS_ROOT = true\nWORK_PATH = ${dirname(file)}
[server]\nHTTP_ADDR = 127.0.0.1\nHTTP_PORT = ${port}\nDISABLE_SSH = true
[database]\nDB_TYPE = sqlite3\n[security]\nINSTALL_LOCK = true\n[cron.update_checker]\nENABLED = false\n`;
  writeFileSync(file, config + settings);
  await start(t, 'conda:gitea=1.25', 'gitea', ['web', '--config', file]);
  await answers(port);
}

test("with the manual's recipe behind a shared Caddy, a user is herself in Gitea and nothing else", async (t) => {
  const manual = readFileSync(new URL('../../../../docs/operate/web-apps.md', import.meta.url), 'utf8');
  const gitea = await freeAddress();
  await startGitea(t, gitea.split(':')[1], /```ini\n(.*?)```/s.exec(manual)[1]);
  writeFileSync(
    join(home, 'Caddyfile.shared'),
    `{\nadmin off\ndefault_bind 127.0.0.1\nhttp_port ${ports[4]}\n}
http://code.localhost {\nreverse_proxy ${gitea}\n}\nhttp://diary.localhost {\nrespond "dear diary"\n}`,
  );
  await start(t, 'conda:caddy=2', 'caddy', ['run', '--config', 'Caddyfile.shared']);
  await answers(ports[4]);
  const token = await site.addUser('carol', '--email', 'carol@example.com');
  await site.xylem('apps add code.localhost app.berlin:84 --exclusive --open-to carol');
  await site.xylem('apps add diary.localhost app.berlin:84');
  await site.enter(browser, 'code.localhost', 'sign-in');
  await (await site.enter(browser, 'diary.localhost', 'sign-in')).getByText('dear diary').waitFor();

  const page = await site.enter(browser, 'code.localhost', 'sign-in', 'carol');
  await page.setExtraHTTPHeaders({
    'Xylem-User': 'tester',
    'X-WEBAUTH-USER': 'tester',
    'X-Forwarded-Host': 'diary.localhost',
  });
  await page.goto(`https://code.localhost:${site.port}/user/settings`);
  assert.equal(await page.locator('#username').inputValue(), 'carol');
  await page.getByText('carol@example.com').waitFor();
  assert.equal((await page.goto(`https://code.localhost:${site.port}/-/admin`)).status(), 403);
  const asCarol = ['-sSkf', '--noproxy', '*', `-HXylem-Authorization: Bearer ${token}`];
  await assert.rejects(programOutput('curl', [...asCarol, `https://diary.localhost:${site.port}`]), /403/);
  for (const headers of [{ 'Proxy-Authorization': `Bearer ${token}` }, undefined])
    await assert.rejects(openConnect(`127.0.0.1:${site.port}`, 'app.berlin:84', headers), /403/);
  const login = ['--root', `127.0.0.1:${site.port}`, '--identity-dir', join(home, 'carol')];
  assert.equal((await site.deployment.xylem(['connect', 'app.berlin:84', ...login])).status, 77);
  const guest = await site.enter(browser, 'code.localhost', 'link');
  await guest.setExtraHTTPHeaders({ 'Xylem-User': 'carol', 'Xylem-Email': 'carol@example.com' });
  await guest.goto(`https://code.localhost:${site.port}/user/settings`);
  assert.match(guest.url(), /user\/login/);
});

test('Gitea registers a user, who commits a large file', async (t) => {
  await startGitea(t, ports[1]);
  await site.xylem('apps add git.localhost app.berlin:81');
  for (const by of WAYS) {
    const page = await enterOverHttp2('git.localhost', by);
    await page.getByRole('link', { name: 'Register' }).click();
    const fields = {
      user_name: `by-${by}`,
      email: `${by}@example.com`,
      password: 'a long password',
      retype: 'a long password',
    };
    for (const [id, value] of Object.entries(fields)) await page.locator(`#${id}`).fill(value);
    await page.getByRole('button', { name: 'Register Account' }).click();
    await page.getByText('Account was successfully created').waitFor();
    await page.goto(`https://git.localhost:${site.port}/repo/create`);
    await page.locator('#repo_name').fill('files');
    await page.locator('input[name=auto_init]').check();
    await page.getByRole('button', { name: 'Create Repository' }).click();
    const repository = `https://git.localhost:${site.port}/by-${by}/files`;
    await page.waitForURL(repository);
    await page.goto(`${repository}/_upload/main/`);
    await page.locator('.dz-hidden-input').setInputFiles(writeLargeFile('large.bin'));
    await page.locator('.dz-success').waitFor();
    await page.locator('#commit-button').click();
    await page.getByRole('link', { name: 'large.bin', exact: true }).click();
    const [download] = await Promise.all([page.waitForEvent('download'), page.locator('a[download]').first().click()]);
    assert.ok(readFileSync(await download.path()).equals(LARGE));
    await page.close();
  }
});

test("Node-RED deploys a flow, and shows a large upload in the editor's debug panel", async (t) => {
  const flow = [
    { id: 'tab', type: 'tab', label: 'Uploads' },
    { id: 'in', type: 'http in', url: '/upload', method: 'post', upload: true, wires: [['size', 'out']] },
    { id: 'size', type: 'debug', active: true, tosidebar: true, complete: 'req.files[0].size', wires: [] },
    { id: 'out', type: 'http response', wires: [] },
  ].map((node, index) => (index === 0 ? node : { ...node, z: 'tab', x: 400, y: 80 * index }));
  const editorTheme = { tours: false, palette: { catalogues: [] } };
  const settings = { uiHost: '127.0.0.1', uiPort: ports[5], telemetry: { enabled: false }, editorTheme };
  writeFileSync(join(home, 'flows.json'), JSON.stringify(flow));
  writeFileSync(join(home, 'settings.js'), `module.exports = ${JSON.stringify(settings)}`);
  await start(t, 'npm:node-red@5.0.7', 'node-red', ['--userDir', home, 'flows.json']);
  await answers(ports[5]);
  await site.xylem('apps add red.localhost app.berlin:85');
  for (const by of WAYS) {
    const page = await enterOverHttp2('red.localhost', by);
    await page.locator('g#in').dblclick();
    await page.locator('#node-input-url').fill(`/${by}`);
    await page.locator('#node-dialog-ok').click();
    await page.locator('#red-ui-header-button-deploy:not(.disabled)').click();
    await page.getByText('Successfully deployed').waitFor();
    await page.evaluate("RED.actions.invoke('core:show-debug-tab')");
    const status = await page.evaluate(async (path) => {
      const body = new FormData();
      body.set('file', new Blob([new Uint8Array(40_000_000)]));
      return (await fetch(path, { method: 'POST', body })).status;
    }, `/${by}`);
    assert.equal(status, 200);
    // Debug messages arrive over a WebSocket.
    await page.locator('.red-ui-debug-msg').getByText('40000000').waitFor();
    await page.close();
  }
});

test("an app receives Keycloak's form POST once the provider is named", async (t) => {
  const origin = `https://sso.localhost:${site.port}`;
  const person = { username: 'ada', email: 'ada@example.com', firstName: 'A', lastName: 'B', enabled: true };
  const keycloak = await startKeycloak({
    realm: 'home',
    browserSecurityHeaders: { referrerPolicy: 'strict-origin' },
    enabled: true,
    clients: [{ clientId: 'app', publicClient: true, redirectUris: [`${origin}/callback`] }],
    users: [{ ...person, credentials: [{ type: 'password', value: 'secret' }] }],
  });
  t.after(keycloak.stop);
  const trusting = await openBrowser([await formatTrustFlag(readFileSync(keycloak.caFile, 'utf8'))]);
  t.after(() => trusting.close());
  const query = `client_id=app&scope=openid&response_type=code&response_mode=form_post&redirect_uri=${origin}/callback`;
  const app = createServer((request, response) => {
    if (request.url === '/login')
      response.writeHead(302, { location: `${keycloak.issuer}/protocol/openid-connect/auth?${query}` });
    void text(request).then((body) => response.end(new URLSearchParams(body).has('code') ? 'got the code' : 'welcome'));
  });
  await once(app.listen(ports[2], '127.0.0.1'), 'listening');
  t.after(() => app.close());
  const logIn = async (by) => {
    const page = await site.enter(trusting, 'sso.localhost', by);
    await page.goto(`${origin}/login`);
    await page.locator('#username').fill('ada');
    await page.locator('#password').fill('secret');
    await page.keyboard.press('Enter');
    await page.waitForURL(`${origin}/callback`);
    return page.locator('body').innerText();
  };
  await site.xylem('apps add sso.localhost app.berlin:82');
  const [, remedy] = /xylem (apps set .*)/.exec(await logIn('sign-in'));
  assert.ok(remedy.includes(new URL(keycloak.issuer).origin), remedy);
  await site.xylem(remedy);
  for (const by of WAYS) assert.equal(await logIn(by), 'got the code');
});

test('Caddy obtains its own certificate through a host with passthrough', async (t) => {
  const tls = await CertificateForger.selfSigned({ uris: [], hosts: ['localhost'], usage: 'server' });
  const pebble = await startPebble({ tls, challengePort: site.port, build: NEWER_PEBBLE });
  await site.xylem('publish vault.test:app.berlin:83 --passthrough');
  const globals = [
    'admin off',
    `https_port ${ports[3]}`,
    'default_bind 127.0.0.1',
    'auto_https disable_redirects',
    'ocsp_stapling off',
  ];
  const issuer = [
    `dir ${pebble.directory}`,
    `test_dir ${pebble.directory}`,
    `trusted_roots ${pebble.ca}`,
    'disable_http_challenge',
  ];
  const lines = [
    '{',
    ...globals,
    '}',
    'vault.test {',
    'tls {',
    'issuer acme {',
    ...issuer,
    '}',
    '}',
    'respond secret',
    '}',
  ];
  writeFileSync(join(home, 'Caddyfile'), lines.join('\n'));
  writeFileSync(join(home, 'pebble.pem'), pebble.root);
  await start(t, 'conda:caddy=2', 'caddy', ['run']);
  const args = [
    '-sS',
    '--noproxy',
    '*',
    '--cacert',
    join(home, 'pebble.pem'),
    '--resolve',
    `vault.test:${site.port}:127.0.0.1`,
  ];
  await eventually(() => programOutput('curl', [...args, `https://vault.test:${site.port}`]), /^secret$/, SLOW);
});
