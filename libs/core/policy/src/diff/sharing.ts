import { subjectKey } from '../rules/rule-index.ts';
import type { Policy, SharingWay } from '../rules/types.ts';
import type { AccessDifference } from './compare-rules.ts';

const WAYS: Readonly<Record<SharingWay | 'own', string>> = {
  own: 'for themselves',
  users: 'with other users',
  key: 'with anyone who has a key',
  public: 'with the public',
};

/** @param keys The subject keys that match one subject under each policy. */
export function compareSharing(policies: readonly Policy[], keys: readonly (readonly string[])[]): AccessDifference[] {
  const [before, after] = policies.map(({ sharing = [] }, side) => {
    const own = sharing.filter(({ subjects }) => subjects.some((each) => keys[side]?.includes(subjectKey(each))));
    return new Map(
      own.flatMap(({ domain, ways }) =>
        (['own', ...ways] as const).map((way) => [`sharing local ports under ${domain} ${WAYS[way]}`, way] as const),
      ),
    );
  });
  const differences: AccessDifference[] = [];
  for (const [access, way] of after ?? []) {
    const risk = way === 'key' || way === 'public' ? 'broad-access' : 'access';
    if (!before?.has(access)) differences.push({ kind: 'gains', access, conditions: '', risk });
  }
  for (const access of before?.keys() ?? [])
    if (!after?.has(access)) differences.push({ kind: 'loses', access, conditions: '', risk: 'restriction' });
  return differences;
}
