import { isName } from '@xylem/base';
import * as z from 'zod';
import { RECONNECT_TIMEOUT_LIMITS_MS } from './types.ts';
import type { UpgradeOrderStatement } from './types.ts';

/** The claims of an upgrade order, apart from its times. Agents use some of them in file names. */
export const upgradeOrderSchema = z.strictObject({
  leaf: z.string().refine(isName),
  agent: z.string().refine(isName),
  nonce: z.string().regex(/^[0-9a-f]{32}$/),
  version: z.string().regex(/^\d{1,9}\.\d{1,9}\.\d{1,9}$/),
  platform: z.string().regex(/^[a-z0-9]{1,16}-[a-z0-9]{1,16}$/),
  sha256: z.string().regex(/^[0-9a-f]{64}$/),
  reconnectTimeoutMs: z.int().min(RECONNECT_TIMEOUT_LIMITS_MS.min).max(RECONNECT_TIMEOUT_LIMITS_MS.max),
}) satisfies z.ZodType<UpgradeOrderStatement>;
