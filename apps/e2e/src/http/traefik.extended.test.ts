/** Runs the quick start and scripted requests to a web app behind real Traefik, configured as the manual shows. */
import assert from 'node:assert/strict';
import { execFile, spawn } from 'node:child_process';
import { once } from 'node:events';
import { existsSync, readFileSync, writeFileSync } from 'node:fs';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { userInfo } from 'node:os';
import { join } from 'node:path';
import { test } from 'node:test';
import type { TestContext } from 'node:test';
import { promisify } from 'node:util';
import { readHostPort } from '@xylem/net';
import { freeAddress, guardChild, findDownload, startSshd } from '@xylem/testkit';
import { eventually } from '@xylem/testkit/eventually';
import { parseDocument } from 'yaml';
import { writeLoopbackCertificate } from '@xylem/e2e-kit/https-balancer';
import { Machine } from '@xylem/e2e-kit/machine';

const MANUAL = join(import.meta.dirname, '../../../../docs/operate/connectivity.md');
const APP = 'wiki.apps.example';
const USER = userInfo().username;
const POLICY = `apps: { ${APP}: { upstream: 'wiki.berlin:80', plainIdentityHeaders: true } }
rules: [{ name: all, allow: [everyone], leaves: ['*'], nodes: ['*'], logins: ['${USER}'] }]`;

/** Starts Traefik at `root`, and returns the path of its certificate. */
async function startTraefik(t: TestContext, home: string, root: string, backend: string): Promise<string> {
  const { cert, key } = writeLoopbackCertificate(home);
  const routes = parseDocument(
    /# Traefik's dynamic configuration\n(.*?)```/s.exec(readFileSync(MANUAL, 'utf8'))?.[1] ?? assert.fail(),
  );
  routes.setIn(['http', 'services', 'xylem', 'loadBalancer', 'servers'], [{ url: `http://${backend}` }]);
  routes.set('tls', { stores: { default: { defaultCertificate: { certFile: cert, keyFile: key } } } });
  const [filename, config] = [join(home, 'routes.yaml'), join(home, 'traefik.yaml')];
  writeFileSync(filename, String(routes).replace('root.example.com', '127.0.0.1'));
  const settings = {
    global: { checkNewVersion: false, sendAnonymousUsage: false },
    entryPoints: { websecure: { address: root } },
    providers: { file: { filename } },
  };
  writeFileSync(config, JSON.stringify(settings));
  const program = join(await findDownload('conda:traefik=3.7'), 'traefik');
  const child = spawn(program, [`--configFile=${config}`], { cwd: home, env: {}, stdio: 'ignore' });
  guardChild(child);
  t.after(() => child.kill('SIGKILL'));
  return cert;
}

/** Returns the body followed by the status. Headers are passed on standard input, because they hold the token. */
function curl(args: readonly string[], ...headers: readonly string[]): Promise<string> {
  const run = promisify(execFile)('curl', [
    '-qsS',
    '--noproxy',
    '*',
    '-m',
    '60',
    '-w',
    ' %{http_code}',
    '-H',
    '@-',
    ...args,
  ]);
  run.child.stdin?.end(headers.join('\n'));
  return run.then(({ stdout }) => stdout, String);
}

async function startWiki(t: TestContext): Promise<string> {
  const wiki = createServer(({ url, headers }, response) => {
    const seen = ['xylem-user', 'x-forwarded-for', 'authorization', 'xylem-authorization'].map(
      (name) => headers[name] ?? '-',
    );
    response.setHeader('connection', 'close').end([url, ...seen].join(' '));
  });
  await once(wiki.listen(0, '127.0.0.1'), 'listening');
  t.after(() => wiki.close());
  return `127.0.0.1:${(wiki.address() as AddressInfo).port}`;
}

test('xylem server behind Traefik', async (t) => {
  const machine = new Machine(t);
  const [root, backend, direct] = [await freeAddress(), await freeAddress(), await freeAddress()];
  const cert = await startTraefik(t, machine.home, root, backend);
  const trusting = { wrapper: ['env', `SSL_CERT_FILE=${cert}`] };
  // --root keeps the client from connecting to the root proxy's own address, which is reachable on this machine.
  const xylem = (...args: readonly string[]) => machine.run(['--root', `https://${root}/`, ...args], trusting);
  const get = (path: string, ...headers: readonly string[]) =>
    curl(['--cacert', cert, '--interface', '127.0.0.7', `https://${root}${path}`], ...headers);
  const directory = join(machine.home, 'server');
  const password = ['--password-file', machine.secret('password', 'a long enough password')];
  const listeners = [
    '--http-listen',
    backend,
    '--http-balancer',
    '127.0.0.1',
    '--port',
    String(readHostPort(direct).port),
  ];
  const serving = ['server', '--dir', directory, '--site', 'berlin', '--user', USER, ...password, ...listeners];
  const withPath = `https://${root}/xylem`;

  await t.test('a path in the address is refused before anything is written', async () => {
    for (const command of [
      [...serving, '--address'],
      ['login', '--root'],
      ['join', '--root'],
    ])
      assert.match(await machine.run([...command, withPath]), /^2 xylem: --\w+ has the path "\/xylem"/);
    assert.equal(existsSync(directory), false);
  });

  const server = machine.start([...serving, '--address', root]);
  const printed = await server.until(/more machines/);
  await t.test('both traffic ports answer health checks', async () => {
    await eventually(() => get('/readyz'), /^ok\n 200$/);
    assert.equal(await curl(['--insecure', '--no-alpn', `https://${direct}/readyz`]), 'ok\n 200');
    assert.match(await get('/'), /<html.* 200$/s);
  });

  const sshd = await startSshd();
  t.after(() => sshd.dispose());
  const nodes = ['--node', `web:22=${sshd.address}`, '--node', `wiki:80=${await startWiki(t)}`];
  await t.test('join, login and ssh work over WebSockets', async () => {
    const policy = machine.secret('policy.yaml', POLICY);
    assert.match(await machine.run(['policy', 'set', policy, '--admin-dir', join(directory, 'admin')]), /^0 /);
    const input = /xylem-join\S+/.exec(printed)?.[0] ?? '';
    await machine
      .start(['join', '--dir', join(machine.home, 'agent'), ...nodes], { ...trusting, input })
      .until(/the agent is ready/);
    const login = /xylem (login .*)/.exec(printed)?.[1]?.split(' ') ?? [];
    assert.match(await machine.run([...login, ...password], trusting), /^0 .*logged in as/s);
    assert.match(await xylem('status'), /transport: websocket/);
    const [authority = ''] = /ssh-\S+ AAAA\S+/.exec(await xylem('ssh-authority', 'web.berlin')) ?? [];
    writeFileSync(join(sshd.directory, 'authorities'), `${authority}\n`);
    assert.match(await xylem('ssh', `${USER}@web.berlin`, 'expr 6000 + 42'), /^0 .*6042/s);
  });

  await t.test("a script reaches the app, including the app's own /readyz", async () => {
    const bearer = `Bearer ${(await machine.run(['login', '--print-token'], trusting)).slice(2).trim()}`;
    const headers = [`Host: ${APP}`, 'Authorization: own', 'X-Forwarded-For: 192.0.2.1'];
    for (const path of ['/page', '/readyz'])
      assert.equal(
        await get(path, ...headers, `Xylem-Authorization: ${bearer}`),
        `${path} ${USER} 127.0.0.7 own - 200`,
      );
    // Traefik removes this header, and the response names the one that works.
    assert.match(await get('/', ...headers, `Proxy-Authorization: ${bearer}`), /Xylem-Authorization: Bearer.* 401$/s);
  });

  await t.test('an existing deployment keeps working with a path, and warns', async () => {
    const wrapper = [...trusting.wrapper, `XYLEM_ROOT=${withPath}`];
    assert.match(await machine.run(['ls'], { wrapper }), /^0 .*warning: root \(XYLEM_ROOT\) has the path/s);
    await server.stop('SIGTERM');
    await eventually(() => get('/readyz'), /no available server.* 503$/s);
    await machine.start([...serving, '--address', withPath]).until(/warning: --address has the path/);
    await eventually(() => get('/readyz'), /^ok\n 200$/);
  });
});
