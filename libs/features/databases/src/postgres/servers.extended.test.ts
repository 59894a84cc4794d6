// @test-downloads: conda:postgresql=18
import assert from 'node:assert/strict';
import { X509Certificate } from 'node:crypto';
import { text } from 'node:stream/consumers';
import { after, afterEach, before, describe, it } from 'node:test';
import { startPostgresServer } from '@xylem/testkit';
import type { PostgresServer } from '@xylem/testkit';
import { eventually } from '@xylem/testkit/eventually';
import { Client } from 'pg';
import { DatabaseError } from '../types.ts';
import type { DatabaseServer } from '../types.ts';
import { CANCEL_REQUEST, encodeMessage } from './messages.ts';
import { ScramExchange } from './scram.ts';
import { SYNC, execute, parse, query, run, startup } from './testing/client-messages.ts';
import { Gateway, openSocket } from './testing/gateway.ts';
import { testRecording } from './testing/recording-cases.ts';

const HBA = [
  'host all old all md5',
  'host all plain all password',
  'local all plain password',
  'host all banned_1 all reject',
];
const STUBBORN =
  'DO $$ BEGIN LOOP BEGIN PERFORM pg_sleep(600); EXCEPTION WHEN query_canceled THEN END; END LOOP; END $$';
let server: PostgresServer;
const gateways: Gateway[] = [];

function open(overrides?: Partial<DatabaseServer>): Gateway {
  const gateway = new Gateway(server, overrides);
  gateways.push(gateway);
  return gateway;
}

const fixed = (user: string, password = 'secret') => ({
  user,
  password: () => Promise.resolve(password),
  isFixedAccount: true,
});
const untilSleeping = (count: number) =>
  eventually(
    async () =>
      (await server.sql("SELECT count(*) FROM pg_stat_activity WHERE wait_event = 'PgSleep'")) === String(count),
  );
const findAccount = async ({ engine }: Gateway, user: string) =>
  (await engine.listAccounts()).find((account) => account.user === user) ?? assert.fail(user);

async function logInDirectly(user: string, password: string): Promise<Client> {
  const client = new Client({ host: '127.0.0.1', port: server.port, database: 'shop', user, password });
  await client.on('error', () => undefined).connect();
  return client;
}

function testLogins(): void {
  it('logs in as the personal account, again with one connection, and keeps the settings', async () => {
    const gateway = open();
    await gateway.logIn();
    const client = await gateway.logIn(
      {},
      startup('application_name', 'report', 'database', 'x', 'database', 'postgres'),
    );
    assert.equal(
      await client.ask("SELECT (user, current_database(), current_setting('application_name'))"),
      '(alice_1,postgres,report)',
    );
    assert.equal(gateway.connections, 3);
  });

  it("uses the default database for the user's name, unless a database has that name", async () => {
    const ask = async () => (await open().logIn({}, startup('database', 'alice'))).ask('SELECT current_database()');
    assert.equal(await ask(), 'shop');
    await server.sql('CREATE DATABASE alice');
    assert.equal(await ask(), 'alice');
  });

  it('supports md5, cleartext over TLS or a Unix socket, and passwords that SCRAM normalizes', async () => {
    await server.sql(`CREATE USER plain PASSWORD 'secret'; CREATE USER wide PASSWORD 'ﬁ\u00A0é'; CREATE USER emoji PASSWORD 'ﬁ😀';
      SET password_encryption = md5; CREATE USER old PASSWORD 'secret'`);
    const local = { ...fixed('plain'), tls: undefined, connect: () => openSocket({ path: server.socket }) };
    for (const options of [fixed('old'), fixed('plain'), local, fixed('wide', 'ﬁ\u00A0é'), fixed('emoji', 'ﬁ😀')])
      assert.equal(await (await open(options).logIn()).ask('SELECT user'), options.user);
  });

  it('verifies the certificate and its name as configured', async () => {
    const logIn = (verify: 'full' | 'ca' | 'none', ca: string[], serverName = 'other.test') =>
      open({ tls: { verify, serverName, ca } }).logIn();
    await assert.rejects(logIn('full', [server.ca]), /TLS failed.*other\.test/);
    await assert.rejects(logIn('ca', []), /TLS failed: self.signed certificate; check/);
    await Promise.all([logIn('ca', [server.ca]), logIn('none', []), logIn('full', [server.ca], '127.0.0.1')]);
  });

  it('binds SCRAM to the certificate', () => {
    const exchange = new ScramExchange(['SCRAM-SHA-256-PLUS', 'SCRAM-SHA-256'], new X509Certificate(server.ca));
    assert.equal(exchange.mechanism, 'SCRAM-SHA-256-PLUS');
  });

  it("passes on the server's reason for a failed login, but never asks for a password", async () => {
    await assert.rejects(open().logIn({}, startup('database', 'absent')), {
      code: '3D000',
      message: /"absent" does not exist/,
    });
    await assert.rejects(open().logIn({ user: 'banned' }), { code: '28000', message: /pg_hba.conf rejects/ });
    for (const isFixedAccount of [true, false])
      await assert.rejects(open({ ...fixed(server.user), isFixedAccount }).logIn(), {
        code: '57P03',
        message: /refused the agent's/,
      });
    await server.sql('CREATE DATABASE crowded CONNECTION LIMIT 0');
    await assert.rejects(open().logIn({}, startup('database', 'crowded')), { code: '53300' });
    await assert.rejects(open({ database: 'crowded' }).logIn(), { code: '53300' });
  });

  it('explains that a standby needs a fixed account', async (context) => {
    const standby = await server.startStandby();
    context.after(() => standby.stop());
    const connect = () => openSocket({ host: '127.0.0.1', port: standby.port });
    await assert.rejects(open({ connect }).logIn(), /read-only standby.*fixed account/);
    assert.equal(await (await open({ connect, isFixedAccount: true }).logIn()).ask('SELECT pg_is_in_recovery()'), 't');
  });
}

function testProvisioning(): void {
  it('creates an account once when several agents provision it together', async () => {
    const agents = [open(), open(), open({ database: 'postgres' }), open()];
    const users = ['u1', 'u2', 'u3', 'u4', 'u5', 'u6'];
    await Promise.all(users.flatMap((user) => agents.map(async (agent) => (await agent.logIn({ user })).finish())));
    assert.deepEqual(
      agents.flatMap(({ changes }) => changes).sort(),
      users.map((user) => `created ${user}_1`),
    );
  });

  it('handles quotes in names, and refuses a role name that would be truncated', async () => {
    const [user, role] = ['o\'ß\\"$$', 'a"; \'\\ é'];
    await server.sql(`CREATE ROLE "a""; '\\ é" ADMIN xylem_admin; GRANT SELECT ON orders TO "a""; '\\ é"`);
    const client = await open().logIn({ user, account: 'quoted', roles: [role] });
    assert.equal(await client.ask('SELECT count(*) FROM orders'), '3');
    assert.deepEqual((await findAccount(open(), user)).roles, [role]);
    await assert.rejects(client.ask("COMMENT ON ROLE quoted IS 'other'"), { code: '42501' });
    await assert.rejects(open().logIn({ user: 'long', roles: ['r'.repeat(64)] }), /1 to 63 bytes/);
  });

  it('neither adopts nor disables an account that is not its own', async () => {
    await server.sql("CREATE USER taken_1 PASSWORD 'theirs'");
    await open().logIn();
    await assert.rejects(open().logIn({ user: 'taken' }), /did not create it/);
    await assert.rejects(open().logIn({ user: 'bob', account: 'alice_1' }), /did not create it/);
    await assert.rejects(open({ name: 'other.berlin' }).logIn(), /did not create it/);
    await open().engine.disableAccount({ ...(await findAccount(open(), 'alice')), name: 'taken_1' }, 'ended');
    await (await logInDirectly('taken_1', 'theirs')).end();
  });

  it('prints SQL that makes a bare credential sufficient', async () => {
    await server.sql("CREATE USER bare PASSWORD 'secret'");
    const gateway = open({ ...fixed('bare'), name: 'bare.berlin', isFixedAccount: false });
    const access = { user: 'erin', roles: ['missing', 'reader'] };
    await assert.rejects(gateway.logIn(access), /to run: ALTER ROLE "bare" CREATEROLE;/);
    await server.sql((await gateway.engine.check(access.roles)).problems.map(({ sql }) => sql).join(''));
    assert.deepEqual((await gateway.engine.check(access.roles)).problems, []);
    await assert.rejects(gateway.logIn({ user: 'root', roles: ['postgres'] }), /may not grant the role "postgres"/);
    const ended = assert.rejects((await gateway.logIn(access)).ask(STUBBORN), { code: '57P01' });
    await gateway.engine.disableAccount(await findAccount(gateway, 'erin'), 'ended');
    await ended;
    assert.ok(!server.log().includes('derived-for'));
  });

  it('keeps the expiry short, and never beyond the end of access', async () => {
    const gateway = open();
    const minutes =
      'SELECT ceil(extract(epoch FROM rolvaliduntil - now()) / 60 - 0.2) FROM pg_roles WHERE rolname = user';
    assert.equal(await (await gateway.logIn()).ask(minutes), '15');
    const client = await gateway.logIn({ untilMs: Date.now() + 120_000 });
    assert.equal(await client.ask(minutes), '2');
    await assert.rejects(client.ask("ALTER ROLE CURRENT_USER VALID UNTIL 'infinity'"), { code: '42501' });
  });

  it('provisions again after the password was changed, or another agent disabled the account', async () => {
    const [gateway, other] = [open(), open()];
    const first = await gateway.logIn({ user: 'carol' });
    await first.ask("ALTER ROLE CURRENT_USER PASSWORD 'mine'");
    await gateway.logIn({ user: 'carol' });
    await other.engine.disableAccount(await findAccount(other, 'carol'), 'unused');
    assert.equal((await findAccount(other, 'carol')).isEnabled, false);
    assert.equal(await first.ask('SELECT 1'), '1');
    await gateway.logIn({ user: 'carol' });
  });
}

function testRevocation(): void {
  it("keeps an unused account's views and functions working, until its access ends", async () => {
    const gateway = open();
    const permanent = await gateway.logIn({ user: 'lasting', roles: ['reader'] });
    const temporary = await gateway.logIn({ user: 'brief' });
    await temporary.ask(`CREATE VIEW lent AS TABLE orders; GRANT ALL ON lent TO lasting_1;
      CREATE FUNCTION lend() RETURNS void SECURITY DEFINER LANGUAGE sql AS 'UPDATE orders SET id = id'`);
    await temporary.finish();
    await eventually(async () => !(await findAccount(gateway, 'brief')).hasSessions);
    const writes = ['UPDATE lent SET id = id', 'SELECT lend()'];
    await gateway.engine.disableAccount(await findAccount(gateway, 'brief'), 'unused');
    for (const sql of writes) await permanent.ask(sql);
    await gateway.engine.disableAccount(await findAccount(gateway, 'brief'), 'ended');
    for (const sql of writes) {
      await assert.rejects(permanent.ask(sql), { code: '42501' });
      await permanent.readToReady();
    }
    assert.ok((await gateway.engine.listAccounts()).every(({ user }) => user !== 'brief'));
    assert.deepEqual(gateway.changes.slice(2), ['disabled brief_1']);
    await gateway.logIn({ user: 'brief' });
    for (const sql of writes) await permanent.ask(sql);
  });

  it("revokes a renamed role, ignores a dropped one, and reports another grantor's grant", async () => {
    await server.sql('CREATE ROLE dropped ADMIN xylem_admin; CREATE ROLE former ADMIN xylem_admin');
    const gateway = open();
    await gateway.logIn({ user: 'fred', roles: ['dropped', 'former', 'writer'] });
    await server.sql('DROP ROLE dropped; ALTER ROLE former RENAME TO renamed; GRANT writer TO fred_1');
    const hasGrantors = Number(await server.sql('SHOW server_version_num')) >= 160_000;
    const ended = gateway.engine.disableAccount(await findAccount(gateway, 'fred'), 'ended');
    const remedy = 'REVOKE "writer" FROM "fred_1" GRANTED BY "postgres";';
    await (hasGrantors ? assert.rejects(ended, new RegExp(remedy)).then(() => server.sql(remedy)) : ended);
    assert.equal(await server.sql("SELECT count(*) FROM pg_auth_members WHERE member = 'fred_1'::regrole"), '0');
  });
}

function testEncodings(): void {
  it('refuses a statement name that means another one after a change of encoding', async () => {
    const switched = [parse('é', "SELECT 'first'"), query('SET client_encoding = LATIN1')];
    const bindLatin1 = encodeMessage('B', '', Buffer.from('é\0', 'latin1'), Buffer.alloc(6));
    const messages = [...switched, bindLatin1, execute(), SYNC];
    const direct = await openSocket({ path: server.socket });
    direct.write(Buffer.concat([startup('user', 'postgres'), ...messages, encodeMessage('X')]));
    assert.match(await text(direct), /first/);
    const received = await (await open().logIn()).finish(...messages);
    assert.match(received, /must have ASCII names/);
    assert.doesNotMatch(received, /first/);
  });

  it('normalizes a password only where the server does', async () => {
    for (const [index, password] of [
      'a\u200Eb',
      'a\u00ADb',
      '\u00AD',
      'ﬁא',
      'א\u00A0ב',
      'א\u00A01',
      'a\u3164',
      'a\u0340',
    ].entries()) {
      await server.sql(`CREATE USER prep${index} PASSWORD '${password}'`);
      assert.equal(await (await open(fixed(`prep${index}`, password)).logIn()).ask('SELECT user'), `prep${index}`);
    }
  });

  it("accepts the server's abbreviations of replication=false", async () => {
    for (const value of ['f', 'N', 'of'])
      assert.equal(await (await open().logIn({}, startup('replication', value))).ask('SELECT 1'), '1');
  });
}

function testSessions(keyBytes: number): void {
  it("ends a user's own password and direct sessions, and keeps their table", async () => {
    const gateway = open();
    await (await gateway.logIn({ user: 'dave' })).ask("CREATE TABLE kept (); ALTER ROLE CURRENT_USER PASSWORD 'mine'");
    const direct = await logInDirectly('dave_1', 'mine');
    await direct.query("BEGIN; ALTER ROLE CURRENT_USER PASSWORD 'blocking'");
    await gateway.engine.disableAccount(await findAccount(gateway, 'dave'), 'ended');
    await assert.rejects(direct.query('COMMIT'));
    await assert.rejects(logInDirectly('dave_1', 'mine'), { code: '28P01' });
    assert.equal(await server.sql("SELECT tableowner FROM pg_tables WHERE tablename = 'kept'"), 'dave_1');
    assert.deepEqual(gateway.changes, ['created dave_1', 'disabled dave_1']);
  });

  it('stops a statement that ignores cancellation when access ends', async () => {
    const client = await open().logIn();
    const ended = assert.rejects(client.ask(STUBBORN), { code: '28000', message: 'xylem: revoked' });
    await untilSleeping(1);
    client.access.abort(new DatabaseError('denied', 'revoked'));
    await Promise.all([ended, untilSleeping(0)]);
  });

  for (const where of ['the same', 'another'])
    it(`negotiates protocol 3.2, and lets only the owner cancel at ${where} agent`, async () => {
      const gateway = open();
      const client = await gateway.logIn({}, encodeMessage('', 0x3_0002, 'user', 'alice', ''));
      const key = client.greeting.find(({ type }) => type === 'K')?.body ?? assert.fail();
      assert.deepEqual([key.length - 4, client.greeting[0]?.type], [keyBytes, keyBytes === 4 ? 'v' : 'R']);
      const cancelled = assert.rejects(client.ask('SELECT pg_sleep(600)'), { code: '57014' });
      await untilSleeping(1);
      const cancel = (user: string) =>
        (where === 'another' ? open() : gateway).open(encodeMessage('', CANCEL_REQUEST, key), { user });
      await assert.rejects(cancel('bob').readToReady(), /not a session of bob/);
      await untilSleeping(1);
      assert.equal(await cancel('alice').served, undefined);
      await cancelled;
    });

  it('records a pipeline that is longer than its queue', async () => {
    const client = await open().logIn();
    await client.finish(...Array.from({ length: 12_000 }, () => run('SELECT 1')), SYNC);
    assert.equal(client.log.lines.filter((line) => line === 'SELECT 1 -> done 1').length, 12_000);
  });
}

for (const version of [undefined, 18]) {
  describe(`recording against PostgreSQL ${version ?? 'of the system'}`, () => testRecording(version, 20_000));
  describe(`PostgreSQL ${version ?? 'of the system'}`, () => {
    before(async () => (server = await startPostgresServer({ version, hba: HBA })));
    afterEach(() => Promise.all(gateways.splice(0).map(({ engine }) => engine.close())));
    after(() => server.stop());
    testLogins();
    testProvisioning();
    testRevocation();
    testEncodings();
    testSessions(version === 18 ? 32 : 4);
  });
}
