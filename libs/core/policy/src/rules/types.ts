import type { PortRange, Target } from '@xylem/base';
import type { LabelSelector } from '../labels/selector.ts';
import type { SiteLabelMap } from '../labels/site-labels.ts';

/** The users that a rule applies to. */
export type Subject =
  | { readonly kind: 'user'; readonly user: string }
  | { readonly kind: 'group'; readonly group: string }
  /** Every logged-in user. Anonymous dials are never allowed. */
  | { readonly kind: 'everyone' };

/** A name in which `*` matches any sequence of characters. */
export type Pattern = string;

export type PortSpec = number | PortRange;

export interface TargetPattern {
  /** A pattern from the rule's `nodes`, or a canonical network pattern from its `networks`. */
  readonly node: Pattern;
  /** Ports, encoded as in port.ts of @xylem/base. Undefined matches every port. */
  readonly ports: readonly PortSpec[] | undefined;
}

/** Where a service may be published on the root cluster: a range of encoded ports, or a host name pattern. */
export type PublishLocation = Pattern | { readonly from: number; readonly to: number };

/** The kinds of SSH channel that a record rule can admit. */
export const RECORDED_CHANNELS = ['terminal', 'command', 'files', 'forward'] as const;
export type RecordedChannel = (typeof RECORDED_CHANNELS)[number];

/** An app that a rule names, and its upstream. The upstream's names are empty if the policy has no such app. */
export interface NamedApp extends Target {
  readonly host: string;
  /** Set for the upstream of a route. A rule lists an app once for each of its upstreams. */
  readonly isRoute?: true;
}

export interface Rule {
  /** Unique in the policy; named in decisions, audit lines and messages. */
  readonly name: string;
  /**
   * Deny rules override allow rules regardless of order. A record rule grants nothing: it requires allowed shell
   * sessions to be recorded, and blocks connections that cannot be recorded. A seal rule grants nothing either: it
   * blocks connections that are not encrypted end to end.
   */
  readonly effect: 'allow' | 'deny' | 'record' | 'seal';
  readonly subjects: readonly Subject[];
  readonly leaves: readonly Pattern[];
  readonly targets: readonly TargetPattern[];
  /** Set for an app rule. It has no `targets`, and matches only the requests that a root proxy forwards to these apps. */
  readonly apps?: readonly NamedApp[];
  /**
   * Set for a deny rule that closes the upstream of an exclusive or restricted app: the apps on that upstream, that app
   * first. The rule matches every dial except those for apps. Of several such rules in a distributed policy, only the
   * first lists the other apps.
   */
  readonly reservedFor?: readonly NamedApp[];
  /** Set for a rule that `resolveApps` has added, and that the policy's text therefore lacks. It is not distributed. */
  readonly isDerived?: true;
  /** Set for a rule that `withRouteRules` has added. It is not distributed. */
  readonly isForRoutes?: true;
  /** The trusted labels that a node must also have. The requirements are sorted by key, and none is negated. */
  readonly labels?: LabelSelector;
  /** Accounts that the subjects may log in to with an SSH certificate. Defaults to `{user}`, the user's own name. */
  readonly logins?: readonly string[];
  /** Kubernetes groups in which agents place the subjects. A rule with groups has `KUBERNETES_NODE` as its only target. */
  readonly kubernetesGroups?: readonly string[];
  /**
   * Roles of the subjects' database accounts. A rule with roles matches only database nodes, as does any deny rule
   * derived from such a rule.
   */
  readonly databaseRoles?: readonly string[];
  /** The role that a PostgreSQL session acts as. It must be listed in `databaseRoles`. */
  readonly databaseSessionRole?: string;
  /** Set by `delegate: false`. The rule then grants nothing to delegated logins. */
  readonly forbidsDelegation?: true;
  /** The databases for which `databaseRoles` are granted. Defaults to all. */
  readonly databases?: readonly Pattern[];
  /** Whether a record rule also records the parameters of prepared statements. */
  readonly parameters?: boolean;
  /** The channels that a record rule allows. Defaults to terminals only. */
  readonly channels?: readonly RecordedChannel[];
  /** Where the subjects may publish the allowed targets. If absent, they may not publish. */
  readonly publish?: readonly PublishLocation[];
  /** When the rule expires, in Unix milliseconds. */
  readonly untilMs?: number;
  /** Set by a registry on an expired rule with `mfaMs`, which then restricts nothing. */
  readonly isLapsed?: true;
  /** If set, the rule allows nothing by itself. Its subjects may request access, which an approver must grant. */
  readonly requestable?: RequestTerms;
  /** Dials that the rule matches need a second factor that is at most this old, even if another rule allows them too. */
  readonly mfaMs?: number;
}

/** How recent a second factor must be, and the rule that requires it. */
export interface MfaRequirement {
  readonly rule: string;
  readonly maxAgeMs: number;
}

export interface RequestTerms {
  readonly approvers: readonly Subject[];
  readonly maxDurationMs: number;
}

export type RequestableRule = Rule & { readonly requestable: RequestTerms };

/** How the certificate of an HTTPS app is verified. */
export type AppTrust =
  /** The first certificate that a root proxy sees is stored in the registry and required from then on. */
  | { readonly kind: 'first-use' }
  /** The certificate must have one of these fingerprints, written as `sha256:<hex>`. */
  | { readonly kind: 'pin'; readonly fingerprints: readonly string[] }
  /** The certificate must chain to these CAs, or to a public CA if `pem` is undefined. */
  | { readonly kind: 'ca'; readonly pem: string | undefined };

/** The settings of a web app. docs/reference/web-apps.md describes each one. */
export interface AppOptions {
  /** Set if the upstream uses HTTPS. */
  readonly trust?: AppTrust | undefined;
  readonly serverName?: string | undefined;
  readonly protocol?: 'http1' | 'http2' | undefined;
  readonly hostHeader?: string | undefined;
  /** Headers to set. An empty value removes the header. */
  readonly requestHeaders?: Readonly<Record<string, string>> | undefined;
  readonly responseHeaders?: Readonly<Record<string, string>> | undefined;
  readonly corsOrigins?: readonly string[] | undefined;
  readonly embedOrigins?: readonly string[] | undefined;
  readonly cookieDomain?: string | undefined;
  readonly formPostOrigins?: readonly string[] | undefined;
  readonly formPostPaths?: readonly string[] | undefined;
  readonly rewriteHosts?: readonly string[] | undefined;
  readonly exclusive?: 'true' | undefined;
  /** Sorted by path. */
  readonly routes?: readonly AppRoute[] | undefined;
}

/** Sends the requests for a path, and for those below it, to another upstream. */
export interface AppRoute extends Target {
  readonly path: string;
  /** They replace these options of the app, which describe the app's own upstream. */
  readonly options: Pick<AppOptions, 'trust' | 'serverName' | 'protocol'>;
}

/** The settings of a web app without which an older root proxy can still serve it, and grants no more. */
export interface AppExtras {
  readonly title?: string | undefined;
  /** How long after a login the app's cookie stays valid, if that is longer than the login itself. */
  readonly signInTtlMs?: number | undefined;
  /** Whether the URL in `Destination` gets the upstream's scheme. */
  readonly webdav?: true | undefined;
  /** The status for a program that lacks valid credentials. */
  readonly missingKeyStatus?: '400' | '401' | undefined;
  /** Whether the app receives `Xylem-User` and the like. A root proxy also sets this if the upstream is closed. */
  readonly plainIdentityHeaders?: true | undefined;
}

/** An HTTP server on a node that users open under its own host name. */
export interface WebApp extends Target, AppExtras {
  /** Absent for a plain HTTP app with default settings. */
  readonly options?: AppOptions;
  /** Set if an app rule denies the app or requires a second factor. Only releases with app rules may serve it. */
  readonly isRestricted?: true;
}

export interface CheckedUpstream extends Pick<Target, 'node' | 'port'> {
  /** The name for the TLS handshake. Set if the upstream uses HTTPS. */
  readonly serverName?: string | undefined;
}

/** The ways in which a share can admit others: users after a sign-in, clients with a key, or anyone. */
export const SHARING_WAYS = ['users', 'key', 'public'] as const;
export type SharingWay = (typeof SHARING_WAYS)[number];

/** An entry of `sharing`: who may share a local port, under which domain, and in which ways. */
export interface SharingEntry {
  readonly subjects: readonly Subject[];
  readonly domain: string;
  readonly ways: readonly SharingWay[];
}

/** A running `xylem share`. Its target is the only port of a site that exists for this share alone. */
export interface Share extends Target {
  readonly host: string;
  /** The owner. */
  readonly user: string;
  /** Who may open the share after a sign-in, besides the owner. */
  readonly audience: readonly Subject[];
  /** SHA-256 of the key that admits clients without a sign-in, in lower-case hex. */
  readonly keyHash?: string | undefined;
  readonly isPublic: boolean;
}

/** The access policy, which defines who may connect to what. Anything that no rule allows is denied. */
export interface Policy {
  /** Members by group. Groups from the user's login are added to these. */
  readonly groups: ReadonlyMap<string, readonly string[]>;
  /** Who may call AdminService: users and groups only. */
  readonly admins: readonly Subject[];
  /** Users who may read what administrators read, and change nothing. */
  readonly auditors?: readonly Subject[];
  /** Who must present a second factor to log in. */
  readonly requireMfa?: readonly Subject[];
  readonly rules: readonly Rule[];
  /** Web applications by public host name. The rules control access to them. */
  readonly apps?: ReadonlyMap<string, WebApp>;
  /** Who may share local ports. */
  readonly sharing?: readonly SharingEntry[];
  /**
   * The running shares by site. They are not part of the policy document. A share's leaf policy has only that share, and
   * other leaf policies have none.
   */
  readonly shares?: ReadonlyMap<string, Share> | undefined;
  /** Set only in a distributed policy, whose `apps` lack these settings. */
  readonly appExtras?: ReadonlyMap<string, AppExtras>;
  /** The upstreams of a leaf cluster's apps, which its agents check. Only leaf policies include them. */
  readonly checkedUpstreams?: readonly CheckedUpstream[] | undefined;
  /** The age public keys to which recordings are encrypted. */
  readonly recordingRecipients?: readonly string[] | undefined;
  /** Whether to terminate open connections that a new policy denies. Defaults to true. */
  readonly cutOpenConnections: boolean;
  /**
   * The trusted labels against which rules with `labels` are matched. They are not part of the policy document. If this
   * field is undefined, label rules allow nothing, and restricting label rules deny their targets regardless of labels.
   */
  readonly siteLabels?: SiteLabelMap | undefined;
  /**
   * Maps each user to the additional SSH accounts to which `{user}` expands. The accounts come from the user records,
   * and only leaf policies include them. Undefined if they are unknown.
   */
  readonly userLogins?: ReadonlyMap<string, readonly string[]> | undefined;
}

export interface PolicyQuery extends Target {
  readonly user: string;
  /** Groups from outside the policy: the registry's user records or single sign-on. */
  readonly groups: readonly string[];
  /** Whether an agent lists `node` as a node. It matters only for a name that is also an address, such as `10-1-0-5`. */
  readonly isListedNode?: boolean | undefined;
  /** Whether the node `xylem-kubernetes` is a Kubernetes API server. See `isClusterTarget` for the default. */
  readonly isCluster?: boolean | undefined;
  /** Whether the node is a database for which the agent handles user logins. Defaults to false. */
  readonly isDatabase?: boolean | undefined;
  /**
   * Whether the port is an SSH server. A record rule for port 22 then also covers this port, which leads to the same
   * machine.
   */
  readonly isSsh?: boolean | undefined;
  /** The app's host name, if the dial carries only the requests that a root proxy has authorized for that app. */
  readonly app?: string | undefined;
  /** The time against which `until` is checked, in Unix milliseconds. */
  readonly nowMs: number;
}

export interface PolicyDecision {
  readonly allowed: boolean;
  /** The deciding rule, or undefined if no rule matched. */
  readonly rule: string | undefined;
  /** The rule that requires session recording. Undefined if there is none or the dial is denied. */
  readonly recordedBy: string | undefined;
  /** The rule that requires a sealed lane. Absent if there is none or the dial is denied. */
  readonly sealedBy?: string;
  /** When the last rule that allows the dial expires, in Unix milliseconds. Absent if access is permanent or denied. */
  readonly untilMs?: number;
  /** A rule under which the user may request the target. Present only if no rule allows or denies the dial. */
  readonly requestable?: RequestableRule;
  /** Set if the dial is denied because it leads to the upstream of this exclusive or restricted app. */
  readonly reservedFor?: string | undefined;
  /** Set if the deny rule applies only because the user's groups are not confirmed. */
  readonly isUnconfirmed?: boolean;
  /** Set if the allowed dial needs a recent second factor. The caller must check it with `findMfaDenial`. */
  readonly mfa?: MfaRequirement;
  /** A one-line explanation, computed lazily. */
  readonly reason: string;
}
