import { readFileSync } from 'node:fs';
import { resolve } from 'node:path';
import { errorMessage } from '@xylem/base';
import { CommandError, STATUS } from '@xylem/client/terminal/exit';
import { formatXylemCommand } from '@xylem/registry/backup';
import type { RestoreInput } from '@xylem/registry/backup';

export interface RestoreFlags {
  readonly dir?: string;
  readonly config?: string;
  readonly passphraseFile?: string;
  readonly identity?: readonly string[];
  readonly force?: boolean;
  readonly check?: boolean;
  readonly auditLog?: readonly string[];
  readonly replay?: boolean;
  readonly policy?: string;
  readonly acceptRollback?: boolean;
  readonly snapshotTime?: string;
  readonly drill?: boolean;
  readonly address?: string;
  readonly port?: string;
}

export function readPolicyFile(path: string | undefined): { readonly path: string; readonly yaml: string } | undefined {
  try {
    return path === undefined ? undefined : { path, yaml: readFileSync(path, 'utf8') };
  } catch (error) {
    throw new CommandError(STATUS.usage, `cannot read ${path}: ${errorMessage(error).split(',', 1)[0]}`, {
      cause: error,
    });
  }
}

/**
 * Returns the shell command that repeats a restore. Every argument is kept, because omitting an audit log would restore
 * the access that was revoked in that log. Paths are absolute, so that the command works in any directory.
 * It gets `--force` to replace what the first restore wrote, unless `force` is false.
 *
 * @param file Undefined for a rolled-back store that has not been saved to a file.
 * @param input The argument that the user should add or replace. The command contains a placeholder for it.
 */
export function formatRepeatedRestore(file: string | undefined, flags: RestoreFlags, input?: RestoreInput): string {
  const absolute = (path: string): string => (path === '-' ? path : resolve(path));
  const option = (name: string, path: string | undefined): string[] =>
    path === undefined ? [] : [name, absolute(path)];
  const source = input === 'backup' ? ['BACKUP'] : file === undefined ? [] : [absolute(file)];
  const words: Record<keyof RestoreFlags, readonly string[]> = {
    drill: flags.drill === true ? ['--drill'] : [],
    address: flags.address === undefined ? [] : ['--address', flags.address],
    port: flags.port === undefined ? [] : ['--port', flags.port],
    check: flags.check === true ? ['--check'] : [],
    force: (flags.force ?? flags.check !== true) ? ['--force'] : [],
    acceptRollback: source.length === 0 ? ['--accept-rollback'] : [],
    snapshotTime:
      source.length === 0 && flags.snapshotTime !== undefined ? ['--snapshot-time', flags.snapshotTime] : [],
    dir: option('--dir', flags.dir),
    config: option('--config', flags.config),
    passphraseFile: option('--passphrase-file', flags.passphraseFile),
    identity: (flags.identity ?? []).flatMap((path) => option('--identity', path)),
    replay: flags.replay === false && input !== 'audit-log' ? ['--no-replay'] : [],
    auditLog: [
      ...(flags.auditLog ?? []).flatMap((path) => option('--audit-log', path)),
      ...(input === 'audit-log' ? ['--audit-log', 'PATH'] : []),
    ],
    policy: input === 'policy' ? ['--policy', 'FILE'] : option('--policy', flags.policy),
  };
  return formatXylemCommand('restore', ...Object.values(words).flat(), ...source);
}

/** The flags with which to repeat a restore that wrote nothing, and so must still refuse an existing deployment. */
export function keepForce(flags: RestoreFlags): RestoreFlags {
  return { ...flags, force: flags.force === true };
}
