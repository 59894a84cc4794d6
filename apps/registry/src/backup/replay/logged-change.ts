/**
 * The audit log truncates an event's `details`, so only this file and migration/ read them. The rest of the replay
 * uses `LoggedChange`, which has no `details`.
 *
 * Truncated single values are dropped. Lists come from the event's `change`, which is never truncated. A list that is
 * logged only as text becomes a `TextList`, so that it cannot be used as a string by mistake.
 */
import { isTruncatedText } from '@xylem/audit';
import type { LocatedAuditLine } from '@xylem/audit';
import type { TextMemberships } from './migration/text-memberships.ts';
import { readTextList } from './text-list.ts';
import type { TextList } from './text-list.ts';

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

type Fields<Keys extends readonly string[], Value> = Readonly<Partial<Record<Keys[number], Value>>>;

export interface PlacedLine extends LocatedAuditLine {
  /** The highest revision and time in the event's log up to this event, and a number that rises with each event. */
  readonly place: { readonly revision: number; readonly atMs: number; readonly index: number };
  /** Whether the event's revision proves that the backup lacks its change. */
  readonly isAfterBackup: boolean;
}

export type EventValues = Fields<typeof FLAGS, boolean> &
  Fields<typeof INTEGERS, number> &
  Fields<typeof IDENTIFIERS, string>;

/** The names that remain after an event. */
export type KeptNames = { readonly only: readonly string[] } | { readonly except: readonly string[] };

export interface LoggedChange extends Omit<PlacedLine, 'details'> {
  readonly values: EventValues;
  /** The keys that a publication got. */
  readonly addedKeys?: TextList | undefined;
  /** The labels before the event. */
  readonly formerLabels?: TextList | undefined;
  /** Like `values.endsLogins`, but also true if the event does not say, and its kind of change may end logins. */
  readonly mayEndLogins?: boolean;
  /** Undefined if the event does not say. */
  readonly removesSshKeys?: boolean | undefined;
  /** Undefined if the event does not identify the keys. */
  readonly keptSshKeys?: KeptNames | undefined;
  readonly keptPasskeys?: KeptNames | undefined;
  /** The user's groups and logins, if no `change` has them. */
  readonly memberships?: TextMemberships;
  /** Set if the event is, or may be, a single sign-on. */
  readonly signOn?: 'logged-groups' | 'unknown-groups';
  /** The labels of a workload rule, or those of a join's token if no `change` says which of them the site got. */
  readonly offeredLabels?: TextList | undefined;
  /** A change of labels of which only the difference is known. */
  readonly labelEdit?: { readonly set: readonly string[]; readonly removed: readonly string[] };
  /** Why `change` withdraws more than the event may have. The restore reports it. */
  readonly doubt?: string;
  /** An administrator's comment, which may be shortened. */
  readonly reason: string;
  /** Whether the subject or an identifier was shortened. The event is then reported as undecided. */
  readonly isCut: boolean;
}

export function isKept(kept: KeptNames, name: string): boolean {
  return 'only' in kept ? kept.only.includes(name) : !kept.except.includes(name);
}

/** Reads what the events of all releases have in common. The replay calls `toLoggedChange`, which adds the rest. */
export function readDetails({ details, ...line }: PlacedLine): LoggedChange {
  const select = (keys: readonly string[], accepts: (value: unknown) => boolean): [string, unknown][] =>
    keys.filter((key) => accepts(details[key])).map((key) => [key, details[key]]);
  const isText = (value: unknown): boolean => typeof value === 'string';
  const isCut = (value: unknown): boolean => typeof value === 'string' && isTruncatedText(value);
  // A truncated `issuer` or `sub` matters only in an identity event without a `change`, where the workload's key must
  // be derived from them.
  const isNeeded = (key: string): boolean =>
    (key !== 'issuer' && key !== 'sub') || (line.change === undefined && line.kind.startsWith('identity.'));
  const values: EventValues = Object.fromEntries([
    ...select(FLAGS, (value) => typeof value === 'boolean'),
    ...select(INTEGERS, Number.isSafeInteger),
    ...select(IDENTIFIERS, (value) => isText(value) && !isCut(value)),
  ]);
  return {
    ...line,
    values,
    addedKeys: readTextList(details['addedKeys'], ' '),
    formerLabels: readTextList(details['before']),
    reason: String(details['reason'] ?? ''),
    isCut: isCut(line.subject) || select(IDENTIFIERS, isCut).some(([key]) => isNeeded(key)),
  };
}
