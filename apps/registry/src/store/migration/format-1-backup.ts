import { mkdirSync, mkdtempSync, renameSync, rmSync } from 'node:fs';
import { basename, join, resolve } from 'node:path';
import { errorMessage } from '@xylem/base';
import { OperatingError } from '@xylem/service';
import type { RecordStore } from '@xylem/store';
import { syncDirectory } from '@xylem/platform';
import { writeKeyFile } from '@xylem/pki';
import type { StoredRecord } from './format-1-records.ts';

const PARTIAL = '.partial-';

/**
 * Copies the data that the migration will change to a new private directory under `dataDir`, and returns that
 * directory's path. The directory gets its final name only when the backup is complete. It contains `records.jsonl`,
 * with one record per line, and for an embedded store also a copy of `store.db`.
 */
export function backUpFormat1(dataDir: string, store: RecordStore, records: readonly StoredRecord[]): string {
  let draft: string | undefined;
  try {
    mkdirSync(dataDir, { recursive: true, mode: 0o700 });
    draft = mkdtempSync(join(dataDir, PARTIAL));
    const lines = records.map(
      ({ key, value, lease }) => `${JSON.stringify({ key, value, lease: lease.toString(16) })}\n`,
    );
    writeKeyFile(join(draft, 'records.jsonl'), lines.join(''));
    store.copyFile?.(join(draft, 'store.db'));
    syncDirectory(draft);
    const time = new Date().toISOString().replace(/[-:]|\.\d+/g, '');
    const path = resolve(dataDir, `format-1-backup-${time}-${basename(draft).slice(PARTIAL.length)}`);
    renameSync(draft, path);
    syncDirectory(dataDir);
    return path;
  } catch (error) {
    if (draft !== undefined) rmSync(draft, { recursive: true, force: true });
    throw new OperatingError(
      `cannot migrate the store from format 1: writing a backup to ${dataDir} failed (${errorMessage(error)}); ` +
        'the store was not changed; free disk space or correct the permissions',
      { cause: error },
    );
  }
}
