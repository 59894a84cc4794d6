/**
 * Validates an edited policy and compares it with the active one. The CLI and the web UI run this review locally, so no
 * support from the registry is needed. Runs in Node and in browsers.
 */
import type { SiteLabelMap } from './labels/site-labels.ts';
import { diffPolicyAccess } from './diff/diff-access.ts';
import type { PolicyAccessDiff } from './diff/diff-access.ts';
import type { PolicyProblem } from './file/document.ts';
import { locatePolicyWarnings } from './file/locate-warnings.ts';
import { readNewPolicy, readPolicy, findBlankPolicyProblem } from './file/read-policy.ts';
import type { Policy } from './rules/types.ts';
import { describeClientLosses, describeLosses } from './diff/losses.ts';
import type { PublicationSummary } from './diff/losses.ts';

export { diffAccess, diffAccessInSteps } from './diff/diff-state.ts';
export type { AccessState } from './diff/diff-state.ts';
export { sortByRisk } from './diff/risk.ts';
export type { AccessRisk } from './diff/risk.ts';
export type { PolicyAccessDiff };
export { isSimpleRule, outlinePolicyText } from './outline.ts';
export type { PolicyOutline, RuleOutline, SubjectOutline } from './outline.ts';

/** The users and identities that AdminService lists. */
export interface PolicyReviewContext {
  readonly users: readonly {
    readonly name: string;
    readonly groups: readonly string[];
    readonly externalGroups: readonly string[];
    readonly disabled?: boolean;
    readonly details?: { readonly publications: readonly Omit<PublicationSummary, 'user'>[] } | undefined;
  }[];
  readonly identities: readonly { readonly identity: string; readonly state: string }[];
  /** The trusted labels. Absent if they could not be read. */
  readonly labels?: SiteLabelMap | undefined;
  /** The host names of the apps that have an OpenID client. */
  readonly openIdClients?: readonly string[];
}

export interface PolicyReview {
  readonly errors: readonly PolicyProblem[];
  /** A warning about the policy as a whole has line 0. */
  readonly warnings: readonly PolicyProblem[];
  /** Undefined if the policy has errors or was not compared. */
  readonly access: PolicyAccessDiff | undefined;
}

const NO_POLICY: Policy = { groups: new Map(), admins: [], rules: [], cutOpenConnections: true };

/** @param activeText The policy to compare with. If it is omitted, the text is only validated. */
export function reviewPolicyText(text: string, context: PolicyReviewContext, activeText?: string): PolicyReview {
  const users = new Map(context.users.map((user) => [user.name, [...user.groups, ...user.externalGroups]]));
  const names = (kind: string, state: string): readonly string[] =>
    context.identities
      .filter((each) => each.identity.startsWith(`${kind}/`) && each.state === state)
      .map(({ identity }) => identity.split('/')[1] ?? '');
  const outcome = readNewPolicy(text, {
    users: new Set(users.keys()),
    groups: new Set([...users.values()].flat()),
    members: context.users.map((user) => ({ ...user, groups: users.get(user.name) ?? [] })),
    removedUsers: new Set(names('user', 'removed')),
    leaves: new Set(names('leaf', 'active')),
    labels: context.labels,
  });
  if (!outcome.ok) return { errors: outcome.problems, warnings: [], access: undefined };
  const warnings = locatePolicyWarnings(text, outcome.warningsWithPaths);
  if (activeText === undefined) return { errors: [], warnings, access: undefined };
  const blank = findBlankPolicyProblem(text);
  if (blank !== undefined) return { errors: [{ line: 1, column: 1, message: blank }], warnings: [], access: undefined };
  // If the active policy cannot be parsed, it denies everything, so compare with an empty policy.
  const active = readPolicy(activeText);
  const before = active.ok ? active.policy : NO_POLICY;
  const publications = context.users.flatMap(
    ({ name: user, details }) => details?.publications.map((each) => ({ ...each, user })) ?? [],
  );
  const change = [before.apps, outcome.policy.apps] as const;
  const losses = [
    ...describeLosses(change, publications),
    ...describeClientLosses(change, context.openIdClients ?? []),
  ];
  const withLabels = (policy: Policy): Policy => ({ ...policy, siteLabels: context.labels });
  const access = diffPolicyAccess([withLabels(before), withLabels(outcome.policy)], users, Date.now());
  return { errors: [], warnings: [...losses.map((message) => ({ line: 0, column: 0, message })), ...warnings], access };
}
export { DEFAULT_MAX_REMOVALS, measurePolicyShrinkage } from './diff/shrinkage.ts';
