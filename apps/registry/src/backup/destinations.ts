/** Decides where scheduled backups go, and which of them may stay unencrypted. */
import { realpath, stat } from 'node:fs/promises';
import { basename, dirname, join, resolve, sep } from 'node:path';
import { DAILY_BACKUPS } from '../config/backup-settings.ts';
import type { BackupSettings } from '../config/backup-settings.ts';
import { listBackupFiles } from './file.ts';

export interface Destination extends BackupSettings {
  readonly dir: string;
  /** False for the local backups that accompany the configured ones. */
  readonly isConfigured: boolean;
  /** Whether the directory is lost, or stolen, together with the data directory. */
  readonly isInDataDir: boolean;
}

const DEFAULT_DIRECTORY = 'backups';
/** Holds the unencrypted backups if the default directory is for encrypted ones, or leads to another disk. */
const SPARE_DIRECTORY = 'backups.local';

/**
 * Returns the configured destination, after an unencrypted one in the data directory if it is not that itself. So
 * neither a mistake in the settings, nor a missing disk, nor a lost key leaves a registry without backups.
 */
export async function listDestinations(
  dataDir: string,
  settings: BackupSettings = DAILY_BACKUPS,
): Promise<readonly Destination[]> {
  const standard = resolve(dataDir, DEFAULT_DIRECTORY);
  const dir = resolve(settings.dir ?? standard);
  const configured = { ...settings, dir, isConfigured: true, isInDataDir: await isWithin(dir, dataDir) };
  if (configured.isInDataDir && !encrypts(configured)) return [configured];
  const isFree = (await isWithin(standard, dataDir)) && !(await isWithin(standard, dir));
  const local = isFree ? standard : resolve(dataDir, SPARE_DIRECTORY);
  return [{ ...DAILY_BACKUPS, dir: local, isConfigured: false, isInDataDir: true }, configured];
}

/** Returns the path of a registry's newest backup, preferring the unencrypted ones in its data directory. */
export async function findNewestBackup(
  dataDir: string,
  registry: string,
  settings?: BackupSettings,
): Promise<string | undefined> {
  for (const { dir } of await listDestinations(dataDir, settings)) {
    const newest = (await listBackupFiles(dir, registry).catch(() => [])).at(-1);
    if (newest !== undefined) return newest.path;
  }
  return undefined;
}

export function encrypts({ recipients, passphraseFile }: BackupSettings): boolean {
  return (recipients ?? passphraseFile) !== undefined;
}

/** Throws if the CA key would leave the data directory unencrypted without the operator's consent. */
export function assertProtected(destination: Destination): void {
  if (destination.isInDataDir || encrypts(destination) || destination.unencrypted === true) return;
  throw new Error(
    `backups contain the CA key, and ${destination.dir} is outside the data directory or on another disk, so they are written only to the data directory; ` +
      'set backup.dir with backup.recipients, backup.passphraseFile or backup.unencrypted: true, and restart the registry',
  );
}

/** A symbolic link or a mount point can lead out of a directory. */
async function isWithin(path: string, directory: string): Promise<boolean> {
  const [inner, outer] = await Promise.all([locate(resolve(path)), locate(resolve(directory))]);
  return inner.device === outer.device && `${inner.path}${sep}`.startsWith(join(outer.path, sep));
}

/** Returns where an absolute path leads, or would lead if it were created. */
async function locate(path: string): Promise<{ readonly path: string; readonly device: number }> {
  try {
    return { path: await realpath(path), device: (await stat(path)).dev };
  } catch {
    const parent = await locate(dirname(path));
    return { ...parent, path: join(parent.path, basename(path)) };
  }
}
