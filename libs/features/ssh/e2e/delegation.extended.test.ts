/**
 * Every way of connecting under `xylem delegate --`, in a home that also holds the full login. It needs root: each program
 * runs in a mount namespace with its own accounts and home directory, and without DNS.
 */
import assert from 'node:assert/strict';
import { execFile } from 'node:child_process';
import { appendFileSync, existsSync, mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { after, before, test } from 'node:test';
import { childEnvironment, xylemCommand } from '@xylem/harness';
import { startSshd } from '@xylem/testkit';
import { eventually } from '@xylem/testkit/eventually';
import { findRelease, shippedReleaseCommand } from '@xylem/testkit/releases';
import { JoinedDeployment } from '@xylem/e2e-kit/joined-deployment';

const POLICY = `admins: [alice]
rules: [{ name: all, allow: [alice], sites: [berlin], nodes: ['*'], logins: [deploy, boss] }]
`;
const WHO = `'echo $USER'`;
const ONLY_DEPLOY = /only as deploy/;
const ONLY_DELEGATED = /only the delegated login in/;
const home = mkdtempSync(join(tmpdir(), 'xylem-laptop-'));
const path = (...names: string[]) => join(home, ...names);
const script = (name: string, text: string) => writeFileSync(path(name), `#!/bin/sh -e\n${text}\n`, { mode: 0o755 });
let deployment;
let sshd;

function attempt(command: string) {
  const own = { HOME: home, XDG_CONFIG_HOME: path('config'), XDG_STATE_HOME: path('state') };
  const env = {
    ...childEnvironment(),
    ...own,
    PATH: `${path('bin')}:${process.env.PATH}`,
    DBUS_SESSION_BUS_ADDRESS: 'disabled:',
  };
  return new Promise((resolve) =>
    execFile('unshare', ['--mount', path('enter'), 'sh', '-ec', command], { env, cwd: home }, (error, out, err) =>
      resolve({ hasFailed: error !== null, out: out.trim(), err }),
    ).stdin.end(),
  );
}

async function run(command: string): Promise<string> {
  const { hasFailed, out, err } = await attempt(command);
  assert.ok(!hasFailed, `${command}: ${out}${err}`);
  return out;
}

async function fails(command: string, expected: RegExp): Promise<void> {
  const { hasFailed, out, err } = await attempt(command);
  assert.ok(hasFailed, `${command}: ${out}`);
  assert.match(err, expected);
}

const delegated = (command: string) => `xylem delegate deploy@web.berlin -- ${command}`;

async function assertConfined(ssh: string, host = 'web.berlin'): Promise<void> {
  assert.equal(await run(`${ssh} boss@${host} ${WHO}`), 'boss');
  await fails(delegated(`${ssh} boss@${host} ${WHO}`), ONLY_DEPLOY);
  assert.equal(await run(delegated(`${ssh} deploy@${host} ${WHO}`)), 'deploy');
}

before(async () => {
  for (const name of ['.ssh', 'bin']) mkdirSync(path(name), { mode: 0o700 });
  const accounts = ['laptop', 'deploy', 'boss'].map((name) => `${name}:*:0:0::${home}:/bin/sh\n`);
  writeFileSync(path('passwd'), accounts.join('') + readFileSync('/etc/passwd', 'utf8'));
  writeFileSync(path('nsswitch.conf'), 'passwd: files\ngroup: files\nhosts: files\n');
  writeFileSync(path('password'), 'a long password\n', { mode: 0o600 });
  writeFileSync(path('.ssh', 'config'), 'BatchMode yes\n');
  script('enter', `for f in passwd nsswitch.conf; do mount --bind ${home}/$f /etc/$f; done; exec "$@"`);
  script('sshd', `exec unshare --mount ${path('enter')} /usr/sbin/sshd "$@"`);
  script('bin/xylem', `exec ${xylemCommand().join(' ')} "$@"`);
  deployment = await JoinedDeployment.create({ certificateTtlMs: 3_600_000, policy: POLICY, isAudited: true });
  sshd = await startSshd({ program: path('sshd') });
  await deployment.startRegistry();
  const root = (await deployment.startProxy('p1')).addresses.public;
  const { out } = await deployment.administer('users', 'add', 'alice', '--password-file', path('password'));
  await run(
    `xylem login --root ${root} --pin ${/sha256:[0-9a-f]{64}/.exec(out)[0]} --user alice --password-file password`,
  );
  await deployment.joinAgent('berlin', 'a1', root, await deployment.token('--site', 'berlin'));
  const nodes = [
    {
      name: 'web',
      ports: [
        { port: 22, address: sshd.address },
        { port: 8080, address: root },
      ],
    },
    { name: 'app', ports: [{ port: 8080, address: root }] },
  ];
  await deployment.startAgent('berlin', 'a1', root, { keys: { nodes } });
  await eventually(() => run('xylem ls'), /web\.berlin/);
  appendFileSync(join(sshd.directory, 'authorities'), `${await run('xylem ssh-authority web.berlin')}\n`);
});
after(async () => {
  await Promise.all([deployment.close(), sshd.dispose()]);
  rmSync(home, { recursive: true });
});

test('a printed SSH configuration uses the delegated login', async () => {
  await run('(echo BatchMode yes; xylem ssh-config) > printed');
  await assertConfined('ssh -F printed');
});

for (const name of ['0.4', '0.8'])
  test(`the SSH configuration that ${name} installed uses the delegated login`, async () => {
    await run(`${(await shippedReleaseCommand(findRelease(name))).join(' ')} ssh-config --install`);
    await assertConfined('ssh');
  });

test('full names and --profile use the delegated login, also while the background client runs', async (t) => {
  t.after(() => run('xylem down'));
  await run('xylem ssh-config --install; xylem up');
  await assertConfined('ssh', 'web.berlin.xylem.internal');
  await assertConfined('xylem ssh', 'web.berlin.xylem.internal');
  await fails(delegated('xylem --profile default ssh boss@web.berlin true'), ONLY_DEPLOY);
  await fails(delegated('xylem connect app.berlin.xylem.internal:8080'), /warning: the names.*reaches only/s);
});

test("the user's shared SSH connection is not reused", async () => {
  const ssh = 'ssh -o ControlPath=~/%C';
  await run(`${ssh} -MNf boss@web.berlin >/dev/null 2>&1`);
  try {
    await fails(delegated(`${ssh} boss@web.berlin true`), ONLY_DEPLOY);
  } finally {
    await run(`${ssh} -O exit boss@web.berlin`);
  }
});

test('other credentials, saved kubectl contexts and changes to the profiles are refused', async () => {
  await run('xylem delegate deploy@web.berlin --name kept --out kept');
  for (const line of [
    ...['ls --identity-dir config/xylem', 'ls --profile staging', 'users ls --admin-dir config/xylem', 'up', 'login'],
    ...[
      'logout --profile default',
      'profiles rm default',
      '--config=config/xylem/client.yaml kubernetes-credential berlin',
    ],
  ])
    await fails(`XYLEM_IDENTITY_DIR=kept xylem ${line}`, ONLY_DELEGATED);
  await fails('XYLEM_IDENTITY_DIR=kept XYLEM_ADMIN_DIR=config/xylem xylem users ls', /may only list and connect/);
  await fails('XYLEM_IDENTITY_DIR=kept ssh boss@web.berlin true', ONLY_DEPLOY);
  await fails(delegated("sh -c 'xylem logout; ssh boss@web.berlin true'"), /delegated login|not logged in/);
});

test('a limit that the target cannot enforce is refused', async () => {
  await eventually(async () => (await attempt('xylem delegate deploy@web.berlin:8080 -- true')).err, /cannot limit/);
  assert.match((await attempt('xylem delegate deploy@app.berlin -- true')).err, /applies only if/);
});

test('views name the delegated login, and an administrator revokes it', async () => {
  const session = attempt('XYLEM_IDENTITY_DIR=kept xylem ssh web.berlin "while echo; do sleep 1; done"');
  await eventually(() => run('xylem top'), /alice \(delegate kept\)/);
  await fails('xylem users delegations rm --profile default', /either an ID or --all/);
  assert.match(
    await run('xylem users delegations rm --all --profile default'),
    /alice +kept .*web\.berlin:22 as deploy/,
  );
  assert.ok((await session).hasFailed);
  assert.match(await run('xylem audit --sessions --profile default'), /alice \(delegate kept\)/);
  assert.match(await run(`cat ${join(deployment.directory, 'r1.audit')}`), /"user.ssh".*"agent":"a1","delegate":/);
  assert.match(await run('xylem audit --profile default'), /revoked the delegated login +kept of alice/);
});

test('the login ends when xylem delegate is killed', async () => {
  const { out: directory } = await attempt(delegated(`sh -c 'echo $XYLEM_IDENTITY_DIR; kill -9 $PPID'`));
  assert.match(directory, /xylem-delegate-/);
  await eventually('the removal of the login', () => !existsSync(directory));
  assert.equal(await run('xylem delegate ls'), 'no delegated logins');
});

test('a logout ends what was delegated before the last login', async () => {
  await run('xylem delegate web.berlin --out earlier; xylem login --password-file password');
  await run('XYLEM_IDENTITY_DIR=earlier xylem ls; xylem logout');
  await fails('XYLEM_IDENTITY_DIR=earlier xylem ls', /logged out/);
});
