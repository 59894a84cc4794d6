/** The fixed parts of the modelled deployment: its sites, nodes and services, and the paths that lead to them. */

export type Site = 'berlin' | 'tokyo';
/** `address` is the node `web`, dialled by its address in the subnet that berlin offers. `orders` is PostgreSQL. */
export type Host = 'web' | 'db' | 'address' | 'app' | 'kubernetes' | 'orders';
/** Services are named, because their port numbers differ between runs. `ssh` and `ssh2` are separate SSH servers. */
export type Service = 'ssh' | 'ssh2' | 'echo' | 'http' | 'udp' | 'api' | 'sql';
export type Target = `${Host}:${Service}`;

export const HOSTS: Readonly<Record<Host, { readonly site: Site; readonly services: readonly Service[] }>> = {
  web: { site: 'berlin', services: ['ssh', 'ssh2', 'echo', 'http', 'udp'] },
  db: { site: 'berlin', services: ['echo'] },
  address: { site: 'berlin', services: ['ssh', 'echo', 'http', 'udp'] },
  app: { site: 'tokyo', services: ['echo', 'http'] },
  kubernetes: { site: 'berlin', services: ['api'] },
  orders: { site: 'berlin', services: ['sql'] },
};

/** The Unix accounts that exist on `web`. */
export const ACCOUNTS = ['root', 'deploy'] as const;
export type Account = (typeof ACCOUNTS)[number];
/** The agent creates this account, or the one with a user's own name, at the first login. */
export const CREATED_ACCOUNT = 'app';

export function hostOf(target: Target): Host {
  return target.slice(0, target.indexOf(':')) as Host;
}

export function serviceOf(target: Target): Service {
  return target.slice(target.indexOf(':') + 1) as Service;
}

export function isSsh(service: Service): boolean {
  return service === 'ssh' || service === 'ssh2';
}

export function isCluster(target: Target): boolean {
  return hostOf(target) === 'kubernetes';
}

export function isDatabase(target: Target): boolean {
  return hostOf(target) === 'orders';
}

/** The databases and the roles that exist on `orders`. */
export const DATABASES = ['shop', 'archive'] as const;
export type Database = (typeof DATABASES)[number];
export const DATABASE_ROLES = ['reader', 'writer'] as const;

export function databaseOf(attempt: { readonly database?: Database }): Database {
  return attempt.database ?? 'shop';
}

/** Every service of every host. */
export const TARGETS: readonly Target[] = keysOf(HOSTS).flatMap((host) =>
  HOSTS[host].services.map((service): Target => `${host}:${service}`),
);
export const NODE_TARGETS: readonly Target[] = TARGETS.filter((target) => hostOf(target) !== 'address');

/** What berlin's agent can stop offering. `address` stands for its subnet. */
export const WITHDRAWABLE = ['web', 'db', 'address'] as const;

/** The SSH keys with which logins can be signed. */
export const SIGNING_KEYS = ['first', 'second'] as const;
export type SigningKey = (typeof SIGNING_KEYS)[number];

export function otherSshPort(target: Target): Target {
  return target === 'web:ssh' ? 'web:ssh2' : 'web:ssh';
}

/** The kinds of SSH channel that a record rule can admit. */
export const CHANNELS = ['terminal', 'command', 'files', 'forward'] as const;
export type SshChannel = (typeof CHANNELS)[number];

/** The SSH server through which a forward to the node's loopback interface passes. */
const FORWARDING_SERVER = 'web:ssh';

/** What the manual says about a way of reaching a node. */
export interface PathTraits {
  readonly targets: readonly Target[];
  /** Who opens a connection: a login, a user's SSH key, or an anonymous client of a publication. */
  readonly by: 'login' | 'ssh-key' | 'anyone';
  /** The connection is encrypted from the CLI to the agent, and survives the loss of a root proxy. */
  readonly isSealed?: true;
  /** A root proxy logs in to the node, so it knows the account and can record the session. */
  readonly isRelayedShell?: true;
  /** The CLI runs OpenSSH. The agent can record the session, which uses a sealed lane only if a rule requires one. */
  readonly isCliSsh?: true;
  /** The SSH channels that an attempt can open. The first is the default. */
  readonly channels?: readonly [SshChannel, ...SshChannel[]];
  /** The client logs in to a Unix account with a certificate. */
  readonly needsAccount?: true;
  /** Each connection starts a process, so random runs choose the path less often. */
  readonly isSlow?: true;
  /** The path needs an app or a share that only `steps/web-openings.ts` and long random sequences set up. */
  readonly isWebWork?: true;
}

const SHELLS: readonly Target[] = ['web:ssh', 'web:ssh2', 'address:ssh'];
const STREAMS: readonly Target[] = ['web:echo', 'db:echo', 'address:echo', 'app:echo', ...SHELLS];
const FORWARDED: readonly Target[] = ['web:echo', 'web:ssh2'];
const RELAYED_SHELL = { targets: SHELLS, by: 'login', isRelayedShell: true, needsAccount: true } as const;
const GATEWAY_SESSION = { ...RELAYED_SHELL, channels: ['terminal', 'command', 'files'] } as const;
const WEB_TERMINAL = { ...RELAYED_SHELL, channels: ['terminal'] } as const;
const CLI_SSH = { by: 'login', isSealed: true, isCliSsh: true, needsAccount: true, isSlow: true } as const;
const KUBECTL = { targets: ['kubernetes:api'], by: 'login', isSealed: true, isSlow: true } as const;
const DATABASE = { targets: ['orders:sql'], by: 'login', isSealed: true, isSlow: true } as const;

/** A share offers the web server on loopback, which tokyo's agent offers too. That site has no part in a visit. */
const SHARE = { targets: ['app:http'], isWebWork: true } as const;

const TRAITS = {
  'forward-tcp': { targets: STREAMS, by: 'login', isSealed: true, isSlow: true },
  'forward-udp': { targets: ['web:udp', 'address:udp'], by: 'login', isSealed: true, isSlow: true },
  'proxy-socks': { targets: STREAMS, by: 'login', isSealed: true },
  'proxy-http': { targets: ['web:http', 'address:http'], by: 'login', isSealed: true },
  connect: { targets: STREAMS, by: 'login', isSealed: true, isSlow: true },
  /** `xylem ping`, which leaves no connection to keep. */
  ping: { targets: ['web:echo', 'db:echo', 'address:echo', 'app:echo'], by: 'login', isSealed: true, isSlow: true },
  /** Through the background client: a name, a saved forward, plain ssh with the installed configuration, and `xylem ssh`. */
  'up-name': { targets: STREAMS, by: 'login', isSealed: true, isSlow: true },
  'up-forward': { targets: STREAMS, by: 'login', isSealed: true, isSlow: true },
  'resident-ssh': { ...CLI_SSH, targets: ['web:ssh'], channels: ['command'] },
  'up-ssh': { ...CLI_SSH, targets: SHELLS, channels: ['command'] },
  ssh: { ...CLI_SSH, targets: SHELLS, channels: ['command', 'terminal', 'files'] },
  /** `xylem ssh -W` to the node's loopback interface. */
  'ssh-local': { ...CLI_SSH, targets: FORWARDED, channels: ['forward'] },
  /** Plain ssh, with the certificates that `xylem ssh` saved for the node's other SSH port. */
  'ssh-other-port': { targets: ['web:ssh', 'web:ssh2'], by: 'login', isSealed: true, needsAccount: true, isSlow: true },
  /** A request to the API server. One that is kept switches to a protocol that Kubernetes does not have. */
  kubectl: KUBECTL,
  /** `kubectl exec` with and without a terminal, and `kubectl port-forward`. */
  'kubectl-exec': { ...KUBECTL, channels: ['terminal', 'command', 'forward'] },
  'db-connect': DATABASE,
  /** A client behind `xylem forward`, whose first statement has a parameter. */
  'db-forward': DATABASE,
  /** Idle connections of `xylem forward` that have lost their lanes, and that a standby channel keeps. */
  standby: { targets: ['web:echo', 'db:echo'], by: 'login', isSealed: true, isSlow: true },
  'gateway-shell': GATEWAY_SESSION,
  'gateway-key': { ...GATEWAY_SESSION, by: 'ssh-key' },
  'gateway-jump': { targets: STREAMS, by: 'login' },
  /** `ssh -L` to the node's loopback interface, through a gateway login. */
  'gateway-local': { ...RELAYED_SHELL, targets: FORWARDED, channels: ['forward'] },
  terminal: WEB_TERMINAL,
  'terminal-reattach': WEB_TERMINAL,
  'terminal-watch': { targets: SHELLS, by: 'login', isRelayedShell: true },
  files: RELAYED_SHELL,
  'web-app': { targets: ['web:http'], by: 'login' },
  /** Sends the token in `Xylem-Authorization`, as scripts behind an ingress do. */
  'web-app-ingress': { targets: ['web:http'], by: 'login' },
  /** A name under the wildcard, and a path of the app with routes. The oracle decides which target must answer. */
  'web-app-wildcard': { targets: ['web:http'], by: 'login', isWebWork: true },
  'web-app-route': { targets: ['web:http'], by: 'login', isWebWork: true },
  /** `xylem share`, opened after a sign-in, with its key, and without either. */
  share: { ...SHARE, by: 'login' },
  'share-key': { ...SHARE, by: 'anyone' },
  'share-public': { ...SHARE, by: 'anyone' },
  /** A sign-in to the first app with OpenID Connect, which involves no agent. */
  openid: { targets: ['web:http'], by: 'login' },
  'http-connect': { targets: STREAMS, by: 'login' },
  'published-tcp': { targets: ['web:echo', 'db:echo', 'app:echo'], by: 'anyone' },
  'published-udp': { targets: ['web:udp'], by: 'anyone' },
  /** A key of the web app. */
  'published-app': { targets: ['web:http'], by: 'anyone' },
  'published-passthrough': { targets: ['web:echo'], by: 'anyone' },
  'published-host': { targets: ['web:http'], by: 'anyone' },
} as const satisfies Record<string, PathTraits>;

export type Path = keyof typeof TRAITS;
export const PATHS: Readonly<Record<Path, PathTraits>> = TRAITS;

/** Returns the SSH channel that an attempt opens, if it is one that record rules govern. */
export function channelOf(attempt: { readonly open: Path; readonly channel?: SshChannel }): SshChannel | undefined {
  return attempt.channel ?? PATHS[attempt.open].channels?.[0];
}

/** Returns what is dialled to reach the target. */
export function dialledFor(target: Target, channel: SshChannel | undefined): Target {
  return channel === 'forward' && !isCluster(target) ? FORWARDING_SERVER : target;
}

/** Each of these paths has one port or host name at which something can be published. */
export type Place = Extract<Path, `published-${string}`>;
export const PLACES: readonly Place[] = [
  'published-tcp',
  'published-udp',
  'published-host',
  'published-app',
  'published-passthrough',
];
/** The web apps. `exact` is a name under the wildcard. `listUpstreams` gives their targets. */
export const APPS = ['first', 'second', 'wildcard', 'exact', 'routed'] as const;
export type App = (typeof APPS)[number];
/** What can precede the wildcard's domain in a visited name. */
export const LABELS_UNDER_WILDCARD = ['pr-1', 'pr-2', 'exact', 'deep.pr-1'] as const;
/** The paths that are requested of the app with routes. From `/api/../admin` on, they could mean two routes. */
export const ROUTED_URLS = [
  '/',
  '/api',
  '/apiary',
  '/api/docs/index',
  '/api/a%2Fb',
  '/api/../admin',
  '/api%2Fusers',
  '//api',
  '/api;v=1/users',
] as const;
/** The redirect addresses that the first app's OpenID client can have. */
export const REDIRECTS = ['main', 'other'] as const;
/** `loopback` is the address of a desktop app, which is registered without a port. */
export type Redirect = (typeof REDIRECTS)[number] | 'loopback';
/** The key of this name is limited to the path of the same name. */
export const PATH_KEY = 'hook';
/** The key of this name is a client certificate. */
export const CERTIFICATE_KEY = 'phone';
/** The key of this name works only from home, which is the address that every `--source` names. */
export const HOME_KEY = 'home';
/** The entry of this name makes the app public for clients at home. */
export const PUBLIC_KEY = 'public';

/** Returns the keys of a table, with their type. */
export function keysOf<Key extends string>(table: Readonly<Partial<Record<Key, unknown>>>): Key[] {
  return Object.keys(table) as Key[];
}
