import { escapeUnprintable } from '@xylem/base';
import type { Backup } from '@xylem/registry/backup';

export function describeBackup({ domain, createdAtMs, records, storeFormat }: Backup): string {
  const taken = new Date(createdAtMs).toISOString().replace(/\.\d+/, '');
  return `backup of ${escapeUnprintable(domain)} taken at ${taken}, ${records.length} records, store format ${storeFormat}`;
}
