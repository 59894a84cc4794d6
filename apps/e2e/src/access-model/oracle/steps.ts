/** The steps of a run. They are plain data, so that a failure can print them. */
import type {
  Labelled,
  OwnerConditions,
  PinnedKey,
  Policy,
  Rule,
  RequestScope,
  Share,
  Uplink,
  User,
  Verdict,
} from './state.ts';
import type {
  Account,
  Database,
  LABELS_UNDER_WILDCARD,
  Path,
  Place,
  Redirect,
  SigningKey,
  Site,
  SshChannel,
  Target,
  WITHDRAWABLE,
} from './world.ts';

interface OfUser {
  readonly user: string;
}

export interface NewUser extends OfUser {
  readonly groups: readonly string[];
  /** `--inherit`. */
  readonly inherits?: true;
}

interface KeyChange {
  /** Changes an app's key with `--admin-dir`. The login only names the administrator who must own the key. */
  readonly asLocalAdmin?: true;
  /** Changes a key as the web UI does, with a recent login. Only the keys of apps can be changed there. */
  readonly inWebUi?: true;
}

interface OfLogin {
  /** `<user>/<device>`. */
  readonly login: string;
}

/** The actions that an edit of resource files can stand for. */
export const FILE_ACTIONS = [
  'setPolicy',
  'label',
  'replaceUser',
  'disableUser',
  'enableUser',
  'removeUser',
  'removeSshKey',
  'unpublish',
] as const;

type Reset = OfUser & { readonly keepPublications?: boolean };

/** The arguments of each thing that an administrator, a user or time can do. */
export interface Actions {
  /** Removes every user, rule and label, so that the next sequence does not depend on the previous one. */
  reset: object;
  setPolicy: { readonly policy: Policy };
  /** Uses a form: adds an allow rule for one subject, removes a subject from a rule, or assigns a role. */
  editPolicy:
    | { readonly grant: Rule; readonly isRecorded?: boolean }
    | { readonly revoke: string; readonly subject: string }
    | { readonly role: 'admin' | 'auditor' | 'none'; readonly subject: string };
  /** Moves the `until` of a rule to the near future, and waits until it has passed. */
  expireRule: { readonly rule: string };
  /** Sets a label, or removes it if there is no value. */
  label: { readonly on: Labelled; readonly key: string; readonly value?: string };
  /** Adds a node or the subnet to berlin's configuration, or removes it. */
  offer: { readonly host: (typeof WITHDRAWABLE)[number]; readonly isOffered: boolean };
  /** Sets berlin's switch and lock. */
  restrictSite: { readonly owner: OwnerConditions };
  /** Logs in to an account on `web` that does not exist yet, and leaves a process there. */
  createAccount: OfLogin & { readonly isOwn: boolean };
  /** The owner of `web` deletes the accounts that were created. */
  deleteAccounts: object;
  addUser: NewUser & { readonly as?: Exclude<User['kind'], 'password'> };
  invite: NewUser;
  acceptInvitation: OfUser;
  /** `xylem users add --replace`, with `--group` or `--login`. */
  replaceUser: OfUser & ({ readonly groups: readonly string[] } | { readonly logins: readonly Account[] });
  /** `xylem users set`, with `--add-group` or `--remove-group`. */
  setGroup: OfUser & { readonly group: string; readonly isMember: boolean };
  setPassword: Reset;
  disableUser: OfUser;
  enableUser: OfUser;
  resetUser: Reset;
  resetMfa: Reset;
  revokeUser: OfUser;
  removeUser: OfUser;
  /** The identity provider deactivates or reactivates a person, who need not have signed on yet. */
  scimSetActive: OfUser & { readonly isActive: boolean };
  /** The identity provider deletes a person whom it has provisioned. */
  scimDelete: OfUser;
  /** The identity provider adds a member to a group, or removes one. */
  scimSetGroup: OfUser & { readonly group: string; readonly isMember: boolean };
  /** Moves the stored time of the user's last single sign-on back. Its logins and groups keep their own lifetime. */
  backdateSignOn: OfUser & { readonly days: number };
  addApiKey: OfUser;
  /** Replaces the API key, without a grace period. */
  rotateApiKey: OfUser;
  removeApiKey: OfUser;
  /** Adds a workload rule for the service account, and removes it. */
  removeAccountRule: OfUser;
  /** Registers the user's SSH key, as the user if a login is given and otherwise as an administrator. */
  addSshKey: OfUser & Partial<OfLogin>;
  /** Removes the key, as the user if a login is given and otherwise as an administrator. */
  removeSshKey: OfUser & Partial<OfLogin>;
  logIn: OfLogin & {
    /** Makes the login a single sign-on of a person who is in these groups. */
    readonly signOnGroups?: readonly string[];
    /** The provider sends no groups claim, as some do if the person deletes a scope from the sign-on address. */
    readonly omitsClaim?: true;
    readonly signWith?: SigningKey;
  };
  logOut: OfLogin;
  /** Signs in to the shared browser: while nobody is signed in, in the dialog "Sign in again", or with an invitation. */
  signIn: OfUser & { readonly via: 'form' | 'dialog' | 'invitation' };
  signOut: object;
  /** `xylem site pin`, or without a key `xylem site unpin`. */
  pin: OfLogin & ({ readonly site: Site; readonly key?: PinnedKey } | { readonly isStrict: boolean });
  /** Ends a login from `by`, which is another login of the same user. */
  endLogin: OfLogin & { readonly by: string };
  /** Creates the login `to` with `xylem delegate`. Without `only`, it gets the user's current accounts or roles. */
  delegate: OfLogin & {
    readonly to: string;
    readonly target: Target;
    readonly only?: string;
    /** Calls the method instead. The result has no second factor, and no signature for locked nodes. */
    readonly viaApi?: true;
  };
  /** Revokes a delegated login as an administrator, or with `by`, a valid login of the same user. */
  revokeDelegation: OfLogin & { readonly by?: string };
  /** Verifies a second factor, after setting one up if the user has none. */
  verify: OfLogin;
  /** Removes the user's own authenticator app, which needs a login that has verified a second factor. */
  removeTotp: OfLogin;
  passwd: OfLogin;
  requestAccess: OfLogin & RequestScope & { readonly id: string; readonly isBrief?: true };
  /** Asks for more time under the request `of`. */
  extendAccess: OfLogin & { readonly id: string; readonly of: string };
  /** Waits until the approvals of brief requests have ended. */
  outlastRequests: object;
  decide: { readonly id: string; readonly decision: 'approve' | 'deny' | 'revoke' };
  publish: OfLogin &
    KeyChange & {
      readonly place: Place;
      readonly target: Target;
      readonly key?: string;
      readonly isForHome?: true;
    };
  /** Publishes the same again with a short `--for`, and waits until that time has passed. */
  expirePublication: OfLogin & { readonly place: Place };
  /** With `key`, revokes only that key. */
  unpublish: OfLogin & KeyChange & { readonly place: Place; readonly key?: string };
  /** Runs `xylem share`, which replaces the user's earlier run. */
  startShare: OfLogin & Pick<Share, 'to' | 'key' | 'isPublic'>;
  /** `by` is `ctrl-c`, or who runs `xylem share rm`: a login or `admin-dir`. */
  endShare: { readonly owner: string; readonly by: string };
  /** Adds or removes the web app with `xylem apps`. With `isReviewed`, adds it as the web UI's form does. */
  setApp: { readonly isPresent: boolean; readonly isReviewed?: boolean };
  /** These change the first app's OpenID client. The app is given each new secret. */
  addClient: { readonly redirects: readonly Redirect[] };
  setClient:
    | { readonly redirects: readonly Redirect[] }
    | { readonly hasNewSecret: true }
    | { readonly hasNoSecret: true };
  removeClient: object;
  /** Revokes every key of the published host but one, in one run of `xylem apply`. */
  revokeKeys: { readonly except: string };
  /** Applies files from before the first key of a host whose publication has since ended. */
  applyOldFiles: object;
  /** Makes a change with `xylem apply`, and `--prune` or complete files. It must have the effect of its own command. */
  apply: { readonly change: Action<(typeof FILE_ACTIONS)[number]>; readonly isComplete?: boolean };
  /** Gives a site proxy of tokyo its identity. */
  addSiteProxy: object;
  /** Needs `--site-proxy`. With `up`, it also waits until the site proxy serves visitors itself. */
  setUplink: { readonly uplink: Uplink };
  /** Makes tokyo's agent present a new ID token, as it does whenever a renewal is due. */
  renewTokyo: object;
  /** Adds a join token for another machine of tokyo, which never uses it. */
  addTokyoToken: { readonly isBrief?: true };
  /** Revokes that token, or waits until a brief one has expired. */
  endTokyoToken: object;
  /** `machines rm` names tokyo's only machine. */
  revokeTokyo: { readonly command: 'identities revoke' | 'machines rm' | 'sites rm' };
  /** Replaces tokyo's workload rule, which lets its agent join again. A newcomer has a new name. */
  readmitTokyo: { readonly isNewcomer?: true };
  /** Takes step 1 or 2 of a CA rotation, and waits until the services have renewed. */
  rotateCa: object;
  /** Takes step 3. */
  retireCa: object;
  /** Declares the old root compromised, in place of step 3. */
  distrustCa: object;
  restartRegistry: { readonly isBrief: boolean };
  restartProxy: object;
  /** Restarts berlin's agent as the current release, or with `isOld` as one below the support window. */
  restartAgent: { readonly isOld?: true };
  /** Restarts berlin's agent as systemd does, so that it hands its connections to the next process. */
  handOverAgent: object;
  /** Waits until everything that the registry issued with brief lifetimes has expired. */
  lapse: object;
  /** A snapshot is a copy of the store's files. Its restore is a rollback, which must be refused and then accepted. */
  backUp: { readonly isSnapshot?: true };
  /**
   * Restores the backup, and replays the audit log unless told not to. `withPolicy` passes the latest policy. With
   * `isAutomatic`, the registry starts on a snapshot, and replays its own log.
   */
  restore: { readonly noReplay?: true; readonly withPolicy?: true; readonly isAutomatic?: true };
  /** The client closes a connection. */
  close: { readonly connection: string };
}

/** The arguments of each check of a credential that leads to no node. */
export interface Checks {
  administer: OfLogin;
  /** Presents the login's cookie to the first app. The first such check obtains it, and needs a `lasting` app. */
  appCookie: OfLogin;
  approvePasskey: OfLogin & { readonly via: 'grpc' | 'signed-request' };
  audit: OfLogin;
  /** Starts a watch of the membership. It counts as allowed if it has the claims. */
  watchClaims: OfLogin;
  changePasskeys: OfLogin;
  downloadLink: OfLogin;
  invitation: OfUser;
  /** Searches for the last recording that was made under the name `of`. */
  recording: OfLogin & { readonly of: string };
  /** Signs in with OpenID, and finds the key of the ID token. The previous such check must have seen that key published. */
  signingKey: OfLogin;
  /** Signs in without a secret, and uses a refresh token twice. With `isLate`, uses that token again after its grace period. */
  replacedToken: OfLogin & { readonly isLate: boolean };
  /** Reads the access report, without a login as the local administrator. */
  report: Partial<OfLogin>;
  /** Reads who can reach `web` by any name, by asking the access report for the node or for its labels. */
  hostReport: { readonly by: 'name' | 'labels' };
  /** Searches the audit log by label for the sessions since the last such check. */
  sessions: object;
  /** Gets every certificate that Xylem issues for the target, and presents them straight to one of its SSH servers. */
  certificate: OfLogin & { readonly target: Target; readonly server: 'ssh' | 'ssh2'; readonly account: Account };
  /** Names the site of a running share, which must have been visited, as a target. `echo` is a port that is not shared. */
  shareSite: OfLogin & {
    readonly owner: string;
    readonly via: 'connect' | 'http-connect' | 'publication' | 'app';
    readonly service?: 'echo';
  };
  /** Renews the certificate of tokyo's latest site proxy. */
  siteProxy: object;
  /** Renews the certificate of a spare agent days after it has expired, and after `authority.absenceMs` was raised. */
  lateRenewal: { readonly isRevoked: boolean };
  /** Lets a spare agent return after more than `authority.absenceMs`, and renews after the administrator's decisions. */
  lateReturn: {
    readonly decisions: readonly ('approve' | 'deny' | 'remove' | 'mark' | 'unmark')[];
    /** The agent has a superseded key instead of a long absence. */
    readonly isRolledBack?: boolean;
  };
}

export type Action<Kind extends keyof Actions = keyof Actions> = {
  [Each in Kind]: { readonly do: Each } & Actions[Each];
}[Kind];

export type Check<Kind extends keyof Checks = keyof Checks> = {
  [Each in Kind]: { readonly check: Each } & Checks[Each];
}[Kind];

/** An attempt to open a connection. */
export interface Attempt {
  readonly open: Path;
  readonly target: Target;
  /** Which part of a request with a key names a path outside that of `PATH_KEY`. */
  readonly outsidePrefix?: 'url' | 'destination';
  /** Whether a visitor connects from the address that `--source` admits. Others claim it in `X-Forwarded-For`. */
  readonly isFromHome?: true;
  readonly isSecondApp?: true;
  /** Chooses the name under the wildcard. */
  readonly label?: (typeof LABELS_UNDER_WILDCARD)[number];
  /** The path that is requested of the app with routes. */
  readonly url?: string;
  /** The user whose share is visited. */
  readonly owner?: string;
  /** The address to which an OpenID sign-in returns, by default `main`. */
  readonly redirect?: Redirect;
  /** The app sends no PKCE challenge, or asks for the `http://` form of its address, or for another port. */
  readonly flaw?: 'no-pkce' | 'http' | 'port';
  /** The app presents the client secret before the latest one, or a guest the share's key before the latest one. */
  readonly withOldSecret?: true;
  /** An OpenID sign-in follows its login at once, so even a brief login has not expired. */
  readonly isPrompt?: true;
  /** A login, which for `web-app` may be the browser's. For `gateway-key` it is a user name, and for `published-host` the name of a key, if any. */
  readonly as?: string;
  readonly account?: Account;
  readonly database?: Database;
  /** The client writes the name in upper case and with a final dot, and a visitor adds port 1. No outcome changes. */
  readonly isRespelled?: boolean;
  /** Chooses among the path's channels. */
  readonly channel?: SshChannel;
  /** The open terminal to reattach to or watch. */
  readonly terminal?: string;
  /** If set, an allowed connection stays open under this name and is checked after every later action. */
  readonly keep?: string;
}

export type Step = Action | Check | Attempt;

export interface Expectation {
  readonly isAllowed: Verdict;
  /** What an allowed step must observe: the Unix account, the Kubernetes groups, what an app is told, a report, or whether a factor was asked for. */
  readonly detail?: string;
  /** What an allowed SSH channel or database session must leave on the root proxy's disk. */
  readonly recording?: RecordingKind;
}

export type RecordingKind = 'no recording' | `${'a plain' | 'an encrypted'} recording${'' | ' with parameters'}`;

/** What must have become of an open connection. If it is `unknown`, the run closes the connection. */
export type Fate = 'open' | 'closed' | 'unknown';

/** Stands for the `Host` that an app must receive: its name, with the root proxy's port. */
export const OWN_HOST = 'its own host';
/** Stands for the `Host` that the server behind a share must receive, unless it is public: `localhost`, with its own port. */
export const LOCAL_HOST = 'its local host';
/** How the address of a share compares with that of the last share under its owner's name. */
export const [SAME_ADDRESS, NEW_ADDRESS] = ['at the same address', 'at a new address'];
/** An app is told the user in plain headers, and not only in the signed assertion. */
export const IN_PLAIN_HEADERS = ', also in plain headers';
/** An ID token expires no later than a brief approval does. */
export const BRIEFLY = ', briefly';
/** The user must confirm an OpenID sign-in before the app gets its code. */
export const IF_CONFIRMED = ', if confirmed';
/** A command names the site proxy as unconfirmed, and does not say that connections are closed. */
export const UNCONFIRMED = 'unconfirmed by the site proxy';
export const WITH_FACTOR = 'with a second factor';
export const WITHOUT_FACTOR = 'without a second factor';
