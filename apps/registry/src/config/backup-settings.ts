import { parseAgeRecipient } from '@xylem/policy';
import { durationMs, readableFile } from '@xylem/service';
import * as z from 'zod';

const DAY_MS = 24 * 60 * 60_000;
export const DAILY_BACKUPS = { intervalMs: DAY_MS, keep: 7 } as const;
const PROTECTIONS = ['recipients', 'passphraseFile', 'unencrypted'] as const;

const recipient = z.string().superRefine((text, context) => {
  const parsed = parseAgeRecipient(text);
  if (!parsed.ok) context.addIssue({ code: 'custom', message: parsed.why });
});

export const backupConfigSchema = z
  .strictObject({
    enabled: z.boolean().optional().describe('take scheduled backups; default: true'),
    dir: z
      .string()
      .min(1)
      .optional()
      .describe(
        'directory for scheduled backups, created when missing; outside dataDir, it needs recipients, passphraseFile or unencrypted; default: backups in dataDir',
      ),
    intervalMs: durationMs({ min: 1_000, max: 31 * DAY_MS })
      .default(DAILY_BACKUPS.intervalMs)
      .describe('time between backups'),
    keep: z
      .int()
      .min(1)
      .max(10_000)
      .default(DAILY_BACKUPS.keep)
      .describe('number of backups to keep; older ones are deleted'),
    recipients: z
      .array(recipient)
      .min(1)
      .max(16)
      .optional()
      .describe('public age keys; the backups in dir are encrypted so that each of their private keys opens them'),
    passphraseFile: readableFile()
      .optional()
      .describe('file with a passphrase, mode 0600; the backups in dir are encrypted with it'),
    unencrypted: z
      .boolean()
      .optional()
      .describe('write unencrypted backups, which contain the CA key, to a dir outside dataDir'),
  })
  .superRefine((settings, context) => {
    const [first, second] = PROTECTIONS.filter((key) => Boolean(settings[key]));
    if (second !== undefined)
      context.addIssue({ code: 'custom', path: [second], message: `cannot be used with ${first}; remove one of them` });
    else if (first !== undefined && settings.dir === undefined)
      context.addIssue({ code: 'custom', path: [first], message: 'applies to backup.dir; set that too' });
  })
  .describe('Scheduled backups, in the format of xylem backup');

export type BackupSettings = z.output<typeof backupConfigSchema>;
