/** Everything that the oracle knows about the deployment. It is plain data, and holds no time, port or secret. */
import { HOSTS, hostOf } from './world.ts';
import type {
  Account,
  App,
  CREATED_ACCOUNT,
  Database,
  Host,
  LABELS_UNDER_WILDCARD,
  Path,
  Place,
  Redirect,
  SigningKey,
  Site,
  SshChannel,
  Target,
} from './world.ts';

/** The oracle's answer. It is undefined where the manual promises neither, and such a case is not tried. */
export type Verdict = boolean | undefined;

/** A rule as an administrator writes it, with names in place of ports and times. */
export interface Rule {
  readonly name: string;
  readonly effect: 'allow' | 'deny' | 'record' | 'seal';
  /** User names, `group:NAME` or `everyone`. */
  readonly subjects: readonly string[];
  readonly leaves?: readonly string[];
  /** Patterns with optional services, such as `w*` or `web:ssh,echo`. The API server is `kubernetes:api`. */
  readonly nodes?: readonly string[];
  /** `subnet` and `address` contain `web`, and `elsewhere` contains no host. Services are written as in `nodes`. */
  readonly networks?: readonly string[];
  /** Replaces sites, nodes and networks. */
  readonly apps?: readonly App[];
  readonly labels?: Labels;
  /** The labels of an approved request, which narrow its rule. A policy does not have this key. */
  readonly requested?: Labels;
  readonly logins?: readonly (Account | typeof CREATED_ACCOUNT | '{user}')[];
  readonly kubernetesGroups?: readonly string[];
  readonly databaseRoles?: readonly string[];
  readonly databaseSessionRole?: string;
  /** Patterns of the databases in which the roles are granted. */
  readonly databases?: readonly string[];
  readonly parameters?: true;
  readonly channels?: readonly SshChannel[];
  /** Allows publishing at every place. */
  readonly publish?: true;
  readonly delegate?: false;
  readonly until?: 'later' | 'passed';
  /** A verification satisfies `long` for the whole run. `short` is one second, so every verification soon fails it. */
  readonly mfa?: 'long' | 'short';
  readonly requestable?: true;
}

export interface Policy {
  readonly rules: readonly Rule[];
  readonly groups?: Readonly<Record<string, readonly string[]>>;
  readonly admins?: readonly string[];
  readonly auditors?: readonly string[];
  readonly requireMfa?: readonly string[];
  /** Serves `web:http` as the first web app. A `lasting` one has a long `signInTtl`, and a `shortened` one a minute. */
  readonly apps?: true | 'lasting' | 'shortened';
  /** Moves the first app to `app:http`. Only its keys are modelled there. */
  readonly appSite?: 'tokyo';
  /** Serves the same port as the second app, under the host name of `published-host`. */
  readonly secondApp?: 'shared' | 'exclusive' | undefined;
  /** Serves `web:http` under a wildcard. The exact app has one of its names, and serves `app:http`. */
  readonly wildcard?: 'alone' | 'with an exact app';
  /** Serves `web:http` as an app whose routes send these prefixes to their targets. */
  readonly routedApp?: { readonly routes: Readonly<Record<string, Target>>; readonly isExclusive?: true };
  /** The only entry of `sharing`. */
  readonly sharing?: { readonly subjects: readonly string[]; readonly ways?: readonly ('users' | 'key' | 'public')[] };
  /** Sets `plainIdentityHeaders` for the first app. */
  readonly plainHeaders?: true;
  readonly cutOpenConnections?: false;
  /** Lists a key under `recordings.recipients`. */
  readonly recordings?: 'encrypted';
}

export type Labels = Readonly<Record<string, string>>;
export type Labelled = Site | Extract<Host, 'web' | 'db'>;

/** A `brief` credential has the shortest lifetime. It may expire at any moment, and has `lapsed` after a `lapse` step. */
export type Age = 'current' | 'brief' | 'lapsed';

export type CaPhase = 'steady' | 'trusted' | 'signing';
/** The phase of the current rotation in which a credential was issued. Only in `signing` does the new root issue it. */
export type Issued = CaPhase | 'retired' | 'distrusted';

export interface SignOn {
  readonly groups: readonly string[];
  /** Whether the provider sent no groups claim, so that the user may be in any group. */
  readonly lacksClaim?: boolean | undefined;
  age: Age;
  /** Set by `backdateSignOn`. */
  daysAgo?: number;
  /** The groups that SCIM has removed since. */
  withdrawn?: readonly string[];
}

export interface User {
  /** Distinguishes the users who have had the same name. */
  readonly id: number;
  readonly name: string;
  readonly kind: 'password' | 'sso' | 'service';
  groups: readonly string[];
  /** The accounts that `{user}` stands for, besides the user's name. */
  logins: readonly Account[];
  signOn?: SignOn;
  isDisabled: boolean;
  /** Whether the user is disabled by a block that SCIM may lift. */
  hasScimBlock?: boolean;
  /** Whether the password or API key that the user was last given is valid. */
  hasSecret: boolean;
  hasFactor: boolean;
  sshKey: 'own' | 'assigned' | undefined;
  hasInvitation: boolean;
  /** Increases whenever all of the user's logins end. */
  epoch: number;
  /** Set in the view of the user that a delegated login has. */
  readonly scope?: Scope | undefined;
}

export interface Scope {
  readonly target: Target;
  readonly privileges: readonly string[];
}

/** A user as they were when they authenticated. */
export interface Holder {
  readonly user: string;
  readonly userId: number;
  readonly epoch: number;
}

/** `own` is the key that berlin proves, and `other` one that no site has. The site tokyo proves no key. */
export type PinnedKey = 'own' | 'other';
export type Pins = Readonly<Partial<Record<Site, PinnedKey | undefined>>> & { readonly isStrict?: boolean };

export interface Login extends Holder {
  age: Age;
  issuedIn: Issued;
  readonly signedWith: SigningKey | undefined;
  isLoggedOut: boolean;
  isVerified: boolean;
  /** Whether the root proxy has restarted since it gave this login a download link. */
  hasOldLink: boolean;
  /** The targets on which this login has had a file session. */
  readonly usedFiles: Target[];
  /** Whether a restore without the audit log lost the user. Only registries then know that the login has ended. */
  isOrphaned?: true;
  /** Whether a restore may have lost the registry's record of this login. */
  predatesRestore?: true;
  /** Set for a delegated login. */
  readonly scope?: Scope;
  /** The device whose next logout ends this delegated login, even after the user has logged in there again. */
  readonly delegatedOn?: string;
  /** Set once the first app has not been `lasting`. If the login had not lapsed by then, the manual promises nothing. */
  longSignIn?: 'ended' | 'unknown';
  /** The pins belong to the device, so its next login has them too. */
  pins?: Pins | undefined;
}

/** What is requested under a rule: nodes, labels, or with neither the whole rule. */
export interface RequestScope {
  readonly rule: string;
  readonly targets?: readonly Target[];
  readonly labels?: Labels;
}

export interface AccessRequest extends RequestScope {
  readonly userId: number;
  /** The ID of the request that this one extends, or its own. */
  readonly original: string;
  /** Whether an approval lasts only until the next `outlastRequests` step. Any other lasts for the whole run. */
  readonly isBrief: boolean;
  status: 'pending' | 'approved';
}

export interface Publication {
  readonly user: string;
  readonly target: Target;
  /** If present, clients need one of these. */
  readonly keys?: readonly string[];
  /** Whether only clients at home are admitted. */
  readonly isForHome?: boolean | undefined;
}

/** A user's latest run of `xylem share`. */
export interface Share extends Holder {
  readonly login: string;
  /** `--to`. */
  readonly to?: readonly string[] | undefined;
  /** `--key` or `--new-key`. */
  readonly key?: 'saved' | 'new' | undefined;
  readonly isPublic?: true | undefined;
  isRunning: boolean;
}

export interface Connection {
  readonly app: App | undefined;
  /** As in the attempt. */
  readonly label?: (typeof LABELS_UNDER_WILDCARD)[number];
  readonly url?: string;
  readonly owner?: string;
  /** The key of a published host. */
  readonly key: string | undefined;
  readonly path: Path;
  readonly target: Target;
  readonly holder: Holder;
  /** The login that uses the connection, unless an SSH key or an anonymous client opened it. */
  readonly login: string | undefined;
  /** When the connection's login was issued or, without a login, when the connection was opened. */
  issuedIn: Issued;
  /** The Unix accounts, Kubernetes groups or database roles that the connection depends on. */
  readonly needs: readonly string[];
  readonly database?: Database;
  readonly channel: SshChannel | undefined;
  readonly isRecorded: boolean;
  readonly isSealed: boolean;
  /** The key that signed the login, if the path lets the agent see that. */
  readonly signedWith: SigningKey | undefined;
  /** Whether the agent may be the SSH server, as it is on a node with any recorded port. */
  readonly mayEndInAgent: boolean;
  /** The terminal that this connection watches. */
  readonly watches?: string;
  /** The logins that used this terminal before it was reattached. */
  readonly earlierLogins?: readonly string[];
  /** Whether a temporary rule or an approval has ever allowed the connection. */
  wasTemporary: boolean;
}

/** An account that the agent has created on `web`, and in which its user has left a process. */
export interface UnixAccount {
  readonly owner: string;
  readonly ownerId: number;
  /** `running` is an open account with its process, and `locked` one without any. */
  fate: 'running' | 'locked' | 'unknown';
  /** While the owner is disabled or removed: the ID of the first user who was added after that. */
  leftBeforeId?: number;
  /** Whether a restore has lost the owner. */
  isLost: boolean;
}

/** A connection that the audit log must list under one label of its host. */
export interface LabelledSession {
  readonly user: string;
  readonly target: Target;
  readonly label: string;
}

export interface SinceBackup {
  readonly saved: Pick<State, 'policy' | 'users' | 'labels' | 'client'>;
  readonly isSnapshot: boolean;
  readonly addedUsers: string[];
  /** The users who have chosen a password. */
  readonly newPasswords: string[];
  /** The users that SCIM has deactivated. */
  readonly deactivated: string[];
  /** The users whose groups from single sign-on have been replaced or withdrawn. */
  readonly signedOn: string[];
  hasWithdrawals: boolean;
}

/** What the owner of berlin has set. */
export interface OwnerConditions {
  /** Closes the site, except for these hosts. */
  readonly openOnly?: readonly Extract<Host, 'web' | 'db'>[];
  /** Locks `db` to these keys. Every host of the site is on the same machine, and so is locked with it. */
  readonly lockedTo?: readonly SigningKey[];
  /** The key `second` is a FIDO key that signs without a touch. */
  readonly touchRequired?: boolean;
  /** Closes the site as `xylem site close` does on an unwritable disk. The agent must not restart meanwhile. */
  readonly isClosedInMemory?: boolean;
  /** Likewise for `xylem site lock --revoked`. */
  readonly revokedInMemory?: readonly SigningKey[];
}

/** The link between berlin's site proxy and the server. */
export type Uplink = 'up' | 'cut' | 'cut for an hour';

export interface State {
  owner: OwnerConditions;
  policy: Policy;
  readonly users: Map<string, User>;
  /** The names of removed users, and whether a person has logged in under each. */
  readonly removed: Map<string, boolean>;
  /** Keyed by `<user>/<device>`. A login stays after it has ended, so that its credentials can be tried again. */
  readonly logins: Map<string, Login>;
  /** The login of the user who last signed in to the shared browser. */
  browser: string | undefined;
  readonly requests: Map<string, AccessRequest>;
  readonly published: Map<Place, Publication>;
  /** The published host as a user last published it, even if that has ended. */
  lastHost?: Publication | undefined;
  /** By the owner's name. A share stays after it has ended, so that its address can be tried again. */
  readonly shares: Map<string, Share>;
  readonly connections: Map<string, Connection>;
  /** The first app's OpenID client. Secrets are numbered in the order in which they were issued, and 0 is none. */
  client: { readonly secret: number; readonly redirects: readonly Redirect[] } | undefined;
  clientSecrets: number;
  hasClientLackedSecret: boolean;
  /** The number of the key that signs ID tokens. */
  signingKey: number;
  labels: Record<Labelled, Labels>;
  /** The hosts that their agent does not offer now. */
  readonly withdrawn: Set<Host>;
  /** Whether berlin's agent is below the support window. */
  hasOldAgent: boolean;
  /** By login name. */
  readonly unixAccounts: Map<string, UnixAccount>;
  /** Since the last check of the audit log. */
  sessions: LabelledSession[];
  /** For each user name, the ID of the last user of that name whose shell was recorded without encryption. */
  readonly recorded: Map<string, number>;
  /** The names for which a secret or an invitation was ever issued, so that there is one to present. */
  readonly issued: { readonly secrets: Set<string>; readonly invitations: Set<string> };
  /** Whether each person whom the identity provider has provisioned is active. */
  readonly provisioned: Map<string, boolean | 'deleted'>;
  isTokyoRevoked: boolean;
  /** Set while the next machine to join tokyo can keep its publications. A `postponed` end waits for `tokyoToken`. */
  tokyoRemoval: 'postponed' | 'reversible' | undefined;
  /** An unused join token of another machine of tokyo. */
  tokyoToken: Exclude<Age, 'lapsed'> | undefined;
  /** Whether the latest site proxy of tokyo is valid, if there has been one. */
  hasSiteProxy: boolean | undefined;
  uplink: Uplink;
  caPhase: CaPhase;
  /** Whether the registry runs with the shortest `authority.userTtlMs` and `authority.absenceMs`. */
  isBrief: boolean;
  /** Whether the registry has run with those settings since the last `lapse` step. */
  wasBrief: boolean;
  /** Set between a backup and its restore. */
  backup: SinceBackup | undefined;
  nextUserId: number;
}

export function createState(): State {
  return {
    owner: {},
    policy: { rules: [] },
    users: new Map(),
    removed: new Map(),
    logins: new Map(),
    browser: undefined,
    requests: new Map(),
    published: new Map(),
    lastHost: undefined,
    shares: new Map(),
    connections: new Map(),
    client: undefined,
    clientSecrets: 0,
    hasClientLackedSecret: false,
    signingKey: 1,
    labels: { berlin: {}, tokyo: { env: 'prod' }, web: {}, db: {} },
    withdrawn: new Set(),
    hasOldAgent: false,
    unixAccounts: new Map(),
    sessions: [],
    recorded: new Map(),
    issued: { secrets: new Set(), invitations: new Set() },
    provisioned: new Map(),
    isTokyoRevoked: false,
    tokyoRemoval: undefined,
    tokyoToken: undefined,
    hasSiteProxy: undefined,
    uplink: 'up',
    caPhase: 'steady',
    isBrief: false,
    wasBrief: false,
    backup: undefined,
    nextUserId: 1,
  };
}

/** Returns the holder's user, unless the user has been removed or disabled or their logins have ended since. */
export function findHolder(state: State, { user, userId, epoch }: Holder): User | undefined {
  const found = state.users.get(user);
  return found?.id === userId && found.epoch === epoch && !found.isDisabled ? found : undefined;
}

/** Without SCIM, what outlasts a login ends seven days after a single sign-on. No SCIM token outlasts its step. */
export function isOverdue({ signOn }: User): boolean {
  return (signOn?.daysAgo ?? 0) >= 7;
}

export function isOffered({ withdrawn, isTokyoRevoked }: State, target: Target): boolean {
  return !withdrawn.has(hostOf(target)) && !(isTokyoRevoked && HOSTS[hostOf(target)].site === 'tokyo');
}

export function holderOf({ name, id, epoch }: User): Holder {
  return { user: name, userId: id, epoch };
}

export function isLoginValid(state: State, name: string): Verdict {
  const login = state.logins.get(name);
  if (login === undefined) return undefined;
  if (login.isLoggedOut || login.age === 'lapsed' || findHolder(state, login) === undefined) return false;
  if (login.issuedIn === 'distrusted') return false;
  return login.age === 'brief' || login.issuedIn === 'retired' || lacksActiveRoot(state, login) ? undefined : true;
}

/** Whether a login predates the root that now signs. Its token still works, but its CLI trusts no root proxy. */
export function lacksActiveRoot({ caPhase }: State, { issuedIn }: Pick<Login, 'issuedIn'>): boolean {
  return caPhase === 'signing' && issuedIn === 'steady';
}

/** Returns the user name of a login such as `alice/laptop`. */
export function userNameOf(login: string): string {
  return login.slice(0, login.indexOf('/'));
}

/** Names what a user has in the shared browser. */
export function browserLoginOf(user: string): string {
  return `${user}/browser`;
}

/** Returns the user of a login that is certainly valid. */
export function findLoggedIn(state: State, login: string): User | undefined {
  return isLoginValid(state, login) === true ? state.users.get(userNameOf(login)) : undefined;
}

/** Combines conditions that must all hold. One that certainly fails outweighs one that is unknown. */
export function all(...verdicts: readonly Verdict[]): Verdict {
  if (verdicts.includes(false)) return false;
  return verdicts.includes(undefined) ? undefined : true;
}
