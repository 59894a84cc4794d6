import { spawn, spawnSync } from 'node:child_process';
import {
  accessSync,
  constants as fileModes,
  existsSync,
  readFileSync,
  renameSync,
  statSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs';
import { constants, homedir, userInfo } from 'node:os';
import { join, resolve as resolvePath } from 'node:path';
import { printable } from '@xylem/base';
import {
  EnrolmentError,
  KeyFileError,
  askForSshCertificate,
  hasIdentity,
  makePrivateDirectory,
  readIdentityFacts,
  sshKeyLine,
  writeKeyFile,
} from '@xylem/trust/pki';
import type { SshLogin } from '@xylem/trust/pki';
import type { Command } from 'commander';
import * as z from 'zod';
import { openIdentity, proxyTo } from '../client/root-proxy-client.ts';
import { flagArguments, loadClientConfig, searchPath, sshEnvironment } from '../client/config.ts';
import type { ClientConfig } from '../client/config.ts';
import { CommandError, STATUS } from '../terminal/exit.ts';
import { program as ownProgram } from '../host/systemd.ts';
import { flagsOf, withConnectionOptions } from './options.ts';
import { readTarget } from '../terminal/parse-target.ts';
import { shellCommand, sshConfigPath, sshProxyCommand } from '../terminal/quoting.ts';
import type { Terminal } from '../terminal/terminal.ts';

/** How OpenSSH is told to go through Xylem. */
export interface SshSetup {
  readonly config: ClientConfig;
  /** `xylem`, as ssh is to start it, with the flags that it needs; not quoted. */
  readonly xylem: readonly string[];
}

/** Sent by `xylem connect` to `xylem ssh` after it has reported a failed dial. */
export const DIAL_FAILED_SIGNAL = 'SIGALRM';

const SSH_PORT = 22;
/** A certificate that ends sooner is renewed first: a login takes seconds. */
const FRESH_MS = 90_000;
const SSH_FAILED = 255;
/** ssh's own, which it forgets as soon as it is told of another one. */
const OWN_KEYS = ['rsa', 'ecdsa', 'ecdsa_sk', 'ed25519', 'ed25519_sk'].map((kind) => `.ssh/id_${kind}`);
/** A user name that stands for none: so `ssh -G` shows whether the user or a configuration names one. */
const NOBODY = 'xylem-names-no-user';
const USER_CONFIGURATION = `Include ~/.ssh/config\nInclude /etc/ssh/ssh_config\nMatch all\n  User ${NOBODY}\n`;

const keptLogin = z.object({ issuedAtMs: z.int(), notAfterMs: z.int(), logins: z.array(z.string()) });
type KeptLogin = z.output<typeof keptLogin>;

/** Options of ssh_config for every node. `%h` and `%p` are for ssh to fill in. */
export function sshOptions({ config, xylem }: SshSetup): readonly (readonly [name: string, value: string])[] {
  const own = OWN_KEYS.filter((path) => existsSync(join(homedir(), path)));
  return [
    ['ProxyCommand', `${sshProxyCommand(xylem)} connect --ssh %h:%p`],
    ['UserKnownHostsFile', sshConfigPath(resolvePath(config.identityDir, 'ssh'), '%h:%p.known_hosts')],
    ['StrictHostKeyChecking', 'yes'],
    ['UpdateHostKeys', 'no'],
    ...own.map((path) => ['IdentityFile', `~/${path}`] as const),
  ];
}

/** The option beside `sshOptions` where there is a certificate. ssh finds that by its name, beside the key. */
export function loginOption({ config }: SshSetup): readonly [name: string, value: string] {
  return ['IdentityFile', sshConfigPath(resolvePath(config.identityDir, 'ssh'), '%h:%p')];
}

/**
 * Runs the system's ssh with these arguments and resolves with its exit status. Rejects with a CommandError when the policy does not give
 * the user the login name.
 */
export async function runSsh(setup: SshSetup, args: readonly string[], note: (text: string) => void): Promise<number> {
  const asked = whatSshMeans(args);
  if (typeof asked === 'number') return asked;
  const { target, user, hasLocalCommand } = asked;
  openIdentity(setup.config).close();
  const login = await sshLogin(setup.config, target, note);
  const as = user ?? login?.logins[0] ?? userInfo().username;
  if (login !== undefined) await assertMay(setup.config, login, target, as);
  const options = [
    // ssh splits an option's value at spaces, and interprets quotes in it.
    ['User', /[ '#]/.test(as) ? `"${as}"` : as] as const,
    ...(login === undefined ? [] : [loginOption(setup)]),
    ...sshOptions(setup),
    // ssh runs it once the server has let the user in.
    ...(hasLocalCommand
      ? []
      : [
          ['PermitLocalCommand', 'yes'],
          ['LocalCommand', `kill -USR2 ${process.pid}`],
        ]),
  ];
  let isIn = hasLocalCommand;
  process.once('SIGUSR2', () => (isIn = true));
  const before = knownSince(setup, target);
  const status = await runProgram('ssh', [...options.flatMap(([name, value]) => ['-o', `${name}=${value}`]), ...args]);
  // Or the user has given up at the question for a password.
  if (status !== 0 && !isIn && login !== undefined && knownSince(setup, target) !== before) {
    note(turnedAway(nameOf(target), as, login));
  }
  return status;
}

function turnedAway(node: string, as: string, { logins }: KeptLogin): string {
  const other = logins.find((name) => name !== as);
  const choice = other === undefined ? '' : `. You may also log in as ${other}: xylem ssh ${other}@${node}`;
  return `xylem: ${node} did not let ${printable(as)} in. It needs an account of that name, and an SSH server that was reloaded after xylem join --ssh; without --ssh, xylem ssh-authority ${node} prints what the server has to trust${choice}\n`;
}

/** Runs the system's scp, which logs in by `xylem ssh`. Resolves with its exit status. */
export async function runScp({ config, xylem }: SshSetup, args: readonly string[]): Promise<number> {
  // scp would copy to a file of that name on this machine, without a word.
  if (args.length > 1 && !args.some((arg) => arg.includes(':'))) {
    throw new CommandError(STATUS.usage, 'a colon ends the name of a node: xylem scp report.pdf web.berlin:');
  }
  openIdentity(config).close();
  // scp takes the name of a program, without arguments.
  const program = fileOf(config, 'ssh');
  makePrivateDirectory(join(config.identityDir, 'ssh'));
  writeFileSync(`${program}.${process.pid}`, `#!/bin/sh\nexec ${shellCommand(xylem)} ssh "$@"\n`, {
    mode: 0o700,
  });
  renameSync(`${program}.${process.pid}`, program);
  return runProgram('scp', ['-S', program, ...args]);
}

/** Resolves with the exit status, as a shell has it. */
async function runProgram(program: string, args: readonly string[]): Promise<number> {
  const child = spawn(program, args, { stdio: 'inherit', env: sshEnvironment() });
  let hasDialFailed = false;
  process.on(DIAL_FAILED_SIGNAL, () => {
    hasDialFailed = true;
    // ssh has not changed any terminal settings yet, so there is nothing for it to clean up.
    child.kill('SIGKILL');
  });
  // A terminal sends them to the program, too, which knows what to do.
  for (const signal of ['SIGINT', 'SIGQUIT'] as const) process.on(signal, () => undefined);
  for (const signal of ['SIGTERM', 'SIGHUP'] as const) process.on(signal, () => child.kill(signal));
  return new Promise<number>((resolve, reject) => {
    child.once('error', reject);
    child.once('exit', (code, signal) => {
      resolve(hasDialFailed ? SSH_FAILED : (code ?? 128 + (signal === null ? 0 : constants.signals[signal])));
    });
  });
}

/** For `Match exec`: resolves when there is a certificate with which this user may log in. @param text `alice@web.berlin:22` */
export async function prepareLogin(config: ClientConfig, text: string, note: (text: string) => void): Promise<void> {
  openIdentity(config).close();
  const at = text.lastIndexOf('@');
  const target = text.slice(at + 1);
  const login = await sshLogin(config, target, note);
  if (login === undefined) throw new CommandError(STATUS.unavailable, 'ssh goes on with your own keys');
  await assertMay(config, login, target, text.slice(0, Math.max(0, at)));
}

/** Writes down the host key that an agent vouches for, for the ssh that waits for it. */
export function keepHostKey(config: ClientConfig, target: string, key: Buffer): void {
  const { node, leaf, port } = readTarget(target);
  const name = port === SSH_PORT ? `${node}.${leaf}` : `[${node}.${leaf}]:${port}`;
  makePrivateDirectory(join(config.identityDir, 'ssh'));
  writeKeyFile(fileOf(config, `${node}.${leaf}:${port}`, '.known_hosts'), `${name} ${sshKeyLine(key, 'xylem')}\n`);
}

/** What a registry says of logins at a node: for its server's administrator. */
export async function askForAuthorities(config: ClientConfig, target: string): Promise<readonly string[]> {
  try {
    return (await askForSshCertificate(config.identityDir, targetOf(target), proxyTo)).authorities;
  } catch (error) {
    throw explained(error);
  }
}

interface Destination {
  readonly target: string;
  /** undefined where none is named. */
  readonly user: string | undefined;
  /** The user's configuration has a command for ssh to run after logging in. */
  readonly hasLocalCommand: boolean;
}

/** What the arguments say, or the exit status of an ssh that does not understand them. */
function whatSshMeans(args: readonly string[]): Destination | number {
  const asked = spawnSync(
    'sh',
    ['-c', 'printf %s "$0" | ssh -G -o LogLevel=ERROR -F /dev/stdin "$@"', USER_CONFIGURATION, ...args],
    {
      stdio: ['ignore', 'pipe', 'inherit'],
      encoding: 'utf8',
    },
  );
  if (asked.status === 127) throw new CommandError(STATUS.failed, "there is no ssh; install OpenSSH's client");
  if (asked.status !== 0) return asked.status ?? SSH_FAILED;
  const valueOf = (name: string): string => new RegExp(`^${name} (.*)$`, 'm').exec(asked.stdout)?.[1] ?? '';
  const [user, host] = [valueOf('user'), valueOf('hostname')];
  const [, name, port] = /^([^:]+):(\d+)$/.exec(host) ?? [];
  if (name !== undefined) {
    throw new CommandError(STATUS.usage, `ssh takes the port as an option: xylem ssh -p ${port} ${printable(name)}`);
  }
  return {
    target: targetOf(`${host}:${valueOf('port')}`),
    user: user === NOBODY ? undefined : user,
    hasLocalCommand: valueOf('permitlocalcommand') === 'yes',
  };
}

/**
 * What the policy gives the user at this node; its certificate is kept in a file. undefined where no registry gives one: the server may take
 * a key of the user's own. Rejects with a CommandError when the login has ended.
 */
async function sshLogin(
  config: Pick<ClientConfig, 'identityDir'>,
  target: string,
  note: (text: string) => void,
): Promise<KeptLogin | undefined> {
  const { identityDir } = config;
  // With certificates from elsewhere no registry is an authority.
  if (!hasIdentity(identityDir)) return undefined;
  const issuedAtMs = readIdentityFacts(identityDir)?.issuedAtMs ?? 0;
  const file = fileOf(config, target, '-cert.pub');
  const kept = readKept(file);
  const isOurs = kept?.issuedAtMs === issuedAtMs;
  if (isOurs && kept.notAfterMs > Date.now() + FRESH_MS) return kept;
  let answer: SshLogin;
  try {
    answer = await askForSshCertificate(identityDir, target, proxyTo);
  } catch (error) {
    const problem = explained(error);
    if (!(problem instanceof CommandError) || problem.status !== STATUS.unavailable) throw problem;
    if (isOurs && kept.notAfterMs > Date.now()) return kept;
    note(`xylem: ${problem.message}; ssh goes on with your own keys\n`);
    return undefined;
  }
  const { certificate, logins, notAfterMs, denial } = answer;
  if (certificate === '') throw new CommandError(STATUS.denied, denial);
  const made = { issuedAtMs, notAfterMs, logins };
  makePrivateDirectory(join(identityDir, 'ssh'));
  const key = fileOf(config, target);
  if (!existsSync(key)) symlinkSync(join('..', 'key.pem'), key);
  writeKeyFile(file, `# ${JSON.stringify(made)}\n${certificate}\n`);
  return made;
}

async function assertMay(config: ClientConfig, { logins }: KeptLogin, target: string, user: string): Promise<void> {
  if (logins.includes(user)) return;
  // Naming the login makes the registry audit the refusal. An older registry rejects this request.
  await askForSshCertificate(config.identityDir, `${user}@${target}`, proxyTo).catch(() => undefined);
  const remedy = 'an administrator can add it to the logins of a rule (xylem policy)';
  const detail = `the policy lets you log in to ${nameOf(target)} as ${logins.join(', ')}, not as ${printable(user)}`;
  throw new CommandError(STATUS.denied, `${detail}; ${remedy}`);
}

function readKept(file: string): KeptLogin | undefined {
  try {
    const [first = ''] = readFileSync(file, 'utf8').split('\n');
    return keptLogin.safeParse(JSON.parse(first.slice(1))).data;
  } catch {
    return undefined;
  }
}

/** What a registry said, or why it said nothing. */
export function explained(error: unknown): unknown {
  if (error instanceof KeyFileError) return new CommandError(STATUS.usage, `${error.message}; run: xylem login`);
  if (!(error instanceof EnrolmentError)) return error;
  const status = error.stage === 'answer' && error.final ? STATUS.denied : STATUS.unavailable;
  return new CommandError(status, error.remedy === '' ? error.message : `${error.message}; ${error.remedy}`);
}

function targetOf(text: string): string {
  const { node, leaf, port } = readTarget(text);
  return `${node}.${leaf}:${port === 0 ? SSH_PORT : port}`;
}

function nameOf(target: string): string {
  return target.replace(`:${SSH_PORT}`, '');
}

function fileOf({ identityDir }: Pick<ClientConfig, 'identityDir'>, target: string, suffix = ''): string {
  return join(identityDir, 'ssh', `${target}${suffix}`);
}

/** Changes when `xylem connect` has reached the node. */
function knownSince({ config }: SshSetup, target: string): number {
  return statSync(fileOf(config, target, '.known_hosts'), { throwIfNoEntry: false })?.mtimeMs ?? 0;
}

/** Registers `xylem ssh` and `xylem scp`, and the hidden `xylem ssh-login` that generated SSH configuration calls. */
export function addSshCommands(program: Command, terminal: Terminal): void {
  const note = (text: string): void => terminal.note(text);
  program
    .command('ssh')
    .usage('[ssh options] [user@]<node.site> [command]')
    .description('open an SSH session to a node')
    .addHelpText('after', SSH_EXAMPLES)
    .argument('<[user@]node.site...>')
    .allowUnknownOption()
    .passThroughOptions()
    .action(async (args: readonly string[], _: unknown, self: Command) => {
      process.exitCode = await runSsh(setupOf(self), args, note);
    });
  program
    .command('scp')
    .usage('[scp options] <source...> <destination>')
    .description('copy files to or from a node')
    .addHelpText('after', SCP_EXAMPLES)
    .argument('<file...>')
    .allowUnknownOption()
    .passThroughOptions()
    .action(async (args: readonly string[], _: unknown, self: Command) => {
      process.exitCode = await runScp(setupOf(self), args);
    });
  withConnectionOptions(program.command('ssh-login <user@node.site:port>', { hidden: true })).action(
    async (login: string, _: unknown, self: Command) => prepareLogin(loadClientConfig(flagsOf(self)), login, note),
  );
}

const SSH_EXAMPLES = `
Runs the system's ssh with a short-lived certificate. Options after "ssh" are passed to ssh; put xylem options before it.

Examples:
  xylem ssh web.berlin                   open a shell on node "web" at site "berlin"
  xylem ssh root@web.berlin uptime       run a command as root
  xylem --timeout 30s ssh -v web.berlin  pass --timeout to xylem and -v to ssh`;

const SCP_EXAMPLES = `
Runs the system's scp. Options after "scp" are passed to scp; put xylem options before it.

Examples:
  xylem scp report.pdf web.berlin:       upload a file to your home directory
  xylem scp -r web.berlin:/var/log .     download a directory`;

export function setupOf(self: Command): SshSetup {
  const flags = flagsOf(self);
  const xylem = [...ownCommand(), ...flagArguments(flags)];
  return { config: loadClientConfig(flags), xylem };
}

/** How another program starts this one: by its name where PATH has it, so that an update changes nothing. */
function ownCommand(): readonly string[] {
  const found = searchPath()
    .map((folder) => join(folder, 'xylem'))
    .find(isExecutable);
  if (found !== undefined) return [found];
  return ownProgram();
}

function isExecutable(file: string): boolean {
  try {
    accessSync(file, fileModes.X_OK);
    return true;
  } catch {
    return false;
  }
}
