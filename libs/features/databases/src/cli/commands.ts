import { Option } from 'commander';
import type { Command } from 'commander';
import { loadClientConfig } from '@xylem/client/profiles/config';
import { CommandError, STATUS } from '@xylem/client/terminal/exit';
import type { Terminal } from '@xylem/client/terminal/terminal';
import { addClientCommand, addCommandGroup, append, connectionFlags } from '@xylem/client/options/common';
import { addAgentCommand } from '@xylem/client/host/installations';
import { TLS_MODES } from './host/entry.ts';
import { listDatabaseAccounts } from './accounts.ts';
import type { AccountsFlags } from './accounts.ts';
import { connectToDatabase } from './connect.ts';
import { addDatabase, listAgentDatabases, removeDatabases } from './manage.ts';
import type { AddFlags, ManageFlags } from './manage.ts';

const CONNECT_EXAMPLES = `
Examples:
  xylem db connect orders.berlin                      start psql, mariadb or mysql
  xylem db connect orders archive                     use a short name, and open the database archive
  xylem db connect orders -- -c 'select 1'            pass arguments to the client
  xylem db connect orders --client pg_dump > dump.sql run another program

The exit status is the client's. xylem ls lists the databases that you can reach.`;

const ADD_EXAMPLES = `
Examples:
  xylem db add orders=postgres://xylem@db.example.com/orders --ca-file ca.pem --check-role reader
  xylem db add shop=mysql://xylem@10.0.0.5:3306 --tls verify-ca --ca-file ca.pem --password-file -
  xylem db add local=unix:/run/postgresql/.s.PGSQL.5432 --protocol postgres --user xylem

The files are copied into the agent's directory, where only the agent can read them.`;

export function addDatabaseCommands(program: Command, terminal: Terminal): void {
  const group = addCommandGroup(
    program,
    'db',
    "connect to databases as yourself, and add them to this machine's agent",
  );
  addClientCommand(
    group,
    'connect <node[.site]> [database] [arguments...]',
    "start a database's client, without a password",
  )
    .usage('[options] <node[.site]> [database] [-- arguments...]')
    .option('--client <program>', 'program to run, such as pg_dump or mysqldump (default: psql, mariadb or mysql)')
    .addHelpText('after', CONNECT_EXAMPLES)
    .showSuggestionAfterError(false)
    .action(function (this: Command) {
      return connect(this, terminal);
    });
  const command = (usage: string, description: string): Command => addAgentCommand(group, usage, description);
  command('ls', "list the databases of this machine's agent").action((flags: ManageFlags) =>
    listAgentDatabases(flags, terminal),
  );
  command('add <name[:port]=address>', 'check a PostgreSQL, MySQL or MariaDB server, and expose it as a node')
    .option('--protocol <name>', 'postgres or mysql, if the address is not a URL')
    .option('--user <account>', 'account that the agent logs in as; it must be allowed to create roles')
    .option('--database <name>', 'default database, for clients that do not specify one')
    .option('--password-file <file>', "read the account's password from a file, or - for standard input (default: ask)")
    .addOption(
      new Option('--password-command <command>', 'shell command with which the agent obtains the password').conflicts(
        'passwordFile',
      ),
    )
    .option(
      '--secret-file <file>',
      'secret from which personal passwords are derived; must be the same at every agent that offers this database',
    )
    .addOption(
      new Option('--tls <mode>', 'TLS to the server (default: verify-full; off for a Unix socket)').choices(TLS_MODES),
    )
    .option('--ca-file <file>', 'CA certificates with which to verify the server')
    .option('--server-name <name>', "name in the server's certificate, if it differs from the address")
    .option('--fixed-account', 'log every user in as --user, for a server on which roles cannot be created')
    .option('--label <key=value>', 'self-reported label of the node; repeatable', append)
    .option('--check-role <name>', 'check that the account can grant this role; repeatable', append)
    .addOption(new Option('--no-check', 'save without logging in to the server').conflicts('checkRole'))
    .option('--replace', 'replace all settings of the database with this name, for example to change the password')
    .addHelpText('after', ADD_EXAMPLES)
    .action((text: string, flags: AddFlags) => addDatabase(text, flags, terminal));
  command(
    'accounts [name]',
    "list a database's personal accounts, what they own, and the SQL that transfers those objects to a new owner",
  )
    .option('--user <name>', 'show only the accounts of this Xylem user, or the database account with this name')
    .option('--to <role>', "new owner (default: one of the account's roles that can create objects)")
    .addOption(new Option('--sql', 'print only the SQL').conflicts('json'))
    .action((name: string | undefined, flags: AccountsFlags) => listDatabaseAccounts(name, flags, terminal));
  command('rm <name...>', "remove databases from this machine's agent, and delete their stored passwords").action(
    (names: readonly string[], flags: ManageFlags) => removeDatabases(names, flags, terminal),
  );
}

async function connect(command: Command, terminal: Terminal): Promise<void> {
  // Commander appends the arguments after -- to the operands.
  const dashes = process.argv.indexOf('--');
  const args = dashes === -1 ? [] : process.argv.slice(dashes + 1);
  const [name, database, ...excess] = command.args.slice(0, command.args.length - args.length);
  if (name === undefined || excess.length > 0)
    throw new CommandError(STATUS.usage, "name a node and at most one database; put the client's arguments after --");
  const { client } = command.opts<{ readonly client?: string }>();
  const config = loadClientConfig(connectionFlags(command));
  process.exitCode = await connectToDatabase(config, { name, database, client, args }, terminal);
}
