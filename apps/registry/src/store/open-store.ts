import { errorMessage } from '@xylem/base';
import { readTextFile } from '@xylem/platform/read-text';
import { OperatingError } from '@xylem/service';
import {
  openEmbeddedStore,
  openEtcdStore,
  findUnauthenticatedEndpoints,
  migrateEmbeddedStoreToEtcd,
  StoreFileDamagedError,
} from '@xylem/store';
import type { EtcdTls, RecordStore } from '@xylem/store';
import { findRestoreAdvice } from '../backup/restore-advice.ts';
import { getRegistryDataDir } from '../config.ts';
import type { RegistrySettings } from '../config.ts';
import { adjustStartReserve } from './start-reserve.ts';

type EtcdSettings = Extract<RegistrySettings['store'], { readonly kind: 'etcd' }>;

/**
 * Opens the configured store. An empty etcd is seeded from this registry's previous embedded store, if there is one.
 * Rejects if etcd accepts clients without a certificate.
 */
export async function openStore(settings: RegistrySettings): Promise<RecordStore> {
  const { store } = settings;
  if (store.kind === 'embedded') return openStoreFile(settings, store.dataDir);
  const etcd = await loadEtcdOptions(store);
  await migrateEmbeddedStoreToEtcd(getRegistryDataDir(settings), etcd).catch((error: unknown) => {
    throw new OperatingError(`store: ${errorMessage(error)}`, { cause: error });
  });
  return openEtcdStore(etcd);
}

async function openStoreFile(settings: RegistrySettings, dataDir: string): Promise<RecordStore> {
  adjustStartReserve(dataDir);
  try {
    return openEmbeddedStore({ dataDir });
  } catch (error) {
    const advice = error instanceof StoreFileDamagedError ? await findRestoreAdvice(settings, '--force') : undefined;
    if (advice === undefined) throw error;
    throw new OperatingError(`${errorMessage(error)}; to restore the newest backup: ${advice.command}`, {
      cause: error,
    });
  }
}

/** Builds the etcd client options from the TLS files. Rejects if etcd accepts clients without a certificate. */
export async function loadEtcdOptions(store: EtcdSettings): Promise<Parameters<typeof openEtcdStore>[0]> {
  const { endpoints, tls } = store;
  const etcd = { endpoints, tls: tls && readTls(tls) };
  if (!store.anyEtcdClientBecomesAdministrator) {
    const unguarded = await findUnauthenticatedEndpoints(etcd);
    if (unguarded.length > 0) {
      throw new OperatingError(
        `store.endpoints: etcd at ${unguarded.join(', ')} accepts clients without a certificate, so any client could become an ` +
          'administrator; start etcd with --client-cert-auth and --trusted-ca-file',
      );
    }
  }
  return etcd;
}

function readTls({ ca, cert, key }: NonNullable<EtcdSettings['tls']>): EtcdTls {
  return { ca: readTextFile(ca), cert: cert && readTextFile(cert), key: key && readTextFile(key) };
}
