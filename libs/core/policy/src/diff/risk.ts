/** How closely a reviewer should look at a change of access. */

/** The most dangerous first. */
const RISKS = ['administration', 'protection-removed', 'broad-access', 'access', 'conditions', 'restriction'] as const;

export type AccessRisk = (typeof RISKS)[number];

/** Changes of equal risk keep their order. */
export function sortByRisk<Change extends { readonly risk: AccessRisk }>(changes: readonly Change[]): Change[] {
  return changes.toSorted((a, b) => RISKS.indexOf(a.risk) - RISKS.indexOf(b.risk));
}
