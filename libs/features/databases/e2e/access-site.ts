/** A PostgreSQL server behind Xylem, and psql sessions that a test keeps open. */
import assert from 'node:assert/strict';
import { spawn } from 'node:child_process';
import type { ChildProcessWithoutNullStreams } from 'node:child_process';
import { once } from 'node:events';
import { childEnvironment } from '@xylem/harness';
import type { Service } from '@xylem/harness';
import { startPostgresServer } from '@xylem/testkit';
import type { PostgresServer } from '@xylem/testkit';
import { eventually } from '@xylem/testkit/eventually';
import { DatabaseDeployment } from './deployment.ts';
import type { DatabaseDeploymentOptions } from './deployment.ts';

export const ORDERS = { leaves: ['berlin'], nodes: ['orders'] };
const END = '-- end of output --';
const OWN_PASSWORD = 'chosen by the user';

export class Psql {
  readonly #child: ChildProcessWithoutNullStreams;
  readonly #closed: Promise<true>;
  #output = '';

  constructor(program: string, connection: string, password: string) {
    // One pipe keeps errors and results in order.
    const command = ['-c', 'exec "$@" 2>&1', 'sh', program, '-XAtqw', connection];
    this.#child = spawn('sh', command, { env: { ...childEnvironment(), PGPASSWORD: password } });
    this.#child.stdin.on('error', () => undefined);
    this.#child.stdout.setEncoding('utf8').on('data', (more: string) => (this.#output += more));
    this.#closed = once(this.#child, 'close').then(() => true);
  }

  /** Returns what psql prints for the statement, or until it exits. */
  async query(statement: string): Promise<string> {
    this.#child.stdin.write(`${statement};\n\\echo '${END}'\n`);
    while (!this.#output.includes(END))
      if ((await Promise.race([once(this.#child.stdout, 'data'), this.#closed])) === true) break;
    const output = this.#output.replace(END, '').trim();
    this.#output = '';
    return output;
  }

  /** Runs a last statement. */
  async finish(statement: string): Promise<string> {
    const output = await this.query(statement);
    await this.close();
    return output;
  }

  async close(): Promise<void> {
    this.#child.kill();
    await this.#closed;
  }
}

export class PostgresSite {
  readonly server: PostgresServer;
  readonly deployment: DatabaseDeployment;
  readonly #ports = new Map<string, number>();
  readonly #sessions: Psql[] = [];

  private constructor(server: PostgresServer, deployment: DatabaseDeployment) {
    this.server = server;
    this.deployment = deployment;
  }

  /** @param route Returns the keys with which the agent's entry reaches the server in another way. */
  static async start(
    options: Omit<DatabaseDeploymentOptions, 'databases'>,
    serverOptions?: Parameters<typeof startPostgresServer>[0],
    route?: (server: PostgresServer) => Promise<object>,
  ): Promise<PostgresSite> {
    const server = await startPostgresServer(serverOptions);
    const { user, password, caFile, port } = server;
    const orders = {
      name: 'orders',
      protocol: 'postgres',
      address: `localhost:${port}`,
      user,
      password,
      caFile,
      ...(await route?.(server)),
    };
    try {
      return new PostgresSite(server, await DatabaseDeployment.start({ ...options, databases: [orders] }));
    } catch (error) {
      await server.stop();
      throw error;
    }
  }

  /** Opens a session through Xylem. */
  async connect(user: string, login = user, node = 'orders'): Promise<Psql> {
    const port = this.#ports.get(`${login} ${node}`) ?? (await this.deployment.forward(login, `${node}.berlin:5432`));
    this.#ports.set(`${login} ${node}`, port);
    return this.#open(port, user, '');
  }

  /** Runs one statement in a session of its own. */
  async run(user: string, statement: string, login = user): Promise<string> {
    return (await this.connect(user, login)).finish(statement);
  }

  /** Sets a password for a session's account, and logs in to the server with it. */
  async bypass(session: Psql): Promise<{ readonly account: string; readonly direct: Psql }> {
    const account = await session.query(`ALTER ROLE CURRENT_USER PASSWORD '${OWN_PASSWORD}'; SELECT current_user`);
    const direct = this.#open(this.server.port, account, OWN_PASSWORD);
    assert.equal(await direct.query('SELECT 1'), '1', account);
    return { account, direct };
  }

  /** Waits until an account has no sessions and `keptRoles` roles, and checks that its user's own password is refused. */
  async expectDisabled(account: string, keptRoles = 0): Promise<void> {
    const sessions = 'SELECT count(*) FROM pg_stat_activity WHERE usename = rolname';
    const roles = 'SELECT count(*) FROM pg_auth_members WHERE member = pg_roles.oid';
    const query = `SELECT rolcanlogin, (${sessions}), (${roles}) FROM pg_roles WHERE rolname = '${account}'`;
    await eventually(() => this.server.sql(query), new RegExp(`^f\\|0\\|${keptRoles}$`));
    assert.match(await this.#open(this.server.port, account, OWN_PASSWORD).finish('SELECT 1'), /FATAL/);
  }

  service(name: string): Service {
    return this.deployment.joined.services.findLast((each) => each.name === name) ?? assert.fail(name);
  }

  async kill(name: string, signal: NodeJS.Signals = 'SIGKILL'): Promise<void> {
    this.service(name).kill(signal);
    await this.service(name).exited;
  }

  async close(): Promise<void> {
    await Promise.all(this.#sessions.map((session) => session.close()));
    await this.deployment.close();
    await this.server.stop();
  }

  #open(port: number, user: string, password: string): Psql {
    const session = new Psql(
      this.server.program('psql'),
      `host=127.0.0.1 port=${port} user=${user} dbname=shop`,
      password,
    );
    this.#sessions.push(session);
    return session;
  }
}
