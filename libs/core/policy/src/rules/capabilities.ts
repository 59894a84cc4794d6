/** The optional features that agents and root proxies announce, and those that a rule requires of them. */
import { isNetworkPattern } from '@xylem/base';
import type { Rule } from './types.ts';
import { usesExtendedNames } from '../compat/extended-names.ts';

/** The component reads underscores in DNS names, and labels as clouds and Kubernetes have them. */
export const EXTENDED_NAMES = 'extended-names';

/** For each feature of rules, whether a rule uses it. A reader that lacks the feature must not apply the rule as it is. */
const RULE_FEATURES = {
  until: ({ untilMs }) => untilMs !== undefined,
  requestable: ({ requestable }) => requestable !== undefined,
  mfa: ({ mfaMs }) => mfaMs !== undefined,
  seal: ({ effect }) => effect === 'seal',
  labels: ({ labels }) => labels !== undefined,
  networks: ({ targets }) => targets.some(({ node }) => isNetworkPattern(node)),
  'kubernetes-groups': ({ kubernetesGroups }) => kubernetesGroups !== undefined,
  'database-roles': ({ databaseRoles }) => databaseRoles !== undefined,
  [EXTENDED_NAMES]: usesExtendedNames,
} as const satisfies Record<string, (rule: Rule) => boolean>;

/** The component reads policies whose rules list what they require, so it needs none of the encodings for older ones. */
export const RULE_REQUIREMENTS = 'rule-requirements';

/** The component encrypts recordings to the policy's recipients. Record rules require it if there are any. */
export const RECORDING_RECIPIENTS = 'recording-recipients';

/** The agent records SSH sessions. */
export const AGENT_RECORDING = 'agent-recording';

/** The agent reads revocation lists, and statements that are sent as patches. */
export const STATEMENT_UPDATES = 'statement-updates';

/** The capabilities of this release. */
export const CAPABILITIES: readonly string[] = [
  RULE_REQUIREMENTS,
  RECORDING_RECIPIENTS,
  AGENT_RECORDING,
  STATEMENT_UPDATES,
  ...Object.keys(RULE_FEATURES),
];

/** Returns the capabilities without which a component cannot enforce the rule. */
export function listRequiredCapabilities(rule: Rule): readonly string[] {
  return Object.entries(RULE_FEATURES).flatMap(([name, isUsed]) => (isUsed(rule) ? name : []));
}

/** Whether a peer announced `RULE_REQUIREMENTS`. An older peer announces nothing. */
export function readsRuleRequirements(announced: { readonly names: readonly string[] } | undefined): boolean {
  return announced?.names.includes(RULE_REQUIREMENTS) === true;
}
