import { VERSION } from '@xylem/service/version';
import { Argument, Command, CommanderError } from 'commander';
import { withRegistry } from './admin-client.ts';
import { addAuthorityCommands, addJoinCommand, addServerCommand } from './authority-commands.ts';
import { addBackupCommands } from './backup-commands.ts';
import { withRootProxy } from './client.ts';
import { addAuditCommands } from './commands/audit.ts';
import { SHELLS, completionScript } from './commands/completion.ts';
import type { Shell } from './commands/completion.ts';
import { connectTo, readTarget } from './commands/connect.ts';
import { diagnose } from './commands/doctor.ts';
import type { Finding } from './commands/doctor.ts';
import { diagnoseRegistry } from './commands/doctor-registry.ts';
import { listNodes } from './commands/list.ts';
import { keepHostKey } from './commands/ssh.ts';
import { showStatus } from './commands/status.ts';
import { loadClientConfig, opsEnvironment } from './config.ts';
import { addConnectionCommands } from './connection-commands.ts';
import { CommandError, STATUS } from './exit.ts';
import { addLegacyCommands } from './legacy/commands.ts';
import { normalizeInput } from './normalize-input.ts';
import { adminFlags, flagsOf, withAdminOptions, withConnectionOptions } from './options.ts';
import type { Terminal } from './options.ts';
import { awaitReady } from './machine/connected.ts';
import { SERVICES } from './services.ts';
import { addSshCommands } from './ssh-commands.ts';
import { StdioDuplex } from './stdio.ts';
import { addUserCommands } from './user-commands.ts';

const EXAMPLES = `
Examples
  xylem server            a root cluster on this machine; it prints what to type on the others: xylem join, xylem login
  xylem ssh web.berlin    an SSH session to node web of leaf cluster berlin
  xylem status            who holds which claim, what is missing and why
  xylem doctor            when something does not work

Defaults for --root and --identity-dir: ~/.config/xylem/client.yaml, which xylem login writes, or XYLEM_ROOT and XYLEM_IDENTITY_DIR.
Exit status: 0 done, 1 failed, 2 the command line or a file it names is wrong, 68 no such node or user,
  69 unavailable, 70 a bug, 75 try again later, 76 protocol error, 77 denied.`;

/** How long `xylem ready` waits. */
const READY_LIMIT_MS = 60_000;

/** In the order in which people come to need them. */
const GROUPS = new Map([
  ['Setting up:', ['server', 'join', 'login', 'logout', 'completion']],
  ['Reaching nodes:', ['ls', 'ssh', 'scp', 'forward', 'proxy', 'connect', 'publish', 'ssh-config', 'ssh-authority']],
  ['Seeing how it is:', ['doctor', 'status', 'ready', 'top', 'kill']],
  [
    'Administering, where xylem server or a registry runs:',
    ['tokens', 'users', 'policy', 'identities', 'ca', 'backup', 'restore', 'audit'],
  ],
  ['Services:', ['registry', 'root-proxy', 'leaf-agent']],
]);

/** The command line of `xylem`. Actions reject with CommandErrors. */
export function createProgram(terminal: Terminal): Command {
  const program = withConnectionOptions(new Command('xylem'))
    .description('Reach servers behind firewalls.')
    .version(VERSION, '--version', 'print the version')
    .helpOption('-h, --help', 'print this')
    .helpCommand(false)
    .showSuggestionAfterError()
    .configureOutput({
      writeOut: (text) => terminal.out(text),
      writeErr: (text) => terminal.note(text),
      outputError: (text, write) => write(text.replace(/^error: /, 'xylem: ')),
    })
    .addHelpText('after', EXAMPLES)
    .enablePositionalOptions()
    .exitOverride();
  addAccessCommands(program, terminal);
  addReady(program);
  addConnectionCommands(program, terminal);
  addSshCommands(program, terminal);
  for (const [name, description] of SERVICES) {
    program
      .command(name)
      .description(`${description} (xylem ${name} --help)`)
      .allowExcessArguments()
      .allowUnknownOption();
  }
  addServerCommand(program, terminal);
  addJoinCommand(program, terminal);
  addAuthorityCommands(program, terminal);
  addUserCommands(program, terminal);
  addBackupCommands(program, terminal);
  addAuditCommands(program, terminal);
  addCompletion(program, terminal);
  addLegacyCommands(program, terminal);
  normalizeInput(program);
  pointToHelp(program, 'xylem');
  return inGroups(program);
}

/** @param path As it is typed. */
function pointToHelp(command: Command, path: string): void {
  command.showHelpAfterError(`Try: ${path} --help`);
  for (const each of command.commands) pointToHelp(each, `${path} ${each.name()}`);
}

function inGroups(program: Command): Command {
  const order = [...GROUPS.values()].flat();
  // Help follows the order of this list, which commander types as read-only.
  const commands = program.commands as Command[];
  commands.sort((a, b) => order.indexOf(a.name()) - order.indexOf(b.name()));
  for (const [heading, names] of GROUPS) {
    for (const command of commands) if (names.includes(command.name())) command.helpGroup(heading);
  }
  return program;
}

/** Exit status of an error that came out of a command, and what to print on stderr; empty when commander did already. */
export function explain(error: unknown): { readonly status: number; readonly text: string } {
  if (error instanceof CommanderError) return { status: error.exitCode === 0 ? STATUS.ok : STATUS.usage, text: '' };
  if (error instanceof CommandError) return { status: error.status, text: `xylem: ${error.message}\n` };
  const isBug = !(error instanceof Error) || error instanceof TypeError || error instanceof ReferenceError;
  const text = error instanceof Error ? (isBug ? (error.stack ?? error.message) : error.message) : String(error);
  return { status: isBug ? STATUS.internal : STATUS.failed, text: `xylem: ${text}\n` };
}

function addAccessCommands(program: Command, terminal: Terminal): void {
  const command = (name: string, description: string): Command => {
    return withConnectionOptions(program.command(name)).description(description);
  };
  command('connect <node.leaf[:port]>', "carry standard input and output to a node, as for ssh's ProxyCommand")
    .option('--ssh', 'fetch the host key for the ssh that waits, as xylem ssh-config wants it')
    .action(async (address: string, options: { ssh?: boolean }, self: Command) => {
      const [target, config] = [readTarget(address), loadClientConfig(flagsOf(self))];
      const take = options.ssh === true ? (key: Buffer): void => keepHostKey(config, address, key) : undefined;
      await connectTo(config, target, new StdioDuplex(), (text) => terminal.note(text), take);
    });
  command('status', 'show the agent x proxy matrix')
    .option('--json', 'as JSON')
    .action(async (options: { json?: boolean }, self: Command) => {
      const config = loadClientConfig(flagsOf(self));
      const json = options.json === true;
      terminal.out(
        await withRootProxy(config, (root) => showStatus(root, config.timeoutMs, { json, color: terminal.color })),
      );
    });
  command('ls [leaf]', 'list the nodes that can be dialled')
    .option('--json', 'as JSON')
    .action(async (leaf: string | undefined, options: { json?: boolean }, self: Command) => {
      const config = loadClientConfig(flagsOf(self));
      const json = options.json === true;
      terminal.out(await withRootProxy(config, (root) => listNodes(root, config, { leaf: leaf ?? '', json })));
    });
  withAdminOptions(command('doctor', 'diagnose connectivity and configuration problems'))
    .addHelpText(
      'after',
      '\nWith --admin-dir it checks the registry instead: revocations, overdue renewals, CA rotation.',
    )
    .action(async (_: unknown, self: Command) => {
      let failures = 0;
      const found = (finding: Finding): void => {
        if (finding.state === 'fail') failures += 1;
        terminal.out(findingLine(finding));
      };
      const admin = adminFlags(self);
      if (admin.adminDir === undefined) await diagnose(loadClientConfig(flagsOf(self)), Date.now(), found);
      else await withRegistry(admin, (registry) => diagnoseRegistry(registry, Date.now(), found));
      if (failures > 0) throw new CommandError(STATUS.failed, `${failures} of the checks failed`);
    });
}

function addReady(program: Command): void {
  program
    .command('ready')
    .argument('[host:port]', 'ops.listen of the service (default: XYLEM_OPS_LISTEN)')
    .description('wait up to a minute until a service of this machine is ready for its work')
    .action(async (given: string | undefined) => {
      const ops = given ?? opsEnvironment();
      if (ops === undefined) {
        throw new CommandError(STATUS.usage, 'name the ops.listen of the service, such as 127.0.0.1:9101');
      }
      const lacking = await awaitReady(ops, READY_LIMIT_MS);
      if (lacking !== undefined) throw new CommandError(STATUS.temporary, `not ready: ${lacking}`);
    });
}

function addCompletion(program: Command, terminal: Terminal): void {
  program
    .command('completion')
    .description('print what completes commands and names of nodes: source <(xylem completion bash)')
    .addArgument(new Argument('<shell>').choices(SHELLS))
    .action((shell: Shell) => terminal.out(completionScript(shell, program)));
}

function findingLine({ state, what, text }: Finding): string {
  return `${state.padEnd(4)}  ${what}: ${text}\n`;
}
