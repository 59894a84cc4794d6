/**
 * The access policy. `file/` parses and validates the YAML document and encodes it for distribution. `rules/` decides
 * whether a user may reach a target, and explains the decision. Nothing here performs I/O.
 */

export { APP_KEYS, appSchema, decodeAppsWithOptions, encodeAppsWithOptions, hasOwnScheme } from './file/apps.ts';
export { decodeDistributedPolicy, encodeDistributedPolicy } from './file/distribution.ts';
export { PolicyDocument } from './file/document.ts';
export type { YamlValue } from './file/document.ts';
export {
  parseAppKey,
  parseHostName,
  parseLogin,
  parseRuleSubject,
  formatPublishLocation,
  formatSubject,
  formatTargetPattern,
} from './file/grammar.ts';
export { describeClientLosses, describeLosses, displacesPublication } from './diff/losses.ts';
export type { AppsChange, PublicationSummary } from './diff/losses.ts';
export { findBlankPolicyProblem, formatPolicyProblem, readNewPolicy, readPolicy } from './file/read-policy.ts';
export { foldPolicyText, preparePolicyText } from './file/policy-text.ts';
export { parseRecordingRecipient as parseAgeRecipient } from './file/recordings.ts';
export { HIDDEN_HEADER_VALUE, findRedactedHeaders, redactPolicyText, replaceHeaderValues } from './file/redaction.ts';
export type { RequestHeader } from './file/redaction.ts';
export { POLICY_LIMITS, ruleSchema, toRecordedTarget } from './file/schema.ts';
export { toStoredText } from './file/stored-text.ts';
export { parseUntil } from './file/temporary.ts';
export { applyTextEdits } from './file/text-edits.ts';
export {
  MAX_CHECKED_UPSTREAMS,
  findDialledApp,
  listCheckedUpstreams,
  listRuleApps,
  selectServerName,
  toAppHost,
} from './rules/apps.ts';
export type { PolicyKey, RuleKey } from './file/schema.ts';
export { isWildcard, resolveAppKey, toSampleHost, toWildcard } from './rules/wildcards.ts';
export type { FoundApp } from './rules/wildcards.ts';
export { findApproverWarnings } from './file/warnings.ts';
export type { KnownNames } from './file/warnings.ts';
export { resolveRequest } from './rules/approvals.ts';
export type { Approval, RequestPart } from './rules/approvals.ts';
export {
  APP_RULES,
  CAPABILITIES,
  STATEMENT_UPDATES,
  readsRuleRequirements,
  RULE_REQUIREMENTS,
} from './rules/capabilities.ts';
export { needsTicket } from './rules/certificates.ts';
export type { SiteFacts } from './rules/certificates.ts';
export { describeDatabaseRoles, findDatabaseAccess, isDatabaseRule, listNodeRoles } from './rules/databases.ts';
export type { GrantedRole } from './rules/databases.ts';
export {
  evaluatePolicy,
  evaluatePolicyForAnyPort,
  findMfaRequirement,
  findRestrictingRule,
  findSealRule,
  matchesPublishLocation,
  allowedDatabaseRoles,
  allowedSshLogins,
  findSharedAppHost,
  mayPublish,
  allowedPublishLocations,
} from './rules/decide.ts';
export { readDenialReason, toDenial } from './rules/denial.ts';
export type { Denial, DenialReason } from './rules/denial.ts';
export { findNextExpiry, formatAccessDuration, formatAccessEnd, formatExpiry, hasRuleExpired } from './rules/expiry.ts';
export {
  evaluateGrant,
  findPrivilegeExpiry,
  listGrantRequests,
  listPrivileges,
  selectUserLogins,
} from './rules/grant.ts';
export type { AccessPath, Grant, GrantDenial, GrantRequest, Privilege } from './rules/grant.ts';
export { listAccountHolders } from './rules/account-holders.ts';
export { findReservation } from './rules/closed-names.ts';
export type { AgentOffer } from './rules/closed-names.ts';
export { HostIndex, isLoopbackLabel } from './rules/hosts.ts';
export type { AddressReport, HostPort } from './rules/hosts.ts';
export { isClusterTarget, isKubernetesSystemName, KUBERNETES_NODE, KUBERNETES_PORT } from './rules/kubernetes.ts';
export { buildGroupUpdates, isSameList, listChangedKeys } from './rules/memberships.ts';
export { findMfaDenial, MFA_REMEDY, requiresMfaToLogIn, usesMfa } from './rules/mfa.ts';
export {
  evaluatePolicyWithAliases,
  findNetworkExpiry,
  inferHostKind,
  listAliasRules,
  listAllowedNetworks,
  listRestrictingRules,
  mergeNetworks,
} from './rules/network-access.ts';
export type { NetworkPorts, TargetAlias } from './rules/network-access.ts';
export { indexIdentityHeaders, listExposedApps } from './rules/identity-headers.ts';
export type { ExposedApp } from './rules/identity-headers.ts';
export { withRouteRules } from './rules/route-rules.ts';
export {
  encodeDialledApp,
  findUpstream,
  formatRoutes,
  indexRoutes,
  isReservedAppName,
  listAllUpstreams,
  listNamedRoutes,
  listUpstreams,
  removeRouteAliases,
} from './rules/routes.ts';
export { listClosedUpstreams } from './rules/reservations.ts';
export { isRestrictingRule, matchesTargetHost } from './rules/networks.ts';
export { matchesPattern } from './rules/pattern.ts';
export { isAdmin, matchesSubject, mayAudit, resolvePrincipals, UNCONFIRMED_PREFIX } from './rules/principals.ts';
export { formatDenial, formatReservation, permitsConnection } from './rules/explain.ts';
export { findChannelDenial, mayAgentRecord, recordsParameters } from './rules/recording.ts';
export { listExpiringPrivileges, listRequestablePorts } from './rules/privileges.ts';
export type { OfferedPorts, RequestablePort } from './rules/privileges.ts';
export { findLoginEnd, findRequestableLogin } from './rules/requested-logins.ts';
export {
  findRequestableRules,
  findUnapprovableRules,
  getRequestOfRule,
  isApprover,
  isRequestableRule,
  listRequestableRules,
} from './rules/requests.ts';
export type { PolicyUser } from './rules/requests.ts';
export { classifyUsers, findLeafRules, slicePolicyForLeaf, mergeGroupMembers } from './rules/rule-index.ts';
export { decodeShares, encodeShare, parseShareDomain } from './file/sharing.ts';
export {
  findShareDomain,
  isShareSite,
  listShareWays,
  SHARE_NODE,
  SHARE_SITE_PREFIX,
  toShareKeyLocation,
  toShareRule,
} from './rules/shares.ts';
export { listSharingDomains } from './rules/sharing.ts';
export { SHARING_WAYS } from './rules/types.ts';
export { listPortBoundLogins } from './rules/ssh-ports.ts';
export type { ReportedPorts } from './rules/ssh-ports.ts';
export { listSubjectUses } from './rules/subject-roles.ts';
export { findLoginExpiry, listLoginExpiries } from './rules/temporary-logins.ts';
export type {
  MfaRequirement,
  PolicyDecision,
  PolicyQuery,
  PublishLocation,
  Policy,
  RecordedChannel,
  RequestableRule,
  Rule,
  Share,
  SharingWay,
  Subject,
  TargetPattern,
  WebApp,
} from './rules/types.ts';
export { RECORDED_CHANNELS } from './rules/types.ts';
export {
  DELEGATED_SSH_ONLY,
  describeDelegatedTarget,
  findScopeDenial,
  summarizeDelegatedTarget,
} from './rules/delegation.ts';
