/** Tests that unmodified curl, git, npm, Chromium and psql reach nodes through `xylem proxy` and `xylem forward`. */
import assert from 'node:assert/strict';
import { execFile, spawn } from 'node:child_process';
import type { ChildProcess } from 'node:child_process';
import { once } from 'node:events';
import { mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import type { Server } from 'node:http';
import { connect } from 'node:net';
import { join } from 'node:path';
import { after, before, describe, test } from 'node:test';
import { WAIT_MS } from '@xylem/testkit/deadlines';
import { eventually } from '@xylem/testkit/eventually';
import { z } from 'zod';
import { CLOSED_PORT, startPostgres } from '@xylem/harness';
import { programOutput, runToCompletion } from '@xylem/e2e-kit/running-demo';
import { serveSite, writeSite } from '@xylem/e2e-kit/static-site';
import type { RunningDemo } from '@xylem/e2e-kit/running-demo';
import { SHARED_DEMO } from '@xylem/e2e-kit/shared/demo';
import { formatTrustFlag, writeTrustedCertificate } from '@xylem/e2e-kit/trusted-certificate';

const NOBODY = 65_534;
/** The agents offer port 81 of `web`, but nothing listens on it until a test does. */
const SITE = `http://web.berlin:${CLOSED_PORT}`;
const SECURE = `https://web.tokyo:${CLOSED_PORT}`;
const listed = z.object({ connections: z.array(z.object({ id: z.string(), node: z.string(), upBytes: z.number() })) });

let demo: RunningDemo;
const children: ChildProcess[] = [];

/** Starts `xylem` and waits for its first output. */
async function xylem(...args: readonly string[]): Promise<{ readonly output: string; readonly child: ChildProcess }> {
  const child = spawn(demo.deployment.xylem, args, { stdio: ['ignore', 'pipe', 'ignore'] });
  children.push(child);
  const [output] = await once(child.stdout, 'data', { signal: AbortSignal.timeout(WAIT_MS) });
  return { output: String(output), child };
}

function closedPort(component: string): number {
  const text = JSON.stringify(demo.readConfig(component));
  return Number(new RegExp(`"port":${CLOSED_PORT},"address":"127.0.0.1:(\\d+)"`).exec(text)?.[1]);
}

before(async () => {
  demo = await SHARED_DEMO.acquire();
});
after(async () => {
  for (const child of children) child.kill();
  await SHARED_DEMO.release();
});

describe('through xylem proxy', () => {
  let proxy = '';
  const sites: Server[] = [];
  const serve = async (server: Server, port: number): Promise<void> => {
    sites.push(server);
    await once(server.listen(port, '127.0.0.1'), 'listening');
  };

  before(async () => {
    const { output } = await xylem('proxy', '--port', '0', '--local-users', 'me');
    proxy = /127\.0\.0\.1:\d+/.exec(output)?.[0] ?? '';
    const directory = join(demo.directory, 'site');
    writeSite(directory, SITE, `${SECURE}/script.js`);
    const files = await writeTrustedCertificate(demo.directory, ['web.tokyo']);
    const [cert, key] = [readFileSync(files.cert), readFileSync(files.key)];
    await serve(serveSite(directory), closedPort('berlin-a1'));
    await serve(serveSite(directory, { cert, key }), closedPort('tokyo-a1'));
  });
  after(() => sites.forEach((site) => site.close()));

  test('curl fetches http:// URLs over a reused connection, with CONNECT and with SOCKS', async () => {
    const twice = await programOutput('curl', [
      '-sSv',
      '-x',
      proxy,
      'http://web.berlin/',
      'http://web.tokyo/',
      '--stderr',
      '-',
    ]);
    assert.match(twice, /leaf cluster berlin[^]*Re-using existing connection[^]*leaf cluster tokyo/);
    assert.match(await programOutput('curl', ['-sS', '-p', '-x', proxy, 'http://web.berlin/']), /leaf cluster berlin/);
    assert.match(
      await programOutput('curl', ['-sS', '-x', `socks5h://${proxy}`, 'http://web.tokyo/']),
      /leaf cluster tokyo/,
    );
    const sent = ['-x', proxy, '-T', '-', 'http://web.berlin/sha256'];
    const digest = await programOutput('sh', ['-c', 'head -c 3000000 /dev/zero | curl -sS "$@"', 'sh', ...sent]);
    assert.equal(digest, '35bce4eae54ec8e6cc2868baa8d157914d6ae2858811b4cc0c078c94460fa26f');
  });

  test('a node can reject an upload before its body is sent', async () => {
    const upload = ['-sS', '-x', proxy, '-H', 'Expect: 100-continue', '-T', demo.componentFile('p1', 'cert.pem')];
    const result = await programOutput('curl', [
      ...upload,
      '--expect100-timeout',
      '20',
      '-w',
      '%{http_code} %{size_upload}',
      SITE,
    ]);
    assert.equal(result, '413 0');
  });

  test('a truncated response without a Content-Length is reported as an error', async () => {
    const { code, stdout } = await runToCompletion('curl', ['-sS', '-x', proxy, `${SITE}/cut`]);
    assert.deepEqual([code, stdout], [18, 'half']);
  });

  test('the error suggests the right name for a typo, and the PAC file for an external host', async () => {
    assert.match(await programOutput('curl', ['-sS', '-x', proxy, 'http://wbe.berlin/']), /did you mean web\.berlin\?/);
    assert.match(
      await programOutput('curl', ['-sS', '-x', proxy, 'http://example.com/']),
      /only connects to nodes .*proxy\.pac/,
    );
  });

  test('A42: an untrusted web page cannot send requests to nodes or learn their names', async () => {
    const from = (origin: string): readonly string[] => ['-sS', '-x', proxy, '-H', `Origin: ${origin}`];
    assert.match(
      await programOutput('curl', [...from('https://evil.example'), 'http://web.berlin/']),
      /--allow-origin/,
    );
    assert.match(
      await programOutput('curl', [...from('http://web.tokyo'), 'http://web.berlin/']),
      /leaf cluster berlin/,
    );
    const socket = ['-p', '-H', 'Upgrade: websocket', '-H', 'Connection: Upgrade'];
    const opened = await programOutput('curl', [...from('http://web.tokyo'), ...socket, 'http://web.berlin/']);
    assert.match(opened, /leaf cluster berlin/);
    const cut = await runToCompletion('curl', [...from('http://evil.example'), ...socket, 'http://web.berlin/']);
    assert.equal(cut.code, 56, 'browsers open a plaintext WebSocket with CONNECT');
    const bySocks = ['-sS', '-x', `socks5h://${proxy}`, '-A', 'Mozilla/5.0', 'http://web.berlin/'];
    assert.equal((await runToCompletion('curl', bySocks)).code, 56, 'SOCKS does not reveal the origin of a page');
    const rebound = ['-sS', '--noproxy', '*', '-H', 'Host: evil.example', `http://${proxy}/proxy.pac`];
    assert.doesNotMatch(await programOutput('curl', rebound), /berlin/);
  });

  test('processes of other accounts are rejected', { skip: process.getuid?.() !== 0 }, async () => {
    const account = { uid: NOBODY, gid: NOBODY };
    const ended = Promise.withResolvers<string>();
    execFile('curl', ['-sS', '-x', proxy, 'http://web.berlin/'], account, (error, out) =>
      ended.resolve(error === null ? out : 'failed'),
    );
    assert.equal(await ended.promise, 'failed');
  });

  test('git clones and npm installs', async () => {
    const env = ['env', `http_proxy=http://${proxy}`];
    const copy = join(demo.directory, 'copy');
    await programOutput('/usr/bin/env', [...env, 'git', 'clone', '-q', `${SITE}/repo.git`, copy]);
    const project = join(demo.directory, 'project');
    mkdirSync(project);
    const npm = ['npm', 'install', 'greeting', '--prefix', project, '--registry', SITE, '--no-audit', '--no-fund'];
    await programOutput('/usr/bin/env', [...env, `npm_config_cache=${project}/cache`, ...npm]);
    for (const file of [join(copy, 'package.json'), join(project, 'node_modules/greeting/package.json')])
      assert.match(readFileSync(file, 'utf8'), /greeting/);
  });

  test('Chromium loads an HTTP page with an HTTPS script using the PAC file', async () => {
    const profile = `--user-data-dir=${join(demo.directory, 'chromium')}`;
    const flags = ['--headless=new', '--no-sandbox', '--disable-gpu', await formatTrustFlag(), profile];
    const page = ['--dump-dom', `--proxy-pac-url=http://${proxy}/proxy.pac`, `${SITE}/page.html`];
    assert.match(await programOutput('chromium', [...flags, ...page]), /<p>plain<\/p>[^]*and by script/);
  });
});

describe('through xylem forward', () => {
  test('the error for a wrong port lists the available one, and no port is printed if no root proxy is reachable', async () => {
    const ended = await runToCompletion(demo.deployment.xylem, ['ssh', 'echo.berlin', 'true']);
    assert.match(ended.stderr, /; try: xylem ssh -p 7 echo\.berlin/);
    const closed = await runToCompletion(demo.deployment.xylem, ['forward', 'echo.berlin:8']);
    assert.deepEqual([closed.code, closed.stdout], [68, '']);
    assert.match(closed.stderr, /echo\.berlin offers port 7, not 8/);
    const alone = await runToCompletion(demo.deployment.xylem, ['--root', '127.0.0.1:1', 'forward', 'web.berlin:80']);
    assert.deepEqual([alone.code, alone.stdout], [69, '']);
  });

  test('psql runs against the forwarded port, and its exit status is propagated', async () => {
    const postgres = await startPostgres(closedPort('tokyo-a1'));
    const psql = ['psql', '-h', '{host}', '-p', '{port}', '-U', 'app', '-d', 'postgres', '-tAc'];
    const forward = ['forward', `web.tokyo:${CLOSED_PORT}`, '--', ...psql];
    try {
      assert.equal(await programOutput(demo.deployment.xylem, [...forward, 'select 6 * 7']), '42\n');
      assert.equal((await runToCompletion(demo.deployment.xylem, [...forward, 'select nothing'])).code, 1);
    } finally {
      await postgres.stop();
    }
  });

  test('a client configured with one root proxy discovers the others and fails over to them', async () => {
    const { addresses, service } = demo.proxy('p1');
    const config = join(demo.directory, 'only-p1.yaml');
    writeFileSync(config, JSON.stringify({ root: [addresses.public], identityDir: demo.deployment.user.path }));
    const only = ['--config', config];
    await programOutput(demo.deployment.xylem, [...only, 'ls']);
    service.kill('SIGKILL');
    await service.exited;
    const page = ['curl', '-sS', 'http://{host}:{port}/'];
    const forward = [...only, 'forward', 'web.tokyo:80', '--', ...page];
    assert.match(await programOutput(demo.deployment.xylem, forward), /leaf cluster tokyo/);
    await demo.deployment.startProxy('p1');
    await demo.waitForClaims();
  });

  test('xylem top lists an open connection until xylem kill terminates it', async () => {
    const { output } = await xylem('forward', 'echo.berlin:7');
    const socket = connect(Number(/127\.0\.0\.1:(\d+)/.exec(output)?.[1]), '127.0.0.1');
    const closed = new Promise((resolve) => socket.on('error', () => undefined).once('close', resolve));
    socket.write('hello');
    await once(socket, 'data', { signal: AbortSignal.timeout(WAIT_MS) });
    const findOurs = async () => {
      const { connections } = listed.parse(JSON.parse(await programOutput(demo.deployment.xylem, ['top', '--json'])));
      return connections.find(({ node }) => node === 'echo');
    };
    // The agent reports the byte counts of a sealed connection once a second.
    const ours = await eventually(findOurs, (found) => found?.upBytes === 5);
    await programOutput(demo.deployment.xylem, ['kill', ours.id.slice(0, 8)]);
    await closed;
  });
});
