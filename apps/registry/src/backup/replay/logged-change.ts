/**
 * The only reader of an audit line's `details`, which the log shortens. The rest of the replay gets a type without them.
 *
 * A single value is passed on only if it is whole. A list comes from the event's `change`, which is never shortened;
 * the text in which earlier releases logged it is a `TextList`, which cannot be used as a string.
 */
import { isTruncatedText } from '@xylem/audit';
import type { LocatedAuditLine } from '@xylem/audit';
import { UNLISTED } from '../../users/user-withdrawals.ts';

const FLAGS = [
  'active',
  'disabled',
  'endsLogins',
  'followsHandovers',
  'isLasting',
  'isSiteRemoved',
  'keepsPublications',
  'keysOnly',
  'removed',
  'serviceAccount',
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
  'sub',
  'token',
] as const;
/** Complete as of release 0.5. A new list belongs in `change`. */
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

/** The writers of `groups` and `logins` cut them at this length, without a mark. */
const MAX_USER_LIST_CHARACTERS = 200;

/** A list that was logged as text for people. */
export interface TextList {
  /** Without a last item that may be incomplete. */
  readonly items: readonly string[];
  readonly mayBeCut: boolean;
}

type Fields<Keys extends readonly string[], Value> = Readonly<Partial<Record<Keys[number], Value>>>;

export interface LoggedChange extends Omit<LocatedAuditLine, 'details'> {
  readonly values: Fields<typeof FLAGS, boolean> & Fields<typeof INTEGERS, number> & Fields<typeof IDENTIFIERS, string>;
  readonly textLists: Fields<typeof TEXT_LISTS, TextList>;
  /** An administrator's comment, which may be shortened. */
  readonly reason: string;
  /** Whether the subject or an identifier was shortened. The event is then reported as undecided. */
  readonly isCut: boolean;
}

export function toLoggedChange({ details, ...line }: LocatedAuditLine): LoggedChange {
  const select = (keys: readonly string[], accepts: (value: unknown) => boolean): [string, unknown][] =>
    keys.filter((key) => accepts(details[key])).map((key) => [key, details[key]]);
  const isText = (value: unknown): boolean => typeof value === 'string';
  const isCut = (value: unknown): boolean => typeof value === 'string' && isTruncatedText(value);
  // A workload's issuer and subject matter only where the `change` does not have its key.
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
