import { join } from 'node:path';
import * as z from 'zod';
import { address, domainName, httpUrl, listenAddress } from './schemas.ts';

const ENROL_LIMIT = 16;
/** One rotated audit file. */
const MIN_AUDIT_BYTES = 64 * 1024 * 1024;

const LOG_LEVELS = ['debug', 'info', 'warn', 'error'] as const;
const LOG_FORMATS = ['text', 'json'] as const;

/** Returns the `identity.*` keys, for an identity that is obtained with a join token and renewed automatically. */
export function identityKeys() {
  return z.strictObject({
    dir: z.string().min(1).describe('directory that stores the service certificate and private key'),
    tokenFile: z
      .string()
      .min(1)
      .optional()
      .describe(
        'file containing the join token, with mode 0600; ignored once the service has joined; a fleet token is deleted after use',
      ),
    enrol: z
      .array(address({ example: 'registry:7101' }))
      .min(1)
      .max(ENROL_LIMIT)
      .optional()
      .describe(
        'enrolment addresses for joining and renewal, tried in order ' +
          '(default: for an agent, the address in root; for a root proxy, the enrolment port of each registry)',
      ),
  });
}

/** Returns the keys common to all services, to be spread into a service's `z.strictObject`. */
export function commonKeys(options: { readonly opsListen: string }) {
  return {
    domain: domainName()
      .default('xylem.internal')
      .describe('trust domain, also used in the TLS server names of tunnels'),
    ops: z
      .strictObject({
        listen: listenAddress(options.opsListen)
          .default(options.opsListen)
          .describe('listen address for /metrics, /healthz and /readyz; unauthenticated, so keep it private'),
      })
      .prefault({}),
    log: z
      .strictObject({
        level: z.enum(LOG_LEVELS).default('info').describe('minimum log level'),
        format: z.enum(LOG_FORMATS).optional().describe('log format (default: text on a terminal, otherwise json)'),
      })
      .prefault({}),
    audit: z
      .strictObject({
        enabled: z.boolean().optional().describe('false writes no audit file (default: true)'),
        file: z
          .string()
          .min(1)
          .optional()
          .describe(
            'path of the append-only audit log (default: registry-<id>.audit in dataDir, root-proxy-<id>.audit in identity.dir, and none for an agent)',
          ),
        maxBytes: z
          .int()
          .min(MIN_AUDIT_BYTES)
          .optional()
          .describe(
            'total size of the rotated audit files above which the oldest is deleted, in steps of 64 MiB; ' +
              'events of visitors can add a quarter (default: files are kept until the disk is nearly full)',
          ),
        required: z
          .boolean()
          .default(false)
          .describe(
            'root proxies only: reject dials while audit.file cannot be written, instead of buffering audit events in memory',
          ),
      })
      .prefault({}),
    telemetry: z
      .strictObject({
        otlpEndpoint: httpUrl('http://jaeger:4318')
          .optional()
          .describe('base URL of an OTLP/HTTP trace collector; if unset, OTEL_EXPORTER_OTLP_ENDPOINT applies'),
      })
      .prefault({}),
  };
}

interface AuditKeys {
  readonly enabled?: boolean | undefined;
  readonly file?: string | undefined;
}

/** The `audit` keys after loading. `isDefault` is set if nobody configured the path in `file`. */
export type WithDefaultAudit<Config> = Config & { readonly audit: { readonly isDefault?: boolean } };

/**
 * Resolves `audit.file`, which is then undefined only if the service writes no file. The default name has the service
 * and its ID, because services can share a directory.
 */
export function resolveAuditFile<Config extends { readonly audit: AuditKeys }>(
  config: Config,
  fallback?: { readonly directory: string; readonly service: string; readonly id: string },
): Config {
  const { audit } = config;
  if (audit.enabled === false) return { ...config, audit: { ...audit, file: undefined } };
  if (audit.file !== undefined || fallback === undefined) return config;
  const file = join(fallback.directory, `${fallback.service}-${fallback.id}.audit`);
  return { ...config, audit: { ...audit, file, isDefault: true } };
}

/** The key `drill` of the registry and the root proxy. */
export function drillKey() {
  return z
    .boolean()
    .optional()
    .describe('marks a copy that xylem restore --drill made; it does nothing that could affect the original');
}

export const DRILL_CONFLICT = 'could affect the original deployment, so a drill does not allow this setting';

/** The key `memoryLimitMb` of the services that forward connections. */
export function memoryLimitKey() {
  return z
    .int()
    .min(128)
    .optional()
    .describe('memory that the service may use, in MiB (default: the limit of its cgroups, or all memory)');
}
