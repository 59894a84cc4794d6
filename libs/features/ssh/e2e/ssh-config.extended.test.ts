/**
 * OpenSSH and Ansible on a laptop with two deployments. It needs root: the programs run in a mount namespace with its own
 * accounts, home directory and hosts file, and without DNS. Put another ssh first in PATH to test that client.
 */
import assert from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { appendFileSync, mkdirSync, mkdtempSync, readFileSync, renameSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { text as readText } from 'node:stream/consumers';
import { after, before, describe, test } from 'node:test';
import { childEnvironment, xylemCommand } from '@xylem/harness';
import { EVENT } from '@xylem/service';
import { startSshd } from '@xylem/testkit';
import { JoinedDeployment } from '@xylem/e2e-kit/joined-deployment';
import { LONG_WAIT_MS } from '@xylem/testkit/deadlines';

const LIMIT = { timeout: LONG_WAIT_MS };
const POLICY = `admins: [alice]
rules:
  - { name: staging, allow: [ci], labels: { env: staging }, logins: [deploy, root] }
  - { name: deployments, allow: [ci], labels: { env: prod }, logins: [deploy, root] }
  - { name: on-call, allow: [ci], labels: { env: vault }, logins: [deploy], requestable: { approvers: [alice], maxDuration: 4h } }
  - { name: recorded, record: [everyone], labels: { env: prod }, channels: [terminal, command, files] }
`;
const USER_CONFIG = `Host *
  UserKnownHostsFile ~/.ssh/hosts.d/known
  ServerAliveInterval 30

Host git.example.dev
  User git
`;
const WHERE = `'echo $USER@$DEPLOYMENT'`;

describe('plain ssh with two deployments', () => {
  const home = mkdtempSync(join(tmpdir(), 'xylem-laptop-'));
  const path = (...names: string[]) => join(home, ...names);
  const config = path('.ssh', 'config');
  const started = [];
  let namespace;
  let production;
  let staging;
  let include: string;

  const script = (name: string, text: string) => writeFileSync(path(name), `#!/bin/sh -e\n${text}\n`, { mode: 0o755 });
  const configure = (text: string) => writeFileSync(config, include + text);

  async function attempt(command: string) {
    const PATH = `${path('bin')}:${process.env.PATH}`;
    const env = { ...childEnvironment(), HOME: home, XDG_CONFIG_HOME: path('my config'), PATH, LC_ALL: 'C.UTF-8' };
    const child = spawn('nsenter', [`--mount=/proc/${namespace.pid}/ns/mnt`, 'sh', '-ec', `cd; ${command}`], {
      env,
      cwd: home,
      stdio: ['ignore', 'pipe', 'pipe'],
      ...LIMIT,
    });
    const [out, err, [status]] = await Promise.all([
      readText(child.stdout),
      readText(child.stderr),
      once(child, 'close'),
    ]);
    return { status, out: out.trim(), err };
  }

  async function run(command: string): Promise<string> {
    const { status, out, err } = await attempt(command);
    assert.equal(status, 0, `${command}: ${out}${err}`);
    return out;
  }

  async function reaches(command: string, expected: string): Promise<void> {
    const { out, err } = await attempt(`${command} ${WHERE}`);
    assert.deepEqual([command, out, err.replaceAll(/^.*recorded.*\r?\n/gm, '')], [command, expected, '']);
  }

  async function fails(command: string, expected: RegExp): Promise<void> {
    const { status, err } = await attempt(command);
    assert.match(err, expected);
    assert.notEqual(status, 0);
  }

  async function startDeployment(name: string, profile: string) {
    const deployment = await JoinedDeployment.create({ certificateTtlMs: 3_600_000, policy: POLICY });
    // As usual, the server has a host key of each type.
    const hostKeys = ['ecdsa', 'rsa'].map((type) => `HostKey ${path(`host_${type}`)}`);
    const sshd = await startSshd({ program: path('sshd'), config: [`SetEnv DEPLOYMENT=${name}`, ...hostKeys] });
    started.push({ deployment, sshd });
    await deployment.startRegistry();
    const root = (await deployment.startProxy('p1')).addresses.public;
    const { out } = await deployment.administer('users', 'add', 'ci', '--password-file', path('password'));
    const [pin] = /sha256:[0-9a-f]{64}/.exec(out);
    await run(`xylem login --profile ${profile} --root ${root} --pin ${pin} --user ci --password-file password`);
    const trust = async (host: string) =>
      appendFileSync(
        join(sshd.directory, 'authorities'),
        `${await run(`xylem --profile ${profile} ssh-authority ${host}`)}\n`,
      );
    const addSite = async (site: string, env: string, names: string[]) => {
      await deployment.joinAgent(site, 'a1', root, await deployment.token('--site', site, '--label', `env=${env}`));
      const ports = [22, 2222].map((port) => ({ port, address: sshd.address }));
      await deployment.startAgent(site, 'a1', root, { keys: { nodes: names.map((node) => ({ name: node, ports })) } });
      const { recorder } = deployment;
      await recorder.until('the claim', () => recorder.events(EVENT.claimRecorded, `${site}/a1`)[0], 60_000);
      for (const node of names) await trust(`${node}.${site}`);
    };
    return { addSite, port: sshd.address.split(':')[1] };
  }

  before(async () => {
    for (const name of ['.ssh', 'bin', 'ssh']) mkdirSync(path(name), { mode: 0o700 });
    const accounts = ['laptop', 'deploy', 'root'].map((name) => `${name}:*:0:0::${home}:/bin/sh\n`);
    writeFileSync(path('passwd'), accounts.join('') + readFileSync('/etc/passwd', 'utf8'));
    writeFileSync(path('hosts'), '127.0.0.1 localhost git.example.dev example.dev\n');
    writeFileSync(path('nsswitch.conf'), 'passwd: files\ngroup: files\nhosts: files\n');
    // As on RHEL, this makes ssh read its configuration twice.
    writeFileSync(path('ssh', 'ssh_config'), 'Match final all\n');
    writeFileSync(path('password'), 'a long password\n', { mode: 0o600 });
    script('enter', `for f in passwd hosts nsswitch.conf ssh; do mount --bind ${home}/$f /etc/$f; done; exec "$@"`);
    script('sshd', `exec unshare --mount ${path('enter')} /usr/sbin/sshd "$@"`);
    script('bin/xylem', `echo "$*" >> ${path('calls')}; exec ${xylemCommand().join(' ')} "$@"`);
    namespace = spawn('unshare', ['--mount', path('enter'), 'sh', '-c', 'echo; exec cat']);
    await once(namespace.stdout, 'data');
    await run(`for type in ecdsa rsa; do ssh-keygen -q -t $type -N '' -f host_$type; done`);
    production = await startDeployment('production', 'default');
    await production.addSite('berlin', 'prod', ['web', 'db']);
    await production.addSite('dev', 'staging', ['web']);
  });
  after(async () => {
    await run('xylem down');
    namespace.kill();
    for (const { deployment, sshd } of started) await Promise.all([deployment.close(), sshd.dispose()]);
    rmSync(home, { recursive: true });
  });

  /** Logs in to a server outside Xylem, and returns the xylem commands that ssh started for it. */
  async function logInElsewhere(host: string): Promise<string> {
    writeFileSync(path('calls'), '');
    await reaches(`ssh -i own -l root -p ${production.port} ${host}`, 'root@production');
    return readFileSync(path('calls'), 'utf8');
  }

  test("printed entries work below the user's defaults, and leave public names alone", async () => {
    writeFileSync(config, USER_CONFIG);
    const { directory } = started[0].sshd;
    await run(`xylem ssh-config >> .ssh/config; mkdir .ssh/hosts.d; echo "* $(cat ${directory}/host_key.pub)" > known
      ssh-keygen -q -t ed25519 -N '' -f own; cp own.pub ${directory}/authorized_keys`);
    await reaches('ssh web.dev', 'deploy@production');
    await reaches('xylem ssh web.dev', 'deploy@production');
    await run(`sed 's/^[*]/*example.dev*/' known > .ssh/hosts.d/known`);
    assert.equal(await logInElsewhere('git.example.dev'), '');
    await logInElsewhere('example.dev');
  });

  test('with printed entries, ansible -u and an appended User choose the account', async () => {
    await run('xylem ssh-config > .ssh/config; xylem ls --ansible > inventory.yml');
    const ansible = `ANSIBLE_SSH_ARGS=-C ansible -T 120 -i inventory.yml web.dev -m raw -a ${WHERE}`;
    assert.match(await run(`${ansible} > out 2>&1; cat out`), /^deploy@production/m);
    assert.match(await run(`${ansible} -u root > out 2>&1; cat out`), /^root@production/m);
    appendFileSync(config, '  User root\n');
    await reaches('ssh web.dev', 'root@production');
  });

  test('--install adds one line, which sets the certificate, host key and account', async () => {
    writeFileSync(config, USER_CONFIG);
    await run('xylem ssh-config --install');
    include = readFileSync(config, 'utf8').replace(USER_CONFIG, '');
    assert.match(include, /^Include .*\n$/);
    await reaches('ssh web.dev', 'deploy@production');
    await reaches('env -u XDG_CONFIG_HOME ssh root@Web.Berlin', 'root@production');
    await reaches('ssh -p 2222 web.berlin.xylem.internal', 'deploy@production');
    await fails('ssh nobody@web.dev true', /as deploy, root, not as nobody/);
    await fails('ssh laptop@web.dev true', /as deploy, root, not as laptop/);
    // OpenSSH before 8.4 does not expand these tokens in paths.
    assert.doesNotMatch(await run('cat "my config"/xylem/ssh-client/hosts/*; xylem ssh -G web.dev'), /file .*%[hp]/i);
  });

  test('ssh, git and rsync start no xylem, and leave nothing behind', async () => {
    await run(`mkdir tmp; git init -q --bare repository; head -c 20000000 /dev/urandom > large`);
    for (const command of [
      'ssh web.dev cat < large | cmp - large',
      'ssh root@web.berlin true',
      'git ls-remote web.dev:repository',
      'rsync large web.dev:synced; cmp large synced',
      'test "$(ssh -f web.dev "sleep 1; echo late")" = late',
      'ssh web.dev exit 7 || test $? = 7',
      'ssh -G web.dev',
      // ssh is killed in mid-transfer.
      'ssh web.dev "touch began; exec yes" > /dev/null & until [ -e began ]; do sleep 0.1; done; kill -9 $!',
    ]) {
      // This returns once every process has closed standard error.
      await run(`: > calls; export TMPDIR=~/tmp; ${command}`);
      assert.match(`${command}\n${readFileSync(path('calls'), 'utf8')}`, /^.*\n$/);
      assert.equal(await run('ls tmp'), '');
    }
  });

  test('a missing or full temporary directory prevents no login', async () => {
    const full = 'trap "umount tmp" EXIT; mount -t tmpfs -o size=4k none tmp; echo > tmp/filler; TMPDIR=~/tmp';
    for (const prefix of ['TMPDIR=/missing', full])
      for (const command of ['ssh', 'xylem ssh']) await reaches(`${prefix} ${command} web.dev`, 'deploy@production');
  });

  test('concurrent connections to one node each keep their own account', async () => {
    const accounts = ['root', 'deploy', 'root', 'deploy', 'root', 'deploy'];
    await Promise.all(accounts.map((account) => reaches(`ssh ${account}@web.dev`, `${account}@production`)));
  });

  test('a shared connection that is set in another file does not hold standard error', async () => {
    writeFileSync(path('other'), `${include}ControlMaster auto\nControlPath ~/.ssh/other\nControlPersist 600\n`);
    await reaches('ssh -F other web.dev', 'deploy@production');
    await reaches('ssh -F other web.dev', 'deploy@production');
    await run('ssh -F other -O exit web.dev');
  });

  test('other hosts start no xylem, at most after one lookup, and work without it', async () => {
    assert.equal(await logInElsewhere('git.example.dev'), '');
    await run(`for h in github.com example.de nas 10.0.0.1; do ssh -G $h; done; test ! -s calls`);
    renameSync(path('bin'), path('removed'));
    await logInElsewhere('example.dev').finally(() => renameSync(path('removed'), path('bin')));
    await run('xylem ssh-config --no-resident');
    assert.match(await logInElsewhere('example.dev'), /^ssh-prepare .*\n$/);
    assert.equal(await logInElsewhere('example.dev'), '');
    await run('xylem ssh-config --resident');
  });

  test('a host or account name never runs as a shell command', async () => {
    configure(
      `Host a\n  HostName "x';>ran;'.berlin"\n  ${include}Host b\n  HostName web.dev\n  User "';>ran;'"\n  ${include}`,
    );
    await run('ssh -G a || true; ssh -G b || true; test ! -e ran');
  });

  test("the user's defaults lose, while settings for a node and aliases apply", async () => {
    configure(`Host web.dev\n  User root\n  Port 2222\nHost db\n  HostName db.berlin.xylem.internal\n  ${include}
Host *
  User someone
  Port 2200
  ProxyCommand false
  HostKeyAlias other
  IdentitiesOnly yes
  CertificateFile ~/other-cert.pub
  PubkeyAuthentication no
  PreferredAuthentications password
  CanonicalizeHostname always
`);
    await reaches('ssh web.berlin', 'deploy@production');
    await reaches('ssh db', 'deploy@production');
    await reaches('ssh web.dev', 'root@production');
    await reaches('ssh -p 22 deploy@web.dev', 'deploy@production');
    assert.match(await run('ssh -G web.dev'), /^proxycommand .* web\.dev:2222$/m);
    assert.match(await run('ssh -G -p 22 web.dev'), /^proxycommand .* web\.dev:22$/m);
  });

  test("the user's host key settings do not apply, whether or not the node is recorded", async () => {
    configure('Host web.*\nHostKeyAlgorithms ecdsa-sha2-nistp256,ssh-ed25519\nKnownHostsCommand /bin/false\n');
    for (const command of ['ssh web.dev', 'xylem ssh web.dev']) await reaches(command, 'deploy@production');
    assert.equal((await run(`xylem exec --all -- ${WHERE}`)).match(/deploy@production/g)?.length, 3);
    configure('HostKeyAlgorithms ssh-ed25519\n');
    for (const command of ['ssh web.berlin', 'xylem ssh web.berlin']) await reaches(command, 'deploy@production');
  });

  test("the certificate logs in although the user's key types exclude ECDSA", async () => {
    configure('PubkeyAcceptedAlgorithms ssh-ed25519,rsa-sha2-512\n');
    for (const host of ['web.dev', 'web.berlin'])
      for (const command of ['ssh', 'xylem ssh']) await reaches(`${command} ${host}`, 'deploy@production');
  });

  test('a machine that joins later is reached at once, and by the name of its site', async () => {
    configure(USER_CONFIG);
    await fails('ssh shell.prod-web-1 true', /Could not resolve/);
    await production.addSite('prod-web-1', 'prod', ['shell']);
    await reaches('ssh shell.prod-web-1', 'deploy@production');
    await reaches('xylem ssh prod-web-1', 'deploy@production');
    await fails('xylem ssh berlin', /site berlin has several nodes with port 22; use one of db\.berlin, web\.berlin/);
    await fails('xylem ssh -p 23 prod-web-1', /site prod-web-1 offers you no node with port 23/);
    await production.addSite('vault-1', 'vault', ['shell']);
    await fails('ssh shell.vault-1 true', /xylem access request shell\.vault-1/);
  });

  test('a later profile works, and a short name keeps its deployment or is refused', async () => {
    staging = await startDeployment('staging', 'staging');
    await staging.addSite('berlin', 'staging', ['web', 'db']);
    await reaches('ssh web.berlin.xylem-staging.internal', 'deploy@staging');
    await reaches('XYLEM_PROFILE=staging ssh web.berlin.xylem.internal', 'deploy@production');
    await reaches('xylem ssh web.berlin.xylem.internal', 'deploy@production');
    await run('xylem scp hosts web.berlin.xylem.internal:copy; cmp hosts copy');
    await fails('ssh db.berlin true', /use db\.berlin\.xylem\.internal or db\.berlin\.xylem-staging\.internal/);
    const { out, err } = await attempt(`ssh web.berlin ${WHERE}`);
    assert.equal(out, 'deploy@production');
    assert.match(err, /web\.berlin stays with profile default/);
    await fails('ssh web.berlin.xylem-typo.internal true', /there is no profile "typo"/);
    assert.match(await run(`xylem exec --profile staging --all -- ${WHERE}`), /web\.berlin.*deploy@staging/);
  });

  test('ControlMaster shares connections within a deployment only', async () => {
    configure('ControlMaster auto\nControlPath ~/.ssh/shared-%r\nControlPersist 120\n');
    for (const [first, second] of [
      ['xylem --profile default ssh web.berlin', 'xylem --profile staging ssh web.berlin'],
      ['ssh web.berlin.xylem.internal', 'ssh web.berlin.xylem-staging.internal'],
    ]) {
      const out = await run(
        `exec 2>/dev/null; ${first} ${WHERE}; ${second} ${WHERE}; ${first} -O exit; ${second} -O exit`,
      );
      assert.equal(out, 'deploy@production\ndeploy@staging');
    }
  });

  test('each Ansible inventory reaches its own deployment with an allowed account', async () => {
    configure(USER_CONFIG);
    writeFileSync(
      path('ansible.cfg'),
      '[defaults]\ntimeout=120\n[ssh_connection]\nssh_args=-o ControlMaster=auto -o ControlPersist=15\n',
    );
    for (const [profile, name] of [
      ['default', 'production'],
      ['staging', 'staging'],
    ]) {
      const { hosts } = JSON.parse(await run(`xylem ls --profile ${profile} --ansible | tee inventory.yml`)).all;
      assert.deepEqual([hosts['db.berlin'].ansible_user, hosts['db.berlin'].xylem_profile], ['deploy', profile]);
      const out = await run(`ansible -i inventory.yml site_berlin -m shell -a ${WHERE} > out 2>&1 || true; cat out`);
      assert.deepEqual(out.match(/^deploy@.*/gm), [`deploy@${name}`, `deploy@${name}`], out);
    }
  });

  test("a removed profile's short name moves only after --install", async () => {
    await run('xylem profiles rm default');
    await fails('ssh web.berlin true', /web\.berlin belongs to the removed profile default/);
    assert.match(await run('xylem ssh-config --install'), /web\.berlin no longer belongs/);
    await reaches('ssh web.berlin', 'deploy@staging');
  });

  test('--uninstall restores the file', async () => {
    await run('xylem ssh-config --uninstall; test ! -e "my config/xylem/ssh-client"');
    assert.equal(readFileSync(config, 'utf8'), USER_CONFIG);
  });

  test('takes a final dot, and full names in forward', async () => {
    const other = await startDeployment('third', 'third');
    await other.addSite('oslo', 'staging', ['app']);
    writeFileSync(config, '');
    await run('xylem profiles use staging; xylem ssh-config --install');
    for (const host of ['APP.oslo.', 'app.oslo.xylem-third.internal.']) await reaches(`ssh ${host}`, 'deploy@third');
    const full = 'app.oslo.xylem-third.internal.:22';
    assert.match(await run(`xylem forward 0:${full} -- ssh-keyscan -p {port} {host}`), /ssh-ed25519/);
    await fails(`xylem forward ${full} web.berlin:22`, /one command for each profile/);
    await fails(`xylem --profile staging connect ${full}`, /belongs to profile third/);
  });

  test('after a logout, ssh fails without waiting for xylem up', async () => {
    const out = await run(`export _XYLEM_NAMES_DIR=~/names; xylem up --foreground > up.log 2>&1 &
      trap "kill $!" EXIT; until [ -e "my config/xylem/background/endpoint.json" ]; do sleep 0.1; done
      xylem logout --profile staging; ssh web.berlin.xylem-staging.internal true 2>&1 || echo status $?`);
    assert.match(out, /not logged in.*status 255/s);
    assert.doesNotMatch(out, /waiting/);
  });

  test('the remedy for a revoked login names its profile', async () => {
    await (await startDeployment('lab', 'lab')).addSite('lima', 'staging', ['web']);
    await run('xylem --profile lab ssh deploy@web.lima true');
    await started.at(-1).deployment.administer('identities', 'revoke', 'user/ci');
    await fails('xylem --profile lab ssh deploy@web.lima true', /was revoked.*: xylem \w+ --profile lab\n/);
  });
});
