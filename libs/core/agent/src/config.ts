import { parseHostPort, TRANSPORT_MODES } from '@xylem/net';
import { KUBERNETES_NODE } from '@xylem/policy';
import {
  address,
  commonKeys,
  memoryLimitKey,
  durationMs,
  identityKeys,
  loadConfig,
  readableFile,
  resolveAuditFile,
  OLD_KEYS,
  tlsFileDefaults,
  tlsFileKeys,
} from '@xylem/service';
import type { ConfigInput, ConfigResult } from '@xylem/service';
import { VERSION } from '@xylem/service/version';
import { isCaPin } from '@xylem/api';
import { fileIdTokenSource, githubIdTokenSource } from '@xylem/api/workloads';
import type { IdTokenSource } from '@xylem/api/workloads';
import * as z from 'zod';
import { findInClusterServer, kubernetesSchema } from './config-keys/kubernetes.ts';
import { findKubectlProblem, withKubernetesNode } from './config-keys/kubernetes-node.ts';
import { MAX_NETWORK_LIST_BYTES, networksSchema } from './networks/schema.ts';
import { databaseSchema, toDatabaseNode } from './config-keys/databases.ts';
import { reportedLabelsSchema, withAgentLabels } from './config-keys/reported-labels.ts';
import { checkListLimits, dnsLabelSchema, nodesSchema } from './config-keys/nodes.ts';
import { sshAccountsSchema } from './config-keys/ssh-accounts.ts';
import { serviceDiscoverySchema } from './config-keys/discover.ts';
import { DEFAULT_AGENT_OPS } from './owner/report.ts';

const schema = z.strictObject({
  ...commonKeys({ opsListen: DEFAULT_AGENT_OPS }),
  identity: identityKeys().extend({
    idTokenFile: z
      .string()
      .min(1)
      .optional()
      .describe(
        'file containing an OIDC ID token that a workload rule accepts; reread whenever the agent needs a new certificate',
      ),
    githubAudience: z
      .string()
      .min(1)
      .optional()
      .describe('join with ID tokens from GitHub Actions for this audience, instead of identity.idTokenFile'),
    pin: z
      .string()
      .refine(isCaPin, 'invalid CA pin; expected sha256: followed by 64 hex digits')
      .optional()
      .describe('CA pin (sha256:...) with which to verify the root cluster when first joining with an ID token'),
  }),
  tls: tlsFileKeys(),
  leaf: dnsLabelSchema('leaf cluster name').describe(
    'name of the site (leaf cluster), as in the certificate; with a fleet token, the registry assigns the name; the flag --site is an alias',
  ),
  agent: dnsLabelSchema('agent name').describe(
    'name of this agent, as in the certificate; with a fleet token, the default is the host name',
  ),
  root: address({ example: 'root.example.com:7200' }).describe(
    'address of the load balancer in front of the root proxies',
  ),
  proxyFile: readableFile()
    .optional()
    .describe(
      'file (mode 0600) containing the URL of an HTTP proxy for connecting to root; defaults to HTTPS_PROXY and NO_PROXY',
    ),
  transport: z
    .enum(TRANSPORT_MODES)
    .default('auto')
    .describe(
      'how to connect to the root cluster: direct TLS, TLS inside a WebSocket, or auto, which falls back to a WebSocket',
    ),
  learnAddresses: z
    .boolean()
    .default(true)
    .describe(
      'learn the other addresses of the deployment, and use them if the address in root fails or the deployment moves away from that address',
    ),
  metered: z
    .boolean()
    .default(false)
    .describe(
      'minimize idle traffic on a link that is charged by volume: the agent keeps only one tunnel, and sends just enough keepalives to keep the NAT mapping open',
    ),
  appCheckIntervalMs: z
    .int()
    .min(0)
    .max(86_400_000)
    .default(60_000)
    .describe(
      "how often the agent checks that each of its site's web apps accepts connections, to report those that are down; 0 turns the checks off",
    ),
  nodes: nodesSchema
    .default([])
    .describe(
      'nodes and ports that users may connect to; required unless networks, databases, discover or kubernetes.impersonate is set',
    ),
  databases: z
    .array(databaseSchema)
    .default([])
    .describe('PostgreSQL, MySQL and MariaDB servers to which users log in as themselves; each is offered as a node'),
  labels: reportedLabelsSchema
    .optional()
    .describe(
      'labels that the agent reports for every node under the nodes key, such as { os: debian }; for display and search only, never for the policy',
    ),
  networks: networksSchema.default([]).describe('subnets, DNS suffixes and ports that users may connect to'),
  discover: serviceDiscoverySchema,
  kubernetes: kubernetesSchema,
  sshAccounts: sshAccountsSchema,
  switchDir: z
    .string()
    .min(1)
    .optional()
    .describe('directory in which xylem site close writes its marker file, named site-closed (default: identity.dir)'),
  lock: z
    .strictObject({
      signersFile: z
        .string()
        .min(1)
        .describe(
          "SSH keys in OpenSSH's allowed_signers format; logins and upgrades must be signed by one of these keys",
        ),
      revokedKeysFile: z.string().min(1).optional().describe('public keys whose signatures are refused, one per line'),
      touchRequired: z
        .boolean()
        .optional()
        .describe('refuse signatures that a FIDO key made without a touch (default: false)'),
      nodes: z
        .array(dnsLabelSchema('node name'))
        .min(1)
        .optional()
        .describe(
          'apply the lock only to these nodes, and to every other name and address of their hosts (default: everything that the agent offers)',
        ),
    })
    .optional(),
  upgrade: z
    .strictObject({
      enabled: z
        .boolean()
        .default(false)
        .describe(
          'accept remote upgrades (xylem machines upgrade) that a registry has signed; builds are stored in identity.dir',
        ),
      signersFile: z
        .string()
        .min(1)
        .optional()
        .describe(
          "SSH keys in OpenSSH's allowed_signers format; an upgrade must be signed by one of these keys (default: lock.signersFile)",
        ),
      sessionDeadlineMs: durationMs({ min: 0, max: 604_800_000 })
        .default(43_200_000)
        .describe(
          'how long the previous version keeps serving recorded, database and kubectl sessions after an upgrade',
        ),
    })
    .prefault({}),
  drain: z
    .strictObject({
      deadlineMs: durationMs({ min: 0, max: 3_600_000 })
        .default(30_000)
        .describe('how long to wait for open connections to finish on shutdown'),
    })
    .prefault({}),
  memoryLimitMb: memoryLimitKey(),
  maxConnectionsPerTunnel: z
    .int()
    .min(1)
    .max(20_000)
    .default(10_000)
    .describe('maximum concurrent connections per root proxy; each uses two file descriptors'),
});

/** With a fleet token the names may be omitted. They are empty until the agent has joined. */
const fleetSchema = schema.extend({ leaf: schema.shape.leaf.default(''), agent: schema.shape.agent.default('') });

const addLabels = (config: AgentConfig): AgentConfig => ({ ...config, nodes: withAgentLabels(config) });
const checked = schema.overwrite(addLabels).superRefine(checkAcrossKeys);

/** Adds the nodes that represent the databases and the Kubernetes API server. */
function addImpliedNodes(config: AgentConfig): AgentConfig {
  const databases = withAgentLabels({ ...config, nodes: config.databases.map(toDatabaseNode) });
  return { ...config, nodes: [...withKubernetesNode(config), ...databases] };
}

function checkDatabases(config: AgentConfig, context: z.RefinementCtx): void {
  // Skip this check after earlier errors, because an invalid entry has not had its defaults applied.
  if (config.databases.length === 0 || context.issues.length > 0) return;
  const taken = new Set([KUBERNETES_NODE, ...config.nodes.map(({ name }) => name)]);
  for (const [index, { name }] of config.databases.entries()) {
    const message = `the name ${name} is taken by another node or database; rename or remove one of them`;
    if (taken.has(name)) context.addIssue({ code: 'custom', path: ['databases', index, 'name'], message });
    taken.add(name);
  }
  const reservedBytes = config.networks.length === 0 ? 0 : MAX_NETWORK_LIST_BYTES;
  const excess = checkListLimits(addImpliedNodes(config).nodes, reservedBytes);
  const message = `together with nodes: ${excess}; split the nodes and databases over several agents`;
  if (excess !== undefined) context.addIssue({ code: 'custom', path: ['databases'], message });
}

function checkAcrossKeys(config: AgentConfig, context: z.RefinementCtx): void {
  const { nodes, networks, discover, kubernetes } = config;
  const reject = (path: string[], message: string): void => context.addIssue({ code: 'custom', path, message });
  const { tokenFile, idTokenFile, githubAudience } = config.identity;
  if ([tokenFile, idTokenFile, githubAudience].filter((key) => key !== undefined).length > 1)
    reject(['identity'], 'set only one of tokenFile, idTokenFile and githubAudience');
  if (config.upgrade.enabled && tokenFile === '-')
    reject(
      ['identity', 'tokenFile'],
      'cannot be - (standard input) with upgrade.enabled, because the supervisor uses standard input to stop the agent; put the token in a file, or run xylem join first',
    );
  const kubectlProblem = findKubectlProblem(config);
  if (kubectlProblem !== undefined) reject(['kubernetes', 'impersonate'], kubectlProblem);
  if (
    nodes.length + networks.length + config.databases.length === 0 &&
    kubernetes.impersonate !== true &&
    !discover.kubernetes.enabled &&
    !discover.docker.enabled
  )
    reject(['nodes'], 'is required: list at least one node, or set networks or discover');
  const excess = networks.length === 0 ? undefined : checkListLimits(nodes, MAX_NETWORK_LIST_BYTES);
  if (excess !== undefined) reject(['nodes'], `${excess}; split the nodes and networks over several agents`);
  const labelExcess = config.labels && checkListLimits(nodes);
  if (labelExcess !== undefined) reject(['labels'], `${labelExcess}; use fewer labels`);
  if (discover.kubernetes.enabled && kubernetes.server === undefined)
    reject(['kubernetes', 'server'], 'is required for discover.kubernetes when the agent does not run in a pod');
  for (const { index, message } of findExposedOps(config.nodes, config.ops.listen))
    context.addIssue({ code: 'custom', path: ['nodes', index, 'ports'], message });
  checkDatabases(config, context);
}

/** Finds the nodes that point to the agent's own `ops.listen` address. */
function findExposedOps(nodes: AgentConfig['nodes'], opsListen: string): { index: number; message: string }[] {
  const own = parseHostPort(opsListen);
  return nodes.flatMap(({ ports }, index) =>
    ports.flatMap(({ address: text }) => {
      const parsed = parseHostPort(text);
      if (parsed === undefined || parsed.port !== own?.port || !isOwnHost(parsed.host, own.host)) return [];
      return { index, message: `${text} is this agent's metrics address (ops.listen) and cannot be exposed as a node` };
    }),
  );
}

const OWN_MACHINE = /^(?:127\.|localhost\.?$|0\.0\.0\.0$|::1?$)/i;

/** Reports whether `host` reaches a listener on `listens`. Loopback and unspecified addresses count as equivalent. */
function isOwnHost(host: string, listens: string): boolean {
  return host === listens || (OWN_MACHINE.test(host) && OWN_MACHINE.test(listens));
}

export type AgentConfig = z.output<typeof schema>;

/** The leaf agent's configuration keys, for `loadConfig` and `listConfigKeys`. */
export const AGENT_CONFIG = {
  service: 'xylem leaf-agent',
  version: VERSION,
  summary: 'Opens tunnels to the root proxies and forwards connections to the nodes at its site (leaf cluster).',
  schema: checked.overwrite((config) => resolveAuditFile(addImpliedNodes(config))),
  oldKeys: OLD_KEYS.agent,
  defaults: tlsFileDefaults,
  warnings: ({ audit }: Pick<AgentConfig, 'audit'>): readonly string[] =>
    audit.required ? ['audit.required has no effect on an agent; set it on the root proxies instead'] : [],
};

/** Returns the source of the agent's ID tokens, or undefined if the agent joins with a join token. */
export function selectIdTokenSource({
  idTokenFile,
  githubAudience,
}: AgentConfig['identity']): IdTokenSource | undefined {
  if (idTokenFile !== undefined) return fileIdTokenSource(idTokenFile);
  return githubAudience === undefined ? undefined : githubIdTokenSource(process.env, githubAudience);
}

/** Loads the configuration from the file, environment and flags. Every problem is reported with its key. */
export function loadAgentConfig(input: ConfigInput): ConfigResult<AgentConfig> {
  const server = findInClusterServer(input.env);
  const defaults: typeof tlsFileDefaults = (given) => ({
    ...tlsFileDefaults(given),
    ...(server !== undefined && { 'kubernetes.server': server }),
  });
  const named = loadConfig({ ...AGENT_CONFIG, defaults }, input);
  if (named.kind !== 'invalid') return named;
  const withoutNames = fleetSchema.overwrite(addLabels).superRefine(checkAcrossKeys).overwrite(addImpliedNodes);
  const fleet = loadConfig({ ...AGENT_CONFIG, schema: withoutNames, defaults }, input);
  if (fleet.kind !== 'loaded') return named;
  return fleet.config.identity.tokenFile !== undefined && fleet.config.tls === undefined ? fleet : named;
}

const supervisorSchema = z.strictObject({
  identity: z.strictObject({ dir: schema.shape.identity.shape.dir }),
  upgrade: schema.shape.upgrade,
  drain: schema.shape.drain,
});

export type SupervisorConfig = z.output<typeof supervisorSchema>;

/**
 * Loads only the keys that the supervisor needs. A downloaded version may accept keys that this version does not know.
 */
export function loadSupervisorConfig(input: ConfigInput): ConfigResult<SupervisorConfig> {
  const { service, version, summary } = AGENT_CONFIG;
  return loadConfig({ service, version, summary, schema: supervisorSchema, isPartial: true }, input);
}

/** Reports whether this process runs in a pod, where `kubernetes.server` has a default. */
export function isInKubernetesPod(): boolean {
  return findInClusterServer(process.env) !== undefined;
}

/** Validates a `networks` list and returns its error messages. */
export function checkNetworks(networks: unknown): readonly string[] {
  return networksSchema.safeParse(networks).error?.issues.map(({ message }) => message) ?? [];
}

/** Validates a `nodes` list and returns its error messages. The result is empty if an agent would accept the list. */
export function checkNodes(nodes: unknown, opsListen = ''): readonly string[] {
  const { data = [], error } = nodesSchema.safeParse(nodes);
  return (error?.issues ?? findExposedOps(data, opsListen)).map(({ message }) => message);
}
