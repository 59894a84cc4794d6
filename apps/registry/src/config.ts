import { isIP } from 'node:net';
import { isPrivateAddress, parseHostPort } from '@xylem/net';
import {
  DRILL_CONFLICT,
  address,
  commonKeys,
  drillKey,
  durationMs,
  listenAddress,
  loadConfig,
  OLD_KEYS,
  name,
  readableFile,
  resolveAuditFile,
  tlsFileKeys,
} from '@xylem/service';
import { storageKeys } from '@xylem/service/storage';
import type { ConfigInput, ConfigResult, WithDefaultAudit } from '@xylem/service';
import { VERSION } from '@xylem/service/version';
import * as z from 'zod';
import { accessHistoryKeys } from './config/access-history-settings.ts';
import { accessRequestKeys, notificationKeys } from './config/notification-settings.ts';
import { backupConfigSchema } from './config/backup-settings.ts';
import { oidcKeys } from './config/oidc-settings.ts';

const ENDPOINT_LIMIT = 16;
const ENDPOINT = /^https?:\/\/(?:\[[0-9A-Fa-f:.]+\]|[A-Za-z0-9._-]+):[0-9]{1,5}\/?$/;

function endpoint() {
  return z.string().superRefine((text, context) => {
    if (ENDPOINT.test(text)) return;
    const message = `invalid etcd endpoint ${JSON.stringify(text)}; write http://host:port or https://host:port`;
    context.addIssue({ code: 'custom', message });
  });
}

const etcd = z
  .strictObject({
    kind: z.literal('etcd').default('etcd').describe('store type: etcd, or embedded for a local file'),
    endpoints: z
      .array(endpoint())
      .min(1)
      .max(ENDPOINT_LIMIT)
      .describe('client URLs of the etcd cluster, tried in order'),
    tls: z
      .strictObject({
        ca: readableFile().describe('PEM file with the CA certificates for https endpoints'),
        cert: readableFile().optional().describe('PEM file with the etcd client certificate'),
        key: readableFile().optional().describe('PEM file with the private key of the etcd client certificate'),
      })
      .optional(),
    compact: z.boolean().optional().describe('compact the history of the whole etcd cluster; default: true'),
    anyEtcdClientBecomesAdministrator: z
      .boolean()
      .default(false)
      .describe('allow etcd without mTLS; any process that can reach etcd can then take over the cluster'),
  })
  .refine(({ endpoints, tls, ...danger }) => danger.anyEtcdClientBecomesAdministrator || isSecured(endpoints, tls), {
    path: ['tls'],
    error:
      'the registry requires mutual TLS with etcd, because otherwise any process that can reach etcd could take over the deployment; ' +
      'use https:// endpoints and set store.tls.ca, store.tls.cert and store.tls.key, ' +
      'or set store.anyEtcdClientBecomesAdministrator if no other process can reach etcd',
  });

function isSecured(
  endpoints: readonly string[],
  tls: { readonly cert?: string | undefined; readonly key?: string | undefined } | undefined,
): boolean {
  return endpoints.every((url) => url.startsWith('https:')) && tls?.cert !== undefined && tls.key !== undefined;
}

const embedded = z.strictObject({
  kind: z.literal('embedded'),
  dataDir: z.string().min(1).describe('directory of the embedded store; created if missing'),
});

const HOUR_MS = 3_600_000;
const MINUTE_MS = 60_000;

const HOST_NAME = /^(?=.{1,253}$)(?:[a-z0-9](?:[a-z0-9-]{0,61}[a-z0-9])?\.)+[a-z](?:[a-z0-9-]*[a-z0-9])$/;
const LETS_ENCRYPT = 'https://acme-v02.api.letsencrypt.org/directory';
const MAX_ACME_NAMES = 100;

const externalAccount = z
  .strictObject({
    keyId: z.string().min(1).max(256).describe('key ID that the CA issued'),
    keyFile: readableFile().optional().describe('file with the base64url HMAC key, mode 0600'),
    keyEnv: z
      .string()
      .regex(/^[A-Z_][A-Z0-9_]{0,127}$/, 'must be the name of an environment variable, such as ACME_HMAC_KEY')
      .optional()
      .describe('name of the environment variable that holds the HMAC key'),
  })
  .refine(({ keyFile, keyEnv }) => (keyFile === undefined) !== (keyEnv === undefined), 'set either keyFile or keyEnv')
  .describe('External account binding, for CAs that require an existing customer account');

export type AcmeSettings = z.output<typeof acme>;

const acme = z
  .strictObject({
    contact: z
      .email()
      .describe("contact email address for the ACME account; setting it accepts the CA's terms of service"),
    directory: z
      .url({ protocol: /^https$/ })
      .default(LETS_ENCRYPT)
      .describe('ACME directory URL'),
    names: z
      .array(z.string().regex(HOST_NAME))
      .max(MAX_ACME_NAMES)
      .default([])
      .describe('additional host names for the web UI, besides the host in root'),
    challenge: z
      .enum(['tls-alpn-01', 'http-01'])
      .default('tls-alpn-01')
      .describe(
        'how the CA validates names: tls-alpn-01 on port 443, or http-01 on port 80 if a CDN or load balancer terminates TLS',
      ),
    profile: z
      .string()
      .min(1)
      .max(64)
      .optional()
      .describe(
        "certificate profile to order (default: the CA's own, or shortlived for an IP address if the CA offers it)",
      ),
    externalAccount: externalAccount.optional(),
  })
  .describe('Automatic web UI certificate through ACME; the CA must reach the root proxies at each host name');

const keys = z.strictObject({
  ...commonKeys({ opsListen: '127.0.0.1:9100' }),
  id: name().describe('unique name of this replica; must match the name in its certificate'),
  listen: listenAddress('[::]:7100')
    .default('[::]:7100')
    .describe('mTLS listen address for root proxies and administrators'),
  root: address({ example: 'root.example.com:7200' })
    .optional()
    .describe('public address of the load balancer in front of the root proxies; included in join tokens'),
  dataDir: z
    .string()
    .min(1)
    .optional()
    .describe(
      "directory for the administrator's credentials and the audit log; default: store.dataDir, or /var/lib/xylem/<id> with etcd",
    ),
  maxUnexpiredDelegations: z
    .int()
    .min(1)
    .optional()
    .describe(
      'maximum number of delegated logins per user, counting revoked ones until they expire (default: unlimited); ' +
        'a separate limit of 40 valid delegated logins per user always applies',
    ),
  drill: drillKey(),
  stopAfterRollback: z
    .boolean()
    .optional()
    .describe(
      'stop serving after any rollback of the store until you run xylem restore --accept-rollback on the host; by default, a lone registry replays its audit log, and a cluster serves only machines and administrators',
    ),
  authority: z
    .strictObject({
      dir: z
        .string()
        .min(1)
        .optional()
        .describe('CA directory of a store of format 1, read during its migration; default: authority in dataDir'),
      certificateTtlMs: durationMs({ min: 10_000, max: 30 * 24 * HOUR_MS })
        .default(HOUR_MS)
        .describe('lifetime of agent, root proxy and registry certificates; they are renewed halfway through'),
      userTtlMs: durationMs({ min: MINUTE_MS, max: 30 * 24 * HOUR_MS })
        .default(12 * HOUR_MS)
        .describe('lifetime of user certificates; users must log in again when theirs expires'),
      absenceMs: durationMs({ min: 0, max: 365 * 24 * HOUR_MS })
        .default(30 * 24 * HOUR_MS)
        .describe(
          'grace period during which a service can still renew an expired certificate, unless its identity was revoked; after this period, an administrator must approve the renewal',
        ),
    })
    .prefault({}),
  enrol: z
    .strictObject({
      listen: listenAddress('[::]:7101')
        .default('[::]:7101')
        .describe('TLS listen address for joins, renewals and logins; no client certificate is required'),
      advertise: address({ example: 'r1.internal:7101' })
        .optional()
        .describe('enrolment address advertised to root proxies; default: an address of this machine'),
    })
    .prefault({}),
  policy: z
    .strictObject({
      file: readableFile()
        .optional()
        .describe('YAML file with the initial policy; used only if the store has no policy'),
    })
    .optional(),
  tls: tlsFileKeys(),
  storage: storageKeys(),
  grants: z
    .strictObject({ requireSigned: z.boolean().describe('allow only dials that the xylem client signs') })
    .optional(),
  notifications: notificationKeys
    .optional()
    .describe('Notifications of problems; add receivers with xylem notifications add'),
  accessRequests: accessRequestKeys.optional(),
  accessHistory: accessHistoryKeys.optional(),
  oidc: oidcKeys.optional(),
  deviceLogin: z
    .boolean()
    .optional()
    .describe('let users approve xylem login on another machine by entering a code in the web UI; default: true'),
  acme: acme.optional(),
  backup: backupConfigSchema.optional(),
  store: z.discriminatedUnion('kind', [etcd, embedded]),
  leaseTtlMs: durationMs({ min: 2_000, max: 600_000 })
    .default(10_000)
    .describe('time after which the membership and claims of an unreachable root proxy expire'),
  heartbeatIntervalMs: durationMs({ min: 100, max: 60_000 })
    .default(2_500)
    .describe('interval between root proxy heartbeats'),
  tunnelsPerAgent: z
    .number()
    .int()
    .min(1)
    .max(64)
    .optional()
    .describe('number of root proxies to which each agent connects (default: all)'),
});

const withoutOutwardEffects = keys.superRefine((settings, context) => {
  if (settings.drill !== true) return;
  const outward = (['acme', 'storage', 'backup', 'oidc', 'accessRequests', 'tls'] as const).filter(
    (key) => settings[key] !== undefined,
  );
  for (const key of [...outward, ...(settings.store.kind === 'etcd' ? ['store'] : [])])
    context.addIssue({ code: 'custom', path: [key], message: DRILL_CONFLICT });
});

const schema = withoutOutwardEffects.refine(
  ({ acme: wanted, root }) =>
    wanted === undefined ||
    HOST_NAME.test(parseHost(root)) ||
    (isIP(parseHost(root)) !== 0 && (wanted.directory !== LETS_ENCRYPT || !isPrivateAddress(root ?? ''))),
  {
    path: ['acme'],
    error: 'requires a public host name or IP address: set root, for example root.example.com:443',
  },
);

export type RegistrySettings = WithDefaultAudit<z.output<typeof schema>>;

/** Returns the web UI's host names, starting with the host in `root`. */
export function getWebUiHostNames({ root, acme: wanted }: RegistrySettings): readonly string[] {
  return [...new Set([parseHost(root), ...(wanted?.names ?? [])])];
}

function parseHost(root: string | undefined): string {
  return parseHostPort(root ?? '')?.host ?? '';
}

/** Returns the registry's data directory, which holds the administrator's credentials. */
export function getRegistryDataDir({ dataDir, store, id }: RegistrySettings): string {
  return dataDir ?? (store.kind === 'embedded' ? store.dataDir : `/var/lib/xylem/${id}`);
}

/** Returns the secret in an environment variable that the configuration names, or an empty string if it is unset. */
export function readEnvironmentSecret(variable: string): string {
  return (process.env[variable] ?? '').trim();
}

/** The registry's configuration keys, for `loadConfig` and `listConfigKeys`. */
export const REGISTRY_CONFIG = {
  service: 'xylem registry',
  version: VERSION,
  summary: 'Runs the control plane: the CA, users, the access policy and root proxy membership.',
  schema,
  oldKeys: OLD_KEYS.registry,
};

/** Loads the configuration from the file, environment and flags. Each problem is reported with its key. */
export function loadRegistryConfig(input: ConfigInput): ConfigResult<RegistrySettings> {
  const outcome = loadConfig(REGISTRY_CONFIG, input);
  if (outcome.kind !== 'loaded') return outcome;
  const { config } = outcome;
  const fallback = { directory: getRegistryDataDir(config), service: 'registry', id: config.id };
  return { ...outcome, config: resolveAuditFile(config, fallback) };
}
