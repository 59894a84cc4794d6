import { renameSync, writeFileSync } from 'node:fs';
import { userInfo } from 'node:os';
import { basename, dirname, isAbsolute, join } from 'node:path';
import { escapeUnprintable } from '@xylem/base';
import { windowsSshCommand } from '@xylem/platform';
import { makePrivateDirectory, readIdentityMetadata } from '@xylem/pki';
import type { Command } from 'commander';
import { openIdentity } from '@xylem/client/cluster/root-proxy-client';
import { loadProfileConfig } from '@xylem/client/profiles/config';
import { sshAgentSocket } from '@xylem/client/terminal/config';
import { completeNodeName } from '@xylem/client/cluster/short-names';
import { profileAt, selectLogin } from '@xylem/client/profiles/profiles';
import { CommandError, STATUS } from '@xylem/client/terminal/exit';
import { connectionFlags } from '@xylem/client/options/common';
import { canPrompt } from '@xylem/client/terminal/prompt';
import { ApprovalRequiredError, offerRequest } from '@xylem/client/access/request-offer';
import { shellCommand, sshConfigPath, sshProxyArguments } from '@xylem/client/terminal/quoting';
import type { Terminal } from '@xylem/client/terminal/terminal';
import { installedCommand } from '@xylem/client/host/self-command';
import { splitFullName, useTransportOf } from '@xylem/client/profiles/full-names';
import { readCachedNames } from '@xylem/client/cluster/name-cache';
import { findPortBound } from '../openssh/certificate-file.ts';
import type { CachedSshLogin } from '../openssh/certificate-file.ts';
import { createSignerPath } from '../openssh/signer.ts';
import { findSshProgram, isOpenSshBefore, querySshSettings, readUserSshSettings } from '../openssh/program.ts';
import type { SshSettings } from '../openssh/program.ts';
import { assertLoginAllowed, renewalTimeMs, sshLogin } from '../openssh/certificates.ts';
import { displayName, normalizeTarget, sshFilePath } from '../openssh/node-files.ts';
import {
  certificateFirstOptions,
  certificateOptions,
  controlOptions,
  hostKeyOptions,
  routeOptions,
  userOption,
} from '../openssh/options.ts';
import type { SshOption, SshSetup } from '../openssh/options.ts';
import { loadSshSetup } from '../openssh/setup.ts';
import { stopOutdatedSharing } from '../openssh/sharing.ts';
import { prepareLauncher, preconnectResident } from '../openssh/launcher.ts';
import { runPlan, runProgram } from '../openssh/plan.ts';
import { findOpenPlanCache } from '../openssh/plan-cache.ts';

/** Overrides the settings in the user's ssh configuration that do not suit a run on many nodes. */
const UNATTENDED_OPTIONS = [
  ['BatchMode', 'yes'],
  ['ClearAllForwardings', 'yes'],
  ['ForwardAgent', 'no'],
  ['ControlPath', 'none'],
] as const;

/**
 * Returns the SSH setup for a host name, and the name without the profile's DNS suffix. If the name has such a suffix,
 * the suffix selects the profile.
 */
function selectSetup(self: Command, host: string): { readonly setup: SshSetup; readonly name: string } {
  const full = splitFullName(host);
  if (full === undefined) return { setup: loadSshSetup(self), name: host };
  const { name, profile } = full;
  if (profileAt(selectLogin(connectionFlags(self)).identityDir)?.name === profile.name)
    return { setup: loadSshSetup(self), name };
  useTransportOf(profile);
  return {
    setup: { config: loadProfileConfig(profile), xylem: [...installedCommand(), `--profile=${profile.name}`] },
    name,
  };
}

/**
 * Plans the connection, runs the system's ssh and resolves with its exit status. Rejects with a CommandError if the
 * policy does not allow the login name.
 */
async function runSsh(self: Command, args: readonly string[], note: (text: string) => void): Promise<number> {
  const cache = findOpenPlanCache();
  const settings = cache?.settings ?? querySshSettings(args, 'inherit');
  if (typeof settings === 'number') return settings;
  const asked = readDestination(settings);
  const { port } = asked;
  const { setup, name: typed } = selectSetup(self, asked.host);
  preconnectResident(setup.xylem, !typed.includes('.'));
  await stopOutdatedSharing(setup.config.identityDir);
  const guess = prefetchCertificate(setup, typed, asked, note);
  const host = await completeNodeName(setup.config, typed, 'reachable-first', Number(port));
  const target = normalizeTarget(`${host}:${port}`);
  const prefetched = guess?.target === target ? guess.login : undefined;
  const { login, as, loginOptions } = await resolveLoginOrRequest(setup, target, asked, note, prefetched);
  // If a ControlPath argument has no % tokens, keep it unchanged, because another program may expect the socket at
  // exactly that path.
  const hasLiteralControlPath = args.some((arg) => /^(?:-o *)?ControlPath[ =][^%]*$/i.test(arg));
  const options = [
    ...loginOptions,
    ...hostKeyOptions(settings),
    ...(login === undefined || login.portBound !== undefined
      ? []
      : certificateFirstOptions(setup.config, target, settings)),
    ...(hasLiteralControlPath ? [] : controlOptions(setup.config, target, settings('controlpath'))),
    ...(host === typed ? [] : [['HostName', host]]),
  ].map(([name, value]) => `${name}=${value}`);
  const rejection = login === undefined ? '' : formatLoginRejected(target, as, login);
  const plan = { identityDir: setup.config.identityDir, target, options, rejection };
  const expiresAtMs =
    login === undefined ? 0 : Math.min(renewalTimeMs(login), readIdentityMetadata(plan.identityDir)?.notAfterMs ?? 0);
  const status = runPlan(plan, args, settings, note);
  // Save the plan while ssh connects. A port-bound login needs a new socket for its signer every time.
  if (login !== undefined && login.portBound === undefined) cache?.save(plan, expiresAtMs);
  return status;
}

/**
 * For a name without a site, guesses the node from the cache and requests its certificate while the name is being
 * resolved.
 */
function prefetchCertificate(
  { config }: SshSetup,
  name: string,
  { port, user }: Destination,
  note: (text: string) => void,
): { readonly target: string; readonly login: Promise<CachedSshLogin | undefined> } | undefined {
  if (name.includes('.')) return undefined;
  const isMatch = (node: string): boolean => node.split('.').includes(name);
  const [only, second] = readCachedNames(config.identityDir).nodes.filter(isMatch);
  if (only === undefined || second !== undefined) return undefined;
  const target = `${only}:${port}`;
  const login = sshLogin(config, target, note, user);
  // Avoid an unhandled rejection, because nothing awaits the promise if the guess is wrong.
  login.catch(() => undefined);
  return { target, login };
}

interface ResolvedLogin {
  readonly login: CachedSshLogin | undefined;
  /** The account to log in as. */
  readonly as: string;
  readonly loginOptions: readonly SshOption[];
}

/**
 * Like `resolveLogin`, but if the login needs approval and there is a terminal, offers to request access and waits for
 * the approval.
 */
async function resolveLoginOrRequest(
  setup: SshSetup,
  target: string,
  destination: Destination,
  note: (text: string) => void,
  prefetched?: Promise<CachedSshLogin | undefined>,
): Promise<ResolvedLogin> {
  try {
    return await resolveLogin(setup, target, destination, note, prefetched);
  } catch (error) {
    if (!(error instanceof ApprovalRequiredError) || destination.isBatchMode || !canPrompt()) throw error;
    await offerRequest(setup.config, error, note);
    return resolveLogin(setup, target, destination, note);
  }
}

/** Obtains a certificate and chooses the account. Rejects with a CommandError if the policy does not allow the login. */
async function resolveLogin(
  setup: SshSetup,
  target: string,
  { user, agent, settings }: Pick<Destination, 'user' | 'agent' | 'settings'>,
  note: (text: string) => void,
  prefetched?: Promise<CachedSshLogin | undefined>,
): Promise<ResolvedLogin> {
  openIdentity(setup.config).close();
  const login = await (prefetched ?? sshLogin(setup.config, target, note, user));
  const as = user ?? login?.logins[0] ?? userInfo().username;
  if (login !== undefined) await assertLoginAllowed(setup.config, login, target, as);
  // A port-bound account is granted on only one port of the node. If the server trusts only the node's CA, such a login
  // must be signed through the SSH agent that the ProxyCommand provides.
  const signer =
    process.platform !== 'win32' && findPortBound(login, as) !== undefined && !isOpenSshBefore(8, 9)
      ? createSignerPath()
      : undefined;
  const signerFlags =
    signer === undefined ? [] : ['--signer', signer, ...(agent === undefined ? [] : ['--own-agent', agent])];
  const loginOptions = [
    userOption(as),
    ...(login === undefined ? [] : certificateOptions(setup.config, target, login, as, settings)),
    ...(signer === undefined
      ? []
      : ([
          ['IdentityAgent', sshConfigPath(dirname(signer), basename(signer))],
          ['IdentitiesOnly', 'no'],
          // Disable host certificates, because the signed login must contain the plain host key that the Xylem agent
          // attests.
          ['HostKeyAlgorithms', '-*-cert-v01@openssh.com'],
        ] as const)),
    ...routeOptions(
      setup,
      target,
      login && sshProxyArguments(['--login', as, ...signerFlags]),
      prepareLauncher(setup.xylem),
      settings,
    ),
  ];
  return { login, as, loginOptions };
}

/**
 * Returns an ssh command line that never prompts, to which the caller appends the remote command. Rejects like
 * `resolveLogin`.
 */
export async function prepareUnattendedSsh(
  setup: SshSetup,
  { host, port, user }: { readonly host: string; readonly port: number; readonly user: string | undefined },
  note: (text: string) => void,
): Promise<readonly [program: string, ...args: string[]]> {
  const { loginOptions } = await resolveLogin(
    setup,
    normalizeTarget(`${host}:${port}`),
    { user, agent: sshAgentSocket(), settings: readUserSshSettings() },
    note,
  );
  const noRemoteCommand = isOpenSshBefore(7, 6) ? [] : [['RemoteCommand', 'none'] as const];
  const options = [
    ...loginOptions,
    ...hostKeyOptions(readUserSshSettings(host)),
    ...UNATTENDED_OPTIONS,
    ...noRemoteCommand,
  ].flatMap(([name, value]) => ['-o', `${name}=${value}`]);
  return [findSshProgram('ssh'), ...options, '-T', '-p', String(port), '--', host];
}

function formatLoginRejected(target: string, as: string, login: CachedSshLogin): string {
  const node = displayName(target);
  if (findPortBound(login, as) !== undefined)
    return `xylem: ${node} rejected the login as ${escapeUnprintable(as)}, which the policy allows on only this port of the node. Unless the cause is shown above, check that the account exists, and that the SSH server trusts the CA keys that xylem ssh-authority ${target} prints\n`;
  const other = login.logins.find((name) => name !== as);
  const choice =
    other === undefined
      ? ''
      : `. You may also log in as ${other}: xylem ssh ${`${other}@${node}`.replace(/^(.*):(\d+)$/, '-p $2 $1')}`;
  return `xylem: ${node} rejected the login as ${escapeUnprintable(as)}. Unless the cause is shown above, check that the account exists and that the SSH server was reloaded after xylem join --ssh; sudo xylem doctor on that machine checks its CA keys. If the agent joined without --ssh, xylem ssh-authority ${node} prints the CA keys that the server must trust${choice}\n`;
}

/** Runs the system's scp with `xylem ssh` as its transport, and resolves with its exit status. */
async function runScp(self: Command, args: readonly string[]): Promise<number> {
  // Without a colon, scp would silently copy to a local file named after the node.
  if (args.length > 1 && !args.some((arg) => arg.includes(':'))) {
    throw new CommandError(
      STATUS.usage,
      'no remote path given; add a colon after the node name: xylem scp report.pdf web.berlin:',
    );
  }
  // Choose the setup by a short host name if there is one, because short names depend on the selected profile. `xylem
  // ssh` finds the profile of each full name by itself.
  const hosts = args.flatMap((arg) => /^(?:[^/:]*@)?([^/:@]+):/.exec(arg)?.[1] ?? []);
  const { config, xylem } = selectSetup(
    self,
    hosts.find((host) => splitFullName(host) === undefined) ?? hosts[0] ?? '',
  ).setup;
  openIdentity(config).close();
  // On Windows, scp copies a quoted -S value to the start of a command line, so the value can include arguments.
  if (process.platform === 'win32') return runProgram('scp', ['-S', windowsSshCommand([...xylem, 'ssh']), ...args]);
  // Elsewhere, scp -S takes a program without arguments, so write a wrapper script.
  const program = sshFilePath(config, 'ssh');
  makePrivateDirectory(join(config.identityDir, 'ssh'));
  writeFileSync(`${program}.${process.pid}`, `#!/bin/sh\nexec ${shellCommand(xylem)} ssh "$@"\n`, {
    mode: 0o700,
  });
  renameSync(`${program}.${process.pid}`, program);
  return runProgram('scp', ['-S', program, ...args]);
}

interface Destination {
  readonly host: string;
  readonly port: string;
  /** Login name, or undefined if none was specified. */
  readonly user: string | undefined;
  /** Whether the user has told ssh never to prompt. */
  readonly isBatchMode: boolean;
  /** The socket of the SSH agent that ssh would use. */
  readonly agent: string | undefined;
  readonly settings: SshSettings;
}

/** Reads the destination from the output of `ssh -G`. Throws a CommandError if the host name includes a port. */
function readDestination(settings: SshSettings): Destination {
  const valueOf = (keyword: string): string => settings(keyword) ?? '';
  const host = valueOf('hostname');
  const [, name, port] = /^([^:]+):(\d+)$/.exec(host) ?? [];
  if (name !== undefined) {
    throw new CommandError(
      STATUS.usage,
      `ssh takes the port as an option: xylem ssh -p ${port} ${escapeUnprintable(name)}`,
    );
  }
  const agent = valueOf('identityagent');
  return {
    agent: isAbsolute(agent) ? agent : agent === 'none' ? undefined : sshAgentSocket(),
    host,
    port: valueOf('port'),
    user: settings('user'),
    settings,
    isBatchMode: valueOf('batchmode') === 'yes',
  };
}

/** Registers `xylem ssh` and `xylem scp`. */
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
      process.exitCode = await runSsh(self, args, note);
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
      process.exitCode = await runScp(self, args);
    });
}

const SSH_EXAMPLES = `
Runs the system's ssh with a short-lived certificate. Options after "ssh" are passed to ssh; put xylem options before it.

Examples:
  xylem ssh web.berlin                   open a shell on node "web" at site "berlin"
  xylem ssh web                          the same, if no other site has a node "web"
  xylem ssh prod-web-1                   open a shell on the only SSH node of site "prod-web-1"
  xylem ssh root@web.berlin uptime       run a command as root
  xylem --timeout 30s ssh -v web.berlin  pass --timeout to xylem and -v to ssh`;

const SCP_EXAMPLES = `
Runs the system's scp. Options after "scp" are passed to scp; put xylem options before it.

Examples:
  xylem scp report.pdf web.berlin:       upload a file to your home directory
  xylem scp -r web.berlin:/var/log .     download a directory`;
