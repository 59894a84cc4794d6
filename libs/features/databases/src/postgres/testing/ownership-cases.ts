/** What the end of one person's access does to everyone else, as the database's owner sees it. */
import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { dirname } from 'node:path';
import { after, before, it } from 'node:test';
import { startPostgresServer } from '@xylem/testkit';
import type { PostgresServer } from '@xylem/testkit';
import { eventually } from '@xylem/testkit/eventually';
import { query, startup } from './client-messages.ts';
import { Gateway } from './gateway.ts';

let server: PostgresServer;
let gateway: Gateway;

/** Gives a user a schema of the same name with the table `customers`, and runs the user's statements in it. */
async function migrate(user: string, sql: string, schemaOwner = 'migrator', database = 'shop'): Promise<void> {
  await server.sql(
    `CREATE SCHEMA ${user} AUTHORIZATION ${schemaOwner}; GRANT ALL ON SCHEMA ${user} TO migrator, app;
    SET ROLE migrator; SET search_path = ${user};
    CREATE TABLE customers (id int PRIMARY KEY); INSERT INTO customers SELECT generate_series(1, 9); GRANT ALL ON customers TO app`,
    database,
  );
  const client = await gateway.logIn({ user, roles: ['migrator'] }, startup('database', database));
  await client.ask(`SET search_path = ${user}; ${sql}; GRANT ALL ON ALL TABLES IN SCHEMA ${user} TO app`);
  await client.finish();
}

const NOTES = 'CREATE TABLE notes (customer int REFERENCES customers ON DELETE CASCADE); INSERT INTO notes VALUES (2)';
const LENDING = `CREATE VIEW lent AS TABLE customers;
  CREATE FUNCTION lend() RETURNS bigint SECURITY DEFINER LANGUAGE sql SET search_path FROM CURRENT AS 'SELECT count(*) FROM customers'`;
const DELETE = 'DELETE FROM customers WHERE id = 2 RETURNING id';

function asApp(schema: string, sql: string, database?: string): Promise<string> {
  return server.sql(`SET ROLE app; SET search_path = ${schema}; ${sql}`, database);
}

async function assertRevoked(user: string): Promise<void> {
  assert.equal(
    await server.sql(
      `SELECT rolcanlogin OR pg_has_role(oid, 'migrator', 'MEMBER') FROM pg_roles WHERE rolname = '${user}_1'`,
    ),
    'f',
  );
}

function testForeignKeys(): void {
  for (const [user, schemaOwner] of [
    ['ann', 'migrator'],
    ['ben', 'postgres'],
  ] as const)
    it(`keeps foreign keys working, and views and routines powerless, in a schema of ${schemaOwner}`, async () => {
      const referenced =
        'CREATE TABLE kinds (id int PRIMARY KEY); INSERT INTO kinds VALUES (1); ALTER TABLE customers ADD kind int REFERENCES kinds';
      await migrate(
        user,
        `${NOTES}; ${referenced}; ${LENDING}; GRANT DELETE, SELECT (id) ON customers TO SESSION_USER`,
        schemaOwner,
      );
      assert.equal(await asApp(user, 'SELECT lend()'), '9');
      await gateway.revoke(user);
      await assertRevoked(user);
      assert.equal(await asApp(user, `INSERT INTO customers VALUES (10, 1); ${DELETE}`), '2');
      for (const sql of ['SELECT id FROM lent', 'DELETE FROM lent', 'SELECT lend()'])
        await assert.rejects(asApp(user, sql), /permission denied|does not exist/);
      assert.deepEqual(await gateway.engine.listAccounts(), []);
    });

  it('repairs an account that lost its roles under an earlier release, in any database', async () => {
    await server.sql('CREATE DATABASE other');
    await migrate('cem', NOTES, 'migrator', 'other');
    await server.sql('SET ROLE xylem_admin; ALTER ROLE cem_1 NOLOGIN; REVOKE migrator FROM cem_1');
    await assert.rejects(asApp('cem', DELETE, 'other'), /permission denied for schema cem/);
    await gateway.revoke('cem');
    assert.equal(await asApp('cem', DELETE, 'other'), '2');
    await assertRevoked('cem');
  });

  it("keeps ordinary triggers working, and the role's own trigger that a cascade fires", async () => {
    const body = "RETURNS trigger LANGUAGE plpgsql AS 'BEGIN INSERT INTO dora.history VALUES (1); RETURN OLD; END'";
    await migrate(
      'dora',
      `${NOTES}; SET ROLE migrator; CREATE TABLE history (n int); CREATE FUNCTION shared() ${body}; RESET ROLE;
      CREATE FUNCTION own() ${body}; CREATE TRIGGER a BEFORE DELETE ON customers FOR EACH ROW EXECUTE FUNCTION own();
      CREATE TRIGGER b BEFORE DELETE ON notes FOR EACH ROW EXECUTE FUNCTION shared()`,
    );
    await gateway.revoke('dora');
    assert.equal(await asApp('dora', `${DELETE}; SELECT count(*) FROM history`), '2\n2');
  });

  it('never hands over a table with a rule, and reports what the administrator must run', async () => {
    await migrate(
      'eve',
      `${NOTES}; CREATE RULE lend AS ON INSERT TO notes DO INSTEAD DELETE FROM customers`,
      'postgres',
    );
    const remedy = 'GRANT USAGE ON SCHEMA eve TO eve_1;';
    await assert.rejects(gateway.revoke('eve'), new RegExp(remedy));
    await assertRevoked('eve');
    await server.sql(remedy);
    await gateway.revoke('eve');
    assert.equal(await asApp('eve', DELETE), '2');
    await assert.rejects(asApp('eve', 'INSERT INTO notes VALUES (1)'), /permission denied for table customers/);
  });
}

function testLastingRoles(): void {
  it("never hands over a table that uses a personal account's domain", async () => {
    await migrate('hal', `${NOTES}; CREATE DOMAIN checked AS int; ALTER TABLE notes ADD value checked`, 'postgres');
    await assert.rejects(gateway.revoke('hal'), /GRANT USAGE ON SCHEMA hal TO hal_1/);
  });

  it('lists what an account owns, with a script that hands it over', async () => {
    const database = `o'dd "a=b"`;
    await server.sql(`CREATE DATABASE "o'dd ""a=b"""`);
    const run = (input: string, name = 'shop'): string =>
      execFileSync(
        server.program('psql'),
        ['-XAtq', '-vON_ERROR_STOP=1', '-h', dirname(server.socket), `-p${server.port}`, '-Upostgres'],
        { input, encoding: 'utf8', env: { PGDATABASE: name } },
      );
    run('GRANT CREATE ON SCHEMA public TO migrator', database);
    await migrate(
      'finn',
      `${NOTES}; ${LENDING}; ALTER DEFAULT PRIVILEGES IN SCHEMA finn GRANT SELECT ON TABLES TO app`,
    );
    await (
      await gateway.logIn({ user: 'finn', roles: ['migrator'] }, startup('database', database))
    ).ask('CREATE TABLE t ()');
    await gateway.revoke('finn');
    const { objects = [], handoverSql = [] } =
      (await gateway.engine.describeAccounts()).find(({ user }) => user === 'finn') ?? {};
    assert.deepEqual(objects.map(({ kind, runsAsOwner }) => `${kind} ${runsAsOwner}`).sort(), [
      'default privileges false',
      'function true',
      'table false',
      'table false',
      'view true',
    ]);
    run(handoverSql.join('\n'));
    assert.equal(await server.sql("SELECT has_schema_privilege('finn_1', 'finn', 'USAGE')"), 'f');
    await server.sql('SET ROLE migrator; CREATE TABLE finn.later ()');
    assert.equal(await asApp('finn', 'TABLE later; SELECT count(*), lend() FROM lent'), '9|9');
    assert.equal(run("SELECT tableowner FROM pg_tables WHERE tablename = 't'", database), 'migrator\n');
  });

  it('acts as the session role from the first statement and after each kind of reset', async () => {
    const client = await gateway.logIn({ user: 'gus', roles: ['reader', 'writer'], sessionRole: 'writer' });
    const who = 'SELECT (session_user, current_user)';
    assert.equal(await client.ask(who), '(gus_1,writer)');
    for (const reset of ['RESET ROLE', 'DISCARD ALL', 'SET SESSION AUTHORIZATION DEFAULT']) {
      await client.ask('SET ROLE reader');
      await client.ask(reset);
      assert.equal(await client.ask(who), '(gus_1,writer)', reset);
    }
    await gateway.revoke('gus');
  });

  it('checks with a trial account that it removes, and names the roles that can create objects', async () => {
    const { problems, creatingRoles } = await gateway.engine.check(['reader']);
    assert.deepEqual([problems, creatingRoles], [[], ['migrator', 'writer']]);
    assert.equal(await server.sql("SELECT count(*) FROM pg_roles WHERE rolname LIKE 'xylem_check%'"), '0');
    assert.match(server.log(), /CREATE ROLE "xylem_check_/);
    assert.doesNotMatch(server.log(), /TO CURRENT_USER|derived-for/i);
  });

  for (const leaving of ['end', 'destroy'] as const)
    it(`stops a fixed account's statement after its client has gone (${leaving})`, async (context) => {
      const fixed = new Gateway(server, { isFixedAccount: true });
      context.after(() => fixed.engine.close());
      const countSleepers = (): Promise<string> =>
        server.sql("SELECT count(*) FROM pg_stat_activity WHERE wait_event = 'PgSleep'");
      const client = await fixed.logIn();
      client.stream.write(query('SELECT pg_sleep(600)'));
      await eventually(async () => (await countSleepers()) === '1');
      client.stream[leaving]();
      assert.equal(await client.served, undefined);
      assert.equal(await countSleepers(), '0');
    });
}

export function testOwnership(version: number | undefined): void {
  before(async () => {
    server = await startPostgresServer({ version });
    // The agent has no more than the manual's recipe gives it.
    await server.sql(`CREATE ROLE migrator ADMIN xylem_admin; CREATE USER app; REVOKE pg_signal_backend FROM xylem_admin;
      ALTER ROLE xylem_admin SET log_statement = 'all'`);
    gateway = new Gateway(server);
  });
  after(() => gateway.engine.close().then(() => server.stop()));
  testForeignKeys();
  testLastingRoles();
}
