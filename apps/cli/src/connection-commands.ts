import type { Command, CommandOptions } from 'commander';
import { withRootProxy } from './client.ts';
import { forward, readForward, readPort } from './commands/forward.ts';
import { listPublished, publish, unpublish } from './commands/publish.ts';
import { serveProxy } from './commands/proxy.ts';
import { endConnection, showConnections } from './commands/top.ts';
import { loadClientConfig } from './config.ts';
import { LocalUsers, readLocalUsers } from './local-users.ts';
import { append, flagsOf, withConnectionOptions } from './options.ts';
import type { Terminal } from './options.ts';
import { secretFrom } from './prompt.ts';

/** Beside 7200, where root proxies listen. */
const PROXY_PORT = 7280;

interface LocalPortFlags {
  readonly localUsers: string;
}

interface ProxyFlags extends LocalPortFlags {
  readonly port: string;
  readonly passwordFile?: string;
  readonly allowOrigin?: readonly string[];
}

const LOCAL_USERS = ['--local-users <me|any>', 'local accounts that may use the port', 'auto'] as const;
const LOCAL_USERS_HELP = `Local users
  me     only your account and root (Linux); rejects a program that closes its socket right after writing
  any    every account on this machine, in your name
  auto   me while another regular account runs a process on this Linux machine, otherwise any`;

const FORWARD_EXAMPLES = `
Examples
  xylem forward db.berlin:5432                             prints the port that was free
  xylem forward 15432:db.berlin:5432 8080:web.berlin:80    takes these ports
  xylem forward 5353:dns.berlin:53/udp                     for UDP; dig -p 5353 @127.0.0.1 example.com
  xylem forward /tmp/docker.sock:docker.berlin             for docker -H unix:///tmp/docker.sock
  xylem forward db.berlin:5432 -- psql -h {host} -p {port} runs a program with the port, and ends with it

${LOCAL_USERS_HELP}
A socket file accepts only your account, in every mode.`;

const PUBLISH_EXAMPLES = `
Examples
  xylem publish game.berlin:25565                    takes a free port of the root cluster, and prints it
  xylem publish 20053:dns.berlin:53/udp              takes this one, for UDP
  xylem publish demo.apps.example:web.berlin:80      for browsers, without signing in
  xylem publish rm 20053`;

function addPublish(program: Command, terminal: Terminal): void {
  const group = program
    .command('publish')
    .description('let people without a client reach a node')
    .helpCommand(false)
    .addHelpText('after', PUBLISH_EXAMPLES);
  const command = (name: string, description: string, options?: CommandOptions): Command => {
    return withConnectionOptions(group.command(name, options)).description(description);
  };
  command('add <[port|host:]node.leaf:port>', 'publish it until it is removed; "add" may be left out', {
    isDefault: true,
  }).action(async (what: string, _: unknown, self: Command) => {
    terminal.out(await publish(loadClientConfig(flagsOf(self)), what));
  });
  command('ls', 'list what you have published; administrators see all')
    .option('--json', 'as JSON')
    .action(async (options: { json?: boolean }, self: Command) => {
      terminal.out(await listPublished(loadClientConfig(flagsOf(self)), options.json === true));
    });
  command('rm <port|host>', 'end it, and the connections there').action(
    async (at: string, _: unknown, self: Command) => {
      terminal.out(await unpublish(loadClientConfig(flagsOf(self)), at));
    },
  );
}

/** What a user has open, and new ways to open it. */
export function addConnectionCommands(program: Command, terminal: Terminal): void {
  const command = (name: string, description: string): Command => {
    return withConnectionOptions(program.command(name)).description(description);
  };
  command('forward <[port|file:]node.leaf[:port]...>', 'open ports or socket files of this machine that lead to nodes')
    .option(...LOCAL_USERS)
    .addHelpText('after', FORWARD_EXAMPLES)
    .action(async (operands: readonly string[], options: LocalPortFlags, self: Command) => {
      const users = new LocalUsers(readLocalUsers(options.localUsers));
      // Commander hands over what follows -- as further operands.
      const dashes = process.argv.indexOf('--');
      const started = dashes === -1 ? [] : process.argv.slice(dashes + 1);
      const forwards = operands.slice(0, operands.length - started.length).map(readForward);
      await forward(loadClientConfig(flagsOf(self)), forwards, users, started, terminal);
    });
  command('proxy', 'be a SOCKS 5 and HTTP proxy on loopback: browsers, curl, git and others reach nodes by name')
    .option('--port <number>', 'of 127.0.0.1; 0 for a free one', String(PROXY_PORT))
    .option('--password-file <file>', 'ask programs for this password; mode 0600, - for standard input')
    .option('--allow-origin <origin>', 'pages of https://... may send requests to nodes; may be given again', append)
    .option(...LOCAL_USERS)
    .addHelpText('after', `\n${LOCAL_USERS_HELP}`)
    .action(async (options: ProxyFlags, self: Command) => {
      const users = new LocalUsers(readLocalUsers(options.localUsers));
      const { port, passwordFile, allowOrigin: origins = [] } = options;
      const password = passwordFile === undefined ? undefined : await secretFrom(passwordFile);
      await serveProxy(loadClientConfig(flagsOf(self)), readPort(port), { users, password, origins }, terminal);
    });
  addPublish(program, terminal);
  command('top', 'show your open connections; administrators see those of all users')
    .option('--json', 'as JSON')
    .action(async (options: { json?: boolean }, self: Command) => {
      const config = loadClientConfig(flagsOf(self));
      await withRootProxy(config, (root) => showConnections(root, config.timeoutMs, terminal, options.json === true));
    });
  command('kill <connection...>', 'end connections; their first letters in xylem top are enough').action(
    async (ids: readonly string[], _: unknown, self: Command) => {
      const config = loadClientConfig(flagsOf(self));
      await withRootProxy(config, async (root) => {
        for (const id of ids) terminal.note(await endConnection(root, config.timeoutMs, id));
      });
    },
  );
}
