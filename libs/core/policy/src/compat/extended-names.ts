/** What components without the capability `extended-names` get in place of labels and DNS names that they reject. */
import { isExtendedNetworkPattern } from '@xylem/base';
import { isExtendedLabel, listExtendedLabels, withoutExtendedLabels } from './extended-labels.ts';
import { meetsLabelRequirement } from '../labels/selector.ts';
import type { SiteLabelMap } from '../labels/site-labels.ts';
import { toLabelFallback } from '../rules/label-rules.ts';
import type { Policy, Rule } from '../rules/types.ts';

export function usesExtendedNames(rule: Rule): boolean {
  const { labels = [] } = rule;
  return (
    hasExtendedNetwork(rule) ||
    labels.some(({ key, values }) => values.some((value) => isExtendedLabel(`${key}=${value}`)))
  );
}

function hasExtendedNetwork({ targets }: Rule): boolean {
  return targets.some(({ node }) => isExtendedNetworkPattern(node));
}

/** Like `toLabelFallback`. Any node or address may be the host that an unreadable name stands for, so all are denied. */
export function toExtendedNamesFallback(rule: Rule): Rule | undefined {
  const fallback = toLabelFallback(rule);
  return fallback && hasExtendedNetwork(rule) ? { ...fallback, targets: [{ node: '*', ports: undefined }] } : fallback;
}

/** @param approved The rules that stem from access requests, which need no fallback. */
export function withoutExtendedNames(policy: Policy, approved: readonly Rule[] = []): Policy {
  const rules = policy.rules.flatMap((rule) => {
    if (!usesExtendedNames(rule)) return rule;
    return approved.includes(rule) ? [] : (toExtendedNamesFallback(rule) ?? []);
  });
  return { ...policy, rules };
}

/**
 * Returns the labels for an older root proxy. If it would miss a restriction whose wildcard matches an omitted label, the
 * result is undefined, with which its label rules fail closed.
 */
export function selectBasicLabels(sites: SiteLabelMap | undefined, rules: readonly Rule[]): SiteLabelMap | undefined {
  if (sites === undefined) return undefined;
  const omitted = [...sites.values()]
    .filter((site) => withoutExtendedLabels(site) !== site)
    .flatMap(listExtendedLabels);
  if (omitted.length === 0) return sites;
  const missesRestriction = rules
    .filter((rule) => !usesExtendedNames(rule) && toLabelFallback(rule) !== undefined)
    .flatMap(({ labels = [] }) => labels.filter(({ values }) => values.some((value) => value.includes('*'))))
    .some((wanted) =>
      omitted.some(([key, value]) => key === wanted.key && meetsLabelRequirement(wanted, { [key]: value })),
    );
  return missesRestriction ? undefined : new Map([...sites].map(([leaf, site]) => [leaf, withoutExtendedLabels(site)]));
}
