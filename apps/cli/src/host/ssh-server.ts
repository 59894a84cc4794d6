import { execFile } from 'node:child_process';
import { existsSync } from 'node:fs';
import { promisify } from 'node:util';
import { messageOf } from '@xylem/base';
import { askForSshCertificate } from '@xylem/trust/pki';
import { askYes, canAsk } from '../terminal/prompt.ts';
import type { NodeEntry } from './nodes.ts';
import { trustAuthorities } from './sshd-trust.ts';

const SSH_PORT = 22;
const SSHD_CONFIG = '/etc/ssh/sshd_config';
const OWN_MACHINE = /^(?:127\.\d+\.\d+\.\d+|localhost|\[::1\]):22$/;
const COMMAND_TIMEOUT_MS = 10_000;
const run = promisify(execFile);

export interface SshServerWish {
  /** `--ssh`, or what a person answers. */
  readonly ssh: boolean | undefined;
  readonly nodes: readonly NodeEntry[];
  readonly leaf: string;
  /** Identity of the agent. */
  readonly folder: string;
}

/** Lets this machine's SSH server take logins of the root cluster, where a person wants that. What fails is said, and no more. */
export async function offerSshLogins(
  { ssh, nodes, leaf, folder }: SshServerWish,
  note: (text: string) => void,
): Promise<void> {
  const own = nodes
    .filter(({ ports }) => ports.some(({ port, address }) => port === SSH_PORT && OWN_MACHINE.test(address)))
    .map(({ name }) => `${name}.${leaf}`);
  const obstacle = obstacleTo(own);
  if (obstacle !== undefined) {
    if (ssh === true)
      note(`--ssh changed nothing: ${obstacle}; to set an SSH server up by hand: xylem ssh-authority NODE\n`);
    return;
  }
  const question = `may users log in to ${own.join(' and ')} by SSH with their Xylem login?`;
  if (!(ssh ?? (canAsk() && (await askYes(question, note))))) return;
  try {
    // Each node has an authority of its own.
    const answers = await Promise.all(own.map((node) => askForSshCertificate(folder, `${node}:${SSH_PORT}`)));
    const lines = answers.flatMap(({ authorities }) => authorities);
    const { keysFile, needsReload, warnings } = await trustAuthorities(SSHD_CONFIG, { owner: folder, lines });
    const isActive = !needsReload || (await reloadServer());
    note(
      `users log in by SSH with their Xylem login (CA keys added to ${keysFile})${isActive ? '' : ' once the SSH server is reloaded, for example: service ssh reload'}\n`,
    );
    for (const warning of warnings) note(`warning: ${warning}\n`);
  } catch (error) {
    note(`SSH logins were not set up: ${messageOf(error)}; to set them up by hand: xylem ssh-authority ${own[0]}\n`);
  }
}

/** @param own Nodes that are this machine's SSH server. */
function obstacleTo(own: readonly string[]): string | undefined {
  if (own.length === 0)
    return 'no node leads to port 22 of this machine (another port is offered as 22 by --node web:22=127.0.0.1:2222)';
  if (process.getuid?.() !== 0) return 'it needs root';
  return existsSync(SSHD_CONFIG) ? undefined : `this machine has no ${SSHD_CONFIG}`;
}

/** Its service has one name on Debian and another elsewhere, and not every machine runs systemd. */
export async function reloadServer(): Promise<boolean> {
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
