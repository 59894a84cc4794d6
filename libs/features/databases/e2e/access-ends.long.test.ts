/** The conditions on access to a database, and the ways in which it ends, against a real PostgreSQL server. */
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { readFileSync, rmSync, writeFileSync } from 'node:fs';
import { userInfo } from 'node:os';
import { join } from 'node:path';
import { after, before, test } from 'node:test';
import { startSshd } from '@xylem/testkit';
import type { SshdProcess } from '@xylem/testkit';
import { eventually } from '@xylem/testkit/eventually';
import ssh2 from 'ssh2';
import { parse, stringify } from 'yaml';
import { computeTotp } from '@xylem/e2e-kit/totp';
import { ORDERS, PostgresSite } from './access-site.ts';

const SLEEP = 'SELECT pg_sleep(60)';
const MAY_WRITE = "SELECT pg_has_role('writer', 'USAGE')";
const WRITER = { ...ORDERS, name: 'write', allow: ['alice'], databaseRoles: ['writer'] };
const RULES = [
  { ...ORDERS, name: 'read', allow: ['everyone'], databaseRoles: ['reader'] },
  { ...WRITER, name: 'bob', allow: ['bob'] },
  { ...WRITER, name: 'on-call', requestable: { approvers: ['tester'], maxDuration: '1h' } },
  { name: 'nodes', allow: ['alice'], leaves: ['*'], nodes: ['*'], logins: [userInfo().username] },
  { name: 'subnet', allow: ['alice'], leaves: ['*'], networks: ['127.0.0.1/32'] },
  { name: 'ssh', record: ['alice'], leaves: ['*'], nodes: ['host'], channels: ['command', 'forward'] },
];

let site: PostgresSite;
let sshd: SshdProcess;

before(async () => {
  sshd = await startSshd();
  const nodes = [{ name: 'host', ports: [{ port: 22, address: sshd.address }] }];
  const networks = [{ subnets: ['127.0.0.1/32'], ports: ['1024-65535'] }];
  site = await PostgresSite.start({ rules: RULES, users: ['alice', 'bob'], agentKeys: { nodes, networks } });
});
after(() => Promise.all([sshd.dispose(), site.close()]));

async function xylem(login: string, ...args: readonly string[]): Promise<string> {
  const { status, out, err } = await site.deployment.xylem(login, ...args);
  assert.equal(status, 0, err);
  return out;
}

const findAudit = (pattern: string): Promise<unknown> =>
  eventually(() => site.deployment.readAudit(), new RegExp(pattern));

test('the server sees a personal account, and other accounts are refused', async () => {
  assert.match(await site.run('alice', 'SELECT current_user'), /^alice_\w{12}$/);
  assert.match(await site.run('postgres', 'SELECT 1', 'alice'), /FATAL: +xylem: .*use the user name alice/);
  await findAudit('database.account-created.*alice_\\w+@orders.berlin');
  await findAudit('database.login.*"done".*"database":"shop".*"roles":"reader"');
  await findAudit('database.login.*"denied".*postgres');
});

test("the server's port is reachable neither through a subnet nor through a recorded SSH session", async () => {
  const { deployment, server } = site;
  const dialled = await deployment.xylem('alice', 'connect', `127-0-0-1.berlin:${server.port}`);
  assert.match(dialled.err, /reserved for the database orders.berlin/);
  const authority = await deployment.xylem('alice', 'ssh-authority', 'host.berlin');
  writeFileSync(join(sshd.directory, 'authorities'), authority.out);
  const forward = (address: string) =>
    deployment.joined.xylem(
      [...deployment.flags('alice'), 'ssh', '-W', address, `${userInfo().username}@host.berlin`],
      'ping',
    );
  const echoed = await forward(deployment.joined.echoAddress);
  assert.equal(echoed.out, 'ping', echoed.err);
  assert.notEqual((await forward(`localhost:${server.port}`)).status, 0);
  await findAudit('user.ssh-forward.*"denied".*could reach a database directly');
});

test('the SSH gateway refuses the same forward', async (t) => {
  const { deployment, server } = site;
  const key = ssh2.utils.generateKeyPairSync('ecdsa', { bits: 256 });
  writeFileSync(join(sshd.directory, 'alice.pub'), key.public);
  const add = [
    'ssh-keys',
    'add',
    join(sshd.directory, 'alice.pub'),
    '--password-file',
    '-',
    ...deployment.flags('alice').slice(-2),
  ];
  const added = await deployment.joined.xylem(add, 'a long password');
  assert.equal(added.status, 0, added.err);
  const [host, port] = deployment.proxies[0].addresses.public.split(':');
  const client = new ssh2.Client().connect({
    host,
    port,
    username: `${userInfo().username}@host.berlin`,
    privateKey: key.private,
  });
  t.after(() => client.end());
  await once(client, 'ready');
  const forward = (to) => new Promise((resolve) => client.forwardOut('', 0, 'localhost', Number(to), resolve));
  assert.equal(await forward(deployment.joined.echoAddress.split(':')[1]), undefined);
  assert.match(String(await forward(server.port)), /could reach a database directly|reserved for the database/);
});

test("a logout closes that login's sessions only", async () => {
  await site.deployment.logIn('alice', 'laptop');
  const [kept, closed] = [await site.connect('alice'), await site.connect('alice', 'laptop')];
  assert.equal(await kept.query('SELECT current_user'), await closed.query('SELECT current_user'));
  const sleeping = closed.query(SLEEP);
  await xylem('laptop', 'logout');
  const output = await sleeping;
  await eventually(() => site.server.sql("SELECT count(*) FROM pg_stat_activity WHERE wait_event = 'PgSleep'"), /^0$/);
  assert.equal(await kept.finish('SELECT 1 FROM pg_sleep(1)'), '1');
  assert.match(output, /FATAL: +xylem: /);
});

test("a removal ends every session, and the name's next user inherits nothing", async () => {
  const session = await site.connect('bob');
  assert.equal(await session.query('CREATE TABLE notes ()'), '');
  const { account } = await site.bypass(session);
  const sleeping = session.query(SLEEP);
  await site.deployment.joined.administer('users', 'rm', 'bob');
  await site.expectDisabled(account);
  assert.equal(await site.server.sql("SELECT tableowner FROM pg_tables WHERE tablename = 'notes'"), account);
  await findAudit(`database.account-disabled.*${account}.*"reason":"user-`);
  const listed = await site.deployment.onAgent('db', 'accounts');
  assert.match(
    listed.out,
    new RegExp(`${account} +bob +revoked.*shop +table +public.notes.*REASSIGN OWNED BY "${account}" TO "writer"`, 's'),
    listed.err,
  );
  assert.match((await site.deployment.onAgent('doctor')).out, /warn .*role writer can create .*databaseSessionRole/);
  await site.deployment.addUser('bob', '--inherit');
  await site.deployment.logIn('bob', 'successor');
  assert.match(await site.run('bob', 'TABLE notes', 'successor'), /permission denied for table notes/);
  assert.match(await sleeping, /FATAL: +xylem: .*revoked/);
});

test('a role ends at its until, and sessions without it stay open', async () => {
  const reader = await site.connect('alice');
  assert.equal(await reader.query(MAY_WRITE), 'f');
  const until = (ms: number): object => ({ ...WRITER, until: new Date(Date.now() + ms).toISOString() });
  await site.deployment.setRules([...RULES, until(3_600_000)]);
  await eventually(() => site.run('alice', MAY_WRITE), /^t$/);
  const writer = await site.connect('alice');
  const { account } = await site.bypass(writer);
  const sleeping = writer.query(SLEEP);
  await site.deployment.setRules([...RULES, until(8_000)]);
  assert.match(await sleeping, /FATAL: +xylem: temporary access .* with the database role writer/);
  await site.expectDisabled(account);
  assert.equal(await reader.finish('SELECT 1'), '1');
  await findAudit('database.session-ended.*with the database role writer');
});

test('an approved request grants its role, and revoking it disables the account without a session', async () => {
  const asked = await xylem(
    'alice',
    'access',
    'request',
    '--rule',
    'on-call',
    '--for',
    '20m',
    '--reason',
    'repair',
    '--no-wait',
  );
  const id = /request (\w+)/.exec(asked)?.[1] ?? assert.fail(asked);
  assert.equal(await site.run('alice', MAY_WRITE), 'f');
  await xylem('tester', 'access', 'approve', id);
  await eventually(() => site.run('alice', MAY_WRITE), /^t$/);
  const session = await site.connect('alice');
  const { account } = await site.bypass(session);
  await session.close();
  await findAudit(`database.login.*"requests":"${id}"`);
  await xylem('tester', 'access', 'revoke', id);
  await site.expectDisabled(account);
});

test('every statement that ran is recorded, although the agent was killed', async () => {
  const recorded = { ...ORDERS, name: 'statements', record: ['alice'] };
  await site.deployment.setRules([...RULES, { ...WRITER, databaseSessionRole: 'writer' }, recorded]);
  await eventually(() => site.run('alice', 'SELECT current_user'), /^writer$/);
  const session = await site.connect('alice');
  void session.query(
    "CREATE TABLE killed (n int); SELECT 'INSERT INTO killed SELECT ' || generate_series(1, 99999) \\gexec\n",
  );
  const count = () => site.server.sql('SELECT count(*) FROM killed').catch(() => '');
  await eventually(count, /\d{3}/);
  await site.kill('berlin/a1');
  await session.close();
  site.deployment.joined.restart('berlin/a1');
  const search = () => site.deployment.xylem('alice', 'recordings', 'search', 'create table killed');
  const [id] = await eventually(async () => (await search()).out, /\d{8}T\S+/);
  const { input } = await eventually(
    async () => (await site.deployment.xylem('alice', 'recordings', 'show', id)).out,
    /^verified/m,
  );
  // The last one may have been recorded and not yet sent.
  assert.ok([0, 1].includes(input.match(/INSERT INTO killed SELECT \d/g).length - Number(await count())));
  await site.deployment.setRules(RULES);
  await eventually(() => site.run('alice', MAY_WRITE), /^f$/);
});

test('a deny rule closes a running and an idle session with an error that psql shows', async () => {
  const [busy, idle] = [await site.connect('alice'), await site.connect('alice')];
  assert.equal(await idle.query('SELECT 1'), '1');
  const { account } = await site.bypass(busy);
  const sleeping = busy.query(SLEEP);
  await site.deployment.setRules([...RULES, { ...ORDERS, name: 'closed', deny: ['alice'] }]);
  await site.expectDisabled(account);
  assert.match(await sleeping, /FATAL: +xylem: /);
  assert.match(await idle.query('SELECT 1'), /FATAL: +xylem: /);
});

test('a rule with mfa admits a login once it has presented a second factor', async () => {
  await site.deployment.setRules([...RULES, { ...WRITER, mfa: '1h' }]);
  await eventually(() => site.run('alice', MAY_WRITE), /FATAL.*second.factor/);
  const adding = site.deployment.spawn(...site.deployment.flags('alice'), 'mfa', 'add', '--code-file', '-');
  let output = '';
  adding.stderr.on('data', (more: Buffer) => (output += more.toString()));
  const [, secret = ''] = await eventually(() => output, /key in the app: (\w+)\n/);
  adding.stdin.end(computeTotp(secret));
  await once(adding, 'close');
  const verify = [...site.deployment.flags('alice'), 'mfa', 'verify', '--code-file', '-'];
  assert.equal((await site.deployment.joined.xylem(verify, computeTotp(secret, 1))).status, 0);
  await eventually(() => site.run('alice', MAY_WRITE), /^t$/);
});

test('a reload offers a fixed account, and disables the accounts of a removed entry', async () => {
  const session = await site.connect('tester');
  const account = await session.query('SELECT current_user');
  await site.server.sql("CREATE ROLE shared LOGIN PASSWORD 'token'");
  const file = join(site.deployment.joined.directory, 'berlin-a1.yaml');
  const config = parse(readFileSync(file, 'utf8'));
  const [{ passwordFile, ...orders }] = config.databases;
  const fixed = { ...orders, name: 'fixed', user: 'shared', fixedAccount: true, passwordCommand: ['echo', 'token'] };
  await site.deployment.setRules([{ ...RULES[0], nodes: ['orders', 'fixed'] }]);
  writeFileSync(file, stringify({ ...config, databases: [fixed] }));
  rmSync(passwordFile);
  await eventually(() => xylem('tester', 'ls'), /fixed/);
  assert.equal(await (await site.connect('tester', 'tester', 'fixed')).finish('SELECT current_user'), 'shared');
  assert.match(await session.finish('SELECT 1'), /the agent no longer offers orders\.berlin/);
  // Another agent may still serve the database.
  await site.expectDisabled(account, 1);
});
