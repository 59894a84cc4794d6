/**
 * The audit log truncates an event's `details`, so only this file reads them. The rest of the replay uses
 * `LoggedChange`, which has no `details`.
 *
 * Truncated single values are dropped. Lists come from the event's `change`, which is never truncated. Lists that
 * earlier releases logged as text become a `TextList`, so that they cannot be used as strings by mistake.
 */
import { isTruncatedText } from '@xylem/audit';
import type { LocatedAuditLine } from '@xylem/audit';
import { UNLISTED } from '../../accounts/users/user-withdrawals.ts';

const FLAGS = [
  'active',
  'disabled',
  'endsLogins',
  'followsHandovers',
  'isLasting',
  'isNew',
  'isSiteRemoved',
  'keepsPublications',
  'keysOnly',
  'removed',
  'serviceAccount',
  'unattended',
  'unattendedReturn',
] as const;
const INTEGERS = [
  'awayMs',
  'generation',
  'idTokenUntilMs',
  'issuedAtMs',
  'lines',
  'members',
  'notAfterMs',
  'passkeys',
  'replacedExpiresAtMs',
  'requestedAtMs',
  'sshKeys',
  'untilMs',
  'version',
] as const;
/** Names, IDs, fingerprints and keywords. Never add a list here. */
const IDENTIFIERS = [
  'action',
  'address',
  'by',
  'delegation',
  'device',
  'email',
  'externalId',
  'fingerprint',
  'id',
  'idToken',
  'identity',
  'issuer',
  'key',
  'keyFingerprint',
  'method',
  'password',
  'previousKeyFingerprint',
  'replaces',
  'request',
  'revision',
  'root',
  'rule',
  'sha256',
  'state',
  'sub',
  'target',
  'token',
] as const;
/** The details in which releases up to 0.5 logged lists as text. Do not add to them: log new lists in `change`. */
const TEXT_LISTS = [
  'addedKeys',
  'after',
  'before',
  'groups',
  'labels',
  'logins',
  'removed',
  'removedGroups',
  'removedLogins',
  'removedPasskeys',
  'removedSshKeys',
  'revokedKeys',
  'set',
] as const;

/** The `groups` and `logins` details are truncated at this length, with no truncation marker. */
const MAX_USER_LIST_CHARACTERS = 200;

/** A list that was logged as human-readable text. */
export interface TextList {
  /** If the text may have been truncated, its last item is omitted. */
  readonly items: readonly string[];
  readonly mayBeCut: boolean;
}

type Fields<Keys extends readonly string[], Value> = Readonly<Partial<Record<Keys[number], Value>>>;

export interface PlacedLine extends LocatedAuditLine {
  /** The highest revision and time in the event's log up to this event, and a number that rises with each event. */
  readonly place: { readonly revision: number; readonly atMs: number; readonly index: number };
  /** Whether the event's revision proves that the backup lacks its change. */
  readonly isAfterBackup: boolean;
}

export interface LoggedChange extends Omit<PlacedLine, 'details'> {
  readonly values: Fields<typeof FLAGS, boolean> & Fields<typeof INTEGERS, number> & Fields<typeof IDENTIFIERS, string>;
  readonly textLists: Fields<typeof TEXT_LISTS, TextList>;
  /** An administrator's comment, which may be shortened. */
  readonly reason: string;
  /** Whether the subject or an identifier was shortened. The event is then reported as undecided. */
  readonly isCut: boolean;
}

export function toLoggedChange({ details, ...line }: PlacedLine): LoggedChange {
  const select = (keys: readonly string[], accepts: (value: unknown) => boolean): [string, unknown][] =>
    keys.filter((key) => accepts(details[key])).map((key) => [key, details[key]]);
  const isText = (value: unknown): boolean => typeof value === 'string';
  const isCut = (value: unknown): boolean => typeof value === 'string' && isTruncatedText(value);
  // A truncated `issuer` or `sub` matters only in an identity event without a `change`, where the workload's key must
  // be derived from them.
  const isNeeded = (key: string): boolean =>
    (key !== 'issuer' && key !== 'sub') || (line.change === undefined && line.kind.startsWith('identity.'));
  return {
    ...line,
    values: Object.fromEntries([
      ...select(FLAGS, (value) => typeof value === 'boolean'),
      ...select(INTEGERS, Number.isSafeInteger),
      ...select(IDENTIFIERS, (value) => isText(value) && !isCut(value)),
    ]),
    textLists: Object.fromEntries(select(TEXT_LISTS, isText).map(([key, text]) => [key, parseList(key, String(text))])),
    reason: String(details['reason'] ?? ''),
    isCut: isCut(line.subject) || select(IDENTIFIERS, isCut).some(([key]) => isNeeded(key)),
  };
}

function parseList(key: string, text: string): TextList {
  const items = text === '' ? [] : text.split(key === 'addedKeys' || key === 'revokedKeys' ? ' ' : ',');
  const mayBeCut =
    key === 'groups' || key === 'logins'
      ? text.length >= MAX_USER_LIST_CHARACTERS
      : text === UNLISTED || isTruncatedText(text);
  return { items: mayBeCut ? items.slice(0, -1) : items, mayBeCut };
}
