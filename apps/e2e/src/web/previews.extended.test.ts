/** Previews of pull requests behind real Traefik, in Chromium. */
import assert from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'node:test';
import type { TestContext } from 'node:test';
import { openBrowser } from '@xylem/e2e-kit/browser';
import { writeTrustedCertificate } from '@xylem/e2e-kit/trusted-certificate';
import { findDownload, freeAddress, guardChild } from '@xylem/testkit';
import { LONG_WAIT, eventually } from '@xylem/testkit/eventually';
import { fetchThrough } from '../openid/relying-party.ts';
import { APP_POLICY, signIn, startAppSiteAt } from './app-site.ts';

const DOMAIN = 'preview.localhost';
const KEY = `*.${DOMAIN}`;

/** Starts a preview that shows its name and the cookies that it got, and tries to set a cookie for all previews. */
async function startPreview(t: TestContext, name: string, requests: string[]): Promise<string> {
  const server = createServer(({ url, headers }, response) => {
    requests.push(`${name} ${url}`);
    response.setHeader('set-cookie', `${name}=1; Domain=${DOMAIN}; Path=/; Secure`);
    response.setHeader('content-type', 'text/html').end(`<h1>${name}</h1><p>cookies: ${headers.cookie ?? ''}</p>`);
  });
  await once(server.listen(0, '127.0.0.1'), 'listening');
  t.after(() => server.close());
  return `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
}

/** Starts Traefik with a router for each preview, and returns its port. */
async function startIngress(t: TestContext, home: string, requests: string[]): Promise<number> {
  const http = { routers: {}, services: {} };
  for (const name of ['pr-1', 'pr-2']) {
    const servers = [{ url: await startPreview(t, name, requests) }];
    Object.assign(http.routers, { [name]: { rule: `Host(\`${name}.${DOMAIN}\`)`, service: name } });
    Object.assign(http.services, { [name]: { loadBalancer: { servers } } });
  }
  const [address, filename, config] = [await freeAddress(), join(home, 'routes.yaml'), join(home, 'traefik.yaml')];
  const global = { checkNewVersion: false, sendAnonymousUsage: false };
  writeFileSync(filename, JSON.stringify({ http }));
  writeFileSync(
    config,
    JSON.stringify({ global, entryPoints: { web: { address } }, providers: { file: { filename } } }),
  );
  const program = join(await findDownload('conda:traefik=3.7'), 'traefik');
  const child = spawn(program, [`--configFile=${config}`], { cwd: home, env: {}, stdio: 'ignore' });
  guardChild(child);
  t.after(() => child.kill('SIGKILL'));
  return Number(address.split(':')[1]);
}

test('two previews behind Traefik', async (t) => {
  const home = mkdtempSync(join(tmpdir(), 'xylem-previews-'));
  const requests: string[] = [];
  const web = await writeTrustedCertificate(home, ['localhost', '127.0.0.1', KEY]);
  const ports = [await startIngress(t, home, requests)];
  const root = await freeAddress();
  const [site, browser] = await Promise.all([startAppSiteAt(root, {}, ports, {}, web), openBrowser()]);
  t.after(async () => {
    await Promise.all([browser.close(), site.deployment.close()]);
    rmSync(home, { recursive: true });
  });
  const urlOf = (name: string): string => `https://${name}.${DOMAIN}:${site.port}/`;
  const refusalOf = async (line: string): Promise<string> => {
    const login = ['--root', `127.0.0.1:${site.port}`, '--identity-dir', site.deployment.userDir];
    const { status, err } = await site.deployment.xylem([...line.split(' '), ...login]);
    assert.notEqual(status, 0, line);
    return err;
  };
  const token = await site.addUser('dana');
  const statusForDana = async (name: string): Promise<number> => {
    const headers = { 'xylem-authorization': `Bearer ${token}` };
    return (await fetchThrough(`127.0.0.1:${site.port}`, urlOf(name), { headers })).status;
  };

  await t.test('overlaps are refused in both directions', async () => {
    await site.xylem(`publish hook.${DOMAIN}:app.berlin:80`);
    assert.match(await refusalOf(`apps add ${KEY} app.berlin:80`), /overlaps a publication: hook\./);
    await site.xylem(`publish rm hook.${DOMAIN}`);
    await site.xylem(`addresses add lb.corp.localhost:${site.port}`);
    assert.match(await refusalOf('apps add *.corp.localhost app.berlin:80'), /overlaps a name of the server/);
    assert.doesNotMatch(await site.xylem(`apps add ${KEY} app.berlin:80 --open-to dana`), /no trusted certificate/);
    for (const line of [`publish hook.${DOMAIN}:app.berlin:80`, `addresses add lb.${DOMAIN}:${site.port}`])
      assert.match(await refusalOf(line), /taken by the wildcard app/);
  });

  await t.test('what belongs to one host name is refused', async () => {
    for (const line of [
      `apps share ${KEY}`,
      `apps set ${KEY} --public`,
      `apps set ${KEY} --sign-in-ttl 7d`,
      `apps openid add ${KEY} --redirect /callback`,
    ])
      assert.match(await refusalOf(line), /the wildcard app \S+ cannot have/);
  });

  await t.test('one sign-in opens both, and neither gets the cookies or the requests of the other', async () => {
    await eventually(async () => (await statusForDana('pr-2')) === 200, LONG_WAIT);
    const page = await browser.newPage();
    await page.goto(urlOf('pr-1'), { waitUntil: 'commit' });
    await signIn(page, 'dana');
    await page.getByRole('heading', { name: 'pr-1', exact: true }).waitFor();
    await page.goto(urlOf('pr-2'), { waitUntil: 'commit' });
    await page.getByRole('heading', { name: 'pr-2', exact: true }).waitFor();
    await page.reload();
    assert.equal(await page.locator('p').textContent(), 'cookies: pr-2=1');
    const init = { method: 'POST', mode: 'no-cors', credentials: 'include' } as const;
    await page.evaluate(([url, options]) => fetch(url, options).then(String, String), [
      `${urlOf('pr-1')}delete`,
      init,
    ] as const);
    assert.equal(requests.includes('pr-1 /delete'), false);

    const cookie = (await page.context().cookies(urlOf('pr-2')))
      .map(({ name, value }) => `${name}=${value}`)
      .join('; ');
    const replay = (name: string) => fetchThrough(`127.0.0.1:${site.port}`, urlOf(name), { headers: { cookie } });
    assert.deepEqual([(await replay('pr-2')).status, (await replay('pr-1')).status], [200, 401]);
  });

  await t.test('reports, the audit log and an export show the wildcard as it was written', async () => {
    assert.match(await site.xylem(`access report --node ${KEY}`), /dana.*\*\.preview\.localhost/);
    await eventually(() => site.xylem('audit --json'), /"app": ?"\*\.preview\.localhost",\s*"appHost": ?"pr-1\./);
    const files = join(home, 'exported.yaml');
    writeFileSync(files, (await site.deployment.administer('export')).out);
    assert.match(readFileSync(files, 'utf8'), /\*\.preview\.localhost/);
    assert.doesNotMatch(readFileSync(files, 'utf8'), /xylem-any/);
    await site.deployment.administer('diff', files);
  });

  await t.test('doctor names a wildcard that the certificate does not cover', async () => {
    await site.xylem('apps add *.review.localhost app.berlin:80');
    const { out } = await site.deployment.xylem(['doctor', ...site.deployment.adminFlags]);
    assert.match(out, /no trusted certificate covers \*\.review\.localhost/);
    assert.doesNotMatch(out, /covers \*\.preview/);
  });

  await t.test('access to the wildcard can be requested', async () => {
    const rule = `  - { name: ask, allow: [dana], apps: ['${KEY}'], requestable: { approvers: [tester], maxDuration: 1h } }`;
    writeFileSync(join(home, 'policy'), `${APP_POLICY}${rule}\napps: { '${KEY}': 'app.berlin:80' }`);
    await site.xylem(`policy set ${join(home, 'policy')}`);
    await eventually(async () => (await statusForDana('pr-1')) === 403);
    const login = ['--root', `127.0.0.1:${site.port}`, '--identity-dir', join(site.deployment.directory, 'dana')];
    const request = (target: string) =>
      site.deployment.xylem(['access', 'request', target, '--for', '1h', '--reason', 'review', '--no-wait', ...login]);
    assert.match((await request(`pr-1.${DOMAIN}`)).err, /only the whole wildcard app/);
    const { out, err } = await request(KEY);
    await site.xylem(`access approve ${/access approve (\S+)/.exec(out + err)?.[1] ?? assert.fail(out + err)}`);
    await eventually(async () => (await statusForDana('pr-1')) === 200);
  });
});
