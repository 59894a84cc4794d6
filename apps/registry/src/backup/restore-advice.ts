import { existsSync } from 'node:fs';
import { join, resolve } from 'node:path';
import { quoteShellWord } from '@xylem/base';
import { getRegistryDataDir } from '../config.ts';
import type { RegistrySettings } from '../config.ts';
import { findNewestBackup } from './destinations.ts';

export interface RestoreAdvice {
  readonly backup: string;
  readonly command: string;
}

/** Returns the newest backup of a registry that has lost its store, and the command that restores it. */
export async function findRestoreAdvice(
  settings: RegistrySettings,
  ...flags: readonly string[]
): Promise<RestoreAdvice | undefined> {
  const directory = resolve(getRegistryDataDir(settings));
  const backup = await findNewestBackup(directory, settings.id, settings.backup);
  if (backup === undefined) return undefined;
  const isServer = ['registry.yaml', 'root-proxy.yaml'].every((name) => existsSync(join(directory, name)));
  const target = isServer ? ['--dir', directory] : ['--config', 'FILE'];
  return { backup, command: ['xylem', 'restore', ...flags, ...target, backup].map(quoteShellWord).join(' ') };
}
