import { compareText, escapeUserName } from '@xylem/base';
import { isDatabaseRule } from '../rules/databases.ts';
import { formatAccessDuration } from '../rules/expiry.ts';
import { encodeSealRule } from '../compat/seal-rules.ts';
import type { Policy } from '../rules/types.ts';
import { formatAppTarget, formatPublishLocation, formatSubject, formatTargetPattern } from './grammar.ts';
import { encodeKubernetesGroups } from '../compat/kubernetes-rules.ts';
import { encodeNetworkTargets } from '../compat/network-rules.ts';
import { formatRuleLabels } from './rule-labels.ts';
import { formatTemporaryKeys } from './temporary.ts';

/**
 * Serializes a policy as canonical JSON for comparing, signing and hashing. The result is independent of the source's
 * formatting and order, and is itself a valid policy document.
 *
 * Seal rules are encoded as deny rules. Networks and Kubernetes groups are encoded as node patterns. Only
 * `readCanonicalPolicy` reverses these encodings. The result omits:
 * - apps with options; see `encodeAppsWithOptions`
 * - auditors, because older components reject the key
 * - database and app rules, because older components would treat them as granting ordinary access to the nodes
 */
export function canonicalPolicy(policy: Policy): string {
  const rules = policy.rules
    .filter((rule) => !isDatabaseRule(rule) && rule.apps === undefined)
    .map(encodeSealRule)
    .map(encodeKubernetesGroups)
    .sort((a, b) => compareText(a.name, b.name));
  const apps = [...(policy.apps ?? [])].filter(([, app]) => app.options === undefined).sort(byKey);
  return JSON.stringify({
    admins: sorted(policy.admins.map(formatSubject)),
    ...(policy.apps === undefined
      ? {}
      : { apps: Object.fromEntries(apps.map(([host, app]) => [host, formatAppTarget(app)])) }),
    cutOpenConnections: policy.cutOpenConnections,
    groups: Object.fromEntries(
      [...policy.groups].sort(byKey).map(([group, members]) => [group, sorted(members.map(escapeUserName))]),
    ),
    ...(policy.requireMfa && { requireMfa: sorted(policy.requireMfa.map(formatSubject)) }),
    rules: rules.map(({ name, effect, subjects, leaves, targets, logins, publish, ...rest }) => ({
      name,
      [effect]: sorted(subjects.map(formatSubject)),
      leaves: sorted(leaves),
      nodes: sorted(encodeNetworkTargets({ effect, targets }).map(formatTargetPattern)),
      ...(rest.labels && { labels: formatRuleLabels(rest.labels) }),
      ...(logins === undefined ? {} : { logins: sorted(logins) }),
      ...(publish === undefined ? {} : { publish: sorted(publish.map(formatPublishLocation)) }),
      ...formatTemporaryKeys(rest),
      ...(rest.mfaMs !== undefined && { mfa: formatAccessDuration(rest.mfaMs) }),
    })),
  });
}

function sorted(texts: readonly string[]): readonly string[] {
  return [...new Set(texts)].sort(compareText);
}

function byKey([a]: readonly [string, unknown], [b]: readonly [string, unknown]): number {
  return compareText(a, b);
}
