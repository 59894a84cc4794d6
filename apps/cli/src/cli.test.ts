import assert from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { createServer as createHttpServer } from 'node:http';
import { createServer } from 'node:net';
import type { Server, Socket } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { buffer, text } from 'node:stream/consumers';
import { after, before, describe, it } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import { StatusError } from '@xylem/grpc';
import { readToEnd } from '@xylem/testkit';
import { access } from '@xylem/wire/access';
import { awaitReady } from './shared/host/readiness.ts';
import { FakeRootProxy } from './testing/root-proxy.ts';
import { BIN, runCommand, runXylem, startXylem } from './testing/run.ts';
import type { CliResult } from './testing/run.ts';

/** Lifetime of the first certificate. It allows for process startup, which takes seconds on a busy machine. */
const FIRST_TTL_MS = 12_000;

async function listen(server: Server): Promise<number> {
  server.listen(0, '127.0.0.1');
  await once(server, 'listening');
  const address = server.address();
  return address !== null && typeof address === 'object' ? address.port : 0;
}

describe('xylem', () => {
  const directory = mkdtempSync(join(tmpdir(), 'xylem-cli-'));
  let proxy: FakeRootProxy;
  let user: string;
  const servers: Server[] = [];

  const start = (args: readonly string[], env: NodeJS.ProcessEnv = {}) => startXylem(args, { HOME: directory, ...env });
  const run = (args: readonly string[], input = '', env: NodeJS.ProcessEnv = {}): Promise<CliResult> =>
    runXylem(args, { HOME: directory, ...env }, input);
  const settings = (): string[] => ['--root', proxy.address, '--identity-dir', user];
  const node = async (name: string, serve: (socket: Socket) => void): Promise<void> => {
    const server = createServer({ allowHalfOpen: true }, serve);
    servers.push(server);
    proxy.answers.set(name, { port: await listen(server) });
  };

  before(async () => {
    proxy = await FakeRootProxy.start();
    user = await proxy.identity(directory, { kind: 'user', user: 'ann' });
  });
  after(async () => {
    await proxy.close();
    for (const server of servers) server.close();
    rmSync(directory, { recursive: true });
  });

  it('exec fails if the list of nodes is incomplete, without hiding a failure', async (t) => {
    const { nodes } = proxy;
    t.after(() => (proxy.nodes = nodes));
    const absent = [{ leaf: 'berlin', agent: 'a1', nodes: [{ name: 'web', ports: [22] }] }];
    proxy.nodes = access.ListNodesResponse.fromPartial({ absent, omission: 'some are not listed' });
    for (const [flags, expected] of [
      [['--dry-run'], 69],
      [['--dry-run', '--allow-partial'], 0],
      [[], 1],
    ] as const) {
      const { status, err } = await run(['exec', ...settings(), '--all', ...flags, '--', 'true']);
      assert.deepEqual([status, err.split('\n')[0]], [expected, 'warning: some are not listed']);
    }
  });

  it('ready waits for the service and reports why it is not ready', async () => {
    const lacks = ['no registry yet', 'no registry yet'];
    const service = createHttpServer((request, response) => {
      const lacking = lacks.shift();
      response.writeHead(request.url === '/readyz' && lacking === undefined ? 200 : 503).end(`${lacking ?? 'ok'}\n`);
    });
    const ops = `127.0.0.1:${String(await listen(service))}`;
    assert.deepEqual(await runCommand(['ready', ops]), { status: 0, out: '', err: '' });
    assert.equal(lacks.length, 0);
    lacks.push('no registry yet');
    assert.equal(await awaitReady(ops, 0), 'no registry yet');
    service.close();
    assert.match((await runCommand(['ready'])).err, /pass the ops\.listen/);
  });

  it('connect forwards standard input and output byte for byte', async () => {
    await node('echo.berlin', (socket) => socket.pipe(socket));
    const child = start([...settings(), 'connect', 'echo.berlin:7']);
    const sent = Buffer.alloc(5_000_000, 'xylem');
    child.stdin.end(sent);
    const [received, err] = await Promise.all([buffer(child.stdout), text(child.stderr), once(child, 'close')]);
    assert.ok(received.equals(sent));
    assert.equal(err, '');
    assert.equal(child.exitCode, 0);
  });

  it('connect supports half-close: a response arrives after standard input is closed', async () => {
    await node('ask.berlin', (socket) => {
      void readToEnd(socket).then((question) => socket.end(`answer to ${String(question)}`));
    });
    assert.deepEqual(await run([...settings(), 'connect', 'ask.berlin'], 'why'), {
      status: 0,
      out: 'answer to why',
      err: '',
    });
  });

  it('connect supports half-close: standard output closes while standard input stays open', async () => {
    const { promise: heard, resolve } = Promise.withResolvers<string>();
    await node('tell.berlin', (socket) => {
      socket.end('banner');
      void readToEnd(socket).then((bytes) => resolve(String(bytes)));
    });
    const child = start([...settings(), 'connect', 'tell.berlin']);
    assert.equal(await text(child.stdout), 'banner');
    assert.equal(child.exitCode, null);
    child.stdin.end('after the end of output');
    assert.equal(await heard, 'after the end of output');
    await once(child, 'close');
    assert.equal(child.exitCode, 0);
  });

  it('connect retries a dial whose route is lost before the node responds', async () => {
    await node('back.berlin', (socket) => socket.end('here'));
    const next = proxy.answers.get('back.berlin');
    assert.ok(next !== undefined);
    const offline = { outcome: 'leaf-offline', detail: '', next } as const;
    proxy.answers.set('back.berlin', { outcome: 'tunnel-lost', detail: '', next: offline });
    assert.deepEqual(await run([...settings(), 'connect', 'back.berlin']), { status: 0, out: 'here', err: '' });
    proxy.answers.set('back.berlin', { afterStop: next });
    assert.deepEqual(await run([...settings(), 'connect', 'back.berlin']), { status: 0, out: 'here', err: '' });
    // Simulates an unresponsive root proxy, which takes longer to detect than the dial timeout.
    proxy.answers.set('back.berlin', { afterStop: next, stopsAfterMs: 2_100 });
    const patient = [...settings(), '--timeout-ms', '2000', 'connect', 'back.berlin'];
    assert.deepEqual(await run(patient), { status: 0, out: 'here', err: '' });
  });

  it('connect works when standard output is a file', async () => {
    await node('file.berlin', (socket) => socket.end('to a file'));
    const shell = spawn(
      '/bin/sh',
      [
        '-c',
        '"$0" "$@" > out.txt < /dev/null && cat out.txt',
        process.execPath,
        BIN,
        ...settings(),
        'connect',
        'file.berlin',
      ],
      {
        cwd: directory,
        env: { HOME: directory },
        stdio: ['ignore', 'pipe', 'inherit'],
      },
    );
    assert.equal(await text(shell.stdout), 'to a file');
  });

  it('connect reports a reset with status 1 and the reason, never a clean end', async () => {
    await node('reset.berlin', (socket) => {
      socket.on('error', () => {});
      socket.write('part', () => setImmediate(() => socket.resetAndDestroy()));
    });
    const { status, err } = await run([...settings(), 'connect', 'reset.berlin:1']);
    assert.equal(status, 1);
    assert.match(err, /^xylem: connection to reset\.berlin:1 was reset \(peer-reset\).*\n$/);
  });

  it('connect outlives its original certificate after a new login', async () => {
    const strict = await FakeRootProxy.start({ graceMs: 300, lastWordsMs: 100 });
    const identityDir = await strict.identity(directory, { kind: 'user', user: 'bea' }, FIRST_TTL_MS);
    const end = Date.now() + FIRST_TTL_MS + 1_000;
    const server = createServer((socket) => socket.pipe(socket));
    servers.push(server);
    strict.answers.set('echo.berlin', { port: await listen(server) });
    const child = start(['--root', strict.address, '--identity-dir', identityDir, 'connect', 'echo.berlin:7']);
    child.stdin.write('one');
    const failed = text(child.stderr).then((err) => (err === '' ? undefined : assert.fail(err)));
    await Promise.race([once(child.stdout, 'data'), failed]);
    await strict.identity(directory, { kind: 'user', user: 'bea' });
    while (Date.now() < end + 500) {
      child.stdin.write('more');
      await Promise.race([once(child.stdout, 'data'), failed]);
      await sleep(100);
    }
    child.stdin.end();
    await once(child, 'close');
    assert.equal(child.exitCode, 0);
    await strict.close();
  });

  it('connect advises a new login when its login expires', async (t) => {
    const strict = await FakeRootProxy.start({ graceMs: 300, lastWordsMs: 100 });
    t.after(() => strict.close());
    const identityDir = await strict.identity(directory, { kind: 'user', user: 'cem' }, FIRST_TTL_MS);
    // The fake root proxy keeps the node's connection open for a resume that never comes.
    const server = createServer((socket) => {
      socket.on('error', () => {});
      t.after(() => socket.resetAndDestroy());
    });
    servers.push(server);
    strict.answers.set('idle.berlin', { port: await listen(server) });
    const child = start(['--root', strict.address, '--identity-dir', identityDir, 'connect', 'idle.berlin:7']);
    const err = await text(child.stderr);
    assert.match(err, /was reset \(denied\): your login expired .* ago; run: xylem login --identity-dir \S+\n$/);
  });

  it('connect reports why the root proxy closed the connection', async () => {
    await node('cut.berlin', (socket) => {
      socket.on('error', () => {});
      socket.write('part');
    });
    const child = start([...settings(), 'connect', 'cut.berlin:1']);
    child.stdin.on('error', () => {});
    const err = text(child.stderr);
    await once(child.stdout, 'data');
    proxy.cut('user/ann was revoked: key lost');
    await once(child, 'close');
    assert.equal(child.exitCode, 1);
    assert.match(await err, /^xylem: connection to cut\.berlin:1 was reset .*user\/ann was revoked: key lost.*\n$/);
  });

  it('connect notifies the remote end and prints nothing when it is terminated by a signal', async () => {
    const { promise: ended, resolve } = Promise.withResolvers<string>();
    await node('shell.berlin', (socket) => {
      socket.once('error', (error: NodeJS.ErrnoException) => resolve(error.code ?? 'error'));
      socket.write('prompt');
    });
    const child = start([...settings(), 'connect', 'shell.berlin']);
    await once(child.stdout, 'data');
    const err = text(child.stderr);
    child.kill('SIGHUP');
    await once(child, 'close');
    assert.deepEqual([child.exitCode, await err, await ended], [129, '', 'ECONNRESET']);
  });

  it('connect maps each dial outcome to an exit status and a one-line error', async () => {
    for (const [outcome, status, words] of [
      ['refused', 69, /refused the connection: port 81/],
      ['denied', 77, /is not accessible to you/],
      ['timed-out', 75, /did not respond in time/],
      ['no-such-leaf', 68, /belongs to an unknown site: .*; see: xylem ls\n$/],
      ['leaf-offline', 69, /cannot be reached: port 81/],
    ] as const) {
      proxy.answers.set('web.berlin', { outcome, detail: 'port 81\u001b[2J' });
      const ended = await run([...settings(), 'connect', 'web.berlin:81']);
      assert.deepEqual([ended.status, ended.out], [status, '']);
      assert.match(ended.err, words);
      assert.match(ended.err, /^xylem: [\x20-\x7e]*\n$/);
    }
    assert.equal((await run([...settings(), 'connect', 'ghost.berlin'])).status, 68);
  });

  it('reports the failing stage if --root is unreachable, and tries no other root proxy', async (t) => {
    const learned = join(user, 'root-proxies');
    writeFileSync(learned, `${proxy.address}\n`);
    t.after(() => rmSync(learned));
    const closed = await runCommand(['--root', '127.0.0.1:1', '--identity-dir', user, 'status']);
    assert.deepEqual([closed.status, closed.out], [69, '']);
    assert.match(
      closed.err,
      /^xylem: cannot connect to 127\.0\.0\.1:1: connection refused.*\(tcp\); try: xylem doctor\n$/,
    );
    const wrongName = await runCommand([...settings(), '--domain', 'other.internal', 'status']);
    assert.equal(wrongName.status, 69);
    assert.match(
      wrongName.err,
      /: the server is xylem\.internal\/proxy\/\w+, not other\.internal; are the port and domain right\? \(tls\)/,
    );
  });

  it('reports a port of another service in one line, without raw OpenSSL errors', async () => {
    const sshd = createServer((socket) => socket.end('SSH-2.0-OpenSSH_9.2\r\n'));
    const closing = createServer((socket) => socket.destroy());
    servers.push(sshd, closing);
    const [talks, closes] = [await listen(sshd), await listen(closing)];
    const token = `xylem-join.${'A'.repeat(43)}.${'B'.repeat(43)}/agent`;
    const joining = [
      'join',
      '--name',
      'a1',
      '--dir',
      `${directory}/a1`,
      '--node',
      'x=127.0.0.1:1',
      '--no-start',
      '--root',
    ];
    const cases = [
      [
        ['--root', `127.0.0.1:${talks}`, '--identity-dir', user, 'status'],
        '',
        /the server did not answer with TLS; is the port right\? \(tls\)/,
      ],
      [
        ['--root', `127.0.0.1:${closes}`, '--identity-dir', user, 'status'],
        '',
        /the server closed the connection \(tls\)/,
      ],
      [
        [...joining, `127.0.0.1:${talks}`],
        token,
        /the server did not answer with TLS; is the port right\? \(agents and users connect to port 7200/,
      ],
      [
        [...joining, `127.0.0.1:${closes}`],
        token,
        /the server closed the connection; check that a root proxy is running there and can reach a registry/,
      ],
      [
        [...joining, proxy.address],
        token,
        /a different service is listening on this port; is the port right\? \(agents and users connect to port 7200/,
      ],
      [
        ['login', '--user', 'ann', '--root', proxy.address],
        '',
        /a different service is listening on this port; is the port right\? \(agents and users connect to port 7200/,
      ],
    ] as const;
    for (const [args, input, words] of cases) {
      const { status, out, err } = await run(args, input);
      assert.deepEqual([status, out], [69, ''], args.join(' '));
      assert.match(err, words);
      assert.match(err, /^xylem: .*\n$/);
      assert.doesNotMatch(err, /SSL|openssl|altnames|0A000/);
    }
  });

  it('reports unwritable standard output in one line', async () => {
    const full = spawn('/bin/sh', ['-c', '"$0" "$@" > /dev/full', process.execPath, BIN, ...settings(), 'ls'], {
      stdio: ['ignore', 'inherit', 'pipe'],
      env: { PATH: process.env['PATH'], HOME: directory },
    });
    const [err] = await Promise.all([text(full.stderr), once(full, 'close')]);
    assert.deepEqual([full.exitCode, err], [1, 'xylem: cannot write to standard output: no space left on device\n']);
  });

  it('reports an unreadable file without raw system errors', async () => {
    for (const [path, words] of [
      [join(directory, 'none'), 'none cannot be read: no such file'],
      [directory, `${directory} cannot be read: it is a directory`],
    ] as const) {
      const { status, err } = await runCommand(['policy', 'set', path]);
      assert.equal(status, 2);
      assert.ok(err.endsWith(`${words}\n`) && err.startsWith('xylem: '), err);
    }
    writeFileSync(join(directory, 'latin1'), Buffer.from([0xe4, 0xf6]));
    assert.match(
      (await runCommand(['policy', 'set', join(directory, 'latin1')])).err,
      /latin1 cannot be read: it is not UTF-8 text; save it as UTF-8\n$/,
    );
  });

  it('rejects invalid addresses, flags and settings with status 2 and a remedy', async () => {
    const cases = [
      [['connect', 'web'], /^xylem: invalid node address "web"; write <node>\.<site>, such as web\.berlin\n$/],
      [['connect', 'web.berlin:0'], /invalid port "0": must be a number from 1 to 65535/],
      [['statsu'], /^xylem: unknown command 'statsu'\n\(Did you mean status\?\)\n+Try: xylem --help\n$/],
      [['scp', 'report.pdf', 'web.berlin'], /add a colon after the node name: xylem scp report\.pdf web\.berlin:/],
      [['status', '--josn'], /unknown option '--josn'/],
      [['status', '--timeout-ms', 'soon'], /timeoutMs {2}invalid duration "soon".* \(--timeout-ms\)/],
    ] as const;
    for (const [args, words] of cases) {
      const { status, out, err } = await runCommand([...settings(), ...args]);
      assert.deepEqual([status, out], [2, ''], args.join(' '));
      assert.match(err, words);
    }
    assert.match(
      (await run(['status'])).err,
      /^xylem: you are not logged in; run the "xylem login --root \.\.\." command printed by xylem server .*\n$/,
    );
    assert.match(
      (await run(['status', '--root', proxy.address])).err,
      /^xylem: you are not logged in: no certificate in .*; run: xylem login\n$/,
    );
  });

  it('reports an expired login immediately in every command', async () => {
    const ended = await proxy.identity(directory, { kind: 'user', user: 'late' }, 1_000);
    // Certificate expiry has a resolution of one second.
    await sleep(2_100);
    for (const args of [['ls'], ['connect', 'web.berlin'], ['proxy', '--port', '0']]) {
      const { status, err } = await run(['--root', proxy.address, '--identity-dir', ended, ...args]);
      assert.equal(status, 77);
      assert.match(err, /^xylem: your login expired .* ago; run: xylem login --identity-dir \S+\n$/);
    }
  });

  it('takes settings from client.yaml and the environment', async () => {
    mkdirSync(join(directory, '.config/xylem'), { recursive: true });
    writeFileSync(join(directory, '.config/xylem/client.yaml'), `root: ["${proxy.address}"]\n`);
    assert.equal((await run(['status'], '', { XYLEM_IDENTITY_DIR: user, XYLEM_ADMIN_DIR: user })).status, 0);
    rmSync(join(directory, '.config'), { recursive: true });
  });

  it('status shows the matrix, or the same as JSON', async () => {
    proxy.status = {
      ...access.GetStatusResponse.fromPartial({
        answeredBy: 'p1',
        registryConnected: true,
        revision: 2n ** 60n,
      }),
      proxies: [
        {
          ...access.ProxyStatus.fromPartial({ proxy: { id: 'p1', incarnation: 5n, state: 1 }, answered: true }),
          tunnels: [
            { ...access.TunnelStatus.fromPartial({}), leaf: 'berlin', agent: 'a1\u001b[31m', state: 'claimed' },
          ],
        },
      ],
    };
    const shown = await runCommand([...settings(), 'status']);
    assert.equal(shown.status, 0);
    assert.match(shown.out, /^status from p1: registry connected, membership revision 1152921504606846976\n/);
    assert.match(shown.out, /a1\\u\{1b\}\[31m {2}active\n/);
    assert.match(shown.out, /every site is connected to every live root proxy\n$/);
    const json: unknown = JSON.parse((await runCommand([...settings(), 'status', '--json'])).out);
    assert.ok(typeof json === 'object' && json !== null && 'complete' in json && 'revision' in json);
    assert.deepEqual([json.complete, json.revision], [true, '1152921504606846976']);
  });

  it('suggests a remedy if the root proxy denies a request or the port belongs to another service', async () => {
    proxy.refusal = new StatusError(7, 'user/ann was revoked: the user was disabled');
    const denied = await runCommand([...settings(), 'status']);
    assert.equal(denied.status, 77);
    assert.match(denied.err, /^xylem: the root proxy denied the request: .*; log in again: xylem login\n$/);
    proxy.refusal = new StatusError(7, 'only administrators can read the audit log', { reason: 'role' });
    assert.match((await runCommand([...settings(), 'status'])).err, /audit log; xylem whoami shows your login\n$/);
    proxy.refusal = new StatusError(12, 'no such method');
    const elsewhere = await runCommand([...settings(), 'doctor']);
    proxy.refusal = undefined;
    assert.equal(elsewhere.status, 1);
    assert.match(
      elsewhere.out,
      /connected, but it does not support this request; check that the address is a root proxy's public port \(listen, default 7200\), and that its release is [\d.]+ or later\n$/,
    );
  });

  it('ls marks the listed ports that need an access request', async () => {
    const nodes = ['db', 'nas', 'web'].map((name) => ({ name, ports: [22, 80] }));
    const [db, nas, web] = nodes.map((each) => ({ ...each, leaf: 'berlin', maxDurationMs: 3_600_000n }));
    proxy.nodes = access.ListNodesResponse.fromPartial({
      leaves: [{ leaf: 'berlin', nodes }],
      requestable: { nodes: [{ ...db }, { ...web, ports: [22] }], reachable: [{ ...nas }] },
    });
    assert.match(
      (await runCommand([...settings(), 'ls'])).out,
      /^NODE +PORTS\ndb\.berlin +22 80 +on request\nnas\.berlin +22 80\nweb\.berlin +22 80 +on request \(22\)\n\nON REQUEST/,
    );
  });

  it('ls shows one line per node', async () => {
    proxy.nodes = access.ListNodesResponse.fromPartial({
      leaves: [
        { leaf: 'tokyo', nodes: [{ name: 'db', ports: [5432] }] },
        { leaf: 'berlin', nodes: [{ name: 'web', ports: [22, 80] }] },
      ],
      absent: [{ leaf: 'oslo', agent: 'a1', nodes: [{ name: 'nas', ports: [22] }], absentMs: 10_800_000n }],
    });
    assert.equal(
      (await runCommand([...settings(), 'ls'])).out,
      'NODE        PORTS\ndb.tokyo    5432\nnas.oslo    22     OFFLINE for 3 h\nweb.berlin  22 80\n',
    );
    proxy.nodes = access.ListNodesResponse.fromPartial({});
    assert.match((await runCommand([...settings(), 'ls', 'berlin'])).out, /^no nodes available at site berlin: /);
    assert.match((await runCommand([...settings(), 'ls'])).out, /^no nodes available: /);
  });

  it('doctor, but no other command, warns about a vulnerable Node.js, and still succeeds', async (t) => {
    const actual = process.versions.node;
    Object.defineProperty(process.versions, 'node', { value: '26.10.0' });
    t.after(() => Object.defineProperty(process.versions, 'node', { value: actual }));
    const { status, out, err } = await runCommand([...settings(), 'doctor']);
    assert.deepEqual([status, err], [0, '']);
    assert.match(out, /\nwarn {2}runtime: this command: Node\.js 26\.10\.0 has known vulnerabilities.*\n$/);
    assert.doesNotMatch(JSON.stringify(await runCommand([...settings(), 'status'])), /Node\.js/);
  });

  it('doctor reports passing checks and how to fix failing ones', async () => {
    const well = await runCommand([...settings(), 'doctor']);
    assert.equal(well.status, 0, well.out + well.err);
    assert.match(
      well.out,
      /^ok {4}identity: user ann in .*\nok {4}validity: \d+ min left, .*\nok {4}root 127\.0\.0\.1:\d+: p1 is reachable/,
    );
    const agent = await proxy.identity(directory, { kind: 'agent', leaf: 'berlin', agent: 'a1' });
    const ill = await runCommand(['doctor', '--root', `127.0.0.1:1,${proxy.address}`, '--identity-dir', agent]);
    assert.equal(ill.status, 1);
    assert.match(ill.out, /warn {2}identity: agent berlin\/a1 .*this command needs a user identity\n/);
    assert.match(ill.out, /fail {2}root 127\.0\.0\.1:1: tcp: connection refused; is the server running there\?\n/);
    assert.match(ill.err, /^xylem: 1 of the checks failed\n$/);
    assert.match(
      (await runCommand(['doctor', '--root', proxy.address, '--identity-dir', directory])).out,
      /^fail {2}identity: .*ca\.pem: cannot be read/,
    );
    proxy.status = access.GetStatusResponse.fromPartial({ answeredBy: 'p1' });
    assert.match(
      (await runCommand([...settings(), 'doctor'])).out,
      /^warn {2}sites: no sites available: no agent has joined, or the policy does not grant you access to any node; /m,
    );
  });

  it('doctor suggests administrator commands only to administrators', async () => {
    const diagnose = async (own: Partial<access.ProxyStatus>): Promise<string> => {
      const absent = [{ leaf: 'oslo', agent: 'a1', lastProxy: 'p1', absentMs: 60_000n }];
      proxy.status = access.GetStatusResponse.fromPartial({ answeredBy: 'p1', proxies: [own], absent });
      return (await runCommand([...settings(), 'doctor'])).out;
    };
    const forUser = await diagnose({});
    assert.match(forUser, /^warn {2}site oslo: OFFLINE for [^;]*; ask an administrator$/m);
    assert.match(forUser, /^fail {2}registry: [^;]*; during the outage, .*; ask an administrator$/m);
    const forAdministrator = await diagnose({ retention: access.Retention.fromPartial({}) });
    assert.match(forAdministrator, /^warn {2}site oslo: .*xylem machines rm oslo$/m);
    assert.match(forAdministrator, /^fail {2}registry: .*; start the registry.*; during the outage, /m);
  });
});
