/**
 * Reads the lists in the events of releases 0.2 to 0.4, which have no `change`. These lists are joined by commas, which
 * a group name may contain too, and cut after 200 characters.
 */
import type { LocatedAuditLine } from '@xylem/audit';
import { UNLISTED } from '../../users/user-withdrawals.ts';
import { readText } from './events.ts';

export const MAX_LIST_CHARACTERS = 200;

const REMOVED_KEYS = { groups: 'removedGroups', logins: 'removedLogins' } as const;

/** Whether the event has the details of `describeWithdrawals`. */
export function hasWithdrawals({ details }: LocatedAuditLine): boolean {
  return details['endsLogins'] !== undefined;
}

/** Whether the name occurs between commas. It may then still be a part of a longer name, or several shorter ones. */
export function isListed(list: string, name: string): boolean {
  return `,${list},`.includes(`,${name},`);
}

/** Whether every comma in the list separates two names. Release 0.2, which wrote no hash, allows none in a name. */
export function isUnambiguous(event: LocatedAuditLine, key: keyof typeof REMOVED_KEYS): boolean {
  return key === 'logins' || event.hash === undefined || readText(event, key)?.includes(',') !== true;
}

/**
 * Returns whether the user has a group or login after the event, or undefined if the event does not prove it.
 *
 * @param had The same for the time before the event.
 */
export function proveMembership(
  event: LocatedAuditLine,
  key: keyof typeof REMOVED_KEYS,
  name: string,
  had: boolean | undefined,
): boolean | undefined {
  const text = readText(event, key);
  if (text === undefined) return had;
  const isCut = text.length >= MAX_LIST_CHARACTERS;
  const isShown = isListed(isCut ? text.slice(0, Math.max(0, text.lastIndexOf(','))) : text, name);
  if (isShown ? isUnambiguous(event, key) : !isCut) return isShown;
  const removed = hasWithdrawals(event) ? (readText(event, REMOVED_KEYS[key]) ?? '') : UNLISTED;
  return had === true && removed !== UNLISTED && !isListed(removed, name) ? true : undefined;
}
