/** Who may open an app, and who they are inside it, with two PHP apps on one port. */
import assert from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { text as readAll } from 'node:stream/consumers';
import { after, before, test } from 'node:test';
import { openBrowser } from '@xylem/e2e-kit/browser';
import { programOutput } from '@xylem/e2e-kit/running-demo';
import { openConnect } from '@xylem/harness';
import { freeAddress, guardChild, requirePackages, programPath } from '@xylem/testkit';
import { eventually, LONG_WAIT } from '@xylem/testkit/eventually';
import { APP_POLICY, signIn, startAppSiteAt } from './app-site.ts';

const [PHOTOS, PRIVATE] = ['photos.localhost', 'private.localhost'];
const VERSIONS = ['--http1.1', '--http2'];
const SCRIPT = `<?php header('Cache-Control: max-age=600'); header('Vary: Xylem-User'); echo json_encode($_SERVER);`;
const APPS = `apps:
  ${PHOTOS}: { upstream: 'app.berlin:80', requestHeaders: { X-Role: guest, Remote-User: '' } }
  ${PRIVATE}: app.berlin:80
`;
let site, php, carol;

const bearer = (token) => `-HXylem-Authorization: Bearer ${token}`;
const curl = (host, ...args) =>
  programOutput('curl', ['-sSkf', '--noproxy', '*', ...args, `https://${host}:${site.port}`]);
const visit = async (...args) => JSON.parse(await curl(PHOTOS, ...args));
const readClaims = (seen) => JSON.parse(Buffer.from(seen.HTTP_XYLEM_ASSERTION.split('.')[1], 'base64url'));
const connect = async (headers) =>
  void (await openConnect(`127.0.0.1:${site.port}`, 'app.berlin:80', headers)).destroy();
const runPolicy = (command, text) =>
  site.deployment.xylem(['policy', command, '-', ...site.deployment.adminFlags], text);

before(async () => {
  await requirePackages('php-cli');
  const address = await freeAddress();
  const nodes = ['app', 'twin'].map((name) => ({ name, ports: [{ port: 80, address }] }));
  site = await startAppSiteAt(await freeAddress(), {}, [], { nodes });
  const script = join(site.deployment.directory, 'index.php');
  writeFileSync(script, SCRIPT);
  php = spawn(programPath('php', 'php-cli'), ['-S', address, script], { stdio: 'ignore' });
  guardChild(php);
  await runPolicy('set', APP_POLICY + APPS);
  carol = await site.addUser('carol', '--group', 'family', '--email', 'carol@example.com');
  await site.xylem(`apps set ${PHOTOS} --open-to group:family`);
});
after(async () => {
  php.kill();
  await site.deployment.close();
});

test('a user of one app reaches neither its port nor another host there', async () => {
  assert.equal(readClaims(await visit(bearer(carol))).sub, 'carol');
  await assert.rejects(curl(PRIVATE, bearer(carol)), /403/);
  await assert.rejects(connect({ 'Proxy-Authorization': `Bearer ${carol}` }), /403/);
  for (const args of [
    [`-HX-Forwarded-Host: ${PRIVATE}`, `-HX.Forwarded.Host: ${PRIVATE}`, `-HForwarded: host=${PRIVATE}`],
    ['-HConnection: Host, Xylem-Assertion'],
    ['-HHost: PHOTOS.localhost.:8443'],
    ['-HConnection: Upgrade', '-HUpgrade: h2c'],
  ].flatMap((headers) => VERSIONS.map((version) => [version, ...headers]))) {
    const seen = await visit(bearer(carol), ...args);
    assert.deepEqual([seen.HTTP_HOST, readClaims(seen).sub], [`${PHOTOS}:${site.port}`, 'carol'], args.join());
    assert.doesNotMatch(JSON.stringify(seen), /private\.localhost|HTTP_UPGRADE/);
  }
  const absolute = [bearer(carol), '--request-target', `https://${PRIVATE}/`];
  await assert.rejects(visit('--http1.1', ...absolute), /error: 4\d\d/);
  // HTTP/2 has no absolute form, so the stream is reset.
  await assert.rejects(visit('--http2', ...absolute), /curl: \(92\)/);
  const login = ['--root', `127.0.0.1:${site.port}`, '--identity-dir', join(site.deployment.directory, 'carol')];
  const { apps } = JSON.parse((await site.deployment.xylem(['ls', '--json', ...login])).out);
  assert.deepEqual(apps, [{ url: `https://${PHOTOS}:${site.port}`, address: 'app.berlin:80' }]);
  assert.match(await site.xylem(`access report --node ${PHOTOS}`), /carol.*only the app photos/);
  assert.doesNotMatch(await site.xylem(`access report --node ${PRIVATE}`), /carol/);
  await site.xylem(`policy check carol ${PHOTOS}:${site.port}`);
  await site.xylem(`policy check carol ${PRIVATE}`, 77);
});

test("a guest cannot choose the port in Host, although the key's owner may reach the whole upstream", async () => {
  const { key } = JSON.parse(await site.xylem(`apps share ${PRIVATE} --json --name neighbour`));
  const assertFixed = async (host, ...args) => {
    for (const sent of [`${host}:1`, host])
      for (const version of VERSIONS) {
        const seen = JSON.parse(await eventually(() => curl(host, version, `-HHost: ${sent}`, ...args)));
        assert.deepEqual([seen.HTTP_HOST, seen.HTTP_X_FORWARDED_HOST], Array(2).fill(`${host}:${site.port}`), sent);
      }
  };
  await assertFixed(PRIVATE, `-HXylem-Key: ${key.secret}`);
  await site.xylem(`apps set ${PRIVATE} --public`);
  await assertFixed(PRIVATE);
  await site.xylem(`apps set ${PRIVATE} --no-public`);
  await site.xylem('publish blog.localhost:app.berlin:80');
  await assertFixed('blog.localhost');
});

test('a user whom an app rule denies reaches neither the app nor its port, but the other app there', async () => {
  const bob = await site.addUser('bob');
  const login = ['--root', `127.0.0.1:${site.port}`, '--identity-dir', join(site.deployment.directory, 'bob')];
  const original = (await site.deployment.administer('policy', 'get')).out.replace(/^#.*\n/gm, '');
  const withRules = (...rules) =>
    original.replace('rules:\n', `rules:\n${rules.map((rule) => `  - ${rule}\n`).join('')}`);
  const team = "{ name: team, allow: [bob], sites: ['*'], nodes: ['*'] }";
  const denying = withRules(team, `{ name: not-bob, deny: [bob], apps: [${PRIVATE}] }`);
  await runPolicy('set', withRules(team));
  const open = await openConnect(`127.0.0.1:${site.port}`, 'app.berlin:80', { 'Proxy-Authorization': `Bearer ${bob}` });
  const ended = readAll(open).catch(String);
  assert.match((await runPolicy('diff', denying)).out, /app\.berlin port 80.*app private\.localhost/s);
  const set = await runPolicy('set', denying);
  assert.equal(set.status, 0, set.err);
  assert.doesNotMatch(set.err, /warning/);
  await ended;
  const { status, err } = await site.deployment.xylem(['connect', 'app.berlin:80', ...login]);
  assert.equal(status, 77);
  assert.match(err, /rule port\.not-bob closes app\.berlin:80 to direct connections by bob/);
  await assert.rejects(connect({ 'Proxy-Authorization': `Bearer ${bob}` }), /403/);
  await assert.rejects(curl(PRIVATE, bearer(bob)), /403/);
  assert.equal(readClaims(await visit(bearer(bob))).sub, 'bob');
  await connect();
  assert.match(await site.xylem('policy check bob app.berlin:80', 77), /restricts private\.localhost/);
  assert.doesNotMatch(await site.xylem(`access report --node ${PRIVATE}`), /bob/);
  await runPolicy('set', original);
});

test('an app receives plain identity headers only once its port is closed, or on request', async () => {
  const listIdentity = async () => Object.keys(await visit(bearer(carol))).filter((name) => /XYLEM/.test(name));
  const shown = await site.xylem(`apps show ${PHOTOS}`);
  assert.match(shown, /^may reach the port directly.*: tester/m);
  assert.match(shown, /^identity headers: .* relies on Xylem-User does not work until .* --exclusive$/m);
  assert.deepEqual(await listIdentity(), ['HTTP_XYLEM_ASSERTION']);
  assert.match(await site.xylem(`apps set ${PHOTOS} --plain-identity-headers`), /can forge Xylem-User/);
  assert.equal((await visit(bearer(carol))).HTTP_XYLEM_USER, 'carol');
  await connect();
  await site.xylem(`apps set ${PHOTOS} --unset plainIdentityHeaders`);
  assert.deepEqual(await listIdentity(), ['HTTP_XYLEM_ASSERTION']);
  await site.xylem(`apps set ${PRIVATE} --exclusive`);
  await assert.rejects(connect(), /403/);
  assert.equal((await visit(bearer(carol))).HTTP_XYLEM_USER, 'carol');
});

test('a closed port is shown as closed under its second name, and stays closed when its exclusive app goes', async () => {
  const original = (await site.deployment.administer('policy', 'get')).out.replace(/^#.*\n/gm, '');
  const rules = [
    "{ name: team, allow: [bob], sites: ['*'], nodes: ['*'], publish: ['*.test'] }",
    "{ name: ask, allow: [carol], sites: ['*'], nodes: [twin], requestable: { approvers: [tester], maxDuration: 1h } }",
  ];
  const closed = original.replace('rules:\n', `rules:\n${rules.map((rule) => `  - ${rule}\n`).join('')}`);
  const set = await runPolicy('set', closed);
  assert.equal(set.status, 0, set.err);
  const runAs = async (user: string, line: string): Promise<string> => {
    const login = ['--root', `127.0.0.1:${site.port}`, '--identity-dir', join(site.deployment.directory, user)];
    const { out, err } = await site.deployment.xylem([...line.split(' '), ...login]);
    return out + err;
  };
  assert.match(await site.xylem('policy check bob twin.berlin:80', 77), /same server as app.berlin:80/);
  assert.match(await runAs('bob', 'connect twin.berlin:80'), /closed to direct connections/);
  assert.doesNotMatch(await runAs('bob', 'ls --json'), /twin|127-0-0-1/);
  assert.doesNotMatch(await runAs('bob', 'status --json'), /twin|127-0-0-1/);
  assert.doesNotMatch(await runAs('carol', 'ls --requestable --json'), /twin/);
  assert.match(await runAs('carol', 'access request twin.berlin:80 --for 1h --reason x'), /even with an approval/);
  assert.match(await runAs('bob', 'publish twin.test:twin.berlin:80'), /closed to direct connections/);
  assert.match(await site.xylem('apps add twin.localhost twin.berlin:80'), /port directly: nobody/);
  assert.match(await site.xylem('access report --node twin.localhost'), /bob .*only the app twin.localhost/);
  const token = (await runAs('bob', 'login --print-token')).trim();
  assert.equal(readClaims(JSON.parse(await curl('twin.localhost', bearer(token)))).sub, 'bob');
  await site.xylem('apps rm twin.localhost');

  const refused = await runPolicy('set', APP_POLICY + APPS.replace(/.*private.*\n/, ''));
  assert.match(refused.err, /the app photos.localhost no longer receives Xylem-User; give .* "exclusive: true"/);
  assert.notEqual(refused.status, 0);
  assert.match(await site.xylem(`apps rm ${PRIVATE}`), /photos.localhost becomes exclusive/);
  assert.equal((await visit(bearer(carol))).HTTP_XYLEM_USER, 'carol');
  await assert.rejects(connect(), /403/);
  for (const line of [`apps rm ${PHOTOS}`, `apps set ${PHOTOS} app.berlin:81`])
    assert.match(
      await site.deployment.administer(...line.split(' ')).then(({ err }) => err, String),
      /opens to bob, who could forge/,
    );
  await site.xylem(`apps set ${PHOTOS} --unset exclusive`);
  assert.match(await runAs('bob', 'ls'), /twin/);
  await runAs('bob', 'publish twin.test:twin.berlin:80');
  assert.match(await site.xylem('access report --node twin.berlin:80'), /twin.test/);
  await runPolicy('set', closed);
  assert.match(await runAs('bob', 'publish ls'), /twin.test:\d+ \(suspended\)/);
  assert.doesNotMatch(await site.xylem('access report --node twin.berlin:80'), /twin.test/);
  await runPolicy('set', original);
});

test('a guest supplies no identity, and a failed pipeline does not revoke her key', async () => {
  const { key } = JSON.parse(await site.xylem(`apps share ${PHOTOS} --json --name guest`));
  assert.equal((await runPolicy('set', '')).status, 2);
  assert.match((await runPolicy('diff', APP_POLICY)).err, /permanently revokes its keys: guest/);
  const names = ['Xylem.User', 'Xylem_User', 'xylem_email', 'X_Role', 'X.Role', 'Remote_User'];
  for (const version of VERSIONS) {
    const seen = await visit(version, `-HXylem-Key: ${key.secret}`, ...names.map((name) => `-H${name}: forged value`));
    assert.equal(seen.HTTP_X_ROLE, 'guest');
    assert.ok(!Object.values(seen).includes('forged value'));
  }
});

test("after a sign-out, Chromium does not show the previous user's page", async (t) => {
  const browser = await openBrowser();
  t.after(() => browser.close());
  const page = await browser.newPage();
  page.setDefaultTimeout(120_000);
  // Chromium caches nothing under a certificate that it does not trust, so this uses plain HTTP on loopback.
  for (const user of ['tester', 'carol']) {
    await page.goto(`http://127.0.0.1:${site.port}`);
    await signIn(page, user);
    await page.getByRole('button', { name: 'Sign out' }).waitFor();
    if (user === 'carol') await page.getByRole('heading', { name: 'Your apps' }).waitFor();
    await page.goto(`http://${PHOTOS}:${site.port}`);
    assert.equal(JSON.parse(await page.getByText('HTTP_HOST').innerText()).HTTP_XYLEM_USER, user);
    await page.goto(`http://127.0.0.1:${site.port}`);
    await page.getByRole('button', { name: 'Sign out' }).click();
    await page.locator('[type=password]').waitFor();
  }
});

test('the app can tell a new user from a removed user of the same name', async () => {
  const first = await visit(bearer(carol));
  const { sub, user_id, email, groups } = readClaims(first);
  assert.deepEqual([sub, email, groups], ['carol', 'carol@example.com', ['family']]);
  assert.deepEqual([first.HTTP_XYLEM_USER_ID, first.HTTP_XYLEM_EMAIL], [user_id, email]);
  await site.xylem('users set tester --email CAROL@example.com');
  await site.xylem('users set carol --add-group editors');
  await eventually(async () => (await visit(bearer(carol))).HTTP_XYLEM_GROUPS, /^editors,family$/, LONG_WAIT);
  assert.equal((await visit(bearer(carol))).HTTP_XYLEM_EMAIL, undefined, 'an address that two users share');
  await site.xylem('users rm carol');
  await assert.rejects(site.xylem('users invite carol'), /would inherit: .*any account of that name in an app/);
  const second = await visit(bearer(await site.addUser('carol', '--group', 'family', '--inherit')));
  assert.match(second.HTTP_XYLEM_USER_ID, /^\w{16,}$/);
  assert.notEqual(second.HTTP_XYLEM_USER_ID, user_id);
  assert.equal(second.HTTP_XYLEM_EMAIL, undefined);
});
