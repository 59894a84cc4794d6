/**
 * Runs the Windows executable under Wine against a server on Linux. Wine does not enforce access control lists and has
 * neither OpenSSH nor a working Task Scheduler, so windows-stand-ins.ts takes their place where a test says so.
 */
import assert from 'node:assert/strict';
import { execFile } from 'node:child_process';
import { randomBytes } from 'node:crypto';
import { createSocket } from 'node:dgram';
import { once } from 'node:events';
import { existsSync, linkSync, mkdirSync, readFileSync, readdirSync, renameSync, writeFileSync } from 'node:fs';
import { connect, createServer } from 'node:net';
import type { AddressInfo } from 'node:net';
import { dirname, join } from 'node:path';
import { buffer } from 'node:stream/consumers';
import { test } from 'node:test';
import type { TestContext } from 'node:test';
import { promisify } from 'node:util';
import { REPOSITORY } from '@xylem/harness';
import { WinePrefix, startSshd } from '@xylem/testkit';
import type { SshdProcess, WineProcess } from '@xylem/testkit';
import { readIdentityMetadata } from '@xylem/pki';
import { Machine } from '@xylem/e2e-kit/machine';
import { eventually, LONG_WAIT } from '@xylem/testkit/eventually';

const XYLEM = 'C:\\Program Files\\Xylem\\xylem.exe';
const STAND_INS = 'C:\\stand-ins';
const PROFILE = 'C:\\users\\root\\AppData\\Local\\xylem';
const AGENT = `${PROFILE}\\state\\leaf-agent`;
const SPACED_IDENTITY = 'C:\\my keys (work)';
const CERTIFICATE_TTL_MS = 60_000;
/** The clients run on Linux, so Windows knows no account for them. */
const ANY_ACCOUNT = ['--local-users', 'any'];
const run = promisify(execFile);

interface Scene {
  readonly wine: WinePrefix;
  readonly linux: Machine;
  readonly sshd: SshdProcess;
  /** The arguments of `xylem login`. */
  readonly login: readonly string[];
  /** The values of `--node` for a TCP and a UDP echo server on port 7, sshd, and a named pipe. */
  readonly nodes: readonly string[];
  newJoinToken(): Promise<string>;
}

async function buildExecutables(wine: WinePrefix): Promise<void> {
  const build = (entryPoint: string, file: string): Promise<unknown> => {
    mkdirSync(dirname(wine.hostPath(file)), { recursive: true });
    return run(process.execPath, ['tools/windows-executable.ts', entryPoint, wine.hostPath(file)], { cwd: REPOSITORY });
  };
  await Promise.all([
    build('apps/cli/src/main.ts', XYLEM),
    build('apps/e2e/src/processes/windows-stand-ins.ts', `${STAND_INS}\\pipe.exe`),
  ]);
  placeStandIn(wine, `${STAND_INS}\\system.exe`);
}

function placeStandIn(wine: WinePrefix, path: string): void {
  mkdirSync(dirname(wine.hostPath(path)), { recursive: true });
  linkSync(wine.hostPath(`${STAND_INS}\\pipe.exe`), wine.hostPath(path));
}

/** Replaces one of Wine's programs for the rest of a test. */
function replaceSystemProgram(t: TestContext, wine: WinePrefix, name: string): void {
  const path = `C:\\windows\\system32\\${name}.exe`;
  renameSync(wine.hostPath(path), wine.hostPath(`${path}.wine`));
  placeStandIn(wine, path);
  t.after(() => renameSync(wine.hostPath(`${path}.wine`), wine.hostPath(path)));
}

async function setUp(t: TestContext): Promise<Scene> {
  const wine = await WinePrefix.create();
  t.after(() => wine.dispose());
  await buildExecutables(wine);
  const linux = new Machine(t);
  const directory = join(linux.home, 'server');
  const server = await linux.server(directory, { authority: { certificateTtlMs: CERTIFICATE_TTL_MS } });
  const sshd = await startSshd();
  const tcp = createServer({ allowHalfOpen: true }, (socket) => socket.on('error', () => undefined).pipe(socket));
  const udp = createSocket('udp4', (message, { port, address }) => udp.send(message, port, address));
  t.after(() => (tcp.close(), udp.close(), sshd.dispose()));
  await Promise.all([once(tcp.listen(0, '127.0.0.1'), 'listening'), once(udp.bind(0, '127.0.0.1'), 'listening')]);
  return {
    wine,
    linux,
    sshd,
    login: [...(/xylem (login .*)/.exec(server.text())?.[1]?.split(' ') ?? []), '--password-file', '-'],
    nodes: [
      `echo:7=localhost:${(tcp.address() as AddressInfo).port}`,
      `echo:7=127.0.0.1:${udp.address().port}/udp`,
      `web:22=${sshd.address}`,
      'pipe=npipe:////./pipe/echo',
    ].flatMap((node) => ['--node', node]),
    async newJoinToken() {
      const added = await linux.run(['tokens', 'add', '--leaf', 'berlin', '--admin-dir', join(directory, 'admin')]);
      return /^(?:0 )?(xylem-join\S+)/m.exec(added)?.[1] ?? assert.fail(added);
    },
  };
}

/** Runs `xylem`, asserts that it succeeds, and returns its standard output. */
async function xylem(wine: WinePrefix, args: readonly string[], input?: string): Promise<string> {
  const child = wine.start([XYLEM, ...args], input);
  assert.equal(await child.exited, 0, child.stderr());
  return child.stdout();
}

function output(child: WineProcess, pattern: RegExp): Promise<RegExpExecArray> {
  return eventually(() => child.stdout() + child.stderr(), pattern, LONG_WAIT);
}

/** Starts `xylem forward` or `xylem proxy` for the rest of a test, and returns its local port. */
async function listen(t: TestContext, wine: WinePrefix, args: readonly string[]): Promise<[number, WineProcess]> {
  const child = wine.start([XYLEM, ...args]);
  t.after(() => child.kill('SIGKILL'));
  const pattern = /127\.0\.0\.1:(\d+)/;
  return [Number((await eventually(() => child.stdout(), pattern, LONG_WAIT))[1]), child];
}

function exchange(port: number, data: string | Buffer): Promise<Buffer> {
  return buffer(connect({ port, host: '127.0.0.1', allowHalfOpen: true }).end(data));
}

function echoFromLinux({ linux }: Scene): Promise<unknown> {
  return eventually(() => linux.run(['connect', 'echo.berlin:7'], { input: 'ping' }), /^0 ping$/, LONG_WAIT);
}

async function testAgent(t: TestContext, scene: Scene): Promise<void> {
  const { wine, nodes } = scene;
  const agent = wine.start([XYLEM, 'join', '--name', 'win', ...nodes], await scene.newJoinToken());

  await t.test('an agent joins without symbolic links and forwards a connection from Linux', async () => {
    assert.match((await output(agent, /the agent is ready/)).input, /installing a boot task requires an administrator/);
    assert.match(readFileSync(wine.hostPath(`${AGENT}\\current`), 'utf8'), /^v\d+-/);
    await echoFromLinux(scene);
  });

  await t.test('Xylem warns that it cannot check keys where icacls reports nothing', () => {
    assert.match(agent.stderr(), /warning: cannot check that keys are private/);
  });

  await t.test('the agent renews its certificate, and stops on Ctrl-C', async () => {
    const generation = (): number => readIdentityMetadata(wine.hostPath(AGENT))?.generation ?? 0;
    const first = generation();
    await eventually(() => generation() > first, LONG_WAIT);
    await echoFromLinux(scene);
    agent.kill('SIGINT');
    assert.equal(await agent.exited, 0, agent.stderr());
  });

  await t.test('the supervisor of a boot task restarts a killed agent, which uses the renewed identity', async () => {
    const log = `${AGENT}\\service.log`;
    wine.start([XYLEM, 'supervise-service', log, 'leaf-agent', '--config', `${AGENT}\\leaf-agent.yaml`]);
    await echoFromLinux(scene);
    const listing = wine.start(['wmic', 'process', 'get', 'Name,ParentProcessId,ProcessId']);
    await listing.exited;
    const rows = [
      ...listing
        .stdout()
        .replaceAll('\0', '')
        .matchAll(/^xylem\.exe +(\d+) +(\d+)/gm),
    ];
    const [, , pid = ''] = rows.find(([, parent]) => rows.some(([, , id]) => id === parent)) ?? [];
    assert.equal(await wine.start(['taskkill', '/f', '/pid', pid]).exited, 0, rows.join('\n'));
    const path = wine.hostPath(log);
    await eventually(
      () => (existsSync(path) ? readFileSync(path, 'utf8') : ''),
      /exited \(1\); restarting it/,
      LONG_WAIT,
    );
    await echoFromLinux(scene);
  });
}

async function testClient(t: TestContext, { wine, login }: Scene): Promise<void> {
  await t.test('login stores the identity in the local profile, and ls lists the nodes', async () => {
    await xylem(wine, login, 'a long enough password\r\n');
    assert.ok(existsSync(wine.hostPath(`${PROFILE}\\client.yaml`)));
    assert.match(await xylem(wine, ['ls']), /echo\.berlin[^]*web\.berlin/);
  });

  await t.test('connect copies standard input and output unchanged', async () => {
    const text = `line\r\nline\n\u001a\0é${randomBytes(500_000).toString('base64')}`;
    assert.ok((await xylem(wine, ['connect', 'echo.berlin:7'], text)) === text);
  });

  await t.test('forward carries TCP, and exits with status 130 on Ctrl-C', async (inner) => {
    const [port, child] = await listen(inner, wine, ['forward', ...ANY_ACCOUNT, 'echo.berlin:7']);
    const data = randomBytes(8_000_000);
    assert.ok((await exchange(port, data)).equals(data));
    child.kill('SIGINT');
    assert.equal(await child.exited, 130);
  });

  await t.test('forward carries UDP', async (inner) => {
    const [port] = await listen(inner, wine, ['forward', ...ANY_ACCOUNT, 'echo.berlin:7/udp']);
    const socket = createSocket('udp4');
    const resend = setInterval(() => socket.send('datagram', port, '127.0.0.1'), 500);
    inner.after(() => (clearInterval(resend), socket.close()));
    assert.equal(String((await once(socket, 'message'))[0]), 'datagram');
  });

  await t.test('forward rejects a peer whose account is unknown', async (inner) => {
    const [port, child] = await listen(inner, wine, ['forward', 'echo.berlin:7']);
    assert.equal(String(await exchange(port, 'ping').catch(() => '')), '');
    await output(child, /rejected a connection .* could not be identified/);
  });

  await t.test('forward accepts a program of the same Windows account', async () => {
    const client = [`${STAND_INS}\\pipe.exe`, 'send', '{port}', 'ping'];
    assert.equal(await xylem(wine, ['forward', 'echo.berlin:7', '--', ...client]), 'ping');
  });

  await t.test('proxy serves HTTP CONNECT', async (inner) => {
    const [port] = await listen(inner, wine, ['proxy', ...ANY_ACCOUNT, '--port', '0']);
    const socket = connect(port, '127.0.0.1');
    socket.write('CONNECT echo.berlin:7 HTTP/1.1\r\nHost: echo.berlin:7\r\n\r\n');
    assert.match(String((await once(socket, 'data'))[0]), /^HTTP\/1\.1 200/);
    assert.equal(String(await buffer(socket.end('ping'))), 'ping');
  });

  await t.test('forward connects a named pipe to a named pipe behind the agent', async () => {
    await output(wine.start([`${STAND_INS}\\pipe.exe`, 'serve', '\\\\.\\pipe\\echo']), /listening/);
    const client = [`${STAND_INS}\\pipe.exe`, 'send', '\\\\.\\pipe\\local', 'ping'];
    assert.equal(await xylem(wine, ['forward', '\\\\.\\pipe\\local:pipe.berlin:80', '--', ...client]), 'ping');
  });
}

async function testSsh(t: TestContext, { wine, linux, sshd, login }: Scene): Promise<void> {
  const identity = ['--identity-dir', SPACED_IDENTITY];
  const files = wine.hostPath(`${SPACED_IDENTITY}\\ssh`);

  await t.test('ssh names the remedy if OpenSSH is missing', async () => {
    const child = wine.start([XYLEM, 'ssh', 'web.berlin']);
    assert.equal(await child.exited, 1);
    assert.match(child.stderr(), /ssh not found; add the optional feature "OpenSSH Client"/);
  });

  await t.test('the Match command of ssh-config runs in cmd.exe under paths with spaces', async () => {
    await xylem(wine, [...identity, ...login], 'a long enough password');
    const config = await xylem(wine, [...identity, 'ssh-config', 'berlin']);
    const [, command = ''] = /^Match !canonical host \S+ exec "([^"]+)"$/m.exec(config) ?? assert.fail(config);
    const child = wine.start([`${STAND_INS}\\system.exe`, command.replace('%h:%p', 'web.berlin:22')]);
    assert.equal(await child.exited, 0, child.stdout() + child.stderr());
    assert.deepEqual(readdirSync(files).toSorted(), ['hosts', 'web.berlin_22', 'web.berlin_22-cert.pub']);
  });

  await t.test(
    'a stand-in for ssh reaches sshd through the ProxyCommand, and notices when it disconnects',
    async () => {
      placeStandIn(wine, 'C:\\windows\\system32\\OpenSSH\\ssh.exe');
      const child = wine.start([XYLEM, ...identity, 'ssh', 'web.berlin']);
      assert.equal(await child.exited, 7, child.stderr());
      const { settings, greeting } = JSON.parse(child.stdout()) as { settings: string[]; greeting: string };
      assert.match(greeting, /^SSH-2\.0-OpenSSH/);
      assert.ok(settings.includes('IdentityFile="C:/my keys (work)/ssh/web.berlin_22"'), settings.join('\n'));
      assert.doesNotMatch(child.stderr(), /rejected the login/);
    },
  );

  await t.test('OpenSSH logs in with the key, certificate and host key that Windows stored', async () => {
    const authority = await linux.run(['ssh-authority', 'web.berlin', '--json']);
    const { keys } = JSON.parse(authority.slice('0 '.length)) as { keys: string[] };
    writeFileSync(join(sshd.directory, 'authorities'), `${keys.join('\n')}\n`);
    const [host = '', port = ''] = sshd.address.split(':');
    // Wine does not map the access control list to a mode, which ssh on Linux checks.
    await run('chmod', ['600', join(files, 'web.berlin_22')]);
    const options = [
      'HostKeyAlias=web.berlin',
      `UserKnownHostsFile="${files}/web.berlin_22.known_hosts"`,
      'BatchMode=yes',
    ];
    const args = ['-F', 'none', '-i', join(files, 'web.berlin_22'), ...options.flatMap((option) => ['-o', option])];
    assert.equal((await run('ssh', [...args, '-p', port, `root@${host}`, 'echo hello'])).stdout, 'hello\n');
  });

  await t.test('logout deletes the copies of the key', async () => {
    await xylem(wine, [...identity, 'logout']);
    assert.equal(existsSync(files), false);
  });
}

async function testBackground(t: TestContext, { wine }: Scene): Promise<void> {
  const other = new Machine(t);
  const directory = join(other.home, 'server');
  const server = await other.server(directory);
  await other.agent(directory, 'echo');
  await other.waitUntilReachable('echo');
  const ports: number[] = [];

  await t.test('a login to a second deployment adds a profile', async () => {
    const login = /xylem (login .*)/.exec(server.text())?.[1]?.split(' ') ?? [];
    await xylem(wine, [...login, '--profile', 'other', '--password-file', '-'], 'a long enough password\r\n');
    await xylem(wine, ['profiles', 'use', 'default']);
    assert.match(await xylem(wine, ['profiles', 'ls']), /default.*other/s);
    assert.equal(await xylem(wine, ['connect', '--profile', 'other', 'echo.berlin'], ''), 'hello');
  });

  await t.test('up serves the saved forwards of both profiles, and carries connect', async () => {
    assert.match(await xylem(wine, ['up', '--autostart']), /running.*autostart: on/s);
    for (const args of [['echo.berlin:7'], ['echo.berlin', '--profile', 'other']])
      ports.push(JSON.parse(await xylem(wine, ['forward', '--save', '--local-users', 'any', '--json', ...args])).port);
    assert.deepEqual((await Promise.all(ports.map((port) => exchange(port, 'ping')))).map(String), ['ping', 'hello']);
    const large = 'ping'.repeat(500_000);
    assert.ok((await xylem(wine, ['connect', 'echo.berlin:7'], large)) === large);
    assert.match(await xylem(wine, ['status']), /profile other: logged in as alice/);
  });

  await t.test('profiles rm and down close the forwards', async () => {
    await xylem(wine, ['profiles', 'rm', 'other']);
    await assert.rejects(exchange(ports[1], ''), { code: 'ECONNREFUSED' });
    const result = JSON.parse(await xylem(wine, ['down', '--no-autostart', '--json']));
    assert.deepEqual(result, { wasRunning: true, autostart: false });
    await assert.rejects(exchange(ports[0], ''), { code: 'ECONNREFUSED' });
  });
}

async function testAdministration(t: TestContext, scene: Scene): Promise<void> {
  const { wine, login } = scene;

  await t.test(
    'with a stand-in for icacls, a key that other users can read is neither used nor written',
    async (inner) => {
      await xylem(wine, login, 'a long enough password');
      replaceSystemProgram(inner, wine, 'icacls');
      const reading = wine.start([XYLEM, 'ls']);
      assert.equal(await reading.exited, 2);
      assert.match(reading.stderr(), /key\.pem: private key is accessible to other users \(Users\)\. Run: icacls/);
      const writing = wine.start([XYLEM, '--identity-dir', 'C:\\shared', ...login], 'a long enough password');
      assert.notEqual(await writing.exited, 0);
      assert.match(writing.stderr(), /cannot create a private directory: Users can still access it/);
      assert.deepEqual(readdirSync(wine.hostPath('C:\\shared')), []);
    },
  );

  await t.test('nodes add changes the configuration of the running agent', async () => {
    await xylem(wine, ['nodes', 'add', 'db=127.0.0.1:5432']);
    await eventually(() => scene.linux.run(['ls']), /db\.berlin/, LONG_WAIT);
  });

  await t.test('an administrator registers a boot task with join, and removes it with uninstall', async (inner) => {
    replaceSystemProgram(inner, wine, 'whoami');
    const args = [XYLEM, 'join', '--yes', '--name', 'boot', '--node', 'other=127.0.0.1:9'];
    const child = wine.start(args, await scene.newJoinToken());
    await output(child, /xylem-leaf-agent is running/);
    child.kill('SIGKILL');
    const definition = wine.hostPath('C:\\Program Files\\Xylem\\tasks\\xylem-leaf-agent.xml');
    assert.match(
      readFileSync(definition, 'utf16le'),
      /<Arguments>supervise-service "C:\\Program Files\\Xylem\\state\\/,
    );
    assert.match(await xylem(wine, ['uninstall', '--yes']), /removed:\n {2}the service xylem-leaf-agent\n/);
    assert.equal(existsSync(definition), false);
  });
}

test('the Windows executable under Wine', async (t) => {
  const scene = await setUp(t);
  await testAgent(t, scene);
  await testClient(t, scene);
  await testBackground(t, scene);
  await testSsh(t, scene);
  await testAdministration(t, scene);
});
