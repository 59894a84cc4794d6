/**
 * Reads a user's groups and logins in the events of releases 0.2 to 0.4, which have no `change`. These lists are
 * comma-separated, but a group name may itself contain commas. What such a list proves depends on the events before it.
 */
import type { LocatedAuditLine } from '@xylem/audit';
import { isListed, mayBeListed, readTextList } from '../text-list.ts';
import type { TextList } from '../text-list.ts';

/** The `groups` and `logins` details are truncated at this length, with no truncation marker. */
const MAX_CHARACTERS = 200;
const UNKNOWN: TextList = { items: [], mayBeCut: true };

export interface TextMembership extends TextList {
  /** Whether a comma may be part of a name. */
  readonly isAmbiguous: boolean;
  /** The names that the event removed. */
  readonly removed: TextList | undefined;
}

export type TextMemberships = Readonly<Record<'groups' | 'logins', TextMembership | undefined>>;

export function readTextMemberships({ details, hash }: LocatedAuditLine): TextMemberships {
  const read = (key: string, removedKey: string, allowsCommas: boolean): TextMembership | undefined => {
    const list = readTextList(details[key], ',', MAX_CHARACTERS);
    const removed = details['endsLogins'] === undefined ? UNKNOWN : readTextList(details[removedKey]);
    return list && { ...list, removed, isAmbiguous: allowsCommas && list.items.length > (list.mayBeCut ? 0 : 1) };
  };
  // An event without a hash is from release 0.2, which allowed no commas in names.
  return {
    groups: read('groups', 'removedGroups', hash !== undefined),
    logins: read('logins', 'removedLogins', false),
  };
}

/**
 * Returns whether the user has a group or login after the event, or undefined if the event is inconclusive.
 *
 * @param had Whether the user had the group or login before the event, or undefined if that is unknown.
 */
export function proveMembership(
  list: TextMembership | undefined,
  name: string,
  had: boolean | undefined,
): boolean | undefined {
  if (list === undefined) return had;
  const isShown = isListed(list, name);
  if (isShown ? !list.isAmbiguous : !list.mayBeCut) return isShown;
  return had === true && !mayBeListed(list.removed, name) ? true : undefined;
}

/**
 * Returns the likely groups and logins after the last of the events, and the clauses that say what to check.
 *
 * @param known The group names whose commas are no separators.
 */
export function guessMemberships(
  events: readonly TextMemberships[],
  known: readonly string[],
): { readonly groups: readonly string[]; readonly logins: readonly string[]; readonly caveats: string } {
  const latest = (key: keyof TextMemberships): TextMembership | undefined =>
    events.flatMap((event) => event[key] ?? []).at(-1);
  const cut = (['groups', 'logins'] as const).filter((key) => latest(key)?.mayBeCut);
  const note = cut.length === 0 ? '' : `; the log does not list all of their ${cut.join(' and ')}, so add the others`;
  const doubt = events.at(-1)?.groups?.isAmbiguous ? '; check the groups, because a group name may contain commas' : '';
  return { groups: split(latest('groups'), known), logins: split(latest('logins'), []), caveats: note + doubt };
}

/** Splits a logged list at its commas, except those inside a `known` name. A name that may be cut short is left out. */
function split(list: TextList | undefined, known: readonly string[]): readonly string[] {
  const names: string[] = [];
  const longestFirst = known.toSorted((a, b) => b.length - a.length);
  for (let rest = (list?.items ?? []).map((item) => `${item},`).join(''); rest.includes(',');) {
    const name = longestFirst.find((each) => rest.startsWith(`${each},`)) ?? rest.slice(0, rest.indexOf(','));
    names.push(name);
    rest = rest.slice(name.length + 1);
  }
  return names;
}
