import { existsSync, readdirSync } from 'node:fs';
import { join } from 'node:path';
import { listFirst } from '@xylem/base';
import { OperatingError } from '@xylem/service';
import { hasIdentity, TRUST_KEY } from '@xylem/pki';
import type { RegistryStore } from './registry-store.ts';

const RECORDS_PREFIX = '/xylem/authority/';
/** Stores that were moved aside by a migration or a restore. */
const OLD_STORE = /^store\.db\.(?:moved|before-restore-\d+)$/;
const MAX_NAMED = 5;

/** Where a registry would find the traces of an earlier CA. */
export interface CaTraces {
  readonly dataDir: string;
  /** The operator's own credentials may then be in the data directory of a new deployment. */
  readonly hasExternalCa: boolean;
  /** Returns the newest backup, which the backups of a new CA would replace, and the command that restores it. */
  readonly findBackup: () => Promise<Readonly<Record<'backup' | 'command', string>> | undefined>;
}

/**
 * Rejects with an OperatingError if the store has no CA but there is evidence that the deployment had one before.
 * Creating a new CA would lock out every existing agent and user, while the registry would appear healthy. With an
 * external CA, the backups of the empty store would replace those of the lost one.
 */
export async function assertNoEarlierCa(
  store: RegistryStore,
  { dataDir, hasExternalCa, findBackup }: CaTraces,
): Promise<void> {
  // Check the files before listing the store. A registry stores a new CA before it writes these files, so if another
  // registry has just written them, the listing includes its CA.
  const files = findCaFiles(dataDir);
  const { backup, command } = (await findBackup()) ?? {};
  const keys = (await store.list(RECORDS_PREFIX, () => true)).map(({ key }) => key);
  // Another registry has just created the CA.
  if (keys.includes(TRUST_KEY)) return;
  const others = hasExternalCa ? [] : [...files, ...keys.map((key) => `the record ${key}`)];
  const traces = backup === undefined ? others : [backup, ...others];
  if (traces.length === 0) return;
  const [problem, effect] = hasExternalCa
    ? [
        'refusing to start with an empty store: a backup of an earlier store exists',
        'the policy and revocations are lost',
      ]
    : [
        'refusing to create a new CA: the store has no CA, but data from an earlier CA exists',
        'every machine must join again',
      ];
  throw new OperatingError(
    `${problem}: ${listFirst(traces, MAX_NAMED)}; ` +
      `to start over, so that ${effect}, use an empty data directory and an empty store${backup === undefined ? '' : ', and move the backups away'}; ` +
      `otherwise check the store settings, or ${command === undefined ? 'run xylem restore with a backup' : `restore the newest backup: ${command}`}`,
  );
}

function findCaFiles(dataDir: string): readonly string[] {
  const entries = existsSync(dataDir) ? readdirSync(dataDir, { withFileTypes: true }) : [];
  return entries.flatMap((entry) => {
    const path = join(dataDir, entry.name);
    return OLD_STORE.test(entry.name) || (entry.isDirectory() && holdsCredentials(path)) ? [path] : [];
  });
}

function holdsCredentials(directory: string): boolean {
  try {
    // Also look for individual files. A directory that was copied with its symbolic links dereferenced has no `current`
    // link, and a format 1 store has its CA keys in authority/roots.
    return hasIdentity(directory) || ['identity.json', 'roots'].some((name) => existsSync(join(directory, name)));
  } catch {
    // Ignore directories that the registry cannot read, such as lost+found.
    return false;
  }
}
