import { parseHostPort } from '@xylem/net';
import {
  address,
  commonKeys,
  durationMs,
  listenAddress,
  loadConfig,
  name,
  readableFile,
  tlsFileKeys,
} from '@xylem/service';
import type { ConfigInput, ConfigOutcome } from '@xylem/service';
import { VERSION } from '@xylem/service/version';
import * as z from 'zod';
import { LEGACY_KEYS } from './config/legacy-keys.ts';
import { backupKeys } from './config/backup-settings.ts';
import { isSafeUrl } from './config/oidc-settings.ts';

const ENDPOINT_LIMIT = 16;
const ENDPOINT = /^https?:\/\/(?:\[[0-9A-Fa-f:.]+\]|[A-Za-z0-9._-]+):[0-9]{1,5}\/?$/;

function endpoint() {
  return z.string().superRefine((text, context) => {
    if (ENDPOINT.test(text)) return;
    const message = `${JSON.stringify(text)} is not an etcd endpoint; write http://host:port or https://host:port`;
    context.addIssue({ code: 'custom', message });
  });
}

const etcd = z
  .strictObject({
    kind: z.literal('etcd').default('etcd').describe('etcd, or a file of the registry itself: embedded'),
    endpoints: z
      .array(endpoint())
      .min(1)
      .max(ENDPOINT_LIMIT)
      .describe('client URLs of one etcd cluster, tried in turn'),
    tls: z
      .strictObject({
        ca: readableFile().describe('PEM file: authorities of https endpoints'),
        cert: readableFile().optional().describe('PEM file: client certificate for etcd'),
        key: readableFile().optional().describe('PEM file: its private key'),
      })
      .optional(),
    compact: z.boolean().optional().describe('compact the history of the whole etcd cluster; default: true'),
    anyEtcdClientBecomesAdministrator: z
      .boolean()
      .default(false)
      .describe(
        'use an etcd without TLS or client certificates: every program that reaches it can take over the domain',
      ),
  })
  .refine(({ endpoints, tls, ...danger }) => danger.anyEtcdClientBecomesAdministrator || isSecured(endpoints, tls), {
    path: ['tls'],
    error:
      'etcd is used with TLS and a client certificate only, because every program that reaches it can take over the domain; ' +
      'write https:// endpoints and set store.tls.ca, store.tls.cert and store.tls.key, ' +
      'or store.anyEtcdClientBecomesAdministrator where no other program reaches it',
  });

function isSecured(
  endpoints: readonly string[],
  tls: { readonly cert?: string | undefined; readonly key?: string | undefined } | undefined,
): boolean {
  return endpoints.every((url) => url.startsWith('https:')) && tls?.cert !== undefined && tls.key !== undefined;
}

const embedded = z.strictObject({
  kind: z.literal('embedded'),
  dataDir: z.string().min(1).describe('folder of the embedded store; made when missing'),
});

const HOUR_MS = 3_600_000;
const MINUTE_MS = 60_000;

function issuerUrl() {
  return z.string().superRefine((text, context) => {
    if (isSafeUrl(text)) return;
    const message = `${JSON.stringify(text)} is no issuer; write https://host/path, or http:// for one on this machine`;
    context.addIssue({ code: 'custom', message });
  });
}

const oidc = z
  .strictObject({
    issuer: issuerUrl().describe('issuer of ID tokens, letter by letter as the provider names itself'),
    clientId: z.string().min(1).max(256).describe('public client of the provider that uses PKCE and no secret'),
    webClientId: z
      .string()
      .min(1)
      .max(256)
      .optional()
      .describe(
        'separate public client for the web UI, so that a root proxy cannot pass its ID tokens off as CLI logins; default: clientId',
      ),
    userClaim: z.string().min(1).max(64).default('email').describe('claim of the ID token that names the user'),
    groupsClaim: z.string().min(1).max(64).optional().describe('claim that lists groups; default: none are taken'),
    requireGroupsClaim: z
      .boolean()
      .optional()
      .describe('refuse ID tokens without groupsClaim; by default such a user has no groups'),
    scopes: z
      .array(z.string().regex(/^[A-Za-z0-9._:/-]{1,128}$/))
      .max(16)
      .default(['openid', 'email'])
      .describe('what clients ask the provider for'),
  })
  .describe('Single sign-on for users: xylem login --oidc');

const HOST_NAME = /^(?=.{1,253}$)(?:[a-z0-9](?:[a-z0-9-]{0,61}[a-z0-9])?\.)+[a-z](?:[a-z0-9-]*[a-z0-9])$/;
const LETS_ENCRYPT = 'https://acme-v02.api.letsencrypt.org/directory';
const MAX_PAGE_NAMES = 100;

const acme = z
  .strictObject({
    contact: z.email().describe("your mail address for the authority; to set it is to accept the authority's terms"),
    directory: z
      .url({ protocol: /^https$/ })
      .default(LETS_ENCRYPT)
      .describe('URL of an ACME authority'),
    names: z
      .array(z.string().regex(HOST_NAME))
      .max(MAX_PAGE_NAMES)
      .default([])
      .describe('further names that browsers use, beside that of root'),
  })
  .describe('A certificate that browsers accept, for the page; needs port 443 at that name');

const keys = z.strictObject({
  ...commonKeys({ opsListen: '127.0.0.1:9100' }),
  id: name().describe('name of this replica, unique among registries; the certificate must say the same'),
  listen: listenAddress('0.0.0.0:7100')
    .default('0.0.0.0:7100')
    .describe('address for root proxies and administrators, mTLS'),
  root: address({ example: 'root.example.com:7200' })
    .optional()
    .describe('the load balancer in front of the root proxies, as agents and users reach it; join lines name it'),
  dataDir: z
    .string()
    .min(1)
    .optional()
    .describe("folder of the administrator's credentials; default: store.dataDir, or /var/lib/xylem/<id> with etcd"),
  authority: z
    .strictObject({
      dir: z.string().min(1).optional().describe('format 1 CA directory; default: authority in dataDir'),
      certificateTtlMs: durationMs({ min: 10_000, max: 30 * 24 * HOUR_MS })
        .default(HOUR_MS)
        .describe('life of the certificates of agents, root proxies and registries; renewed at half of it'),
      userTtlMs: durationMs({ min: MINUTE_MS, max: 30 * 24 * HOUR_MS })
        .default(12 * HOUR_MS)
        .describe('life of the certificates of users; then they log in again'),
      absenceMs: durationMs({ min: 0, max: 365 * 24 * HOUR_MS })
        .default(30 * 24 * HOUR_MS)
        .describe('how long a service that was off may come back with its old key, unless it was revoked'),
    })
    .prefault({}),
  enrol: z
    .strictObject({
      listen: listenAddress('0.0.0.0:7101')
        .default('0.0.0.0:7101')
        .describe('address for who joins, renews and logs in; TLS, no client certificate needed'),
      advertise: address({ example: 'r1.internal:7101' })
        .optional()
        .describe('where root proxies reach it; default: an address of this machine'),
    })
    .prefault({}),
  policy: z
    .strictObject({
      file: readableFile().optional().describe('YAML file: the first policy, for a store that has none yet'),
    })
    .optional(),
  tls: tlsFileKeys(),
  grants: z
    .strictObject({ requireSigned: z.boolean().describe('allow only dials that the xylem client signs') })
    .optional(),
  oidc: oidc.optional(),
  acme: acme.optional(),
  backup: backupKeys.optional(),
  store: z.discriminatedUnion('kind', [etcd, embedded]),
  leaseTtlMs: durationMs({ min: 2_000, max: 600_000 })
    .default(10_000)
    .describe('records of a root proxy that was lost lapse after this'),
  heartbeatIntervalMs: durationMs({ min: 100, max: 60_000 }).default(2_500).describe('how often root proxies report'),
});

const schema = keys.refine(({ acme: wanted, root }) => wanted === undefined || HOST_NAME.test(hostOf(root)), {
  path: ['acme'],
  error: 'needs a name that browsers use: set root, for example root.example.com:443',
});

export type RegistrySettings = z.output<typeof schema>;

/** Returns the web UI's host names, starting with the host in `root`. */
export function pageNamesOf({ root, acme: wanted }: RegistrySettings): readonly string[] {
  return [...new Set([hostOf(root), ...(wanted?.names ?? [])])];
}

function hostOf(root: string | undefined): string {
  return parseHostPort(root ?? '')?.host ?? '';
}

/** Returns the registry's data directory, which holds the administrator's credentials. */
export function dataDirOf({ dataDir, store, id }: RegistrySettings): string {
  return dataDir ?? (store.kind === 'embedded' ? store.dataDir : `/var/lib/xylem/${id}`);
}

/** The registry's configuration keys, for `loadConfig` and `listConfigKeys`. */
export const REGISTRY_CONFIG = {
  service: 'xylem registry',
  version: VERSION,
  summary: 'Keeps membership and claims in etcd, and streams every change to the root proxies.',
  schema,
  legacy: LEGACY_KEYS,
};

/** Loads the configuration from the file, environment and flags. Each problem is reported with its key. */
export function loadRegistryConfig(input: ConfigInput): ConfigOutcome<RegistrySettings> {
  return loadConfig(REGISTRY_CONFIG, input);
}
