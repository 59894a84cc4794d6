/** curl, git and Chromium use the keys of a published host, directly and behind a caching nginx. */
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import { createServer, request } from 'node:http';
import { connect } from 'node:http2';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import { after, before, test } from 'node:test';
import { connect as connectTls } from 'node:tls';
import { openBrowser } from '@xylem/e2e-kit/browser';
import { JoinedDeployment } from '@xylem/e2e-kit/joined-deployment';
import { programOutput, runToCompletion } from '@xylem/e2e-kit/running-demo';
import { serveSite, writeSite } from '@xylem/e2e-kit/static-site';
import { startCachingNginx } from '@xylem/testkit';
import { eventually } from '@xylem/testkit/eventually';

const HOST = 'ci.apps.localhost';
const APP = 'photos.apps.localhost';
const HOME = '127.0.0.2';
/** This deployment has no sign-in page to redirect to. */
const NEEDS_SIGN_IN = 503;
const POLICY = `admins: [tester]
rules: [{ name: all, allow: [tester], sites: ['*'], nodes: ['*'], publish: ['*.apps.localhost', 20000-20099] }]
apps: { ${APP}: 'app.berlin:80', second.apps.localhost: 'app.berlin:80' }`;
const seen = [];
const secrets = [];
let deployment: JoinedDeployment;
let [root, port] = ['', 0];
let app, nginx, hook;

const xylem = (line: string, input = '') =>
  deployment.xylem([...line.split(' '), '--root', root, '--identity-dir', deployment.userDir], input);
const url = (at = port, host = HOST) => `http://${host}:${at}`;
const curl = (...args: string[]) => programOutput('curl', ['-sS', '--noproxy', '*', '-w', ' %{http_code}', ...args]);
const withKey = (secret: string, host = HOST) => curl('-H', `Xylem-Key: ${secret}`, url(port, host));

async function addKey(flags: string, host = HOST) {
  const { out, err, status } = await xylem(`publish ${host}:app.berlin:80 --json --key ${flags}`);
  assert.equal(status, 0, err);
  const { key } = JSON.parse(out);
  secrets.push(key.secret);
  await eventually(() => withKey(key.secret, host), /^private/, { intervalMs: 200 });
  return key;
}

async function openWebSocket(secret: string) {
  const headers = { host: HOST, 'xylem-key': secret, connection: 'upgrade', upgrade: 'websocket' };
  const [, socket] = await once(request({ host: '127.0.0.1', port, headers }).end(), 'upgrade');
  const closed = new Promise((resolve) => socket.on('error', resolve).on('close', resolve).resume());
  return { socket, closed };
}

before(async () => {
  deployment = await JoinedDeployment.create({ certificateTtlMs: 3_600_000, policy: POLICY, isAudited: true });
  writeSite(join(deployment.directory, 'site'), '', '');
  const files = serveSite(join(deployment.directory, 'site'));
  app = createServer((incoming, response) => {
    seen.push({ url: incoming.url, ...incoming.headers });
    response.setHeader('cache-control', 'public, max-age=600').setHeader('x-accel-expires', '600');
    if (incoming.url.startsWith('/repo.git')) files.emit('request', incoming, response);
    else
      void text(incoming).then(
        (body) => response.setHeader('content-type', 'text/html').end(`private${body}`),
        () => undefined,
      );
  }).on('upgrade', (_, socket) => {
    socket.write('HTTP/1.1 101 Switching Protocols\r\nConnection: upgrade\r\nUpgrade: websocket\r\n\r\n');
    socket.on('error', () => undefined).pipe(socket);
  });
  await once(app.listen(0, '127.0.0.1'), 'listening');
  await deployment.startRegistry();
  root = (await deployment.startProxy('p1')).addresses.public;
  port = Number(root.split(':')[1]);
  await deployment.joinAgent('berlin', 'a1', root);
  await deployment.startAgent('berlin', 'a1', root, {
    nodes: [{ name: 'app', port: 80, address: `127.0.0.1:${app.address().port}` }],
  });
  nginx = await startCachingNginx(deployment.directory, port);
  hook = (await addKey('hook')).secret;
});
after(async () => {
  await nginx?.stop();
  await deployment.close();
  app.close();
});

test('curl and git present a key in each form, and nginx serves nothing of it to others', async () => {
  for (const at of [port, nginx.port]) {
    for (const form of [`-HXylem-Key: ${hook}`, `-HAuthorization: Bearer ${hook}`, `-uany:${hook}`, `-u${hook}:`]) {
      assert.equal(await curl(form, '-d', ' push', url(at)), 'private push 200');
      assert.match(await curl(form, '-i', url(at)), /^Cache-Control: private, max-age=600\r$/im);
      assert.equal(seen.at(-1).authorization, undefined);
      assert.match(await curl(url(at)), /needs a key.* 401$/s);
    }
    await curl('-H', `Xylem-Key: ${hook}`, '-H', 'Authorization: Bearer of-the-app', url(at));
    assert.equal(seen.at(-1).authorization, 'Bearer of-the-app');
    const clone = (key: string) =>
      runToCompletion('git', [
        '-c',
        'http.proxy=',
        'clone',
        `${url(at, `git:${key}@${HOST}`)}/repo.git`,
        join(deployment.directory, `clone-${at}`),
      ]);
    assert.match((await clone('wrong')).stderr, /Authentication failed/);
    assert.equal((await clone(hook)).code, 0);
    assert.match(readFileSync(join(deployment.directory, `clone-${at}/package.json`), 'utf8'), /greeting/);
  }
});

test('a share link survives a preview, signs Chromium in, and stops when its key is revoked', async (t) => {
  const { pathname, hash } = new URL((await addKey('guest')).link);
  const browser = await openBrowser();
  t.after(() => browser.close());
  let page;
  for (const at of [port, nginx.port]) {
    assert.doesNotMatch(await curl('-i', `${url(at)}${pathname}${hash}`), /set-cookie|private/i);
    page = await browser.newPage();
    await page.goto(`${url(at)}${pathname}?utm_source=chat${hash}`);
    await page.getByText('private').waitFor();
    assert.deepEqual([page.url(), await page.evaluate('document.cookie + document.referrer')], [`${url(at)}/`, '']);
    assert.match(await curl(url(at)), / 401$/);
  }
  const { closed } = await openWebSocket(hash.slice(1));
  assert.equal((await xylem(`publish rm ${HOST} --key guest`)).out, `revoked the key guest of ${HOST}\n`);
  await closed;
  assert.equal((await page.reload()).status(), 401);
  await page.goto(`${url()}${pathname}${hash}`);
  await page.getByText('has expired or was revoked').waitFor();
});

test("a key's WebSockets close when it expires, and those of other keys stay", async () => {
  const other = await openWebSocket(hook);
  const { secret, expiresAt } = await addKey('brief --for 5s');
  await (
    await openWebSocket(secret)
  ).closed;
  assert.ok(Date.now() >= Date.parse(expiresAt));
  assert.match(await withKey(secret), / 401$/);
  other.socket.end('still here');
  assert.equal(String(await once(other.socket, 'data')), 'still here');
});

test('over HTTP/2, revoking a key ends its request and its idle connection to the app', async (t) => {
  app.keepAliveTimeout = 0;
  const session = connect(`http://${root}`);
  t.after(() => session.destroy());
  const send = (secret: string, method = 'GET') =>
    session.request({ ':method': method, ':authority': HOST, 'xylem-key': secret }).resume();
  const statusOf = async (stream) => (await once(stream, 'response'))[0][':status'];
  const { secret } = await addKey('pooled');
  const sockets = [];
  for (const [key, method] of [[secret, 'PUT'], [secret], [hook]]) {
    const stream = send(key, method);
    sockets.push((await once(app, 'request'))[0].socket);
    if (method === undefined) assert.equal(await statusOf(stream), 200);
  }
  await xylem(`publish rm ${HOST} --key pooled`);
  // An idle timeout would also have closed the connection of the other key.
  await eventually(() => sockets.map(({ destroyed }) => destroyed).join(), /^true,true,false$/);
  assert.deepEqual([await statusOf(send(secret)), await statusOf(send(hook))], [401, 200]);
});

test('A246: a key opens no other host, works for no other site, and cannot be guessed at speed', async () => {
  const { secret } = await addKey('hook', 'other.apps.localhost');
  const requests = seen.length;
  for (const ambient of [`-bxylem=${hook}`, `-ux:${hook}`])
    assert.match(await curl(ambient, '-H', 'Origin: https://other.apps.localhost', '-d', 'x', url()), / 403$/);
  for (const path of ['/.xylem/key/../../', '/.xylem/enter', `/?key=${hook}`])
    assert.match(await curl('--path-as-is', `${url()}${path}`), / 401$/);
  const guesses = await curl('-H', `Xylem-Key: ${hook}`, `${url(port, 'other.apps.localhost')}/[1-40]`);
  assert.match(guesses, / 401.* 429/s);
  assert.match(await withKey(hook, 'unpublished.apps.localhost'), / 421$/);
  assert.equal(seen.length, requests);
  assert.equal(await withKey(secret, 'other.apps.localhost'), 'private 200');
});

test('no command opens a host with keys by accident', async () => {
  for (const [line, problem] of [
    [`${HOST}:app.berlin:80`, /needs a key; .*publish rm/],
    [`${HOST}:echo.berlin:7 --key new`, /leads to app.berlin:80/],
    [`${HOST}:app.berlin:80 --key hook`, /already has the key hook/],
    [`${HOST}:app.berlin:80 --key new --for 400d`, /at most 366d/],
    ['new.apps.localhost:app.berlin:80 --key=', /invalid key name/],
    ['app.berlin:80 --key new', /a port cannot have keys/],
    [`rm ${HOST} --key hook --key brief`, /given twice/],
    [`rm ${HOST} --key=`, /no key of that name/],
  ] as const)
    assert.match((await xylem(`publish ${line}`)).err, problem);
  const apply = async (more: string) => {
    const file = `{ kind: Publication, name: other.apps.localhost, user: tester, to: 'app.berlin:80', ${more} }`;
    const { status, out, err } = await xylem('apply -', file);
    assert.equal(status, 0, err);
    return out + err;
  };
  assert.match(await apply(''), /add keys: \[hook\]/);
  assert.match(await apply('keys: []'), /with the key hook/);
  assert.match(await apply('keys: [hook]'), /has no key hook/);
  assert.match((await xylem('export')).out, /name: other.apps.localhost\n.*\n.*\nkeys: \[\]\n/);
  assert.match((await xylem('publish ls')).out, /other.apps.localhost.* nobody/);
});

test('A247: keys appear by name, and their secrets in no log, file or request to the app', async () => {
  const { out: audit } = await xylem('audit --limit 1000');
  assert.match(audit, /visitor \(key hook of tester\) .*app.berlin:80/);
  assert.match(audit, /revoked key guest/);
  assert.match(audit, /anonymous \(key brief\) .*expired key/);
  const { out: report } = await xylem('access report');
  assert.match(report, /key hook .* ci.apps.localhost/);
  assert.doesNotMatch(report, /key (guest|brief)/);
  assert.doesNotMatch(JSON.stringify([seen, deployment.recorder.lines]), /xylem_pk_/);
  const found = await runToCompletion('grep', [
    '-rlF',
    '--exclude-dir=clone-*',
    secrets.join('\n'),
    deployment.directory,
  ]);
  // nginx logs the user name of Basic credentials, which is why the manual puts the key in the password.
  assert.deepEqual(found.stdout.split('\n'), [join(deployment.directory, 'access.log'), '']);
  assert.ok(!readFileSync(join(deployment.directory, 'access.log'), 'utf8').includes(secrets[1]), 'the share link');
});

test('A260: a certificate opens only its own host, on no reused connection or resumed session', async (t) => {
  const share = async (host: string, name: string) => {
    const file = join(deployment.directory, `${name}.p12`);
    const { out, err } = await xylem(`apps share ${host} --name ${name} --certificate ${file} --json`);
    assert.equal(err, '');
    return { pfx: readFileSync(file), passphrase: JSON.parse(out).key.password };
  };
  const open = (servername: string, options = {}) => {
    const tls = { host: '127.0.0.1', port, servername, ALPNProtocols: ['h2'], rejectUnauthorized: false, ...options };
    const socket = connectTls(tls);
    const session = connect(`https://${servername}`, { createConnection: () => socket });
    t.after(() => session.destroy());
    const status = async (host = servername) =>
      (await once(session.request({ ':authority': host }).resume(), 'response'))[0][':status'];
    return { socket, status };
  };
  const second = 'second.apps.localhost';
  const [phone] = [await share(APP, 'phone'), await share(APP, 'tablet'), await share(second, 'other')];
  const own = open(APP, phone);
  const ticket = once(own.socket, 'session');
  assert.deepEqual([await own.status(), await own.status(second)], [200, 421]);
  assert.equal(seen.at(-1)['xylem-user'], undefined);
  assert.equal(await open(second, phone).status(), NEEDS_SIGN_IN);
  assert.equal(await open(HOST).status(APP), 421);
  assert.equal(await open(APP, { session: (await ticket)[0] }).status(), NEEDS_SIGN_IN);
  // A list of CAs in the request would make browsers and Java withhold the certificate.
  const handshake = (name: string) =>
    programOutput('sh', ['-c', `openssl s_client -msg -connect ${root} -servername ${name} </dev/null 2>&1 || true`]);
  assert.match(await handshake(APP), /CertificateRequest.*No client certificate CA names sent/s);
  assert.doesNotMatch(await handshake(HOST), /CertificateRequest/);
  assert.match(
    (await xylem(`apps share ${APP} --certificate ${deployment.directory}/phone.p12`)).err,
    /name a new file/,
  );
  assert.match((await xylem('access report')).out, /client certificate/);
  await xylem(`apps unshare ${APP} phone`);
  assert.equal(await own.status(), NEEDS_SIGN_IN);
});

test('A261: no forged address, shared cache or old export gets past --source', async () => {
  const limited = 'home.apps.localhost';
  const visit = (host: string, ...args: string[]) => curl('-i', '-H', `Host: ${host}`, `http://${root}`, ...args);
  const fromHome = (host: string) => visit(host, '--interface', HOME);
  const apply = async (more = '') => {
    const { out, err } = await xylem(
      'apply -',
      `{ kind: Publication, name: ${limited}, user: tester, to: 'app.berlin:80', ${more} }`,
    );
    return out + err;
  };
  assert.match((await xylem(`publish ${limited}:app.berlin:80 --source ${HOME}`)).out, /only from 127.0.0.2\/32/);
  assert.match(
    (await xylem(`apps set ${APP} --public --source ${HOME}`)).out,
    /^public from 127.0.0.2\/32, by tester/m,
  );
  assert.match((await xylem(`apps set ${APP} --public`)).out, /^public from 127.0.0.2\/32/m);
  assert.match(await apply(), /stays limited/);
  for (const [host, refusal] of [
    [limited, / 403$/],
    [APP, new RegExp(` ${NEEDS_SIGN_IN}$`)],
  ] as const) {
    assert.match(await visit(host, '--interface', HOME, '-H', 'Xylem-User: tester'), /Cache-Control: private.* 200$/is);
    assert.equal(seen.at(-1)['xylem-user'], undefined);
    assert.match(await visit(host), refusal);
    assert.match(await visit(host, '-H', `X-Forwarded-For: ${HOME}`), refusal);
    // An unlisted reverse proxy at home must not lend its address to the whole internet.
    assert.match(await visit(host, '--interface', HOME, '-H', 'X-Forwarded-For: 198.51.100.1'), refusal);
  }
  assert.match((await xylem('export')).out, /sources:\s+(?:- |\[ ?)127.0.0.2\/32/);
  assert.match((await xylem('access report')).out, /only from 127.0.0.2\/32/);
  await xylem(`apps set ${APP} --no-public`);
  assert.match(await fromHome(APP), new RegExp(` ${NEEDS_SIGN_IN}$`));
  await xylem(`publish rm ${limited}`);
  assert.match(await apply(), /is not published, because it was limited/);
  assert.doesNotMatch((await xylem('publish ls')).out, /home.apps/);
  await apply('sources: any');
  assert.match(await visit(limited), / 200$/);
  const twice = await xylem(`apps set ${APP} --cookie-domain apps.localhost --cookie-domain apps.localhost`);
  assert.match(twice.err, /cookieDomain takes one value/);
});
