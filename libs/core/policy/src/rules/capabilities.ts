/** Capabilities: optional features that agents and root proxies announce, and that rules can require. */
import { isNetworkPattern } from '@xylem/base';
import type { Rule } from './types.ts';

/**
 * The component accepts underscores in DNS names, and the wider label syntax of cloud providers and Kubernetes. Every
 * reader of `RULE_REQUIREMENTS` does, but a registry of 0.8 withholds such names unless it is announced.
 */
const EXTENDED_NAMES = 'extended-names';

/** The component tells the dials for web apps from other dials to the same port. */
export const APP_RULES = 'app-rules';

/** What a wildcard app requires of the root proxy that serves it. */
export const WILDCARD_APPS = 'wildcard-apps';

/**
 * Maps each capability to a test of whether a rule needs it. A component without the capability must not apply such a
 * rule unchanged.
 */
const RULE_FEATURES = {
  until: ({ untilMs }) => untilMs !== undefined,
  requestable: ({ requestable }) => requestable !== undefined,
  mfa: ({ mfaMs }) => mfaMs !== undefined,
  seal: ({ effect }) => effect === 'seal',
  labels: ({ labels }) => labels !== undefined,
  networks: ({ targets }) => targets.some(({ node }) => isNetworkPattern(node)),
  'kubernetes-groups': ({ kubernetesGroups }) => kubernetesGroups !== undefined,
  'database-roles': ({ databaseRoles }) => databaseRoles !== undefined,
  [APP_RULES]: ({ apps, reservedFor }) => (apps ?? reservedFor) !== undefined,
} as const satisfies Record<string, (rule: Rule) => boolean>;

/** The component accepts rules that list their required capabilities. */
export const RULE_REQUIREMENTS = 'rule-requirements';

/** The component encrypts recordings to the policy's recipients. Record rules require this if recipients are set. */
export const RECORDING_RECIPIENTS = 'recording-recipients';

/** The agent records SSH sessions. Root proxies of 0.8 read this. */
const AGENT_RECORDING = 'agent-recording';

/** The agent reads revocation lists, and statements that are sent as patches. */
export const STATEMENT_UPDATES = 'statement-updates';

/** The capabilities of this release. */
export const CAPABILITIES: readonly string[] = [
  RULE_REQUIREMENTS,
  RECORDING_RECIPIENTS,
  AGENT_RECORDING,
  STATEMENT_UPDATES,
  EXTENDED_NAMES,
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
