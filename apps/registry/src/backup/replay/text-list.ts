/** Reads a list that an event's `details` hold as human-readable text. */
import { isTruncatedText } from '@xylem/audit';
import { UNLISTED } from '../../accounts/users/user-withdrawals.ts';

export interface TextList {
  /** If the text may have been truncated, its last item is omitted. */
  readonly items: readonly string[];
  readonly mayBeCut: boolean;
}

/** @param maxLength The length at which the writer truncated the text without a marker, if it did. */
export function readTextList(text: unknown, separator = ',', maxLength?: number): TextList | undefined {
  if (typeof text !== 'string') return undefined;
  const items = text === '' ? [] : text.split(separator);
  const mayBeCut = maxLength === undefined ? text === UNLISTED || isTruncatedText(text) : text.length >= maxLength;
  return { items: mayBeCut ? items.slice(0, -1) : items, mayBeCut };
}

/**
 * Whether the name occurs between commas. Names may contain commas, so a match can still be part of a longer name, or
 * span several shorter names.
 */
export function isListed(list: TextList | undefined, name: string): boolean {
  return list !== undefined && `,${list.items.join(',')},`.includes(`,${name},`);
}

/** Whether the name is in the list, or may have been lost when the list was truncated. */
export function mayBeListed(list: TextList | undefined, name: string): boolean {
  return list?.mayBeCut === true || isListed(list, name);
}
