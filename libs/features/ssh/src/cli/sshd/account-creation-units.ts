import { existsSync, rmSync } from 'node:fs';
import { basename } from 'node:path';
import { systemdCommand } from '@xylem/client/terminal/quoting';
import { selfCommand } from '@xylem/client/host/self-command';
import { systemctl, UNITS } from '@xylem/client/host/systemd';
import { writeFileDurably } from '@xylem/platform';

/*
 * An agent's unit has no privileges, so it cannot create or lock accounts. systemd starts a helper as root for each
 * connection to a socket. Anyone on the machine may connect, because the helper acts only on what a registry signed.
 */

/** Renders the helper's unit files for the agent in `directory`. */
function renderAccountHelperUnits(
  directory: string,
  command: readonly string[],
): { readonly path: string; readonly socket: string; readonly service: string } {
  const path = `/run/${helperName(directory)}.sock`;
  const socket = `[Unit]
Description=Xylem account creation socket

[Socket]
ListenStream=${path}
SocketMode=0666
Accept=yes
MaxConnections=8
TriggerLimitIntervalSec=0

[Install]
WantedBy=sockets.target
`;
  const service = `[Unit]
Description=Xylem account creation
CollectMode=inactive-or-failed

[Service]
ExecStart=${systemdCommand(command)}
StandardInput=socket
StandardError=journal
RuntimeMaxSec=30
ProtectSystem=yes
ProtectKernelModules=yes
ProtectKernelTunables=yes
`;
  return { path, socket, service };
}

/** Installs and starts the helper, and returns the path of its socket. */
export async function installAccountHelper(
  directory: string,
  authoritiesFile: string,
  { lockOnly = false }: { readonly lockOnly?: boolean } = {},
): Promise<string> {
  const name = helperName(directory);
  const options = ['--authorities', authoritiesFile, ...(lockOnly ? ['--lock-only'] : [])];
  const { path, socket, service } = renderAccountHelperUnits(directory, [
    ...selfCommand(),
    'create-account',
    ...options,
  ]);
  writeFileDurably(`${UNITS}/${name}.socket`, socket, 0o644);
  writeFileDurably(`${UNITS}/${name}@.service`, service, 0o644);
  await systemctl('daemon-reload');
  await systemctl('enable', '--quiet', '--now', `${name}.socket`);
  return path;
}

/** Stops and removes the helper, if it is installed. The accounts that it created remain. */
export async function removeAccountHelper(directory: string): Promise<void> {
  const name = helperName(directory);
  if (!hasAccountHelper(directory)) return;
  await systemctl('disable', '--quiet', '--now', `${name}.socket`);
  for (const file of [`${name}.socket`, `${name}@.service`]) rmSync(`${UNITS}/${file}`, { force: true });
  rmSync(`/run/${name}.sock`, { force: true });
  await systemctl('daemon-reload');
}

export function hasAccountHelper(directory: string): boolean {
  return existsSync(`${UNITS}/${helperName(directory)}.socket`);
}

function helperName(directory: string): string {
  return `xylem-${basename(directory).replaceAll(/[^\w-]/g, '_')}-accounts`;
}
