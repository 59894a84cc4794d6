/**
 * The parts of the unit of `xylem server` that give its two processes separate accounts. They share one unit, so that
 * its journal, drop-ins and signals cover both. The unit's user is the registry's, and has CAP_SETUID only until
 * `setpriv` starts a process.
 */
import { spawnSync } from 'node:child_process';
import { basename } from 'node:path';
import { systemdCommand } from '../terminal/quoting.ts';
import { SERVER_REGISTRY_COMMAND } from './self-command.ts';

export const REGISTRY_SOCKET_FLAG = '--registry-socket';
const TOOL_TIMEOUT_MS = 30_000;

function nameAccounts(directory: string): readonly [registry: string, proxy: string] {
  return [`xylem-${basename(directory)}-registry`, `xylem-${basename(directory)}-proxy`];
}

/** Creates the accounts unless they exist. Returns the cause if this machine cannot use them. */
export function createServerAccounts(directory: string): string | undefined {
  const commands = [
    ['setpriv', '--ambient-caps=-all', 'true'],
    ['systemd-sysusers', '--inline', ...nameAccounts(directory).map((name) => `u ${name} - "Xylem server"`)],
  ] as const;
  for (const [program, ...args] of commands) {
    const { status, error, stderr } = spawnSync(program, args, { encoding: 'utf8', timeout: TOOL_TIMEOUT_MS });
    if (status !== 0) return `${program} failed (${error?.message ?? stderr.trim()})`;
  }
  return undefined;
}

export function renderServerProcesses(
  directory: string,
  command: readonly string[],
  args: readonly string[],
  needsLowPort: boolean,
): string {
  const [registry, proxy] = nameAccounts(directory);
  const [runtime, identity] = [`xylem-${basename(directory)}`, `${directory}/p1`];
  const socket = `/run/${runtime}/registry`;
  const keeping = (kept: string): readonly string[] => [
    'setpriv',
    `--inh-caps=-all${kept}`,
    `--ambient-caps=-all${kept}`,
  ];
  const asProxy = [...keeping(needsLowPort ? ',+net_bind_service' : ''), `--reuid=${proxy}`];
  const repeat = ['sh', '-c', 'trap "" INT TERM; while :; do "$@"; sleep 1; done &', 'sh'];
  return `ExecStartPre=+/bin/sh -c 'mkdir -p ${identity} && chown -hR ${proxy}:${registry} ${identity}'
ExecStart=${systemdCommand([...asProxy, ...command, ...args, REGISTRY_SOCKET_FLAG, socket])}
ExecStartPost=${systemdCommand([...keeping(''), ...repeat, ...command, SERVER_REGISTRY_COMMAND, directory, socket])}
SyslogIdentifier=${basename(command[0] ?? '')}
# The root proxy stops the registry when it has drained.
KillMode=mixed
User=${registry}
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
