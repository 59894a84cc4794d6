/** The data directory of a restore drill: a server that has a backup's records, but none of its configuration. */
import { existsSync, readdirSync } from 'node:fs';
import { formatCaPin } from '@xylem/api';
import { isDrillConfig, isDrillDirectory } from '@xylem/client/admin/admin-route';
import { CommandError, STATUS } from '@xylem/client/terminal/exit';
import type { Backup } from '@xylem/registry/backup';
import { parseDocument } from 'yaml';
import type { ServerFiles } from '../../shared/server-files/files.ts';
import { formatServerCommand } from '../../shared/server-files/ports.ts';

/** Outside the state directory, where commands look for this machine's services. */
export const DEFAULT_DRILL_DIRECTORY = 'xylem-drill';

/** The sections of a server's configuration that depend on other files or services. */
const UNTESTED_KEYS = ['acme', 'oidc', 'storage', 'backup', 'accessRequests', 'telemetry', 'tls', 'web'];

/** Throws a CommandError unless the directory is empty, or holds an earlier drill that `force` allows to replace. */
export function checkDrillDirectory({ directory }: ServerFiles, force: boolean): void {
  if (!existsSync(directory) || readdirSync(directory).length === 0) return;
  if (!isDrillDirectory(directory))
    throw new CommandError(STATUS.usage, `${directory} is not empty and holds no drill; choose another with --dir`);
  if (force) return;
  const remedy = `replace it with --force, or start it again with: ${formatServerCommand(directory)}`;
  throw new CommandError(STATUS.usage, `${directory} holds an earlier drill; ${remedy}`);
}

/** Throws a CommandError if a real restore would take its records or its configuration from a drill. */
export function refuseDrill(backup: Backup, name: string, directory: string | undefined): void {
  if (isDrillConfig(backup.server?.registry ?? ''))
    throw new CommandError(
      STATUS.usage,
      `${name} is a backup of a drill, whose CA no machine trusts; use a backup of the original, or add --drill`,
    );
  if (directory !== undefined && isDrillDirectory(directory))
    throw new CommandError(STATUS.usage, `${directory} holds a drill; choose another with --dir, or add --drill`);
}

/** Returns the lines that say what the drill cannot show about the backup. */
export function describeUntested({ server }: Backup, rootCertificate: string): readonly string[] {
  const documents = [server?.registry, server?.rootProxy].map((text) => parseDocument(text ?? ''));
  const keys = UNTESTED_KEYS.filter((key) => documents.some((document) => document.has(key)));
  return [
    `the backup's CA key is intact, and has the pin ${formatCaPin(rootCertificate)}`,
    ...(keys.length === 0 ? [] : [`the drill does not test these settings of the backup: ${keys.join(', ')}`]),
  ];
}
