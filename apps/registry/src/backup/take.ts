import { existsSync, readFileSync } from 'node:fs';
import { join, resolve } from 'node:path';
import { errorMessage } from '@xylem/base';
import { VERSION } from '@xylem/service/version';
import { checkStoreFormat, FORMAT_KEY, readSnapshot, STORE_FORMAT } from '@xylem/store';
import type { RecordStore, Snapshot } from '@xylem/store';
import { TRUST_KEY } from '@xylem/pki';
import { getRegistryDataDir } from '../config.ts';
import type { RegistrySettings } from '../config.ts';
import { OPENID_TOKENS_PREFIX } from '../store/records/openid-records.ts';
import { HEARTBEATS_PREFIX, REGISTRIES_PREFIX, listRegistryIds } from '../store/records/roster-record.ts';
import { SHARES_PREFIX } from '../store/records/share-record.ts';
import { BackupError } from './archive.ts';
import type { Backup } from './archive.ts';

/** OpenID codes and tokens may have been used or revoked by the time of a restore, and shares may have ended. */
const OMITTED_PREFIXES = [REGISTRIES_PREFIX, HEARTBEATS_PREFIX, OPENID_TOKENS_PREFIX, SHARES_PREFIX];

/** Reads the contents of a new backup from a running registry's store. Rejects with a BackupError. */
export async function takeBackup(settings: RegistrySettings, store: RecordStore): Promise<Backup> {
  try {
    const snapshot = await readSnapshot(store);
    // Refuse to back up an empty store, because retention would eventually delete the valid backups.
    if (!snapshot.records.some(({ key }) => key === TRUST_KEY)) throw new Error('the store contains no CA');
    return buildBackup(settings, snapshot, store.name);
  } catch (error) {
    throw new BackupError(`cannot take a backup: ${errorMessage(error)}`, { cause: error });
  }
}

export function buildBackup(settings: RegistrySettings, snapshot: Snapshot, storeName: string): Backup {
  const stamp = snapshot.records.find(({ key }) => key === FORMAT_KEY)?.value;
  const registries = listRegistryIds(snapshot.records);
  return {
    storeFormat: checkStoreFormat(stamp, storeName) ?? STORE_FORMAT,
    release: VERSION,
    createdAtMs: Date.now(),
    domain: settings.domain,
    registry: settings.id,
    ...(registries.length > 0 && { registries }),
    server: serverConfiguration(resolve(getRegistryDataDir(settings))),
    ...snapshot,
    records: snapshot.records.filter(({ key }) => !OMITTED_PREFIXES.some((prefix) => key.startsWith(prefix))),
  };
}

/** Reads the two configuration files that `xylem server` keeps in its data directory, if they exist. */
function serverConfiguration(directory: string): Backup['server'] {
  const [registry, rootProxy] = [join(directory, 'registry.yaml'), join(directory, 'root-proxy.yaml')];
  if (!existsSync(registry) || !existsSync(rootProxy)) return undefined;
  return { directory, registry: readFileSync(registry, 'utf8'), rootProxy: readFileSync(rootProxy, 'utf8') };
}
