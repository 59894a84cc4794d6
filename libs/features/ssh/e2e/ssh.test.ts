/**
 * Tests that common SSH tools log in to real servers with credentials from `xylem login` and never prompt for a key.
 */
import assert from 'node:assert/strict';
import { execFileSync, spawn } from 'node:child_process';
import { randomBytes } from 'node:crypto';
import { once } from 'node:events';
import { existsSync, globSync, mkdirSync, readdirSync, readFileSync, rmSync, watch, writeFileSync } from 'node:fs';
import { createConnection } from 'node:net';
import { userInfo } from 'node:os';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import { after, before, describe, test } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import { EVENT } from '@xylem/service';
import { startSshd } from '@xylem/testkit';
import type { SshdProcess } from '@xylem/testkit';
import { JoinedDeployment } from '@xylem/e2e-kit/joined-deployment';
import type { XylemResult } from '@xylem/e2e-kit/joined-deployment';
import { programOutput, runToCompletion } from '@xylem/e2e-kit/running-demo';
import { WAIT_MS } from '@xylem/testkit/deadlines';
import { eventually } from '@xylem/testkit/eventually';
import { WITHOUT_SSHD_TERMINALS, withoutPrograms } from '@xylem/testkit/skips';

const HOUR_MS = 3_600_000;
/** An sshd that does not run as root accepts only its own user. */
const ME = userInfo().username;
const RSYNC = { skip: withoutPrograms('rsync') };
const SCRIPT = { skip: process.platform !== 'linux' && 'Needs script from util-linux. Run the test on Linux.' };
const TERMINAL = { skip: WITHOUT_SSHD_TERMINALS };
const CTRL_C = '\u0003';
const POLICY = `rules:
  - { name: mine, allow: [alice], leaves: [berlin], nodes: [web, old], logins: [${ME}, zoe] }
  - { name: own, allow: [alice], leaves: [berlin], nodes: [db] }
  - { name: plain, allow: [bob], leaves: [berlin], nodes: [web, db, echo], logins: [${ME}] }
  - { name: watched, record: [bob], leaves: [berlin], nodes: [db] }
`;

describe('SSH with a login and no keys', { skip: withoutPrograms('ssh', 'sshd') }, () => {
  let deployment: JoinedDeployment;
  let web: SshdProcess;
  /** An SSH server that does not trust the root cluster. */
  let old: SshdProcess;
  let config: string;
  let home: string;
  /** Address of the root proxy, as host:port. */
  let root: string;
  let ops: string;

  const xylem = (...args: readonly string[]): Promise<XylemResult> =>
    deployment.xylem(['--config', join(home, 'client.yaml'), ...args]);

  /** Waits until a service has audited a refused SSH login that matches. */
  const refusalAudited = async (expected: RegExp): Promise<void> => {
    const files = globSync(join(deployment.directory, '**', '*.audit'));
    const readRefusals = (): string[] =>
      files
        .flatMap((file) => readFileSync(file, 'utf8').split('\n'))
        .filter((line) => line.includes('"kind":"user.ssh-refused"'));
    await eventually(readRefusals, (refusals) => refusals.some((line) => expected.test(line)));
  };

  before(async () => {
    [web, old] = await Promise.all([startSshd({ hasSecondPort: true }), startSshd()]);
    deployment = await JoinedDeployment.create({ certificateTtlMs: HOUR_MS, policy: POLICY, isAudited: true });
    home = join(deployment.directory, 'alice');
    await deployment.startRegistry();
    ({ public: root, ops } = (await deployment.startProxy('p1')).addresses);
    await deployment.joinAgent('berlin', 'a1', root);
    const nodes = Object.entries({ web: web.address, db: web.secondAddress, old: old.address }).map(
      ([name, address]) => ({ name, port: 22, address }),
    );
    await deployment.startAgent('berlin', 'a1', root, { nodes });
    const claimed = (): true | undefined =>
      deployment.recorder.events(EVENT.claimRecorded, 'berlin/a1').length > 0 || undefined;
    await deployment.recorder.until('the root proxy is claimed', claimed, WAIT_MS);

    const password = join(deployment.directory, 'password');
    writeFileSync(password, 'a long password\n', { mode: 0o600 });
    const { out } = await deployment.administer('users', 'add', 'alice', '--password-file', password);
    const [pin = ''] = /sha256:[0-9a-f]{64}/.exec(out) ?? [];
    const where = ['--root', root, '--pin', pin, '--identity-dir', home];
    const login = await deployment.xylem(['login', '--user', 'alice', '--password-file', password, ...where]);
    assert.equal(login.status, 0, login.err);
    const authority = await xylem('ssh-authority', 'web.berlin');
    assert.match(authority.out, /^ssh-ed25519 \S+ xylem-web\.berlin\n$/, authority.err);
    const other = await xylem('ssh-authority', 'db.berlin');
    writeFileSync(join(web.directory, 'authorities'), authority.out + other.out);
    config = join(deployment.directory, 'ssh_config');
    const lines = await xylem('ssh-config');
    assert.equal(lines.status, 0, lines.err);
    writeFileSync(config, lines.out);
  });
  after(async () => {
    await deployment.close();
    await Promise.all([web.dispose(), old.dispose()]);
  });

  test('xylem ssh returns the output and exit status of a command', async () => {
    const ended = await xylem('ssh', `${ME}@web.berlin`, 'echo out; echo err >&2; exit 7');
    assert.deepEqual([ended.status, ended.out, ended.err], [7, 'out\n', 'err\n']);
    assert.equal(
      (await xylem('ssh', '-T', 'web.berlin', 'echo "$USER"')).out,
      `${ME}\n`,
      'the policy supplies the login name',
    );
  });

  test('xylem ssh answers -V and -Q as ssh does', async () => {
    const [version, ciphers] = await Promise.all([xylem('ssh', '-V'), xylem('ssh', '-Q', 'cipher')]);
    assert.deepEqual([version.status, ciphers.status], [0, 0]);
    assert.match(version.err, /^OpenSSH_[^\n]+\n$/);
    assert.match(ciphers.out, /^aes256-ctr$/m);
  });

  test('xylem ssh explains a refused login but not a normal end of session', async () => {
    const cut = await xylem('ssh', 'web.berlin', 'kill -9 $PPID');
    assert.equal(cut.status, 255);
    assert.doesNotMatch(cut.err, /rejected the login/);
    const port = await xylem('ssh', 'web.berlin:22', 'true');
    assert.deepEqual(
      [port.status, port.err],
      [2, 'xylem: ssh takes the port as an option: xylem ssh -p 22 web.berlin\n'],
    );
  });

  test('xylem ssh prints a single message when it cannot connect to the node', async () => {
    const failed = await xylem('ssh', '-p', '2299', 'web.berlin', 'true');
    assert.equal(failed.status, 255, failed.err);
    assert.match(failed.err, /^xylem: web\.berlin:2299 [^\n]*\n$/);
  });

  test('xylem ssh prints a single message when its connection is reset during a session', async () => {
    const marker = join(deployment.directory, 'session-started');
    const session = xylem('ssh', 'web.berlin', `touch ${marker}; while echo; do sleep 1; done`);
    await eventually('the session to start', () => existsSync(marker));
    const { connections } = JSON.parse((await xylem('top', '--json')).out) as { connections: { id: string }[] };
    assert.match((await xylem('top')).out, /web\.berlin:22 .* end to end \(SSH\)$/m);
    await xylem('kill', ...connections.map(({ id }) => id));
    const failed = await session;
    assert.equal(failed.status, 255, failed.err);
    assert.match(failed.err, /^xylem: connection to web\.berlin:22 was reset [^\n]*\n$/);
  });

  test('xylem ssh prints a single message when it cannot save the host key', async () => {
    mkdirSync(join(home, 'ssh', 'db.berlin:22.known_hosts'), { recursive: true });
    const failed = await xylem('ssh', 'db.berlin', 'true');
    rmSync(join(home, 'ssh', 'db.berlin:22.known_hosts'), { recursive: true });
    assert.equal(failed.status, 255, failed.err);
    assert.match(failed.err, /^xylem: [^\n]*known_hosts[^\n]*\n$/);
  });

  test('xylem scp copies files to and from a node, and rsync works over xylem ssh', RSYNC, async () => {
    const [from, there, back] = ['from', 'scp there', 'back'].map((name) => join(deployment.directory, name));
    writeFileSync(from ?? '', 'a file\n');
    const to = await xylem('scp', '-q', from ?? '', `web.berlin:${there}`);
    assert.deepEqual([to.status, to.err], [0, '']);
    const fro = await xylem('scp', '-q', `${ME}@web.berlin:${there}`, back ?? '');
    assert.deepEqual([fro.status, fro.err], [0, '']);
    assert.equal(readFileSync(back ?? '', 'utf8'), 'a file\n');
    const ssh = [...deployment.program, '--config', join(home, 'client.yaml'), 'ssh'].join(' ');
    await programOutput('rsync', ['-e', ssh, from ?? '', `web.berlin:${there} by rsync`]);
    assert.equal(readFileSync(`${there} by rsync`, 'utf8'), 'a file\n');
  });

  test(
    'ssh, scp, sftp, rsync, git and Ansible work with the output of xylem ssh-config',
    { skip: withoutPrograms('rsync', 'git', 'ansible', 'python3') },
    async () => {
      const [here, there] = [join(deployment.directory, 'here'), join(deployment.directory, 'there')];
      const ssh = `ssh -F ${config}`;
      const git = (...args: readonly string[]): string =>
        execFileSync('git', ['-C', there, '-c', 'user.name=a', '-c', 'user.email=a@b.c', ...args], {
          encoding: 'utf8',
        });
      mkdirSync(there);
      writeFileSync(here, 'the file\n');
      git('init', '-q');
      git('commit', '-q', '--allow-empty', '-m', 'the commit');
      const batch = join(deployment.directory, 'batch');
      writeFileSync(batch, `put ${here} ${there}/by-sftp\n`);
      // By default, Ansible keeps its connection open for a minute to reuse it.
      const variables = JSON.stringify({
        ansible_ssh_args: '-o ControlMaster=auto -o ControlPersist=5',
        ansible_ssh_use_tty: !WITHOUT_SSHD_TERMINALS,
        // The default of 10 s includes the start of the ProxyCommand, which a busy machine can exceed.
        ansible_ssh_timeout: 60,
        ansible_remote_tmp: join(deployment.directory, 'ansible'),
      });
      const ansible = [`ANSIBLE_HOME=${deployment.directory}/ansible`, `HOME=${deployment.directory}`, 'ansible'];
      for (const [program, args, expected] of [
        ['ssh', ['-F', config, 'web.berlin', 'echo by ssh'], /^by ssh$/m],
        ['scp', ['-q', '-F', config, here, `web.berlin:${there}/by-scp`], /^$/],
        ['sftp', ['-q', '-F', config, '-b', batch, 'web.berlin'], /put/],
        ['rsync', ['-e', ssh, here, `web.berlin:${there}/by-rsync`], /^$/],
        [
          'git',
          ['-c', `core.sshCommand=${ssh}`, 'clone', '-q', `web.berlin:${there}`, join(deployment.directory, 'clone')],
          /^$/,
        ],
        [
          'env',
          [...ansible, 'all', '-i', 'web.berlin,', '-m', 'ping', '-e', variables, '--ssh-common-args', `-F ${config}`],
          /"ping": "pong"/,
        ],
      ] as const) {
        const ended = await runToCompletion(program, args);
        assert.equal(ended.code, 0, `${program}: ${ended.stderr}${ended.stdout}`);
        assert.match(ended.stdout, expected, program);
      }
      for (const name of ['by-scp', 'by-sftp', 'by-rsync']) {
        assert.equal(readFileSync(join(there, name), 'utf8'), 'the file\n', name);
      }
      const log = execFileSync('git', ['-C', join(deployment.directory, 'clone'), 'log', '--format=%s'], {
        encoding: 'utf8',
      });
      assert.equal(log, 'the commit\n');
    },
  );

  test('both xylem ssh and the server refuse a login name that the policy does not allow', async () => {
    const refused = await xylem('ssh', 'operator@web.berlin', 'true');
    assert.equal(refused.status, 77);
    assert.match(
      refused.err,
      new RegExp(`the policy lets you log in to web\\.berlin as ${ME}, zoe, not as operator; `),
    );
    await refusalAudited(/user\/alice.*web\.berlin:22.*does not allow the login name operator/);
    const plain = await runToCompletion('ssh', ['-F', config, `${ME}@db.berlin`, 'true']);
    assert.equal(plain.code, 255);
    assert.match(plain.stderr, /the policy lets you log in to db\.berlin as alice, not as [^]*Permission denied/);
    const check = await deployment.administer('policy', 'check', 'alice', 'db.berlin');
    assert.match(check.out, /^allowed: .*; SSH logins: alice /);
  });

  test("a server that does not trust the root cluster accepts the user's own key, and xylem explains how to add the trust", async () => {
    const without = await xylem('ssh', 'old.berlin', 'true');
    assert.equal(without.status, 255);
    assert.match(
      without.err,
      /Permission denied[^]*\nxylem: old\.berlin rejected the login .*xylem ssh-authority old\.berlin prints .*: xylem ssh zoe@old\.berlin\n$/,
    );
    const key = join(deployment.directory, 'own_key');
    execFileSync('ssh-keygen', ['-q', '-t', 'ed25519', '-N', '', '-f', key]);
    writeFileSync(join(old.directory, 'authorized_keys'), readFileSync(`${key}.pub`));
    const own = await xylem('ssh', '-i', key, 'old.berlin', 'echo in');
    assert.deepEqual([own.status, own.out], [0, 'in\n'], own.err);
  });

  test(
    'on a terminal, xylem ssh is silent after a successful login and explains the prompt if the user cancels it',
    SCRIPT,
    async () => {
      const line = [...deployment.program, '--config', join(home, 'client.yaml'), 'ssh'].join(' ');
      assert.equal(await programOutput('script', ['-qec', `${line} -q web.berlin true`, '/dev/null']), '');
      const key = join(deployment.directory, 'locked_key');
      execFileSync('ssh-keygen', ['-q', '-t', 'ed25519', '-N', 'a passphrase', '-f', key]);
      writeFileSync(join(old.directory, 'authorized_keys'), readFileSync(`${key}.pub`));
      const child = spawn('script', ['-qec', `${line} -i ${key} old.berlin`, '/dev/null']);
      let output = '';
      child.stdout.on('data', (chunk: Buffer) => (output += chunk.toString()));
      // Repeat Ctrl-C, because ssh ignores it between printing its prompt and reading the input.
      const interrupter = setInterval(() => output.endsWith(': ') && child.stdin.write(CTRL_C), 500);
      await once(child, 'close');
      clearInterval(interrupter);
      assert.match(output, /passphrase[^]*\nxylem: old\.berlin rejected the login /);
    },
  );

  describe('without xylem', () => {
    const TYPES = ['ed25519', 'ecdsa', 'rsa'] as const;
    const key = (type: (typeof TYPES)[number] | 'unregistered' = 'ed25519'): string =>
      join(deployment.directory, `${type}_key`);
    const by = (path: string): readonly string[] => ['-i', path, '-o', 'BatchMode=yes'];
    const at = (node: string): string => `${node}@${root.split(':')[0]}`;
    /** Builds the arguments for a standard client. The programs use different flags for the port. */
    const options = (port: '-p' | '-P' = '-p', proof = by(key())): readonly string[] => [
      ...[
        '-F',
        'none',
        '-o',
        'IdentityAgent=none',
        '-o',
        'IdentitiesOnly=yes',
        '-o',
        'StrictHostKeyChecking=accept-new',
      ],
      ...[
        '-o',
        `UserKnownHostsFile=${deployment.directory}/plain_known_hosts`,
        ...proof,
        port,
        root.split(':')[1] ?? '',
      ],
    ];

    before(async () => {
      const keys = TYPES.flatMap((type) => {
        execFileSync('ssh-keygen', ['-q', '-t', type, '-N', '', '-f', key(type)]);
        return ['--ssh-key', `${key(type)}.pub`];
      });
      await deployment.administer('users', 'add', 'bob', '--no-password', ...keys);
    });

    test('ssh, scp, sftp and rsync reach a node with a registered key', RSYNC, async () => {
      const [here, there] = [join(deployment.directory, 'plain'), join(deployment.directory, 'plain-there')];
      writeFileSync(here, randomBytes(20_000_000));
      mkdirSync(there);
      const batch = join(deployment.directory, 'plain_batch');
      writeFileSync(batch, `put ${here} ${there}/by-sftp\n`);
      const ended = await runToCompletion('ssh', [
        ...options(),
        at(`${ME}@web.berlin`),
        'echo out; echo err >&2; exit 7',
      ]);
      assert.deepEqual([ended.code, ended.stdout], [7, 'out\n']);
      assert.match(ended.stderr, /^Warning: Permanently added .*\r\nerr\n$/);
      await programOutput('scp', [
        '-q',
        ...options('-P', by(key('ecdsa'))),
        here,
        `${at('web.berlin')}:${there}/by-scp`,
      ]);
      await programOutput('sftp', ['-q', ...options('-P', by(key('rsa'))), '-b', batch, at('web.berlin')]);
      await programOutput('rsync', ['-e', `ssh ${options().join(' ')}`, here, `${at('web.berlin')}:${there}/by-rsync`]);
      for (const name of ['by-scp', 'by-sftp', 'by-rsync']) {
        assert.ok(readFileSync(join(there, name)).equals(readFileSync(here)), name);
      }
    });

    test('forwards ports to the nodes that the policy allows', async () => {
      const echo = spawn('ssh', [...options(), '-W', 'echo.berlin:7', at('web.berlin')]);
      echo.stdin.end('through');
      assert.equal(await text(echo.stdout), 'through');
      const refused = await runToCompletion('ssh', [...options(), '-W', 'old.berlin:22', at('web.berlin')]);
      assert.match(refused.stderr, /forwarding failed/);
    });

    test('a user without a key signs in to the web UI and pastes a one-time code', async () => {
      const headers = { authorization: `Bearer ${readFileSync(join(home, 'access-token'), 'utf8')}` };
      const answer = await fetch(`http://${root}/at/p1/api/link`, { method: 'POST', headers });
      const { link } = (await answer.json()) as { readonly link: string };
      const askpass = join(deployment.directory, 'askpass');
      writeFileSync(askpass, `#!/bin/sh\necho ${link}\n`, { mode: 0o700 });
      const asked = [`SSH_ASKPASS=${askpass}`, 'SSH_ASKPASS_REQUIRE=force', 'ssh', ...options('-p', [])];
      const ended = await runToCompletion('env', [...asked, at('web.berlin'), 'echo by code']);
      assert.equal(ended.stdout, 'by code\n', ended.stderr);
      assert.match(ended.stderr, /Sign in at http:\/\/127\.0\.0\.1:\d+\/ssh\/p1/);
    });

    test(
      'where the policy requires recording, only terminal sessions are allowed, and they are recorded',
      TERMINAL,
      async () => {
        const silent = await runToCompletion('ssh', [...options(), at('db.berlin'), 'true']);
        assert.equal(silent.code, 255);
        assert.match(silent.stderr, /sessions on db\.berlin:22 are recorded, .* channels: \[terminal, command\]/);
        const ended = await runToCompletion('ssh', [...options(), '-tt', at('db.berlin'), 'echo kept $((6*7))']);
        assert.equal(ended.stdout, 'kept 42\r\n', ended.stderr);
        const directory = join(deployment.directory, 'p1', 'recordings');
        const [file = ''] = readdirSync(directory);
        const readRecording = (): string => readFileSync(join(directory, file), 'utf8');
        // The recorder may still be writing the last lines to disk when the client exits.
        await eventually(readRecording, /"user":"bob"[^]*echo kept[^]*kept 42/);
      },
    );

    test('a remote command is notified when its client disconnects', async () => {
      const gone = join(deployment.directory, 'gone');
      mkdirSync(gone);
      const shell = spawn('ssh', [...options(), at('web.berlin'), `echo in; cat; touch ${gone}/at-last`]);
      await once(shell.stdout, 'data');
      const watcher = watch(gone);
      const seen = once(watcher, 'change', { signal: AbortSignal.timeout(WAIT_MS) });
      shell.kill('SIGKILL');
      await seen.finally(() => watcher.close());
    });

    test('A44: clients that disconnect at any point or send non-SSH data leak nothing', TERMINAL, async () => {
      const clients = Array.from({ length: 12 }, async (_, index) => {
        const client = spawn('ssh', [...options(), '-tt', at('db.berlin'), 'head -c 3000000 /dev/zero; cat']);
        const left = once(client, 'exit');
        await sleep(60 * index);
        client.kill('SIGKILL');
        await left;
      });
      const nonSshClients = Array.from({ length: 20 }, async (_, index) => {
        const socket = createConnection(Number(root.split(':')[1]), '127.0.0.1').on('error', () => undefined);
        socket.end(Buffer.concat([Buffer.from('SSH-2.0-x\r\n'), randomBytes(40 * index)]));
        // events.once() would reject on the error that precedes the close after a reset.
        await new Promise((resolve) => void socket.resume().once('close', resolve));
      });
      await Promise.all([...clients, ...nonSshClients]);
      const open = async (): Promise<string> => {
        const metrics = await (await fetch(`http://${ops}/metrics`)).text();
        return /^xylem_connections (\d+)$/m.exec(metrics)?.[1] ?? '';
      };
      await eventually('the connections to nodes to close', async () => (await open()) === '0');
    });

    test('unknown and disabled users are refused, and disabling a user closes their open shell', async () => {
      execFileSync('ssh-keygen', ['-q', '-t', 'ed25519', '-N', '', '-f', key('unregistered')]);
      const refused = await runToCompletion('ssh', [
        ...options('-p', by(key('unregistered'))),
        at('web.berlin'),
        'true',
      ]);
      assert.match(refused.stderr, /Permission denied \(publickey,keyboard-interactive\)/);
      const ghost = await runToCompletion('ssh', [...options(), at('ghost.berlin'), 'true']);
      assert.match(ghost.stderr, /^xylem: no rule of the policy allows ghost\.berlin:22 to bob/m);
      await refusalAudited(/anonymous.*web\.berlin:22.*unknown SSH key/);
      await refusalAudited(/user\/bob.*ghost\.berlin:22.*no rule of the policy/);
      await runToCompletion('ssh', [...options(), `operator@${at('web.berlin')}`, 'true']);
      await refusalAudited(/user\/bob.*web\.berlin:22.*"login":"operator"/);
      const shell = spawn('ssh', [...options(), at('web.berlin'), 'echo in; exec sleep 600']);
      const ended = once(shell, 'exit');
      await once(shell.stdout, 'data');
      await deployment.administer('users', 'disable', 'bob');
      assert.deepEqual(await ended, [255, null]);
      const late = await runToCompletion('ssh', [...options(), at('web.berlin'), 'true']);
      assert.match(late.stderr, /Permission denied/);
    });
  });

  test('a changed host key is refused with a remedy and accepted once the remedy is applied', async () => {
    await web.restartWithNewHostKey();
    const connect = (): Promise<XylemResult> => xylem('ssh', 'web.berlin', 'echo in');
    // The agent reads the host key every ten seconds. Until then, ssh itself detects the change.
    const refused = await eventually(connect, ({ status, err }) => {
      if (err.includes('run on')) return true;
      assert.equal(status, 255);
      assert.match(err, /HOST IDENTIFICATION HAS CHANGED/);
      return false;
    });
    const [remedy = ''] = /rm \S+/.exec(refused.err) ?? [];
    execFileSync('sh', ['-c', remedy], { stdio: 'ignore' });
    const accepted = await connect();
    assert.deepEqual([accepted.status, accepted.out], [0, 'in\n'], accepted.err);
  });
});
