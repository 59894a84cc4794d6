/**
 * Reads the lists in the events of releases 0.2 to 0.4, which have no `change`. These lists are joined by commas, which
 * a group name may contain too.
 */
import type { LoggedChange, TextList } from './logged-change.ts';

const REMOVED_KEYS = { groups: 'removedGroups', logins: 'removedLogins' } as const;

/** Whether the event has the details of `describeWithdrawals`. */
export function hasWithdrawals({ values }: LoggedChange): boolean {
  return values.endsLogins !== undefined;
}

/** Whether the name occurs between commas. It may then still be a part of a longer name, or several shorter ones. */
export function isListed(list: TextList | undefined, name: string): boolean {
  return list !== undefined && `,${list.items.join(',')},`.includes(`,${name},`);
}

/** Whether the name is in the list, or may have been cut from it. */
export function mayBeListed(list: TextList | undefined, name: string): boolean {
  return list?.mayBeCut === true || isListed(list, name);
}

/** Whether every comma in the list separates two names. Release 0.2, which wrote no hash, allows none in a name. */
export function isUnambiguous({ hash, textLists }: LoggedChange, key: keyof typeof REMOVED_KEYS): boolean {
  const { items = [], mayBeCut = false } = textLists[key] ?? {};
  return key === 'logins' || hash === undefined || items.length <= (mayBeCut ? 0 : 1);
}

/**
 * Returns whether the user has a group or login after the event, or undefined if the event does not prove it.
 *
 * @param had The same for the time before the event.
 */
export function proveMembership(
  event: LoggedChange,
  key: keyof typeof REMOVED_KEYS,
  name: string,
  had: boolean | undefined,
): boolean | undefined {
  const list = event.textLists[key];
  if (list === undefined) return had;
  const isShown = isListed(list, name);
  if (isShown ? isUnambiguous(event, key) : !list.mayBeCut) return isShown;
  const mayBeRemoved = !hasWithdrawals(event) || mayBeListed(event.textLists[REMOVED_KEYS[key]], name);
  return had === true && !mayBeRemoved ? true : undefined;
}
