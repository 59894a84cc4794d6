/** The data directory of a restore drill: a server that has a backup's records, but none of its configuration. */
import { existsSync, readFileSync, readdirSync } from 'node:fs';
import { join } from 'node:path';
import { formatCaPin } from '@xylem/api';
import { isDrillConfig, isDrillDirectory } from '@xylem/client/admin/admin-route';
import { CommandError, STATUS } from '@xylem/client/terminal/exit';
import { shellCommand } from '@xylem/client/terminal/quoting';
import type { Backup } from '@xylem/registry/backup';
import { parseDocument } from 'yaml';
import type { ServerFiles } from './files.ts';
import { formatServerCommand } from './ports.ts';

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

/** Every command names the drill, because it would otherwise go to the original. */
export function formatDrillInstructions({ admin, directory }: ServerFiles, root: string): string {
  const pin = formatCaPin(readFileSync(join(admin, 'ca.pem'), 'utf8'));
  const inspect = (noun: string): string => `  ${shellCommand(['xylem', noun, 'ls', '--admin-dir', admin])}`;
  return [
    `the drill is running at ${root}, with a CA of its own; the original's machines stay offline here`,
    '',
    'in another terminal, check what was restored:',
    inspect('users'),
    inspect('machines'),
    `  xylem login --profile drill --replace --root ${root} --user NAME --pin ${pin}`,
    '',
    `to end the drill, stop this server and delete ${directory}`,
    '',
  ].join('\n');
}
