/**
 * The access policy. `policy-file/` parses and validates the YAML document and produces its canonical form. `policy/`
 * decides whether a user may reach a target, and explains the decision. Nothing here performs I/O.
 */

export { decodeAppsWithOptions, encodeAppsWithOptions } from './policy-file/apps.ts';
export { canonicalPolicy } from './policy-file/canonical.ts';
export { decodeDistributedPolicy, encodeDistributedPolicy } from './policy-file/distribution.ts';
export {
  parseHostName,
  parseLogin,
  formatPublishLocation,
  formatSubject,
  formatTargetPattern,
} from './policy-file/grammar.ts';
export { formatPolicyProblem, readCanonicalPolicy, readNewPolicy, readPolicy } from './policy-file/read-policy.ts';
export { POLICY_LIMITS } from './policy-file/schema.ts';
export type { PolicyKey, RuleKey } from './policy-file/schema.ts';
export { findUserMentions } from './policy-file/warnings.ts';
export type { KnownNames } from './policy-file/warnings.ts';
export {
  evaluatePolicy,
  evaluatePolicyForAnyPort,
  findMfaRequirement,
  findRestrictingRule,
  findSealRule,
  matchesPublishLocation,
  allowedSshLogins,
  mayPublish,
  allowedPublishLocations,
} from './policy/decide.ts';
export {
  findNextExpiry,
  formatAccessDuration,
  formatExpiry,
  hasRuleExpired,
  isTemporaryRule,
} from './policy/expiry.ts';
export { buildApprovedRule, findRequestableRules, isApprover, isRequestableRule } from './policy/requests.ts';
export {
  decodeMfaRules,
  encodeMfaRules,
  findMfaDenial,
  MFA_REMEDY,
  requiresMfaToLogIn,
  usesMfa,
} from './policy/mfa.ts';
export {
  evaluatePolicyWithAliases,
  inferHostKind,
  listAllowedNetworks,
  listRestrictingRules,
  mergeNetworks,
} from './policy/network-access.ts';
export type { NetworkPorts, TargetAlias } from './policy/network-access.ts';
export { matchesPattern } from './policy/pattern.ts';
export { isRestrictingRule, matchesTargetHost } from './policy/networks.ts';
export { restoreLabelRules, toLabelFallback } from './policy/label-rules.ts';
export { isKubernetesSystemName, KUBERNETES_NODE, KUBERNETES_PORT } from './policy/kubernetes.ts';
export { isAdmin } from './policy/principals.ts';
export { CAPABILITIES, readsRuleRequirements, RULE_REQUIREMENTS } from './policy/capabilities.ts';
export { readDenialReason, toDenial } from './policy/denial.ts';
export type { Denial, DenialReason } from './policy/denial.ts';
export {
  evaluateGrant,
  findPrivilegeExpiry,
  listGrantRequests,
  listPrivileges,
  selectUserLogins,
} from './policy/grant.ts';
export type { AccessPath, Grant, GrantDenial, GrantRequest, Privilege } from './policy/grant.ts';
export { formatDenial, permitsConnection } from './policy/reason.ts';
export { slicePolicyForLeaf, mergeGroupMembers } from './policy/rule-index.ts';
export type {
  MfaRequirement,
  PolicyDecision,
  PolicyQuery,
  PublishLocation,
  Policy,
  RequestableRule,
  Rule,
  Subject,
  TargetPattern,
  WebApp,
} from './policy/types.ts';
export { listLoginExpiries } from './policy/temporary-logins.ts';
export { listPortBoundLogins } from './policy/ssh-ports.ts';
export type { ReportedPorts } from './policy/ssh-ports.ts';
