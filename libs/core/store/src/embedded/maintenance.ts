import { statSync } from 'node:fs';
import { join } from 'node:path';
import { diskProblem } from '@xylem/platform';
import type { StoreHealth, StoreMaintenance } from '../record-store.ts';
import { DISK_REMEDY } from './engine.ts';
import type { EmbeddedEngine } from './engine.ts';
import { STORE_FILE_NAME } from './file.ts';

export function embeddedMaintenance(engine: EmbeddedEngine, dataDir: string): StoreMaintenance {
  const file = join(dataDir, STORE_FILE_NAME);
  const sizeOf = (path: string): number => statSync(path, { throwIfNoEntry: false })?.size ?? 0;
  return {
    check: () => Promise.resolve(conditionOf(engine, dataDir, file)),
    // There is nothing to compact, because the file holds only the newest value of each key.
    compact: () => Promise.resolve(undefined),
    sizeBytes: () => Promise.resolve(sizeOf(file) + sizeOf(`${file}-wal`)),
    leaseRemainingMs: (lease) => Promise.resolve(engine.leaseRemainingMs(lease)),
    close: () => undefined,
  };
}

function conditionOf({ failure, store }: EmbeddedEngine, dataDir: string, file: string): StoreHealth {
  const disk = diskProblem(dataDir);
  if (disk !== undefined || failure !== undefined) {
    const detail = disk === undefined ? `cannot write ${file}: ${failure}` : `the disk that holds ${file} ${disk}`;
    return { kind: 'unwritable', cause: 'disk', detail, remedy: DISK_REMEDY };
  }
  if (!store.isFull) return { kind: 'writable' };
  const remedy = 'move to etcd, or remove users that are no longer needed';
  return {
    kind: 'unwritable',
    cause: 'quota',
    detail: `the embedded store ${file} has reached its size limit`,
    remedy,
  };
}
