/** Reads, writes, encrypts and restores registry backups, for `xylem backup` and `xylem restore`. */
export { RestoreRefusedError } from '@xylem/store';
export { BackupError, decodeBackup } from './archive.ts';
export type { Backup } from './archive.ts';
export { assertProtected, listDestinations } from './destinations.ts';
export { isolateForDrill } from './drill.ts';
export { decryptBackup, encryptBackup, isAgeIdentity, isEncrypted, needsPassphrase } from './encryption.ts';
export type { Protection } from './encryption.ts';
export { backupFileName, writeBackupFile } from './file.ts';
export { findOriginal, rememberOriginal } from './original.ts';
export { savePolicyReview } from './policy-review.ts';
export { prepareBackup } from './replay/replay.ts';
export type { PreparedBackup, RestoreReport } from './replay/replay.ts';
export { xylem as formatXylemCommand } from './replay/restored-store.ts';
export type { RestoreInput } from './replay/restored-store.ts';
export { restoreBackup, readBackupRootCertificate } from './restore.ts';
export { readRolledBackStore, saveRolledBackStore } from './rollback.ts';
