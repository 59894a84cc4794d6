import { Option } from 'commander';
import type { Command } from 'commander';
import { withRegistry } from './admin-client.ts';
import type { Registry } from './admin-client.ts';
import { rotateAuthority, showAuthority } from './commands/authority.ts';
import { listIdentities, readIdentity, revokeIdentity } from './commands/identities.ts';
import { joinCluster } from './commands/join.ts';
import type { JoinFlags } from './commands/join.ts';
import { handOutTokens } from './commands/kubernetes-tokens.ts';
import type { HandOut } from './commands/kubernetes-tokens.ts';
import type { ServerFlags } from './commands/server.ts';
import { addToken, listTokens, removeToken, tokenRequest } from './commands/tokens.ts';
import { printRegistryToken } from './legacy/registry-token.ts';
import { adminFlags, append, withAdminOptions } from './options.ts';
import type { Terminal } from './options.ts';

const TOKEN_TTL = '10m';

/** `xylem join`, for agents, root proxies and registries alike. */
export function addJoinCommand(program: Command, terminal: Terminal): void {
  program
    .command('join')
    .description(
      'make this machine a member: it reads the line of xylem server or xylem tokens add from standard input',
    )
    .allowExcessArguments()
    .option(
      '--node <name=host:port>',
      'what users may reach, such as web=127.0.0.1:22 or docker=unix:/run/docker.sock; may be given again',
      append,
    )
    .option('--name <name>', "name of this member (default: the host's name)")
    .option(
      '--dir <folder>',
      'where it keeps key and configuration (default below /var/lib/xylem or ~/.local/state/xylem)',
    )
    .option('--root <host:port>', 'in place of the address in the line', append)
    .option('--yes', 'install a service that starts with this machine, without a question')
    .option('--ssh', "let users log in at this machine's SSH server with their Xylem login, without a question")
    .option('--no-start', 'only join and write the configuration')
    .action(async (_: unknown, self: Command) => {
      await joinCluster(self.args, self.optsWithGlobals<JoinFlags>(), (text) => terminal.note(text));
    });
}

/** `xylem server`, a whole root cluster in one process. */
export function addServerCommand(program: Command, terminal: Terminal): void {
  program
    .command('server')
    .description('run a whole root cluster on this machine, and say how others join it')
    .option(
      '--address <host>',
      'name or address under which other machines reach this one (default: the one that is found)',
    )
    .option('--port <number>', 'the one port that others reach (default 7200)')
    .option(
      '--acme <mail>',
      "get a certificate that browsers accept from Let's Encrypt, whose terms you accept by it; needs --address NAME and --port 443",
    )
    .option('--leaf <name>', 'print the line with which a machine joins this leaf cluster (first start: "site")')
    .option('--user <name>', 'the first user (default: your own name)')
    .option(
      '--password-file <file>',
      'file with the password of the first user, mode 0600 (default: one is made and shown)',
    )
    .option('--private <host>', 'let root proxies on other machines in, which reach this one here')
    .option(
      '--dir <folder>',
      'where it keeps everything (default /var/lib/xylem/server or ~/.local/state/xylem/server)',
    )
    .option('--yes', 'install a service that starts with this machine, without a question')
    .addOption(new Option('--quiet').hideHelp())
    .action(async (_: unknown, self: Command) => {
      const { runServer } = await import('./commands/server.ts');
      await runServer(self.opts<ServerFlags>(), process.stderr.isTTY, (text) => terminal.note(text));
    });
}

/** Tokens, identities and the certificate authority. */
export function addAuthorityCommands(program: Command, terminal: Terminal): void {
  addTokenCommands(program, terminal);
  addIdentityCommands(program, terminal);
  addCaCommands(program, terminal);
}

function addTokenCommands(program: Command, terminal: Terminal): void {
  const tokens = group(program, 'tokens', 'join tokens');
  withAdminOptions(tokens.command('add'))
    .description('make a line that lets one agent or root proxy join; it is printed alone on standard output')
    .option('--leaf <name>', 'leaf cluster of the agent')
    .option('--role <role>', 'agent or proxy', 'agent')
    .option('--name <name>', 'only for this name; needed to replace an identity that is alive')
    .option('--ttl <lifetime>', 'for example 10m or 2h, at most 24h', TOKEN_TTL)
    .option('--source <cidr>', 'only from this address or network; may be repeated', append)
    .option('--json', 'as JSON, the token included')
    .action(async (options: TokenFlags, self: Command) => {
      const { json, ...rest } = options;
      if (options.role === 'registry') return printRegistryToken(terminal, json === true);
      const request = tokenRequest(rest);
      const added = await withRegistry(adminFlags(self), (registry) => addToken(registry, request));
      const { token, fingerprint, expiresAtMs, explanation } = added;
      if (json === true) {
        const expiresAt = new Date(expiresAtMs).toISOString();
        return terminal.out(`${JSON.stringify({ token, fingerprint, expiresAt }, null, 2)}\n`);
      }
      terminal.out(`${token}\n`);
      terminal.note(explanation);
    });
  withAdminOptions(tokens.command('ls'))
    .description('list the tokens that were not used yet')
    .option('--json', 'as JSON')
    .action(async (options: { json?: boolean }, self: Command) => {
      await show(terminal, self, (registry) => listTokens(registry, options.json === true, Date.now()));
    });
  withAdminOptions(tokens.command('kubernetes'))
    .description('in a pod of Kubernetes: keep a Secret with a token for each root proxy that has yet to join')
    .requiredOption('--secret <name>', 'of the Secret; each of its keys is the name of a pod')
    .requiredOption('--selector <labels>', 'labels of the root proxies')
    .action(async (options: HandOut, self: Command) => {
      await handOutTokens(adminFlags(self), options, (text) => terminal.note(text));
    });
  withAdminOptions(tokens.command('rm <token>'))
    .description('take a token back, by its fingerprint')
    .action(async (fingerprint: string, _: unknown, self: Command) => {
      await show(terminal, self, (registry) => removeToken(registry, fingerprint));
    });
}

interface TokenFlags {
  readonly source?: readonly string[];
  readonly role: string;
  readonly leaf?: string;
  readonly name?: string;
  readonly ttl: string;
  readonly json?: boolean;
}

function addIdentityCommands(program: Command, terminal: Terminal): void {
  const identities = group(program, 'identities', 'who has joined or logged in');
  withAdminOptions(identities.command('ls'))
    .description('list identities, with generation, end and revocations')
    .option('--json', 'as JSON')
    .action(async (options: { json?: boolean }, self: Command) => {
      await show(terminal, self, (registry) => listIdentities(registry, options.json === true, Date.now()));
    });
  withAdminOptions(identities.command('revoke <identity>'))
    .description('cut off leaf/berlin/agent/a1, proxy/p1 or user/alice, now')
    .option('--reason <text>', 'for the audit log and the lists', '')
    .action(async (identity: string, { reason }: { reason: string }, self: Command) => {
      const known = readIdentity(identity);
      await show(terminal, self, (registry) => revokeIdentity(registry, known, reason));
    });
}

function addCaCommands(program: Command, terminal: Terminal): void {
  const ca = group(program, 'ca', 'the certificate authority');
  withAdminOptions(ca.command('status'))
    .description('phase, roots, and who is behind')
    .option('--json', 'as JSON')
    .action(async (options: { json?: boolean }, self: Command) => {
      await show(terminal, self, (registry) => showAuthority(registry, options.json === true, Date.now()));
    });
  withAdminOptions(ca.command('rotate'))
    .description('one step forward in replacing the root; three steps are a whole rotation')
    .option('--force', 'although identities are behind and will be cut off')
    .action(async (options: { force?: boolean }, self: Command) => {
      await show(terminal, self, (registry) => rotateAuthority(registry, 'forward', options.force === true));
    });
  withAdminOptions(ca.command('rollback'))
    .description('one step back, at any time before the old root is gone')
    .action(async (_: unknown, self: Command) => {
      await show(terminal, self, (registry) => rotateAuthority(registry, 'back', false));
    });
}

function group(program: Command, name: string, description: string): Command {
  return program.command(name).description(description).helpCommand(false);
}

async function show(terminal: Terminal, self: Command, run: (registry: Registry) => Promise<string>): Promise<void> {
  terminal.out(await withRegistry(adminFlags(self), run));
}
