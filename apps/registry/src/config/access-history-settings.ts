import { durationMs } from '@xylem/service';
import * as z from 'zod';

const DAY_MS = 24 * 60 * 60_000;
const RETENTION_MS = 400 * DAY_MS;
const MAX_HISTORY_BYTES = 4 * 1_024 * 1_024;

export const accessHistoryKeys = z
  .strictObject({
    retentionMs: durationMs({ min: DAY_MS, max: 3_660 * DAY_MS })
      .default(RETENTION_MS)
      .describe('how far back access reports can look'),
    maxBytes: z
      .int()
      .min(64 * 1_024)
      .max(3 * MAX_HISTORY_BYTES)
      .default(MAX_HISTORY_BYTES)
      .describe(
        'maximum size of the access history in the store; above this size, the oldest entries are deleted before their retention ends',
      ),
  })
  .describe('History of the policy, users, labels, nodes and approved requests, for access reports');

export type AccessHistorySettings = z.output<typeof accessHistoryKeys>;
