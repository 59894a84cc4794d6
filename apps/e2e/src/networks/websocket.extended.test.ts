/** Runs the quick start and a 1 GiB copy through real middleboxes: nginx as an HTTP balancer, and mitmproxy. */
import assert from 'node:assert/strict';
import { spawn, spawnSync } from 'node:child_process';
import { createHash } from 'node:crypto';
import { once } from 'node:events';
import { closeSync, mkdirSync, openSync, readdirSync, readFileSync, statSync, writeFileSync } from 'node:fs';
import { createServer as createHttpServer } from 'node:http';
import { connect, createServer } from 'node:net';
import type { AddressInfo, Server } from 'node:net';
import { userInfo } from 'node:os';
import { join } from 'node:path';
import { Readable } from 'node:stream';
import { test } from 'node:test';
import type { TestContext } from 'node:test';
import { testBytes } from '@xylem/harness';
import { readHostPort } from '@xylem/net';
import { freeAddress, guardChild, requirePackages, programPath, startSshd } from '@xylem/testkit';
import { openBrowser } from '@xylem/e2e-kit/browser';
import { writeLoopbackCertificate } from '@xylem/e2e-kit/https-balancer';
import { JoinedDeployment } from '@xylem/e2e-kit/joined-deployment';
import { Machine } from '@xylem/e2e-kit/machine';
import { formatTrustFlag } from '@xylem/e2e-kit/trusted-certificate';
import { eventually } from '@xylem/testkit/eventually';

const GIB = 2 ** 30;
/** Text that occurs throughout the payload and in the output of the ssh session. */
const MARKER = 'CONFIDENTIAL-PAYLOAD';
const APP = 'app.localhost';
const POLICY = `apps: { ${APP}: { upstream: 'app.berlin:80', plainIdentityHeaders: true } }
rules: [{ name: all, allow: [everyone], leaves: ['*'], nodes: ['*'], logins: ['${userInfo().username}'] }]`;

async function listen(t: TestContext, server: Server): Promise<string> {
  await once(server.listen(0, '127.0.0.1'), 'listening');
  t.after(() => server.close());
  return `127.0.0.1:${(server.address() as AddressInfo).port}`;
}

/** Starts a program that appends its output to `log`, and waits until it accepts connections. */
async function serve(t: TestContext, [program = '', ...args]: readonly string[], address: string, log: string) {
  const output = openSync(log, 'a');
  const child = spawn(program, args, { stdio: ['ignore', output, output] });
  closeSync(output);
  guardChild(child);
  t.after(() => child.kill('SIGKILL'));
  const probe = async (): Promise<string> => {
    const socket = connect(readHostPort(address));
    const outcome = await once(socket, 'connect').then(() => 'listening', String);
    socket.destroy();
    return outcome;
  };
  await eventually(probe, /^listening$/);
}

interface QuickStart {
  readonly machine: Machine;
  /** The only address that agents and users connect to. */
  readonly root: string;
  /** Environment variables of agents and users, as `NAME=value`. */
  readonly environment: readonly string[];
  readonly token: string;
  readonly login: readonly string[];
  readonly nodes?: readonly string[];
  /** Called when half of the copy has arrived. */
  readonly midway?: () => Promise<void>;
}

/** Joins, logs in, lists the nodes, runs ssh, and downloads 1 GiB through `xylem forward`. */
async function runQuickStart(t: TestContext, { machine, root, environment, token, login, ...rest }: QuickStart) {
  const options = { wrapper: ['env', ...environment] };
  // --root keeps the client from connecting to the root proxies' own addresses, which are reachable on this machine.
  const xylem = (...args: readonly string[]) => machine.run(['--root', root, ...args], options);
  const sshd = await startSshd();
  t.after(() => sshd.dispose());
  const expected = createHash('sha256');
  function* payload(): Generator<Buffer> {
    for (const chunk of testBytes(GIB)) {
      chunk.write(MARKER, 1_000);
      expected.update(chunk);
      yield chunk;
    }
  }
  const files = await listen(
    t,
    createServer((socket) => Readable.from(payload()).pipe(socket.on('error', () => undefined))),
  );
  const nodes = [`web:22=${sshd.address}`, `files:1=${files}`, ...(rest.nodes ?? [])].flatMap((node) => [
    '--node',
    node,
  ]);
  const joining = ['join', '--root', root, '--dir', join(machine.home, 'agent'), ...nodes];
  await machine.start(joining, { ...options, input: token }).until(/the agent is ready/);
  assert.match(await xylem('login', ...login), /^0 .*logged in as/s);
  assert.match(await xylem('ls'), /^0 .*web/s);
  assert.match(await xylem('doctor'), /transport: websocket \(direct TLS failed/);
  const authority = await machine.start(['ssh-authority', 'web.berlin', '--root', root], options).until(/ssh-\S+ \S+/);
  writeFileSync(join(sshd.directory, 'authorities'), authority);
  assert.match(
    await xylem('ssh', `${userInfo().username}@web.berlin`, `echo ${MARKER}`),
    new RegExp(`^0 .*${MARKER}`, 's'),
  );

  const local = readHostPort(await freeAddress());
  await machine.start(['forward', `${local.port}:files.berlin:1`, '--root', root], options).until(/127\.0\.0\.1:/);
  const received = createHash('sha256');
  let bytes = 0;
  for await (const chunk of connect(local) as AsyncIterable<Buffer>) {
    received.update(chunk);
    if (bytes < GIB / 2 && bytes + chunk.length >= GIB / 2) await rest.midway?.();
    bytes += chunk.length;
  }
  assert.equal(bytes, GIB);
  assert.equal(received.digest('hex'), expected.digest('hex'));
}

/** Returns the nginx configuration of docs/operate/connectivity.md, for this test's addresses. */
function nginxConfig(home: string, root: string, backends: readonly string[]): string {
  const { cert, key } = writeLoopbackCertificate(home);
  const temporary = ['client_body', 'proxy', 'fastcgi', 'uwsgi', 'scgi'].map(
    (kind) => `${kind}_temp_path ${home}/tmp;`,
  );
  return `daemon off; master_process off; pid ${home}/nginx.pid; events {}
  http {
    access_log off; ${temporary.join(' ')}
    map $http_upgrade $connection_upgrade { default upgrade; '' ''; }
    upstream xylem { ${backends.map((address) => `server ${address};`).join(' ')} keepalive 16; }
    server {
      listen ${root} ssl; ssl_certificate ${cert}; ssl_certificate_key ${key};
      client_max_body_size 0;
      location / {
        proxy_pass http://xylem;
        proxy_bind 127.0.0.2;
        proxy_http_version 1.1;
        proxy_set_header Upgrade $http_upgrade;
        proxy_set_header Connection $connection_upgrade;
        proxy_set_header Host $http_host;
        proxy_set_header X-Forwarded-For $proxy_add_x_forwarded_for;
        proxy_buffering off;
        proxy_request_buffering off;
      }
    }
  }`;
}

/** Signs in to the web UI on the way to an app, which responds with the headers that it received. */
async function openAppInBrowser(root: string, certificateFile: string): Promise<void> {
  const browser = await openBrowser([await formatTrustFlag(readFileSync(certificateFile, 'utf8'))]);
  try {
    const context = await browser.newContext({
      extraHTTPHeaders: { 'X-Forwarded-For': '192.0.2.1' },
    });
    context.setDefaultTimeout(90_000);
    const page = await context.newPage();
    const app = `https://${APP}:${readHostPort(root).port}`;
    await page.goto(`${app}/redirect`);
    await page.getByLabel('Name').fill('tester');
    assert.equal(new URL(page.url()).origin, `https://${root}`);
    await page.getByLabel('Password').fill('a long password');
    await page.keyboard.press('Enter');
    await page.getByText('tester https 127.0.0.1').waitFor();
    assert.equal(page.url(), `${app}/home`);
    await page.goto(`https://${root}/`);
    await page.getByRole('heading', { name: 'berlin' }).waitFor();
  } finally {
    await browser.close();
  }
}

test('nginx terminates TLS in front of three root proxies, one of which is killed midway', async (t) => {
  await requirePackages('nginx-light', 'openssl');
  const machine = new Machine(t);
  const root = await freeAddress();
  const proxyKeys = { http: { listen: '', balancers: ['127.0.0.2/32'] } };
  const registry = { keys: { root }, env: {} };
  const deployment = await JoinedDeployment.create({
    certificateTtlMs: 3_600_000,
    policy: POLICY,
    proxyKeys,
    registry,
  });
  t.after(() => deployment.close());
  await deployment.startRegistry();
  const proxies = [];
  for (const id of ['p1', 'p2', 'p3']) {
    proxyKeys.http.listen = await freeAddress();
    proxies.push({ ...(await deployment.startProxy(id)), http: proxyKeys.http.listen });
  }
  const [config, log] = [join(machine.home, 'nginx.conf'), join(machine.home, 'nginx.log')];
  const backends = proxies.map(({ http }) => http);
  writeFileSync(config, nginxConfig(machine.home, root, backends));
  await serve(t, [programPath('nginx', 'nginx-light'), '-e', log, '-c', config], root, log);
  const app = createHttpServer(({ url, headers }, response) => {
    if (url === '/redirect') response.writeHead(302, { location: `http://${headers.host}/home` }).end();
    else response.end([headers['xylem-user'], headers['x-forwarded-proto'], headers['x-forwarded-for']].join(' '));
  });
  const pin = /sha256:[0-9a-f]{64}/.exec(readFileSync(join(deployment.userDir, 'client.yaml'), 'utf8'))?.[0] ?? '';
  const running = [...proxies];
  const bytesRead = ({ service }: (typeof running)[number]): number =>
    Number(/rchar: (\d+)/.exec(readFileSync(`/proc/${service.pid}/io`, 'utf8'))?.[1]);

  await runQuickStart(t, {
    machine,
    root,
    environment: [`SSL_CERT_FILE=${join(machine.home, 'balancer.pem')}`],
    token: await deployment.token('--leaf', 'berlin'),
    login: ['--user', 'tester', '--pin', pin, '--password-file', join(deployment.directory, 'tester.password')],
    nodes: [`app:80=${await listen(t, app)}`],
    async midway() {
      const [busiest = assert.fail()] = running.toSorted((a, b) => bytesRead(b) - bytesRead(a));
      assert.ok(bytesRead(busiest) > GIB / 2);
      busiest.service.kill('SIGKILL');
      await busiest.service.exited;
    },
  });
  await openAppInBrowser(root, join(machine.home, 'balancer.pem'));
});

test('mitmproxy inspects all TLS, and neither its log nor its captured frames hold the payload', async (t) => {
  await requirePackages('mitmproxy');
  const machine = new Machine(t);
  const [root, proxy] = [await freeAddress(), await freeAddress()];
  const [home, captures, log] = ['mitmproxy', 'captures', 'mitmproxy.log'].map((name) => join(machine.home, name));
  assert.ok(home !== undefined && captures !== undefined && log !== undefined);
  mkdirSync(captures);
  const addon = join(import.meta.dirname, 'inspect-frames.py');
  const variables = ['env', `CAPTURE_DIRECTORY=${captures}`, 'PYTHONUNBUFFERED=1', 'PYTHONDONTWRITEBYTECODE=1'];
  const listener = ['--listen-host', '127.0.0.1', '--listen-port', String(readHostPort(proxy).port)];
  // The server has no publicly trusted certificate, so mitmproxy must not verify it.
  const settings = ['--ssl-insecure', '--set', `confdir=${home}`, '--flow-detail', '2', '--scripts', addon];
  await serve(t, [...variables, programPath('mitmdump', 'mitmproxy'), ...listener, ...settings], proxy, log);
  const password = ['--password-file', machine.secret('password', 'a long enough password')];
  const flags = ['--dir', join(machine.home, 'server'), '--address', root, '--leaf', 'berlin'];
  const server = machine.start(['server', ...flags, '--user', userInfo().username, ...password]);
  const printed = await server.until(/more machines/);
  const token = /xylem-join\S+/.exec(printed)?.[0] ?? assert.fail(printed);

  await runQuickStart(t, {
    machine,
    root,
    environment: [
      `https_proxy=http://${proxy}`,
      'no_proxy=',
      'NO_PROXY=',
      `SSL_CERT_FILE=${home}/mitmproxy-ca-cert.pem`,
    ],
    token,
    login: [...(/xylem login --root \S+ (.*)/.exec(printed)?.[1]?.split(' ') ?? []), ...password],
  });

  const captured = readdirSync(captures).map((name) => join(captures, name));
  const contains = (text: string): boolean => {
    const { status } = spawnSync('grep', ['--quiet', '--fixed-strings', '--recursive', '-e', text, captures, log]);
    return status === 0 || (status === 1 ? false : assert.fail(`grep exited with ${status}`));
  };
  // The copy passes the proxy twice, and the server name of the inner handshake shows that the frames were decrypted.
  assert.ok(captured.reduce((sum, file) => sum + statSync(file).size, 0) > 2 * GIB);
  assert.ok(captured.some((file) => statSync(file).size < GIB && readFileSync(file).includes('enrol.xylem.internal')));
  assert.match(readFileSync(log, 'utf8'), /GET https:\S+\/_xylem\/transport/);
  for (const secret of [MARKER, 'a long enough password']) assert.equal(contains(secret), false, secret);
});
