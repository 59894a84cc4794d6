import { execFile } from 'node:child_process';
import { existsSync } from 'node:fs';
import { hostname } from 'node:os';
import { promisify } from 'node:util';
import { errorMessage, foldCase } from '@xylem/base';
import { requestSshCertificate } from '@xylem/api';
import { listInterfaceAddresses, parseAddress } from '@xylem/net';
import { proxyTo } from '@xylem/client/cluster/root-proxy-client';
import { promptYesNo, canPrompt } from '@xylem/client/terminal/prompt';
import type { NodeEntry } from '@xylem/client/host/nodes';
import { hasAccountHelper, installAccountHelper, removeAccountHelper } from './account-creation-units.ts';
import { exemptAgentFromPenalties } from './penalties.ts';
import { trustAuthorities } from './trust.ts';

const SSH_PORT = 22;
export const SSHD_CONFIG = '/etc/ssh/sshd_config';
const LOOPBACK = /^(?:127\.\d+\.\d+\.\d+|localhost|::1)$/;
const COMMAND_TIMEOUT_MS = 10_000;
const run = promisify(execFile);

export interface SshLoginSetupOptions {
  /** The value of `--ssh`. If it is undefined, the user is prompted. */
  readonly ssh: boolean | undefined;
  /** The value of `--create-accounts`. If both this and `ssh` are undefined, the user is prompted. */
  readonly createAccounts: boolean | undefined;
  readonly nodes: readonly NodeEntry[];
  readonly leaf: string;
  /** The agent's identity directory. */
  readonly directory: string;
  /** CA keys that stay trusted besides those of `nodes`. */
  readonly kept?: readonly string[];
}

export interface SshAccountSettings {
  readonly onMissing: 'report' | 'create';
  readonly authoritiesFile: string;
  readonly helperSocket?: string;
}

/**
 * Configures the local SSH server to accept Xylem logins, if the user agrees. Failures are reported but are not fatal.
 * Returns the agent's account settings, or undefined if the SSH server was not configured.
 */
export async function offerSshLogins(
  options: SshLoginSetupOptions,
  note: (text: string) => void,
): Promise<SshAccountSettings | undefined> {
  const { ssh, nodes, leaf, directory } = options;
  const own = findLocalSshNodes(nodes, leaf);
  const obstacle = findSshdObstacle(own);
  if (obstacle !== undefined) {
    if (ssh === true)
      note(`--ssh changed nothing: ${obstacle}; to set an SSH server up by hand: xylem ssh-authority NODE\n`);
    return undefined;
  }
  const question = `allow SSH access to ${own.join(' and ')} with Xylem logins?`;
  if (!(ssh ?? (canPrompt() && (await promptYesNo(question, note))))) return undefined;
  try {
    // Each node has its own SSH CA.
    const answers = await Promise.all(
      own.map((node) => requestSshCertificate(directory, `${node}:${SSH_PORT}`, proxyTo)),
    );
    const lines = [...(options.kept ?? []), ...answers.flatMap(({ authorities }) => authorities)];
    const { keysFile, needsReload, warnings } = await trustAuthorities(SSHD_CONFIG, { owner: directory, lines });
    const penalties = await exemptAgentFromPenalties(SSHD_CONFIG);
    const isActive = !(needsReload || penalties.kind === 'added') || (await reloadSshd());
    note(
      `the SSH server accepts Xylem logins (CA keys added to ${keysFile})${isActive ? '' : ' once the SSH server is reloaded, for example: service ssh reload'}\n`,
    );
    if (penalties.kind === 'added') note(`the agent is exempt from PerSourcePenalties (${penalties.file})\n`);
    if (penalties.kind === 'manual') note(`warning: ${penalties.warning}\n`);
    for (const warning of warnings) note(`warning: ${warning}\n`);
    return await offerAccountCreation(options, keysFile, note);
  } catch (error) {
    note(`SSH logins were not set up: ${errorMessage(error)}; to set them up by hand: xylem ssh-authority ${own[0]}\n`);
    return undefined;
  }
}

/** Returns the full names of the nodes whose port 22 is this machine's SSH server. */
export function findLocalSshNodes(nodes: readonly NodeEntry[], leaf: string): readonly string[] {
  return nodes
    .filter(({ ports }) => ports.some(({ port, address }) => port === SSH_PORT && isOwnSshServer(address)))
    .map(({ name }) => `${foldCase(name)}.${leaf}`);
}

function isOwnSshServer(address: string): boolean {
  const { host = '', port } = parseAddress(address, SSH_PORT) ?? {};
  if (port !== SSH_PORT) return false;
  if (LOOPBACK.test(host) || foldCase(host) === foldCase(hostname())) return true;
  return listInterfaceAddresses()?.some((own) => own.address === host) === true;
}

/**
 * Turns account creation off. If accounts were already created, keeps the account helper installed, so that it can lock
 * them when their users are removed.
 */
async function stopAccountCreation(
  directory: string,
  authoritiesFile: string,
  note: (text: string) => void,
): Promise<SshAccountSettings> {
  const settings = { onMissing: 'report', authoritiesFile } as const;
  if (!hasAccountHelper(directory)) return settings;
  const { readCreatedAccounts } = await import('../../agent/accounts/unix-accounts.ts');
  if ((await readCreatedAccounts()).length === 0) {
    await removeAccountHelper(directory);
    return settings;
  }
  const helperSocket = await installAccountHelper(directory, authoritiesFile, { lockOnly: true });
  note(
    'accounts are no longer created; the account helper stays installed to lock existing accounts when their users are removed or disabled\n',
  );
  return { ...settings, helperSocket };
}

async function offerAccountCreation(
  { ssh, createAccounts, directory }: SshLoginSetupOptions,
  authoritiesFile: string,
  note: (text: string) => void,
): Promise<SshAccountSettings> {
  if (process.platform !== 'linux') return { onMissing: 'report', authoritiesFile };
  const question = 'create a Unix account when a permitted user first logs in?';
  // With --ssh the join must not prompt, so account creation is enabled only by --create-accounts.
  const isWanted = createAccounts ?? (ssh === undefined && canPrompt() && (await promptYesNo(question, note)));
  try {
    if (!isWanted) return await stopAccountCreation(directory, authoritiesFile, note);
    const hasSystemd = existsSync('/run/systemd/system');
    const helper = hasSystemd ? { helperSocket: await installAccountHelper(directory, authoritiesFile) } : {};
    note(`missing accounts are created on first login${hasSystemd ? '' : ', as long as the agent runs as root'}\n`);
    return { onMissing: 'create', authoritiesFile, ...helper };
  } catch (error) {
    note(`warning: the helper that creates accounts could not be configured: ${errorMessage(error)}\n`);
    return { onMissing: 'report', authoritiesFile };
  }
}

/**
 * Returns the reason why sshd cannot be configured, if any. `own` lists the nodes that point to the local SSH server.
 */
export function findSshdObstacle(own: readonly string[]): string | undefined {
  if (own.length === 0)
    return 'no node points to port 22 of this machine (to expose another port as 22, use --node web:22=127.0.0.1:2222)';
  if (process.platform === 'win32') return 'the SSH server of Windows is not configured automatically';
  if (process.getuid?.() !== 0) return 'configuring the SSH server requires root (use sudo)';
  return existsSync(SSHD_CONFIG) ? undefined : `this machine has no ${SSHD_CONFIG}`;
}

/** Reloads sshd and reports whether that worked. The service name and the init system vary between distributions. */
export async function reloadSshd(): Promise<boolean> {
  // No reload is needed on macOS, where launchd starts a new sshd for every connection.
  if (process.platform === 'darwin') return true;
  for (const [program, ...args] of [
    ['systemctl', 'reload', 'ssh'],
    ['systemctl', 'reload', 'sshd'],
    ['service', 'ssh', 'reload'],
    ['service', 'sshd', 'reload'],
  ] as const) {
    const reload = run(program, args, { timeout: COMMAND_TIMEOUT_MS });
    if (
      await reload.then(
        () => true,
        () => false,
      )
    )
      return true;
  }
  return false;
}
