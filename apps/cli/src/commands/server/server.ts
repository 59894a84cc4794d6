import { Option } from 'commander';
import type { Command } from 'commander';
import type { Terminal } from '@xylem/client/terminal/terminal';
import { REGISTRY_SOCKET_FLAG } from '@xylem/client/host/server-unit';
import { append } from '@xylem/client/options/common';
import type { ServerFlags } from './run-server.ts';

export function addServerCommand(program: Command, terminal: Terminal): void {
  program
    .command('server')
    .description('run a single-server root cluster and print the commands to join it')
    .option('--address <host>', 'public host name or IP address of this server (default: detected)')
    .option('--port <number>', 'public port for agents, clients and browsers (default: 7200)')
    .option(
      '--keep-port <number>',
      'also listen on this port; when --port changes, the previous port is kept automatically (repeatable)',
      append,
    )
    .option(
      '--close-port <number>',
      'stop listening on a port that was kept open, unless a machine or an app still needs it (repeatable)',
      append,
    )
    .option('--force', 'with --close-port, close the port even if machines or apps need it')
    .option(
      '--acme <email>',
      "get a TLS certificate from Let's Encrypt and accept its terms of service; requires --port 443, and a public name or IP address",
    )
    .option('--acme-directory <url>', "directory URL of an ACME CA other than Let's Encrypt")
    .option('--acme-profile <name>', "certificate profile (default: the CA's own, or shortlived for an IP address)")
    .option('--no-acme', 'remove all saved ACME settings; the current certificate is served until it expires')
    .option('--no-acme-directory', "go back to Let's Encrypt")
    .option('--no-acme-profile', 'go back to the default profile')
    .option('--http-redirect [port]', 'redirect plain HTTP on this port to HTTPS (default: 80)')
    .option('--no-http-redirect', 'stop redirecting, and close that port')
    .option(
      '--http-listen <host:port>',
      'also accept plain HTTP from a load balancer or CDN that terminates TLS; --address then names that balancer (port 443)',
    )
    .option(
      '--http-balancer <cidr>',
      'trust X-Forwarded-For from this address or network (repeatable; default: this machine, if --http-listen is a loopback address)',
      append,
    )
    .option('--leaf <name>', 'print a join command for this site (default on first start: "site")')
    .option('--user <name>', 'name of the first user (default: your account name)')
    .option(
      '--password-file <file>',
      'read the password of the first user from a file with mode 0600 (default: generate one)',
    )
    .option('--private <host>', 'private address at which root proxies on other machines can reach this server')
    .option('--dir <directory>', 'data directory (default: /var/lib/xylem/server or ~/.local/state/xylem/server)')
    .option('--yes', 'install a systemd service that starts at boot, without prompting')
    .addOption(new Option('--quiet').hideHelp())
    .addOption(new Option(`${REGISTRY_SOCKET_FLAG} <path>`).hideHelp())
    .action((_: unknown, self: Command) => startServer(self.opts<ServerFlags>(), terminal));
}

/** Runs `xylem server`. The implementation is loaded on demand because it imports the registry and root proxy. */
export async function startServer(flags: ServerFlags, terminal: Terminal): Promise<void> {
  const { runServer } = await import('./run-server.ts');
  await runServer(flags, process.stderr.isTTY, (text) => terminal.note(text));
}
