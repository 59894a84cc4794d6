/** `xylem connect --ssh`, the ProxyCommand of ssh. */
import { fstatSync, statSync } from 'node:fs';
import { constants, devNull, userInfo } from 'node:os';
import type { Duplex } from 'node:stream';
import { isatty } from 'node:tty';
import { errorMessage, formatTarget } from '@xylem/base';
import { Option } from 'commander';
import type { Command } from 'commander';
import { prepareLogout, requestSshSignature } from '@xylem/api';
import { loadClientConfig } from '@xylem/client/profiles/config';
import { sshWrapperPid } from '@xylem/client/terminal/config';
import type { ClientConfig } from '@xylem/client/profiles/config';
import { nameProfileInRemedies } from '@xylem/client/profiles/profiles';
import type { HostKeyAttestation, HostKeyListener } from '@xylem/client/dial/dialler';
import { proxyTo } from '@xylem/client/cluster/root-proxy-client';
import { savedConnectionFlags } from '@xylem/client/options/common';
import { CommandError } from '@xylem/client/terminal/exit';
import { readTarget } from '@xylem/client/terminal/parse-target';
import { closeStderr, StdioDuplex } from '@xylem/client/terminal/stdio';
import type { Terminal } from '@xylem/client/terminal/terminal';
import { connectTo } from '@xylem/client/dial/single-connection';
import type { DialHooks } from '@xylem/client/dial/dial-hooks';
import type { ConnectOptions } from '@xylem/client/dial/single-connection';
import { DialFactorPrompt } from '@xylem/client/access/second-factor';
import { terminationSignals } from '@xylem/client/terminal/signals';
import { flushClientTraces } from '@xylem/client/dial/tracing';
import { startSshSigner } from '../openssh/signer.ts';
import { readCachedSshLogin } from '../openssh/certificate-file.ts';
import { readSshLoginAnnouncement } from '../openssh/login-announcement.ts';
import { runAsProxyCommand } from '../openssh/proxy-command.ts';
import { explainUncertifiedLogin } from '../openssh/certificates.ts';
import { saveHostKey } from '../openssh/node-files.ts';
import { isBatchMode } from '../openssh/processes.ts';
import { isGeneratedConfigOff } from '../openssh/program.ts';
import { hashUser, recordProxyCommand } from '../openssh/sharing.ts';

/** Time for the server to close the connection after ssh has exited. */
const CLOSE_MS = 1_000;

export interface ConnectFlags {
  readonly login?: string | undefined;
  readonly checkLogin?: boolean | undefined;
  /**
   * The socket path on which to serve an SSH agent that signs port-bound logins. Other requests go to the user's SSH
   * agent at `ownAgent`.
   */
  readonly signer?: string | undefined;
  readonly ownAgent?: string | undefined;
}

/** Like `connectTo`, but also saves the host key and announces the login. `pid` is ssh's ProxyCommand. */
export async function connectForSsh(
  config: ClientConfig,
  address: string,
  socket: Duplex,
  note: (text: string) => void,
  { login, checkLogin, signer: path, ownAgent }: ConnectFlags,
  { pid, ...options }: ConnectOptions & { readonly pid: number },
): Promise<void> {
  const target = readTarget(address);
  const user = hashUser(config.identityDir);
  // Check the account here if `xylem ssh-prepare` could not. That command receives no account name on Windows.
  // Elsewhere, it cannot tell whether the user typed the local account's name or ssh used that name by default.
  if (checkLogin === true && login !== undefined && (process.platform === 'win32' || login === userInfo().username))
    await explainUncertifiedLogin(config, formatTarget(target), login, note);
  // Do not announce an account that the policy does not grant. The agent would refuse the dial, although plain ssh
  // might be able to log in with the user's own key.
  const isOwnKey =
    checkLogin === true &&
    readCachedSshLogin(config.identityDir, formatTarget(target))?.logins.includes(login ?? '') !== true;
  const sshLogin = isOwnKey ? undefined : readSshLoginAnnouncement(config.identityDir, formatTarget(target), login);
  let attested: HostKeyAttestation | undefined;
  const onHostKey: HostKeyListener = (key, attestation) => {
    attested = attestation;
    const change = saveHostKey(config, address, key);
    if (change !== undefined) (options.alert ?? note)(`xylem: ${change}\n`);
    try {
      prepareLogout(config.identityDir);
      recordProxyCommand(config.identityDir, user, pid);
    } catch (error) {
      note(`xylem: warning: ${errorMessage(error)}; close this connection before another user logs in\n`);
    }
  };
  const sign = (data: Buffer): Promise<Buffer> => {
    const [attestation = '', nonce = ''] = [attested?.message, attested?.nonce].map((bytes) =>
      bytes?.toString('base64'),
    );
    const request = { target: formatTarget(target), attestation, nonce, data: data.toString('base64') };
    return requestSshSignature(config.identityDir, request, proxyTo).catch((error: unknown) => {
      note(`xylem: the registry did not sign the login: ${errorMessage(error)}\n`);
      throw error;
    });
  };
  const stop =
    path === undefined || sshLogin === undefined
      ? undefined
      : await startSshSigner({ path, ownAgent, certificate: sshLogin.certificate, sign });
  await connectTo(config, target, socket, note, { ...options, onHostKey, sshLogin })
    .finally(stop)
    .catch((error: unknown) => {
      // The ProxyCommand prints this error itself. It keeps its class, on which the background client acts.
      if (error instanceof CommandError) error.message = nameProfileInRemedies(error.message, config.identityDir);
      throw error;
    });
}

export function addSshConnectOptions(command: Command): void {
  command
    .option('--ssh', "also save the node's SSH host key for ssh to verify (used by xylem ssh-config)")
    .option(
      '--login <account>',
      'with --ssh, fail early if this Unix account does not exist on the node (used by xylem ssh)',
    )
    .addOption(new Option('--check-login').hideHelp())
    .addOption(new Option('--signer <socket>').hideHelp())
    .addOption(new Option('--own-agent <socket>').hideHelp());
}

export function runSshConnect(
  address: string,
  self: Command,
  terminal: Terminal,
  hooks: readonly DialHooks[],
): Promise<void> {
  const socket = new StdioDuplex();
  const isDiscarded = process.platform !== 'win32' && fstatSync(2).rdev === statSync(devNull).rdev;
  const stderr = isatty(2) ? 'terminal' : isDiscarded ? 'discarded' : 'other';
  // A person who tries the command in a terminal must be able to interrupt it.
  const signals = isatty(0) ? terminationSignals() : leaveSignalsToSsh(socket, isDiscarded);
  const command = {
    pid: process.pid,
    wrapperPid: sshWrapperPid(),
    stderr,
    socket,
    note: (text: string) => terminal.note(text),
  } as const;
  return runAsProxyCommand(command, async (note, alert) => {
    const flags = savedConnectionFlags(self);
    // Validate the target first, so that its error takes precedence over a configuration error.
    readTarget(address);
    const config = loadClientConfig(flags);
    const prompt = new DialFactorPrompt(config, alert, true);
    const renew: DialFactorPrompt['renew'] = async (...refusal) => !isSshUnattended() && prompt.renew(...refusal);
    const options = { pid: process.pid, hooks, signals, alert, factorPrompt: { renew } };
    await connectForSsh(config, address, socket, note, self.opts<ConnectFlags>(), options);
  });
}

/**
 * Whether nobody can answer a prompt. `xylem exec` does not count: it sets BatchMode only to suppress ssh's own
 * prompts, and still waits for a login or a second factor.
 */
export function isSshUnattended(): boolean {
  const isExec = isGeneratedConfigOff() && sshWrapperPid() === undefined;
  return !isExec && isBatchMode();
}

/**
 * Defers signals until ssh has closed the connection. The terminal's signals reach this process too, but ssh may ignore
 * them, as under nohup or sftp, or may have moved the connection to the background. Returns the signals that must still
 * reset the connection immediately.
 */
function leaveSignalsToSsh(socket: StdioDuplex, isShared: boolean): readonly NodeJS.Signals[] {
  const deferred = ['SIGHUP', 'SIGINT', 'SIGQUIT', ...(isShared ? (['SIGTERM'] as const) : [])] as const;
  const signalled = new Promise<NodeJS.Signals>((resolve) => deferred.forEach((each) => process.on(each, resolve)));
  const closed = new Promise((resolve) => process.stdin.once('end', resolve));
  if (isShared) process.on('SIGTSTP', () => undefined);
  // Start reading, because standard input emits `end` only while it is being read.
  socket.read(0);
  void Promise.all([signalled, closed]).then(([signal]) => {
    process.exitCode ??= 128 + constants.signals[signal];
    // Close standard error, so that the program that ran ssh does not wait for the round trips that close the
    // connection.
    if (socket.hasWritten && sshWrapperPid() !== undefined) closeStderr();
    // Exit immediately if the connection is not open yet, because this process may be prompting at the terminal.
    const isWaiting = !socket.hasWritten && signal !== 'SIGHUP';
    setTimeout(() => void flushClientTraces().then(() => process.exit()), isWaiting ? 0 : CLOSE_MS).unref();
  });
  return isShared ? [] : ['SIGTERM'];
}
