import { GROUP_NAME_RULE, normalizeGroupName, toPrintableAscii } from '@xylem/base';

/**
 * The user's groups, which are undefined if the claim is missing, or the reason to refuse the login. The reason is one
 * line of ASCII and contains no token data.
 */
export type ClaimedGroups = { readonly groups: readonly string[] | undefined } | { readonly problem: string };

export type OidcClaims = Readonly<Record<string, unknown>>;

const MAX_GROUPS = 256;

/**
 * Reads the groups claim of an ID token. No entry is ever dropped, because a deny rule may name it.
 *
 * @param name A claim name, or a path into nested claims such as `realm_access.roles`.
 * @param isRequired True if a missing claim is an error, and false if it means "no groups". If undefined, it leaves the
 * groups unknown: providers omit the claim for a user without groups, but also for one who drops its scope from the URL.
 * @param filter The only groups to import, if the operator has listed them.
 */
export function readGroupsClaim(
  claims: OidcClaims,
  name: string,
  isRequired: boolean | undefined,
  filter?: readonly string[],
): ClaimedGroups {
  const unknown = (cause: string): ClaimedGroups => ({
    problem: `your groups are unknown: claim "${toPrintableAscii(name, 64)}" ${cause}`,
  });
  const value = claimAt(claims, name);
  if (hasGroupOverage(claims, name)) {
    return unknown(
      'was left out of the ID token (group overage); have the provider send only the groups assigned to this application, or for Entra ID add User.Read to oidc.scopes',
    );
  }
  if (value === undefined) {
    if (isRequired === true) return unknown('is missing from the ID token; check oidc.groupsClaim and oidc.scopes');
    return { groups: isRequired === false ? [] : undefined };
  }
  const wanted = filter && new Set(filter.map(normalizeGroupName));
  const groups = new Set<string>();
  for (const entry of Array.isArray(value) ? (value as unknown[]) : [value]) {
    if (typeof entry !== 'string' && !Number.isSafeInteger(entry))
      return unknown('must be a string or a list of strings');
    if (entry === '') continue;
    const group = normalizeGroupName(String(entry));
    if (wanted?.has(group) === false) continue;
    if (group === undefined) return unknown(`has an invalid group name; ${GROUP_NAME_RULE}`);
    groups.add(group);
  }
  if (groups.size > MAX_GROUPS)
    return unknown(
      `has more than ${MAX_GROUPS} groups; configure the provider to send fewer, or set oidc.groupsFilter`,
    );
  return { groups: [...groups] };
}

/** Reports whether the provider sent a marker instead of a long list, as Entra ID does (OpenID Connect Core 5.6.2). */
export function hasGroupOverage(claims: OidcClaims, name: string): boolean {
  if (getField(claims['_claim_names'], name) !== undefined) return true;
  const hasGroups = claims['hasgroups'] === true || claims['hasgroups'] === 'true';
  return hasGroups && name === 'groups' && claimAt(claims, name) === undefined;
}

/**
 * Returns a claim by its name or by a dotted path, or undefined if it is absent or null. Names may themselves contain
 * dots, as in `https://example.com/claims.roles`; at each level, the longest name that leads to a value wins.
 */
export function claimAt(claims: unknown, path: string): unknown {
  let found: unknown = getField(claims, path) ?? undefined;
  for (let dot = path.lastIndexOf('.'); found === undefined && dot > 0; dot = path.lastIndexOf('.', dot - 1)) {
    const parent = getField(claims, path.slice(0, dot));
    if (parent !== undefined) found = claimAt(parent, path.slice(dot + 1));
  }
  return found;
}

function getField(value: unknown, key: string): unknown {
  return typeof value === 'object' && value !== null && Object.hasOwn(value, key)
    ? (value as OidcClaims)[key]
    : undefined;
}
