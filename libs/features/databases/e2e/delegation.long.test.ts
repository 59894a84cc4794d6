/** A delegated login in another account reads one database, and can do nothing else. */
import assert from 'node:assert/strict';
import { execFile, execFileSync } from 'node:child_process';
import { copyFileSync, existsSync, mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { after, before, test } from 'node:test';
import { eventually } from '@xylem/testkit/eventually';
import { ORDERS, PostgresSite } from './access-site.ts';

const home = mkdtempSync(join(tmpdir(), 'xylem-delegate-'));
let site: PostgresSite;
let program: readonly string[];

const alice = (line: string, ...more: string[]) => site.deployment.xylem('alice', ...line.split(' '), ...more);
const delegateTo = (login: string, flags: string) =>
  alice(`delegate orders.berlin --name ${login} ${flags} --out`, join(site.deployment.joined.directory, login));

function script(line: string, ...more: string[]) {
  const env = { PATH: process.env['PATH'], HOME: home, XYLEM_IDENTITY_DIR: join(home, 'login') };
  const [file, ...args] = [...program, ...line.split(' '), ...more];
  return new Promise((resolve) =>
    execFile(file, args, { env, cwd: home }, (error, out, err) =>
      resolve({ status: error?.code ?? 0, out, err }),
    ).stdin.end(),
  );
}

const query = (database: string, sql: string) => script(`db connect orders.berlin ${database} -- -XAtc`, sql);

before(async () => {
  site = await PostgresSite.start({
    rules: [
      { name: 'data', allow: ['alice'], ...ORDERS, databaseRoles: ['reader', 'writer'] },
      { name: 'echo', allow: ['alice'], sites: ['berlin'], nodes: ['echo'], publish: ['1024-65535'] },
      { name: 'recorded', record: ['everyone'], sites: ['berlin'], nodes: ['orders:5432'] },
    ],
    policyKeys: { admins: ['alice'] },
  });
  const { out, err } = await alice('delegate orders --role reader --database shop --for 1h --out', join(home, 'login'));
  assert.match(out || err, /of alice, until .*\n {2}orders\.berlin:5432 as reader in shop\n$/);
  ({ program } = site.deployment.joined);
  // Only root can change the account, and only the executable is sure to be readable there.
  if (process.getuid() !== 0 || program.length > 1) return;
  copyFileSync(program[0], join(home, 'xylem'));
  execFileSync('chown', ['-R', 'nobody', home]);
  program = ['setpriv', '--reuid=nobody', '--regid=65534', '--clear-groups', join(home, 'xylem')];
});
after(async () => {
  await site.close();
  rmSync(home, { recursive: true });
});

test('psql has one role in one database, and the audit log and the recording show both names', async () => {
  const { out, err } = await query('shop', "SELECT pg_has_role('reader', 'member'), pg_has_role('writer', 'member')");
  assert.equal(out, 't|f\n', err);
  assert.match((await query('postgres', 'SELECT 1')).err, /one of these databases: shop/);
  assert.deepEqual((await script('ls')).out.match(/^\w+\.berlin/gm), ['orders.berlin']);
  assert.match((await script('whoami')).out, /delegated login script \(\d+\) of alice/);
  assert.match((await script('doctor')).out, /ok +nodes.*orders\.berlin/);
  for (const kind of ['dial.allowed', 'database.login'])
    await eventually(
      () => site.deployment.readAudit(),
      new RegExp(`"${kind}","actor":"user/alice".*"delegate":"script"`),
    );
  assert.match((await alice('recordings ls')).out, /alice.*\(delegate script\)/);
});

test("A244: an administrator's delegated login is refused on every other path and operation", async () => {
  assert.ok(!existsSync(join(home, 'login', 'access-token')));
  for (const line of [
    ...['connect echo.berlin:7', 'ssh -p 7 echo.berlin true', 'publish echo.berlin:7', 'delegate orders.berlin'],
    ...['delegate ls', 'users ls', 'policy get', 'tokens add --site x', 'access ls', 'audit', 'recordings ls'],
    ...['status', 'top --json', 'ssh-keys ls', 'mfa verify'],
  ]) {
    const { status, out, err } = await script(line);
    assert.deepEqual([line, status, out], [line, 77, ''], `${line}: ${status} ${out}${err}`);
    assert.match(err, /delegated login/, line);
  }
  assert.match((await script('api /v1/users')).err, /HTTP 401/);
  assert.doesNotMatch((await script('status')).err, /create another/);
});

test('a revocation and the expiry close its sessions, and leave those of the user open', async () => {
  const own = await site.connect('alice');
  assert.equal(await own.query('SELECT 1'), '1');
  for (const [login, flags] of [
    ['revoked', '--for 1h'],
    ['expiring', '--for 25s'],
  ]) {
    await delegateTo(login, flags);
    const psql = await site.connect('alice', login);
    assert.equal(await psql.query('SELECT 1'), '1');
    const running = psql.query('SELECT pg_sleep(600)');
    if (login === 'revoked') assert.match((await alice('delegate rm revoked')).out, /^revoked the delegated login/);
    assert.match(await running, /connection/);
    await eventually(
      () => site.server.sql("SELECT count(*) FROM pg_stat_activity WHERE wait_event = 'PgSleep'"),
      /^0$/,
    );
    await eventually(
      async () => (await site.deployment.xylem(login, 'ls')).err,
      /delegated login.* has (ended.*xylem delegate|expired)/,
    );
  }
  assert.equal(await own.query('SELECT 1'), '1');
});

test('a command gets the login and passes on its status, and the login ends with it', async () => {
  const command = ['sh', '-c', '"$@" whoami; exit 3', 'sh', ...site.deployment.joined.program];
  const { status, out } = await alice('delegate echo.berlin --', ...command);
  assert.match(out, /delegated login sh .*\n {2}echo\.berlin:7/);
  assert.equal(status, 3);
  const { delegations } = JSON.parse((await alice('delegate ls --json')).out);
  assert.deepEqual(
    delegations.map(({ name }) => name),
    ['script'],
  );
});

test('a role that the user lacks, a bad duration and a directory in use are refused', async () => {
  assert.match((await delegateTo('a', '--role owner')).err, /delegate owner.*you can delegate: reader, writer/);
  assert.match((await delegateTo('b', '--for soon')).err, /invalid --for/);
  assert.match((await delegateTo('alice', '--for 1h')).err, /is not empty/);
});

const expectDropped = (account: string) =>
  eventually(() => site.server.sql(`SELECT count(*) FROM pg_roles WHERE rolname = '${account}'`), /^0$/);

test("it cannot read or end its user's statements, and leaves its objects but no account", async () => {
  const own = await site.connect('alice');
  const pid = await own.query('SELECT pg_backend_pid()');
  await delegateTo('job', '--for 1h');
  const job = await site.connect('alice', 'job');
  assert.equal(await job.query(`SELECT query FROM pg_stat_activity WHERE pid = ${pid}`), '<insufficient privilege>');
  assert.match(await job.query(`SELECT pg_terminate_backend(${pid})`), /ERROR/);
  assert.equal(await job.query('CREATE TABLE notes (id serial); CREATE VIEW items AS SELECT item FROM orders'), '');
  const { account, direct } = await site.bypass(job);
  assert.match((await site.deployment.onAgent('db', 'accounts')).out, /alice_job_\w+ +alice \(delegate job\)/);
  await alice('delegate rm job');
  await expectDropped(account);
  assert.match(await direct.query('SELECT 1'), /connection/);
  assert.equal(await own.query('INSERT INTO notes DEFAULT VALUES; SELECT count(*) FROM items'), '3');
  for (const name of ['job', 'expiring'])
    await eventually(() => site.deployment.readAudit(), new RegExp(`account-disabled.*"delegate":"${name}"`));
  await eventually(() => site.server.sql("SELECT count(*) FROM pg_roles WHERE rolname ~ 'expiring'"), /^0$/);
});

test('its objects do not pass to a role that is a guess, or whose privileges they would lend', async () => {
  for (const [name, sql] of [
    ['definer', "CREATE FUNCTION lend() RETURNS bigint SECURITY DEFINER LANGUAGE sql AS 'SELECT count(*) FROM orders'"],
    ['ambiguous', 'DO $$ BEGIN PERFORM lo_create(0); END $$'],
  ]) {
    await delegateTo(name, '--for 1h');
    assert.equal(await (await site.connect('alice', name)).query(sql), '');
    await alice(`delegate rm ${name}`);
    await eventually(() => site.deployment.readAudit(), new RegExp(`account-disabled.*"delegate":"${name}"`));
    assert.equal(await site.server.sql(`SELECT rolcanlogin FROM pg_roles WHERE rolname ~ '${name}'`), 'f');
  }
});
