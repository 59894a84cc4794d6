import type { PortRange } from '@xylem/base';
import type { LabelSelector } from '../labels/selector.ts';
import type { SiteLabels } from '../labels/site-labels.ts';
import type { HostIndex } from '../rules/hosts.ts';
import type { Policy, Rule } from '../rules/types.ts';

/** From `fromMs` up to, but not including, `untilMs`, in Unix milliseconds. */
export interface Period {
  readonly fromMs: number;
  readonly untilMs: number;
}

/** An enabled user, for a period in which nothing about the user changed. */
export interface ReportUser {
  readonly period: Period;
  readonly name: string;
  readonly kind: string;
  /** Groups from outside the policy. */
  readonly groups: readonly string[];
  /** If the user's single sign-on has expired, the groups that signing on again would restore. */
  readonly groupsAfterSignOn?: readonly string[] | undefined;
  /** The accounts to which `{user}` expands, in addition to the user's own name. */
  readonly logins: readonly string[];
  readonly needsMfaToLogIn: boolean;
}

/** A site, for a period in which its labels and nodes did not change. */
export interface ReportSite {
  readonly period: Period;
  readonly leaf: string;
  readonly labels: SiteLabels | undefined;
  readonly nodes: readonly { readonly name: string; readonly isCluster: boolean; readonly isDatabase?: boolean }[];
  /** Whether `nodes` is complete. If it is not, the report also lists the node patterns of rules. */
  readonly hasAllNodes: boolean;
  /** Absent if no agent has reported addresses. */
  readonly hosts?: HostIndex | undefined;
  /**
   * The node names of each agent that may offer networks. An agent also applies a node's restrictions to dials that use
   * the node's address.
   */
  readonly gateways?: readonly (readonly string[])[];
}

/** The rule of an approved request, for the period in which it was in effect. */
export interface ApprovedRule {
  readonly period: Period;
  readonly rule: Rule;
  readonly request: {
    readonly id: string;
    /** The requestable rule. */
    readonly rule: string;
    /** What was requested, in words. */
    readonly scope: string;
    readonly approver: string;
    readonly reason: string;
  };
}

/** Everything that decides access during a period in which one policy was active. */
export interface ReportState {
  readonly period: Period;
  readonly policy: Policy;
  readonly approved: readonly ApprovedRule[];
  readonly users: readonly ReportUser[];
  readonly sites: readonly ReportSite[];
}

export interface ReportFilter {
  readonly labels?: LabelSelector | undefined;
  readonly leaf?: string | undefined;
  /** A node or a network host, which does not have to be among the site's known nodes. */
  readonly node?: string | undefined;
  readonly port?: number | undefined;
}

/** What a user must do or accept to use the access. */
export interface AccessCondition {
  readonly kind: 'mfa' | 'mfa-at-login' | 'recorded' | 'sealed' | 'sign-on' | 'source' | 'certificate';
  /** For `source`, the networks from which visitors may connect. */
  readonly networks?: readonly string[];
  /** For `mfa`, how recent the second factor must be. */
  readonly maxAgeMs?: number;
  readonly ports: readonly PortRange[];
}

export interface RowUser extends Pick<ReportUser, 'name' | 'kind' | 'period'> {
  /** The rule's subjects that match the user. */
  readonly via: readonly string[];
  /** The accounts to which `{user}` expands for this user. Empty if the rule does not grant `{user}`. */
  readonly ownAccounts: readonly string[];
}

/** A list that may create its entries only when they are read. */
export interface RowUsers {
  readonly length: number;
  slice(start?: number, end?: number): readonly RowUser[];
}

export interface RowTarget {
  readonly period: Period;
  readonly leaf: string;
  /** A node, a node pattern or a network pattern. */
  readonly host: string;
}

/**
 * The access that one rule gives under one set of conditions. Each user can reach each target during the intersection
 * of the row's, the user's and the target's periods. That intersection is never empty.
 */
export interface ReportRow {
  readonly kind: 'standing' | 'temporary' | 'requestable' | 'published' | 'openid';
  readonly period: Period;
  readonly rule: Rule;
  readonly request?: ApprovedRule['request'] | undefined;
  /** Set if the users reach only this app on the port. For `openid`, the app that receives their identity. */
  readonly app?: string;
  /** For `published`, the public port or host name. The row's user is the publisher. */
  readonly publishedAt?: string;
  /** The name of the key that clients of the published host present. */
  readonly publishedKey?: string;
  /** SSH accounts. The placeholder `{user}` expands to each user's `ownAccounts`. */
  readonly accounts: readonly string[];
  readonly ports: readonly PortRange[];
  readonly conditions: readonly AccessCondition[];
  /** Where a target is a pattern, the parts of it that deny rules exclude. */
  readonly exceptions: readonly string[];
  readonly users: RowUsers;
  readonly targets: readonly RowTarget[];
}
