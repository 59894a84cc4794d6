/** `xylem connect --ssh`, the ProxyCommand of ssh. */
import { userInfo } from 'node:os';
import type { Duplex } from 'node:stream';
import { errorMessage, formatTarget } from '@xylem/base';
import { Option } from 'commander';
import type { Command } from 'commander';
import { requestSshSignature } from '@xylem/api';
import { loadClientConfig, sshWrapperPid } from '@xylem/client/profiles/config';
import type { ClientConfig } from '@xylem/client/profiles/config';
import type { HostKeyAttestation, HostKeyListener } from '@xylem/client/dial/dialler';
import { proxyTo } from '@xylem/client/cluster/root-proxy-client';
import { savedConnectionFlags } from '@xylem/client/options/common';
import { readTarget } from '@xylem/client/terminal/parse-target';
import { StdioDuplex } from '@xylem/client/terminal/stdio';
import type { Terminal } from '@xylem/client/terminal/terminal';
import { connectTo } from '@xylem/client/dial/single-connection';
import type { DialHooks } from '@xylem/client/dial/dial-hooks';
import { startSshSigner } from '../openssh/signer.ts';
import { readCachedSshLogin } from '../openssh/certificate-file.ts';
import { readSshLoginAnnouncement } from '../openssh/login-announcement.ts';
import { runAsProxyCommand } from '../openssh/proxy-command.ts';
import { explainUncertifiedLogin } from '../openssh/certificates.ts';
import { saveHostKey } from '../openssh/node-files.ts';

export interface ConnectFlags {
  readonly login?: string;
  readonly checkLogin?: boolean;
  /** Where `xylem ssh` expects the agent that signs a port-bound login, and the user's own agent behind it. */
  readonly signer?: string | undefined;
  readonly ownAgent?: string | undefined;
}

/** Like `connectTo`, but also saves the host key and announces the login. */
export async function connectForSsh(
  config: ClientConfig,
  address: string,
  socket: Duplex,
  note: (text: string) => void,
  { login, checkLogin, signer: path, ownAgent }: ConnectFlags,
  hooks: readonly DialHooks[],
): Promise<void> {
  const target = readTarget(address);
  // `xylem ssh-prepare` cannot tell whether the user typed the local account's name, and sees no account on Windows.
  if (checkLogin === true && login !== undefined && (process.platform === 'win32' || login === userInfo().username))
    await explainUncertifiedLogin(config, formatTarget(target), login, note);
  // The agent refuses an announced account that the policy lacks, but plain ssh may log in with the user's own key.
  const isOwnKey =
    checkLogin === true &&
    readCachedSshLogin(config.identityDir, formatTarget(target))?.logins.includes(login ?? '') !== true;
  const sshLogin = isOwnKey ? undefined : readSshLoginAnnouncement(config.identityDir, formatTarget(target), login);
  let attested: HostKeyAttestation | undefined;
  const onHostKey: HostKeyListener = (key, attestation) => {
    attested = attestation;
    saveHostKey(config, address, key);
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
  await connectTo(config, target, socket, note, { hooks, onHostKey, sshLogin }).finally(stop);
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
  const note = (text: string): void => terminal.note(text);
  const connect = async (openSocket: () => Duplex): Promise<void> => {
    const flags = savedConnectionFlags(self);
    // An invalid target is reported before an invalid configuration.
    readTarget(address);
    await connectForSsh(loadClientConfig(flags), address, openSocket(), note, self.opts<ConnectFlags>(), hooks);
  };
  const wrapperPid = sshWrapperPid();
  if (wrapperPid !== undefined) return runAsProxyCommand(wrapperPid, note, (socket) => connect(() => socket));
  // ssh exits when its input closes, so keep that open until the cause of a reset is known.
  let socket: StdioDuplex | undefined;
  return connect(() => (socket = new StdioDuplex().forSsh().keepOpenOnError())).finally(() => socket?.closeStreams());
}
