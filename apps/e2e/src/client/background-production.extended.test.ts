/** `xylem up`, the installed SSH configuration and a saved forward, with single sign-on under a production policy. */
import assert from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { readFileSync, writeFileSync } from 'node:fs';
import { connect } from 'node:net';
import { userInfo } from 'node:os';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import { after, before, describe, test } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import { answerMfaChallenge, startMfaChallenge } from '@xylem/api';
import { childEnvironment, xylemCommand } from '@xylem/harness';
import { EVENT } from '@xylem/service';
import { LocalOidcProvider, simulateBrowserLogin, startMysql, startPostgresServer, startSshd } from '@xylem/testkit';
import { Psql } from '@xylem/databases/e2e/access-site';
import { JoinedDeployment } from '@xylem/e2e-kit/joined-deployment';
import { computeTotp } from '@xylem/e2e-kit/totp';
import { LONG_WAIT_MS } from '@xylem/testkit/deadlines';
import { eventually, LONG_WAIT } from '@xylem/testkit/eventually';

const LIMIT = { timeout: LONG_WAIT_MS };
const ME = userInfo().username;
const POLICY = `admins: [alice]
requireMfa: [group:dev]
rules:
  - { name: staging, allow: [group:dev], labels: { env: staging }, logins: [${ME}] }
  - { name: on-call, allow: [group:dev], labels: { env: prod }, logins: [${ME}], mfa: 1h, requestable: { approvers: [group:leads], maxDuration: 4h } }
  - { name: deployments, allow: [ci], labels: { env: prod }, logins: [${ME}] }
  - { name: recorded, record: [everyone], labels: { env: prod } }
`;
const DATABASE_RULE = `  - { name: repairs, allow: [group:dev], labels: { env: prod }, databaseRoles: [writer], mfa: 1h, requestable: { approvers: [group:leads], maxDuration: 4h } }\n`;

describe('a connected laptop', () => {
  const groups = [];
  const host = 'web.prod';
  let deployment, provider, registry, sshd, root, port, granted, enrolled, postgres, mariadb;

  const path = (...names: string[]) => join(deployment.directory, ...names);
  function start([program, ...args]: string[], user = 'dana') {
    const env = { ...childEnvironment(), HOME: path(user), XDG_CONFIG_HOME: path(user, '.config') };
    const child = spawn(program, args, { env, ...LIMIT });
    const result = { child, out: '', all: '', closed: once(child, 'close').then(([status]) => status) };
    child.stdout.on('data', (data) => (result.out += data));
    for (const stream of [child.stdout, child.stderr]) stream.on('data', (data) => (result.all += data));
    return result;
  }
  const startXylem = (line: string, user?: string) => start([...xylemCommand(), ...line.split(' ')], user);
  async function succeeds(started): Promise<string> {
    assert.equal(await started.closed, 0, started.all);
    return started.out;
  }
  const xylem = (line: string, user?: string) => succeeds(startXylem(line, user));
  const echo = () =>
    text(connect({ port, host: '127.0.0.1', allowHalfOpen: true }).end('ping')).catch(({ code }) => code);
  const startSsh = (name: string, command: string) => [
    start(['ssh', '-F', path('dana', '.ssh', 'config'), '-tt', `${name}.xylem.internal`, command]),
    startXylem(`ssh -tt ${name} ${command}`),
  ];

  async function openSessions() {
    const sessions = startSsh(host, 'echo ready; read line');
    for (const session of sessions) await eventually(() => session.all, /^ready/m);
    return sessions;
  }

  async function openForward() {
    const socket = connect(port, '127.0.0.1');
    socket.write('ping');
    await once(socket, 'data');
    return { reset: once(socket, 'error') };
  }

  async function assertFail(sessions, reason: RegExp): Promise<void> {
    for (const session of sessions) {
      assert.notEqual(await session.closed, 0, session.all);
      assert.match(session.all, reason);
    }
  }

  async function logIn(user: string, group: string): Promise<void> {
    groups[0] = group;
    const [pin] = /sha256:\w+/.exec(readFileSync(join(deployment.userDir, 'client.yaml'), 'utf8'));
    const login = startXylem(`login --oidc --no-browser --root ${root} --pin ${pin}`, user);
    const link = /^ +(http\S+)\n/m;
    await simulateBrowserLogin((await eventually(() => login.all, link))[1], user);
    await succeeds(login);
  }

  async function grant(): Promise<void> {
    const ask = () => xylem('access request --label env=prod --for 1h --reason outage --no-wait --json');
    const askNewMachine = () =>
      ask().catch((error: Error) => (/has just joined/.test(error.message) ? error.message : Promise.reject(error)));
    granted = JSON.parse((await eventually(askNewMachine, /^\{/, LONG_WAIT)).input).request.id;
    await xylem(`access approve ${granted}`, 'lena');
    await eventually(echo, /ping/);
  }

  async function setPolicy(policy: string): Promise<void> {
    writeFileSync(path('next.yaml'), policy);
    await deployment.administer('policy', 'set', path('next.yaml'));
  }

  function createDatabaseEntry(name: string, protocol: string, server): object {
    const { user, password, caFile } = server;
    const passwordFile = path(`${name}.password`);
    writeFileSync(passwordFile, password, { mode: 0o600 });
    return {
      name,
      protocol,
      address: `localhost:${server.port}`,
      user,
      passwordFile,
      caFile,
    };
  }

  before(async () => {
    provider = await LocalOidcProvider.start(groups);
    const oidc = { issuer: provider.issuer, clientId: 'xylem', groupsClaim: 'groups', scopes: ['email', 'groups'] };
    deployment = await JoinedDeployment.create({
      certificateTtlMs: 3_600_000,
      policy: POLICY.replace(/requireMfa.*\n/, ''),
      isAudited: true,
      registry: { keys: { oidc }, env: {} },
    });
    sshd = await startSshd();
    [postgres, mariadb] = await Promise.all([startPostgresServer(), startMysql('mariadb')]);
    registry = await deployment.startRegistry();
    root = (await deployment.startProxy('p1')).addresses.public;
    for (const site of ['staging', 'prod']) {
      await deployment.joinAgent(site, 'a1', root, await deployment.token('--site', site, '--label', `env=${site}`));
      await deployment.startAgent(site, 'a1', root, {
        nodes: [{ name: 'web', port: 22, address: sshd.address }],
        ...(site === 'prod' && {
          keys: {
            databases: [
              createDatabaseEntry('orders', 'postgres', postgres),
              createDatabaseEntry('stock', 'mysql', mariadb),
            ],
          },
        }),
      });
      const { recorder } = deployment;
      await recorder.until('the claim', () => recorder.events(EVENT.claimRecorded, `${site}/a1`)[0], 60_000);
    }
    await logIn('lena', 'leads');
    // requireMfa comes after the enrolment, which during a login would need a terminal.
    await logIn('dana', 'dev');
    const [profile, direct] = [path('dana', '.config', 'xylem'), () => undefined];
    const challenge = await startMfaChallenge(profile, direct);
    await answerMfaChallenge(
      profile,
      challenge,
      async (_, send) => (enrolled = await send(computeTotp(challenge.enrolment.secret))),
      direct,
    );
    await setPolicy(POLICY);
    writeFileSync(join(sshd.directory, 'authorities'), await xylem(`ssh-authority ${host}`));
    await xylem('up');
    await xylem('ssh-config --install');
    ({ port } = JSON.parse(await xylem('forward --save --json echo.prod:7')));
  });
  after(async () => {
    await startXylem('down').closed;
    provider.close();
    await Promise.all([deployment.close(), sshd.dispose(), postgres?.stop(), mariadb?.dispose()]);
  });

  test('production is refused with a remedy until a request is approved', async () => {
    assert.equal(await echo(), 'ECONNRESET');
    await assertFail([startXylem('forward --save echo.prod:8')], /not accessible/);
    await assertFail(startSsh('web.prod', 'true'), /xylem access request/);
    await grant();
    await Promise.all(startSsh(host, 'true').map(succeeds));
    await eventually(() => xylem('recordings ls'), /web\.prod[^]*web\.prod/);
    assert.ok(host in JSON.parse(await xylem('ls --ansible')).all.hosts);
  });

  test("an approver's background client announces a request", async (t) => {
    const { request } = JSON.parse(await xylem('access request web.prod --for 2h --reason more --no-wait --json'));
    t.after(() => xylem(`access revoke ${request.id}`));
    await xylem('up', 'lena');
    t.after(() => xylem('down', 'lena'));
    const { log } = JSON.parse(await xylem('status --json', 'lena')).background;
    await eventually(
      () => readFileSync(log, 'utf8'),
      new RegExp(`dana@example.com requests web.prod( as .+)? for 2h; run: xylem access show ${request.id}`),
    );
  });

  test('SSH sessions outlive a stopped client, and the forward returns with the next one', async () => {
    const sessions = await openSessions();
    assert.match(await xylem('status'), /open connections/);
    await xylem('down');
    for (const { child } of sessions) child.stdin.write('\n');
    await Promise.all(sessions.map(succeeds));
    await xylem('up');
    assert.equal(await echo(), 'ping');
  });

  test('revoking the request ends open connections and refuses new ones', async () => {
    await deployment.administer('backup', '--unencrypted', path('backup'));
    const [{ reset }, sessions] = [await openForward(), await openSessions()];
    await xylem(`access revoke ${granted}`, 'lena');
    await Promise.all([reset, assertFail(sessions, /xylem: /)]);
    assert.equal(await echo(), 'ECONNRESET');
    assert.match(await xylem('status'), /xylem access request/);
    await assertFail(startSsh('web.prod', 'true'), /xylem access request/);
  });

  test('one second factor releases all waiting connections', async () => {
    await setPolicy(POLICY.replace(/mfa: 1h.*/, 'mfa: 6s }'));
    await sleep(7_000);
    const [reply, sessions] = [echo(), startSsh(host, 'true')];
    await eventually(() => xylem('status'), /xylem mfa verify/);
    for (const session of sessions) await eventually(() => session.all, /second factor/);
    const verify = startXylem('mfa verify --code-file -');
    verify.child.stdin.end(enrolled.recoveryCodes[0]);
    await Promise.all([verify, ...sessions].map(succeeds));
    assert.equal(await reply, 'ping');
    await setPolicy(POLICY);
  });

  test('a database needs a request, is recorded, and stays revoked after a restore', async (t) => {
    await setPolicy(POLICY + DATABASE_RULE);
    const forward = JSON.parse(
      (await eventually(() => xylem('forward --save --json orders.prod:5432').catch(String), /^\{/, LONG_WAIT)).input,
    );
    const open = (): Psql =>
      new Psql(postgres.program('psql'), `host=127.0.0.1 port=${forward.port} user=dana@example.com dbname=shop`, '');
    const logInOnce = (): Promise<string> => open().finish('SELECT current_user');
    assert.match(await logInOnce(), /xylem access request/);
    const { request } = JSON.parse(
      await xylem('access request --rule repairs --for 1h --reason repair --no-wait --json'),
    );
    await xylem(`access approve ${request.id}`, 'lena');
    const [account] = await eventually(logInOnce, /^dana_example_com_\w{12}$/);
    await eventually(() => xylem('recordings search current_user'), /orders\.prod/);
    const useMariadb = (): Promise<string> =>
      xylem('db connect stock shop -- --no-defaults -BNe select(current_user)').catch(String);
    assert.match(await useMariadb(), /^dana_example_com_\w{12}@%/);
    await eventually(() => xylem('recordings search current_user'), /stock\.prod/);
    const session = open();
    t.after(() => session.close());
    assert.equal(await session.query('SELECT 1'), '1');
    await deployment.administer('backup', '--unencrypted', path('database-backup'));
    await xylem(`access revoke ${request.id}`, 'lena');
    await eventually(() => postgres.sql(`SELECT rolcanlogin FROM pg_roles WHERE rolname = '${account}'`), /^f$/);
    assert.match(await session.query('SELECT 1'), /connection to server was lost/);
    await registry.stop(10_000);
    await xylem(`restore --config ${path('r1.yaml')} --force ${path('database-backup')}`);
    registry = await deployment.startRegistry();
    await eventually(() => xylem('access ls').then(() => 'reconnected', String), /^reconnected/, LONG_WAIT);
    assert.match(await logInOnce(), /xylem access request/);
    assert.match(await useMariadb(), /xylem access request/);
    await eventually(
      () => mariadb.sql("SELECT priv FROM mysql.global_priv WHERE user LIKE 'dana%'"),
      /"account_locked":true/,
      LONG_WAIT,
    );
    // The change is unconfirmed until the root proxy has registered again.
    await eventually(() => setPolicy(POLICY).then(() => 'confirmed', String), /^confirmed/);
  });

  test('after a restore, the request stays revoked and the running client uses a new one', async () => {
    await registry.stop(10_000);
    await xylem(`restore --config ${path('r1.yaml')} --force ${path('backup')}`);
    await deployment.startRegistry();
    await eventually(() => xylem('access ls').then(() => 'reconnected', String), /^reconnected/, LONG_WAIT);
    assert.equal(await echo(), 'ECONNRESET');
    await assertFail(startSsh(host, 'true'), /xylem access request/);
    await grant();
    await Promise.all(startSsh(host, 'true').map(succeeds));
  });

  test('revoking the user ends open connections and refuses new ones', async () => {
    const [{ reset }, sessions] = [await openForward(), await openSessions()];
    await deployment.administer('identities', 'revoke', 'user/dana@example.com');
    await Promise.all([reset, assertFail(sessions, /xylem: /)]);
    await assertFail(startSsh(host, 'true'), /revoked/);
  });
});
