import * as z from 'zod';
import { address, domainName, httpUrl, listenAddress } from './schemas.ts';

const ENROL_LIMIT = 16;

const LOG_LEVELS = ['debug', 'info', 'warn', 'error'] as const;
const LOG_FORMATS = ['text', 'json'] as const;

/** An identity that joins by token and renews itself. */
export function identityKeys() {
  return z.strictObject({
    dir: z.string().min(1).describe('folder of an identity that joins by token and renews itself'),
    tokenFile: z
      .string()
      .min(1)
      .optional()
      .describe('file with the join token for the first start, mode 0600; not looked at once joined'),
    enrol: z
      .array(address({ example: 'registry:7101' }))
      .min(1)
      .max(ENROL_LIMIT)
      .optional()
      .describe('where to join and renew, tried in turn; default: derived from the other addresses'),
  });
}

/** Keys that every service has. Spread into its `z.strictObject`. */
export function commonKeys(options: { readonly opsListen: string }) {
  return {
    domain: domainName().default('xylem.internal').describe('trust domain and tunnel domain'),
    ops: z
      .strictObject({
        listen: listenAddress(options.opsListen)
          .default(options.opsListen)
          .describe('HTTP address of /metrics, /healthz and /readyz; no authentication, so keep it private'),
      })
      .prefault({}),
    log: z
      .strictObject({
        level: z.enum(LOG_LEVELS).default('info').describe('least severity that is logged'),
        format: z.enum(LOG_FORMATS).optional().describe('default: text on a terminal, json elsewhere'),
      })
      .prefault({}),
    audit: z
      .strictObject({
        file: z.string().min(1).optional().describe('append-only audit lines; none: no audit file'),
        required: z
          .boolean()
          .default(false)
          .describe('refuse dials while the audit file cannot be written, instead of keeping their lines in memory'),
      })
      .prefault({}),
    telemetry: z
      .strictObject({
        otlpEndpoint: httpUrl('http://jaeger:4318')
          .optional()
          .describe('OTLP/HTTP base URL for spans; none: no spans are recorded'),
      })
      .prefault({}),
  };
}
