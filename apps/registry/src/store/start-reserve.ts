/** A file holds space back, so that a registry that starts on a full disk accepts logins and withdrawals for a while. */
import { randomBytes } from 'node:crypto';
import { statSync, truncateSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { measureDisk } from '@xylem/audit';

const RESERVE_FILE = 'start-reserve';
const RESERVE_BYTES = 8 * 1024 * 1024;

/** On a full disk, frees half of the reserve, which leaves some for further starts. With ample space, refills it. */
export function adjustStartReserve(dataDir: string, measure = measureDisk): void {
  const file = join(dataDir, RESERVE_FILE);
  const freeBytes = measure(file)?.freeBytes;
  if (freeBytes === undefined) return;
  try {
    const size = statSync(file, { throwIfNoEntry: false })?.size ?? 0;
    if (freeBytes < RESERVE_BYTES / 8) truncateSync(file, Math.floor(size / 2));
    // Random bytes take their space on a file system that compresses, too.
    else if (size < RESERVE_BYTES && freeBytes > 4 * RESERVE_BYTES)
      writeFileSync(file, randomBytes(RESERVE_BYTES), { mode: 0o600 });
  } catch {
    // The store reports a disk that cannot be written.
  }
}
