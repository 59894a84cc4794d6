import type { PortRange, Target } from '@xylem/base';

/** Somebody a rule speaks of. */
export type Subject =
  | { readonly kind: 'user'; readonly user: string }
  | { readonly kind: 'group'; readonly group: string }
  /** Every user who has logged in: no dial is anonymous. */
  | { readonly kind: 'everyone' };

/** A name, or a name with `*` for any run of characters in it. */
export type Pattern = string;

export type PortSpec = number | PortRange;

export interface TargetPattern {
  readonly node: Pattern;
  /** As port.ts has them; undefined: every port. */
  readonly ports: readonly PortSpec[] | undefined;
}

/** Where people without a client reach something: ports of the root cluster, as port.ts has them, or a pattern of host names. */
export type Place = Pattern | { readonly from: number; readonly to: number };

export interface Rule {
  /** Unique in the policy; named in decisions, audit lines and messages. */
  readonly name: string;
  /**
   * A rule that denies wins over every rule that allows, wherever it stands. A rule that records allows nothing: shells that others allow are recorded,
   * and ways that cannot be are closed.
   */
  readonly effect: 'allow' | 'deny' | 'record';
  readonly subjects: readonly Subject[];
  readonly leaves: readonly Pattern[];
  readonly targets: readonly TargetPattern[];
  /** Names that the subjects may log in as by SSH certificate; `{user}` is the user's own name. undefined: that alone. */
  readonly logins?: readonly string[];
  /** Where the subjects may publish what the rule allows. undefined: nowhere. */
  readonly publish?: readonly Place[];
}

/** Who may dial what. Whatever no rule allows is denied. */
export interface Policy {
  /** Members by group; groups that a login brings along are added to these. */
  readonly groups: ReadonlyMap<string, readonly string[]>;
  /** Who may call AdminService: users and groups only. */
  readonly admins: readonly Subject[];
  readonly rules: readonly Rule[];
  /** Web applications, by the host name that browsers use. Rules decide who gets there. */
  readonly apps?: ReadonlyMap<string, Target>;
  /** Whether open connections that a new policy would deny are cut. Default true. */
  readonly cutOpenConnections: boolean;
}

export interface DialQuestion extends Target {
  readonly user: string;
  /** Groups known from elsewhere than the policy: the registry's records, single sign-on. */
  readonly groups: readonly string[];
}

export interface Decision {
  readonly allowed: boolean;
  /** The rule that decided; undefined when none matched. */
  readonly rule: string | undefined;
  /** The rule by which a shell there has to be recorded; undefined where none demands it, or the dial is denied. */
  readonly recordedBy: string | undefined;
  /** One line for a person. Found when it is read. */
  readonly reason: string;
}
