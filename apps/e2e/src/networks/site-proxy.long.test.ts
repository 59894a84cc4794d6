/**
 * A home behind a NAT with a site proxy, beside a second site and an agent of release 0.7. The server has two registries
 * and two root proxies. The file runs itself again in a network namespace.
 */
import assert from 'node:assert/strict';
import { execFile, spawn } from 'node:child_process';
import { once } from 'node:events';
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { after, before, test } from 'node:test';
import { promisify } from 'node:util';
import { CHROMIUM, openBrowser } from '@xylem/e2e-kit/browser';
import { JoinedDeployment } from '@xylem/e2e-kit/joined-deployment';
import { setConfigKeys } from '@xylem/e2e-kit/machine';
import { writeTrustedCertificate } from '@xylem/e2e-kit/trusted-certificate';
import { Balancer, NatSite, Rig, xylemCommand } from '@xylem/harness';
import { EVENT } from '@xylem/service';
import { requirePackages } from '@xylem/testkit';
import { WAIT_MS } from '@xylem/testkit/deadlines';
import { eventually } from '@xylem/testkit/eventually';
import { findRelease, releaseCommand } from '@xylem/testkit/releases';
import { findObstacle } from '../lifecycle-model/isolation.ts';
import { signIn } from '../web/app-site.ts';
import { IS_IN_NAMESPACE, runInNamespace } from './in-namespace.ts';

const run = promisify(execFile);
const ROOT = 'root.test:7200';
const HOME = '10.0.0.2';
const DOWNLOAD_BYTES = 50_000_000;
const POLICY = `admins: [tester]
rules: [{ name: all, allow: [tester, ada, bob], sites: ['*'], nodes: ['*'] }]
apps:
  photos.root.test: { upstream: 'nas.home:8080', plainIdentityHeaders: true }
  printer.root.test: { upstream: 'printer.home:8080', plainIdentityHeaders: true }
  wiki.root.test: { upstream: 'wiki.office:8080', plainIdentityHeaders: true }
`;
const APP = `http.createServer(({ url, headers }, response) => {
  if (url === '/stream') return response.write('open');
  response.end(url === '/large' ? Buffer.alloc(${DOWNLOAD_BYTES}) : headers['xylem-user'] + ' from ' + headers['x-forwarded-for']);
}).on('upgrade', ({ headers }, socket) => {
  const accept = require('crypto').hash('sha1', headers['sec-websocket-key'] + '258EAFA5-E914-47DA-95CA-C5AB0DC85B11', 'base64');
  socket.on('error', () => {}).write('HTTP/1.1 101 OK\\r\\nConnection: Upgrade\\r\\nUpgrade: websocket\\r\\nSec-WebSocket-Accept: ' + accept + '\\r\\n\\r\\n');
}).listen(8080, '127.0.0.1');
process.stdin.on('end', process.exit).resume()`;

if (IS_IN_NAMESPACE) testInside();
else
  test('a site proxy keeps the apps of a home at home', { skip: findObstacle() }, async (t) => {
    await Promise.all([requirePackages('nftables', 'iproute2', 'curl'), releaseCommand(findRelease('0.7'))]);
    await runInNamespace(t, import.meta.filename);
  });

function testInside() {
  const balancer = new Balancer();
  let rig, home, deployment, proxies, siteProxy, browser, page, web;
  const atHome = (...command) => run(home.launcher[0], [...home.launcher.slice(1), ...command]);
  const events = (event, source) => deployment.recorder.events(event, source);
  const readToken = (user) => readFileSync(join(deployment.directory, user, 'access-token'), 'utf8').trim();

  async function xylem(line, root = ROOT) {
    const { status, out, err } = await deployment.xylem([
      ...line.split(' '),
      '--root',
      root,
      '--identity-dir',
      deployment.userDir,
    ]);
    assert.equal(status, 0, `${line}: ${out}${err}`);
    return out + err;
  }

  async function addUser(name) {
    const password = ['--password-file', join(deployment.directory, 'tester.password')];
    const { out } = await deployment.administer('users', 'add', name, ...password);
    const where = [
      '--root',
      ROOT,
      '--pin',
      /sha256:\w+/.exec(out)[0],
      '--identity-dir',
      join(deployment.directory, name),
    ];
    assert.equal((await deployment.xylem(['login', '--user', name, ...password, ...where])).status, 0);
  }

  /** `address` is what local DNS answers. */
  const curlArguments = (app, path, user, address = HOME) => [
    ...['curl', '-skN', '--noproxy', '*', '--resolve', `${app}.root.test:7200:${address}`],
    ...['-H', `Xylem-Authorization: Bearer ${readToken(user)}`, `https://${app}.root.test:7200${path}`],
  ];
  const get = (app, user = 'tester', address, ...flags) =>
    atHome(...curlArguments(app, '/', user, address), '-m', '20', ...flags).then(
      ({ stdout }) => stdout,
      ({ code }) => `curl failed with ${code}`,
    );

  /** Joins a machine with the commands of the manual, and starts its service. */
  async function startMachine(name, service, tokenFlags, joinFlags, program) {
    const dir = join(deployment.directory, `${name}.d`);
    const token = await deployment.token(...tokenFlags);
    deployment.program = program;
    const joined = await deployment.xylem(['join', '--name', name, '--dir', dir, '--no-start', ...joinFlags], token);
    assert.equal(joined.status, 0, joined.err);
    const file = join(deployment.directory, `${name}.yaml`);
    writeFileSync(file, readFileSync(join(dir, `${service}.yaml`)));
    setConfigKeys(file, { log: { level: 'info' }, ops: { listen: `127.0.0.1:${9_200 + deployment.services.length}` } });
    if (service === 'root-proxy') setConfigKeys(file, { web });
    const started = deployment.startFromFile(name, service);
    deployment.program = xylemCommand();
    return started;
  }

  before(async () => {
    await run('sh', [
      '-ec',
      `PATH="$PATH:/usr/sbin:/sbin"; ip link set lo up; ip address add ${NatSite.ROOT_HOST}/32 dev lo`,
    ]);
    rig = await Rig.create();
    writeFileSync(join(rig.directory, 'hosts'), `127.0.0.1 localhost\n${NatSite.ROOT_HOST} root.test\n`);
    await run('mount', ['--bind', join(rig.directory, 'hosts'), '/etc/hosts']);
    home = await NatSite.create(rig, 'home', 3_600);
    rig.run('home-app', home.launcher[0], [...home.launcher.slice(1), process.execPath, '-e', APP]);
    rig.run('office-app', process.execPath, ['-e', APP]);
    const registry = { keys: { root: ROOT }, env: {} };
    deployment = await JoinedDeployment.create({
      certificateTtlMs: 3_600_000,
      policy: POLICY,
      isAudited: true,
      registry,
    });
    await deployment.startRegistry();
    const second = await deployment.startReplica('r2');
    web = await writeTrustedCertificate(deployment.directory, ['root.test', '*.root.test']);
    proxies = [
      await deployment.startProxy('p1', undefined, web),
      await deployment.startProxy('p2', undefined, web, { registries: [second] }),
    ];
    balancer.setBackends(proxies.map(({ addresses }) => addresses.public));
    await balancer.listen('0.0.0.0:7200');
    const [current, old] = [xylemCommand(), await releaseCommand(findRelease('0.7'))];
    const startAgent = (site, node, program) =>
      startMachine(node, 'leaf-agent', ['--site', site], ['--node', `${node}=127.0.0.1:8080`], program);
    await startAgent('home', 'nas', [...home.launcher, ...current]);
    await startAgent('home', 'printer', [...home.launcher, ...old]);
    await startAgent('office', 'wiki', current);
    await Promise.all([addUser('ada'), addUser('bob')]);
    const token = ['--role', 'proxy', '--site', 'home'];
    siteProxy = await startMachine('attic', 'root-proxy', token, [], [...home.launcher, ...current]);
    await eventually('the agent to find it', () => events(EVENT.siteProxyConnected, 'nas')[0]);
    const launcher = join(rig.directory, 'chromium');
    writeFileSync(launcher, `#!/bin/sh\nexec ${home.launcher.join(' ')} ${CHROMIUM} "$@"\n`, { mode: 0o755 });
    browser = await openBrowser([`--host-resolver-rules=MAP *.root.test ${HOME}`, '--no-proxy-server'], launcher);
    page = await browser.newPage();
    page.setDefaultTimeout(WAIT_MS);
  });

  after(async () => {
    await browser?.close();
    balancer.close();
    await Promise.all([deployment?.close(), rig?.close()]);
  });

  test('a browser signs in at the server, and then downloads without the uplink', async (t) => {
    await page.goto('https://photos.root.test:7200/', { waitUntil: 'commit' });
    await signIn(page, 'tester');
    await page.getByText(`tester from ${HOME}`).waitFor();
    const countBytes = async (download) => {
      const earlier = home.countBytes();
      assert.equal(await download(), DOWNLOAD_BYTES);
      return home.countBytes() - earlier;
    };
    const near = await countBytes(() =>
      page.evaluate(`fetch('/large').then((r) => r.blob()).then(({ size }) => size)`),
    );
    const viaServer = [...curlArguments('photos', '/large', 'tester', NatSite.ROOT_HOST), '-o', '/dev/null'];
    const far = await countBytes(async () => Number((await atHome(...viaServer, '-w', '%{size_download}')).stdout));
    t.diagnostic(`bytes on the uplink for a download of 50 MB: ${near} with the site proxy, and ${far} without`);
    assert.ok(near < 100_000 && far > 2 * DOWNLOAD_BYTES);
  });

  test("the apps of another site and of an older agent are passed to the server, on the browser's own connections", async () => {
    for (const app of ['wiki', 'printer']) {
      await page.goto(`https://${app}.root.test:7200/`, { waitUntil: 'commit' });
      await page.getByText('tester from 127.0.0.1').waitFor();
    }
  });

  test("a download stays at home although the browser already has a connection for another site's app", async (t) => {
    const profile = await browser.newContext();
    t.after(() => profile.close());
    profile.setDefaultTimeout(WAIT_MS);
    const tab = await profile.newPage();
    await tab.goto('https://wiki.root.test:7200/', { waitUntil: 'commit' });
    await signIn(tab, 'tester');
    await tab.getByText('tester from 127.0.0.1').waitFor();
    assert.equal(await tab.evaluate(`performance.getEntriesByType('navigation')[0].nextHopProtocol`), 'h2');
    await tab.goto('https://photos.root.test:7200/', { waitUntil: 'commit' });
    await tab.getByText('tester from').waitFor();
    const earlier = home.countBytes();
    assert.equal(await tab.evaluate(`fetch('/large').then((r) => r.blob()).then(({ size }) => size)`), DOWNLOAD_BYTES);
    const bytes = home.countBytes() - earlier;
    assert.ok(bytes < 100_000, `${bytes} bytes on the uplink`);
  });

  test('signing out at the server closes a WebSocket at home, and a share link works there', async (t) => {
    const profile = await browser.newContext();
    t.after(() => profile.close());
    profile.setDefaultTimeout(WAIT_MS);
    const [app, account] = [await profile.newPage(), await profile.newPage()];
    await app.goto('https://photos.root.test:7200/', { waitUntil: 'commit' });
    await signIn(app, 'tester');
    await app.getByText(`tester from ${HOME}`).waitFor();
    await app.evaluate(`void (socket = new WebSocket('/'))`);
    const isInState = (state) => app.evaluate(`socket.readyState === WebSocket.${state}`);
    await eventually(() => isInState('OPEN'));
    await account.goto(`https://${ROOT}/account`);
    await account.getByRole('navigation').getByRole('button', { name: 'Sign out', exact: true }).click();
    await eventually(() => isInState('CLOSED'));
    await app.goto(/https:\S+#\S+/.exec(await xylem('apps share photos.root.test --for 1h'))[0]);
    await app.getByText(`undefined from ${HOME}`).waitFor();
  });

  test('it serves neither the web UI nor another app on the connection of an app', async () => {
    for (const host of ['root.test', 'wiki.root.test'])
      for (const version of ['--http1.1', '--http2'])
        assert.match(await get('photos', 'tester', HOME, version, '-i', '-H', `Host: ${host}:7200`), /^HTTP\S+ 421/);
  });

  test('only its own agent hears of it, nothing is relayed to it, and doctor is quiet', async () => {
    const mentions = (source) =>
      deployment.recorder.lines.filter((line) => line.service === source && /attic/.test(JSON.stringify(line)));
    assert.deepEqual([...mentions('wiki'), ...mentions('printer'), ...mentions('p1'), ...mentions('p2')], []);
    for (const { addresses } of proxies)
      assert.match(
        await xylem('status', addresses.public),
        /site proxy attic of home, at 10\.0\.0\.2:7200, is used by nas\n/,
      );
    assert.doesNotMatch(await xylem('doctor'), /attic/);
    assert.doesNotMatch(await xylem('audit --json'), /request\.denied/);
  });

  test('every root proxy finds its audit events and its connections, and a withdrawal closes them', async () => {
    const stream = spawn(home.launcher[0], [...home.launcher.slice(1), ...curlArguments('photos', '/stream', 'ada')]);
    const closed = once(stream, 'close');
    await once(stream.stdout, 'data');
    for (const { addresses } of proxies) {
      assert.match(await xylem('audit --json --require-complete', addresses.public), /"instance": ?"attic"/);
      assert.match(await xylem('api /v1/connections', addresses.public), /"proxy": ?"attic",\s*"user": ?"ada"/);
      assert.match(await xylem('api /v1/app-traffic', addresses.public), /"app": ?"photos\./);
    }
    assert.doesNotMatch(await xylem('users disable ada'), /may not enforce/);
    assert.doesNotMatch(await get('photos', 'ada'), /from/);
    await closed;
  });

  test('while the uplink is down, those who are signed in carry on, and the server says what it cannot vouch for', async (t) => {
    assert.equal(await get('photos'), `tester from ${HOME}`);
    const rules = 'table ip outage { chain sent { type filter hook output priority -1; oifname uplink drop; }; }';
    await atHome('/usr/sbin/nft', rules);
    const restore = () => atHome('/usr/sbin/nft', 'flush table ip outage');
    t.after(restore);
    await eventually(() => xylem('doctor').catch(String), /root proxy attic has no connection to a registry/);
    assert.match(await xylem('audit --allow-partial'), /root proxy attic has no connection/);
    assert.equal(await get('photos'), `tester from ${HOME}`);
    await page.goto('https://photos.root.test:7200/');
    await page.getByText(`tester from ${HOME}`).waitFor();
    assert.match(await get('photos', 'bob', HOME, '-i'), /^HTTP\S+ 503/);
    await restore();
    await eventually(
      () => get('photos', 'bob'),
      (text) => text === `bob from ${HOME}`,
    );
  });

  test('the site carries on without it, and uses it again when it returns', async () => {
    siteProxy.kill('SIGKILL');
    await siteProxy.exited;
    await eventually(
      () => get('photos', 'tester', NatSite.ROOT_HOST),
      (text) => text === 'tester from 127.0.0.1',
    );
    await eventually(() => xylem('status'), /every site is connected/);
    deployment.restart('attic');
    await eventually(
      () => get('photos'),
      (text) => text === `tester from ${HOME}`,
    );
  });

  test('once it is revoked, it has no agent and no session, and passes everything to the server', async () => {
    await xylem('identities revoke proxy/attic --allow-partial');
    await eventually(
      () => get('photos'),
      (text) => text === 'tester from 127.0.0.1',
    );
    await eventually(
      () => xylem('status'),
      (text) => !text.includes('attic'),
    );
  });
}
