/** How closely a reviewer should look at a change of access. */

/** The most dangerous first. A changed condition may be a weaker protection. */
const RISKS = ['administration', 'protection-removed', 'broad-access', 'conditions', 'access', 'restriction'] as const;

export type AccessRisk = (typeof RISKS)[number];

/** Changes of equal risk keep their order. */
export function sortByRisk<Change extends { readonly risk: AccessRisk }>(changes: readonly Change[]): Change[] {
  return changes.toSorted((a, b) => RISKS.indexOf(a.risk) - RISKS.indexOf(b.risk));
}
