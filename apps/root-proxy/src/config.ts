import { existsSync, statSync } from 'node:fs';
import { join } from 'node:path';
import { isName, isProxyName } from '@xylem/base';
import { isWildcardHost, parseHostPort } from '@xylem/net';
import { locateReplicaFiles } from '@xylem/proxy/replicas';
import {
  DRILL_CONFLICT,
  address,
  commonKeys,
  drillKey,
  memoryLimitKey,
  durationMs,
  identityKeys,
  listenAddress,
  loadConfig,
  name,
  OLD_KEYS,
  readableFile,
  resolveAuditFile,
  tlsFileDefaults,
  tlsFileKeys,
} from '@xylem/service';
import { storageKeys } from '@xylem/service/storage';
import type { ConfigInput, ConfigResult, WithDefaultAudit } from '@xylem/service';
import { VERSION } from '@xylem/service/version';
import * as z from 'zod';

const REGISTRY_LIMIT = 16;
const BALANCERS_LIMIT = 64;
/** Large enough for the published address ranges of a CDN. */
const HTTP_BALANCERS_LIMIT = 1_024;

/** A network in CIDR notation. */
const network = z.union([z.cidrv4(), z.cidrv6()], {
  error: 'is not a valid CIDR range; use a value such as 10.0.0.0/24',
});

const peerPort = z.strictObject({
  listen: listenAddress('[::]:7201')
    .default('[::]:7201')
    .describe('private listen address for connections from other root proxies'),
  advertise: address({ example: 'p1:7201' })
    .optional()
    .describe('host:port that other root proxies connect to; required when listening on a wildcard address'),
});

const siteProxy = z
  .strictObject({
    root: address({ example: 'root.example:7200' }).describe(
      "the deployment's public address, through which a site proxy reaches the registries; replaces registries and peer",
    ),
    advertise: address({ example: '192.168.1.10:7200' })
      .optional()
      .describe(
        "host:port that the site's agents connect to (default: this machine's address on its default route, and the port of listen)",
      ),
  })
  .describe('settings of a root proxy that its join token has bound to one site');

/**
 * Default dial limits, set high enough for a busy published web server. One user or published port can use at most a
 * third of a leaf cluster's dial rate and burst, including dials that are queued for up to two seconds. The agent's
 * replay cache is large enough for the leaf cluster's rate.
 */
const PER_USER = { dialsPerSecond: 1_000, dialBurst: 2_000, connections: 2_000 } as const;
const PER_LEAF = { dialsPerSecond: 3_000, dialBurst: 12_000, connections: 10_000 } as const;

/** Lowest configurable bandwidth limit. At lower rates, a single read would pause a connection for many seconds. */
const MIN_BYTES_PER_SECOND = 65_536;

/** Below the 5 s after which ssh-keyscan gives up, and the public port closes a silent connection. */
const MAX_GREETING_DELAY_MS = 4_500;
/** TCP doubles its pauses, so after an outage of 2.5 s it sends a ClientHello again only at 3 s or later. */
const GREETING_DELAY_MS = 4_000;

const MIN_RECORDINGS_BYTES = 1_048_576;

function share(defaults: {
  readonly dialsPerSecond: number;
  readonly dialBurst: number;
  readonly connections: number;
}) {
  const count = (max: number) => z.number().int().min(1).max(max);
  return z
    .strictObject({
      dialsPerSecond: count(100_000)
        .default(defaults.dialsPerSecond)
        .describe('sustained rate limit in dials per second'),
      dialBurst: count(100_000).default(defaults.dialBurst).describe('maximum burst of dials after an idle period'),
      connections: count(20_000)
        .default(defaults.connections)
        .describe('maximum number of open connections and pending dials'),
      bytesPerSecond: z
        .number()
        .int()
        .min(MIN_BYTES_PER_SECOND)
        .max(Number.MAX_SAFE_INTEGER)
        .optional()
        .describe('bandwidth limit, both directions together (default: unlimited)'),
    })
    .prefault({});
}

const web = z
  .strictObject({
    cert: readableFile()
      .optional()
      .describe('PEM file with the web UI certificate and its chain; reloaded when it changes'),
    key: readableFile().optional().describe('PEM file with the private key of the web UI certificate'),
    onlyCoveredNames: z
      .boolean()
      .optional()
      .describe(
        'serve web.cert only for the names that it covers, and leave the other names to ACME (default: serve it for every name)',
      ),
  })
  .refine(({ cert, key }) => (cert === undefined) === (key === undefined), {
    error: 'requires both cert and key; set both or neither',
  })
  .refine(({ cert, onlyCoveredNames }) => cert !== undefined || onlyCoveredNames !== true, {
    path: ['onlyCoveredNames'],
    error: 'requires a certificate; set web.cert and web.key, or remove this key',
  })
  .describe('web UI settings');

function isDirectory(path: string): boolean {
  try {
    return statSync(path).isDirectory();
  } catch {
    return false;
  }
}

const directory = z.string().refine(isDirectory, {
  error: ({ input }) => `${JSON.stringify(input)} is not a directory; create it, or correct the path`,
});

const replicas = z
  .strictObject({
    dir: directory.describe(
      'directory that every root proxy can read, where replicas keep their audit logs and recordings; searches include those of a replica that is not running',
    ),
    isReplica: z
      .boolean()
      .optional()
      .describe(
        "keep this root proxy's files in replicas.dir instead of audit.file and recordings.dir, so that it can stop for good at any time (default: false)",
      ),
  })
  .describe('root proxies that are added and removed as the load changes');

const common = commonKeys({ opsListen: '127.0.0.1:9101' });

const keys = z.strictObject({
  ...common,
  log: common.log
    .unwrap()
    .extend({
      requests: z.boolean().optional().describe('log each request to a web app, at the level info (default: false)'),
    })
    .prefault({}),
  identity: identityKeys(),
  tls: tlsFileKeys(),
  storage: storageKeys(),
  id: name()
    .refine((text) => !isName(text) || isProxyName(text), {
      error: ({ input }) => `${JSON.stringify(input)} is reserved for the registries; choose another name`,
    })
    .describe('unique name of this root proxy; must match its certificate'),
  zone: name()
    .optional()
    .describe(
      'failure domain, such as a data centre; with tunnelsPerAgent, agents spread their tunnels over zones (default: the host of the peer address)',
    ),
  registries: z
    .array(address({ example: 'registry:7100' }))
    .max(REGISTRY_LIMIT)
    .default([])
    .describe('addresses of the registry replicas, tried in order; required except for a site proxy'),
  siteProxy: siteProxy.optional(),
  listen: listenAddress('[::]:7200')
    .default('[::]:7200')
    .describe('public listen address for agents, users and enrolment, reached directly or through a load balancer'),
  extraListen: z
    .array(listenAddress('[::]:7200'))
    .default([])
    .describe('further public listen addresses, such as an earlier port that some machines still use'),
  balancers: z
    .array(network)
    .max(BALANCERS_LIMIT)
    .default([])
    .describe(
      'networks (CIDR) of load balancers, which must send the PROXY protocol; if unset, all clients of a load balancer share one IP address for rate limiting',
    ),
  http: z
    .strictObject({
      listen: listenAddress('127.0.0.1:7208')
        .optional()
        .describe(
          'plain HTTP listen address for a load balancer, ingress or CDN that terminates TLS; serves the WebSocket transport, the web UI and web apps',
        ),
      redirect: listenAddress('[::]:80')
        .optional()
        .describe('listen address, such as [::]:80, that redirects HTTP to HTTPS and answers ACME http-01 challenges'),
      balancers: z
        .array(network)
        .max(HTTP_BALANCERS_LIMIT)
        .default([])
        .describe(
          'networks (CIDR) of HTTP load balancers and CDNs whose X-Forwarded-For header is trusted, on any listener; if unset, all their clients share one IP address',
        ),
    })
    .prefault({}),
  sshGreetingDelayMs: durationMs({ min: 0, max: MAX_GREETING_DELAY_MS })
    .default(GREETING_DELAY_MS)
    .describe(
      'how long a client of the public port may be silent before it is taken for ssh-keyscan, after which it cannot start TLS; 0 never greets first',
    ),
  peer: peerPort.prefault({}),
  web: web.prefault({}),
  downloads: z
    .strictObject({
      dir: directory
        .optional()
        .describe('directory with release files such as xylem-1.2.0-win-x64.gz (default: /usr/share/xylem/downloads)'),
    })
    .prefault({})
    .describe('executables that the web UI offers for download'),
  recordings: z
    .strictObject({
      dir: z
        .string()
        .min(1)
        .optional()
        .describe('directory for session recordings (default: "recordings" in identity.dir)'),
      maxBytes: z
        .number()
        .int()
        .min(MIN_RECORDINGS_BYTES)
        .max(Number.MAX_SAFE_INTEGER)
        .optional()
        .describe(
          'maximum total size of the recordings on this root proxy; when space is needed, recordings older than ' +
            'three days are deleted first, starting with the oldest recording of the user who uses the most storage (default: until the disk is nearly full)',
        ),
    })
    .prefault({})
    .describe('storage for the session recordings that the policy requires'),
  replicas: replicas.optional(),
  drill: drillKey(),
  memoryLimitMb: memoryLimitKey(),
  limits: z
    .strictObject({
      perUser: share(PER_USER).describe('limits for each user'),
      perLeaf: share(PER_LEAF).describe('limits for each leaf cluster, shared by all its users'),
      clientTimeoutMs: durationMs({ min: 20_000, max: 900_000 })
        .optional()
        .describe('time after which the connections of an unresponsive client are reset (default 5 minutes)'),
      handshakesPerSecond: z
        .number()
        .int()
        .min(1)
        .max(100_000)
        .optional()
        .describe(
          'maximum number of TLS handshakes with agents to start per second (default 50, or more while CPU time is available); the limit for HTTP clients is twice this value; excess handshakes are queued or rejected',
        ),
    })
    .prefault({}),
  drain: z
    .strictObject({
      spreadMs: durationMs({ min: 0, max: 600_000 })
        .default(1_000)
        .describe('period over which agents spread their reconnects after a drain is announced'),
      deadlineMs: durationMs({ min: 0, max: 3_600_000 })
        .default(30_000)
        .describe('time after which a drain resets the remaining connections'),
    })
    .prefault({}),
});

/** Checks the keys that depend on `siteProxy`. It runs even if other keys are invalid, so any value may be missing. */
function checkAddresses(config: Partial<z.output<typeof keys>>, context: z.RefinementCtx): void {
  const report = (path: string[], message: string): void => context.addIssue({ code: 'custom', path, message });
  const hasRegistries = config.registries?.length !== 0;
  if (config.siteProxy !== undefined) {
    if (hasRegistries) report(['registries'], 'cannot be combined with siteProxy; remove one of them');
    return;
  }
  if (!hasRegistries) report(['registries'], "is required; list the registries' addresses, such as registry:7100");
  const { listen = '', advertise } = config.peer ?? {};
  const host = parseHostPort(String(listen))?.host;
  if (advertise !== undefined || host === undefined || !isWildcardHost(host)) return;
  const remedy = 'set it to the host:port that other root proxies connect to, such as p1:7201';
  report(['peer', 'advertise'], `is required because ${listen} is a wildcard address; ${remedy}`);
}

/** Refuses a replica whose evidence the other root proxies would not find. */
function checkReplica(config: z.output<typeof keys>, context: z.RefinementCtx): void {
  const { id, identity, recordings } = config;
  if (config.replicas?.isReplica !== true) return;
  const report = (message: string): void =>
    context.addIssue({ code: 'custom', path: ['replicas', 'isReplica'], message });
  const { file } = resolveOwnAuditFile(config).audit;
  if (file === undefined) return report('requires the audit file; remove audit.enabled');
  const { auditFile, recordingsDir } = locateReplicaFiles(config.replicas.dir, id);
  const moves = [
    [file, auditFile],
    [recordings.dir ?? join(identity.dir, 'recordings'), recordingsDir],
  ] as const;
  for (const [from, to] of moves)
    if (from !== to && existsSync(from))
      report(`would hide ${from} from searches; move it, and any rotated files, to ${to}`);
}

const schema = keys
  .superRefine(checkReplica)
  .superRefine(checkAddresses, { when: () => true })
  .refine(({ drill, storage }) => drill !== true || storage === undefined, {
    path: ['storage'],
    error: DRILL_CONFLICT,
  });

export type ProxyConfig = WithDefaultAudit<z.output<typeof schema>>;

/** The root proxy's configuration keys, for `loadConfig` and `listConfigKeys`. */
export const PROXY_CONFIG = {
  service: 'xylem root-proxy',
  version: VERSION,
  summary:
    "Accepts tunnels from leaf agents and routes users' connections through them; run several behind a load balancer.",
  schema,
  oldKeys: OLD_KEYS.rootProxy,
  defaults: tlsFileDefaults,
  warnings: ({ audit }: ProxyConfig): readonly string[] =>
    audit.required && audit.enabled === false
      ? ['audit.required has no effect while audit.enabled is false; remove one of them']
      : [],
};

export function readConfig(input: ConfigInput): ConfigResult<ProxyConfig> {
  const outcome = loadConfig(PROXY_CONFIG, input);
  if (outcome.kind !== 'loaded') return outcome;
  return { ...outcome, config: resolveReplicaFiles(resolveOwnAuditFile(outcome.config)) };
}

function resolveOwnAuditFile(config: z.output<typeof keys>): z.output<typeof keys> {
  return resolveAuditFile(config, { directory: config.identity.dir, service: 'root-proxy', id: config.id });
}

function resolveReplicaFiles(config: ProxyConfig): ProxyConfig {
  const { id, audit, recordings } = config;
  if (config.replicas?.isReplica !== true) return config;
  const { auditFile, recordingsDir } = locateReplicaFiles(config.replicas.dir, id);
  return {
    ...config,
    audit: { ...audit, file: auditFile, isDefault: true },
    recordings: { ...recordings, dir: recordingsDir },
  };
}

/** Returns the addresses of the registries. A site proxy reaches them through the deployment's public port. */
export function listRegistries({ registries, siteProxy: site }: ProxyConfig): readonly string[] {
  return site === undefined ? registries : [site.root];
}

/** The software version reported in hello messages and in the deployment status. */
export const SOFTWARE = `xylem-root-proxy/${VERSION}`;
