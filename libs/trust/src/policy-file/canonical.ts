import { escapeUserName } from '@xylem/base';
import type { Policy } from '../policy/types.ts';
import { appText, placeText, subjectText, targetText } from './grammar.ts';

/**
 * A policy as JSON that depends on its meaning only, not on how or in which order it was written: equal texts, equal
 * decisions. Valid as a policy document, too. For comparing, signing and hashing.
 */
export function canonicalPolicy(policy: Policy): string {
  const rules = [...policy.rules].sort((a, b) => order(a.name, b.name));
  return JSON.stringify({
    admins: sorted(policy.admins.map(subjectText)),
    ...(policy.apps === undefined
      ? {}
      : { apps: Object.fromEntries([...policy.apps].sort(byKey).map(([host, app]) => [host, appText(app)])) }),
    cutOpenConnections: policy.cutOpenConnections,
    groups: Object.fromEntries(
      [...policy.groups].sort(byKey).map(([group, members]) => [group, sorted(members.map(escapeUserName))]),
    ),
    rules: rules.map(({ name, effect, subjects, leaves, targets, logins, publish }) => ({
      name,
      [effect]: sorted(subjects.map(subjectText)),
      leaves: sorted(leaves),
      nodes: sorted(targets.map(targetText)),
      ...(logins === undefined ? {} : { logins: sorted(logins) }),
      ...(publish === undefined ? {} : { publish: sorted(publish.map(placeText)) }),
    })),
  });
}

function sorted(texts: readonly string[]): readonly string[] {
  return [...new Set(texts)].sort(order);
}

function byKey([a]: readonly [string, unknown], [b]: readonly [string, unknown]): number {
  return order(a, b);
}

/** By code units, the same on every machine. */
function order(a: string, b: string): number {
  return a < b ? -1 : a > b ? 1 : 0;
}
