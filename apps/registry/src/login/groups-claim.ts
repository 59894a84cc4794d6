import { GROUP_NAME_RULE, normalizeGroupName, toPrintableAscii } from '@xylem/base';

/** The user's groups, or why they are unknown: one ASCII line that quotes nothing from the token. */
export type ClaimedGroups = { readonly groups: readonly string[] } | { readonly problem: string };

type Claims = Readonly<Record<string, unknown>>;

const MAX_GROUPS = 256;

/**
 * Reads the groups claim of an ID token. No entry is ever dropped, because a deny rule may name it.
 *
 * @param name A claim name, or a path into nested claims such as `realm_access.roles`.
 * @param isRequired Whether an absent claim is a problem. Most providers omit the claim for a user without groups.
 */
export function readGroupsClaim(claims: Claims, name: string, isRequired: boolean): ClaimedGroups {
  const unknown = (cause: string): ClaimedGroups => ({
    problem: `your groups are unknown: claim "${toPrintableAscii(name, 64)}" ${cause}`,
  });
  const value = claimAt(claims, name) ?? undefined;
  // OpenID Connect Core 5.6.2. Entra ID sends one of these instead of a long list ("overage").
  const isElsewhere = getField(claims['_claim_names'], name) !== undefined;
  const hasGroups = claims['hasgroups'] === true || claims['hasgroups'] === 'true';
  if (isElsewhere || (value === undefined && name === 'groups' && hasGroups)) {
    return unknown(
      'was left out of the ID token (group overage); have the provider send only the groups assigned to this application',
    );
  }
  if (value === undefined) {
    return isRequired
      ? unknown('is missing from the ID token; check oidc.groupsClaim and oidc.scopes')
      : { groups: [] };
  }
  const groups = new Set<string>();
  for (const entry of Array.isArray(value) ? (value as unknown[]) : [value]) {
    if (typeof entry !== 'string' && !Number.isSafeInteger(entry))
      return unknown('must be a string or a list of strings');
    if (entry === '') continue;
    const group = normalizeGroupName(String(entry));
    if (group === undefined) return unknown(`has an invalid group name; ${GROUP_NAME_RULE}`);
    groups.add(group);
  }
  if (groups.size > MAX_GROUPS)
    return unknown(`has more than ${MAX_GROUPS} groups; configure the provider to send fewer`);
  return { groups: [...groups] };
}

/** A claim whose own name contains dots, such as a URL, wins over a path. */
function claimAt(claims: Claims, name: string): unknown {
  return getField(claims, name) ?? name.split('.').reduce<unknown>(getField, claims);
}

function getField(value: unknown, key: string): unknown {
  return typeof value === 'object' && value !== null && Object.hasOwn(value, key) ? (value as Claims)[key] : undefined;
}
