/**
 * The systemd settings that give the two processes of `xylem server` separate accounts. The processes share one unit,
 * so that the unit's journal, drop-ins and signals cover both. The unit runs as the registry's user, and has CAP_SETUID
 * only until `setpriv` starts a process.
 */
import { spawnSync } from 'node:child_process';
import { hash } from 'node:crypto';
import { chownSync, statSync } from 'node:fs';
import { basename } from 'node:path';
import { systemdCommand } from '../terminal/quoting.ts';
import { SERVER_REGISTRY_COMMAND } from './self-command.ts';

export const REGISTRY_SOCKET_FLAG = '--registry-socket';
const TOOL_TIMEOUT_MS = 30_000;
const NOBODY = 65_534;

export function nameServerAccounts(directory: string): Readonly<Record<'registry' | 'proxy' | 'group', string>> {
  const name = basename(directory);
  // Shorten long names, because an account name is limited to 31 characters.
  const stem = `xylem-${name.length <= 16 ? name : `${name.slice(0, 7)}-${hash('sha256', name).slice(0, 8)}`}`;
  return { registry: `${stem}-registry`, proxy: `${stem}-proxy`, group: `${stem}-shared` };
}

/** Creates the server's accounts if they are missing. Returns the reason if separate accounts are not possible here. */
export function createServerAccounts(directory: string): string | undefined {
  const { registry, proxy, group } = nameServerAccounts(directory);
  const commands = [
    ['setpriv', '--ambient-caps=-setuid', 'true'],
    [
      'systemd-sysusers',
      '--inline',
      `g ${group} -`,
      ...[registry, proxy].map((name) => `u ${name} -:${group} "Xylem server"`),
    ],
  ] as const;
  for (const [program, ...args] of commands) {
    const { status, error, stderr } = spawnSync(program, args, { encoding: 'utf8', timeout: TOOL_TIMEOUT_MS });
    if (status !== 0) return `${program} failed (${error?.message ?? stderr.trim()})`;
  }
  return undefined;
}

/** Returns an account's user ID or its group IDs, the primary group first. The list is empty for an unknown account. */
export function findAccountIds(account: string, kind: '-u' | '-G'): readonly number[] {
  const { status, stdout } = spawnSync('id', [kind, account], { encoding: 'utf8', timeout: TOOL_TIMEOUT_MS });
  return status === 0 ? stdout.trim().split(' ').map(Number) : [];
}

/**
 * Prepares a dynamic user's directory for a static account. systemd 257 makes nobody:nogroup the owner of such a
 * directory and mounts it ID-mapped. It would keep that owner when moving the directory out of /var/lib/private, so any
 * process of `nobody` could read it. Changing the group makes systemd chown the directory to the unit's user instead,
 * while the draining service can still use its files.
 */
export function endIdMapping(directory: string): void {
  if (statSync(directory).uid === NOBODY) chownSync(directory, NOBODY, 0);
}

export function renderServerProcesses(directory: string, command: readonly string[], args: readonly string[]): string {
  const { registry, proxy, group } = nameServerAccounts(directory);
  const [runtime, identity] = [`xylem-${basename(directory)}`, `${directory}/p1`];
  const socket = `/run/${runtime}/registry`;
  const unprivileged = ['setpriv', '--inh-caps=-setuid', '--ambient-caps=-setuid'];
  const asProxy = [...unprivileged, `--reuid=${proxy}`];
  const repeat = ['sh', '-c', 'trap "" INT TERM; while :; do "$@"; sleep 1; done &', 'sh'];
  return `# This fails on a read-only disk, which must not keep the server from starting.
ExecStartPre=-+/bin/sh -c 'mkdir -p ${identity} && chown -hR ${proxy}:${group} ${identity}'
ExecStart=${systemdCommand([...asProxy, ...command, ...args, REGISTRY_SOCKET_FLAG, socket])}
ExecStartPost=${systemdCommand([...unprivileged, ...repeat, ...command, SERVER_REGISTRY_COMMAND, directory, socket])}
SyslogIdentifier=${basename(command[0] ?? '')}
# The root proxy stops the registry when it has drained.
KillMode=mixed
OOMPolicy=continue
User=${registry}
Group=${group}
StateDirectoryMode=0750
RuntimeDirectory=${runtime}
RuntimeDirectoryMode=0750
# No hard link can cross this mount, so the root proxy cannot have a file of the registry given to it.
BindPaths=-${identity}
NoNewPrivileges=yes
RestrictSUIDSGID=yes
ProtectSystem=strict
PrivateTmp=yes
RemoveIPC=yes`;
}
