import { durationMs, readableFile } from '@xylem/service';
import * as z from 'zod';

const DAY_MS = 24 * 60 * 60_000;

export const backupConfigSchema = z
  .strictObject({
    dir: z.string().min(1).describe('directory for scheduled backups; created when missing'),
    intervalMs: durationMs({ min: 1_000, max: 31 * DAY_MS })
      .default(DAY_MS)
      .describe('time between backups'),
    keep: z.int().min(1).max(10_000).default(7).describe('number of backups to keep; older ones are deleted'),
    passphraseFile: readableFile()
      .optional()
      .describe('file with a passphrase, mode 0600; backups are encrypted with it'),
  })
  .describe('Scheduled backups, in the format of xylem backup');

export type BackupSettings = z.output<typeof backupConfigSchema>;
